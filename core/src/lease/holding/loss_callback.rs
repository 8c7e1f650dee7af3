//! The callback that runs, at most once, when a lease is lost.

use crate::error::LostReason;
use crate::runtime::{events, sync::Locked, sys::SignalMask};
use std::mem::DropGuard;
use std::sync::atomic::AtomicU32;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::ThreadId;

pub(crate) type LossFn = Box<dyn FnOnce(LostReason) + Send>;

/// Where a callback runs.
#[derive(Clone, Copy)]
pub(crate) enum RunOn {
    /// For user code, which may block.
    CallbackThread,
    /// For a binding's own function, which only queues a message.
    Executor,
}

/// Holds the callback, and tracks the thread that is running it.
#[derive(Default)]
pub(in crate::lease) struct Callback {
    slot: Mutex<Slot>,
    done: Condvar,
    /// How many of the program's futures are waiting for the loss.
    pub watchers: AtomicU32,
}

#[derive(Default)]
struct Slot {
    function: Option<(LossFn, RunOn)>,
    running: Option<ThreadId>,
}

/// Makes `function` run with the signal mask of the calling thread. Our threads block all signals, so `raise` would do nothing there.
pub(in crate::lease) fn with_callers_signal_mask(function: LossFn) -> LossFn {
    let mask = SignalMask::current();
    Box::new(move |reason| {
        let _restore = DropGuard::new(mask.apply(), |previous| _ = previous.apply());
        function(reason);
    })
}

impl Callback {
    /// Locks the slot once no other thread is running the callback.
    fn idle_slot(&self) -> MutexGuard<'_, Slot> {
        let slot = self.slot.locked();
        let elsewhere = |slot: &mut Slot| slot.running.is_some_and(|thread| thread != std::thread::current().id());
        self.done.wait_while(slot, elsewhere).unwrap_or_else(PoisonError::into_inner)
    }

    /// Replaces the callback. When this returns, the previous one is no longer running, unless this is called from inside it.
    pub(in crate::lease) fn set(&self, function: Option<(LossFn, RunOn)>) {
        // The previous callback may own the lease, so it is dropped after the slot is unlocked.
        let previous = std::mem::replace(&mut self.idle_slot().function, function);
        drop(previous);
    }

    /// Removes and returns the callback, unless it has started.
    pub(in crate::lease) fn take(&self) -> Option<(LossFn, RunOn)> {
        self.slot.locked().function.take()
    }

    /// Returns where the callback must run, if there is one. This does not wait for a running callback.
    pub(in crate::lease) fn runs_on(&self) -> Option<RunOn> {
        self.slot.locked().function.as_ref().map(|(_, on)| *on)
    }

    /// Runs the callback, unless it has already run. Without a reason, this only drops it.
    pub(in crate::lease) fn run(&self, reason: Option<LostReason>) {
        let Some(reason) = reason else { return self.set(None) };
        let function = {
            let mut slot = self.idle_slot();
            let Some((function, _)) = slot.function.take() else { return };
            slot.running = Some(std::thread::current().id());
            function
        };
        let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| function(reason)));
        self.slot.locked().running = None;
        self.done.notify_all();
        if result.is_err() {
            events::error!("a lost-lease callback panicked");
        }
    }
}
