//! The subcommands for operators: `status`, `watch` and `break`.
//!
//! `status` copies no job record if a member list shows another quorum. It replaces an older record only on a server
//! that has restarted since the job ran, or is on the member list with the same database number.

use crate::arguments::StatusArguments;
use crate::exit::{self, Failure, Outcome, warn};
use crate::record::Checks;
use crate::settings::Settings;
use crate::{escape, show, summary};
use quorlock::bridge::{self, block_on};
use quorlock::{Client, ErrorKind, Status};
use std::fmt::Display;
use std::io::{self, IsTerminal, Write};
use std::time::{Duration, Instant, SystemTime};

const WATCH_INTERVAL: Duration = Duration::from_millis(500);

pub(crate) fn print(line: impl Display) -> io::Result<()> {
    writeln!(io::stdout(), "{line}")
}

/// Looks for a lock under both of its possible keys: the prefixed one, and the bare name that the drop-ins use.
struct Lookup<'a> {
    name: &'a str,
    client: Client,
    /// A client for the key style that was not selected, if the backend has both.
    other: Option<Client>,
    exact_keys: bool,
}

impl<'a> Lookup<'a> {
    fn new(client: Client, settings: &Settings, name: &'a str) -> quorlock::Result<Lookup<'a>> {
        let other = settings.with_other_key_style().observer().ok();
        Ok(Lookup { name, client, other, exact_keys: settings.exact_keys() })
    }

    fn selected(&self) -> quorlock::Result<Status> {
        block_on(self.client.status(self.name))
    }

    /// The status under the other key, if a lock is held there.
    fn held_under_other_key(&self) -> quorlock::Result<Option<Status>> {
        match self.other.as_ref().map(|client| block_on(client.status(self.name))).transpose() {
            // The key holds other data, or the ACL or the name rules it out.
            Err(error) if matches!(error.kind(), ErrorKind::Refused | ErrorKind::Invalid) => Ok(None),
            status => Ok(status?.filter(|status| status.lock.held)),
        }
    }

    /// The status to show, and whether a lock is held under the other key.
    fn find(&self) -> quorlock::Result<(Status, bool)> {
        let selected = self.selected()?;
        Ok(match self.held_under_other_key()? {
            Some(other) => (if show::is_held(&selected) { selected } else { other }, true),
            None => (selected, false),
        })
    }

    fn other_key_hint(&self) -> String {
        let (key, action) = if self.exact_keys { ("prefixed", "omit") } else { ("bare", "pass") };
        format!("{:?} is held under its {key} key: {action} --exact-keys to select that lock", self.name)
    }
}

pub(crate) fn status(settings: &Settings, name: &str, json: bool, checks: &Checks) -> Outcome {
    let lookup = Lookup::new(settings.observer()?, settings, name)?;
    let (status, under_other_key) = lookup.find()?;
    let record = match block_on(lookup.client.job_record(name)) {
        // The lock is still worth showing. An ACL may allow only its own keys.
        Err(error) if !checks.any() => {
            warn(format_args!("warning: {error}"));
            None
        }
        record => Some(record?),
    };
    print(if json {
        show::job_json(name, &status, record.as_ref(), checks.grace)
    } else {
        show::job(name, &status, record.as_ref(), checks.grace)
    })?;
    if under_other_key {
        warn(lookup.other_key_hint());
    }
    record.map_or(Ok(0), |record| checks.apply(name, &record))
}

pub(crate) fn metrics(settings: &Settings, name: &str) -> Outcome {
    print(escape::prometheus(&block_on(settings.observer()?.job_metrics([name]))?))?;
    Ok(0)
}

pub(crate) fn list(settings: &Settings, arguments: &StatusArguments) -> Outcome {
    let (prefix, json, mut summarized) = (arguments.prefix.as_deref().unwrap_or_default(), arguments.json, Vec::new());
    let (client, started) = (settings.observer()?, Instant::now());
    let mut listing = block_on(bridge::list(&client, prefix))?;
    let (mut count, mut exit_status, mut stdout) = (0, 0, io::BufWriter::new(io::stdout()));
    while let Some(batch) = block_on(listing.next_batch())? {
        for (name, status) in batch {
            match status {
                Ok(status) if show::is_held(&status) || status.waiters > 0 => {
                    if json {
                        write!(stdout, "{}{}", if count == 0 { '[' } else { ',' }, show::lock_json(&name, &status))?;
                    } else if arguments.summary {
                        summarized.push((name, status));
                    } else {
                        writeln!(stdout, "{}", show::lock(&name, &status))?;
                    }
                    count += 1;
                }
                Ok(_) => {}
                // One key that is not a lock must not hide the others.
                Err(error) => exit_status = Failure::from(error).report(),
            }
        }
        stdout.flush()?;
    }
    // After an outage the array stays open, so that no parser takes a part of the list for all of it.
    if json {
        print(if count == 0 { "[]" } else { "]" })?;
    }
    if arguments.summary {
        print(summary::table(summarized).join("\n"))?;
    }
    let reads: u64 = client.stats().servers.iter().map(|server| server.calls).sum();
    let (scans, ms) = (listing.commands, started.elapsed().as_millis());
    warn(format_args!(
        "{count} in use. Cost in commands: {scans} to scan all keys, {reads} to read the locks; {ms} ms"
    ));
    if !settings.exact_keys() && settings.with_other_key_style().observer().is_ok() {
        warn("locks that the drop-ins hold under bare keys are only listed with --exact-keys");
    }
    Ok(exit_status)
}

pub(crate) fn watch(settings: &Settings, name: &str, json: bool) -> Outcome {
    let lookup = Lookup::new(settings.observer()?, settings, name)?;
    let (mut shown, mut in_outage) = (None, false);
    loop {
        match lookup.find() {
            Ok((status, under_other_key)) => {
                // A TTL that counts down is not a change.
                let mut state = (status.clone(), under_other_key);
                state.0.lock.remaining = Duration::ZERO;
                if in_outage || shown.as_ref() != Some(&state) {
                    let now = crate::time::format_second(SystemTime::now());
                    if json {
                        print(show::lock_json(name, &status))?
                    } else {
                        print(format_args!("{now} {}", show::lock(name, &status)))?
                    }
                    if under_other_key {
                        warn(lookup.other_key_hint());
                    }
                }
                (shown, in_outage) = (Some(state), false);
            }
            Err(error) if error.kind() == ErrorKind::Unavailable => {
                if !std::mem::replace(&mut in_outage, true) {
                    warn(format_args!("{error}; retrying"));
                }
            }
            Err(error) => return Err(error.into()),
        }
        std::thread::sleep(WATCH_INTERVAL);
    }
}

pub(crate) fn break_lock(settings: &Settings, name: &str, yes: bool) -> Outcome {
    let lookup = Lookup::new(settings.client()?, settings, name)?;
    if !yes && !io::stdin().is_terminal() {
        return Err(Failure::new(
            exit::USAGE,
            "cannot ask for confirmation because stdin is not a terminal: pass --yes",
        ));
    }
    let (before, under_other_key) = (lookup.selected()?, lookup.held_under_other_key()?.is_some());
    // The other key is never deleted unasked: a bare key may be the application's data.
    if under_other_key && !show::is_held(&before) {
        return Err(Failure::new(1, format_args!("nothing was broken. {}", lookup.other_key_hint())));
    }
    if !yes {
        confirm(&lookup, &before)?;
    }
    print(block_on(lookup.client.break_lock(name))?)?;
    if under_other_key {
        return Err(Failure::new(1, format_args!("only one of two locks was broken. {}", lookup.other_key_hint())));
    }
    if !show::is_held(&before) {
        warn(format_args!("{name:?} was not held"));
    }
    Ok(0)
}

fn confirm(lookup: &Lookup, shown: &Status) -> Result<(), Failure> {
    let question = "The holder may keep working until its next renewal. Break the lock? [y/N] ";
    write!(io::stderr(), "{}\n{question}", show::lock(lookup.name, shown))?;
    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    if !matches!(&*answer.trim().to_lowercase(), "y" | "yes") {
        return Err(Failure::new(1, "nothing was broken"));
    }
    let now = lookup.selected()?;
    if (now.lock.fence, &now.permits, &now.rw) != (shown.lock.fence, &shown.permits, &shown.rw) {
        return Err(Failure::new(1, "nothing was broken: the lock has changed hands in the meantime"));
    }
    Ok(())
}
