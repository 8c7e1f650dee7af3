//! What a client can learn about the replicas, and what it must do next.

use crate::backend::redis::info::Info;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

/// In each event, `known` is how many replicas the sentinels know.
#[derive(Debug, Clone, Copy)]
pub(crate) enum ReplicaEvent<'a> {
    /// The server has been identified. Its `listing` is the first.
    Identified(Listing<'a>),
    /// The list that calls wait for has been read, or could not be.
    Listed(Option<Listing<'a>>),
    /// A write is about to be sent.
    Writing { known: usize },
    /// The client has found a lock taken, or writes under Sentinel.
    WaitExpected { known: usize },
    /// Time has passed without a write.
    Idle { known: usize },
    /// A call with a fixed `confirm_replicas` has stopped waiting.
    CallTimedOut,
    /// How many replicas have confirmed a trial promptly, or `None` if WAIT has failed.
    TrialEnded(Option<usize>),
    /// The addresses of the replicas that are known not to be promoted in a failover.
    PromotionChecked(&'a BTreeSet<String>),

    /// Calls wait for their writes to be confirmed, and no other batch is running.
    BatchStarted,
    /// The result of [`BatchStep::Wait`].
    Waited(Result<Confirmation, WaitFailure>),
    /// The result of [`BatchStep::List`].
    Examined(Listing<'a>),
    /// The result of [`BatchStep::Vouch`].
    Vouched(bool),
    /// The end of [`BatchStep::Pause`].
    Paused,
    /// The primary does not answer, or no call waits for the batch any more.
    BatchAborted,
}

/// One reply to `INFO replication`, with what the sentinels knew then.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Listing<'a> {
    pub info: &'a Info,
    pub asked: Instant,
    /// Under Sentinel, how often replicas have connected since the primary's start.
    pub syncs: Option<u64>,
    pub known: usize,
    pub shows_failover: bool,
}

/// What a WAIT must find out.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct WaitOrder {
    pub replicas: usize,
    pub timeout: Duration,
    /// Set if WAIT could count another follower in place of an awaited replica. Only the offsets of the replicas at other addresses than
    /// these count then.
    pub ignored: Option<BTreeSet<String>>,
}

/// The answer to one WAIT.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Confirmation {
    pub replicas: usize,
    /// Whether they have confirmed the write within [`PROMPT`](super::PROMPT), by the server's clock.
    pub is_prompt: bool,
    /// How much of the request's time was not spent in WAIT.
    pub round_trip: Duration,
}

/// Why WAIT has not worked.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum WaitFailure {
    /// The server or a proxy rejects it permanently.
    Refused,
    /// Its connection has failed, or it has returned before its timeout.
    Broken,
    /// Its connection leads to another server than the one that has answered the writes.
    OtherServer,
}

#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct ReplicaActions {
    /// Read the list of replicas in the background, and report [`ReplicaEvent::Listed`].
    pub list: bool,
    /// Open the connection for WAIT before a call needs it.
    pub connect: bool,
    /// Try WAIT for up to this many replicas in the background, and report [`ReplicaEvent::TrialEnded`].
    pub trial: Option<usize>,
    /// Find out in the background which replicas cannot be promoted, and report [`ReplicaEvent::PromotionChecked`].
    pub check_promotion: bool,
    /// The running batch's next step. Each event of a batch sets it, except [`ReplicaEvent::BatchAborted`].
    pub step: Option<BatchStep>,
    pub notices: Vec<ReplicaNotice>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) enum BatchStep {
    Wait(WaitOrder),
    /// Read the replicas and their offsets.
    List,
    /// Ask whether most sentinels, or most primaries of the cluster, have heard from the primary within this time. Without a time, it is
    /// enough that they are in touch with it as usual.
    Vouch {
        silence: Option<Duration>,
    },
    /// Wake the calls that may go on without a confirmation, and sleep.
    Pause {
        until: Option<Instant>,
    },
    End(Result<(), BatchFailure>),
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) enum BatchFailure {
    /// The last WAIT's error is the cause.
    WaitFailed,
    PrimaryChanged,
    Demoted,
    /// Nobody has vouched for the primary while these replicas were missing.
    NotResponding {
        missing: String,
    },
}

/// A change that is logged.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) enum ReplicaNotice {
    /// A slow replica is given up, although it may be promoted.
    TooSlow,
    /// Confirmations are slow, and these replicas need not give theirs.
    Unpromotable {
        given_up: String,
    },
    /// Confirmations are slow, and no replica can be given up.
    StaysSlow,
    GivenUp {
        missing: String,
    },
    CannotWait,
    AwaitsAnother,
}
