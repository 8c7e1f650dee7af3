//! Maps a time to a tick of a schedule. Times are milliseconds since 1970.

use crate::error::{Error, Result};
use crate::options::check_duration;
use croner::Cron;
use croner::parser::{CronParser, FixedTimeRule, Year};
use jiff::Timestamp;
use jiff::tz::TimeZone;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// A timer may fire this early, but by no more than a tenth of the time between two ticks.
const MAX_EARLY_MS: u64 = 5000;
const MAX_CRON_BYTES: usize = 1024;
/// The years 2000 to 2999. Any other time probably has the wrong unit.
const VALID_TIMES: std::ops::Range<u64> = 946_684_800_000..32_503_680_000_000;

#[derive(Debug)]
pub(super) enum Schedule {
    /// The multiples of this period.
    Every(u64),
    Cron(Box<Cron>, TimeZone),
}

impl Schedule {
    pub(super) fn every(period: Duration) -> Result<Schedule> {
        check_duration("every", period)?;
        match period.as_millis() as u64 {
            0 => Err(Error::invalid("every", format_args!("{period:?}"), "must be at least 1 ms")),
            period => Ok(Schedule::Every(period)),
        }
    }

    /// Without a `zone`, the expression is in the machine's time zone.
    pub(super) fn cron(expression: &str, zone: Option<&str>) -> Result<Schedule> {
        let invalid = |reason: &dyn std::fmt::Display| Error::invalid("cron", format_args!("{expression:?}"), reason);
        if expression.len() > MAX_CRON_BYTES {
            return Err(invalid(&format_args!("must be at most {MAX_CRON_BYTES} bytes long")));
        }
        let lowercase = expression.to_ascii_lowercase().replace("@midnight", "@daily");
        let mut fields: Vec<_> = lowercase.split_whitespace().collect();
        // NestJS writes every hour like this. As a list of fixed times, it would not tick in a repeated hour.
        if let Some(hour @ &mut ("0-23" | "0-23/1")) = fields.iter_mut().nth_back(3) {
            *hour = "*";
        }
        let normalized = fields.join(" ");
        if !normalized.starts_with('@') && !matches!(fields.len(), 5 | 6) {
            return Err(invalid(&"must have 5 fields (minute, hour, day, month, weekday), or 6 with the second first"));
        }
        let parser = CronParser::builder().year(Year::Disallowed).sloppy_ranges(true);
        let cron = parser.fixed_time_rule(FixedTimeRule::NoWildcard).build().parse(&normalized);
        let cron = cron.map_err(|error| invalid(&crate::error::excerpt(error)))?;
        let zone = crate::runtime::on_large_stack(|| zone.map_or_else(|| Ok(TimeZone::system()), time_zone))?;
        let schedule = Schedule::Cron(Box::new(cron), zone);
        schedule.latest(VALID_TIMES.start).ok_or_else(|| invalid(&"matches no date"))?;
        Ok(schedule)
    }

    /// Returns the tick for which a scheduler fires at `time`: the latest one, or the next if it is imminent.
    pub(super) fn tick_at(&self, time: u64) -> Option<u64> {
        if let Schedule::Every(period) = self {
            return self.latest(time + MAX_EARLY_MS.min(period / 10));
        }
        let mut tick = self.latest(time + MAX_EARLY_MS)?;
        while tick > time {
            let previous = self.latest(tick - 1)?;
            if tick - time <= (tick - previous) / 10 {
                break;
            }
            tick = previous;
        }
        Some(tick)
    }

    /// Returns the latest tick at or before `time`.
    fn latest(&self, time: u64) -> Option<u64> {
        match self {
            Schedule::Every(period) => Some(time - time % period),
            Schedule::Cron(cron, zone) => {
                let local = Timestamp::from_second((time / 1000).cast_signed()).ok()?.to_zoned_datetime(zone.clone());
                cron.find_previous_occurrence(&local, true).ok()?.timestamp().as_millisecond().try_into().ok()
            }
        }
    }
}

