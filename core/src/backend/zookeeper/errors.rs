//! Turns ZooKeeper's error codes into errors that name the cause.

use super::protocol::{BAD_VERSION, INVALID_ACL, NO_NODE, NODE_EXISTS, NOT_EMPTY};
use crate::error::{
    backend::{BackendError, Reason},
    mask::masked,
};

const MIN_VERSION: &str = "quorlock needs ZooKeeper 3.5.3 or later";

/// Describes an error code. `root` is the path of quorlock's nodes, and `username` the client's login.
///
/// An error without a `code` ends the connection, so that the request is repeated on another.
pub(super) fn describe(code: i32, root: &str, username: Option<&str>) -> BackendError {
    let with_code = |error| BackendError { code: code.to_string(), ..error };
    let root = masked(root);
    let refusal = match (code, username.map(masked)) {
        // ZooKeeper accepts any digest login, so a wrong password shows only as a missing permission.
        (-102, Some(user)) => format!(
            "authentication failed, or the user {user:?} lacks a permission: check the password, and the ACLs of {root}, \
             its parent and the nodes below it"
        ),
        (-102, None) => {
            format!("a password is needed for {root} or a node below it: write zookeeper://USER:PASSWORD@host")
        }
        (-124, None) => {
            "the server requires a login: write zookeeper://USER:PASSWORD@host; SASL is not supported".into()
        }
        (-115 | -124, _) => "authentication failed: the server does not accept digest authentication".into(),
        (INVALID_ACL, _) => {
            format!("cannot copy the ACL of {root} or its parent: the user needs the admin permission there")
        }
        // ZooKeeper 3.4 cannot parse a transaction with a container. Any version also reports this if it fails to build its reply.
        (-5, _) => {
            let cause = format!("the server cannot parse the request, and is probably too old: {MIN_VERSION}");
            return with_code(BackendError { maybe_applied: true, ..BackendError::refused(cause) });
        }
        (-6, _) => format!("the server is too old: {MIN_VERSION}"),
        (-8, _) => "the server rejects a node's path".into(),
        (-108, _) => "the lock's path leads through an ephemeral node".into(),
        (-120, _) => {
            "the server's local sessions cannot create ephemeral nodes: set localSessionsUpgradingEnabled=true".into()
        }
        (-125, _) => {
            format!("the quota of {root}, an ancestor or the lock's path is exceeded: raise it with setquota")
        }
        (-127, _) => return with_code(BackendError::not_sent("the server is throttling requests")),
        // Only the leader answers -120. A follower forwards the request, and the leader does not know the follower's local session.
        (-112, _) => {
            return BackendError::not_sent(
                "the session has expired; if that persists, set localSessionsUpgradingEnabled=true on the servers",
            );
        }
        (-118, _) => return BackendError::not_sent("the session has moved to another server"),
        (-119, _) => return BackendError::not_sent("the server is read-only"),
        _ => {
            let cause = unexpected(code).unwrap_or("an error that quorlock does not know");
            return BackendError::outcome_unknown(format!("the server reports {cause} (code {code}): check its log"));
        }
    };
    let reason = if matches!(code, -102 | -115 | -124) { Reason::LoginFailed } else { Reason::Other };
    with_code(BackendError::refused(refusal).because(reason))
}

/// Names the remaining codes. Nothing says whether the request was applied, or whether another server would fail too.
fn unexpected(code: i32) -> Option<&'static str> {
    Some(match code {
        -1 => "a system error",
        -2 => "a runtime inconsistency",
        -3 => "a data inconsistency",
        -4 => "a lost connection",
        -7 => "an operation timeout",
        -12 => "an unknown session",
        -13 => "a new configuration without a quorum",
        -14 => "a reconfiguration in progress",
        -100 => "an API error",
        NO_NODE => "a missing node",
        BAD_VERSION => "a version conflict",
        NODE_EXISTS => "a node that already exists",
        NOT_EMPTY => "a node that has children",
        -113 => "an invalid callback",
        -121 => "a missing watcher",
        -122 => "a request timeout",
        -123 => "that reconfiguration is disabled",
        _ => return None,
    })
}
