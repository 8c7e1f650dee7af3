//! A job that every machine's scheduler fires, and that runs once per tick.

use crate::caller::Request;
use crate::client::quorlock_client;
use crate::error::{boundary, quorlock_status, status};
use crate::ffi::{Out, optional_text, output, required, text};
use crate::job_record::{epoch_ms, unmapped};
use crate::lease::quorlock_lease;
use crate::options::{QUORLOCK_DEFAULT, duration, lock_options, quorlock_lock_options, read};
use core_::{Error, JobFailure, JobRun, Overlap, Result, ScheduledJob, SkipReason};
use std::ffi::c_char;
use std::mem::MaybeUninit;
use std::time::{Duration, UNIX_EPOCH};

/// A job that runs once per tick, its scheduled time, across all machines.
pub struct quorlock_scheduled_job(pub(crate) ScheduledJob, pub(crate) Request);

/// A run of a scheduled job that has started.
pub struct quorlock_job_run(pub(crate) JobRun, pub(crate) Request);

/// Skip this call if another tick is running.
pub const QUORLOCK_OVERLAP_SKIP: u32 = 0;

/// While another tick is running, a call waits for it, up to the job's wait_ms.
pub const QUORLOCK_OVERLAP_WAIT: u32 = 1;

/// Options of a scheduled job. Initialize with QUORLOCK_SCHEDULE_OPTIONS_INIT or quorlock_schedule_options_init.
///
/// Set either `cron` or `every_ms`. With neither, each call must pass its tick as at_ms.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct quorlock_schedule_options {
    /// sizeof(quorlock_schedule_options), so that the library knows which fields your program has.
    pub size: usize,
    /// The ticks as a cron expression: five fields, six with the second first, or a name such as "@daily". Default: NULL.
    pub cron: *const c_char,
    /// The time zone of `cron`, by its IANA name, such as "Europe/Berlin". Pass that of your scheduler. It may be NULL
    /// only if `cron` names a zone, or ticks at the same times in all of them, such as every minute.
    pub tz: *const c_char,
    /// The ticks as the multiples of this period since 1970, in UTC. Default: none.
    pub every_ms: u32,
    /// QUORLOCK_OVERLAP_SKIP or QUORLOCK_OVERLAP_WAIT. Default: QUORLOCK_OVERLAP_SKIP.
    pub overlap: u32,
    /// How many times one tick may start, on all machines together. Default: no limit.
    pub max_attempts: u32,
    /// How long after a failure or crash the same tick may start again. It does not delay other ticks. Default: 0.
    pub retry_after_ms: u32,
}

const DEFAULTS: quorlock_schedule_options = quorlock_schedule_options {
    size: size_of::<quorlock_schedule_options>(),
    cron: std::ptr::null(),
    tz: std::ptr::null(),
    every_ms: QUORLOCK_DEFAULT,
    overlap: QUORLOCK_DEFAULT,
    max_attempts: QUORLOCK_DEFAULT,
    retry_after_ms: QUORLOCK_DEFAULT,
};

/// Why a call of a scheduled job did not run its tick.
#[repr(i32)]
#[derive(Clone, Copy)]
pub enum quorlock_skip_reason {
    /// The tick was not skipped.
    QUORLOCK_SKIP_NONE = 0,
    /// This tick or a later one has succeeded.
    QUORLOCK_SKIP_DONE = 1,
    /// Another tick was running, or something else held the job's lock, and the job has QUORLOCK_OVERLAP_SKIP.
    QUORLOCK_SKIP_OVERLAP = 2,
    /// The job's lock was still held when wait_ms expired.
    QUORLOCK_SKIP_BUSY = 3,
    /// This tick has failed, and its retry_after_ms ends later than wait_ms.
    QUORLOCK_SKIP_RETRY_AFTER = 4,
    /// This tick has been attempted max_attempts times.
    QUORLOCK_SKIP_MAX_ATTEMPTS = 5,
}
use quorlock_skip_reason::*;

fn to_skip_reason(reason: SkipReason) -> Result<quorlock_skip_reason> {
    match reason {
        SkipReason::Done => Ok(QUORLOCK_SKIP_DONE),
        SkipReason::Overlap => Ok(QUORLOCK_SKIP_OVERLAP),
        SkipReason::Busy => Ok(QUORLOCK_SKIP_BUSY),
        SkipReason::RetryAfter => Ok(QUORLOCK_SKIP_RETRY_AFTER),
        SkipReason::MaxAttempts => Ok(QUORLOCK_SKIP_MAX_ATTEMPTS),
        other => Err(unmapped(other.name())),
    }
}

