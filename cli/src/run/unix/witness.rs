//! Detects whether a signal was sent to our whole process group.
//!
//! Ctrl-C and `kill %1` reach the command directly, and forwarding them would deliver them twice. The kernel does not say whom a signal was
//! addressed to, so a helper in the same group blocks all signals and reports whether it has got one too. Linux signals the members of a
//! group from the newest to the oldest, so the helper has its copy before we have ours.
#![allow(unsafe_code)]

use super::helper::Helper;
use super::processes;
use crate::signals;
use libc::c_int;
use std::io::{self, Read, Write};
use std::os::fd::RawFd;
use std::time::Duration;

const REPLY_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) struct Witness(Helper);

impl Witness {
    /// Forks the helper, which closes its copy of `guard_socket`. The caller must have blocked all signals.
    pub(super) fn spawn(guard_socket: RawFd) -> io::Result<Witness> {
        let helper = Helper::spawn(|mut socket| {
            // SAFETY: the owner of this descriptor is never used or dropped in the child.
            unsafe { libc::close(guard_socket) };
            processes::set_title("lock-signals");
            let mut signal = [0];
            while socket.read_exact(&mut signal).is_ok() {
                let _ = socket.write_all(&[signal[0], signals::take_pending(signal[0].into()).into()]);
            }
        })?;
        helper.socket.set_read_timeout(Some(REPLY_TIMEOUT))?;
        Ok(Witness(helper))
    }

    /// Whether the helper has received this signal since the last query. False if it does not reply, so that no signal is lost.
    pub(super) fn has_seen(&self, signal: c_int) -> bool {
        let (mut socket, mut reply) = (&self.0.socket, [0; 2]);
        if socket.write_all(&[signal as u8]).is_err() {
            return false;
        }
        // A late reply to an earlier query may come first.
        while socket.read_exact(&mut reply).is_ok() {
            if reply[0] == signal as u8 {
                return reply[1] == 1;
            }
        }
        false
    }

    pub(super) fn pid(&self) -> libc::pid_t {
        self.0.pid
    }
}
