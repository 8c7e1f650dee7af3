//! Formats [`Stats`] in the Prometheus text format.

use super::rate_limits::RateLimitStats;
use super::{Histogram, Stats, SuspiciousSkips};
use crate::error::{Error, Result};

/// The labels that the metrics themselves use.
const RESERVED_LABELS: [&str; 4] = ["le", "outcome", "reason", "server"];

impl Stats {
    /// Formats the metrics in the Prometheus text format. [`Client::prometheus`](crate::Client::prometheus) also includes rate limits.
    ///
    /// `labels` are added to each sample, for example to distinguish workers that share a port.
    ///
    /// # Errors
    /// - [`Invalid`](crate::ErrorKind::Invalid): a label name is malformed, repeated, or one of `le`, `outcome`,
    ///   `reason` and `server`.
    pub fn prometheus(&self, labels: &[(&str, &str)]) -> Result<String> {
        check_labels(labels)?;
        let mut page = Page { text: String::new(), labels };
        page.scalar("waiting", "gauge", "Acquires in progress.", self.waiting);
        page.scalar("holding", "gauge", "Leases held.", self.holding);
        page.scalar("attempts_total", "counter", "Attempts to acquire a lock.", self.attempts);
        let outcomes = [
            ("acquired", self.acquired),
            ("busy", self.busy),
            ("unavailable", self.unavailable),
            ("refused", self.refused),
            ("cancelled", self.cancelled),
        ];
        page.counters("acquires_total", "Completed acquires.", "outcome", outcomes);
        page.scalar("released_total", "counter", "Leases released.", self.released);
        let help = "Leases that were left to their TTL without a release.";
        page.scalar("abandoned_total", "counter", help, self.abandoned);
        let lost = &self.lost;
        let reasons =
            [("expired", lost.expired), ("taken", lost.taken), ("max_hold", lost.max_hold), ("closed", lost.closed)];
        page.counters("lost_total", "Leases lost.", "reason", reasons);
        page.histogram("wait_seconds", "How long acquires took.", &self.wait);
        page.histogram("hold_seconds", "How long leases were held.", &self.hold);
        let calls = self.servers.iter().map(|server| (server.address.as_str(), server.calls));
        page.counters("server_calls_total", "Calls to a server.", "server", calls);
        let failures = self.servers.iter().map(|server| (server.address.as_str(), server.failures));
        page.counters("server_failures_total", "Calls to a server that failed or timed out.", "server", failures);
        Ok(page.text)
    }
}

/// Implements [`Client::prometheus`](crate::Client::prometheus).
pub(crate) fn format(
    locks: &Stats,
    limits: &RateLimitStats,
    skips: &SuspiciousSkips,
    labels: &[(&str, &str)],
) -> Result<String> {
    let mut page = Page { text: locks.prometheus(labels)?, labels };
    let outcomes = [
        ("allowed", limits.allowed),
        ("denied", limits.denied),
        ("unavailable", limits.unavailable),
        ("refused", limits.refused),
        ("cancelled", limits.cancelled),
    ];
    page.counters("rate_limit_calls_total", "Completed calls for tokens.", "outcome", outcomes);
    page.scalar("rate_limit_waiting", "gauge", "Calls that are waiting for tokens.", limits.waiting);
    let waited = limits.waited.as_secs_f64();
    page.scalar("rate_limit_waited_seconds_total", "counter", "Time spent waiting for tokens.", waited);
    let reasons = [("far_from_tick", skips.far_from_tick.get()), ("other_schedule", skips.other_schedule.get())];
    page.counters("suspicious_skips_total", "Skipped calls of scheduled jobs that may be mistakes.", "reason", reasons);
    Ok(page.text)
}

fn check_labels(labels: &[(&str, &str)]) -> Result<()> {
    for (i, (name, _)) in labels.iter().enumerate() {
        let refuse = |reason| Err(Error::invalid("labels", format_args!("{name:?}"), reason));
        let is_word = name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
        if !is_word || !name.starts_with(|c: char| c.is_ascii_alphabetic()) {
            return refuse("a label name must be a letter followed by letters, digits or _");
        }
        if RESERVED_LABELS.contains(name) || labels[..i].iter().any(|(other, _)| other == name) {
            return refuse("this label name is already in use");
        }
    }
    Ok(())
}

/// A page of metrics. `labels` are added to every sample.
#[derive(Default)]
pub(crate) struct Page<'a> {
    pub text: String,
    labels: &'a [(&'a str, &'a str)],
}

impl Page<'_> {
    pub(crate) fn header(&mut self, name: &str, kind: &str, help: &str) {
        self.text += &format!("# HELP quorlock_{name} {help}\n# TYPE quorlock_{name} {kind}\n");
    }

    pub(crate) fn sample(&mut self, name: &str, own_labels: &[(&str, &str)], value: impl std::fmt::Display) {
        let escaped = |text: &str| text.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n");
        let labels: Vec<_> =
            self.labels.iter().chain(own_labels).map(|(name, text)| format!("{name}=\"{}\"", escaped(text))).collect();
        let labels = if labels.is_empty() { String::new() } else { format!("{{{}}}", labels.join(",")) };
        self.text += &format!("quorlock_{name}{labels} {value}\n");
    }

    fn scalar(&mut self, name: &str, kind: &str, help: &str, value: impl std::fmt::Display) {
        self.header(name, kind, help);
        self.sample(name, &[], value);
    }

    fn counters<'a>(&mut self, name: &str, help: &str, label: &str, samples: impl IntoIterator<Item = (&'a str, u64)>) {
        self.header(name, "counter", help);
        samples.into_iter().for_each(|(text, value)| self.sample(name, &[(label, text)], value));
    }

    fn histogram(&mut self, name: &str, help: &str, histogram: &Histogram) {
        self.header(name, "histogram", help);
        let seconds = |ms: u64| (ms as f64 / 1000.0).to_string();
        let mut cumulative = 0;
        let bounds = Histogram::BOUNDS_MS.into_iter().map(seconds).chain(["+Inf".into()]);
        for (bound, count) in bounds.zip(histogram.counts) {
            cumulative += count;
            self.sample(&format!("{name}_bucket"), &[("le", &bound)], cumulative);
        }
        self.sample(&format!("{name}_sum"), &[], seconds(histogram.sum_ms));
        self.sample(&format!("{name}_count"), &[], cumulative);
    }
}
