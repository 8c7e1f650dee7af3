//! Distinguishes a daemon from work that was left behind in another session.
//!
//! A daemon that forks twice is an orphan in a session without a leader. So is `work` after `su -c 'work &'`, because su calls `setsid`.
//! The kernel does not record who created a session, so the state of the process decides. In doubt it is work, which keeps the lock.

use super::processes::{Process, own_pid};
use crate::inherited::variables;
use crate::signals;
use libc::{SIGINT, SIGQUIT, pid_t};
use std::collections::HashMap;
use std::ffi::{OsStr, OsString};
use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// Whether this orphan in a session without a leader is a daemon. Only the guard may call it, which still ignores the same signals as
/// quorlock's caller.
pub(super) fn is_daemon(orphan: &Process) -> bool {
    // A shell starts a background process with these signals ignored, and with /dev/null opened read-only as its stdin.
    let ignores_keyboard = orphan.ignores(SIGINT) && orphan.ignores(SIGQUIT);
    let (Ok(stdin), Ok(stdout)) = (Stream::read(orphan.pid, 0), Stream::read(orphan.pid, 1)) else {
        return !ignores_keyboard;
    };
    // If quorlock itself was started with `&`, the whole job ignores them.
    if ignores_keyboard && !(signals::is_ignored(SIGINT) && signals::is_ignored(SIGQUIT)) {
        return false;
    }
    if !orphan.has_executed {
        // It has either daemonized itself, or is a subshell.
        return !(ignores_keyboard && stdin.access == READ);
    }
    // A program may have reset its signals, so it needs evidence that a launcher has detached it.
    if stdin.is_null(READ) {
        // start-stop-daemon leaves the same streams as `work >/dev/null &`.
        return stdout.is_null(WRITE) && !may_be_behind_su(orphan.pid);
    }
    let has_our_stdout = || Stream::read(own_pid(), 1).is_ok_and(|ours| ours.target == stdout.target);
    stdout.is_detached() || (stdin.is_detached() && !has_our_stdout())
}

/// su sets `LOGNAME`, and starts a session only for users other than root.
fn may_be_behind_su(pid: pid_t) -> bool {
    let block = fs::read(format!("/proc/{pid}/environ")).unwrap_or_default();
    let environment: HashMap<_, _> = variables(&block).collect();
    let is_other_user = |user: &OsString| user != "root" && Some(user) != std::env::var_os("LOGNAME").as_ref();
    // It is empty if we may not read it, or if the process has overwritten it with its title.
    environment.is_empty() || environment.get(OsStr::new("LOGNAME")).is_some_and(is_other_user)
}

/// The permissions of a link in `/proc/PID/fd` show how the file was opened.
const READ: u32 = 0o400;
const WRITE: u32 = 0o200;
const READ_WRITE: u32 = READ | WRITE;
const CLOSED: u32 = 0;

/// A standard stream of a process.
struct Stream {
    access: u32,
    /// Unknown for another user's process without CAP_SYS_PTRACE, as in Docker.
    target: Option<PathBuf>,
}

impl Stream {
    fn read(pid: pid_t, descriptor: u8) -> io::Result<Stream> {
        let link = format!("/proc/{pid}/fd/{descriptor}");
        let access = match fs::symlink_metadata(&link) {
            Ok(metadata) => metadata.permissions().mode() & READ_WRITE,
            Err(error) if error.kind() == ErrorKind::NotFound => CLOSED,
            Err(error) => return Err(error),
        };
        Ok(Stream { access, target: fs::read_link(link).ok() })
    }

    fn is_null(&self, access: u32) -> bool {
        self.access == access && self.target.as_deref().is_none_or(|target| target == Path::new("/dev/null"))
    }

    /// Most daemons close their streams, or open /dev/null once for both directions. A shell's `<` and `>` open it for only one.
    fn is_detached(&self) -> bool {
        self.access == CLOSED || self.is_null(READ_WRITE)
    }
}
