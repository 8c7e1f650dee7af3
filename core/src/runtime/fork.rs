//! Fork handling: detects state that was inherited from a parent process, or whose file descriptors the program has closed.
//!
//! A forked child inherits the runtime's memory but not its threads, so a lock call on that runtime would hang forever. All per-process
//! state therefore records the identity of its process, and a child creates its own. The parent's is leaked: dropping it would join missing threads.
//!
//! A program that daemonizes closes every descriptor, and the system then reuses their numbers. That runtime is replaced and leaked too,
//! because even waking one of its tasks could write to someone else's file.
//!
//! Neither event is announced, so every call checks for both, and the checks must be cheap.
#![allow(unsafe_code)]

use crate::error::{Error, ErrorKind, Result};
use crate::runtime::clock::{Clock, Moment, SystemClock};
use crate::runtime::sync::Locked;
use crate::runtime::sys::{file_identity, process_identity};
use std::sync::atomic::{AtomicBool, AtomicPtr, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, TryLockError};
use std::time::Duration;

/// Tells a process from its forked descendants. A process ID cannot, because a descendant may get that of an ancestor that has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProcessIdentity(u64);

impl ProcessIdentity {
    /// Returns the identity of this process.
    pub fn current() -> ProcessIdentity {
        ProcessIdentity(process_identity())
    }

    /// Returns false in a forked child. Async-signal-safe.
    pub fn is_current(self) -> bool {
        self == ProcessIdentity::current()
    }

    /// Returns the ID that the system gave the process.
    pub(crate) fn pid(self) -> u32 {
        self.0 as u32
    }
}

/// A value that a [`PerProcess`] can hold.
pub trait ProcessLocal: Send + Sync {
    /// Returns whether the value is still usable in the process that created it. A value without descriptors always is.
    fn is_current(&self) -> bool {
        true
    }
}

impl<T: Send> ProcessLocal for Mutex<T> {}

/// A lazily created value. It is leaked and created again in a forked child, and when it is no longer [current](ProcessLocal::is_current).
pub struct PerProcess<T: ProcessLocal>(AtomicPtr<(ProcessIdentity, Arc<T>)>);

impl<T: ProcessLocal> PerProcess<T> {
    /// Creates an empty slot.
    pub const fn new() -> PerProcess<T> {
        PerProcess(AtomicPtr::new(std::ptr::null_mut()))
    }

    pub(crate) fn get(&self) -> Option<&Arc<T>> {
        // SAFETY: a pointer in the slot comes from `Box::into_raw` in `get_or_init` and is freed only by `drop`.
        let (creator, value) = unsafe { self.0.load(Ordering::Acquire).as_ref() }?;
        (creator.is_current() && value.is_current()).then_some(value)
    }

    pub(crate) fn get_or_init(&self, init: impl FnOnce() -> Result<Arc<T>>) -> Result<&Arc<T>> {
        if let Some(value) = self.get() {
            return Ok(value);
        }
        let old = self.0.load(Ordering::Acquire);
        let new = Box::into_raw(Box::new((ProcessIdentity::current(), init()?)));
        // Another thread may have been faster. A stale value is leaked untouched.
        if self.get().is_some() || self.0.compare_exchange(old, new, Ordering::AcqRel, Ordering::Acquire).is_err() {
            // SAFETY: `new` was not published.
            drop(unsafe { Box::from_raw(new) });
        }
        self.get().ok_or_else(|| Error::new(ErrorKind::Internal, "the process forked in the middle of a call"))
    }

    /// Returns this process's value, which starts as the default.
    pub fn get_or_default(&self) -> &Arc<T>
    where
        T: Default,
    {
        loop {
            if let Ok(value) = self.get_or_init(|| Ok(Arc::default())) {
                return value;
            }
        }
    }
}

impl<T: ProcessLocal> Default for PerProcess<T> {
    fn default() -> PerProcess<T> {
        PerProcess::new()
    }
}

impl<T: ProcessLocal> Drop for PerProcess<T> {
    fn drop(&mut self) {
        if self.get().is_some() {
            // SAFETY: nothing else can reach the slot any more, and the value was created in this process.
            drop(unsafe { Box::from_raw(*self.0.get_mut()) });
        }
    }
}

/// A mutex in an object that a forked child may go on using.
#[derive(Default)]
pub(crate) struct InheritedMutex<T> {
    mutex: Mutex<T>,
    /// Whether the mutex was free when this process first came to it.
    is_usable: PerProcess<OnceLock<bool>>,
}

impl ProcessLocal for OnceLock<bool> {}

impl<T> InheritedMutex<T> {
    /// Returns `None` if a thread of the parent held the mutex during the fork. The value may then be half changed.
    pub(crate) fn lock(&self) -> Option<MutexGuard<'_, T>> {
        let is_free = || !matches!(self.mutex.try_lock(), Err(TryLockError::WouldBlock));
        self.is_usable.get_or_default().get_or_init(is_free).then(|| self.mutex.locked())
    }
}

static TRUSTS_DESCRIPTORS: AtomicBool = AtomicBool::new(false);

