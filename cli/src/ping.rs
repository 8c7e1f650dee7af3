//! `quorlock ping`: whether locks can be granted, or with `--unguarded`, whether the next server may be restarted.

use crate::admin::print;
use crate::arguments::PingArguments;
use crate::escape;
use crate::exit::{self, Failure, Outcome, warn};
use crate::settings::{SERVER_TIMEOUT, Settings};
use crate::show::{self, ProbedServer};
use quorlock::bridge::{self, block_on, can_grant, probe};
use quorlock::{Client, ErrorKind, ServerStatus, Wait};
use std::time::{Duration, Instant};

const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// Other clients may guard a server this much longer: uptime is in whole seconds, and they take up to a second to reconnect.
const GUARD_MARGIN: Duration = Duration::from_secs(2);

pub(crate) fn ping(settings: &Settings, arguments: &PingArguments) -> Outcome {
    let prefix = arguments.prefix.as_deref();
    let settings = settings.for_test_lock(prefix);
    // The strict guard also covers a single URL, and rejects a server whose restarts it cannot detect.
    let client =
        if arguments.unguarded { settings.with_strict_guard(GUARD_MARGIN).client() } else { settings.pinger() }?;
    let (started, mut announced) = (Instant::now(), false);
    let (servers, obstacle) = loop {
        let (servers, obstacle) = check(&client, prefix, arguments.unguarded)?;
        let left = match arguments.wait {
            Wait::For(timeout) => timeout.saturating_sub(started.elapsed()),
            Wait::Forever => Duration::MAX,
        };
        let Some(reason) = obstacle.as_ref().filter(|_| !left.is_zero()) else { break (servers, obstacle) };
        if !std::mem::replace(&mut announced, true) {
            warn(format_args!("{reason}; waiting"));
        }
        std::thread::sleep(RETRY_INTERVAL.min(left));
    };
    let printed = match arguments.json {
        true => print(escape::json(&servers.iter().map(show::server_json).collect())),
        false => servers.iter().map(show::server).try_for_each(print),
    };
    // This comes first, because a closed stdout counts as a success.
    if let Some(reason) = obstacle {
        return Err(Failure::new(exit::UNAVAILABLE, reason));
    }
    printed?;
    Ok(0)
}

/// Pings the servers, and returns why the check fails, if it does.
pub(crate) fn check(
    client: &Client,
    prefix: Option<&str>,
    unguarded: bool,
) -> quorlock::Result<(Vec<ProbedServer>, Option<String>)> {
    let ping = || block_on(bridge::ping(client, SERVER_TIMEOUT)).map(|servers| servers.into_iter().unzip());
    let (mut pinged, mut warnings): (Vec<_>, Vec<_>) = ping()?;
    let grant_errors = block_on(probe(client, &pinged, prefix))?;
    if unguarded && pinged.iter().all(|server| server.answer.is_ok()) {
        // A server that answered later may have shown that an earlier one was replaced.
        (pinged, warnings) = ping()?;
    }
    let servers: Vec<_> = pinged
        .into_iter()
        .zip(grant_errors)
        .zip(warnings)
        .map(|((server, error), warnings)| (server, error, warnings))
        .collect();
    let obstacle =
        if unguarded { servers.iter().find_map(obstacle_to_restart) } else { obstacle_to_grant(client, &servers) };
    Ok((servers, obstacle))
}

fn obstacle_to_grant(client: &Client, servers: &[ProbedServer]) -> Option<String> {
    let outcome = |(server, error, _): &ProbedServer| match error {
        Some(error) => ServerStatus { answer: Err(error.to_string()), ..server.clone() },
        None => server.clone(),
    };
    if can_grant(client, &servers.iter().map(outcome).collect::<Vec<_>>()) {
        return None;
    }
    let reason: &str = match servers.iter().find_map(|(server, error, _)| Some((&server.address, error.as_ref()?))) {
        Some((address, error)) if error.kind() == ErrorKind::Refused => {
            &format!("{address}: {error}. If this user may lock only some names, pass --prefix")
        }
        Some((address, error)) => &format!("{address}: {error}"),
        None => &servers.iter().filter_map(|(server, _, _)| why_unusable(server)).collect::<Vec<_>>().join("; "),
    };
    let reason = if reason.is_empty() { "too many servers have restarted recently" } else { reason };
    Some(format!("no lock can be granted: {reason}"))
}

fn why_unusable(server: &ServerStatus) -> Option<String> {
    let cause = match &server.answer {
        Err(cause) => cause.as_str(),
        Ok(_) if server.role == Some("replica") => "it is a replica",
        Ok(_) => server.guarded.map(|_| "restarted recently")?,
    };
    Some(format!("{}: {cause}", server.address))
}

fn obstacle_to_restart((server, grant_error, _): &ProbedServer) -> Option<String> {
    let state: &str = match (server, grant_error) {
        (ServerStatus { answer: Err(cause), .. }, _) => &format!("is unusable: {cause}"),
        (ServerStatus { role: Some("replica"), .. }, _) => "is a replica",
        // The user that restarts servers needs no permission to lock.
        (_, Some(error)) if error.kind() != ErrorKind::Refused => &format!("cannot grant locks: {error}"),
        (ServerStatus { guarded: Some(_), .. }, _) => "is still guarded",
        _ => return None,
    };
    Some(format!("no server may be restarted yet: {} {state}", server.address))
}
