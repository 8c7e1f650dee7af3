//! Collects the findings of `quorlock doctor`: those of a ping and its test lock, of each backend's examination, and the risks that the
//! client has noticed by itself.

use super::outage::{self, TestLock};
use super::probe;
use crate::backend::checks::{Examination, Finding, STEP_TIMEOUT, Verdict, ok, risk_if, step, unusable};
use crate::backend::failure_timeout::FailureTimeout;
use crate::backend::interface::Backend;
use crate::error::{Result, backend::BackendError};
use crate::lease::{client_handle::ClientHandle, client_state::ClientState};
use crate::net::adaptive_timeout::{REQUEST_ROUND_TRIPS, SINGLE_SERVER_TIMEOUT};
use crate::net::risks::{Check, Risk};
use crate::runtime;
use futures_util::future::join_all;
use std::net::IpAddr;
use std::time::Duration;

/// The shortest of this many round trips counts, because a busy machine delays single ones.
const PINGS: usize = 3;

const SHARED_HOST: Risk = Risk::new(
    Check::Independence,
    "one machine's failure restarts several servers of the quorum, which can lose a held lock",
    "run each server on a machine of its own",
    "more machines; move one server at a time, and wait for `quorlock ping --unguarded` in between",
)
.fenced();
const TOO_SLOW: Risk = Risk::new(
    Check::Latency,
    "requests can time out, and leases can expire before they are renewed",
    "raise server_timeout or the TTL, or use a closer server",
    "a longer timeout reports an outage later, and a longer TTL keeps the lock of a crashed holder longer",
);

/// What `ping` has found out about one server.
#[derive(Clone)]
pub(crate) struct Pinged {
    pub round_trip: Result<Duration, String>,
    pub is_replica: bool,
}

/// Examines all servers concurrently. `ttl` and `timeout` are those of the programs that use them.
/// The last result says which TTL outlasts a failover of Sentinel or Cluster.
///
/// `test_locks` returns each server's failure. It runs last, because a write that hangs blocks the reads that would explain it.
pub(crate) async fn diagnose(
    handle: &ClientHandle,
    pinged: Vec<Pinged>,
    test_locks: impl Future<Output = Result<Vec<Option<BackendError>>>>,
    prefix: Option<&str>,
    ttl: Option<Duration>,
    timeout: Option<Duration>,
) -> Result<(Vec<Finding>, Vec<Option<BackendError>>, Option<String>)> {
    let client = handle.state()?.clone();
    let test_lock = probe::test_lock(&client, prefix, 0)?;
    ttl.map_or(Ok(()), |ttl| client.settings.check_max_ttl("ttl", ttl))?;
    let prefix = prefix.map(str::to_owned);
    let ttl = client.settings.reliable_ttl(ttl.unwrap_or(client.settings.ttl()), Duration::ZERO);
    let timeout = timeout.unwrap_or(SINGLE_SERVER_TIMEOUT);
    let (examiner, servers) = (client.clone(), pinged.clone());
    let all = runtime::run(Box::pin(async move {
        let examinations = examiner.backends.iter().zip(servers).map(|(backend, server)| {
            let examination = backend.connection().examine(&test_lock);
            examine(&examiner, &**backend, examination, server.round_trip, prefix.as_deref(), (ttl, timeout))
        });
        Ok(join_all(examinations.collect::<Vec<_>>()).await)
    }))
    .await?;
    let (failures, mut findings) = (test_locks.await?, Vec::new());
    for (index, (backend, Pinged { round_trip, is_replica })) in client.backends.iter().zip(pinged).enumerate() {
        let mut own = all[index].findings.clone();
        if backend.connection().primaries().is_empty() || round_trip.is_err() {
            let lock = match &failures[index] {
                Some(error) => TestLock::Failed(error),
                None if is_replica => TestLock::Replica,
                None if backend.connection().lacks_schema() => TestLock::NoSchema,
                None => TestLock::Granted,
            };
            let verdict = round_trip.and(outage::judge(lock, all[index].commit_wait.clone(), &client.settings));
            own.push(Finding::new(Check::TestLock, backend.address(), verdict));
        }
        if all.len() > 1 {
            let address = |other: usize| client.backends[other].address();
            own.push(Finding::new(Check::Independence, backend.address(), independence(&all, index, address)));
        }
        let mut noticed = Vec::new();
        for (risk, servers) in backend.connection().traffic().risks.all() {
            let finding = |(server, cause)| Finding::new(risk.check, server, risk_if(true, risk, cause));
            noticed.extend(servers.into_iter().map(finding));
        }
        findings.extend(merge(own, noticed));
    }
    findings.sort_by_key(|finding| finding.check);
    // A quorum keeps its leases while one of its servers fails over.
    let note = all[0].failure_timeout.filter(|_| all.len() == 1).map(FailureTimeout::note);
    Ok((findings, failures, note))
}

