//! What the checks of all backends share. A backend reads [`Facts`], and a pure function judges them. A fact that is missing ends that
//! function with `?`, so whatever could not be read is unknown and never ok.

use crate::backend::failure_timeout::FailureTimeout;
use crate::backend::subscriptions::{Subscription, SubscriptionState};
use crate::error::backend::BackendError;
use crate::net::risks::{Check, NO_COST, Risk};
use crate::runtime::clock::{Clock, SystemClock};
use std::fmt::Display;
use std::net::IpAddr;
use std::str::FromStr;
use std::time::Duration;

/// How long one step of an examination may take.
pub(crate) const STEP_TIMEOUT: Duration = Duration::from_secs(3);
/// Fences follow the clocks, and the scripts accept this much difference.
const MAX_OFFSET_MS: u64 = 500;

const UNUSABLE: Risk = Risk::new(
    Check::Reachable,
    "a server is unusable, so fewer failures are tolerated",
    "remove that cause, on the server or in the URL, credentials or TLS settings",
    NO_COST,
);
pub(crate) const POLLS: Risk = Risk::new(
    Check::Fifo,
    "cannot subscribe to notifications: waiters fall back to polling at least every 0.5 s, and are not served in FIFO order",
    "connect directly, or through a pooler in session mode; on Redis, also allow SUBSCRIBE",
    "each client keeps one or two server connections to itself",
);
/// A backend adds how to turn the wait off, at the [`COST_OF_NOT_WAITING`].
pub(crate) const REPLICA_MISSING: Risk = Risk::new(
    Check::TestLock,
    "no lock is granted or renewed, and all other writes that need a replica stop too",
    "start the missing replica or standby, or repair its replication",
    NO_COST,
);
pub(crate) const COST_OF_NOT_WAITING: &str =
    "until you undo that, a failover can lose locks and your application's writes";
const CLOCKS_DIFFER: Risk = Risk::new(
    Check::Clock,
    "a clock that is stepped expires locks early, and fencing tokens can fall after a failover",
    "synchronize all machines with NTP, and let it slew the servers' clocks",
    "slewing takes about half an hour for each second of offset; stop all holders before you step a clock instead",
);
const FEW_CONNECTIONS: Risk = Risk::new(
    Check::Connections,
    "a holder that cannot reconnect loses its lease",
    "close unused connections, or raise that limit",
    "more connections use more memory; PostgreSQL's max_connections and ZooKeeper's limit need a restart, standbys first",
);

/// The outcome of one check on one server.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Finding {
    /// The check.
    pub check: Check,
    /// The server's address, without credentials.
    pub server: String,
    /// The risk, if one was found.
    pub risk: Option<Risk>,
    /// False if the check could not read what it needs.
    pub is_known: bool,
    /// What was seen, or why nothing was.
    pub detail: String,
}

/// The risk if there is one, and what was seen. The error is why that is unknown.
pub(crate) type Verdict = Result<(Option<Risk>, String), String>;

pub(crate) fn ok(detail: impl Display) -> Verdict {
    Ok((None, detail.to_string()))
}

pub(crate) fn risk_if(is_present: bool, risk: Risk, detail: impl Display) -> Verdict {
    Ok((is_present.then_some(risk), detail.to_string()))
}

/// The verdict on a server that cannot be used.
pub(crate) fn unusable(cause: &str) -> Verdict {
    risk_if(true, UNUSABLE, cause)
}

/// The verdict of the check `version` on a server that imitates a supported one, and is unsafe within this `limit`.
pub(crate) fn look_alike(limit: &str) -> Verdict {
    Err(format!("{limit}: see docs/backends.md#compatible-servers"))
}

impl Finding {
    pub(crate) fn new(check: Check, server: impl Display, verdict: Verdict) -> Finding {
        let is_known = verdict.is_ok();
        let (risk, detail) = verdict.unwrap_or_else(|reason| (None, reason));
        Finding { check, server: server.to_string(), risk, is_known, detail }
    }

    pub(crate) fn all(server: impl Display, verdicts: impl IntoIterator<Item = (Check, Verdict)>) -> Vec<Finding> {
        verdicts.into_iter().map(|(check, verdict)| Finding::new(check, &server, verdict)).collect()
    }
}

/// What a backend has found out about the servers behind its URL.
#[derive(Default)]
pub(crate) struct Examination {
    pub findings: Vec<Finding>,
    /// For a member of a quorum, the addresses of its host. Empty if they are unknown.
    pub host: Vec<IpAddr>,
    pub is_cluster_node: bool,
    /// Set if commits wait for replicas. It has a risk if too few of them are connected.
    pub commit_wait: Option<(Option<Risk>, String)>,
    /// The longest one that the servers or their sentinels report.
    pub failure_timeout: Option<FailureTimeout>,
}

