//! Maps a time to a tick of a schedule. Times are milliseconds since 1970.

use super::expression;
use super::record::StoredSchedule;
use super::zone::Zone;
use crate::error::{Error, Result};
use crate::options::{MAX_DURATION, check_duration};
use crate::runtime::events;
use croner::Cron;
use croner::parser::FixedTimeRule;
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp, ZonedDateTime};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// A timer may fire this early, but by no more than a tenth of the time between two ticks.
const MAX_EARLY_MS: u64 = 5000;
/// A timer may fire late by half the time to the next tick, within these bounds, before a skip of its call is suspicious.
const USUAL_DELAY_MS: (u64, u64) = (60_000, 300_000);
/// Two schedules count as the same if they agree on this many ticks.
const COMPARED_TICKS: usize = 32;
const MAX_CRON_BYTES: usize = 1024;
/// The years 2000 to 2999. Any other time probably has the wrong unit.
const VALID_TIMES: std::ops::Range<u64> = 946_684_800_000..32_503_680_000_000;

#[derive(Debug)]
pub(super) enum Schedule {
    /// The multiples of this period.
    Every(u64),
    Cron(Box<CronSchedule>),
}

/// A cron expression in a time zone. Its ticks are those of `regular` and `as_fixed_times` together.
#[derive(Debug)]
pub(super) struct CronSchedule {
    expression: String,
    zone: Zone,
    /// An interval ticks in both passes of a repeated hour, but not for a time that the clocks skip.
    regular: Cron,
    /// Adds a tick at the change of the clocks for such a time, because many schedulers fire for it.
    as_fixed_times: Cron,
    needs_warning: AtomicBool,
}

impl Schedule {
    pub(super) fn every(period: Duration) -> Result<Schedule> {
        check_duration("every", period)?;
        match period.as_millis() as u64 {
            0 => Err(Error::invalid("every", format_args!("{period:?}"), "must be at least 1 ms")),
            period => Ok(Schedule::Every(period)),
        }
    }

    /// The time zone is that of the expression's prefix or `tz`, else `crontab_zone`. Only an expression that ticks at the
    /// same times in every zone needs none.
    pub(super) fn cron(written: &str, tz: Option<&str>, crontab_zone: Option<&str>) -> Result<Schedule> {
        let invalid = |reason: &str| Error::invalid("cron", format_args!("{written:?}"), reason);
        if written.len() > MAX_CRON_BYTES {
            return Err(invalid(&format!("must be at most {MAX_CRON_BYTES} bytes long")));
        }
        let mut words = written.split_whitespace().peekable();
        let prefix = words.peek().and_then(|word| word.split_once('='));
        let prefix = prefix.filter(|(key, _)| key.eq_ignore_ascii_case("CRON_TZ") || key.eq_ignore_ascii_case("TZ"));
        let expression = words.skip(usize::from(prefix.is_some())).collect::<Vec<_>>().join(" ").to_ascii_lowercase();
        if expression.starts_with("@every") && (prefix.is_some() || tz.is_some()) {
            return Err(invalid("cannot have a time zone, because the ticks of @every count from 1970 in UTC"));
        }
        let prefix = prefix.map(|(_, name)| Zone::named(name, "CRON_TZ").map(Zone::in_prefix)).transpose()?;
        let zone = match (prefix, tz.map(|name| Zone::named(name, "tz")).transpose()?) {
            (Some(prefix), Some(option)) if prefix.name != option.name => {
                return Err(invalid(&format!("has a time zone other than {option}; set only one")));
            }
            (prefix, option) => prefix.or(option),
        };
        let has_zone = zone.is_some() || crontab_zone.is_some();
        let default = || crontab_zone.map_or_else(|| Ok(Zone::any()), |name| Zone::named(name, "CRON_TZ"));
        let schedule = Schedule::parse(expression, || zone.map_or_else(default, Ok), invalid)?;
        schedule.latest(VALID_TIMES.start).ok_or_else(|| invalid("matches no date"))?;
        match &schedule {
            Schedule::Cron(cron) if !has_zone && !expression::is_same_in_every_zone(&cron.regular) => Err(invalid(
                "needs the time zone of your scheduler, such as UTC or Europe/Berlin: set tz, or --tz for the command",
            )),
            _ => Ok(schedule),
        }
    }

