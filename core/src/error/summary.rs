//! Summarizes the servers' responses in one phrase, for error and log messages.

use super::backend::Reason;
use super::report::{Reports, ServerReport, Status};

/// Describes a failed connection attempt.
pub(crate) fn connect_failure(address: &str, reason: Reason, cause: &str) -> String {
    if reason == Reason::LoginFailed {
        format!("authentication failed on {address}: {cause}")
    } else {
        format!("cannot connect to {address}: {cause}")
    }
}

/// Explains an Unavailable error. `reports` has each of the client's servers.
pub(crate) fn describe_outage(reports: &Reports) -> String {
    match (reports.servers(), reports.statuses()) {
        ([only], [status]) => describe_server(only, *status),
        (_, statuses) => of_quorum(statuses),
    }
}

/// Like [`describe_outage`], for a Refused error.
pub(super) fn describe_refusal(reports: &Reports) -> String {
    match reports.servers() {
        [_] => describe_outage(reports),
        _ => "a majority of the servers rejected the request".to_owned(),
    }
}

fn describe_server(ServerReport { address, cause }: &ServerReport, status: Status) -> String {
    match status {
        Status::Pending => format!("no answer from {address}"),
        Status::Answered | Status::Held => format!("{address} did not confirm the request"),
        Status::Failed(reason) if reason.is_connect_failure() || reason == Reason::LoginFailed => {
            connect_failure(address, reason, cause)
        }
        Status::Failed(_) => format!("{address}: {cause}"),
    }
}

fn of_quorum(statuses: &[Status]) -> String {
    let total = statuses.len();
    let answered = statuses.iter().filter(|status| matches!(status, Status::Answered | Status::Held)).count();
    if answered > total / 2 {
        return format!(
            "no quorum: {answered} of {total} servers answered, but no majority confirmed the request: they disagree, or one is \
             under the restart guard"
        );
    }
    let mut failures =
        statuses.iter().filter_map(|status| if let Status::Failed(reason) = status { Some(*reason) } else { None });
    // A call returns as soon as too many servers have failed. Those that it did not wait for are not to blame.
    let not_failed = total - failures.clone().count();
    let working = if not_failed > total / 2 { answered } else { not_failed };
    let is_network = failures.all(|reason| reason.is_connect_failure() || reason == Reason::NoAnswer);
    format!("no quorum: {working} of {total} servers {}", if is_network { "reachable" } else { "usable" })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::report::Cause;

    #[test]
    fn the_summary_fits_the_number_of_servers_and_their_causes() {
        let refused = || Cause::failed(Reason::ConnectionRefused, "connection refused");
        let wrong_password = Cause::failed(Reason::LoginFailed, "wrong user or password");
        let silent = Cause::failed(Reason::NoAnswer, "no answer within 50 ms");
        for (causes, expected) in [
            (vec![refused()], "cannot connect to a:1: connection refused"),
            (vec![wrong_password], "authentication failed on a:1: wrong user or password"),
            (vec![Cause::failed(Reason::WritesRejected, "OOM command not allowed")], "a:1: OOM command not allowed"),
            // The caller's script can raise any text.
            (vec![Cause::failed(Reason::Other, "connection refused")], "a:1: connection refused"),
            (vec![Cause::failed(Reason::Other, "granted")], "a:1: granted"),
            (vec![Cause::pending()], "no answer from a:1"),
            (vec![Cause::granted(), refused(), silent], "no quorum: 1 of 3 servers reachable"),
            (vec![Cause::pending(), refused(), refused()], "no quorum: 1 of 3 servers reachable"),
            (vec![Cause::pending(), Cause::pending(), refused()], "no quorum: 0 of 3 servers reachable"),
            (vec![Cause::granted(), refused(), Cause::unusable("LOADING")], "no quorum: 1 of 3 servers usable"),
            (
                vec![Cause::answered(), Cause::answered(), refused()],
                "no quorum: 2 of 3 servers answered, but no majority confirmed the request: they disagree, or one is under the restart guard",
            ),
        ] {
            let reports = causes.into_iter().map(|cause| ("a:1", cause)).collect();
            assert_eq!(describe_outage(&reports), expected);
        }
    }
}
