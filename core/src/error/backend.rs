//! The error of one request to one backend.

use std::time::Duration;

/// Why a server gave no usable answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Failure {
    /// In words, without secrets.
    pub cause: String,
    /// It said no for good: rights, password, type.
    pub for_good: bool,
    /// The request was sent and no answer came: it may have happened, or may yet.
    pub maybe_applied: bool,
    /// The server's own word for it, such as `ERR` or `OOM`; empty if it said nothing.
    pub code: String,
    /// A script was broken off by it, and had perhaps done something before.
    pub broke_off: bool,
    /// A node of a cluster says who has the key. Nothing has run.
    pub redirect: Option<Box<Redirect>>,
}

/// Where a cluster has the keys of a slot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Redirect {
    pub slot: u16,
    /// Empty for the host that says so.
    pub host: String,
    pub port: u16,
    /// Only this call, as the slot is being moved there.
    pub once: bool,
}

impl Failure {
    pub(crate) fn not_sent(cause: impl Into<String>) -> Failure {
        let (code, redirect) = (String::new(), None);
        Failure { cause: cause.into(), for_good: false, maybe_applied: false, code, broke_off: false, redirect }
    }

    pub(crate) fn unanswered(cause: impl Into<String>) -> Failure {
        Failure { maybe_applied: true, ..Failure::not_sent(cause) }
    }

    /// It was not sent, as the server cannot be used until somebody mends it or the URL.
    pub(crate) fn refused(cause: impl Into<String>) -> Failure {
        Failure { for_good: true, ..Failure::not_sent(cause) }
    }

    /// No answer came within this limit.
    pub(crate) fn silent(limit: Duration) -> Failure {
        Failure::unanswered(format!("no answer within {} ms", limit.as_millis()))
    }
}
