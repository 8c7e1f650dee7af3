//! The Rust worker of the cross-language test: `quorlock-interop URL`. tests/faults/interop/run.py describes its commands.

use quorlock::blocking::{Client, Lease};
use quorlock::bridge::block_on;
use quorlock::{Begun, ClientOptions, ElectionOptions, LockOptions, RunOnceOptions};
use std::io::Write;
use std::time::Duration;

const KEEP: Duration = Duration::from_secs(60);

fn main() -> quorlock::Result<()> {
    let url = std::env::args().nth(1).expect("URL");
    let options = ClientOptions { server_timeout: Some(Duration::from_secs(5)), ..ClientOptions::default() };
    let client = Client::with_options(url, options)?;
    let mut lease: Option<Lease> = None;
    for line in std::io::stdin().lines() {
        let line = line.expect("a line");
        let (operation, given) = line.split_once(' ').unwrap_or((&line, ""));
        let taken = match operation {
            "lock" => Some(client.lock(given).acquire()?),
            "all" => Some(client.lock_all(given.split(','), LockOptions::default())?.acquire()?),
            "permit" => Some(client.semaphore(given, 2)?.permit().acquire()?),
            "read" => Some(client.rw_lock(given)?.read().acquire()?),
            "write" => Some(client.rw_lock(given)?.write().acquire()?),
            "lead" => Some(client.election(given, ElectionOptions::default())?.campaign()?),
            "adopt" => Some(client.adopt(given)?),
            _ => None,
        };
        let answer = match (operation, &lease) {
            _ if taken.is_some() => "held".to_owned(),
            ("begin", _) => {
                match block_on(client.run_once(given, KEEP, RunOnceOptions::default())?.as_ref().begin())? {
                    Begun::Ours(ours) => {
                        lease = Some(ours.into());
                        "held".to_owned()
                    }
                    Begun::Done(result) => {
                        format!("done {}", String::from_utf8(result.unwrap_or_default()).expect("text"))
                    }
                }
            }
            ("finish", Some(lease)) => {
                let job = client.run_once(lease.name(), KEEP, RunOnceOptions::default())?;
                block_on(job.as_ref().finish(lease.as_ref(), Some(given.as_bytes())))?;
                "ok".to_owned()
            }
            ("leader", _) => {
                let leader = client.election(given, ElectionOptions::default())?.leader()?;
                leader.and_then(|leader| leader.fence).unwrap_or_default().to_string()
            }
            ("fence", Some(lease)) => lease.fence().to_string(),
            ("export", Some(lease)) => lease.export()?,
            ("release", Some(lease)) => lease.release()?.to_string(),
            _ => panic!("{line}"),
        };
        lease = taken.or(lease);
        println!("{answer}");
        std::io::stdout().flush().expect("a reader");
    }
    Ok(())
}
