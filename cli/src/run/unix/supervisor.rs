//! The main process while the job runs: it watches the lease and `--max-time`, and passes signals on.
//!
//! A lease is renewed after a third of its TTL. If that has not succeeded after another third, the job gets SIGTERM, and has most of the
//! last third to exit before the guard kills it.

use super::guard::{self, KILL_INTERVAL, now};
use super::helper::Helper;
use super::job::{self, Job, Received, Remains};
use super::launch::Launcher;
use super::messages::{Closed, Event, Instruction, receive, send};
use super::processes::{self, Tracking};
use super::terminal::Terminal;
use super::witness::Witness;
use crate::arguments::RunArguments;
use crate::exit::warn;
use crate::inherited::Inherited;
use crate::run::acquire::Grant;
use crate::run::warnings::Warnings;
use crate::run::{End, NOTICE, NOTICE_DELAY, kill_margin, tick};
use crate::signals::{self, JOB_CONTROL, Mask, SignalQueue, TERMINATING, USER_DEFINED};
use libc::{SIGCONT, SIGINT, SIGTERM, SIGTSTP, c_int, pid_t};
use std::io::{self, IsTerminal};
use std::os::fd::AsRawFd;
use std::time::Duration;

const DEFAULT_KILL_AFTER: Duration = Duration::from_secs(10);

pub(crate) struct Supervisor<'a> {
    arguments: &'a RunArguments,
    inherited: &'a Inherited,
    tracking: Tracking,
    guard: Helper,
    witness: Option<Witness>,
    signals: SignalQueue,
    /// Children that are not part of the job, such as those of a shell that ran `exec quorlock`.
    unrelated: Vec<pid_t>,
}

/// What has happened to the job so far. Times are those of [`now`].
#[derive(Default)]
struct Progress {
    command: Option<pid_t>,
    terminal: Option<Terminal>,
    /// The command's wait status once it has exited.
    status: Option<c_int>,
    /// The signal that has stopped the command.
    stopped_by: Option<c_int>,
    suspend_requested: bool,
    /// The terminating signals that we have received, and the one that ended the wait for background processes.
    received: Vec<c_int>,
    interrupted_by: Option<c_int>,
    draining: bool,
    notice_at: Option<Duration>,
    deadline: Duration,
    lease_failed: bool,
    timed_out: bool,
    /// When to take the next step of `--max-time`.
    timeout_at: Option<Duration>,
}

