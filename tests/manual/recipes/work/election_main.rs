//! The program around the manual's election.

use tokio::signal::unix::{SignalKind, signal};

mod work;
include!("election.rs");

#[tokio::main]
async fn main() -> Result<()> {
    let (client, mut sigterm) = (work::new_client()?, signal(SignalKind::terminate()).unwrap());
    tokio::select! {
        result = schedule(&client) => result?,
        _ = sigterm.recv() => {}
    }
    client.close(Duration::from_secs(20)).await
}
