//! Judges the settings of one Redis server, from its replies to INFO and CONFIG GET. It uses no I/O.

use super::replica_list::ReplicaList;
use crate::backend::checks::{self, Facts, Verdict, ok, risk_if};
use crate::net::risks::{COST_OF_MOVING, Check, NO_COST, Remedy, Risk};
use std::time::Duration;

/// The default `min-replicas-max-lag`. A primary that is cut off keeps granting locks for that many seconds.
const MAX_LAG_S: u32 = 10;

const RESTART_GUARD: Remedy = (
    "set restart_guard in all clients",
    "no new locks for max_ttl (a minute by default) after a restart or failover, and no TTL above max_ttl",
);
const CONFIRM_REPLICAS: Remedy = (
    "set confirm_replicas to the number of replicas in all clients",
    "no lock is granted or renewed while a replica is down, or after a failover until the old primary is back",
);

pub(super) const EVICTS: Risk = Risk::new(
    Check::Eviction,
    "the server may evict locks when it runs out of memory: give the locks their own server, or set maxmemory-policy to noeviction, \
     which makes a full server reject all writes",
    "give the locks their own server",
    COST_OF_MOVING,
)
.or(&[(
    "run `CONFIG SET maxmemory-policy noeviction` and `CONFIG REWRITE`. If that cannot save it, add the setting to the server's arguments",
    "a full server rejects locks and your application's writes, so never do this on a cache",
)])
.fenced();
/// Fencing does not cover this, because the client refuses the locks.
const EVICTS_HELD_LOCKS: Risk = Risk::new(
    Check::Eviction,
    "this policy can evict a lock that is in use, so the client refuses all locks",
    "give the locks their own server",
    COST_OF_MOVING,
)
.or(&[(
    "set maxmemory-policy to volatile-lru or allkeys-lru",
    "the server evicts other keys of your application than before",
)]);
const FORGETS_WITHOUT_AOF: Risk = Risk::new(
    Check::Persistence,
    "a crash or a power failure can lose a held lock, which admits a second holder",
    RESTART_GUARD.0,
    RESTART_GUARD.1,
)
.fenced();
/// A server that starts with `appendonly yes` and no AOF ignores its snapshot, so the running server must write the AOF first.
const FORGETS: Risk = FORGETS_WITHOUT_AOF.or(&[(
    "on the running server, run `CONFIG SET appendonly yes`, and wait until `INFO persistence` shows aof_rewrite_in_progress:0, \
     aof_rewrite_scheduled:0 and aof_last_bgrewrite_status:ok. Then run `CONFIG SET appendfsync always`, \
     `CONFIG SET no-appendfsync-on-rewrite no` and `CONFIG REWRITE`. If that cannot save them, add the settings to the server's arguments",
    "every write waits for the disk, your application's too. Do not edit redis.conf first: a server that restarts with appendonly yes \
     before it has written its append-only file loses all its data",
)]);
const FAILOVER_LOSES: Risk = Risk::new(
    Check::Replication,
    "a failover can promote a replica that lacks a lock, which admits a second holder",
    "leave confirm_replicas unset in all clients, and keep the replicas connected",
    "each grant and each update takes a round trip to the replicas",
)
.or(&[RESTART_GUARD, CONFIRM_REPLICAS])
.fenced();
const OLD_PRIMARY_GRANTS: Risk = Risk::new(
    Check::MinReplicas,
    "a primary that is cut off keeps granting locks after a failover",
    CONFIRM_REPLICAS.0,
    CONFIRM_REPLICAS.1,
)
.or(&[(
    "with two or more replicas, every server that can become the primary needs a min-replicas-to-write of half of them, rounded up, \
     and a min-replicas-max-lag of 1 to 10: see \"Allow writes only with N attached replicas\" in Redis's manual",
    "the primary rejects locks and your application's writes while fewer replicas are up, also after a failover until they have \
     reconnected",
)])
.fenced();
const OTHER_MEMBERS: Risk = Risk::new(
    Check::Members,
    "clients with different server lists can both hold a lock, and put healthy servers under the restart guard",
    "use the same URLs everywhere; if these are right, a server was restarted or replaced, and the next client updates the list",
    "the server that is new to the list is under the restart guard for max_ttl",
);
const ACTIVE_REPLICA: Risk = Risk::new(
    Check::Version,
    "each active replica grants locks by itself, so two clients can hold one lock, even with the same fencing token",
    "give the locks a server that is the only primary of its data",
    COST_OF_MOVING,
);
const GUARDED: Risk =
    Risk::new(Check::TestLock, "the server grants no locks yet", "wait until its restart guard has ended", NO_COST);

