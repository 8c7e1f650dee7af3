//! Decides whether the servers can grant a lock, for `ping` and `doctor` alike, and whether one may be restarted.

use crate::time;
use quorlock::bridge::can_grant;
use quorlock::{Client, Error, ErrorKind, ServerStatus};
use std::time::Duration;

/// Why one server does not fully count.
enum Obstacle<'a> {
    Down(&'a str),
    Replica,
    NoTestLock(&'a Error),
    Guarded(Duration),
}

impl<'a> Obstacle<'a> {
    fn of(server: &'a ServerStatus, grant_error: Option<&'a Error>) -> Option<Obstacle<'a>> {
        match &server.answer {
            Err(cause) => Some(Obstacle::Down(cause)),
            Ok(_) if server.role == Some("replica") => Some(Obstacle::Replica),
            Ok(_) => grant_error.map(Obstacle::NoTestLock).or(server.guarded.map(Obstacle::Guarded)),
        }
    }
}

/// Returns why no lock can be granted, if that is so. `grant_errors` has the outcome of each server's test lock.
pub(crate) fn to_grant(client: &Client, pinged: &[ServerStatus], grant_errors: &[Option<Error>]) -> Option<String> {
    let (mut outcomes, mut reasons, mut hint) = (pinged.to_vec(), Vec::new(), "");
    for ((server, error), outcome) in pinged.iter().zip(grant_errors).zip(&mut outcomes) {
        let cause = match Obstacle::of(server, error.as_ref()) {
            None => continue,
            Some(Obstacle::Down(cause)) => cause.to_owned(),
            Some(Obstacle::Replica) => "it is a replica".to_owned(),
            Some(Obstacle::Guarded(left)) => {
                format!("restarted recently: restart guard active for {}", time::seconds(left))
            }
            Some(Obstacle::NoTestLock(error)) => {
                if error.kind() == ErrorKind::Refused {
                    hint = ". If this user may lock only some names, pass --prefix";
                }
                outcome.answer = Err(error.to_string());
                error.to_string()
            }
        };
        reasons.push(format!("{}: {cause}", server.address));
    }
    let reason = if reasons.is_empty() { "too many servers have restarted recently" } else { &reasons.join("; ") };
    (!can_grant(client, &outcomes)).then(|| format!("no lock can be granted: {reason}{hint}"))
}

/// Returns why no server may be restarted, if that is so.
pub(crate) fn to_restart(pinged: &[ServerStatus], grant_errors: &[Option<Error>]) -> Option<String> {
    pinged.iter().zip(grant_errors).find_map(|(server, error)| {
        // The user that restarts servers needs no permission to lock.
        let state = match Obstacle::of(server, error.as_ref().filter(|error| error.kind() != ErrorKind::Refused))? {
            Obstacle::Down(cause) => format!("is unusable: {cause}"),
            Obstacle::Replica => "is a replica".to_owned(),
            Obstacle::NoTestLock(error) => format!("cannot grant locks: {error}"),
            Obstacle::Guarded(_) => "is still guarded".to_owned(),
        };
        Some(format!("no server may be restarted yet: {} {state}", server.address))
    })
}