impl<'a> Supervisor<'a> {
    /// Forks the helpers and starts catching signals.
    pub(crate) fn new(arguments: &'a RunArguments, inherited: &'a Inherited) -> io::Result<Supervisor<'a>> {
        let mask = Mask::block_all();
        let tracking = processes::become_subreaper();
        let mut unrelated = processes::children();
        let guard = guard::spawn(&Launcher { arguments, inherited, mask: &mask, tracking })?;
        let witness =
            (tracking == Tracking::Descendants).then(|| Witness::spawn(guard.socket.as_raw_fd())).transpose()?;
        unrelated.extend(witness.as_ref().map(Witness::pid));
        // Signals that arrived meanwhile stay pending until their handler is installed.
        let signals = SignalQueue::catch(&[&TERMINATING[..], &USER_DEFINED, &JOB_CONTROL].concat())?;
        signals::unblock_all();
        if cfg!(all(target_os = "linux", not(quorlock_portable))) && tracking == Tracking::ProcessGroup {
            warn("warning: without subreapers and /proc, the lock covers only the command's process group");
        }
        Ok(Supervisor { arguments, inherited, tracking, guard, witness, signals, unrelated })
    }

    /// Before the job starts: applies each signal's default action, and returns a signal that should terminate this process.
    pub(in crate::run) fn check_signals(&self) -> Result<(), c_int> {
        self.reap();
        for signal in self.signals.take().into_iter().filter(|signal| !self.inherited.ignores(*signal)) {
            match signal {
                SIGTSTP => signals::raise_default(SIGTSTP),
                _ if JOB_CONTROL.contains(&signal) => {}
                _ => return Err(signal),
            }
        }
        Ok(())
    }

    /// Reaps the orphans that we inherit as PID 1, and keeps the guard running.
    fn reap(&self) {
        processes::reap(|pid, status| {
            if pid == self.guard.pid && libc::WIFSTOPPED(status) {
                let _ = signals::send(pid, SIGCONT);
            }
        });
    }

    fn instruct(&self, instruction: Instruction) {
        send(&self.guard.socket, instruction);
    }

    /// Runs the job to its end.
    pub(in crate::run) fn run(self, grant: &Grant, warnings: &Warnings) -> End {
        let timeout_at = self.arguments.max_time.map(|max_time| now() + max_time);
        let mut progress = Progress { timeout_at, ..Progress::default() };
        self.update_deadline(grant, &mut progress);
        let variables = grant.variables();
        self.instruct(Instruction::Tick(variables.tick));
        self.instruct(Instruction::LastTick(variables.last_tick));
        self.instruct(Instruction::Start { fence: variables.fence });
        loop {
            self.signals.wait(&self.guard.socket, Some(tick(grant.ttl())));
            if let Some(end) = self.handle_events(&mut progress, warnings) {
                return end;
            }
            // Signals come after events, so that the guard knows of a Ctrl-C before it deals with what the command has left behind.
            self.handle_signals(&mut progress);
            self.reap();
            self.watch_lease(grant, &mut progress, warnings);
            self.watch_max_time(&mut progress, warnings);
            self.watch_background(&mut progress, warnings);
            self.follow_suspension(&mut progress);
        }
    }

    fn handle_events(&self, progress: &mut Progress, warnings: &Warnings) -> Option<End> {
        loop {
            match receive(&self.guard.socket) {
                Ok(None) => return None,
                Ok(Some(Event::Started(pid))) => {
                    progress.command = Some(pid);
                    progress.terminal =
                        (self.tracking == Tracking::ProcessGroup).then(|| Terminal::open(pid)).flatten();
                    progress.terminal.iter().for_each(Terminal::lend_if_interactive);
                }
                Ok(Some(Event::Changed(status))) if libc::WIFEXITED(status) || libc::WIFSIGNALED(status) => {
                    progress.status = Some(status);
                    let had_terminal = progress.terminal.take().is_some_and(|terminal| terminal.take_back());
                    // The Ctrl-C went only to the job's group, but a shell script that called us needs it too.
                    if had_terminal && libc::WIFSIGNALED(status) && libc::WTERMSIG(status) == SIGINT {
                        let _ = signals::send(0, SIGINT);
                    }
                }
                Ok(Some(Event::Changed(status))) => {
                    progress.stopped_by = libc::WIFSTOPPED(status).then(|| libc::WSTOPSIG(status));
                }
                Ok(Some(Event::Denied(pid))) => warnings.warn(job::denied_message(pid)),
                Ok(Some(Event::Finished)) => return Some(progress.end()),
                Ok(Some(Event::Expired { survivors })) => return Some(End::Unprotected { survivors }),
                Err(Closed) => return Some(self.kill_without_guard(progress.command, warnings)),
            }
        }
    }

    fn handle_signals(&self, progress: &mut Progress) {
        for signal in self.signals.take() {
            let by_group = self.witness.as_ref().is_some_and(|witness| witness.has_seen(signal));
            // The command inherits an ignored signal as ignored, but may have installed a handler since.
            let ignored = self.inherited.ignores(signal);
            let terminating = TERMINATING.contains(&signal) && !ignored;
            self.instruct(Instruction::Forward(Received { signal, by_group, terminating }));
            if terminating {
                progress.received.push(signal);
                progress.interrupted_by = progress.draining.then_some(signal);
            } else if signal == SIGTSTP {
                progress.suspend_requested = !ignored;
            } else if signal == SIGCONT {
                (progress.suspend_requested, progress.stopped_by) = (false, None);
            }
        }
    }

    /// Sends the job's deadline to the guard, and returns the lease's remaining time.
    fn update_deadline(&self, grant: &Grant, progress: &mut Progress) -> Duration {
        // The clock is read first, so that a pause between the two makes the deadline earlier rather than later.
        let (now, remaining) = (now(), grant.remaining());
        let deadline = match remaining {
            // The lock was broken or has expired. The job still gets a moment to clean up, within its last deadline.
            Duration::ZERO => progress.deadline.min(now + grant.ttl() / 3),
            _ => progress.deadline.max(now + remaining.saturating_sub(kill_margin(grant.ttl()))),
        };
        if std::mem::replace(&mut progress.deadline, deadline) != deadline {
            self.instruct(Instruction::Deadline(deadline));
        }
        remaining
    }

    fn watch_lease(&self, grant: &Grant, progress: &mut Progress, warnings: &Warnings) {
        let remaining = self.update_deadline(grant, progress);
        // A command that has only just exited may have left nothing to stop.
        let may_be_over = progress.status.is_some() && !progress.draining;
        if remaining < grant.ttl() / 3 && !may_be_over && !std::mem::replace(&mut progress.lease_failed, true) {
            self.instruct(Instruction::TerminateAll);
            let reason =
                grant.ensure_held().map_or_else(|error| error.message().to_owned(), |()| grant.describe_failure());
            warnings.warn(format_args!("{:?}: {reason}; stopping the job", self.arguments.name));
        }
    }

    fn watch_max_time(&self, progress: &mut Progress, warnings: &Warnings) {
        if progress.timeout_at.take_if(|time| now() >= *time).is_none() {
            return;
        }
        let name = &self.arguments.name;
        if std::mem::replace(&mut progress.timed_out, true) {
            self.instruct(Instruction::KillAll);
            warnings.warn(format_args!("{name:?}: the job is still running after --kill-after; sending SIGKILL"));
        } else {
            progress.timeout_at = Some(now() + self.arguments.kill_after.unwrap_or(DEFAULT_KILL_AFTER));
            self.instruct(Instruction::Forward(Received { signal: SIGTERM, by_group: false, terminating: true }));
            let max_time = crate::time::format_duration(self.arguments.max_time.unwrap_or_default());
            warnings.warn(format_args!("{name:?}: the job has exceeded --max-time {max_time}; sending SIGTERM"));
        }
    }

    fn watch_background(&self, progress: &mut Progress, warnings: &Warnings) {
        if progress.status.is_some() && !std::mem::replace(&mut progress.draining, true) {
            self.instruct(Instruction::Drain);
            progress.notice_at = io::stderr().is_terminal().then(|| now() + NOTICE_DELAY);
        }
        if progress.notice_at.take_if(|time| now() >= *time).is_some() {
            warnings.warn(NOTICE);
        }
    }

    /// Stops this process when the job is suspended, so that the shell notices.
    fn follow_suspension(&self, progress: &mut Progress) {
        let stopped_by = progress.stopped_by.take();
        let wants_terminal = matches!(stopped_by, Some(libc::SIGTTIN | libc::SIGTTOU));
        let suspend = match &progress.terminal {
            Some(terminal) if wants_terminal => !terminal.lend(),
            // su stops itself with SIGSTOP after Ctrl-Z. The same signal from a debugger must not stop the renewals.
            Some(terminal) if stopped_by.is_some() => terminal.take_back() || progress.suspend_requested,
            _ if stopped_by == Some(SIGTSTP) => true,
            _ => progress.suspend_requested && (stopped_by.is_some() || progress.status.is_some()),
        };
        if !suspend {
            progress.stopped_by = stopped_by.filter(|_| progress.terminal.is_none());
            return;
        }
        progress.suspend_requested = false;
        match &progress.terminal {
            Some(terminal) => {
                signals::suspend_group();
                terminal.lend_if_interactive();
                self.instruct(Instruction::Forward(Received { signal: SIGCONT, by_group: false, terminating: false }));
            }
            None => signals::raise_default(SIGTSTP),
        }
    }

    /// The guard was killed. As a subreaper we have inherited the job, and kill it because nothing would if we died too.
    fn kill_without_guard(&self, command: Option<pid_t>, warnings: &Warnings) -> End {
        let mut remains = Remains::Nothing;
        // Its children become ours only when it has fully exited.
        processes::wait_for_stop_or_exit(self.guard.pid);
        if command.is_some() || self.tracking == Tracking::Descendants {
            let mut job = Job::adopt(self.tracking, command.unwrap_or_default(), self.unrelated.clone());
            loop {
                job.reap(|_| ());
                remains = job.kill_all();
                if remains != Remains::Dying {
                    break;
                }
                std::thread::sleep(KILL_INTERVAL);
            }
            job.take_denied().into_iter().for_each(|pid| warnings.warn(job::denied_message(pid)));
        }
        warnings.warn(format_args!("the guard process {} was killed", self.guard.pid));
        End::Unprotected { survivors: remains == Remains::OnlyDenied }
    }
}

impl Progress {
    fn end(&self) -> End {
        let status = self.status.unwrap_or_default();
        let killed_by = libc::WIFSIGNALED(status).then(|| libc::WTERMSIG(status));
        if self.lease_failed {
            End::Unprotected { survivors: false }
        } else if self.timed_out {
            End::TimedOut
        } else if let Some(signal) = killed_by.filter(|signal| self.received.contains(signal)).or(self.interrupted_by) {
            End::Abnormal(signal)
        } else {
            End::Exited(killed_by.map_or(libc::WEXITSTATUS(status), |signal| 128 + signal) as u8)
        }
    }
}
