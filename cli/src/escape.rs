//! Escapes all output, so that names, labels and arguments cannot drive the terminal, forge a line or reorder one.

use quorlock::bridge::escape;
pub(crate) use quorlock::bridge::one_line as text;
use serde_json::Value;

/// Formats `value` as one line of JSON, which decodes to the original strings.
pub(crate) fn json(value: &Value) -> String {
    escape(&value.to_string(), |c| format!("\\u{:04x}", u32::from(c)))
}

/// Escapes the label values of a page of metrics. Prometheus has no notation for these characters, so the backslash is escaped too.
pub(crate) fn prometheus(page: &str) -> String {
    let lines = page.trim_end().split('\n').map(|line| escape(line, |c| format!("\\{}", c.escape_default())));
    lines.collect::<Vec<_>>().join("\n")
}
