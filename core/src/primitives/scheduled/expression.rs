//! Parses the fields of a cron expression. croner does the work; this adds what other schedulers accept, and errors that name the field.

use croner::Cron;
use croner::parser::{CronParser, FixedTimeRule, Year};

struct Field {
    name: &'static str,
    first: u8,
    last: u8,
    /// The names of the values, from `first` on.
    words: &'static [&'static str],
    expected: &'static str,
}

const MONTHS: &[&str] = &[
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];
const WEEKDAYS: &[&str] = &["sunday", "monday", "tuesday", "wednesday", "thursday", "friday", "saturday"];
const FIELDS: [Field; 6] = [
    Field { name: "second", first: 0, last: 59, words: &[], expected: "0-59" },
    Field { name: "minute", first: 0, last: 59, words: &[], expected: "0-59" },
    Field { name: "hour", first: 0, last: 23, words: &[], expected: "0-23" },
    Field { name: "day", first: 1, last: 31, words: &[], expected: "1-31 or L" },
    Field { name: "month", first: 1, last: 12, words: MONTHS, expected: "1-12 or a name such as jan" },
    Field { name: "weekday", first: 0, last: 6, words: WEEKDAYS, expected: "0-7 or a name such as mon" },
];

/// Parses a lowercase expression whose fields are separated by single spaces. The error is the reason why it is invalid.
pub(super) fn parse(expression: &str, rule: FixedTimeRule) -> Result<Cron, String> {
    let parser = CronParser::builder().year(Year::Disallowed).sloppy_ranges(true).fixed_time_rule(rule).build();
    if expression.starts_with('@') {
        let reason =
            "must be @hourly, @daily, @midnight, @weekly, @monthly, @yearly, @annually, or @every and a period";
        return parser.parse(&expression.replace("@midnight", "@daily")).map_err(|_| reason.to_owned());
    }
    let written: Vec<_> = expression.split(' ').collect();
    if !matches!(written.len(), 5 | 6) {
        return Err("must have 5 fields (minute, hour, day, month, weekday), or 6 with the second first".to_owned());
    }
    let fields = &FIELDS[FIELDS.len() - written.len()..];
    let rewritten: Vec<_> = fields.iter().zip(&written).map(|(field, text)| field.rewrite(text)).collect();
    parser.parse(&rewritten.join(" ")).map_err(|error| {
        let is_invalid = |index: &usize| {
            let mut alone = vec!["*"; written.len()];
            alone[*index] = &rewritten[*index];
            parser.parse(&alone.join(" ")).is_err()
        };
        let Some(index) = (0..written.len()).find(is_invalid) else { return crate::error::excerpt(error).to_string() };
        let (Field { name, expected, .. }, text) = (&fields[index], crate::backend::keys::truncate(written[index]));
        format!("the {name} field {text:?} is invalid: use {expected}, or *, lists, ranges and steps above 0")
    })
}

/// Whether the expression has seven days in a row and one weekday. That looks like "the first Monday", but matches on eight days or more.
pub(super) fn looks_like_nth_weekday(Cron { pattern }: &Cron) -> bool {
    let days = pattern.days.values();
    matches!(days[..], [first, _, _, _, _, _, last] if last - first == 6)
        && pattern.days_of_week.values().len() == 1
        && !pattern.matches_dom_and_dow()
}

/// Whether the expression ticks at the same times in every zone. All zones differ from UTC by a multiple of 15 minutes.
pub(super) fn is_same_in_every_zone(Cron { pattern }: &Cron) -> bool {
    let minutes = pattern.minutes.values();
    let fields = [(&pattern.hours, 24), (&pattern.days, 31), (&pattern.months, 12), (&pattern.days_of_week, 7)];
    fields.iter().all(|(field, count)| field.values().len() >= *count)
        && minutes.iter().all(|minute| minutes.contains(&((minute + 15) % 60)))
}

impl Field {
    /// Returns the field in the syntax that croner reads.
    fn rewrite(&self, text: &str) -> String {
        // NestJS writes every hour like this. As a list of fixed times, it would not tick in a repeated hour.
        if self.name == "hour" && matches!(text, "0-23" | "0-23/1") {
            return "*".to_owned();
        }
        let text = self.shorten_names(text);
        let (and, list) = text.split_at(usize::from(text.starts_with('+')));
        let rewrite = |item| self.expand_wrapping_range(item).or_else(|| self.end_weekday_step(item));
        let items = list.split(',').map(|item| rewrite(item).unwrap_or_else(|| item.to_owned()));
        format!("{and}{}", items.collect::<Vec<_>>().join(","))
    }

    /// Cuts `sunday` and `thurs` to three letters.
    fn shorten_names(&self, text: &str) -> String {
        let shorten = |part: &str| {
            let word = part.trim_end_matches(|c: char| !c.is_ascii_alphabetic());
            let is_name = word.len() > 3 && self.words.iter().any(|name| name.starts_with(word));
            if is_name { [&word[..3], &part[word.len()..]].concat() } else { part.to_owned() }
        };
        text.split_inclusive(|c: char| !c.is_ascii_alphabetic()).map(shorten).collect()
    }

