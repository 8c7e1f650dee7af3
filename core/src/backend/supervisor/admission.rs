//! Limits the requests in flight. The others wait here, before their timeout starts. Otherwise a burst of requests would make a healthy
//! server look unresponsive, and they would all fail and retry together.
//!
//! Each lane has permits of its own, so that no burst costs a lease or delays a handoff.

use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Lane {
    Ordinary,
    /// Keeps a lease alive.
    Renewal,
    /// A claim or another request of a holder. It takes an ordinary permit too, if that is free first.
    Urgent,
    /// Has no timeout, so a hung connection would keep ordinary permits from coming back.
    Bulk,
}

/// A request counts as in flight until this is dropped.
pub(crate) type Permit = OwnedSemaphorePermit;

pub(crate) struct Admission([(Arc<Semaphore>, usize); 4]);

impl Admission {
    /// Takes the number of permits of each [`Lane`], in order.
    pub(crate) fn new(limits: [usize; 4]) -> Admission {
        Admission(limits.map(|limit| (Arc::new(Semaphore::new(limit)), limit)))
    }

    fn permits(&self, lane: Lane) -> Arc<Semaphore> {
        self.0[lane as usize].0.clone()
    }

    pub(crate) fn try_admit(&self, lane: Lane) -> Option<Permit> {
        self.permits(lane).try_acquire_owned().ok()
    }

    /// Waits for a permit. Each lane is served in FIFO order.
    pub(crate) async fn admit(&self, lane: Lane) -> Permit {
        tokio::select! {
            biased;
            permit = self.admit_only(Lane::Ordinary), if lane == Lane::Urgent => permit,
            permit = self.admit_only(lane) => permit,
        }
    }

    /// Like [`Admission::admit`], but never takes the permit of another lane.
    pub(crate) async fn admit_only(&self, lane: Lane) -> Permit {
        self.permits(lane).acquire_owned().await.expect("the semaphores are never closed")
    }

    pub(crate) fn in_flight(&self) -> usize {
        self.0.iter().map(|(permits, limit)| limit - permits.available_permits()).sum()
    }
}
