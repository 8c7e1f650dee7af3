//! `quorlock run`: a command that lives no longer than its lease.
//!
//! A lease is renewed when a third of its TTL is over. If that has not worked after another third, the command gets SIGTERM, and most of the last
//! third to end in. So it is gone before anybody else can have the lock, unless that is taken away.

use crate::arguments::{Job, PATIENCE, Servers};
use crate::child::Child;
use crate::exit::{self, Ended, Failure, say};
use crate::show;
use crate::signals::{self, Signals};
use crate::watchdog::Watchdog;
use quorlock::bridge::{block_on, unless_dying};
use quorlock::{Begun, Client, Error, ErrorKind, Lease, LockOptions, RunOnceOptions};
use std::io;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

/// The lease is looked at no less often.
const TICK: Duration = Duration::from_millis(100);

pub(crate) fn run(servers: &Servers, job: &Job) -> Ended {
    let client = servers.client_within(PATIENCE.min(job.ttl / 3))?;
    // A signal during the wait gives up the place in the queue. `supervise` replaces this handler before the command starts.
    // If it cannot be installed, the place expires by itself.
    let _ = quorlock::release_on_signal();
    // Not its arguments, which may be secrets.
    let program = Path::new(&job.command[0]).file_name().unwrap_or_default().to_string_lossy();
    let label = job.label.clone().unwrap_or_else(|| program.chars().take(64).collect());
    let lock = LockOptions { ttl: Some(job.ttl), wait: Some(job.wait), label: Some(label), ..LockOptions::default() };
    let kept_for = |keep| client.run_once(&job.name, keep, RunOnceOptions { lock: lock.clone(), ..Default::default() });
    let period = job.once.unwrap_or_default();
    let lease = match block_on(kept_for(period)?.begin()) {
        Ok(Begun::Ours(lease)) => lease,
        Ok(Begun::Done(_)) if job.skip => return Ok(0),
        Ok(Begun::Done(_)) => return Err(Failure::new(0, format_args!("{:?} has run already", job.name))),
        Err(error) if error.kind() == ErrorKind::Busy => {
            return if job.skip { Ok(0) } else { Err(busy(&client, job, error)) };
        }
        Err(error) => return Err(error.into()),
    };
    let began = Instant::now();
    let status = supervise(job, &lease)?;
    // From its start: however long it took, the next one of a schedule is due then.
    let keep = if status == 0 { period.saturating_sub(began.elapsed()) } else { Duration::ZERO };
    block_on(kept_for(Duration::from_millis(keep.as_millis() as u64))?.finish(&lease, None))?;
    Ok(status)
}

fn busy(client: &Client, job: &Job, error: Error) -> Failure {
    match block_on(client.inspect(&job.name)).ok().and_then(|lock| lock.holder) {
        Some(holder) => {
            Error::new(ErrorKind::Busy, format!("{:?} is held by {}", job.name, show::holder(&holder))).into()
        }
        None => error.into(),
    }
}

fn start(job: &Job, lease: &Lease) -> Result<Child, Failure> {
    let mut command = Command::new(&job.command[0]);
    command.args(&job.command[1..]).env("QUORLOCK_NAME", &job.name).env("QUORLOCK_FENCE", lease.fence().to_string());
    lease.ensure_held()?;
    Child::start(command).map_err(|error| {
        let status = if error.kind() == io::ErrorKind::NotFound { 127 } else { 126 };
        Failure::new(status, format_args!("{:?}: {error}", job.command[0]))
    })
}

/// Runs the command to its end, and gives its exit status.
fn supervise(job: &Job, lease: &Lease) -> Ended {
    let (third, margin) = (job.ttl / 3, job.ttl / 20);
    let mut signals = Signals::catch()?;
    // A signal that came just before has already set the kill timer.
    block_on(unless_dying());
    let mut child = start(job, lease)?;
    let mut watchdog = Watchdog::start(child.group()).inspect_err(|_| child.signal(libc::SIGKILL))?;
    let mut kill_at = Instant::now();
    let (mut lost, mut asked_to_end, mut ending) = (false, false, false);
    loop {
        let (status, now) = (child.status()?, Instant::now());
        let left = lease.remaining();
        if !ending {
            if !left.is_zero() {
                kill_at = now + left.saturating_sub(margin);
            }
            lost = left.is_zero() || (left < third && status.is_none());
            ending = lost || status.is_some();
            if ending {
                kill_at = kill_at.min(now + third);
            }
            watchdog.kill_in(kill_at.saturating_duration_since(now));
            if lost {
                child.signal(libc::SIGTERM);
                let why = lease.ensure_held().err().map(|error| error.message().to_owned());
                let why = why.as_deref().unwrap_or("the lease cannot be renewed");
                say(format_args!("{:?}: {why}; stopping the command", job.name));
            }
        }
        let overdue = ending && now >= kill_at;
        if overdue {
            child.signal(libc::SIGKILL);
        }
        // A shell ends by a signal at once, while what it has started still cleans up.
        let lingers = || (lost || asked_to_end) && !overdue && child.group_lives();
        if let Some(status) = status.filter(|_| !lingers()) {
            watchdog.dismiss();
            return if lost {
                Err(Failure::new(exit::LOST, format_args!("the command has ended with {status}")))
            } else {
                Ok(status)
            };
        }
        for signal in signals.wait(margin.min(TICK)) {
            asked_to_end |= signals::ENDING.contains(&signal);
            child.signal(signal);
        }
    }
}