/// Stops checking whether the program has closed all descriptors, which saves a system call in each call. Forks are still detected.
///
/// It is only for a host that cannot survive that: Node.js aborts in its event loop, and a JVM crashes when it loads the next class.
pub fn trust_descriptors() {
    TRUSTS_DESCRIPTORS.store(true, Ordering::Relaxed);
}

/// An unused pipe that reveals whether the program has closed our descriptors. A runtime creates it first, so it has the lowest number,
/// and a program that closes descriptors in bulk closes this one too.
pub(crate) struct DescriptorCanary {
    pipe: std::io::PipeReader,
    identity: Option<(u64, u64)>,
    closed: AtomicBool,
    checked_at: AtomicU64,
}

impl DescriptorCanary {
    pub(super) fn new() -> std::io::Result<DescriptorCanary> {
        let (pipe, _) = std::io::pipe()?;
        let identity = file_identity(&pipe);
        Ok(DescriptorCanary { pipe, identity, closed: AtomicBool::new(false), checked_at: AtomicU64::new(0) })
    }

    /// Checks whether our descriptors are still open, with one system call. Async-signal-safe.
    pub(super) fn is_open(&self) -> bool {
        if TRUSTS_DESCRIPTORS.load(Ordering::Relaxed) {
            return true;
        }
        if !self.known_closed() && file_identity(&self.pipe) != self.identity {
            self.closed.store(true, Ordering::Release);
        }
        self.checked_at.store(SystemClock.now().0, Ordering::Relaxed);
        !self.known_closed()
    }

    /// Like [`Self::is_open`], but reuses a recent result, for paths that cannot afford a system call each time.
    pub(super) fn is_open_cached(&self) -> bool {
        const MAX_AGE: Duration = Duration::from_millis(1);
        if TRUSTS_DESCRIPTORS.load(Ordering::Relaxed) {
            return true;
        }
        let checked_at = Moment(self.checked_at.load(Ordering::Relaxed));
        if SystemClock.now().since(checked_at) < MAX_AGE { !self.known_closed() } else { self.is_open() }
    }

    pub(super) fn known_closed(&self) -> bool {
        self.closed.load(Ordering::Acquire)
    }

    /// Stops a runtime thread permanently once its descriptors are closed. Those threads call this before and after they sleep.
    pub(super) fn park_forever_if_closed(&self) {
        while !self.is_open() {
            std::thread::park();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::fd::AsRawFd;

    impl ProcessLocal for i32 {}

    #[test]
    fn per_process_is_initialized_once() {
        let cell = PerProcess::new();
        assert!(cell.get().is_none());
        let first = Arc::as_ptr(cell.get_or_init(|| Ok(Arc::new(5))).unwrap());
        assert_eq!(Arc::as_ptr(cell.get_or_init(|| Ok(Arc::new(6))).unwrap()), first);
    }

    fn holds_in_a_child(condition: impl FnOnce() -> bool) -> bool {
        // SAFETY: the child only evaluates the condition, and calls `_exit`.
        let child = unsafe { libc::fork() };
        if child == 0 {
            // SAFETY: ends the child without running the parent's clean-up.
            unsafe { libc::_exit(i32::from(!condition())) }
        }
        let mut status = -1;
        // SAFETY: waits for the child that was just forked.
        unsafe { libc::waitpid(child, &mut status, 0) };
        status == 0
    }

    #[test]
    fn a_child_has_a_later_generation_and_its_own_process_id() {
        let parent = ProcessIdentity::current();
        assert!(parent.is_current() && parent.pid() == std::process::id());
        assert!(holds_in_a_child(|| {
            let own = ProcessIdentity::current();
            own.is_current() && own.pid() == std::process::id() && own.0 >> 32 > parent.0 >> 32
        }));
    }

    #[test]
    fn a_child_can_use_an_inherited_mutex_unless_it_was_held() {
        let mutex = InheritedMutex::<i32>::default();
        *mutex.lock().unwrap() = 5;
        assert!(holds_in_a_child(|| mutex.lock().is_some_and(|value| *value == 5)));
        let _held = mutex.lock().unwrap();
        assert!(holds_in_a_child(|| mutex.lock().is_none()));
    }

    #[test]
    fn trusted_descriptors_are_not_checked() {
        let mut canary = DescriptorCanary::new().unwrap();
        canary.identity = Some((0, 0));
        // The setting is for the whole process, so only a child changes it.
        assert!(holds_in_a_child(|| {
            trust_descriptors();
            canary.is_open() && canary.is_open_cached()
        }));
        assert!(!canary.is_open());
    }

    #[test]
    fn a_reused_descriptor_number_counts_as_closed() {
        let canary = std::mem::ManuallyDrop::new(DescriptorCanary::new().unwrap());
        assert!(canary.is_open() && canary.is_open_cached());
        let (other, _) = std::io::pipe().unwrap();
        // SAFETY: replaces the canary's pipe, which nothing else uses.
        unsafe { libc::dup2(other.as_raw_fd(), canary.pipe.as_raw_fd()) };
        assert!(!canary.is_open() && canary.known_closed() && !canary.is_open_cached());
        // SAFETY: closes the descriptor that `dup2` opened.
        unsafe { libc::close(canary.pipe.as_raw_fd()) };
    }
}