    /// Warns once if the expression probably does not mean what its author thinks. A call does this, and not the constructor, because a
    /// program often creates its jobs before it sets up logging.
    pub(super) fn warn_if_misleading(&self) {
        if matches!(self, Schedule::Cron(cron) if cron.needs_warning.swap(false, Ordering::Relaxed)) {
            events::warn!(
                cron = self.expression(),
                "the schedule ticks on each of the seven days and on every such weekday: to require both, put + before the weekday, as in +mon"
            );
        }
    }

    fn parse(expression: String, zone: impl FnOnce() -> Result<Zone>, invalid: impl Fn(&str) -> Error) -> Result<Self> {
        if let Some(period) = expression.strip_prefix("@every") {
            let period = period.trim().parse::<SignedDuration>().ok().and_then(|it| Duration::try_from(it).ok());
            let period = period.filter(|period| (Duration::from_millis(1)..=MAX_DURATION).contains(period));
            let reason = "must have a period from 1 ms to a year, in hours or less, such as 90s, 1h30m or 24h";
            return Schedule::every(period.ok_or_else(|| invalid(reason))?);
        }
        let parse = |rule| expression::parse(&expression, rule).map_err(|reason| invalid(&reason));
        let regular = parse(FixedTimeRule::NoWildcard)?;
        // No scheduler fires for the skipped time of an hourly job, and a late call would take that tick for its own.
        let is_hourly = regular.pattern.hours.values().len() == 24;
        let as_fixed_times = if is_hourly { regular.clone() } else { parse(FixedTimeRule::All)? };
        let needs_warning = expression::looks_like_nth_weekday(&regular).into();
        Ok(Schedule::Cron(Box::new(CronSchedule { expression, zone: zone()?, regular, as_fixed_times, needs_warning })))
    }

    /// Returns `None` if the expression is from a later version, or the zone is unknown here.
    pub(super) fn from_stored(StoredSchedule { expression, zone }: &StoredSchedule) -> Option<Schedule> {
        let unreadable = |reason: &str| Error::invalid("cron", expression, reason);
        let zone = || zone.as_deref().and_then(Zone::stored).ok_or_else(|| unreadable("has no time zone"));
        Schedule::parse(expression.clone(), zone, unreadable).ok()
    }

    pub(super) fn to_stored(&self) -> StoredSchedule {
        let zone = if let Schedule::Cron(cron) = self { cron.zone.name.clone() } else { None };
        StoredSchedule { expression: self.expression(), zone }
    }

    pub(super) fn expression(&self) -> String {
        match self {
            Schedule::Every(period) => format!("@every {}", format_duration(*period)),
            Schedule::Cron(cron) => cron.expression.clone(),
        }
    }

    /// Returns the time zone, and where it came from.
    pub(super) fn describe_zone(&self) -> String {
        match self {
            Schedule::Every(_) => "UTC (a period counts from 1970)".to_owned(),
            Schedule::Cron(cron) => cron.zone.to_string(),
        }
    }

