//! The state of the connection to one server, the task that maintains it, and the retries of requests that nobody awaits.

use super::admission::Admission;
use crate::backend::traffic::Traffic;
use crate::error::{backend::BackendError, summary};
use crate::net::endpoint::Endpoint;
use crate::runtime::{backoff::Backoff, events, sync::Locked};
use std::ops::ControlFlow;
use std::sync::Mutex;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};

/// A connection that ends sooner counts as a failed dial. This is also the longest backoff, which a long outage reaches.
const STABLE_AFTER: Duration = Duration::from_secs(1);

/// Opens and runs the connections of a [`Supervisor`].
pub(crate) trait Transport: Send {
    /// A connection that has logged in.
    type Opened: Send;

    /// Returns when a connection is needed.
    fn needed(&mut self) -> impl Future<Output = ()> + Send {
        async {}
    }
    fn dial(&mut self) -> impl Future<Output = Result<Self::Opened, BackendError>> + Send;
    /// Waits until the next dial is due after this failure. `backoff` suits a failure that may go away by itself.
    fn pause(&mut self, error: BackendError, backoff: Duration) -> impl Future<Output = ()> + Send;
    /// [Offers](Supervisor::offer) the connection to requests, and returns when it has ended.
    fn serve(&mut self, opened: Self::Opened) -> impl Future<Output = ()> + Send;
}

enum State<C> {
    /// There is no connection, and no request has asked for one.
    Idle,
    /// A request waits for the connection.
    Requested,
    Up(C),
    /// Requests fail immediately with this error.
    Down(BackendError),
    Closed,
}

/// `C` is a handle to the connection.
pub(crate) struct Supervisor<C> {
    pub traffic: Traffic,
    pub admission: Admission,
    state: watch::Sender<State<C>>,
    backoff: Backoff,
    down_since: Mutex<Option<Instant>>,
}

impl<C: Clone> Supervisor<C> {
    /// `backoff` applies to the start of an outage. Later its limit is a tenth of the outage so far, because many clients may be waiting.
    pub(crate) fn new(endpoint: &Endpoint, admission: Admission, backoff: Backoff) -> Supervisor<C> {
        let (traffic, state) = (Traffic::new(endpoint), watch::Sender::new(State::Idle));
        Supervisor { traffic, admission, state, backoff, down_since: Mutex::default() }
    }

    /// Connects and reconnects until the supervisor is closed.
    pub(crate) async fn run(&self, mut transport: impl Transport) {
        let mut backoff = self.backoff;
        loop {
            let opened = tokio::select! {
                biased;
                () = self.closed() => return,
                opened = self.connect(&mut transport, &mut backoff) => opened,
            };
            let since = Instant::now();
            transport.serve(opened).await;
            if since.elapsed() > STABLE_AFTER {
                backoff.reset();
            } else {
                sleep(self.next_delay(&mut backoff)).await;
            }
        }
    }

    async fn connect<T: Transport>(&self, transport: &mut T, backoff: &mut Backoff) -> T::Opened {
        loop {
            transport.needed().await;
            match transport.dial().await {
                Ok(opened) => {
                    if self.down_since.locked().take().is_some() {
                        events::info!(server = %self.traffic.address, "reconnected to the server");
                    }
                    return opened;
                }
                Err(error) => {
                    self.mark_down(error.clone());
                    transport.pause(error, self.next_delay(backoff)).await;
                }
            }
        }
    }

    fn next_delay(&self, backoff: &mut Backoff) -> Duration {
        let outage = self.down_since.locked().map_or(Duration::ZERO, |since| since.elapsed());
        backoff.longest = (outage / 10).clamp(self.backoff.longest, STABLE_AFTER);
        backoff.next()
    }

    /// Changes the state if it meets the condition, and returns whether it did. `Closed` is final.
    fn set_if(&self, condition: impl FnOnce(&State<C>) -> bool, next: State<C>) -> bool {
        self.state.send_if_modified(|state| {
            let changes = !matches!(state, State::Closed) && condition(state);
            if changes {
                *state = next;
            }
            changes
        })
    }

