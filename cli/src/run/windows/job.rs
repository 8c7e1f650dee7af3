//! A Windows job object, which contains the command and all of its descendants.
#![allow(unsafe_code)]

use std::io;
use std::os::windows::io::{AsRawHandle, HandleOrNull, OwnedHandle, RawHandle};
use std::os::windows::process::CommandExt;
use std::process::{Child, Command};
use std::ptr::{null, null_mut};
use std::time::Duration;
use windows_sys::Win32::Foundation::WAIT_OBJECT_0;
use windows_sys::Win32::System::JobObjects::{
    AssignProcessToJobObject, CreateJobObjectW, JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE,
    JOBOBJECT_BASIC_ACCOUNTING_INFORMATION, JOBOBJECT_EXTENDED_LIMIT_INFORMATION, JobObjectBasicAccountingInformation,
    JobObjectExtendedLimitInformation, QueryInformationJobObject, SetInformationJobObject, TerminateJobObject,
};
use windows_sys::Win32::System::Threading::{CREATE_SUSPENDED, WaitForSingleObject};

#[link(name = "ntdll")]
unsafe extern "system" {
    /// `ResumeThread` would need the handle of the main thread, which `Child` does not expose.
    fn NtResumeProcess(process: RawHandle) -> i32;
}

/// The exit status of the processes that we terminate.
const TERMINATED: u32 = 1;

/// Closing the last handle of a job object, which the kernel does if quorlock dies, terminates all processes in the job.
pub(super) struct Job(OwnedHandle);

pub(super) fn check(succeeded: i32) -> io::Result<()> {
    if succeeded != 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

impl Job {
    /// Creates a job from which no process can break away.
    pub(super) fn new() -> io::Result<Job> {
        // SAFETY: the result is null or a new handle, which children do not inherit.
        let handle = unsafe { HandleOrNull::from_raw_handle(CreateJobObjectW(null(), null())) };
        let job = Job(handle.try_into().map_err(|_| io::Error::last_os_error())?);
        let mut limits = JOBOBJECT_EXTENDED_LIMIT_INFORMATION::default();
        limits.BasicLimitInformation.LimitFlags = JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE;
        let (class, size) = (JobObjectExtendedLimitInformation, size_of_val(&limits) as u32);
        // SAFETY: `limits` has the type and size of this class.
        check(unsafe { SetInformationJobObject(job.0.as_raw_handle(), class, (&raw const limits).cast(), size) })?;
        Ok(job)
    }

    /// Creates a process inside the job, with these creation flags. It runs no code before [`resume`].
    pub(super) fn spawn_suspended(&self, command: &mut Command, flags: u32) -> io::Result<Child> {
        let mut child = command.creation_flags(flags | CREATE_SUSPENDED).spawn()?;
        // SAFETY: both handles are open.
        check(unsafe { AssignProcessToJobObject(self.0.as_raw_handle(), child.as_raw_handle()) })
            .inspect_err(|_| _ = child.kill())?;
        Ok(child)
    }

    /// Returns whether all processes have exited. In doubt they have not, which keeps the lock.
    pub(super) fn is_empty(&self) -> bool {
        let mut counts = JOBOBJECT_BASIC_ACCOUNTING_INFORMATION::default();
        let (job, class, size) = (self.0.as_raw_handle(), JobObjectBasicAccountingInformation, size_of_val(&counts));
        // SAFETY: `counts` has the type and size of this class.
        let read = unsafe { QueryInformationJobObject(job, class, (&raw mut counts).cast(), size as u32, null_mut()) };
        read != 0 && counts.ActiveProcesses == 0
    }

    /// Begins to terminate all processes. They are gone once [`Job::is_empty`] says so.
    pub(super) fn terminate(&self) {
        terminate(self.0.as_raw_handle());
    }
}

impl AsRawHandle for Job {
    fn as_raw_handle(&self) -> RawHandle {
        self.0.as_raw_handle()
    }
}

/// As [`Job::terminate`], for an inherited handle.
pub(super) fn terminate(job: RawHandle) {
    // SAFETY: the call checks the handle.
    unsafe { TerminateJobObject(job, TERMINATED) };
}

pub(super) fn resume(child: &Child) -> io::Result<()> {
    // SAFETY: the handle is open.
    match unsafe { NtResumeProcess(child.as_raw_handle()) } {
        0.. => Ok(()),
        status => Err(io::Error::other(format!("cannot resume the process (NTSTATUS {status:#x})"))),
    }
}

/// Sleeps until `child` exits or the timeout expires.
pub(super) fn has_exited(child: &Child, timeout: Duration) -> bool {
    // SAFETY: the handle is open.
    unsafe { WaitForSingleObject(child.as_raw_handle(), timeout.as_millis() as u32) == WAIT_OBJECT_0 }
}

/// As [`has_exited`], and returns the exit status.
pub(super) fn wait(child: &mut Child, timeout: Duration) -> Option<i32> {
    has_exited(child, timeout).then(|| child.try_wait().ok()??.code())?
}
