//! Which process this is, and whether the program has closed our descriptors.
//!
//! Both change under our feet, and nobody tells us: a fork copies all memory, and a program that becomes a daemon closes
//! every descriptor that it finds. Numbers are given out again, so whoever went on with ours would read and write what
//! belongs to others. Asked at every call, so both answers have to be cheap.
#![allow(unsafe_code)]

use crate::runtime::clock::{Clock, Moment, SystemClock};
use crate::runtime::sys::identity;
use std::io::PipeReader;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

pub(crate) use crate::runtime::sys::pid;

/// How old a look may be where there is no time for one each time.
const RECENTLY: Duration = Duration::from_millis(1);

/// A descriptor that is there to be missed. Made before all others of a runtime, so it has the lowest number: a program that
/// closes any range of them closes this one too.
pub(crate) struct Descriptors {
    /// Nothing is ever written to it.
    mark: PipeReader,
    identity: Option<(u64, u64)>,
    closed: AtomicBool,
    looked: AtomicU64,
}

impl Descriptors {
    pub(crate) fn new() -> std::io::Result<Descriptors> {
        let (mark, _) = std::io::pipe()?;
        let identity = identity(&mark);
        Ok(Descriptors { mark, identity, closed: AtomicBool::new(false), looked: AtomicU64::new(0) })
    }

    /// Looks whether ours are still open: one system call. Async-signal-safe.
    pub(crate) fn open(&self) -> bool {
        if !self.known_closed() && identity(&self.mark) != self.identity {
            self.closed.store(true, Ordering::Release);
        }
        self.looked.store(SystemClock.now().0, Ordering::Relaxed);
        !self.known_closed()
    }

    /// The same, unless somebody has looked just now.
    pub(crate) fn lately_open(&self) -> bool {
        let looked = Moment(self.looked.load(Ordering::Relaxed));
        if SystemClock.now().since(looked) < RECENTLY { !self.known_closed() } else { self.open() }
    }

    /// Whether somebody has found them closed.
    pub(crate) fn known_closed(&self) -> bool {
        self.closed.load(Ordering::Acquire)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::fd::AsRawFd;

    #[test]
    fn a_child_has_its_own_process_id() {
        assert_eq!((pid(), pid()), (std::process::id(), std::process::id()));
        // SAFETY: the child calls nothing but `pid` and `_exit`.
        let child = unsafe { libc::fork() };
        if child == 0 {
            let right = pid() == std::process::id() && pid() == std::process::id();
            // SAFETY: ends the child without any clean-up of the parent's.
            unsafe { libc::_exit(i32::from(!right)) }
        }
        let mut status = -1;
        // SAFETY: waits for the child that was just made.
        unsafe { libc::waitpid(child, &mut status, 0) };
        assert_eq!(status, 0);
    }

    #[test]
    fn another_file_under_the_same_number_is_not_ours() {
        let ours = std::mem::ManuallyDrop::new(Descriptors::new().unwrap());
        assert!(ours.open() && ours.lately_open());
        let (other, _) = std::io::pipe().unwrap();
        // SAFETY: puts the other pipe in the place of ours, which nobody else uses.
        unsafe { libc::dup2(other.as_raw_fd(), ours.mark.as_raw_fd()) };
        assert!(!ours.open() && ours.known_closed() && !ours.lately_open());
        // SAFETY: what `dup2` has opened.
        unsafe { libc::close(ours.mark.as_raw_fd()) };
    }
}