fn overlap(value: u32) -> Result<Option<Overlap>> {
    match value {
        QUORLOCK_OVERLAP_SKIP => Ok(Some(Overlap::Skip)),
        QUORLOCK_OVERLAP_WAIT => Ok(Some(Overlap::Wait)),
        QUORLOCK_DEFAULT => Ok(None),
        other => Err(Error::invalid("overlap", other, "must be QUORLOCK_OVERLAP_SKIP or QUORLOCK_OVERLAP_WAIT")),
    }
}

/// Sets every field to its default, as QUORLOCK_SCHEDULE_OPTIONS_INIT does.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_schedule_options_init(
    schedule: Option<&mut MaybeUninit<quorlock_schedule_options>>,
) -> quorlock_status {
    status((), || output("schedule", schedule, DEFAULTS).map(drop))
}

/// Creates a job that every machine's scheduler fires, and that runs once per tick. This makes no network call. The handle may
/// outlive the client's handle. A running job holds the lock `name`, so it must not acquire that lock.
///
/// `schedule` and `options` may be NULL. In `options`, ttl_ms is how long a crashed run blocks the next, max_hold_ms is when a
/// hanging run loses its lease, and wait_ms is how long a call waits to take over from a run on another machine.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quorlock_scheduled_job_new(
    client: Option<&quorlock_client>,
    name: *const c_char,
    schedule: *const quorlock_schedule_options,
    options: *const quorlock_lock_options,
    job: Option<&mut MaybeUninit<Option<Box<quorlock_scheduled_job>>>>,
) -> quorlock_status {
    status(client, || {
        let job = output("job", job, None)?;
        // SAFETY: the caller passes NULL, or structs that begin with their size.
        let (s, options) = unsafe { (read("schedule", schedule)?.unwrap_or(DEFAULTS), lock_options(options)?) };
        // SAFETY: the caller passes NUL-terminated strings, or NULL.
        let (name, cron, tz) =
            unsafe { (text("name", name)?, optional_text("cron", s.cron)?, optional_text("tz", s.tz)?) };
        let quorlock_client(client, request, _) = required("client", client)?;
        let built = client
            .scheduled(name)
            .every(duration("every_ms", s.every_ms)?)
            .cron(cron.as_deref())
            .tz(tz.as_deref())
            .overlap(overlap(s.overlap)?)
            .max_attempts((s.max_attempts != QUORLOCK_DEFAULT).then_some(s.max_attempts))
            .retry_after(duration("retry_after_ms", s.retry_after_ms)?)
            .lock_options(options)
            .build()?;
        *job = Some(Box::new(quorlock_scheduled_job(built, request.clone())));
        Ok(())
    })
}

/// Starts the current tick, or skips it. While another machine runs the same tick, this waits, so that it can take over.
///
/// `at_ms` is the scheduled time that your scheduler has passed, in milliseconds since 1970, or 0 for this machine's clock. The
/// tick is the latest one of the schedule at that time, or the next if the timer has fired slightly early. For a job without a
/// schedule, `at_ms` is the tick.
///
/// If `run` and `lease` receive handles, do the work, call quorlock_job_run_succeed or quorlock_job_run_fail, and free both. On
/// a skip, the status is QUORLOCK_OK, both receive NULL, and `skip_reason`, which may be NULL, receives the reason.
///
/// Returns QUORLOCK_REFUSED if the tick is over a minute ahead of the server's clock. Returns QUORLOCK_INVALID if `at_ms` is
/// not in the years 2000 to 2999, or is 0 for a job without a schedule. Returns QUORLOCK_LOST if the lease was lost before the
/// run could start, and wait_ms has expired. The other statuses are those of quorlock_client_acquire, except QUORLOCK_BUSY.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_scheduled_job_begin(
    job: Option<&quorlock_scheduled_job>,
    at_ms: u64,
    run: Option<&mut MaybeUninit<Option<Box<quorlock_job_run>>>>,
    lease: Option<&mut MaybeUninit<Option<Box<quorlock_lease>>>>,
    skip_reason: Option<&mut MaybeUninit<quorlock_skip_reason>>,
) -> quorlock_status {
    begin(job, ScheduledJob::clone, at_ms, run, lease, skip_reason)
}

/// Like quorlock_scheduled_job_begin, for a run by hand: it starts the tick even if that has succeeded, and never lowers the last
/// successful tick. It ignores max_attempts and retry_after_ms, and waits for any running tick, so its only skip is
/// QUORLOCK_SKIP_BUSY. Do not call it from a scheduler, because every machine would run the tick.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_scheduled_job_begin_again(
    job: Option<&quorlock_scheduled_job>,
    at_ms: u64,
    run: Option<&mut MaybeUninit<Option<Box<quorlock_job_run>>>>,
    lease: Option<&mut MaybeUninit<Option<Box<quorlock_lease>>>>,
    skip_reason: Option<&mut MaybeUninit<quorlock_skip_reason>>,
) -> quorlock_status {
    begin(job, ScheduledJob::again, at_ms, run, lease, skip_reason)
}

