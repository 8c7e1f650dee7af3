//! Summarizes the servers' responses in one phrase, for error and log messages.
//!
//! Causes are classified by their text. That only selects the wording, and how long a drop-in retries. An unrecognized cause is shown as
//! `ADDRESS: CAUSE`.

use super::{ErrorKind, ServerReport};

/// The causes of servers that handled the request.
const ANSWERED: [&str; 3] = ["granted", "held by others", "answered"];
const PENDING: &str = "not answered yet";
/// Fragments of the causes of a failed connection attempt, in lower case.
const NOT_CONNECTED: [&str; 6] = [
    "connection refused",
    "not connected within",
    "no connection within",
    "cannot resolve",
    "no route to host",
    "network is unreachable",
];
/// Fragments of the causes of a failed login on any backend, in lower case.
const NOT_AUTHENTICATED: [&str; 4] =
    ["wrong user or password", "a password is needed", "authentication failed", "(using password: "];

fn mentions(cause: &str, fragments: &[&str]) -> bool {
    let cause = cause.to_ascii_lowercase();
    fragments.iter().any(|fragment| cause.contains(fragment))
}

pub(crate) fn is_failed_login(cause: &str) -> bool {
    mentions(cause, &NOT_AUTHENTICATED)
}

/// Returns whether too few servers accept writes to form a majority.
pub(crate) fn rejects_writes(servers: &[ServerReport]) -> bool {
    let codes = ["OOM ", "NOREPLICAS ", "READONLY:", "MISCONF "];
    let rejecting = servers.iter().filter(|server| codes.iter().any(|code| server.cause.contains(code))).count();
    rejecting > 0 && rejecting * 2 >= servers.len()
}

/// Describes a failed connection attempt.
pub(crate) fn connect_failure(address: &str, cause: &str) -> String {
    if is_failed_login(cause) {
        format!("authentication failed on {address}: {cause}")
    } else {
        format!("cannot connect to {address}: {cause}")
    }
}

/// Explains an Unavailable or Refused error. `servers` has a report for each of the client's servers.
pub(crate) fn describe_servers(kind: ErrorKind, servers: &[ServerReport]) -> String {
    match servers {
        [only] => describe_server(only),
        _ if kind == ErrorKind::Refused => "a majority of the servers rejected the request".to_owned(),
        _ => of_quorum(servers),
    }
}

/// Returns the first server that has failed, or else the first that has not replied.
pub(crate) fn first_failure(servers: &[ServerReport]) -> Option<&ServerReport> {
    let failures = servers.iter().filter(|server| !ANSWERED.contains(&server.cause.as_str()));
    failures.min_by_key(|server| server.cause == PENDING)
}

/// Describes what went wrong with one server.
pub(crate) fn describe_server(ServerReport { address, cause }: &ServerReport) -> String {
    match cause.as_str() {
        PENDING => format!("no answer from {address}"),
        _ if ANSWERED.contains(&cause.as_str()) => format!("{address} did not confirm the request"),
        _ if mentions(cause, &NOT_CONNECTED) || mentions(cause, &NOT_AUTHENTICATED) => connect_failure(address, cause),
        _ => format!("{address}: {cause}"),
    }
}

fn of_quorum(servers: &[ServerReport]) -> String {
    let (total, causes) = (servers.len(), || servers.iter().map(|server| server.cause.as_str()));
    let answered = causes().filter(|cause| ANSWERED.contains(cause)).count();
    if answered > total / 2 {
        return format!(
            "no quorum: {answered} of {total} servers answered, but no majority confirmed the request: they disagree, or one is \
             under the restart guard"
        );
    }
    let failures = || causes().filter(|cause| !ANSWERED.contains(cause) && *cause != PENDING);
    // A call returns as soon as too many servers have failed. Those that it did not wait for are not to blame.
    let not_failed = total - failures().count();
    let working = if not_failed > total / 2 { answered } else { not_failed };
    let is_network = failures().all(|cause| mentions(cause, &NOT_CONNECTED) || cause.starts_with("no answer"));
    format!("no quorum: {working} of {total} servers {}", if is_network { "reachable" } else { "usable" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_summary_fits_the_number_of_servers_and_their_causes() {
        let refused = "connection refused";
        for (causes, expected) in [
            (&[refused][..], "cannot connect to a:1: connection refused"),
            (&["wrong user or password"], "authentication failed on a:1: wrong user or password"),
            (&["OOM command not allowed"], "a:1: OOM command not allowed"),
            (&[PENDING], "no answer from a:1"),
            (&["granted", refused, "no answer within 50 ms"], "no quorum: 1 of 3 servers reachable"),
            (&[PENDING, refused, refused], "no quorum: 1 of 3 servers reachable"),
            (&[PENDING, PENDING, refused], "no quorum: 0 of 3 servers reachable"),
            (&["granted", refused, "LOADING"], "no quorum: 1 of 3 servers usable"),
            (
                &["answered", "answered", refused],
                "no quorum: 2 of 3 servers answered, but no majority confirmed the request: they disagree, or one is under the restart guard",
            ),
        ] {
            let report = |cause: &&str| ServerReport { address: "a:1".to_owned(), cause: (*cause).to_owned() };
            assert_eq!(
                describe_servers(ErrorKind::Unavailable, &causes.iter().map(report).collect::<Vec<_>>()),
                expected
            );
        }
    }
}
