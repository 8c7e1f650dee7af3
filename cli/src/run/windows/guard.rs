//! The guard: a second process that terminates the job at the lease's deadline, even if the supervisor is suspended or blocked.
//!
//! Windows cannot fork, so the guard is this program started again. It inherits the handles of the job object and of some shared memory,
//! where the supervisor updates the deadline without ever blocking. The guard runs in a job object of its own, so it dies with the supervisor.
#![allow(unsafe_code)]

use super::job::{self, Job, check};
use crate::exit;
use std::ffi::OsString;
use std::io;
use std::os::windows::io::{AsRawHandle, HandleOrNull, OwnedHandle, RawHandle};
use std::process::{Child, Command, Stdio};
use std::ptr::null;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::{Duration, Instant};
use windows_sys::Win32::Foundation::{HANDLE_FLAG_INHERIT, INVALID_HANDLE_VALUE, SetHandleInformation};
use windows_sys::Win32::System::Memory::{CreateFileMappingW, FILE_MAP_WRITE, MapViewOfFile, PAGE_READWRITE};
use windows_sys::Win32::System::SystemInformation::GetTickCount64;
use windows_sys::Win32::System::Threading::CREATE_NO_WINDOW;

/// The first argument of the guard. The two handles follow.
const FLAG: &str = "--lock-guard";
/// How often the guard reads the deadline, and the clock, which jumps after standby.
const TICK: Duration = Duration::from_millis(50);
const START_POLL_INTERVAL: Duration = Duration::from_millis(2);
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// The shared memory, which starts as zeros.
#[repr(C)]
struct Shared {
    /// A time of [`now_ms`], or 0 before the lock is acquired.
    deadline_ms: AtomicU64,
    ready: AtomicBool,
    /// Set before the guard terminates the job.
    expired: AtomicBool,
}

impl Shared {
    fn map(mapping: RawHandle) -> io::Result<&'static Shared> {
        // SAFETY: the call checks the handle. A view is page-aligned and never unmapped, and both processes use only its atomics.
        unsafe { MapViewOfFile(mapping, FILE_MAP_WRITE, 0, 0, size_of::<Shared>()).Value.cast::<Shared>().as_ref() }
            .ok_or_else(io::Error::last_os_error)
    }
}

/// The time on a clock that all processes share and that keeps running during standby.
fn now_ms() -> u64 {
    // SAFETY: always succeeds.
    unsafe { GetTickCount64() }
}

/// The supervisor's side. Dropping it terminates the guard.
pub(super) struct Guard {
    process: Child,
    shared: &'static Shared,
    _own_job: Job,
}

impl Guard {
    /// Starts the guard of `job`, and waits until it is ready. `launcher` is the command that starts this program.
    pub(super) fn start(job: &Job, launcher: &[OsString]) -> io::Result<Guard> {
        let size = size_of::<Shared>() as u32;
        // SAFETY: the result is null or a new handle.
        let mapping = unsafe {
            let mapping = CreateFileMappingW(INVALID_HANDLE_VALUE, null(), PAGE_READWRITE, 0, size, null());
            OwnedHandle::try_from(HandleOrNull::from_raw_handle(mapping)).map_err(|_| io::Error::last_os_error())?
        };
        let shared = Shared::map(mapping.as_raw_handle())?;
        let handles = [job.as_raw_handle(), mapping.as_raw_handle()];
        let (program, arguments) = launcher.split_first().ok_or(io::ErrorKind::NotFound)?;
        let mut command = Command::new(program);
        command.args(arguments).arg(FLAG).args(handles.map(|handle| (handle as usize).to_string()));
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());

        let own_job = Job::new()?;
        set_inherited(&handles, true)?;
        // With a console of its own, it gets no Ctrl-C.
        let mut process = own_job.spawn_suspended(&mut command, CREATE_NO_WINDOW)?;
        set_inherited(&handles, false)?;
        job::resume(&process)?;
        let started = Instant::now();
        while !shared.ready.load(SeqCst) {
            if let Some(status) = job::wait(&mut process, START_POLL_INTERVAL) {
                return Err(io::Error::other(format!("the guard ({launcher:?}) has exited with status {status}")));
            }
            if started.elapsed() > START_TIMEOUT && !shared.ready.load(SeqCst) {
                return Err(io::Error::other(format!("the guard ({launcher:?}) is not ready after {START_TIMEOUT:?}")));
            }
        }
        Ok(Guard { process, shared, _own_job: own_job })
    }

    /// Lets the job run for the time that `remaining` returns.
    pub(super) fn allow(&self, remaining: impl FnOnce() -> Duration) {
        // The clock is read first, so that a pause between the two makes the deadline earlier rather than later.
        let now = now_ms();
        self.shared.deadline_ms.store(now.saturating_add(remaining().as_millis() as u64), SeqCst);
    }

    /// Whether the deadline has passed, so that the job's exit status may be the guard's doing.
    pub(super) fn has_expired(&self) -> bool {
        self.shared.expired.load(SeqCst)
    }

    pub(super) fn has_exited(&self) -> bool {
        job::has_exited(&self.process, Duration::ZERO)
    }
}

fn set_inherited(handles: &[RawHandle], inherited: bool) -> io::Result<()> {
    let flags = if inherited { HANDLE_FLAG_INHERIT } else { 0 };
    // SAFETY: the handles are open.
    handles.iter().try_for_each(|handle| check(unsafe { SetHandleInformation(*handle, HANDLE_FLAG_INHERIT, flags) }))
}

/// Runs the guard if `arguments` ask for it. It then returns only if the handles are invalid.
pub(crate) fn serve(arguments: &[OsString]) -> Option<u8> {
    let [flag, job, mapping] = arguments else { return None };
    let handle = |text: &OsString| Some(text.to_str()?.parse::<usize>().ok()? as RawHandle);
    let (job, mapping) = (handle(job).filter(|_| flag == FLAG)?, handle(mapping)?);
    let Ok(shared) = Shared::map(mapping) else { return Some(exit::USAGE) };
    shared.ready.store(true, SeqCst);
    loop {
        // The clock is read first, so that a pause between the two cannot outdate the deadline.
        let (now, deadline) = (now_ms(), shared.deadline_ms.load(SeqCst));
        let remaining = if deadline == 0 { TICK } else { Duration::from_millis(deadline.saturating_sub(now)) };
        if remaining.is_zero() {
            shared.expired.store(true, SeqCst);
            job::terminate(job);
        }
        std::thread::sleep(if remaining.is_zero() { TICK } else { remaining.min(TICK) });
    }
}