async fn examine(
    client: &ClientState,
    backend: &dyn Backend,
    examination: impl Future<Output = Examination>,
    mut round_trip: Result<Duration, String>,
    prefix: Option<&str>,
    (ttl, timeout): (Duration, Duration),
) -> Examination {
    let mut examination = examination.await;
    let reachable = round_trip.as_ref().map_or_else(|cause| unusable(cause), |_| ok("answers"));
    let (primaries, address) = (backend.connection().primaries(), backend.address());
    let findings = &mut examination.findings;
    // The ping of a cluster fails for any of its primaries, which is no fault of the one in the URL.
    if !primaries.iter().any(|primary| is_down(findings, primary)) {
        add_reachable(findings, Finding::new(Check::Reachable, address, reachable));
    }
    if round_trip.is_ok() {
        let probes = primaries.iter().map(|primary| test_primary(client, backend, prefix, primary));
        findings.extend(join_all(probes.collect::<Vec<_>>()).await);
    }
    for _ in 1..PINGS {
        let Ok(shortest) = round_trip else { break };
        let pong = backend.connection().ping(STEP_TIMEOUT).await;
        round_trip = pong.map(|pong| pong.round_trip.min(shortest)).map_err(|error| error.cause);
    }
    let latency = round_trip.and_then(|round_trip| latency(round_trip, ttl, timeout));
    findings.push(Finding::new(Check::Latency, address, latency));
    examination
}

async fn test_primary(client: &ClientState, backend: &dyn Backend, prefix: Option<&str>, primary: &str) -> Finding {
    let verdict = match step(async { probe::probe_primary(client, backend, prefix, primary).await.transpose() }).await {
        Ok(Some(())) => outage::judge(TestLock::Granted, None, &client.settings),
        Ok(None) => Err("no name with this prefix belongs to this primary".to_owned()),
        Err(error) => outage::judge(TestLock::Failed(&error), None, &client.settings),
    };
    Finding::new(Check::TestLock, primary, verdict)
}

fn is_down(findings: &[Finding], server: &str) -> bool {
    findings.iter().any(|it| it.check == Check::Reachable && it.server == server && it.risk.is_some())
}

/// Adds the outcome of a URL's ping. The backend may have judged the same server, which keeps one finding.
fn add_reachable(findings: &mut Vec<Finding>, pinged: Finding) {
    match findings.iter_mut().find(|it| it.check == Check::Reachable && it.server == pinged.server) {
        Some(own) if pinged.risk.is_some() => *own = pinged,
        Some(_) => {}
        None => findings.push(pinged),
    }
}

/// A lease is renewed after a third of its TTL, and a renewal that fails must leave time for another.
fn latency(round_trip: Duration, ttl: Duration, timeout: Duration) -> Verdict {
    let detail = format!(
        "a round trip takes {:.1} ms, for a timeout of {timeout:?} and a TTL of {ttl:?}",
        round_trip.as_secs_f64() * 1e3
    );
    risk_if(round_trip * REQUEST_ROUND_TRIPS > timeout.min(ttl / 3), TOO_SLOW, detail)
}

