//! Lends the terminal to a job that runs in a process group of its own.
#![allow(unsafe_code)]

use super::processes::group_of;
use crate::signals;
use libc::pid_t;
use std::fs::File;
use std::io::{self, IsTerminal};
use std::os::fd::AsRawFd;

/// Dropping it takes the terminal back.
pub(super) struct Terminal {
    device: File,
    job: pid_t,
}

impl Terminal {
    /// `None` if this process has no controlling terminal.
    pub(super) fn open(job: pid_t) -> Option<Terminal> {
        let device = File::open("/dev/tty").ok()?;
        // We must be able to print, and to take the terminal back, while the job has it.
        signals::ignore(libc::SIGTTOU);
        Some(Terminal { device, job })
    }

    /// Lends the terminal in advance, unless we are part of a pipeline such as `quorlock run … | less`.
    pub(super) fn lend_if_interactive(&self) {
        if io::stdin().is_terminal() && io::stdout().is_terminal() {
            self.lend();
        }
    }

    /// Lends the terminal and continues the job. Returns false if we are in the background.
    pub(super) fn lend(&self) -> bool {
        let lent = self.transfer(group_of(0), self.job) || self.foreground() == self.job;
        lent && signals::send(-self.job, libc::SIGCONT).is_ok()
    }

    /// Returns whether the job had the terminal.
    pub(super) fn take_back(&self) -> bool {
        self.transfer(self.job, group_of(0))
    }

    fn foreground(&self) -> pid_t {
        // SAFETY: takes only a number.
        unsafe { libc::tcgetpgrp(self.device.as_raw_fd()) }
    }

    fn transfer(&self, from: pid_t, to: pid_t) -> bool {
        // SAFETY: takes only numbers.
        self.foreground() == from && unsafe { libc::tcsetpgrp(self.device.as_raw_fd(), to) } == 0
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        self.take_back();
    }
}
