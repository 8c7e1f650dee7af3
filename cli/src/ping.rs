//! `quorlock ping`: whether locks can be granted, or with `--unguarded`, whether the next server may be restarted.
//!
//! Plain `ping` does not store the member list if a server is older than the list but not on it, or if there is one URL
//! more. `--unguarded` and other subcommands always store it. Neither `ping` nor `status` can tell a wrong URL from a
//! restart if its server started after the list was written or up to 2 s before, or denies `INFO`.

use crate::admin::print;
use crate::arguments::PingArguments;
use crate::exit::{self, Failure, Outcome, warn};
use crate::settings::{SERVER_TIMEOUT, Settings};
use crate::show::{self, ProbedServer};
use crate::{escape, obstacle};
use quorlock::bridge::{self, block_on, probe};
use quorlock::{Client, Wait};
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
fn check(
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
    let obstacle = match unguarded {
        true => obstacle::to_restart(&pinged, &grant_errors),
        false => obstacle::to_grant(client, &pinged, &grant_errors),
    };
    let servers: Vec<_> = pinged
        .into_iter()
        .zip(grant_errors)
        .zip(warnings)
        .map(|((server, error), warnings)| (server, error, warnings))
        .collect();
    Ok((servers, obstacle))
}
