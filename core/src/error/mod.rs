//! Errors, categorized by how the caller should handle them.
//!
//! Every binding matches on [`ErrorKind`] without a wildcard arm, so a new kind does not compile until each language maps it. A kind exists
//! only where a caller would act differently. The message has the details, and never contains a password or an owner token.

pub(crate) mod backend;
pub(crate) mod mask;
pub(crate) mod option_names;
pub(crate) mod report;
mod source;
pub(crate) mod summary;
pub(crate) mod text;

pub use report::ServerReport;
use report::{Reports, Status};
use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;
pub(crate) use text::{excerpt, truncate_middle};

/// The category of an [`Error`], which determines how to handle it.
///
/// The numbers are the C status codes, and are never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[repr(i32)]
pub enum ErrorKind {
    /// Another client held the lock until the wait expired. Try again later.
    Busy = 1,
    /// The lease expired or was taken away. Stop the protected work.
    Lost = 2,
    /// The server, or a majority of the quorum, did not respond in time or could not serve the request. Retry with
    /// backoff.
    Unavailable = 3,
    /// The protected resource has seen a larger fencing token. Stop: a newer holder exists.
    Stale = 4,
    /// A transaction ran out of retries because its keys kept changing, or a fenced SQL transaction has an outdated snapshot.
    /// Read again and decide whether to retry.
    Conflict = 5,
    /// The server rejected the request permanently: permissions, password, key type or exhausted fencing tokens. Fix
    /// the server or the key.
    Refused = 6,
    /// An argument or option is invalid. Nothing was sent. Fix the code.
    Invalid = 7,
    /// The client is closed, or the lease was released or belongs to another process. Create a new one.
    Closed = 8,
    /// A bug in quorlock. Please report it.
    Internal = 9,
    /// The caller cancelled the wait. Each binding reports this as its language's own cancellation error.
    Cancelled = 10,
}

impl ErrorKind {
    /// All kinds, in numeric order.
    pub const ALL: [ErrorKind; 10] = {
        use ErrorKind::*;
        [Busy, Lost, Unavailable, Stale, Conflict, Refused, Invalid, Closed, Internal, Cancelled]
    };

    /// Returns the kind's stable name, such as `busy` or `lost`.
    pub const fn name(self) -> &'static str {
        match self {
            ErrorKind::Busy => "busy",
            ErrorKind::Lost => "lost",
            ErrorKind::Unavailable => "unavailable",
            ErrorKind::Stale => "stale",
            ErrorKind::Conflict => "conflict",
            ErrorKind::Refused => "refused",
            ErrorKind::Invalid => "invalid",
            ErrorKind::Closed => "closed",
            ErrorKind::Internal => "internal",
            ErrorKind::Cancelled => "cancelled",
        }
    }
}

/// Whether a failed write took effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Outcome {
    /// The write was never sent, or the server rejected it.
    NotApplied,
    /// The write got no reply, or a script failed after it had started. A write without a reply can still arrive later,
    /// so a read does not prove that a retry is safe.
    Unknown,
    /// Some commands of a transaction ran, and others failed.
    Partly,
}

impl Outcome {
    /// Returns `not applied`, `unknown` or `partly applied`.
    pub const fn name(self) -> &'static str {
        match self {
            Outcome::NotApplied => "not applied",
            Outcome::Unknown => "unknown",
            Outcome::Partly => "partly applied",
        }
    }
}

/// What became of a [fenced transaction](crate::sql).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum TransactionOutcome {
    /// The database has confirmed the commit.
    Committed,
    /// Nothing was committed.
    RolledBack,
    /// It may have committed: the reply was lost, or other code ends the transaction.
    Unknown,
}

impl TransactionOutcome {
    /// Returns `committed`, `rolled back` or `unknown`.
    pub const fn name(self) -> &'static str {
        match self {
            TransactionOutcome::Committed => "committed",
            TransactionOutcome::RolledBack => "rolled back",
            TransactionOutcome::Unknown => "unknown",
        }
    }
}

impl std::str::FromStr for TransactionOutcome {
    type Err = Error;

