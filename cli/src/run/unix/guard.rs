//! The guard: a helper process that is the parent of the command.
//!
//! It knows the lease's deadline, and kills the job when that passes or when the supervisor's socket closes. The job therefore never outlives
//! its lease, even if the supervisor is killed, stopped or blocked. The guard blocks all signals and prints nothing while the job runs.
#![allow(unsafe_code)]

use super::helper::Helper;
use super::job::{self, Job, Received, Remains};
use super::launch::Launcher;
use super::messages::{Closed, Event, Instruction, receive, send};
use super::processes::{self, group_of, session_of};
use crate::exit::{NOT_EXECUTABLE, warn};
use crate::run::variables::Variables;
use crate::signals::{self, SignalQueue};
use libc::c_int;
use std::io;
use std::os::unix::net::UnixStream;
use std::time::Duration;

/// How often the guard polls for changes that raise no event: a clock jump after a suspend, and processes that are not its children.
const TICK: Duration = Duration::from_millis(100);
pub(super) const KILL_INTERVAL: Duration = Duration::from_millis(5);

/// The time on a clock that all processes share and that keeps running during a suspend.
pub(super) fn now() -> Duration {
    #[cfg(all(target_os = "linux", not(quorlock_portable)))]
    const CLOCK: libc::clockid_t = libc::CLOCK_BOOTTIME;
    #[cfg(any(not(target_os = "linux"), quorlock_portable))]
    const CLOCK: libc::clockid_t = libc::CLOCK_MONOTONIC;
    // SAFETY: writes only to `time`.
    let time = unsafe {
        let mut time = std::mem::zeroed();
        libc::clock_gettime(CLOCK, &mut time);
        time
    };
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

/// Forks the guard. The caller must have blocked all signals.
pub(super) fn spawn(launcher: &Launcher) -> io::Result<Helper> {
    let helper = Helper::spawn(|socket| {
        if let Err(error) = serve(&socket, launcher) {
            warn(format_args!("cannot start {:?}: {error}", launcher.arguments.command[0]));
            send(&socket, Event::Changed(c_int::from(NOT_EXECUTABLE) << 8));
            send(&socket, Event::Finished);
        }
    })?;
    helper.socket.set_nonblocking(true)?;
    Ok(helper)
}

fn serve(socket: &UnixStream, launcher: &Launcher) -> io::Result<()> {
    processes::set_title("lock-guard");
    processes::become_subreaper();
    socket.set_nonblocking(true)?;
    let children = SignalQueue::catch(&[])?;
    let (group, session) = (group_of(0), session_of(0));
    let mut deadline = Duration::ZERO;
    let mut variables = Variables::default();
    variables.fence = loop {
        match receive(socket) {
            Ok(Some(Instruction::Deadline(time))) => deadline = time,
            Ok(Some(Instruction::Tick(tick))) => variables.tick = tick,
            Ok(Some(Instruction::LastTick(tick))) => variables.last_tick = tick,
            Ok(Some(Instruction::Start { fence })) => break fence,
            Ok(_) => {
                children.take();
                children.wait(socket, None);
            }
            Err(Closed) => return Ok(()),
        }
    };
    if now() >= deadline {
        send(socket, Event::Expired { survivors: false });
        return Ok(());
    }
    let command = launcher.start(variables)?;
    send(socket, Event::Started(command));
    guard(socket, &children, Job::new(launcher.tracking, command, group, session), deadline);
    Ok(())
}

fn guard(socket: &UnixStream, children: &SignalQueue, mut job: Job, mut deadline: Duration) {
    let (mut draining, mut killing, mut expired, mut supervisor_gone) = (false, false, false, false);
    loop {
        children.take();
        job.reap(|status| send(socket, Event::Changed(status)));
        while !supervisor_gone {
            match receive(socket) {
                Ok(Some(Instruction::Deadline(time))) => deadline = time,
                Ok(Some(Instruction::Forward(received))) => {
                    // If we have it too, it was sent by name or before the command started, and the command may not have it.
                    let reached_guard = signals::take_pending(received.signal);
                    job.forward(Received { by_group: received.by_group && !reached_guard, ..received });
                }
                Ok(Some(Instruction::Drain)) => draining = true,
                Ok(Some(Instruction::TerminateAll)) => job.terminate_all(),
                Ok(Some(Instruction::KillAll)) => killing = true,
                Ok(Some(Instruction::Tick(_) | Instruction::LastTick(_) | Instruction::Start { .. }) | None) => break,
                Err(Closed) => supervisor_gone = true,
            }
        }
        expired |= supervisor_gone || now() >= deadline;
        let remains = (killing || expired).then(|| job.kill_all());
        let last_event = match &remains {
            None => (draining && job.is_over()).then_some(Event::Finished),
            Some(Remains::Nothing) if !expired => Some(Event::Finished),
            // While the lease lasts, it still covers the processes that we cannot kill.
            Some(Remains::OnlyDenied) if !expired => None,
            Some(Remains::Dying) => None,
            Some(remains) => Some(Event::Expired { survivors: *remains == Remains::OnlyDenied }),
        };
        if !supervisor_gone {
            job.take_denied().into_iter().for_each(|pid| send(socket, Event::Denied(pid)));
        }
        if let Some(event) = last_event {
            send(socket, event);
            return job.take_denied().into_iter().map(job::denied_message).for_each(warn);
        }
        match remains {
            Some(Remains::Dying) => std::thread::sleep(KILL_INTERVAL),
            _ => children.wait(socket, Some(TICK.min(deadline.saturating_sub(now())))),
        }
    }
}
