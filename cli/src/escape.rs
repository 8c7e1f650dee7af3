//! Escapes all output, so that names, labels and arguments cannot drive the terminal, forge a line or reorder one.

use serde_json::Value;

/// Escapes one line of text in the notation of Rust, which the core's messages use for names.
pub(crate) fn text(text: &str) -> String {
    escape(text, |c| c.escape_default().to_string())
}

/// Formats `value` as one line of JSON, which decodes to the original strings.
pub(crate) fn json(value: &Value) -> String {
    escape(&value.to_string(), |c| format!("\\u{:04x}", u32::from(c)))
}

/// Escapes the label values of a page of metrics. Prometheus has no notation for these characters, so the backslash is escaped too.
pub(crate) fn prometheus(page: &str) -> String {
    let lines = page.trim_end().split('\n').map(|line| escape(line, |c| format!("\\{}", c.escape_default())));
    lines.collect::<Vec<_>>().join("\n")
}

fn escape(text: &str, notation: fn(char) -> String) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        let sets_direction =
            matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
        let is_invisible_separator = matches!(c, '\u{200b}' | '\u{2028}' | '\u{2029}' | '\u{2060}' | '\u{feff}');
        if c.is_control() || sets_direction || is_invisible_separator {
            escaped.push_str(&notation(c));
        } else {
            escaped.push(c);
        }
    }
    escaped
}
