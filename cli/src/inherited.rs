//! The process state that quorlock was started with, which the command must get unchanged.
//!
//! Python and Node change it before any of our code runs. Python ignores two signals and may set `LC_CTYPE`. Node resets ignored signals,
//! marks inherited descriptors close-on-exec and raises the limit on open files, so the shell lines at the top of `cli.js` record the
//! original state in `QUORLOCK_LAUNCH_*` variables.
//!
//! Two changes remain: under Node a closed standard stream becomes `/dev/null`, and on macOS Python may set `LC_CTYPE`.
#![allow(unsafe_code)]

use crate::signals;
use base64::Engine;
use libc::c_int;
use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::ops::RangeInclusive;
use std::os::unix::ffi::{OsStrExt, OsStringExt};

const SIGNALS: RangeInclusive<c_int> = 1..=64;
const STDIO: [c_int; 3] = [0, 1, 2];
const LAUNCH_PREFIX: &str = "QUORLOCK_LAUNCH_";

#[derive(Clone)]
pub(crate) struct Inherited {
    pub environment: BTreeMap<OsString, OsString>,
    ignored_signals: Vec<c_int>,
    /// Descriptors whose close-on-exec flag the interpreter may have set.
    descriptors: Vec<c_int>,
    /// The soft limit on open files, if the interpreter may have changed it.
    open_files_limit: Option<libc::rlim_t>,
}

impl Inherited {
    /// The state of a process in which nothing has run before us.
    pub(crate) fn current() -> Inherited {
        for descriptor in STDIO {
            // SAFETY: takes only numbers and a constant string. `open` returns the lowest free descriptor, which keeps our sockets from
            // becoming stdin or stdout. The command sees it closed again.
            unsafe {
                if libc::fcntl(descriptor, libc::F_GETFD) == -1 {
                    libc::open(c"/dev/null".as_ptr(), libc::O_RDWR | libc::O_CLOEXEC);
                }
            }
        }
        Inherited {
            environment: std::env::vars_os().collect(),
            ignored_signals: SIGNALS.filter(|signal| signals::is_ignored(*signal)).collect(),
            descriptors: Vec::new(),
            open_files_limit: None,
        }
    }

    /// The state before Python or Node started, as far as it can be known.
    pub(crate) fn before_interpreter() -> Inherited {
        let open_stdio = STDIO.into_iter().filter(|descriptor| is_open(*descriptor)).collect();
        let mut state = Inherited { descriptors: open_stdio, ..Inherited::current() };
        state.ignored_signals.retain(|signal| ![libc::SIGPIPE, libc::SIGXFSZ].contains(signal));
        state.undo_locale_coercion();
        state.apply_launch_record();
        state
    }

    /// In the C locale Python sets `LC_CTYPE` (PEP 538). The kernel still has the original environment.
    fn undo_locale_coercion(&mut self) {
        let Ok(original) = std::fs::read("/proc/self/environ") else { return };
        self.environment.remove(OsStr::new("LC_CTYPE"));
        self.environment.extend(variables(&original).filter(|(name, _)| name == "LC_CTYPE"));
    }

    fn apply_launch_record(&mut self) {
        let recorded = |name| std::env::var(format!("{LAUNCH_PREFIX}{name}")).ok().filter(|value| !value.is_empty());
        let decode = |text: String| base64::prelude::BASE64_STANDARD.decode(text.replace('\n', "")).ok();
        if let Some(original) = recorded("ENVIRON").and_then(decode) {
            self.environment = variables(&original).collect();
        }
        self.environment.retain(|name, _| !name.as_bytes().starts_with(LAUNCH_PREFIX.as_bytes()));
        let mask = |line: String| u64::from_str_radix(line.strip_prefix("SigIgn:")?.trim(), 16).ok();
        if let Some(mask) = recorded("SIGNALS").and_then(mask) {
            self.ignored_signals = SIGNALS.filter(|signal| mask & (1 << (signal - 1)) != 0).collect();
        }
        if let Some(paths) = recorded("DESCRIPTORS") {
            self.descriptors = paths.split(' ').filter_map(|path| path.rsplit('/').next()?.parse().ok()).collect();
        }
        self.open_files_limit = recorded("OPEN_FILES").and_then(|limit| limit.parse().ok());
    }

    pub(crate) fn ignores(&self, signal: c_int) -> bool {
        self.ignored_signals.contains(&signal)
    }

    /// Restores everything but the environment. Call it just before `exec`.
    pub(crate) fn restore(&self) {
        for signal in SIGNALS {
            if self.ignores(signal) { signals::ignore(signal) } else { signals::reset(signal) }
        }
        // SAFETY: changes flags of descriptors and a limit, and writes only to `limit`.
        unsafe {
            self.descriptors.iter().for_each(|descriptor| _ = libc::fcntl(*descriptor, libc::F_SETFD, 0));
            let mut limit = std::mem::zeroed();
            if let Some(rlim_cur) = self.open_files_limit
                && libc::getrlimit(libc::RLIMIT_NOFILE, &mut limit) == 0
            {
                libc::setrlimit(libc::RLIMIT_NOFILE, &libc::rlimit { rlim_cur, ..limit });
            }
        }
    }
}

fn is_open(descriptor: c_int) -> bool {
    // SAFETY: takes only numbers.
    unsafe { libc::fcntl(descriptor, libc::F_GETFD) != -1 }
}

/// Parses the format of `/proc/PID/environ`.
pub(crate) fn variables(block: &[u8]) -> impl Iterator<Item = (OsString, OsString)> {
    block.split(|byte| *byte == 0).filter_map(|entry| {
        let (name, value) = entry.split_at(entry.iter().position(|byte| *byte == b'=')?);
        Some((OsString::from_vec(name.to_vec()), OsString::from_vec(value[1..].to_vec())))
    })
}

/// Restores the bytes that Node has replaced with U+FFFD because they are not UTF-8.
pub(crate) fn original_arguments(mut arguments: Vec<OsString>) -> Vec<OsString> {
    let command_line = std::fs::read("/proc/self/cmdline").unwrap_or_default();
    let originals = command_line.strip_suffix(&[0]).unwrap_or_default().rsplit(|byte| *byte == 0);
    for (argument, original) in arguments.iter_mut().rev().zip(originals) {
        if argument.to_str() == Some(&String::from_utf8_lossy(original)) {
            *argument = OsString::from_vec(original.to_vec());
        }
    }
    arguments
}
