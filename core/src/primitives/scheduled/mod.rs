//! A job that every machine's scheduler fires, and that runs once per tick.
//!
//! Like a run-once job, it runs under the lock of its name, and stores its outcome before it releases that lock. In place of a result it
//! stores one record, which only the lock's holder changes: the last success, the last attempt, and the attempts of the ticks since that
//! success. A caller reads the record to see whether it can skip its tick. If not, it acquires the lock, and reads the record again.
//!
//! All times in the record except the ticks are by the server's clock, which is also the judge of a tick that lies in the future.

mod builder;
mod encoding;
mod expression;
mod job;
mod listing;
mod metrics;
mod preview;
mod progress;
mod record;
#[cfg(test)]
mod recorded_ticks;
mod run;
mod schedule;
mod start;
mod state;
mod storage;
mod suspicion;
mod zone;

pub use builder::ScheduledJobBuilder;
pub use job::ScheduledJob;
pub(crate) use listing::list;
pub(crate) use metrics::{gauges, prometheus};
pub use preview::TickPreview;
pub use progress::JobProgress;
pub use record::{JobRecord, RunOutcome, RunRecord, StoredSchedule};
pub use run::{JobFailure, JobRun, Scheduled, Skip, SkipReason};
pub use start::Overlap;
pub use storage::Forgotten;
pub(crate) use storage::read_record;