fn begin(
    job: Option<&quorlock_scheduled_job>,
    for_call: fn(&ScheduledJob) -> ScheduledJob,
    at_ms: u64,
    run: Option<&mut MaybeUninit<Option<Box<quorlock_job_run>>>>,
    lease: Option<&mut MaybeUninit<Option<Box<quorlock_lease>>>>,
    skip_reason: Option<&mut MaybeUninit<quorlock_skip_reason>>,
) -> quorlock_status {
    boundary(job, || {
        let skip_reason = Out::optional(skip_reason, QUORLOCK_SKIP_NONE);
        // Both outputs are cleared, even if the other is NULL.
        let (run, lease) = (Out::required("run", run, None), Out::required("lease", lease, None));
        let (run, lease) = (run?, lease?);
        let quorlock_scheduled_job(job, request) = required("job", job)?;
        let at = UNIX_EPOCH.checked_add(Duration::from_millis(at_ms));
        let at = at.ok_or_else(|| Error::invalid("at_ms", at_ms, "must be milliseconds since 1970; check the unit"))?;
        let job = if at_ms == 0 { for_call(job) } else { for_call(job).at(at) };
        let (to_handle, inherited) = (request.lease_handle(), request.clone());
        request.perform(async move { job.begin().await }, move |begun| match begun.into_result() {
            Ok((started, granted)) => {
                lease.set(Some(to_handle(granted)?))?;
                run.set(Some(Box::new(quorlock_job_run(started, inherited))))
            }
            Err(skip) => skip_reason.set(to_skip_reason(skip.reason)?),
        })
    })
}

/// Clears the job's record, so that any tick can run again. It acquires the job's lock for that, so it waits for a running job.
/// The statuses are those of quorlock_client_acquire, and QUORLOCK_LOST if the lease ended before the record was cleared.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_scheduled_job_forget(job: Option<&quorlock_scheduled_job>) -> quorlock_status {
    boundary(job, || {
        let quorlock_scheduled_job(job, request) = required("job", job)?;
        let job = job.clone();
        request.perform(async move { job.forget().await }, Ok)
    })
}

/// Frees the job's handle. Its runs, their leases and its record are not affected.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_scheduled_job_free(job: Option<Box<quorlock_scheduled_job>>) {
    boundary((), || {
        drop(job);
        Ok(())
    })
}

/// Returns the scheduled time that the run is for, in milliseconds since 1970, or 0 for NULL.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_job_run_tick_ms(run: Option<&quorlock_job_run>) -> u64 {
    boundary(run, || Ok(epoch_ms(required("run", run)?.0.tick())))
}

/// Returns the last tick that has succeeded, so that the run can catch up on those in between. It is 0 if there is none.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_job_run_last_tick_ms(run: Option<&quorlock_job_run>) -> u64 {
    boundary(run, || Ok(required("run", run)?.0.last_tick().map_or(0, epoch_ms)))
}

/// Returns the run's attempt number, from 1, or 0 for NULL.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_job_run_attempt(run: Option<&quorlock_job_run>) -> u32 {
    boundary(run, || Ok(required("run", run)?.0.attempt()))
}

/// Records that the tick has succeeded, and then releases `lease`, which you must still free. The lease counts as no longer
/// held from the start of this call.
///
/// It retries through outages, so it never returns QUORLOCK_UNAVAILABLE. Returns QUORLOCK_LOST if the lease ended first, in
/// which case the tick may run again. Returns QUORLOCK_INVALID if the lease is not this run's, and QUORLOCK_CLOSED if it was
/// released.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_job_run_succeed(
    run: Option<&quorlock_job_run>,
    lease: Option<&quorlock_lease>,
) -> quorlock_status {
    boundary(run, || {
        let quorlock_job_run(run, request) = required("run", run)?;
        let (run, lease) = (run.clone(), required("lease", lease)?.0.clone());
        request.perform(async move { run.succeed(&lease).await }, Ok)
    })
}

/// Records that the attempt has failed with `exit_status`, which can be any error code of yours. It then releases `lease`, so
/// that a waiting machine takes over. The statuses are those of quorlock_job_run_succeed.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_job_run_fail(
    run: Option<&quorlock_job_run>,
    lease: Option<&quorlock_lease>,
    exit_status: i32,
) -> quorlock_status {
    boundary(run, || {
        let quorlock_job_run(run, request) = required("run", run)?;
        let (run, lease) = (run.clone(), required("lease", lease)?.0.clone());
        request.perform(async move { run.fail(&lease, JobFailure::ExitStatus(exit_status)).await }, Ok)
    })
}

/// Frees the run's handle. Its lease is not affected. If that lease ends without a recorded outcome, the run counts as lost.
#[unsafe(no_mangle)]
pub extern "C" fn quorlock_job_run_free(run: Option<Box<quorlock_job_run>>) {
    boundary((), || {
        drop(run);
        Ok(())
    })
}