    /// Makes this the connection that requests use.
    pub(crate) fn offer(&self, connection: C) {
        self.set_if(|_| true, State::Up(connection));
    }

    /// Withdraws the connection if it `is_lost`, and returns whether it was. Requests may wait for the next one.
    pub(crate) fn withdraw(&self, is_lost: impl FnOnce(&C) -> bool) -> bool {
        self.set_if(|state| matches!(state, State::Up(connection) if is_lost(connection)), State::Idle)
    }

    /// Makes requests fail immediately, and logs a warning at the start of an outage.
    pub(crate) fn mark_down(&self, error: BackendError) {
        if self.down_since.locked().is_none() {
            *self.down_since.locked() = Some(Instant::now());
            let message = summary::connect_failure(&self.traffic.address, error.reason, &error.cause);
            events::warn!(server = %self.traffic.address, cause = %error.cause, "{message}");
        }
        self.set_if(|_| true, State::Down(BackendError { maybe_applied: false, ..error }));
    }

    /// Lets requests wait for a connection again, and returns when one does.
    #[cfg(feature = "_stores")]
    pub(crate) fn requested(&self) -> impl Future<Output = ()> {
        self.set_if(|state| matches!(state, State::Down(_)), State::Idle);
        self.until(|state| matches!(state, State::Requested))
    }

    /// Ends all further use, and returns the open connection.
    pub(crate) fn close(&self) -> Option<C> {
        if let State::Up(connection) = self.state.send_replace(State::Closed) { Some(connection) } else { None }
    }

    pub(crate) fn is_closed(&self) -> bool {
        matches!(*self.state.borrow(), State::Closed)
    }

    #[cfg_attr(not(feature = "_stores"), allow(dead_code))]
    pub(crate) fn is_down(&self) -> bool {
        matches!(*self.state.borrow(), State::Down(_))
    }

    pub(crate) async fn closed(&self) {
        self.until(|state| matches!(state, State::Closed)).await;
    }

    pub(crate) async fn down(&self) {
        self.until(|state| matches!(state, State::Down(_))).await;
    }

    async fn until(&self, condition: fn(&State<C>) -> bool) {
        let _ = self.state.subscribe().wait_for(condition).await;
    }

    /// Returns the connection. It remains usable if the supervisor is closed afterwards.
    pub(crate) fn current(&self) -> Option<C> {
        if let State::Up(connection) = &*self.state.borrow() { Some(connection.clone()) } else { None }
    }

    /// Returns the connection for a request, or why there is none. Returns `None` if the request may wait for one.
    pub(crate) fn ready(&self) -> Option<Result<C, BackendError>> {
        match &*self.state.borrow() {
            State::Up(connection) => Some(Ok(connection.clone())),
            State::Down(error) => Some(Err(error.clone())),
            State::Closed => Some(Err(BackendError::not_sent("the client is closed"))),
            State::Idle | State::Requested => None,
        }
    }

    /// Like [`Supervisor::ready`], but requests a connection and waits for it.
    pub(crate) async fn connection(&self) -> Result<C, BackendError> {
        let mut changes = self.state.subscribe();
        loop {
            if let Some(ready) = self.ready() {
                return ready;
            }
            self.set_if(|state| matches!(state, State::Idle), State::Requested);
            let _ = changes.changed().await;
        }
    }

    /// Repeats `attempt` until it breaks, for about `retry_for`: whenever the state changes, and at intervals while there is a connection.
    pub(crate) async fn retry<T, F>(&self, retry_for: Duration, mut attempt: impl FnMut() -> F) -> Option<T>
    where
        F: Future<Output = ControlFlow<T>>,
    {
        let (deadline, mut changes) = (Instant::now() + retry_for, self.state.subscribe());
        loop {
            if let ControlFlow::Break(outcome) = attempt().await {
                return Some(outcome);
            }
            if self.is_closed() {
                return None;
            }
            let interval = if self.current().is_some() { self.backoff.longest } else { retry_for };
            let _ = timeout_at(deadline.min(Instant::now() + interval), changes.changed()).await;
            if Instant::now() >= deadline {
                return None;
            }
        }
    }
}
