//! `status --summary`: one row for each lock, the busiest first.

use crate::{escape, show, time};
use quorlock::Status;
use std::cmp::Reverse;

/// A longer name shifts only its own row.
const MAX_COLUMN_WIDTH: usize = 40;

/// Returns the heading and the rows. Among locks with equally many waiters, the oldest comes first.
pub(crate) fn table(mut locks: Vec<(String, Status)>) -> Vec<String> {
    locks.sort_by_key(|(_, status)| (Reverse(status.waiters), status.since.is_none(), status.since));
    let mut rows = vec![["LOCK", "WAITERS", "AGE", "HOLDER"].map(str::to_owned)];
    rows.extend(locks.iter().map(|(name, status)| {
        let age = status.since.map_or("-".to_owned(), |since| time::seconds(since.elapsed().unwrap_or_default()));
        [escape::text(name), status.waiters.to_string(), age.replace(' ', ""), holders(status)]
    }));
    let [names, counts, ages] = [0, 1, 2].map(|column| {
        let widths = rows.iter().map(|row| row[column].chars().count());
        widths.max().unwrap_or(0).min(MAX_COLUMN_WIDTH)
    });
    rows.iter()
        .map(|[name, waiters, age, by]| format!("{name:names$}  {waiters:>counts$}  {age:>ages$}  {by}"))
        .collect()
}

fn holders(status: &Status) -> String {
    let mut all = status.lock.holder.iter().chain(&status.permits).chain(&status.rw);
    match (all.next(), all.count()) {
        (None, _) => "-".to_owned(),
        (Some(only), 0) => show::holder(only),
        (Some(first), others) => format!("{} and {others} more", show::holder(first)),
    }
}