    fn from_str(name: &str) -> Result<TransactionOutcome> {
        let all = [TransactionOutcome::Committed, TransactionOutcome::RolledBack, TransactionOutcome::Unknown];
        let invalid =
            || Error::invalid("outcome", format_args!("{name:?}"), "must be committed, rolled back or unknown");
        all.into_iter().find(|outcome| outcome.name() == name).ok_or_else(invalid)
    }
}

/// Why a lease was lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[repr(i32)]
pub enum LostReason {
    /// The lease's deadline passed without a confirmed renewal.
    Expired = 1,
    /// The servers no longer hold the lock for this lease: it was broken, deleted or taken by another client.
    Taken = 2,
    /// The lease was held for longer than `max_hold`.
    MaxHold = 3,
    /// The client was closed while the lease was held.
    Closed = 4,
}

impl LostReason {
    /// Returns `expired`, `taken`, `max_hold` or `closed`.
    pub const fn name(self) -> &'static str {
        match self {
            LostReason::Expired => "expired",
            LostReason::Taken => "taken",
            LostReason::MaxHold => "max_hold",
            LostReason::Closed => "closed",
        }
    }
}

/// The result type of this crate's fallible calls.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// The error type of this crate. Match on [`Error::kind`] to handle it; the wording of messages may change.
#[derive(Debug, Clone)]
pub struct Error(Box<Details>);

#[derive(Debug, Clone)]
struct Details {
    kind: ErrorKind,
    message: String,
    /// The words before the name, and the offset in `message` of the words after it. See [`Error::about`].
    around_name: Option<(String, usize)>,
    /// The offset in `message` of a reason that [`Error::replace_reason`] may replace.
    general_reason_at: Option<usize>,
    name: Option<String>,
    label: Option<String>,
    /// The `ttl` and `renew` options of a lease that expired.
    lease_options: Option<(Duration, bool)>,
    reports: Reports,
    /// Whether `message` ends in the summary of `reports`, which says all about a single server.
    has_summary: bool,
    attempts: u32,
    elapsed: Duration,
    outcome: Option<Outcome>,
    transaction_outcome: Option<TransactionOutcome>,
    current_fence: Option<u64>,
    deadlock: bool,
    /// Whether the client's metrics already have this error as the outcome of an acquire.
    is_counted: bool,
    lost_reason: Option<LostReason>,
    /// The cause, if it is not a server's. The wrapper keeps `Error` unwind safe.
    source: Option<Arc<AssertUnwindSafe<Box<dyn std::error::Error + Send + Sync>>>>,
}

impl Error {
    /// Creates an error with the given kind and message.
    pub fn new(kind: ErrorKind, message: impl Into<String>) -> Error {
        Error(Box::new(Details {
            kind,
            message: message.into(),
            around_name: None,
            general_reason_at: None,
            name: None,
            label: None,
            lease_options: None,
            reports: Reports::default(),
            has_summary: false,
            attempts: 0,
            elapsed: Duration::ZERO,
            outcome: None,
            transaction_outcome: None,
            current_fence: None,
            deadlock: false,
            is_counted: false,
            lost_reason: None,
            source: None,
        }))
    }

    /// Creates an Invalid error with the message `PARAMETER = VALUE: WHY`.
    #[doc(hidden)]
    pub fn invalid(parameter: &str, value: impl fmt::Display, why: impl fmt::Display) -> Error {
        Error::new(ErrorKind::Invalid, format!("{} = {}: {why}", excerpt(parameter), excerpt(value)))
    }

    /// Creates an error whose text has the lock's name between `head` and `tail`.
    ///
    /// [`Error::message`] omits the name, together with a preposition at the end of `head`.
    pub(crate) fn about(kind: ErrorKind, head: String, tail: impl fmt::Display) -> Error {
        let bare =
            [" for", " on", " of", " to", " from"].iter().find_map(|word| head.strip_suffix(word)).unwrap_or(&head);
        let (mut error, tail_at) = (Error::new(kind, format!("{bare}{tail}")), bare.len());
        error.0.around_name = Some((head, tail_at));
        error
    }

