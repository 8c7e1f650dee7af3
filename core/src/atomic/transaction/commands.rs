//! Which of the caller's commands a transaction accepts.

use crate::backend::atomic::Command;
use crate::error::{Error, Result};
use crate::limits::{MAX_ARGUMENTS, check_count, check_value_length};

/// Copies a command, unless it is empty, too long, or would end the transaction or change the connection's state.
pub(super) fn to_command(words: &[&[u8]]) -> Result<Command> {
    check_count("command", words.len(), MAX_ARGUMENTS)?;
    words.iter().try_for_each(|word| check_value_length("command", word.len()))?;
    let name = String::from_utf8_lossy(words.first().copied().unwrap_or_default()).to_ascii_uppercase();
    match &*name {
        "" => Err(Error::invalid("command", "[]", "must not be empty")),
        "AUTH" | "CLIENT" | "DISCARD" | "EXEC" | "HELLO" | "MONITOR" | "MULTI" | "PSUBSCRIBE" | "PSYNC"
        | "PUNSUBSCRIBE" | "QUIT" | "READONLY" | "READWRITE" | "RESET" | "SELECT" | "SSUBSCRIBE" | "SUBSCRIBE"
        | "SYNC" | "UNSUBSCRIBE" | "UNWATCH" | "WATCH" => {
            let reason =
                "is not allowed in a transaction: it would end the transaction or change the connection's state";
            Err(Error::invalid("command", name, reason))
        }
        _ => Ok(words.iter().map(|word| word.to_vec()).collect()),
    }
}