/// How the client protects its locks from a server that loses them.
#[derive(Clone, Copy)]
pub(super) struct Protection {
    /// Whether the restart guard is on, and can identify the server.
    pub is_guarded: bool,
    /// `None` if the client waits for the replicas that the primary has.
    pub confirm_replicas: Option<u32>,
    /// Whether sentinels or a cluster can tell a missing replica from a failover.
    pub has_witnesses: bool,
}

/// A server that speaks the protocol of Redis, but whose locks are not exclusive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Imitation {
    ActiveReplica,
    Garnet,
}

impl Imitation {
    pub(super) fn of(info: &Facts) -> Option<Imitation> {
        if info.text("role").is_ok_and(|role| role == "active-replica") {
            return Some(Imitation::ActiveReplica);
        }
        info.text("garnet_version").is_ok().then_some(Imitation::Garnet)
    }
}

/// Judges a server that is not Redis and is known to be unsafe. Returns `None` for any other.
pub(super) fn look_alike(info: &Facts) -> Option<Verdict> {
    // Neither Garnet nor Dragonfly reports the setting that decides whether its scripts are atomic.
    let limit = match Imitation::of(info) {
        Some(Imitation::ActiveReplica) => {
            return Some(risk_if(true, ACTIVE_REPLICA, "the server is an active replica"));
        }
        Some(Imitation::Garnet) => {
            "on Garnet, two clients can hold one lock unless it runs with --lua-transaction-mode"
        }
        None if info.text("dragonfly_version").is_ok() => {
            "on Dragonfly, two clients can hold one lock if --default_lua_flags has disable-atomicity"
        }
        None => return None,
    };
    Some(checks::look_alike(limit))
}

pub(super) fn eviction(info: &Facts) -> Verdict {
    let policy = info.text("maxmemory_policy")?;
    if policy != "noeviction" && info.get("maxmemory") == Ok(0_u64) {
        return ok("there is no memory limit");
    }
    risk_if(!["", "noeviction"].contains(&&*policy), EVICTS, format!("maxmemory-policy is {policy}"))
}

/// Like [`eviction`], for a client that refuses an unsafe policy.
pub(super) fn enforced_eviction(info: &Facts, is_safe_policy: fn(&str) -> bool) -> Verdict {
    let (risk, detail) = eviction(info)?;
    let is_safe = is_safe_policy(&info.text("maxmemory_policy")?);
    Ok((risk.map(|risk| if is_safe { risk } else { EVICTS_HELD_LOCKS }), detail))
}

pub(super) fn persistence(info: &Facts, config: &Facts, protection: Protection) -> Verdict {
    if protection.is_guarded {
        return ok("the restart guard covers a restart");
    }
    if info.get::<u8>("aof_enabled")? == 0 {
        return match info.text("os").is_ok_and(|os| os.contains("ElastiCache")) {
            true => risk_if(true, FORGETS_WITHOUT_AOF, "ElastiCache has no append-only file"),
            false => risk_if(true, FORGETS, "appendonly is no"),
        };
    }
    let fsync = config.text("appendfsync")?;
    if fsync == "always" && config.text("no-appendfsync-on-rewrite")? != "no" {
        return risk_if(true, FORGETS, "no-appendfsync-on-rewrite overrides appendfsync");
    }
    risk_if(fsync != "always", FORGETS, format!("appendfsync is {fsync}"))
}