/// A server's settings and counters as lines of `name:value`, or why they could not be read.
pub(crate) struct Facts(pub Result<String, String>);

impl Facts {
    pub(crate) fn get<T: FromStr>(&self, name: &str) -> Result<T, String> {
        let mut lines = self.0.as_ref().map_err(|cause| format!("cannot read {name}: {cause}"))?.lines();
        let value = lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(':')?.trim().parse().ok());
        value.ok_or_else(|| format!("the server does not report {name}"))
    }

    pub(crate) fn text(&self, name: &str) -> Result<String, String> {
        self.get(name)
    }
}

/// Runs one step of an examination.
pub(crate) async fn step<T>(request: impl Future<Output = Result<T, BackendError>>) -> Result<T, BackendError> {
    super::timeout::within(STEP_TIMEOUT, request).await
}

/// Judges connection limits, each with its name and its use, for one more client that opens up to `per_client`. 0 or less is no limit.
pub(crate) fn connections(limits: &[(&str, i64, i64)], per_client: i64) -> Verdict {
    let load = |(_, limit, used): &&(&str, i64, i64)| used.saturating_add(per_client).saturating_mul(1000) / limit;
    let Some(tightest @ (name, limit, used)) = limits.iter().filter(|(_, limit, _)| *limit > 0).max_by_key(load) else {
        return ok("there is no limit");
    };
    let detail = format!("{used} of {limit} in use ({name}), and a client opens up to {per_client}");
    risk_if(load(&tightest) > 900, FEW_CONNECTIONS, detail)
}

/// Compares this machine's clock with the server's, which `read` returns in µs since 1970.
pub(crate) async fn read_clock(read: impl Future<Output = Result<u64, BackendError>>) -> Verdict {
    let sent_us = SystemClock.wall_us();
    let server_us = step(read).await.map_err(|error| format!("cannot read the clock: {}", error.cause))?;
    clock(sent_us, server_us, SystemClock.wall_us())
}

/// Only the part of an offset counts that the round trip cannot explain.
fn clock(sent_us: u64, server_us: u64, received_us: u64) -> Verdict {
    let (ahead, behind) = (server_us.saturating_sub(received_us) / 1000, sent_us.saturating_sub(server_us) / 1000);
    let (offset, direction) = if ahead > behind { (ahead, "ahead of") } else { (behind, "behind") };
    if offset <= MAX_OFFSET_MS {
        return ok("agrees with this machine");
    }
    risk_if(true, CLOCKS_DIFFER, format!("{:.1} s {direction} this machine", offset as f64 / 1000.0))
}

/// Subscribes as a waiter does, which includes a test message.
pub(crate) async fn fifo(mut subscription: Subscription) -> Verdict {
    let settled = async {
        loop {
            match subscription.observe() {
                SubscriptionState::Pending => subscription.changed().await,
                SubscriptionState::Confirmed(_) => return Ok(ok("waiters are notified")),
                SubscriptionState::Refused(cause) => return Ok(risk_if(true, POLLS, cause)),
            }
        }
    };
    step(settled).await.map_err(|error| format!("cannot subscribe: {}", error.cause))?
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Facts from lines that are separated by spaces.
    pub(crate) fn facts(lines: &str) -> Facts {
        Facts(Ok(lines.replace(' ', "\n")))
    }

    pub(crate) fn status(verdict: Verdict) -> &'static str {
        verdict.map_or("unknown", |(risk, _)| risk.map_or("ok", |_| "risk"))
    }

    #[test]
    fn a_fact_that_is_missing_or_malformed_is_an_error_that_names_it() {
        assert_eq!(facts("ab:1 a:2\r").get("a"), Ok(2));
        assert_eq!(facts("a:x").get::<u8>("a"), Err("the server does not report a".to_owned()));
        assert_eq!(Facts(Err("denied".to_owned())).text("a"), Err("cannot read a: denied".to_owned()));
    }

    #[test]
    fn the_tightest_connection_limit_decides() {
        for (limits, expected) in [
            (&[("a", 100, 88)][..], "ok"),
            (&[("a", 100, 89)], "risk"),
            (&[("a", 100, 5), ("b", 2, 1)], "risk"),
            (&[("a", 0, 500), ("b", -1, 500)], "ok"),
            (&[("a", 1, i64::MAX)], "risk"),
        ] {
            assert_eq!(status(connections(limits, 2)), expected, "{limits:?}");
        }
    }

    #[test]
    fn a_slow_reply_is_no_clock_offset() {
        for (server_ms, expected) in [(9_499, "risk"), (9_500, "ok"), (11_000, "ok"), (12_500, "ok"), (12_501, "risk")]
        {
            assert_eq!(status(clock(10_000_000, server_ms * 1000, 12_000_000)), expected, "{server_ms}");
        }
    }
}
