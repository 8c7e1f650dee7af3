//! See work.py.

use std::{env, fmt::Display, fs::File, io::Write, path::Path, time::Duration};

fn log(fence: impl Display, what: &str) {
    let line = format!("{} {fence} {what}\n", env::var("INSTANCE").unwrap());
    File::options().append(true).open("journal").unwrap().write_all(line.as_bytes()).unwrap();
}

pub async fn step(fence: impl Display + Copy) -> bool {
    log(fence, "step");
    tokio::time::sleep(Duration::from_millis(25)).await;
    let finished = Path::new("finish").exists();
    if finished {
        log(fence, "done");
    }
    !finished
}

pub fn new_client() -> quorlock::Result<quorlock::Client> {
    let ttl = Duration::from_secs(env!("TTL").parse().unwrap());
    quorlock::Client::builder(env::var("QUORLOCK_URL").unwrap().as_str()).ttl(ttl).build()
}