/// `known_replicas` is the least number of replicas that a failover could promote, whether or not they are connected. It is `None` if
/// no sentinel has reported it.
pub(super) fn replication(
    info: &Facts,
    config: &Facts,
    known_replicas: Option<u32>,
    protection: Protection,
) -> [(Check, Verdict); 2] {
    let Protection { is_guarded, confirm_replicas, has_witnesses } = protection;
    let awaited = info.0.as_deref().map_or(0, |info| ReplicaList::parse(info).online.len() as u32);
    let judge = |risk, default_covers: bool, cover: &dyn Fn(u32) -> Option<Verdict>| -> Verdict {
        let connected = info.get::<u32>("connected_slaves")?;
        let count = connected.max(known_replicas.unwrap_or(0));
        let setting = confirm_replicas.map_or("not set".to_owned(), |count| count.to_string());
        let mut detail = format!("the number of replicas is {count}, and confirm_replicas is {setting}");
        if count > connected {
            // Sentinels never forget a replica, and waiting for one that is gone would stop all locks.
            detail += &format!(
                "; {connected} are connected, so first start the others, or see \"Removing the old master or unreachable replicas\" in \
                 Redis's manual"
            );
        }
        let is_covered_by_default = confirm_replicas.is_none() && default_covers && connected > 0;
        let verdict = match count {
            0 => ok("there is no replica"),
            _ if is_covered_by_default && awaited < connected => cover(count).unwrap_or_else(|| {
                Err(format!(
                    "the client waits for {awaited} of {connected} replicas: the others are tools, still wait for their copy, or are \
                     listed without a port, a state or an offset"
                ))
            }),
            _ if is_covered_by_default || confirm_replicas.is_some_and(|required| count <= required) => ok(detail),
            _ => cover(count).unwrap_or_else(|| risk_if(true, risk, detail)),
        }?;
        if verdict.0.is_none() && known_replicas.is_none() {
            return Err("no sentinel reports the number of replicas: allow SENTINEL MASTER".to_owned());
        }
        Ok(verdict)
    };
    let guard = |_: u32| is_guarded.then(|| ok("the restart guard covers a failover"));
    let minimum = |count: u32| needs_replicas(info).then(|| min_replicas(config, count));
    [
        (Check::Replication, judge(FAILOVER_LOSES, true, &guard)),
        (Check::MinReplicas, judge(OLD_PRIMARY_GRANTS, has_witnesses, &minimum)),
    ]
}

/// INFO has this field only if min-replicas-to-write is in effect.
pub(super) fn needs_replicas(info: &Facts) -> bool {
    info.text("min_slaves_good_slaves").is_ok()
}

/// The old and the new primary share the other `replicas - 1`, and must not both have enough of them.
fn min_replicas(config: &Facts, replicas: u32) -> Verdict {
    let (minimum, lag): (u32, u32) = (config.get("min-replicas-to-write")?, config.get("min-replicas-max-lag")?);
    let detail = format!("min-replicas-to-write is {minimum} of {replicas}, and min-replicas-max-lag is {lag}");
    risk_if(minimum < replicas.div_ceil(2) || !(1..=MAX_LAG_S).contains(&lag), OLD_PRIMARY_GRANTS, detail)
}

pub(super) fn members(list_differs: Option<bool>) -> Verdict {
    match list_differs.ok_or("cannot read the quorum's member list")? {
        true => risk_if(true, OTHER_MEMBERS, "the stored member list has other servers than these URLs"),
        false => ok("no other member list of this size is stored"),
    }
}

pub(super) fn guarded(left: Duration) -> Verdict {
    risk_if(true, GUARDED, format!("restarted recently: restart guard active for {} s", left.as_secs_f64().ceil()))
}

