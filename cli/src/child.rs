//! The command, in a process group of its own: so a signal reaches all that it has started.
//!
//! It is given the terminal only when it asks for it, so that `quorlock run … | less` keeps it otherwise.
#![allow(unsafe_code)]

use crate::signals;
use libc::{c_int, pid_t};
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::process::CommandExt;
use std::process::Command;

pub(crate) struct Child {
    pid: pid_t,
    status: Option<u8>,
    terminal: Option<File>,
}

impl Child {
    pub(crate) fn start(mut command: Command) -> io::Result<Child> {
        // Node lets no program inherit them.
        for standard in 0..3 {
            // SAFETY: changes a flag of a descriptor, if that is open.
            unsafe { libc::fcntl(standard, libc::F_SETFD, 0) };
        }
        let pid = command.process_group(0).spawn()?.id() as pid_t;
        // We may write, and take the terminal back, while the command has it.
        signals::set(libc::SIGTTOU, libc::SIG_IGN);
        Ok(Child { pid, status: None, terminal: File::open("/dev/tty").ok() })
    }

    pub(crate) fn group(&self) -> pid_t {
        self.pid
    }

    pub(crate) fn signal(&self, signal: c_int) {
        // SAFETY: takes only numbers.
        unsafe { libc::killpg(self.pid, signal) };
    }

    pub(crate) fn group_lives(&self) -> bool {
        // SAFETY: takes only numbers.
        unsafe { libc::killpg(self.pid, 0) == 0 }
    }

    /// How it has ended, as a shell says it; `None` while it runs.
    pub(crate) fn status(&mut self) -> io::Result<Option<u8>> {
        if self.status.is_none() {
            let mut state = 0;
            // SAFETY: writes to `state` only.
            match unsafe { libc::waitpid(self.pid, &mut state, libc::WNOHANG | libc::WUNTRACED) } {
                -1 => return Err(io::Error::last_os_error()),
                0 => {}
                _ if libc::WIFSTOPPED(state) => self.stopped(libc::WSTOPSIG(state)),
                _ if libc::WIFSIGNALED(state) => self.status = Some(128 + libc::WTERMSIG(state) as u8),
                _ => self.status = Some(libc::WEXITSTATUS(state) as u8),
            }
        }
        Ok(self.status)
    }

    /// Gives it the terminal if it has stopped for that. After Ctrl-Z, and in the background, we stop with it, which the shell sees.
    fn stopped(&self, by: c_int) {
        if by == libc::SIGSTOP || self.terminal.is_none() {
            return;
        }
        if by == libc::SIGTSTP || !self.pass_terminal(our_group(), self.pid) {
            self.pass_terminal(self.pid, our_group());
            let handler = signals::set(libc::SIGTSTP, libc::SIG_DFL);
            // SAFETY: takes only numbers.
            unsafe { libc::killpg(our_group(), libc::SIGTSTP) };
            signals::set(libc::SIGTSTP, handler);
        }
        self.signal(libc::SIGCONT);
    }

    /// Whether the group `from` had it.
    fn pass_terminal(&self, from: pid_t, to: pid_t) -> bool {
        let Some(terminal) = self.terminal.as_ref().map(File::as_raw_fd) else { return false };
        // SAFETY: take only numbers.
        unsafe { libc::tcgetpgrp(terminal) == from && libc::tcsetpgrp(terminal, to) == 0 }
    }
}

impl Drop for Child {
    fn drop(&mut self) {
        self.pass_terminal(self.pid, our_group());
    }
}

fn our_group() -> pid_t {
    // SAFETY: takes nothing.
    unsafe { libc::getpgrp() }
}