fn time_zone(name: &str) -> Result<TimeZone> {
    let reason = "is not a time zone; use an IANA name such as Europe/Berlin or UTC";
    let zone = TimeZone::get(name.trim()).ok().filter(|zone| !zone.is_unknown());
    zone.ok_or_else(|| Error::invalid("tz", format_args!("{name:?}"), reason))
}

/// Validates a time that the caller has passed.
pub(super) fn checked_ms(time: SystemTime) -> Result<u64> {
    let ms = match time.duration_since(UNIX_EPOCH) {
        Ok(after) => after.as_millis().cast_signed(),
        Err(before) => -before.duration().as_millis().cast_signed(),
    };
    u64::try_from(ms).ok().filter(|ms| VALID_TIMES.contains(ms)).ok_or_else(|| {
        Error::invalid("tick", format_args!("{ms} ms since 1970"), "must be in the years 2000 to 2999; check the unit")
    })
}

pub(super) fn to_time(ms: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_millis(ms.min(VALID_TIMES.end))
}

/// Formats a time as in RFC 3339.
pub(super) fn format_time(ms: u64) -> String {
    Timestamp::try_from(to_time(ms)).unwrap_or_default().to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tick(schedule: &Schedule, time: &str) -> String {
        let time = time.parse::<Timestamp>().unwrap().as_millisecond().cast_unsigned();
        format_time(schedule.tick_at(time).unwrap())
    }

    fn berlin(expression: &str) -> Schedule {
        Schedule::cron(expression, Some("Europe/Berlin")).unwrap()
    }

    #[test]
    fn periods_count_from_1970() {
        let schedule = Schedule::every(Duration::from_secs(900)).unwrap();
        assert_eq!(tick(&schedule, "2026-05-01T10:00:00Z"), "2026-05-01T10:00:00Z");
        assert_eq!(tick(&schedule, "2026-05-01T10:29:00Z"), "2026-05-01T10:15:00Z");
    }

    #[test]
    fn a_timer_may_fire_five_seconds_or_a_tenth_of_the_period_early() {
        let every = |seconds| Schedule::every(Duration::from_secs(seconds)).unwrap();
        for hourly in [every(3600), berlin("@hourly")] {
            assert_eq!(tick(&hourly, "2026-05-01T09:59:55Z"), "2026-05-01T10:00:00Z");
            assert_eq!(tick(&hourly, "2026-05-01T09:59:54.999Z"), "2026-05-01T09:00:00Z");
        }
        for frequent in [every(2), berlin("*/2 * * * * *")] {
            assert_eq!(tick(&frequent, "2026-05-01T10:00:01.8Z"), "2026-05-01T10:00:02Z");
            assert_eq!(tick(&frequent, "2026-05-01T10:00:01.799Z"), "2026-05-01T10:00:00Z");
        }
    }

    #[test]
    fn a_fixed_time_in_a_skipped_hour_ticks_when_the_clocks_change() {
        for schedule in [berlin("30 2 * * *"), berlin("0,30 2 * * *")] {
            assert_eq!(tick(&schedule, "2026-03-29T01:59:00+01:00"), "2026-03-28T01:30:00Z");
            assert_eq!(tick(&schedule, "2026-03-29T03:00:00+02:00"), "2026-03-29T01:00:00Z");
            assert_eq!(tick(&schedule, "2026-03-29T03:30:00+02:00"), "2026-03-29T01:00:00Z");
            assert_eq!(tick(&schedule, "2026-03-30T01:00:00+02:00"), "2026-03-29T01:00:00Z");
            assert_eq!(tick(&schedule, "2026-03-30T02:30:00+02:00"), "2026-03-30T00:30:00Z");
        }
    }

    #[test]
    fn a_fixed_time_in_a_repeated_hour_ticks_only_the_first_time() {
        for schedule in [berlin("30 2 * * *"), berlin("30 2,14 * * *")] {
            for time in ["02:30:00+02:00", "02:10:00+01:00", "02:30:00+01:00", "04:00:00+01:00"] {
                assert_eq!(tick(&schedule, &format!("2026-10-25T{time}")), "2026-10-25T00:30:00Z", "{time}");
            }
        }
    }

    #[test]
    fn a_wildcard_ticks_in_both_repeated_hours_and_in_no_skipped_one() {
        for schedule in ["30 * * * *", "30 0-23/1 * * *", "0 30 0-23 * * *"].map(berlin) {
            assert_eq!(tick(&schedule, "2026-10-25T02:30:00+02:00"), "2026-10-25T00:30:00Z");
            assert_eq!(tick(&schedule, "2026-10-25T02:10:00+01:00"), "2026-10-25T00:30:00Z");
            assert_eq!(tick(&schedule, "2026-10-25T02:30:00+01:00"), "2026-10-25T01:30:00Z");
            assert_eq!(tick(&schedule, "2026-10-25T03:10:00+01:00"), "2026-10-25T01:30:00Z");
            assert_eq!(tick(&schedule, "2026-03-29T03:10:00+02:00"), "2026-03-29T00:30:00Z");
        }
    }

    #[test]
    fn ticks_never_go_back_or_run_ahead_around_a_change_of_the_clocks() {
        let changes = [
            ("Europe/Berlin", "2026-03-29T01:00:00Z"),
            ("Europe/Berlin", "2026-10-25T01:00:00Z"),
            ("America/Santiago", "2026-09-06T04:00:00Z"),
            ("America/Santiago", "2026-04-05T03:00:00Z"),
            ("Australia/Lord_Howe", "2026-04-04T15:00:00Z"),
            ("Australia/Lord_Howe", "2026-10-03T15:30:00Z"),
        ];
        for (zone, change) in changes {
            let change = change.parse::<Timestamp>().unwrap().as_millisecond().cast_unsigned();
            for expression in
                ["*/20 * * * *", "0 */2 * * *", "15,45 1-3 * * *", "@daily", "30 23 * * *", "*/20 2 * * *"]
            {
                let (schedule, mut last) = (Schedule::cron(expression, Some(zone)).unwrap(), 0);
                for time in (change - 3 * 3_600_000..change + 3 * 3_600_000).step_by(300_000) {
                    let tick = schedule.tick_at(time).unwrap();
                    assert!((last..=time).contains(&tick), "{expression} in {zone} at {}", format_time(time));
                    assert_eq!(schedule.tick_at(tick), Some(tick), "{expression} in {zone} at {}", format_time(time));
                    last = tick;
                }
            }
        }
    }

    #[test]
    fn expressions_are_read_as_cron_reads_them() {
        let table = [
            (" 0  3\t* * *\n", "2026-05-06T03:00:00Z"),
            ("0 3 * * Mon", "2026-05-04T03:00:00Z"),
            ("0 3 * * 0", "2026-05-03T03:00:00Z"),
            ("0 3 * * 7", "2026-05-03T03:00:00Z"),
            ("0 3 5 * sun", "2026-05-05T03:00:00Z"),
            ("0 0 29 feb *", "2024-02-29T00:00:00Z"),
            ("5/20 * * * *", "2026-05-06T11:45:00Z"),
            ("@Midnight", "2026-05-06T00:00:00Z"),
            ("15 0 3 * * *", "2026-05-06T03:00:15Z"),
        ];
        for (expression, expected) in table {
            let schedule = Schedule::cron(expression, Some(" utc\n")).unwrap();
            assert_eq!(tick(&schedule, "2026-05-06T12:00:00Z"), expected, "{expression}");
        }
    }

    #[test]
    fn invalid_schedules_name_their_parameter() {
        let long = "1,".repeat(600) + "1 * * * *";
        for expression in [
            "",
            "* * * *",
            "0 3 * * * * 2030",
            "61 * * * *",
            "0 0 30 2 *",
            "@reboot",
            "*/0 * * * *",
            "é * * * *",
            &long,
        ] {
            assert!(Schedule::cron(expression, None).unwrap_err().message().starts_with("cron = \""), "{expression}");
        }
        for zone in ["", "Berlin", "../../etc/passwd", "Etc/Unknown"] {
            assert!(Schedule::cron("@daily", Some(zone)).unwrap_err().message().starts_with("tz = \""), "{zone}");
        }
        assert!(Schedule::every(Duration::from_micros(999)).unwrap_err().message().starts_with("every = "));
    }
}
