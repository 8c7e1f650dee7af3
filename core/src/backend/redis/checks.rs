//! Judges the settings of one Redis server, from its replies to INFO and CONFIG GET. It uses no I/O.

use crate::backend::checks::{self, Facts, Verdict, ok, risk_if};
use crate::net::risks::{Check, Risk};

pub(super) const EVICTS: Risk = Risk::new(
    Check::Eviction,
    "the server may evict locks when it runs out of memory: set maxmemory-policy to noeviction",
    "set maxmemory-policy to noeviction",
);
const FORGETS: Risk = Risk::new(
    Check::Persistence,
    "a crash or a power failure can lose a held lock, which admits a second holder",
    "set appendonly yes and appendfsync always, or restart_guard in all clients",
);
const FAILOVER_LOSES: Risk = Risk::new(
    Check::Replication,
    "a failover can promote a replica that lacks a lock, which admits a second holder",
    "set confirm_replicas to the number of replicas, or restart_guard, in all clients",
);
const OLD_PRIMARY_GRANTS: Risk = Risk::new(
    Check::MinReplicas,
    "a primary that is cut off keeps granting locks after a failover",
    "set min-replicas-to-write 1 on all servers; with one replica, set confirm_replicas instead",
);

/// How the client protects its locks from a server that loses them.
#[derive(Clone, Copy)]
pub(super) struct Protection {
    /// Whether the restart guard is on, and can identify the server.
    pub is_guarded: bool,
    pub confirm_replicas: u32,
}

pub(super) fn eviction(info: &Facts) -> Verdict {
    let policy = info.text("maxmemory_policy")?;
    if policy != "noeviction" && info.get("maxmemory") == Ok(0_u64) {
        return ok("there is no memory limit");
    }
    risk_if(!["", "noeviction"].contains(&&*policy), EVICTS, format!("maxmemory-policy is {policy}"))
}

pub(super) fn persistence(info: &Facts, config: &Facts, protection: Protection) -> Verdict {
    if protection.is_guarded {
        return ok("the restart guard covers a restart");
    }
    if info.get::<u8>("aof_enabled")? == 0 {
        return risk_if(true, FORGETS, "appendonly is no");
    }
    let fsync = config.text("appendfsync")?;
    if fsync == "always" && config.text("no-appendfsync-on-rewrite")? != "no" {
        return risk_if(true, FORGETS, "no-appendfsync-on-rewrite overrides appendfsync: set it to no");
    }
    risk_if(fsync != "always", FORGETS, format!("appendfsync is {fsync}"))
}

/// `known_replicas` is the least number of replicas that a failover could promote, whether or not they are connected.
pub(super) fn replication(info: &Facts, known_replicas: u32, protection: Protection) -> [(Check, Verdict); 2] {
    let Protection { is_guarded, confirm_replicas } = protection;
    let judge = |risk, is_covered: bool, cover: &str| match info.get::<u32>("connected_slaves")?.max(known_replicas) {
        0 => ok("there is no replica"),
        count if count > confirm_replicas && is_covered => ok(cover),
        count => risk_if(
            count > confirm_replicas,
            risk,
            format!("the number of replicas is {count}, and confirm_replicas is {confirm_replicas}"),
        ),
    };
    // INFO has this field only if min-replicas-to-write is in effect, so CONFIG is not needed.
    let needs_replicas = info.text("min_slaves_good_slaves").is_ok();
    [
        (Check::Replication, judge(FAILOVER_LOSES, is_guarded, "the restart guard covers a failover")),
        (Check::MinReplicas, judge(OLD_PRIMARY_GRANTS, needs_replicas, "min-replicas-to-write is set")),
    ]
}

pub(super) fn connections(info: &Facts) -> Verdict {
    checks::connections(&[("maxclients", info.get("maxclients")?, info.get("connected_clients")?)], 1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backend::checks::tests::{facts, status};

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
            let verdict = persistence(&facts(info), &facts(config), Protection { is_guarded, confirm_replicas: 0 });
            assert_eq!(status(verdict), expected, "{info} {config} {is_guarded}");
        }
    }

    #[test]
    fn every_replica_that_could_be_promoted_must_confirm() {
        for (info, known, is_guarded, confirm_replicas, expected) in [
            ("connected_slaves:0", 0, false, 0, ["ok", "ok"]),
            ("connected_slaves:0", 1, false, 0, ["risk", "risk"]),
            ("connected_slaves:1", 1, false, 1, ["ok", "ok"]),
            ("connected_slaves:2", 1, false, 1, ["risk", "risk"]),
            ("connected_slaves:2 min_slaves_good_slaves:2", 0, false, 0, ["risk", "ok"]),
            ("connected_slaves:2", 0, true, 0, ["ok", "risk"]),
            ("", 1, true, 1, ["unknown", "unknown"]),
        ] {
            let verdicts = replication(&facts(info), known, Protection { is_guarded, confirm_replicas });
            assert_eq!(verdicts.map(|(_, verdict)| status(verdict)), expected, "{info} {known} {confirm_replicas}");
        }
    }
}
