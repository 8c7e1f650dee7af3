//! The task that looks for the waiters of one held lock.
//!
//! It subscribes as a waiter of its client would, which shows whether such a waiter would be queued or would poll. Where a server announces
//! waiters, it also subscribes to that. It checks the queue at its start, after each change of a subscription, and periodically.

use super::signal::{Finding, Signal};
use super::table::Table;
use crate::backend::subscriptions::{Subscription, SubscriptionState};
use crate::backend::{interface::Backend, keys::Keys};
use crate::error::{Error, ErrorKind};
use crate::lease::{client_state::ClientState, holding::HeldLock};
use crate::quorum::ballot::Ballot;
use crate::quorum::votes::{Verdict, majority};
use futures_util::future::{join_all, select_all};
use std::{sync::Arc, time::Duration};
use tokio::time::{sleep, timeout};

/// How often the queue is checked unless most servers announce waiters.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The same if they do. An announcement can be lost, and a waiter of version 0.2 causes none.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// How long the first check waits to learn whether this client's waiters would poll.
const SUBSCRIBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the lock's signal. The first call starts its watch.
pub(in crate::lease) fn signal_of(lock: &Arc<HeldLock>) -> Arc<Signal> {
    let mut table = Table::of(&lock.client);
    if let Some(signal) = table.get(lock) {
        return signal;
    }
    let signal = table.add(lock);
    drop(table);
    lock.client.process.spawn(run(lock.clone(), signal.clone()));
    signal
}

/// Handles a server's announcement of a waiter. It is proof only if that server decides alone, and the fence is the holder's.
pub(in crate::lease) fn on_arrival(client: &ClientState, key: &str, fence: u64) {
    for lock in client.leases_with(key, usize::MAX) {
        let Some(signal) = Table::of(client).get(&lock) else { continue };
        if client.backends.len() == 1 && fence == lock.fence() {
            signal.record(Finding::Wanted);
        } else {
            signal.recheck.notify_one();
        }
    }
}

async fn run(lock: Arc<HeldLock>, signal: Arc<Signal>) {
    tokio::select! {
        biased;
        () = lock.ended() => {}
        () = signal.wait_for(Finding::is_final) => {}
        found = search(&lock, &signal) => signal.record(found),
    }
}

async fn search(lock: &HeldLock, signal: &Signal) -> Finding {
    let subscribe = || Vec::from_iter(lock.all_keys().map(|keys| Listeners::new(&lock.client, keys)));
    let mut listeners = subscribe();
    let _ = timeout(SUBSCRIBE_TIMEOUT, join_all(listeners.iter_mut().map(Listeners::wait_until_settled))).await;
    loop {
        // Another node of a cluster may serve the lock by now. Where it is the same, this sends nothing.
        listeners = subscribe();
        if let Some(cause) = listeners.iter().find_map(|it| it.refusal(&lock.client)) {
            return Finding::Unobservable(polling_error(&cause).with_name(&lock.name));
        }
        if join_all(lock.all_keys().map(|keys| has_waiter(lock, keys))).await.contains(&true) {
            return Finding::Wanted;
        }
        signal.record(Finding::NoWaiter);
        let interval = if listeners.iter().all(Listeners::hear_arrivals) { CHECK_INTERVAL } else { POLL_INTERVAL };
        let subscriptions = listeners.iter().flat_map(|it| it.own.iter().chain(&it.arrivals));
        let subscription_changed = select_all(subscriptions.map(|it| Box::pin(it.changed())));
        tokio::select! {
            biased;
            () = signal.recheck.notified() => {}
            _ = subscription_changed => {}
            () = sleep(interval) => {}
        }
    }
}

/// Only a majority counts, because a holder also joins the queue of a server where it lacks the lock.
async fn has_waiter(lock: &HeldLock, keys: &Keys) -> bool {
    let ask = |backend: &dyn Backend| backend.has_waiter(keys, lock.token());
    Ballot::send(&lock.client, ask, |has_waiter| *has_waiter).decide().await == Verdict::Yes
}

fn polling_error(cause: &str) -> Error {
    let reason = format!(
        ": they poll instead of queueing, because they cannot subscribe to notifications ({cause}); \
         `quorlock doctor` shows how to fix that"
    );
    Error::about(ErrorKind::Invalid, "cannot watch for waiters of".into(), reason)
}

/// The subscriptions of a watch for one name.
struct Listeners {
    /// To the channel of this client's waiters, on each server.
    own: Vec<Subscription>,
    /// To the announcements of waiters, on the servers that make them.
    arrivals: Vec<Subscription>,
}

impl Listeners {
    fn new(client: &ClientState, keys: &Keys) -> Listeners {
        let mut listeners = Listeners { own: Vec::new(), arrivals: Vec::new() };
        for backend in &client.backends {
            let mut own = backend.connection().subscribe(&keys.lock);
            // The client's own channel comes first, because only that one tests whether the server delivers messages safely.
            if let (SubscriptionState::Confirmed(_), Some(channel)) = (own.observe(), backend.arrivals_channel(keys)) {
                let mut arrivals = own.on_same_server(channel);
                arrivals.observe();
                listeners.arrivals.push(arrivals);
            }
            listeners.own.push(own);
        }
        listeners
    }

    fn hear_arrivals(&self) -> bool {
        let confirmed = self.arrivals.iter().filter(|it| matches!(it.state(), SubscriptionState::Confirmed(_)));
        confirmed.count() >= majority(self.own.len())
    }

    /// Waits until a majority of the servers has confirmed or refused the client's subscription.
    async fn wait_until_settled(&mut self) {
        let is_settled = |state: &SubscriptionState| *state != SubscriptionState::Pending;
        while self.own.iter_mut().map(Subscription::observe).filter(is_settled).count() < majority(self.own.len()) {
            select_all(self.own.iter().map(|it| Box::pin(it.changed()))).await;
        }
    }

    /// Returns one server's cause, if so many have refused the client's subscription that its waiters would poll.
    fn refusal(&self, client: &ClientState) -> Option<String> {
        let mut causes = self.own.iter().zip(&client.backends).filter_map(|(own, backend)| match own.state() {
            SubscriptionState::Refused(cause) => Some(format!("{}: {cause}", backend.address())),
            SubscriptionState::Pending | SubscriptionState::Confirmed(_) => None,
        });
        let tolerated = self.own.len() - majority(self.own.len());
        causes.nth(tolerated)
    }
}
