//! Limits the calls in flight. The others wait here, before their timeout starts. Otherwise a burst of calls would make a healthy server
//! look unresponsive, and they would all fail and retry together.
//!
//! The requests of holders have permits of their own, so that no burst costs a lease or delays a handoff.

use crate::backend::redis::{priority::Priority, script::Call};
use crate::runtime::sync::Locked;
use std::{collections::HashMap, sync::Mutex};
use tokio::sync::{Semaphore, SemaphorePermit};

/// The limit for each of the three kinds of permit.
const MAX_IN_FLIGHT: usize = 512;

pub(super) struct Admission {
    ordinary: Semaphore,
    of_holders: Semaphore,
    /// Bulk calls have no timeout, so a hung connection would keep ordinary permits from coming back.
    pub bulk: Semaphore,
    /// Counts the waiting calls that a holder must not overtake: acquires by their token, and writes under `None`. Nothing shows which
    /// holder a write belongs to.
    waiting: Mutex<HashMap<Option<Vec<u8>>, usize>>,
}

/// Counts a call as waiting until it is dropped.
struct Waiting<'a>(&'a Admission, Option<Vec<u8>>);

impl Admission {
    pub(super) fn new() -> Admission {
        let [ordinary, of_holders, bulk] = [MAX_IN_FLIGHT; 3].map(Semaphore::new);
        Admission { ordinary, of_holders, bulk, waiting: Mutex::default() }
    }

    /// Waits until `call` may be sent. It counts as in flight until the result is dropped.
    pub(super) async fn admit(&self, call: &Call) -> Option<SemaphorePermit<'_>> {
        if call.priority == Priority::Holder && self.has_predecessor(call) {
            drop(self.ordinary.acquire().await);
        }
        let is_holders = matches!(call.priority, Priority::Renewal | Priority::Holder);
        let permits = if is_holders { &self.of_holders } else { &self.ordinary };
        if let Ok(permit) = permits.try_acquire() {
            return Some(permit);
        }
        let _waiting = match call.priority {
            Priority::Acquire => Some(Waiting::new(self, Some(call.token().to_vec()))),
            Priority::Write => Some(Waiting::new(self, None)),
            _ => None,
        };
        permits.acquire().await.ok()
    }

    pub(super) fn in_flight(&self) -> usize {
        [&self.ordinary, &self.of_holders, &self.bulk].iter().map(|it| MAX_IN_FLIGHT - it.available_permits()).sum()
    }

    fn has_predecessor(&self, call: &Call) -> bool {
        let waiting = self.waiting.locked();
        !waiting.is_empty() && (waiting.contains_key(&None) || waiting.contains_key(&Some(call.token().to_vec())))
    }
}

impl<'a> Waiting<'a> {
    fn new(admission: &'a Admission, token: Option<Vec<u8>>) -> Self {
        *admission.waiting.locked().entry(token.clone()).or_default() += 1;
        Waiting(admission, token)
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        let mut waiting = self.0.waiting.locked();
        match waiting.get_mut(&self.1) {
            Some(count @ 2..) => *count -= 1,
            _ => drop(waiting.remove(&self.1)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backend::redis::script::{ACQUIRE, COUNT, EXTEND, INSPECT, RELEASE, Script};
    use futures_util::FutureExt;

    /// Whether the `later` call is sent while the `earlier` one, with the token `a`, waits behind a burst.
    fn overtakes(earlier: &'static Script, later: &'static Script, token: &str) -> bool {
        let (admission, earlier) = (Admission::new(), Call::new(earlier, ["key"]).with("a"));
        let _burst = admission.ordinary.try_acquire_many(MAX_IN_FLIGHT as u32).unwrap();
        let mut waiting = Box::pin(admission.admit(&earlier));
        assert!(waiting.as_mut().now_or_never().is_none());
        let is_sent = admission.admit(&Call::new(later, ["key"]).with(token)).now_or_never().is_some();
        drop(waiting);
        assert!(admission.waiting.locked().is_empty());
        is_sent
    }

    #[test]
    fn a_release_overtakes_all_but_writes_and_its_own_acquire() {
        assert!(overtakes(&INSPECT, &RELEASE, "a") && overtakes(&ACQUIRE, &RELEASE, "b"));
        assert!(!overtakes(&ACQUIRE, &RELEASE, "a") && !overtakes(&COUNT, &RELEASE, "b"));
    }

    #[test]
    fn a_renewal_overtakes_every_ordinary_call() {
        assert!([&*INSPECT, &*ACQUIRE, &*COUNT].into_iter().all(|earlier| overtakes(earlier, &EXTEND, "a")));
        assert!(!overtakes(&INSPECT, &ACQUIRE, "b"));
    }
}
