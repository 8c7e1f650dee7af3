//! Distinguishes the errors of a proxy (Envoy, twemproxy) from those of the server behind it.
//!
//! When Redis rejects a command, the command has not run. When a proxy reports a failure, it may already have forwarded the command.

use crate::error::backend::BackendError;

/// Why twemproxy cannot be used. Without INFO, a restart or another server behind the proxy would go unnoticed.
pub(crate) const CLOSES_AT_HANDSHAKE: &str = "it answers PING but closes the connection at HELLO and CLIENT SETINFO, as the proxy \
     twemproxy (nutcracker) does, which does not forward INFO or SUBSCRIBE either: connect to the Redis server directly";

/// The error codes with which Redis and Valkey reject a command. ERR is not among them, because proxies use it too.
#[rustfmt::skip]
const REJECTIONS: &[&str] = &[
    "ASK", "BUSY", "BUSYGROUP", "BUSYKEY", "CLUSTERDOWN", "CROSSSLOT", "DENIED", "EXECABORT", "LOADING", "MASTERDOWN",
    "MISCONF", "MOVED", "NOAUTH", "NOGROUP", "NOPERM", "NOPROTO", "NOREPLICAS", "NOSCRIPT", "OOM", "READONLY",
    "REDIRECT", "TRYAGAIN", "WRONGPASS", "WRONGTYPE",
];

/// Words, in lower case, by which a proxy's ERR reply names a failure between it and the server. twemproxy sends `strerror(errno)`.
#[rustfmt::skip]
const TRANSPORT_FAILURES: &[&str] = &[
    "backend", "broken pipe", "connection abort", "connection close", "connection refused", "connection reset",
    "host is down", "no route to host", "not connected", "proxy", "timed out", "unreachable", "upstream",
];

/// Whether an error with this code proves that the command was not run.
pub(crate) fn is_rejection(code: &str) -> bool {
    REJECTIONS.contains(&code)
}

/// Whether this error reply reports that a proxy failed to reach the server or to get its answer.
pub(crate) fn is_transport_failure(code: &str, detail: &str) -> bool {
    match code {
        // Envoy's errors have no code: "upstream failure", "upstream protocol error", "no upstream host".
        "upstream" => true,
        "no" => detail.starts_with("upstream"),
        "ERR" => {
            let detail = detail.to_ascii_lowercase();
            !is_rejected_request(&detail)
                && (detail == "timeout" || TRANSPORT_FAILURES.iter().any(|words| detail.contains(words)))
        }
        _ => false,
    }
}

/// Whether the text of an ERR reply is one with which Redis rejects a request of ours before running it.
pub(crate) fn is_rejected_request(detail: &str) -> bool {
    #[rustfmt::skip]
    const PREFIXES: &[&str] = &[
        "error compiling script", "invalid expire time", "key should be of string type", "max number of clients",
        "protocol error", "syntax error", "unknown command", "unknown subcommand", "value is not",
        "wrong number of arguments",
    ];
    let detail = detail.to_ascii_lowercase();
    PREFIXES.iter().any(|prefix| detail.starts_with(prefix))
}

/// Whether this reply to a CLUSTER command shows that the server is not a cluster node. If INFO reports cluster mode
/// (`claims_cluster`), an unknown command may only have been renamed.
pub(crate) fn denies_cluster(error: &BackendError, claims_cluster: bool) -> bool {
    error.cause.contains("cluster support disabled")
        || error.cause.contains("unsupported command")
        || (!claims_cluster && error.cause.starts_with("unknown command"))
}
