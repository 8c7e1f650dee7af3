//! The processes of a job as their parent sees them: which of them get a signal, and when the job is over.

use super::daemon::is_daemon;
use super::processes::{self, Process, Tracking, group_of, own_pid, session_of};
use crate::signals;
use libc::{SIGCONT, SIGKILL, SIGTERM, c_int, pid_t};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// How long a busy orphan gets to show whether it is a daemon. Just after its fork it has not set up its signals yet.
const SETTLE_TIME: Duration = Duration::from_secs(1);

/// A signal that quorlock has received.
#[derive(Clone, Copy)]
pub(super) struct Received {
    pub signal: c_int,
    /// It was sent to the caller's whole process group.
    pub by_group: bool,
    /// It asks the job to terminate, and was not ignored when quorlock started.
    pub terminating: bool,
}

pub(super) struct Job {
    tracking: Tracking,
    command: pid_t,
    /// The command's wait status, once it has exited.
    status: Option<c_int>,
    /// The caller's process group and session, in which the command was started.
    group: pid_t,
    session: pid_t,
    /// Children of this process that do not belong to the job.
    unrelated: Vec<pid_t>,
    has_children: bool,
    /// The job is being shut down: whatever outlives its parent gets SIGTERM, and daemons are no exception.
    shutting_down: bool,
    last_terminating: Option<Received>,
    /// The processes that have got SIGTERM from us.
    terminated: BTreeSet<pid_t>,
    /// The processes that we lack the permission to signal, and those of them that have not been reported yet.
    denied: BTreeSet<pid_t>,
    unreported: Vec<pid_t>,
    undecided_since: Option<Instant>,
}

impl Job {
    pub(super) fn new(tracking: Tracking, command: pid_t, group: pid_t, session: pid_t) -> Job {
        Job {
            tracking,
            command,
            status: None,
            group,
            session,
            unrelated: Vec::new(),
            has_children: true,
            shutting_down: false,
            last_terminating: None,
            terminated: BTreeSet::new(),
            denied: BTreeSet::new(),
            unreported: Vec::new(),
            undecided_since: None,
        }
    }

    /// The job as the supervisor sees it after the guard has died.
    pub(super) fn adopt(tracking: Tracking, command: pid_t, unrelated: Vec<pid_t>) -> Job {
        Job { unrelated, ..Job::new(tracking, command, group_of(0), session_of(0)) }
    }

    /// Reaps children, and calls `changed` with the wait status when the command has exited, stopped or continued.
    pub(super) fn reap(&mut self, mut changed: impl FnMut(c_int)) {
        self.has_children = processes::reap(|pid, status| {
            let exited = libc::WIFEXITED(status) || libc::WIFSIGNALED(status);
            if exited {
                self.terminated.remove(&pid);
            }
            if pid == self.command && self.status.is_none() {
                self.status = exited.then_some(status);
                changed(status);
            }
        });
    }

    fn members(&self) -> Vec<Process> {
        match self.tracking {
            Tracking::Descendants if self.has_children => processes::descendants(&self.unrelated),
            Tracking::Descendants => Vec::new(),
            Tracking::ProcessGroup => match signals::send(-self.command, 0) {
                Err(error) if error.raw_os_error() == Some(libc::ESRCH) => Vec::new(),
                _ => vec![Process::child(-self.command)],
            },
        }
    }

    /// Returns false if we may not signal the process.
    fn send(&mut self, pid: pid_t, signal: c_int) -> bool {
        let denied = signals::send(pid, signal).is_err_and(|error| error.raw_os_error() == Some(libc::EPERM));
        if denied && self.denied.insert(pid) {
            self.unreported.push(pid);
        }
        !denied
    }

    /// The processes that we have failed to signal since the last call.
    pub(super) fn take_denied(&mut self) -> Vec<pid_t> {
        std::mem::take(&mut self.unreported)
    }

    /// Passes a signal on to the command, unless it already has it.
    pub(super) fn forward(&mut self, received: Received) {
        let Received { signal, by_group, terminating } = received;
        if self.status.is_none() && !(by_group && group_of(self.command) == self.group) {
            // A job in its own group misses what the terminal sends to ours.
            let from_terminal = signal != SIGTERM && !signals::USER_DEFINED.contains(&signal);
            let whole_group = self.tracking == Tracking::ProcessGroup && from_terminal;
            self.send(if whole_group { -self.command } else { self.command }, signal);
        }
        if !terminating {
            return;
        }
        let by_group =
            by_group || (self.tracking == Tracking::ProcessGroup && signal != SIGTERM && self.status.is_none());
        self.last_terminating = Some(Received { by_group, ..received });
        // The command may treat the other signals as "reload" or "cancel this query", and later exit normally.
        self.shutting_down |= signal == SIGTERM || self.status.is_some();
        self.terminated.clear();
        // A stopped process cannot act on a signal. One that is stopped in another group, waiting for the terminal, also missed Ctrl-C.
        for member in self.members().into_iter().filter(|member| member.is_stopped || member.pid < 0) {
            if received.by_group && member.pid != self.command && group_of(member.pid) != self.group {
                self.send(member.pid, signal);
            }
            self.send(member.pid, SIGCONT);
        }
    }

