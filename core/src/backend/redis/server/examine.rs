//! Reads what the checks need to know about one Redis server. It changes nothing there.

use super::state::ServerState;
use crate::backend::checks::{Examination, Facts, Finding, STEP_TIMEOUT, fifo, ok, read_clock, risk_if, step};
use crate::backend::failure_timeout::FailureTimeout;
use crate::backend::redis::checks;
use crate::backend::redis::info::is_safe_policy;
use crate::backend::redis::{connection::PROBE, reply::text, script::Call};
use crate::error::backend::{BackendError, Reason};
use crate::net::dns::HostResolver;
use crate::net::risks::{COST_OF_MOVING, Check, Risk};
use crate::net::url::Location;
use crate::runtime::sync::Locked;
use futures_util::future::{FutureExt, OptionFuture, join_all};
use redis::Value;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;
use tokio::time::Instant;

const IN_PROCESS: Risk =
    Risk::new(Check::Persistence, "the locks exclude no other process", "use a server", "each call takes a round trip");
const COUNTS_ONCE: Risk = Risk::new(
    Check::Independence,
    "the quorum has fewer servers than URLs",
    "give each URL a server of its own",
    COST_OF_MOVING,
);
const LACKS_COMMANDS: Risk = Risk::new(
    Check::Permissions,
    "waiting for a lock, or releasing one that has waiters, fails or is delayed",
    "allow these commands, on the keys and channels under the key prefix",
    "the user can run them on its other keys and channels too",
);

impl ServerState {
    /// `queue` is the queue of a test lock, which has no waiters.
    pub(super) async fn examine(&self, queue: &str) -> Examination {
        let (settings, session, sentinels, denied, clock, mut fifo, host) = tokio::join!(
            self.read_settings(),
            self.wait_for_session(Instant::now(), STEP_TIMEOUT),
            self.route.examine_sentinels(),
            self.try_commands(queue),
            read_clock(self.time_us()),
            async {
                // Without a connection, the subscription would stay pending.
                self.wait_for_session(Instant::now(), STEP_TIMEOUT).await.map_err(|error| error.cause)?;
                fifo(self.subscriptions.add_subscriber(&self.channel)).await
            },
            self.host(),
        );
        let (info, fsync, minimum, cluster) = settings;
        let known_replicas = sentinels.as_ref().map_or(Some(0), |sentinels| sentinels.replicas);
        let failure_timeout = match &sentinels {
            Some(sentinels) => sentinels.down_after.map(FailureTimeout::Sentinel),
            None => cluster.get("cluster-node-timeout").ok().map(Duration::from_millis).map(FailureTimeout::Cluster),
        };
        if matches!(fifo, Ok((None, _))) && denied.as_ref().is_ok_and(|denied| denied.contains(&"PUBLISH")) {
            fifo = Err("cannot send a test message: PUBLISH is denied".to_owned());
        }
        let permissions = denied.and_then(|denied| match denied.is_empty() {
            true => ok("the commands for waiting are allowed"),
            false => risk_if(true, LACKS_COMMANDS, format!("denied: {}", denied.join(", "))),
        });
        let is_identified = self.run_id.locked().is_some();
        let protection = checks::Protection {
            // The guard protects only a server that it has identified.
            is_guarded: self.guard.is_on() && is_identified,
            confirm_replicas: if self.settings.one_url { self.settings.confirm_replicas } else { Some(0) },
            has_witnesses: sentinels.is_some() || self.guard.is_cluster(),
        };
        let persistence = match self.route.address.location {
            Location::Memory(_) => risk_if(true, IN_PROCESS, "the server is inside this process"),
            _ => checks::persistence(&info, &fsync, protection),
        };
        // If the server refuses to identify itself, the restart guard has recorded a risk.
        let identified =
            if is_identified { ok("the server reports its run ID") } else { Err("no run ID was read".into()) };
        let eviction = match self.settings.restart_guard {
            Some(false) => checks::eviction(&info),
            _ => checks::enforced_eviction(&info, is_safe_policy),
        };
        let mut verdicts = vec![
            (Check::Permissions, permissions),
            (Check::RestartDetection, identified),
            (Check::Eviction, eviction),
            (Check::Persistence, persistence),
            (Check::Fifo, fifo),
            (Check::Connections, checks::connections(&info)),
            (Check::Clock, clock),
        ];
        verdicts.extend(checks::replication(&info, &minimum, known_replicas, protection));
        verdicts.extend(self.guard.examine());
        verdicts.extend(checks::look_alike(&info).map(|verdict| (Check::Version, verdict)));
        verdicts.extend(sentinels.map(|sentinels| (Check::Sentinels, sentinels.verdict)));
        let is_cluster_node = info.get("cluster_enabled") == Ok(1_u8);
        if session.is_err_and(|error| error.reason == Reason::SameServer) {
            verdicts.push((Check::Independence, risk_if(true, COUNTS_ONCE, "another URL leads to the same server")));
        }
        let findings = Finding::all(self.address(), verdicts);
        Examination { findings, host, is_cluster_node, commit_wait: None, failure_timeout }
    }

