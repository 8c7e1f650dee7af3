//! Starts the command with the process state that quorlock inherited.
#![allow(unsafe_code)]

use super::helper::fork;
use super::processes::Tracking;
use crate::arguments::RunArguments;
use crate::exit::{NOT_EXECUTABLE, NOT_FOUND, warn};
use crate::inherited::Inherited;
use crate::run::variables::Variables;
use crate::signals::Mask;
use libc::pid_t;
use std::ffi::OsStr;
use std::io::{self, Read, Write};
use std::os::unix::process::CommandExt;
use std::process::Command;

pub(super) struct Launcher<'a> {
    pub arguments: &'a RunArguments,
    pub inherited: &'a Inherited,
    pub mask: &'a Mask,
    pub tracking: Tracking,
}

impl Launcher<'_> {
    /// Starts the command, and moves this process out of the caller's process group so that a SIGKILL to that group spares it.
    pub(super) fn start(&self, variables: Variables) -> io::Result<pid_t> {
        let (mut gate, opener) = io::pipe()?;
        let mut opener = Some(opener);
        let pid = fork(|| {
            drop(opener.take());
            // SAFETY: takes only numbers. This stops at least the command itself if quorlock and its guard are killed together.
            #[cfg(all(target_os = "linux", not(quorlock_portable)))]
            unsafe {
                libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL as libc::c_ulong)
            };
            if gate.read_exact(&mut [0]).is_ok() { self.exec(variables) } else { NOT_EXECUTABLE }
        })?;
        // SAFETY: takes only numbers.
        unsafe {
            match self.tracking {
                // As a parent in another session, we do not affect whether the kernel treats the caller's group as orphaned.
                Tracking::Descendants => _ = libc::setsid(),
                // Here we must stay in the session, because an orphaned group cannot use the terminal.
                Tracking::ProcessGroup => _ = (libc::setpgid(pid, pid), libc::setpgid(0, 0)),
            }
        }
        // This only fails if the child has been killed, which the caller finds out by waiting for it.
        let _ = opener.map(|mut opener| opener.write_all(&[0]));
        Ok(pid)
    }

    /// Returns an exit status if the command cannot be executed.
    fn exec(&self, variables: Variables) -> u8 {
        let (program, arguments) = (&self.arguments.command[0], &self.arguments.command[1..]);
        let mut error = self.command(program, variables).args(arguments).exec();
        // Shells and glibc run a script without a #! line with sh. musl does not.
        if error.raw_os_error() == Some(libc::ENOEXEC) {
            let mut shell = self.command("/bin/sh".as_ref(), variables);
            error = shell.args(["-c", r#"exec "$0" "$@""#]).args(&self.arguments.command).exec();
        }
        warn(self.arguments.cannot_run(&error));
        if error.kind() == io::ErrorKind::NotFound { NOT_FOUND } else { NOT_EXECUTABLE }
    }

    fn command(&self, program: &OsStr, variables: Variables) -> Command {
        let mut command = Command::new(program);
        command.env_clear().envs(&self.inherited.environment);
        variables.set(&self.arguments.name, &mut command);
        let (inherited, mask) = (self.inherited.clone(), self.mask.clone());
        // SAFETY: `exec` does not fork, so the hook runs in an ordinary process. It has to be a hook because `exec` resets SIGPIPE.
        unsafe {
            command.pre_exec(move || {
                inherited.restore();
                mask.restore();
                Ok(())
            })
        };
        command
    }
}
