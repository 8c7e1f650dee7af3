//! Chooses each call's [lane](crate::backend::supervisor::admission), so that a holder's call overtakes only what it may.

use crate::backend::redis::{priority::Priority, script::Call};
use crate::backend::supervisor::admission::{Admission, Lane, Permit};
use crate::runtime::sync::Locked;
use std::{collections::HashMap, sync::Mutex};

pub(super) const MAX_IN_FLIGHT: [usize; 4] = [512; 4];

/// Counts the waiting calls that a holder must not overtake: acquires by their token, and writes under `None`. Nothing shows which holder
/// a write belongs to.
#[derive(Default)]
pub(super) struct WaitingCalls(Mutex<HashMap<Option<Vec<u8>>, usize>>);

/// Counts a call as waiting until it is dropped.
struct Waiting<'a>(&'a WaitingCalls, Option<Vec<u8>>);

impl WaitingCalls {
    /// Waits until `call` may be sent.
    pub(super) async fn admit(&self, admission: &Admission, call: &Call) -> Permit {
        if call.priority == Priority::Holder && self.has_predecessor(call) {
            drop(admission.admit(Lane::Ordinary).await);
        }
        // A release must not overtake a renewal or a restore with its token.
        if call.priority == Priority::Holder && admission.try_admit(Lane::Renewal).is_none() {
            drop(admission.admit(Lane::Renewal).await);
        }
        let lane = match call.priority {
            Priority::Renewal => Lane::Renewal,
            Priority::Holder => Lane::Urgent,
            _ => Lane::Ordinary,
        };
        if let Some(permit) = admission.try_admit(lane) {
            return permit;
        }
        let _waiting = match call.priority {
            Priority::Acquire => Some(Waiting::new(self, Some(call.token().to_vec()))),
            Priority::Write => Some(Waiting::new(self, None)),
            _ => None,
        };
        admission.admit_only(lane).await
    }

    fn has_predecessor(&self, call: &Call) -> bool {
        let waiting = self.0.locked();
        !waiting.is_empty() && (waiting.contains_key(&None) || waiting.contains_key(&Some(call.token().to_vec())))
    }
}

impl<'a> Waiting<'a> {
    fn new(calls: &'a WaitingCalls, token: Option<Vec<u8>>) -> Self {
        *calls.0.locked().entry(token.clone()).or_default() += 1;
        Waiting(calls, token)
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        let mut waiting = self.0.0.locked();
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
        let (admission, calls) = (Admission::new([0, 1, 1, 0]), WaitingCalls::default());
        let earlier = Call::new(earlier, ["key"]).with("a");
        let mut waiting = Box::pin(calls.admit(&admission, &earlier));
        assert!(waiting.as_mut().now_or_never().is_none());
        let is_sent = calls.admit(&admission, &Call::new(later, ["key"]).with(token)).now_or_never().is_some();
        drop(waiting);
        assert!(calls.0.locked().is_empty());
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
