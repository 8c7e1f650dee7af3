//! Finds, and waits for, the descendants of this process.
//!
//! A Linux subreaper adopts orphaned descendants, so no process can leave its tree, and `/proc` lists them.
#![allow(unsafe_code)]

use libc::{c_int, pid_t};
use std::collections::HashMap;
use std::fs;
use std::io;
use std::os::unix::fs::FileExt;

/// How the processes of a job are found.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Tracking {
    Descendants,
    /// For macOS, and for Linux without subreapers or without the `/proc` of our PID namespace.
    ProcessGroup,
}

/// Makes this process adopt its orphaned descendants, and returns the best tracking that the system allows.
pub(super) fn become_subreaper() -> Tracking {
    #[cfg(all(target_os = "linux", not(quorlock_portable)))]
    {
        // SAFETY: takes only numbers.
        let adopts = unsafe { libc::prctl(libc::PR_SET_CHILD_SUBREAPER, 1 as libc::c_ulong) } == 0;
        if adopts && fs::read_link("/proc/self").is_ok_and(|pid| pid.as_os_str() == &*own_pid().to_string()) {
            return Tracking::Descendants;
        }
    }
    Tracking::ProcessGroup
}

#[derive(Clone, Copy, Default)]
pub(super) struct Process {
    pub pid: pid_t,
    pub parent: pid_t,
    pub is_running: bool,
    pub is_stopped: bool,
    pub is_zombie: bool,
    /// It has called `exec` since it was forked.
    pub has_executed: bool,
    ignored_signals: u64,
}

impl Process {
    /// A child of which nothing else is known. A negative `pid` stands for a whole process group.
    pub(super) fn child(pid: pid_t) -> Process {
        Process { pid, parent: own_pid(), ..Process::default() }
    }

    fn read(pid: pid_t) -> Option<Process> {
        const PF_FORKNOEXEC: u32 = 0x40;
        let stat = Stat::read(pid)?;
        let state: char = stat.field(3)?;
        let (parent, ignored_signals) = (stat.field(4)?, stat.field(33)?);
        Some(Process {
            pid,
            parent,
            is_running: matches!(state, 'R' | 'D'),
            is_stopped: state == 'T',
            is_zombie: state == 'Z',
            has_executed: stat.field::<u32>(9)? & PF_FORKNOEXEC == 0,
            ignored_signals,
        })
    }

    pub(super) fn ignores(&self, signal: c_int) -> bool {
        self.ignored_signals & (1 << (signal - 1)) != 0
    }
}

/// The fields of `/proc/PID/stat` after the name, which may contain any byte.
struct Stat(String);

impl Stat {
    fn read(pid: pid_t) -> Option<Stat> {
        let bytes = fs::read(format!("/proc/{pid}/stat")).ok()?;
        Some(Stat(String::from_utf8_lossy(bytes.rsplit(|byte| *byte == b')').next()?).into_owned()))
    }

    /// `number` is as in proc(5).
    fn field<T: std::str::FromStr>(&self, number: usize) -> Option<T> {
        self.0.split_whitespace().nth(number - 3)?.parse().ok()
    }
}

/// The children of the main thread, including zombies and those that `hidepid` hides. Empty if the kernel lacks this file.
pub(super) fn children() -> Vec<pid_t> {
    let list = fs::read_to_string(format!("/proc/self/task/{}/children", own_pid())).unwrap_or_default();
    list.split_whitespace().filter_map(|pid| pid.parse().ok()).collect()
}

/// All descendants, parents first, except the children in `excluded` and their descendants. This reads all of `/proc`.
pub(super) fn descendants(excluded: &[pid_t]) -> Vec<Process> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let mut by_parent: HashMap<pid_t, Vec<Process>> = HashMap::new();
    for process in entries.filter_map(|entry| Process::read(entry.file_name().to_str()?.parse().ok()?)) {
        by_parent.entry(process.parent).or_default().push(process);
    }
    let mut found = by_parent.remove(&own_pid()).unwrap_or_default();
    for pid in children() {
        if !found.iter().any(|child| child.pid == pid) {
            found.push(Process::read(pid).unwrap_or(Process::child(pid)));
        }
    }
    found.retain(|child| !excluded.contains(&child.pid));
    let mut next = 0;
    while let Some(pid) = found.get(next).map(|process| process.pid) {
        found.extend(by_parent.remove(&pid).unwrap_or_default());
        next += 1;
    }
    found
}

fn wait(pid: pid_t, flags: c_int) -> io::Result<(pid_t, c_int)> {
    let mut status = 0;
    loop {
        // SAFETY: writes only to `status`.
        match unsafe { libc::waitpid(pid, &mut status, flags) } {
            -1 if io::Error::last_os_error().kind() == io::ErrorKind::Interrupted => {}
            -1 => return Err(io::Error::last_os_error()),
            pid => return Ok((pid, status)),
        }
    }
}

/// Reaps all children that have exited. Calls `changed` with the wait status of each that has exited, stopped or continued. Returns
/// whether any child is left.
pub(super) fn reap(mut changed: impl FnMut(pid_t, c_int)) -> bool {
    loop {
        match wait(-1, libc::WNOHANG | libc::WUNTRACED | libc::WCONTINUED) {
            Ok((0, _)) => return true,
            Ok((pid, status)) => changed(pid, status),
            Err(_) => return false,
        }
    }
}

/// Blocks, and returns the child's wait status. `None` if it was already reaped.
pub(super) fn wait_for_stop_or_exit(pid: pid_t) -> Option<c_int> {
    wait(pid, libc::WUNTRACED).ok().map(|(_, status)| status)
}

pub(super) fn own_pid() -> pid_t {
    std::process::id() as pid_t
}

/// The process group of `pid`; 0 means this process.
pub(super) fn group_of(pid: pid_t) -> pid_t {
    // SAFETY: takes only a number.
    unsafe { libc::getpgid(pid) }
}

/// The session of `pid`; 0 means this process.
pub(super) fn session_of(pid: pid_t) -> pid_t {
    // SAFETY: takes only a number.
    unsafe { libc::getsid(pid) }
}

/// Replaces the name and command line that `ps` shows, so that `pkill -9 -f quorlock` does not kill the helpers too.
pub(super) fn set_title(title: &str) {
    let _ = fs::write("/proc/self/comm", title);
    let arguments = Stat::read(own_pid()).and_then(|stat| Some((stat.field::<u64>(48)?, stat.field::<u64>(49)?)));
    if let Some((start, end)) = arguments.filter(|(start, end)| start + (title.len() as u64) < *end)
        && let Ok(memory) = fs::OpenOptions::new().write(true).open("/proc/self/mem")
    {
        let mut bytes = title.as_bytes().to_vec();
        bytes.resize((end - start) as usize, 0);
        let _ = memory.write_all_at(&bytes, start);
    }
}