    pub(super) fn format_local(&self, time: u64) -> String {
        self.local(time).map(|local| local.strftime("%a %F %T %:z").to_string()).unwrap_or_default()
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

    /// Whether a scheduler with this schedule would hardly fire at `time`.
    pub(super) fn is_far_from_tick(&self, time: u64) -> bool {
        let is_late = |time: u64| {
            let usual_delay = |tick| (self.time_to_next(tick) / 2).clamp(USUAL_DELAY_MS.0, USUAL_DELAY_MS.1);
            self.tick_at(time).is_some_and(|tick| time.saturating_sub(self.latest_firing(tick)) > usual_delay(tick))
        };
        // Some schedulers fire in both passes of a repeated hour, and the second call is an ordinary duplicate.
        is_late(time) && self.first_pass(time).is_none_or(is_late)
    }

    /// Returns when the last scheduler fires for a tick. Some move a time that the clocks skip forward by the length of the gap.
    pub(super) fn latest_firing(&self, tick: u64) -> u64 {
        let offset = |time| self.local(time).map_or(0, |local| local.offset().seconds());
        tick + 1000 * u64::try_from(offset(tick) - offset(tick.saturating_sub(1000))).unwrap_or(0)
    }

    /// Returns when the local time first was what it is at `time`.
    fn first_pass(&self, time: u64) -> Option<u64> {
        let local = self.local(time)?;
        let first = local.time_zone().to_ambiguous_timestamp(local.datetime()).earlier().ok()?;
        Some(u64::try_from(first.as_millisecond()).ok()? + time % 1000)
    }

    /// Whether every scheduler should fire for this tick. They disagree on the times of an interval that the clocks skip or repeat.
    pub(super) fn is_required(&self, tick: u64) -> bool {
        let Schedule::Cron(cron) = self else { return true };
        let regular = self.local(tick).and_then(|local| epoch_ms(cron.regular.find_previous_occurrence(&local, true)));
        regular == Some(tick) && self.first_pass(tick) == Some(tick)
    }

    pub(super) fn has_same_ticks(&self, other: &Schedule, from: u64) -> bool {
        self.latest(from) == other.latest(from)
            && self.ticks_after(from).take(COMPARED_TICKS).eq(other.ticks_after(from).take(COMPARED_TICKS))
    }

    /// Returns the latest tick at or before `time`.
    pub(super) fn latest(&self, time: u64) -> Option<u64> {
        match self {
            Schedule::Every(period) => Some(time - time % period),
            Schedule::Cron(cron) => {
                let local = self.local(time)?;
                cron.both().filter_map(|cron| epoch_ms(cron.find_previous_occurrence(&local, true))).max()
            }
        }
    }

    /// Returns the first tick after `time`.
    pub(super) fn next(&self, time: u64) -> Option<u64> {
        let next = match self {
            Schedule::Every(period) => (time - time % period).checked_add(*period),
            Schedule::Cron(cron) => {
                let local = self.local(time)?;
                cron.both().filter_map(|cron| epoch_ms(cron.find_next_occurrence(&local, false))).min()
            }
        };
        next.filter(|next| *next < VALID_TIMES.end)
    }

    pub(super) fn time_to_next(&self, tick: u64) -> u64 {
        self.next(tick).map_or(u64::MAX, |next| next.saturating_sub(tick))
    }

    pub(super) fn ticks_after(&self, time: u64) -> impl Iterator<Item = u64> {
        std::iter::successors(self.next(time), |tick| self.next(*tick))
    }

    /// Returns the local time, in whole seconds.
    fn local(&self, time: u64) -> Option<ZonedDateTime> {
        let zone = if let Schedule::Cron(cron) = self { cron.zone.rules.clone() } else { TimeZone::UTC };
        Some(Timestamp::from_second((time / 1000).cast_signed()).ok()?.to_zoned_datetime(zone))
    }
}

impl CronSchedule {
    fn both(&self) -> impl Iterator<Item = &Cron> {
        [&self.regular, &self.as_fixed_times].into_iter()
    }
}

fn epoch_ms<E>(found: Result<ZonedDateTime, E>) -> Option<u64> {
    found.ok()?.timestamp().as_millisecond().try_into().ok()
}

/// Validates a time that the caller has passed.
pub(super) fn checked_ms(parameter: &'static str, time: SystemTime) -> Result<u64> {
    let ms = match time.duration_since(UNIX_EPOCH) {
        Ok(after) => after.as_millis().cast_signed(),
        Err(before) => -before.duration().as_millis().cast_signed(),
    };
    u64::try_from(ms).ok().filter(|ms| VALID_TIMES.contains(ms)).ok_or_else(|| {
        Error::invalid(
            parameter,
            format_args!("{ms} ms since 1970"),
            "must be in the years 2000 to 2999; check the unit",
        )
    })
}

pub(super) fn to_time(ms: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_millis(ms.min(VALID_TIMES.end))
}

pub(super) fn to_ms(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64
}

/// Formats a duration as `1h 30m`, which `@every` can parse.
pub(super) fn format_duration(ms: u64) -> String {
    format!("{:#}", SignedDuration::from_millis(ms.cast_signed()))
}

/// Formats a time as in RFC 3339.
pub(super) fn format_time(ms: u64) -> String {
    Timestamp::try_from(to_time(ms)).unwrap_or_default().to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(time: &str) -> u64 {
        time.parse::<Timestamp>().unwrap().as_millisecond().cast_unsigned()
    }

    fn tick(schedule: &Schedule, time: &str) -> String {
        format_time(schedule.tick_at(ms(time)).unwrap())
    }

    fn berlin(expression: &str) -> Schedule {
        Schedule::cron(expression, Some("Europe/Berlin"), None).unwrap()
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
    fn an_interval_ticks_in_both_repeated_hours_and_for_a_skipped_one_unless_it_is_hourly() {
        for schedule in ["30 * * * *", "30 0-23/1 * * *", "0 30 0-23 * * *"].map(berlin) {
            assert_eq!(tick(&schedule, "2026-10-25T02:30:00+02:00"), "2026-10-25T00:30:00Z");
            assert_eq!(tick(&schedule, "2026-10-25T02:10:00+01:00"), "2026-10-25T00:30:00Z");
            assert_eq!(tick(&schedule, "2026-10-25T02:30:00+01:00"), "2026-10-25T01:30:00Z");
            assert_eq!(tick(&schedule, "2026-10-25T03:10:00+01:00"), "2026-10-25T01:30:00Z");
            assert_eq!(tick(&schedule, "2026-03-29T03:10:00+02:00"), "2026-03-29T00:30:00Z");
        }
        for schedule in ["0 */2 * * *", "0 0-22/2 * * *", "0 22-6/2 * * *"].map(berlin) {
            assert_eq!(tick(&schedule, "2026-03-29T03:00:00+02:00"), "2026-03-29T01:00:00Z");
            assert_eq!(tick(&schedule, "2026-10-25T02:00:00+01:00"), "2026-10-25T01:00:00Z");
        }
    }

    #[test]
    fn a_call_is_far_from_its_tick_after_half_the_period_but_within_one_to_five_minutes() {
        let start = ms("2026-05-01T10:00:00Z");
        for (expression, limit) in [("0 12 * * *", 300_000), ("*/5 * * * *", 150_000), ("@every 100s", 60_000)] {
            let schedule = Schedule::cron(expression, None, Some("Europe/Berlin")).unwrap();
            let far = [start - 4000, start, start + limit, start + limit + 1].map(|it| schedule.is_far_from_tick(it));
            assert_eq!(far, [false, false, false, true], "{expression}");
        }
    }

    #[test]
    fn the_second_pass_of_a_fixed_time_is_not_far_from_its_tick() {
        let far = |time| berlin("30 2 * * *").is_far_from_tick(ms(&format!("2026-10-25T{time}:01+01:00")));
        assert_eq!(["02:10", "02:30", "02:40", "03:30"].map(far), [true, false, true, true]);
    }

    #[test]
    fn a_skipped_time_that_a_scheduler_has_moved_is_not_far_from_its_tick() {
        let far = |time| berlin("30 2 * * *").is_far_from_tick(ms(&format!("2026-03-29T{time}:01+02:00")));
        assert_eq!(["03:00", "03:30", "04:04", "04:05"].map(far), [false, false, false, true]);
    }

    #[test]
    fn the_zone_is_that_of_the_prefix_or_the_option_or_the_crontab() {
        let zone = |written, tz| Schedule::cron(written, tz, Some("Asia/Tokyo")).map(|it| it.describe_zone());
        assert_eq!(zone("@daily", None).unwrap(), "Asia/Tokyo (from CRON_TZ)");
        assert_eq!(zone("@daily", Some("utc")).unwrap(), "UTC (from tz)");
        for (written, tz) in
            [("CRON_TZ=Europe/Berlin 0 3 * * *", None), (" tz=europe/berlin @daily", Some("Europe/Berlin"))]
        {
            assert_eq!(zone(written, tz).unwrap(), "Europe/Berlin (from the expression's prefix)");
        }
        assert!(zone("CRON_TZ=Europe/Berlin @daily", Some("UTC")).unwrap_err().message().contains("set only one"));
        assert!(zone("CRON_TZ=Berlin @daily", None).unwrap_err().message().starts_with("CRON_TZ = \"Berlin\""));
    }

    #[test]
    fn only_an_expression_with_the_same_ticks_in_every_zone_needs_none() {
        let from = ms("2026-10-25T00:30:00Z");
        let same = ["* * * * *", "*/5 * * * *", "7,22,37,52 0-23 1-31 * ?", "*/7 */3 * * * *", "* * * 1-12 sun-sat"];
        for expression in same {
            let default = Schedule::cron(expression, None, None).expect(expression);
            for zone in ["Europe/Berlin", "Asia/Kathmandu", "Asia/Kolkata", "Pacific/Chatham"] {
                let zoned = Schedule::cron(expression, Some(zone), None).unwrap();
                assert!(default.has_same_ticks(&zoned, from), "{expression} in {zone}");
            }
        }
        let by_minute = ["@hourly", "0 * * * *", "*/2 * * * *", "*/10 * * * *", "*/30 * * * *"];
        let by_date = ["@daily", "* 3 * * *", "* * 1 * *", "* * L * *", "* * * jan *", "* * * * 1-5", "* * * * mon#1"];
        for expression in by_minute.into_iter().chain(by_date) {
            assert!(Schedule::cron(expression, None, None).unwrap_err().message().contains("set tz"), "{expression}");
        }
    }

    #[test]
    fn a_stored_schedule_has_the_same_ticks() {
        let from = ms("2026-05-01T10:00:00Z");
        let every = |ms| Schedule::every(Duration::from_millis(ms)).unwrap();
        for schedule in
            [berlin(" 0 22-6\t* * Friday\n"), every(1), every(5_400_500), Schedule::every(MAX_DURATION).unwrap()]
        {
            assert!(Schedule::from_stored(&schedule.to_stored()).unwrap().has_same_ticks(&schedule, from));
        }
        assert!(Schedule::cron("@Every 1h30m\n", None, None).unwrap().has_same_ticks(&every(5_400_000), from));
        assert!(berlin("@hourly").has_same_ticks(&every(3_600_000), from));
        assert!(!berlin("0 3 * * *").has_same_ticks(&berlin("0 3 * * mon-fri"), from));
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
                let (schedule, mut last) = (Schedule::cron(expression, Some(zone), None).unwrap(), 0);
                for time in (change - 3 * 3_600_000..change + 3 * 3_600_000).step_by(300_000) {
                    let tick = schedule.tick_at(time).unwrap();
                    assert!((last..=time).contains(&tick), "{expression} in {zone} at {}", format_time(time));
                    assert_eq!(schedule.tick_at(tick), Some(tick), "{expression} in {zone} at {}", format_time(time));
                    let next = schedule.next(time).unwrap();
                    let around = (schedule.latest(next - 1), schedule.latest(next));
                    assert_eq!(around, (Some(tick), Some(next)), "{expression} in {zone} at {}", format_time(time));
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
            let schedule = Schedule::cron(expression, Some(" utc\n"), None).unwrap();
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
            "@every",
            "@every 0s",
            "@every -1h",
            "@every 9000h",
            "CRON_TZ=UTC",
            "CRON_TZ=UTC @every 1h",
            "*/0 * * * *",
            "é * * * *",
            &long,
        ] {
            let error = Schedule::cron(expression, None, None).unwrap_err();
            assert!(error.message().starts_with("cron = \""), "{expression}");
        }
        for zone in ["", "Berlin", "../../etc/passwd", "Etc/Unknown"] {
            assert!(Schedule::cron("@daily", Some(zone), None).unwrap_err().message().starts_with("tz = \""), "{zone}");
        }
        assert!(Schedule::every(Duration::from_micros(999)).unwrap_err().message().starts_with("every = "));
    }
}
