//! Long work under a lock: stops when the lease is lost, and shuts down gracefully on SIGTERM.
//!
//!     long_work [parts of work, 100 ms each]

use quorlock::Client;
use std::error::Error;
use std::process::ExitCode;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};

#[tokio::main]
async fn main() -> Result<ExitCode, Box<dyn Error>> {
    let parts = std::env::args().nth(1).map_or(Ok(100), |text| text.parse())?;
    let urls = std::env::var("REDIS_URLS").unwrap_or_else(|_| "redis://localhost".into());
    let client = Client::new(urls.split(',').collect::<Vec<_>>())?;
    let mut stop = signal(SignalKind::terminate())?;

    let lock = client.lock("reports/daily").ttl(Duration::from_secs(3)).wait(Duration::from_secs(5));
    tokio::select! {
        // The lease is renewed however long the work takes. If it is lost, the work is dropped at its next await.
        result = lock.run(async |_| work(parts).await) => match result {
            Ok(()) => println!("done"),
            Err(error) => {
                let Some(reason) = error.lost_reason() else { return Err(error.into()) };
                eprintln!("lost the lock ({reason}): stopped");
                return Ok(ExitCode::from(2));
            }
        },
        // Dropping the call ends the wait or the work, and releases the lock.
        _ = stop.recv() => println!("stopped"),
    }

    // In a program with more than one task: refuses new locks, and gives the holders 5 s to finish.
    client.close(Duration::from_secs(5)).await?;
    Ok(ExitCode::SUCCESS)
}

async fn work(parts: u32) {
    println!("holding the lock");
    for part in 1..=parts {
        tokio::time::sleep(Duration::from_millis(100)).await;
        println!("part {part} of {parts}");
    }
}
