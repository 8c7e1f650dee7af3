//! Rewrites option names in the core's messages to their spelling in JavaScript and Java: `max_hold` becomes `maxHold`.

/// The options whose names have more than one word.
const OPTIONS: [&str; 20] = [
    "server_timeout",
    "exact_keys",
    "idle_timeout",
    "older_than",
    "claim_window",
    "max_ttl",
    "keep_fence",
    "restart_guard",
    "confirm_replicas",
    "ca_file",
    "client_cert",
    "client_key",
    "tls_verify",
    "password_file",
    "max_hold",
    "max_attempts",
    "lock_delay",
    "retry_after",
    "at_least_for",
    "release_after_claim",
];

/// Converts the option names in `text` to camel case. Quoted text is the caller's own, and a path may contain such a name, so both stay
/// unchanged.
pub fn camel_case_options(text: &str) -> String {
    let (mut result, mut quoted, mut previous) = (String::with_capacity(text.len()), false, ' ');
    for part in text.split_inclusive(|c: char| !c.is_alphanumeric() && c != '_') {
        let end = part.chars().next_back().filter(|c| !c.is_alphanumeric() && *c != '_');
        let word = &part[..part.len() - end.map_or(0, char::len_utf8)];
        let in_a_path = "/.-".contains(previous) || end.is_some_and(|end| "/.-".contains(end));
        if quoted || in_a_path || !OPTIONS.contains(&word) {
            result.push_str(word);
        } else {
            let (first, rest) = word.split_once('_').unwrap_or((word, ""));
            result.push_str(first);
            rest.split('_').for_each(|word| result.extend([&word[..1].to_uppercase(), &word[1..]]));
        }
        result.extend(end);
        quoted ^= end == Some('"') && !(quoted && word.is_empty() && previous == '\\');
        previous = end.unwrap_or(' ');
    }
    result
}
