//! Whether a server is suitable for locks. One that evicts keys in use, or whose scripts do not exclude each other, admits a second holder
//! without any failure, and no client can prevent that. So its locks are refused from the first one, which shows the problem at deployment.

use super::{checks::Imitation, gate::ServerTraits, info::Info, info::is_safe_policy};

/// Judges a server by its INFO. One that reports nothing is accepted.
pub(super) fn traits(info: &Info) -> ServerTraits {
    ServerTraits { flaw: flaw(info), evicts: info.eviction_policy.is_some() }
}

fn flaw(info: &Info) -> Option<String> {
    const OPT_OUT: &str = "or set restart_guard to false if a second holder does no harm";
    match (info.imitation, &info.eviction_policy) {
        (Some(Imitation::ActiveReplica), _) => Some(format!(
            "the server is an active replica, and each of those grants locks by itself: use a single primary, {OPT_OUT}"
        )),
        (Some(Imitation::Garnet), _) => Some(
            "the server is Garnet, whose scripts are not atomic by default: use Redis or Valkey, or run it with \
             --lua-transaction-mode and set restart_guard to false"
                .to_owned(),
        ),
        (None, Some(policy)) if !is_safe_policy(policy) => {
            Some(format!("maxmemory-policy {policy} evicts held locks: use noeviction or an LRU policy, {OPT_OUT}"))
        }
        (None, _) => None,
    }
}