/// Judges whether the member at `index` has a host and a server of its own.
fn independence<'a>(all: &[Examination], index: usize, address: impl Fn(usize) -> &'a str) -> Verdict {
    let is_same = |a: &IpAddr, b: &IpAddr| a == b || (a.is_loopback() && b.is_loopback());
    let shares_host = |other: &usize| all[*other].host.iter().any(|a| all[index].host.iter().any(|b| is_same(a, b)));
    if let Some(other) = (0..all.len()).filter(|other| *other != index).find(shares_host) {
        return risk_if(true, SHARED_HOST, format!("on the same host as {}", address(other)));
    }
    // The restart guard refuses a server that another URL has reached, but only if it can identify it.
    let is_identified = all[index].findings.iter().any(|it| it.check == Check::RestartDetection && it.is_known);
    if all[index].host.is_empty() || !is_identified {
        return Err("the server's address or run ID is unknown".to_owned());
    }
    ok("no other URL has its address or run ID")
}

/// Adds the risks that only the client has `noticed` to the findings about one URL. A check is ok only if it is ok on all its servers.
fn merge(mut findings: Vec<Finding>, mut noticed: Vec<Finding>) -> Vec<Finding> {
    // The client warns of any eviction, but only the examination says whether the policy is refused.
    let evicts = |it: &Finding| it.check == Check::Eviction && it.risk.is_some();
    noticed.retain(|it| findings.iter().all(|found| found.risk != it.risk && !(evicts(found) && evicts(it))));
    findings.retain(|found| found.risk.is_some() || noticed.iter().all(|it| it.check != found.check));
    findings.extend(noticed);
    // An unusable server refuses subscriptions too, which says nothing about its notifications.
    for index in 0..findings.len() {
        if findings[index].check == Check::Fifo && is_down(&findings, &findings[index].server) {
            (findings[index].risk, findings[index].is_known) = (None, false);
        }
    }
    let is_ok = |finding: &Finding| finding.is_known && finding.risk.is_none();
    let not_ok: Vec<_> = findings.iter().filter(|it| !is_ok(it)).map(|it| it.check).collect();
    findings.retain(|it| !is_ok(it) || !not_ok.contains(&it.check));
    findings
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backend::checks::tests::status;

    #[test]
    fn four_round_trips_must_fit_the_timeout_and_a_third_of_the_ttl() {
        for (ms, expected) in [
            ([250, 30_000, 1000], "ok"),
            ([251, 30_000, 1000], "risk"),
            ([100, 1200, 1000], "ok"),
            ([101, 1200, 1000], "risk"),
        ] {
            let [round_trip, ttl, timeout] = ms.map(Duration::from_millis);
            assert_eq!(status(latency(round_trip, ttl, timeout)), expected, "{ms:?}");
        }
    }

    #[test]
    fn members_that_share_an_address_or_are_all_local_share_a_host() {
        let member = |host: &str, identified: Verdict| Examination {
            findings: Finding::all("a", [(Check::RestartDetection, identified)]),
            host: host.split_whitespace().map(|ip| ip.parse().unwrap()).collect(),
            ..Examination::default()
        };
        for (own, identified, other, expected) in [
            ("10.0.0.1", ok(""), "10.0.0.2", "ok"),
            ("10.0.0.1 10.0.0.2", ok(""), "10.0.0.2", "risk"),
            ("127.0.0.2", ok(""), "::1", "risk"),
            ("", ok(""), "10.0.0.2", "unknown"),
            ("10.0.0.1", Err(String::new()), "10.0.0.2", "unknown"),
        ] {
            let all = [member(own, identified), member(other, ok(""))];
            assert_eq!(status(independence(&all, 0, |_| "b")), expected, "{own} {other}");
        }
    }
}