    /// Lists the values of a range such as `22-6` or `fri-mon/2`. Returns `None` for anything else.
    fn expand_wrapping_range(&self, item: &str) -> Option<String> {
        let (range, step) = item.split_once('/').unwrap_or((item, "1"));
        let (start, end) = range.split_once('-')?;
        let (start, end, step) = (self.value(start)?, self.value(end)?, step.parse().ok().filter(|step| *step > 0)?);
        // Weekday 7 is Sunday, so a range from it continues on Monday.
        let (is_sunday, last) = (self.name == "weekday" && start == 7, self.last);
        if start <= end || end < self.first || (start > last && !is_sunday) {
            return None;
        }
        let values = (start..=last).chain(self.first..=end).step_by(step);
        // Each value keeps the step, because a step makes the field an interval for daylight saving time.
        Some(values.map(|value| format!("{value}-{value}/{step}")).collect::<Vec<_>>().join(","))
    }

    /// Writes a weekday's `1/2` as `1-7/2`, because most schedulers run such a step up to Sunday, and croner only up to Saturday.
    /// Returns `None` for anything else. That includes croner's own `1/2L`, whose stored schedules must keep their ticks.
    fn end_weekday_step(&self, item: &str) -> Option<String> {
        let (start, step) = item.split_once('/').filter(|_| self.name == "weekday")?;
        let start = self.value(start)?;
        (step.contains('#') || !step.ends_with('l')).then(|| format!("{start}-7/{step}"))
    }

    fn value(&self, text: &str) -> Option<u8> {
        let named = self.words.iter().zip(self.first..).find(|(name, _)| name[..3] == *text);
        named.map(|(_, value)| value).or_else(|| text.parse().ok())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(expression: &str) -> [Vec<u16>; 6] {
        let pattern = parse(expression, FixedTimeRule::NoWildcard).expect(expression).pattern;
        [pattern.seconds, pattern.minutes, pattern.hours, pattern.days, pattern.months, pattern.days_of_week]
            .map(|field| field.values())
    }

    #[test]
    fn long_names_weekday_steps_and_wrapping_ranges_mean_the_same_as_their_plain_forms() {
        let table = [
            ("0 3 * * sunday", "0 3 * * 0"),
            ("0 3 * * monday-friday", "0 3 * * 1-5"),
            ("0 3 * * tues,thurs", "0 3 * * 2,4"),
            ("0 3 1 january,april,july,sept *", "0 3 1 1,4,7,9 *"),
            ("0 3 * * fri-mon", "0 3 * * 5,6,0,1"),
            ("0 3 * * friday-sunday", "0 3 * * 5-7"),
            ("0 3 * * 7-2", "0 3 * * 0-2"),
            ("0 3 * * sat-tue/2", "0 3 * * 6,1"),
            ("0 3 * * 1/1", "0 3 * * 0-6"),
            ("0 3 * * monday/2", "0 3 * * 1,3,5,0"),
            ("0 3 * * sun/4,sat/1", "0 3 * * 0,4,6"),
            ("0 3 1-7 * +saturday-monday", "0 3 1-7 * +6,0,1"),
            ("0 22-6 * * *", "0 22,23,0-6 * * *"),
            ("0 12,21-4/2 * * *", "0 12,21,23,1,3 * * *"),
            ("58-1 55-5/5 0 30-2 november-feb *", "58,59,0,1 55,0,5 0 30,31,1,2 11,12,1,2 *"),
        ];
        for (written, plain) in table {
            assert_eq!(values(written), values(plain), "{written}");
        }
    }

    #[test]
    fn an_error_names_the_field() {
        let table = [
            ("60 * * * * *", "second field \"60\""),
            ("*/0 * * * *", "minute field \"*/0\""),
            ("é * * * *", "minute field \"é\""),
            ("0 24-6 * * *", "hour field \"24-6\""),
            ("0 22-6/0 * * *", "hour field \"22-6/0\""),
            ("0 3 5-0 * *", "day field \"5-0\""),
            ("0 3 * monday *", "month field \"monday\""),
            ("0 3 * * sundae", "weekday field \"sundae\""),
            ("0 3 * * 8-1", "weekday field \"8-1\""),
        ];
        for (expression, expected) in table {
            let reason = parse(expression, FixedTimeRule::All).unwrap_err();
            assert!(reason.contains(expected), "{expression}: {reason}");
        }
    }

    #[test]
    fn only_seven_days_in_a_row_with_one_weekday_look_like_an_nth_weekday() {
        let check = |expression| looks_like_nth_weekday(&parse(expression, FixedTimeRule::All).unwrap());
        for expression in ["0 3 1-7 * mon", "0 3 8-14 * 7", "0 3 25-31 * friday"] {
            assert!(check(expression), "{expression}");
        }
        for expression in ["0 3 1-7 * +mon", "0 3 1-7 * *", "0 3 * * mon#1", "0 3 1,15 * mon", "0 3 */5 * mon"] {
            assert!(!check(expression), "{expression}");
        }
    }
}
