//! Compares a job's record with its stored schedule, to find the ticks that it has missed.

use super::record::{JobRecord, RunOutcome};
use super::schedule::{Schedule, to_ms, to_time};
use std::time::{Duration, SystemTime};

/// How a job keeps up with its schedule, by the server's clock.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobProgress {
    /// The first tick in the future.
    pub next_tick: SystemTime,
    /// The first tick after the last success that is not running. It is in the past if a tick was missed. A tick at the
    /// moment when the clocks go forward is due later, by the time that they skip.
    pub due_tick: SystemTime,
    /// How many ticks from `due_tick` on are older than the grace period, up to [`JobProgress::MAX_MISSED`].
    pub missed: usize,
}

impl JobProgress {
    /// Counting ends here, because it takes a search for each tick.
    pub const MAX_MISSED: usize = 100;
    /// How long a tick may take to start before it counts as missed.
    pub const DEFAULT_GRACE: Duration = Duration::from_secs(300);

    /// Returns `None` if the record has no schedule, or one that this machine cannot read.
    pub fn of(record: &JobRecord, grace: Option<Duration>) -> Option<JobProgress> {
        let (schedule, now) = (Schedule::from_stored(record.schedule.as_ref()?)?, to_ms(record.read_at));
        let running = record.last_attempt.as_ref().filter(|run| run.outcome == RunOutcome::Running);
        let running = running.map(|run| to_ms(run.tick));
        let is_pending = |tick: &u64| Some(*tick) != running && schedule.is_required(*tick);
        let pending = || schedule.ticks_after(record.pending_after).filter(is_pending);
        let cutoff = now.saturating_sub(grace.unwrap_or(Self::DEFAULT_GRACE).as_millis() as u64);
        let missed = pending().take_while(|tick| *tick < cutoff).filter(|tick| schedule.latest_firing(*tick) < cutoff);
        Some(JobProgress {
            next_tick: to_time(schedule.next(now)?),
            // The tick after a change of the clocks may be due before the one at it.
            due_tick: to_time(pending().take(2).map(|tick| schedule.latest_firing(tick)).min()?),
            missed: missed.take(Self::MAX_MISSED).count(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::super::encoding;
    use super::*;
    use jiff::Timestamp;

    fn ms(time: &str) -> u64 {
        format!("2026-{time}:00Z").parse::<Timestamp>().unwrap().as_millisecond().cast_unsigned()
    }

    /// Returns the due tick and the number of missed ticks, for a job with these runs.
    fn progress(schedule: &str, success: Option<&str>, attempt: (&str, &str), now: &str) -> Option<(u64, usize)> {
        let run = |kind, tick, outcome| format!("{kind} {} 1 1 1 - {outcome} - - client host\n", ms(tick));
        let success = success.map(|tick| run("success", tick, "succeeded")).unwrap_or_default();
        let text = format!("1 1\n{success}{}attempt-schedule {schedule}\n", run("attempt", attempt.0, attempt.1));
        let progress = JobProgress::of(&encoding::parse(&text).unwrap().to_record(ms(now)), None)?;
        Some((to_ms(progress.due_tick), progress.missed))
    }

    #[test]
    fn a_weekday_job_misses_nothing_over_the_weekend() {
        let (friday, monday) = ("05-01T03:00", ms("05-04T03:00"));
        let at = |now| progress("UTC 0 3 * * mon-fri", Some(friday), (friday, "succeeded"), now);
        assert_eq!(at("05-03T23:00"), Some((monday, 0)));
        assert_eq!(at("05-04T03:05"), Some((monday, 0)));
        assert_eq!(at("05-04T03:06"), Some((monday, 1)));
        assert_eq!(at("05-11T12:00"), Some((monday, 6)));
        assert_eq!(at("12-31T12:00"), Some((monday, JobProgress::MAX_MISSED)));
    }

    #[test]
    fn a_running_tick_is_not_missed_but_a_failed_one_is() {
        let with = |success, outcome| progress("- @every 1h", success, ("05-01T04:00", outcome), "05-01T04:30");
        assert_eq!(with(Some("05-01T03:00"), "running"), Some((ms("05-01T05:00"), 0)));
        assert_eq!(with(Some("05-01T02:00"), "running"), Some((ms("05-01T03:00"), 1)));
        assert_eq!(with(Some("05-01T03:00"), "failed"), Some((ms("05-01T04:00"), 1)));
        assert_eq!(with(None, "failed"), Some((ms("05-01T04:00"), 1)));
    }

    #[test]
    fn no_tick_is_missed_on_which_schedulers_differ_when_the_clocks_change() {
        let at = |schedule, last, now| progress(schedule, Some(last), (last, "succeeded"), now);
        assert_eq!(at("Europe/Berlin 0 */2 * * *", "03-28T23:00", "03-29T01:45"), Some((ms("03-29T02:00"), 0)));
        assert_eq!(at("Europe/Berlin 30 2 * * *", "03-28T01:30", "03-29T01:45"), Some((ms("03-29T02:00"), 0)));
        assert_eq!(at("Europe/Berlin 30 2 * * *", "03-28T01:30", "03-29T02:06"), Some((ms("03-29T02:00"), 1)));
        assert_eq!(at("Europe/Berlin */5 * * * *", "03-29T00:55", "03-29T01:21"), Some((ms("03-29T01:05"), 3)));
        assert_eq!(at("Europe/Berlin */15 * * * *", "10-25T00:45", "10-25T01:55"), Some((ms("10-25T02:00"), 0)));
    }

    #[test]
    fn a_new_schedule_has_missed_nothing_from_before_its_first_run() {
        let (success, attempt) = (ms("05-01T03:00"), ms("05-01T09:00"));
        let text = format!(
            "1 1\nsuccess {success} 1 1 1 - succeeded - - client host\nattempt {attempt} 1 1 1 - running - - client host\n\
             success-schedule UTC 0 3 * * *\nattempt-schedule UTC 0 * * * *\n"
        );
        let record = encoding::parse(&text).unwrap().to_record(ms("05-01T09:10"));
        assert_eq!(JobProgress::of(&record, None).unwrap().missed, 0);
    }

    #[test]
    fn a_schedule_that_cannot_be_read_is_unknown() {
        for schedule in ["- 0 3 * * *", "Mars/Olympus 0 3 * * *", "UTC @later", "- @every 0s"] {
            assert_eq!(progress(schedule, None, ("05-01T03:00", "failed"), "05-02T12:00"), None, "{schedule}");
        }
    }
}