    /// Returns INFO, and the settings that only CONFIG has. That is often denied, so it is sent only if the settings matter.
    async fn read_settings(&self) -> (Facts, Facts, Facts, Facts) {
        let read = async |call: Call| {
            let pair = |name: &Value, value: &Value| Some(format!("{}:{}\n", text(name)?, text(value)?));
            Facts(step(self.run(&call)).await.map_err(|error| error.cause).map(|reply| match &reply.value {
                Value::Map(pairs) => pairs.iter().filter_map(|(name, value)| pair(name, value)).collect(),
                Value::Array(items) => items.as_chunks().0.iter().filter_map(|[key, value]| pair(key, value)).collect(),
                value => text(value).unwrap_or_default(),
            }))
        };
        // Garnet and Dragonfly have no section `default`.
        let mut info = read(Call::bare_query("INFO")).await;
        // An ACL can allow single sections.
        if info.0.as_ref().is_err_and(|cause| cause.contains("NOPERM")) {
            info = read(Call::query("INFO", "default")).await;
        }
        let config = |matters: bool, pattern: &'static str| {
            let reply = matters.then(|| read(Call::query("CONFIG", "GET").with(pattern)));
            OptionFuture::from(reply).map(|facts| facts.unwrap_or(Facts(Ok(String::new()))))
        };
        let (fsync, minimum, cluster) = tokio::join!(
            config(info.get("aof_enabled") == Ok(1), "*appendfsync*"),
            config(checks::needs_replicas(&info), "min-replicas-*"),
            config(self.guard.is_cluster(), "cluster-node-timeout"),
        );
        (info, fsync, minimum, cluster)
    }

    /// Tries the commands that only contended locks need, in forms that change nothing. Returns those that are denied.
    async fn try_commands(&self, queue: &str) -> Result<Vec<&'static str>, String> {
        let on_queue = |name, args: &[&str]| (name, Call::command(name, &[queue]).with(args));
        let mut calls = Vec::from(["EXISTS", "TYPE", "PTTL", "ZCARD"].map(|name| on_queue(name, &[])));
        calls.extend(["ZREM", "ZSCORE", "ZRANK"].map(|name| on_queue(name, &[PROBE])));
        calls.extend([on_queue("ZRANGE", &["0", "0"]), on_queue("ZADD", &["XX", "0", PROBE])]);
        calls.push(("PUBLISH", Call::query("PUBLISH", &self.channel).with(PROBE)));
        calls.push(("PUBSUB NUMSUB", Call::query("PUBSUB", "NUMSUB").with(&self.channel)));
        let mut denied = Vec::new();
        for (reply, (name, _)) in join_all(calls.iter().map(|(_, call)| step(self.run(call)))).await.iter().zip(&calls)
        {
            match reply {
                // No reply, or a refused login, says nothing about the command.
                Err(error) if error.code.is_empty() || self.supervisor.current().is_none() => {
                    return Err(error.cause.clone());
                }
                // A cluster node checks the permissions before it redirects.
                Err(error) if error.permanent && error.redirect.is_none() => denied.push(*name),
                _ => {}
            }
        }
        Ok(denied)
    }

    async fn time_us(&self) -> Result<u64, BackendError> {
        let reply = self.run(&Call::command("TIME", &[])).await?;
        let part = |index| reply.text(index)?.parse::<u64>().ok();
        let time_us = part(0).zip(part(1)).and_then(|(seconds, us)| seconds.checked_mul(1_000_000)?.checked_add(us));
        time_us.ok_or_else(|| BackendError::not_sent("the reply to TIME is not a time"))
    }

    async fn host(&self) -> Vec<IpAddr> {
        match self.route.current_location() {
            Location::Tcp { host, port, .. } => {
                let addresses = step(HostResolver::default().addresses(&host, port)).await.unwrap_or_default();
                addresses.iter().map(|address| address.ip().to_canonical()).collect()
            }
            Location::Unix(_) | Location::Memory(_) => vec![Ipv4Addr::LOCALHOST.into()],
            _ => Vec::new(),
        }
    }
}
