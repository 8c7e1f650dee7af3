//! The testbed commands that read or change a lock, on Redis. `tests/testbed/store_steps.py` has them for the other backends.

use serde_json::Value;

/// One such command, as a Redis command and the meaning of its reply.
pub struct LockStep {
    /// The Redis command.
    pub command: Vec<String>,
    /// Converts its reply to the testbed's answer.
    pub answer: fn(Value) -> String,
}

impl LockStep {
    /// `args` are the words after the server's number. Returns `None` for any other command.
    pub fn parse(operation: &str, args: &[&str]) -> Option<LockStep> {
        let (key, args) = args.split_first()?;
        let [queue, label, fence] = ["queue", "label", "fence"].map(|suffix| format!("{key}:{suffix}"));
        let json = |reply: Value| reply.to_string();
        let nothing = |_| String::new();
        let (command, answer): (&[&str], fn(Value) -> String) = match (operation, args) {
            ("is-held", []) => (&["EXISTS", key], |count| (count == 1).to_string()),
            ("remaining", []) => (&["PTTL", key], |ms| if ms == -2 { "0".to_owned() } else { ms.to_string() }),
            ("waiters", []) => (&["ZCARD", &queue], json),
            ("token", []) => (&["GET", key], json),
            ("label", []) => (&["GET", &label], json),
            ("stored-fence", []) => (&["GET", &fence], |digits| digits.as_str().unwrap_or("null").to_owned()),
            ("delete", []) => (&["DEL", key], |count| (count == 1).to_string()),
            ("purge", []) => (&["DEL", key, &fence], |count| (count == 2).to_string()),
            ("set-holder", [token, ms]) => (&["SET", key, token, "PX", ms], nothing),
            ("set-fence", [digits]) => (&["SET", &fence, digits], nothing),
            _ => return None,
        };
        Some(LockStep { command: command.iter().map(|word| word.to_string()).collect(), answer })
    }
}
