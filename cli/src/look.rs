//! The commands for whoever runs it: `status`, `watch`, `break` and `ping`.

use crate::arguments::PATIENCE;
use crate::exit::{self, Ended, Failure, say};
use crate::show;
use quorlock::bridge::block_on;
use quorlock::{Client, ErrorKind, ServerStatus};
use serde_json::Value;
use std::fmt::Display;
use std::io::{self, IsTerminal, Write};
use std::time::{Duration, Instant, SystemTime};

const LOOK_EVERY: Duration = Duration::from_millis(500);

fn print(line: impl Display) -> io::Result<()> {
    writeln!(io::stdout(), "{line}")
}

pub(crate) fn status(client: &Client, name: &str, json: bool) -> Ended {
    let status = block_on(client.status(name))?;
    if json {
        print(show::lock_json(name, &status))?
    } else {
        print(show::lock(name, &status))?
    }
    Ok(0)
}

pub(crate) fn list(client: &Client, prefix: &str, json: bool) -> Ended {
    let began = Instant::now();
    let found = block_on(client.names(prefix))?;
    let (mut in_use, mut ended) = (Vec::new(), 0);
    for name in &found.names {
        match block_on(client.status(name)) {
            Ok(status) if show::is_held(&status) || status.waiters > 0 => in_use.push((name, status)),
            Ok(_) => {}
            // One key that is no lock must not hide the others.
            Err(error) if error.kind() == ErrorKind::Refused => ended = Failure::from(error).tell(),
            Err(error) => return Err(error.into()),
        }
    }
    if json {
        print(in_use.iter().map(|(name, status)| show::lock_json(name, status)).collect::<Value>())?;
    } else {
        in_use.iter().try_for_each(|(name, status)| print(show::lock(name, status)))?;
    }
    let reads: u64 = client.stats().servers.iter().map(|server| server.calls).sum();
    let (count, steps, took) = (in_use.len(), found.commands, began.elapsed().as_millis());
    say(format_args!(
        "{count} in use. Cost in commands: {steps} to scan all keys, {reads} to read the locks; {took} ms"
    ));
    Ok(ended)
}

pub(crate) fn watch(client: &Client, name: &str, json: bool) -> Ended {
    let (mut shown, mut blind) = (None, false);
    loop {
        match block_on(client.status(name)) {
            Ok(status) => {
                // That time passes is no change.
                let mut state = status.clone();
                state.lock.remaining = Duration::ZERO;
                if blind || shown.as_ref() != Some(&state) {
                    let now = humantime::format_rfc3339_seconds(SystemTime::now());
                    if json {
                        print(show::lock_json(name, &status))?
                    } else {
                        print(format_args!("{now} {}", show::lock(name, &status)))?
                    }
                }
                (shown, blind) = (Some(state), false);
            }
            Err(error) if error.kind() == ErrorKind::Unavailable => {
                if !std::mem::replace(&mut blind, true) {
                    say(format_args!("{error}; trying on"));
                }
            }
            Err(error) => return Err(error.into()),
        }
        std::thread::sleep(LOOK_EVERY);
    }
}

pub(crate) fn break_lock(client: &Client, name: &str, yes: bool) -> Ended {
    if !yes {
        if !io::stdin().is_terminal() {
            return Err(Failure::new(exit::USAGE, "break asks first, and here is no terminal: give --yes"));
        }
        let shown = block_on(client.status(name))?;
        write!(
            io::stderr(),
            "{}\nA holder may work on until its next renewal. Break it? [y/N] ",
            show::lock(name, &shown)
        )?;
        let mut answer = String::new();
        io::stdin().read_line(&mut answer)?;
        if !matches!(&*answer.trim().to_lowercase(), "y" | "yes") {
            return Err(Failure::new(1, "nothing was broken"));
        }
        let now = block_on(client.status(name))?;
        if (now.lock.fence, now.permits, now.rw) != (shown.lock.fence, shown.permits, shown.rw) {
            return Err(Failure::new(1, "it has changed hands meanwhile: nothing was broken"));
        }
    }
    print(block_on(client.break_lock(name))?)?;
    Ok(0)
}

pub(crate) fn ping(client: &Client, json: bool) -> Ended {
    let servers = block_on(client.ping(PATIENCE))?;
    if json {
        print(servers.iter().map(show::server_json).collect::<Value>())?;
    } else {
        servers.iter().map(show::server).try_for_each(print)?;
    }
    let usable = |server: &&ServerStatus| server.answer.is_ok() && server.role != Some("replica");
    Ok(if servers.iter().filter(usable).count() * 2 > servers.len() { 0 } else { exit::UNAVAILABLE })
}