    /// Creates the error `cannot OPERATION "NAME": REASON`.
    pub(crate) fn cannot(kind: ErrorKind, operation: &str, reason: impl fmt::Display) -> Error {
        Error::about(kind, format!("cannot {operation}"), format_args!(": {reason}"))
    }

    /// Creates the error `cannot OPERATION "NAME": SUMMARY`, for a call that the servers have failed or refused.
    pub(crate) fn from_servers(kind: ErrorKind, operation: &str, reports: Reports) -> Error {
        Error::cannot(kind, operation, "").with_summary_of(reports)
    }

    /// Marks `reason`, which ends the message, as one that a caller may know more exactly.
    pub(crate) fn with_general_reason(mut self, reason: &str) -> Error {
        self.0.general_reason_at = Some(self.0.message.len() - reason.len());
        self
    }

    /// Replaces a [general reason](Error::with_general_reason), if the error has one.
    pub(crate) fn replace_reason(mut self, exact: &str) -> Error {
        if let Some(start) = self.0.general_reason_at.take() {
            self.0.message.replace_range(start.., exact);
        }
        self
    }

    pub(crate) fn with_label(mut self, label: Option<&str>) -> Error {
        self.0.label = label.filter(|label| !label.is_empty()).map(str::to_owned);
        self
    }

    pub(crate) fn with_lease_options(mut self, ttl: Duration, renew: bool) -> Error {
        self.0.lease_options = Some((ttl, renew));
        self
    }

    pub(crate) fn with_name(mut self, name: &str) -> Error {
        self.0.name = Some(name.to_owned());
        self
    }

    pub(crate) fn with_servers(mut self, reports: Reports) -> Error {
        self.0.reports = reports;
        self
    }

    /// Like [`Error::with_servers`], and appends their summary to the message.
    pub(crate) fn with_summary_of(mut self, reports: Reports) -> Error {
        self.0.message += &match self.0.kind {
            ErrorKind::Refused => summary::describe_refusal(&reports),
            _ => summary::describe_outage(&reports),
        };
        self.0.has_summary = true;
        self.with_servers(reports)
    }

    pub(crate) fn reports(&self) -> &Reports {
        &self.0.reports
    }

    pub(crate) fn with_attempts(mut self, attempts: u32, elapsed: Duration) -> Error {
        self.0.attempts = attempts;
        self.0.elapsed = elapsed;
        self
    }

    /// Sets how long the whole call took, in the error of its last step.
    pub(crate) fn with_elapsed(mut self, elapsed: Duration) -> Error {
        self.0.elapsed = elapsed;
        self
    }

    pub(crate) fn counted(mut self) -> Error {
        self.0.is_counted = true;
        self
    }

    pub(crate) fn is_counted(&self) -> bool {
        self.0.is_counted
    }

    pub(crate) fn with_outcome(mut self, outcome: Outcome) -> Error {
        self.0.outcome = Some(outcome);
        self
    }

    pub(crate) fn with_transaction_outcome(mut self, outcome: Option<TransactionOutcome>) -> Error {
        self.0.transaction_outcome = outcome;
        self
    }

    pub(crate) fn with_deadlock(mut self) -> Error {
        self.0.deadlock = true;
        self
    }

    pub(crate) fn with_lost_reason(mut self, reason: LostReason) -> Error {
        self.0.lost_reason = Some(reason);
        self
    }

    pub(crate) fn with_source(mut self, source: impl std::error::Error + Send + Sync + 'static) -> Error {
        self.0.source = Some(Arc::new(AssertUnwindSafe(Box::new(source))));
        self
    }

    /// The Stale error for a token that is below the largest one seen.
    pub(crate) fn stale(fence: u64, current: u64) -> Error {
        let message = format!("fencing token {fence} is stale: {current} has been seen");
        let mut error = Error::new(ErrorKind::Stale, message);
        error.0.current_fence = Some(current);
        error
    }

    /// Returns the error's category.
    pub fn kind(&self) -> ErrorKind {
        self.0.kind
    }

    /// Returns the message without the lock's name and label, the attempts and the list of servers. `Display` includes
    /// them.
    pub fn message(&self) -> &str {
        &self.0.message
    }