    /// Sends SIGTERM to every process of the job.
    pub(super) fn terminate_all(&mut self) {
        self.shutting_down = true;
        for member in self.members() {
            self.terminate(member.pid);
        }
    }

    fn terminate(&mut self, pid: pid_t) {
        if self.terminated.insert(pid) && self.send(pid, SIGTERM) {
            self.send(pid, SIGCONT);
        }
    }

    /// Sends SIGKILL to every process of the job. They may fork meanwhile, so call it until nothing is left.
    pub(super) fn kill_all(&mut self) -> Remains {
        let members = self.members();
        let (mut dying, mut denied) = (false, false);
        for member in &members {
            // A zombie gets the signal too, because its other threads may still run.
            let signalled = if member.is_zombie {
                signals::send(member.pid, SIGKILL).is_ok()
            } else {
                self.send(member.pid, SIGKILL)
            };
            dying |= signalled && (!member.is_zombie || member.parent == own_pid());
            denied |= !signalled && !member.is_zombie;
        }
        match (dying, denied) {
            (false, true) => Remains::OnlyDenied,
            _ if self.is_empty(&members) => Remains::Nothing,
            _ => Remains::Dying,
        }
    }

    /// Every descendant has one of our children as an ancestor, and a child is listed until we reap it. So a scan cannot miss a job that
    /// keeps forking and exiting.
    fn is_empty(&self, members: &[Process]) -> bool {
        let children_are_hidden =
            self.tracking == Tracking::Descendants && self.has_children && self.unrelated.is_empty();
        members.is_empty() && !children_are_hidden
    }

    /// After the command has exited: whether the rest of the job is over too. During a shutdown this also sends SIGTERM to new orphans.
    pub(super) fn is_over(&mut self) -> bool {
        let Some(status) = self.status else { return false };
        self.shutting_down |= libc::WIFSIGNALED(status) || (status != 0 && self.last_terminating.is_some());
        // This spares the scan of /proc during a long wait for background processes.
        let in_session = |pid| session_of(pid) == self.session;
        if self.tracking == Tracking::Descendants
            && !self.shutting_down
            && processes::children().into_iter().any(in_session)
        {
            return false;
        }
        let members = self.members();
        if members.is_empty() {
            return self.is_empty(&members);
        }
        if !self.shutting_down {
            return self.are_all_daemons(&members);
        }
        // A process whose parent is alive is left to that parent, as a worker pool is to its master.
        for orphan in members.iter().filter(|member| member.parent == own_pid() && !member.is_zombie) {
            let in_group = orphan.pid < 0 || group_of(orphan.pid) == self.group;
            if !self.last_terminating.is_some_and(|last| last.by_group && in_group && !orphan.ignores(last.signal)) {
                self.terminate(orphan.pid);
            }
        }
        false
    }

    /// A daemon has left our session. It leads its own, unless it has forked twice.
    fn are_all_daemons(&mut self, members: &[Process]) -> bool {
        let mut undecided = false;
        for member in members {
            let session = if member.pid > 0 { session_of(member.pid) } else { self.session };
            let is_orphan = member.parent == own_pid();
            // A process that has just exited may have left a child that this scan has missed.
            if session == self.session || session == -1 || (is_orphan && member.is_zombie) {
                return false;
            }
            if is_orphan && !members.iter().any(|leader| leader.pid == session) {
                if !is_daemon(member) {
                    return false;
                }
                undecided |= member.is_running;
            }
        }
        !undecided || self.undecided_since.get_or_insert_with(Instant::now).elapsed() > SETTLE_TIME
    }
}

/// What is left after [`Job::kill_all`].
#[derive(PartialEq, Eq)]
pub(super) enum Remains {
    Nothing,
    Dying,
    /// Only processes that we may not signal.
    OnlyDenied,
}

/// The warning about a process, or a process group, that we may not signal.
pub(super) fn denied_message(pid: pid_t) -> String {
    let kind = if pid < 0 { "process group" } else { "process" };
    format!("cannot signal {kind} {}: permission denied. It may keep running after the lock is lost", pid.abs())
}
