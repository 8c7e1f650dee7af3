//! `quorlock ping`: whether locks can be granted, or with `--unguarded`, whether the next server may be restarted.

use crate::admin::print;
use crate::arguments::PingArguments;
use crate::exit::{self, Failure, Outcome, warn};
use crate::settings::{SERVER_TIMEOUT, Settings};
use crate::{escape, show};
use quorlock::bridge::{block_on, can_grant};
use quorlock::{Client, ServerStatus, Wait};
use std::time::{Duration, Instant};

const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// Other clients may guard a server this much longer: uptime is in whole seconds, and they take up to a second to reconnect.
const GUARD_MARGIN: Duration = Duration::from_secs(2);

pub(crate) fn ping(settings: &Settings, arguments: &PingArguments) -> Outcome {
    // The strict guard also covers a single URL, and rejects a server whose restarts it cannot detect.
    let client =
        if arguments.unguarded { settings.with_strict_guard(GUARD_MARGIN).client() } else { settings.client() }?;
    let (started, mut announced) = (Instant::now(), false);
    let (servers, obstacle) = loop {
        let (servers, obstacle) = check(&client, arguments.unguarded)?;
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
fn check(client: &Client, unguarded: bool) -> quorlock::Result<(Vec<ServerStatus>, Option<String>)> {
    let mut servers = block_on(client.ping(SERVER_TIMEOUT))?;
    if !unguarded {
        let reason = "no lock can be granted: too many servers are down, are replicas or restarted recently";
        let obstacle = (!can_grant(client, &servers)).then(|| reason.to_owned());
        return Ok((servers, obstacle));
    }
    if servers.iter().all(|server| server.answer.is_ok()) {
        // A server that answered later may have shown that an earlier one was replaced.
        servers = block_on(client.ping(SERVER_TIMEOUT))?;
    }
    let obstacle = servers.iter().find_map(|server| {
        let state = match server {
            ServerStatus { answer: Err(cause), .. } => &format!("is unusable: {cause}"),
            ServerStatus { role: Some("replica"), .. } => "is a replica",
            ServerStatus { guarded: Some(_), .. } => "is still guarded",
            _ => return None,
        };
        Some(format!("no server may be restarted yet: {} {state}", server.address))
    });
    Ok((servers, obstacle))
}
