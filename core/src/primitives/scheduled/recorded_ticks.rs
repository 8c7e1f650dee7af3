//! Compares the ticks of cron expressions with `recorded_ticks.txt`. croner and jiff decide them, and an update can change them silently.

use super::schedule::{Schedule, format_time};
use jiff::Timestamp;

/// The number of ticks on each side of a change of the clocks.
const TICKS: usize = 12;
/// The years 2020 to 2026, whose time zone rules no longer change.
const YEARS: std::ops::Range<u64> = 1_577_836_800_000..1_798_761_600_000;

/// Lists the ticks around `change`: the first one, and then the gaps, with `*` and a count for repeated ones.
fn ticks_around(schedule: &Schedule, change: u64) -> String {
    let earlier = std::iter::successors(schedule.latest(change), |tick| schedule.latest(tick - 1));
    let mut ticks: Vec<_> = earlier.take(TICKS).take_while(|tick| YEARS.contains(tick)).collect();
    ticks.reverse();
    ticks.extend(schedule.ticks_after(change).take(TICKS).take_while(|tick| YEARS.contains(tick)));
    let gaps: Vec<_> = ticks.windows(2).map(|pair| (pair[1] - pair[0]) / 1000).collect();
    let runs = gaps.chunk_by(u64::eq).map(|run| {
        let units = [(86_400, 'd'), (3600, 'h'), (60, 'm'), (1, 's')];
        let (size, unit) = units.into_iter().find(|(size, _)| run[0].is_multiple_of(*size)).unwrap();
        format!(" {}{unit}{}", run[0] / size, if run.len() > 1 { format!("*{}", run.len()) } else { String::new() })
    });
    ticks.first().map_or_else(|| "none".to_owned(), |first| format_time(*first)) + &runs.collect::<String>()
}

#[test]
fn every_expression_has_its_recorded_ticks() {
    let (mut zone, mut changes, mut wrong) = ("", Vec::new(), Vec::new());
    for line in include_str!("recorded_ticks.txt").lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        if let Some(heading) = line.strip_prefix("zone ") {
            let mut words = heading.split(' ');
            zone = words.next().unwrap();
            changes = words.map(|time| time.parse::<Timestamp>().unwrap().as_millisecond().cast_unsigned()).collect();
            continue;
        }
        let expression = line.split(" | ").next().unwrap();
        let ticks = match Schedule::cron(expression, Some(zone), None) {
            Ok(schedule) => changes.iter().map(|change| ticks_around(&schedule, *change)).collect(),
            Err(_) => vec!["invalid".to_owned()],
        };
        let found = format!("{expression} | {}", ticks.join(" | "));
        if found != line {
            wrong.push(format!("in {zone}:\n-{line}\n+{found}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
