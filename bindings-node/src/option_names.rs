//! The core calls the options by its own names, of which some are written otherwise in JavaScript: `max_hold` is `maxHold`.

/// Those that have several words.
const OPTIONS: [&str; 17] = [
    "server_timeout",
    "exact_keys",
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
];

/// A text of the core, with the names that its reader knows. What is in quotes is the caller's own, and a path may contain such a name:
/// both stay as they are.
pub fn in_our_words(text: &str) -> String {
    let (mut shown, mut quoted, mut before) = (String::with_capacity(text.len()), false, ' ');
    for part in text.split_inclusive(|c: char| !c.is_alphanumeric() && c != '_') {
        let end = part.chars().next_back().filter(|c| !c.is_alphanumeric() && *c != '_');
        let word = &part[..part.len() - end.map_or(0, char::len_utf8)];
        let in_a_path = "/.-".contains(before) || end.is_some_and(|end| "/.-".contains(end));
        if quoted || in_a_path || !OPTIONS.contains(&word) {
            shown.push_str(word);
        } else {
            let (first, rest) = word.split_once('_').unwrap_or((word, ""));
            shown.push_str(first);
            rest.split('_').for_each(|word| shown.extend([&word[..1].to_uppercase(), &word[1..]]));
        }
        shown.extend(end);
        quoted ^= end == Some('"') && !(quoted && word.is_empty() && before == '\\');
        before = end.unwrap_or(' ');
    }
    shown
}
