//! The function to call when a lease is lost, at most once.

use crate::error::LostReason;
use crate::runtime::events;
use crate::runtime::sync::Locked;
use crate::runtime::sys::SignalMask;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::ThreadId;

/// What is called with the reason of a loss.
pub(crate) type Function = Box<dyn FnOnce(LostReason) + Send>;

/// Where a function runs.
#[derive(Clone, Copy)]
pub(crate) enum RunOn {
    /// User code, which may block.
    CallbackThread,
    /// A binding's own function, which only queues a message.
    Executor,
}

/// The function to call when the lease is lost, and the thread that is in it.
#[derive(Default)]
pub(crate) struct Callback {
    slot: Mutex<Slot>,
    done: Condvar,
}

#[derive(Default)]
struct Slot {
    function: Option<(Function, RunOn)>,
    running: Option<ThreadId>,
}

/// Makes `function` run with the signal mask of the calling thread. Our threads block all signals, so `raise` would do nothing in it.
pub(crate) fn with_callers_signal_mask(function: Function) -> Function {
    struct Restore(SignalMask);
    impl Drop for Restore {
        fn drop(&mut self) {
            self.0.apply();
        }
    }
    let mask = SignalMask::current();
    Box::new(move |reason| {
        let _restore = Restore(mask.apply());
        function(reason);
    })
}

impl Callback {
    /// The slot, once no other thread is inside the function.
    fn idle_slot(&self) -> MutexGuard<'_, Slot> {
        let slot = self.slot.locked();
        let elsewhere = |slot: &mut Slot| slot.running.is_some_and(|thread| thread != std::thread::current().id());
        self.done.wait_while(slot, elsewhere).unwrap_or_else(PoisonError::into_inner)
    }

    /// Replaces the function. When this returns, the previous one runs no more, unless this is called from inside it.
    pub(crate) fn set(&self, function: Option<(Function, RunOn)>) {
        // Dropped after the slot is unlocked: it may own the lease.
        let previous = std::mem::replace(&mut self.idle_slot().function, function);
        drop(previous);
    }

    /// Where the function is to run, if there is one. Does not wait for a running one.
    pub(crate) fn runs_on(&self) -> Option<RunOn> {
        self.slot.locked().function.as_ref().map(|(_, on)| *on)
    }

    /// Runs the function, if there is one left; without a reason, only drops it.
    pub(crate) fn run(&self, reason: Option<LostReason>) {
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