pub(super) fn connections(info: &Facts) -> Verdict {
    let for_wait = i64::from(info.get::<u32>("connected_slaves").is_ok_and(|replicas| replicas > 0));
    checks::connections(&[("maxclients", info.get("maxclients")?, info.get("connected_clients")?)], 1 + for_wait)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backend::checks::tests::{facts, status};

    const REPLICA: &str = "ip=a,port=7,state=online,offset=9,lag=0";

    fn fixed(is_guarded: bool, confirm_replicas: u32) -> Protection {
        Protection { is_guarded, confirm_replicas: Some(confirm_replicas), has_witnesses: false }
    }

    #[test]
    fn the_default_covers_a_failover_and_with_witnesses_also_an_old_primary() {
        for (info, known, has_witnesses, expected) in [
            (&*format!("connected_slaves:1 slave0:{REPLICA}"), 0, false, ["ok", "risk"]),
            (&format!("connected_slaves:2 slave0:{REPLICA} slave1:{REPLICA}"), 3, true, ["ok", "ok"]),
            ("connected_slaves:0", 1, true, ["risk", "risk"]),
        ] {
            let protection = Protection { is_guarded: false, confirm_replicas: None, has_witnesses };
            let verdicts = replication(&facts(info), &facts(""), Some(known), protection);
            assert_eq!(verdicts.map(|(_, verdict)| status(verdict)), expected, "{info} {known}");
        }
    }

    #[test]
    fn the_default_is_unknown_for_a_replica_that_it_never_awaits() {
        // Redis Enterprise, Dragonfly and Kvrocks.
        for (field, replacement) in [("port=7", "port=0"), (",offset=9", ""), (",state=online", "")] {
            let info = facts(&format!("connected_slaves:1 slave0:{}", REPLICA.replace(field, replacement)));
            for (is_guarded, confirm_replicas, expected) in
                [(false, None, ["unknown", "unknown"]), (true, None, ["ok", "unknown"]), (false, Some(1), ["ok", "ok"])]
            {
                let protection = Protection { is_guarded, confirm_replicas, has_witnesses: true };
                let verdicts = replication(&info, &facts(""), Some(0), protection);
                assert_eq!(verdicts.map(|(_, verdict)| status(verdict)), expected, "{field} {confirm_replicas:?}");
            }
        }
    }

    #[test]
    fn fencing_does_not_cover_a_policy_that_is_refused() {
        for (info, expected) in [
            ("maxmemory:9 maxmemory_policy:volatile-lru", Some(true)),
            ("maxmemory:9 maxmemory_policy:volatile-lrm", Some(false)),
            ("maxmemory:0 maxmemory_policy:allkeys-lfu", None),
        ] {
            let verdict = enforced_eviction(&facts(info), |policy| policy == "volatile-lru");
            assert_eq!(verdict.unwrap().0.map(|risk| risk.is_fenced()), expected, "{info}");
        }
    }

    #[test]
    fn only_an_unsafe_look_alike_has_a_version_finding() {
        for (info, expected) in [
            ("garnet_version:1.0.46 server_name:garnet redis_version:7.4.3 role:master", Some("unknown")),
            ("redis_version:7.4.0 dragonfly_version:df-v1.30.3 redis_mode:standalone", Some("unknown")),
            // KeyDB as an active replica, and as the only primary.
            ("redis_version:6.3.4 role:active-replica master_global_link_status:up mvcc_depth:0", Some("risk")),
            ("redis_version:6.3.4 role:master mvcc_depth:0", None),
            ("redis_version:7.2.4 server_name:valkey valkey_version:8.1.1 role:master", None),
            ("redis_version:7.0.15 executable:/opt/garnet_version/redis-server role:slave", None),
            ("", None),
        ] {
            assert_eq!(look_alike(&facts(info)).map(status), expected, "{info}");
        }
        assert_eq!(look_alike(&Facts(Err("denied".to_owned()))), None);
    }

    #[test]
    fn a_policy_evicts_unless_there_is_no_limit() {
        for (info, expected) in [
            ("maxmemory:9 maxmemory_policy:noeviction", "ok"),
            ("maxmemory:0 maxmemory_policy:allkeys-lru", "ok"),
            ("maxmemory:9 maxmemory_policy:volatile-ttl", "risk"),
            ("maxmemory_policy:allkeys-lru", "risk"),
            ("maxmemory:9", "unknown"),
        ] {
            assert_eq!(status(eviction(&facts(info))), expected, "{info}");
        }
    }

    #[test]
    fn only_a_flush_of_each_write_or_the_guard_covers_a_restart() {
        for (info, config, is_guarded, expected) in [
            ("aof_enabled:1", "appendfsync:always no-appendfsync-on-rewrite:no", false, "ok"),
            ("aof_enabled:1", "appendfsync:always no-appendfsync-on-rewrite:yes", false, "risk"),
            ("aof_enabled:1", "appendfsync:everysec", false, "risk"),
            ("aof_enabled:1", "", false, "unknown"),
            ("aof_enabled:0", "", false, "risk"),
            ("aof_enabled:0", "", true, "ok"),
            ("", "", false, "unknown"),
        ] {
            let verdict = persistence(&facts(info), &facts(config), fixed(is_guarded, 0));
            assert_eq!(status(verdict), expected, "{info} {config} {is_guarded}");
        }
    }

    #[test]
    fn every_replica_that_could_be_promoted_must_confirm() {
        for (info, known, is_guarded, confirm_replicas, expected) in [
            ("connected_slaves:0", 0, false, 0, ["ok", "ok"]),
            ("connected_slaves:0", 1, false, 0, ["risk", "risk"]),
            ("connected_slaves:1", 1, false, 1, ["ok", "ok"]),
            ("connected_slaves:1", 2, false, 1, ["risk", "risk"]),
            ("connected_slaves:2", 1, false, 1, ["risk", "risk"]),
            ("connected_slaves:2 min_slaves_good_slaves:2", 0, false, 0, ["risk", "ok"]),
            ("connected_slaves:2", 0, true, 0, ["ok", "risk"]),
            ("", 1, true, 1, ["unknown", "unknown"]),
        ] {
            let config = facts("min-replicas-to-write:1 min-replicas-max-lag:10");
            let verdicts = replication(&facts(info), &config, Some(known), fixed(is_guarded, confirm_replicas));
            assert_eq!(verdicts.map(|(_, verdict)| status(verdict)), expected, "{info} {known} {confirm_replicas}");
        }
    }

    #[test]
    fn replicas_that_no_sentinel_has_counted_are_never_ok() {
        for (confirm_replicas, expected) in [(0, "risk"), (1, "unknown")] {
            let protection = fixed(false, confirm_replicas);
            let verdicts = replication(&facts("connected_slaves:1"), &facts(""), None, protection);
            assert_eq!(verdicts.map(|(_, verdict)| status(verdict)), [expected; 2]);
        }
    }

    #[test]
    fn a_primary_must_need_half_of_its_replicas_and_miss_them_soon() {
        for (replicas, minimum, lag, expected) in [
            (2, "1", "10", "ok"),
            (3, "1", "10", "risk"),
            (3, "2", "10", "ok"),
            (5, "2", "10", "risk"),
            (2, "1", "11", "risk"),
            (2, "1", "0", "risk"),
            (2, "1", "", "unknown"),
            (2, "", "10", "unknown"),
        ] {
            let config = facts(&format!("min-replicas-to-write:{minimum} min-replicas-max-lag:{lag}"));
            assert_eq!(status(min_replicas(&config, replicas)), expected, "{replicas} {minimum} {lag}");
        }
    }

    #[test]
    fn a_member_list_that_was_not_read_is_unknown() {
        assert_eq!([Some(false), Some(true), None].map(|differs| status(members(differs))), ["ok", "risk", "unknown"]);
    }
}