    /// Returns the name of the lock or key that the error concerns, if any.
    pub fn name(&self) -> Option<&str> {
        self.0.name.as_deref()
    }

    /// Returns the label of the caller's lock or lease, if it has one and could not be acquired or was lost.
    pub fn label(&self) -> Option<&str> {
        self.0.label.as_deref()
    }

    /// Returns each server's response to the last attempt. The list is empty if no server was contacted.
    pub fn servers(&self) -> &[ServerReport] {
        self.0.reports.servers()
    }

    /// Returns the number of attempts made.
    pub fn attempts(&self) -> u32 {
        self.0.attempts
    }

    /// Returns how long the call took.
    pub fn elapsed(&self) -> Duration {
        self.0.elapsed
    }

    /// Returns the largest fencing token that the protected resource has seen, for a Stale error.
    pub fn current_fence(&self) -> Option<u64> {
        self.0.current_fence
    }

    /// Returns true for a Busy error that was raised immediately because the caller would have waited for itself.
    pub fn deadlock(&self) -> bool {
        self.0.deadlock
    }

    /// Returns why the lease was lost, for a Lost error of a lease that this process has held.
    pub fn lost_reason(&self) -> Option<LostReason> {
        self.0.lost_reason
    }

    /// Returns whether the write took effect, for a failed write.
    pub fn outcome(&self) -> Option<Outcome> {
        self.0.outcome
    }

    /// Returns what became of the lease's latest fenced transaction, for an error about the end of a lease. It is
    /// `unknown` for a lease without one, if another has run in this process since its grant.
    pub fn transaction_outcome(&self) -> Option<TransactionOutcome> {
        self.0.transaction_outcome
    }
}

/// Formats a measured time: `3 ms`, `1.0 s`.
pub(crate) fn format_elapsed(time: Duration) -> String {
    match time.as_millis() {
        ms @ ..100 => format!("{ms} ms"),
        _ => format!("{:.1} s", time.as_secs_f64()),
    }
}

impl Error {
    /// Returns the `Display` text, with a lease's `ttl` and `renew` options written by `spell` in a binding's own syntax.
    #[doc(hidden)]
    pub fn render(&self, spell: fn(Duration, bool) -> String) -> String {
        let d = &*self.0;
        let subject = d.name.as_ref().map(|name| {
            let label = d.label.as_ref().map(|label| format!(" (label {label:?})"));
            excerpt(format_args!("{name:?}")) + &label.unwrap_or_default()
        });
        let mut text = match (subject, &d.around_name) {
            (Some(subject), Some((head, tail_at))) => format!("{head} {subject}{}", &d.message[*tail_at..]),
            (Some(subject), None) => format!("{subject}: {}", d.message),
            (None, _) => d.message.clone(),
        };
        if let Some((ttl, renew)) = d.lease_options {
            text += &format!(" ({})", spell(ttl, renew));
        }
        // The details add nothing if the only server has reported that the lock is held.
        let is_just_held = d.kind == ErrorKind::Busy && matches!(d.reports.statuses(), [] | [Status::Held]);
        if d.attempts > 0 && !is_just_held {
            let plural = if d.attempts == 1 { "attempt" } else { "attempts" };
            text += &format!(" ({} {plural} in {}", d.attempts, format_elapsed(d.elapsed));
            if self.servers().len() > 1 || !d.has_summary {
                text.extend(self.servers().iter().map(|server| format!("; {server}")));
            }
            text.push(')');
        }
        // Unknown includes a transaction that is still running, and which this error may be about to roll back.
        if let Some(outcome) = d.transaction_outcome.filter(|it| *it != TransactionOutcome::Unknown) {
            text += &format!("; its last fenced transaction was {}", outcome.name());
        }
        // A server's cause can quote a key.
        text::one_line(&text)
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.render(|ttl, renew| format!("ttl={ttl:?}, renew={renew}")))
    }
}

/// Implements `Display` with the type's `name` method.
macro_rules! display_name {
    ($($type:ty),+) => {$(
        impl std::fmt::Display for $type {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.pad(self.name())
            }
        }
    )+};
}
pub(crate) use display_name;

display_name!(ErrorKind, LostReason, Outcome);
