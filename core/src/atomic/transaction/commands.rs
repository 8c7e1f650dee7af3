//! Which of the caller's commands a transaction accepts, and which keys they read.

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

/// Returns the keys that a read-only command names. A command that is not listed here reads its first argument, as most do.
///
/// The server is not asked, because COMMAND GETKEYS needs a permission of its own.
pub(super) fn keys_read(words: &[Vec<u8>]) -> &[Vec<u8>] {
    let Some((name, args)) = words.split_first() else { return &[] };
    let range = |from: usize, count: usize| {
        let rest = args.get(from..).unwrap_or_default();
        &rest[..count.min(rest.len())]
    };
    let after_count = |at: usize| {
        let count = args.get(at).and_then(|count| str::from_utf8(count).ok()?.parse().ok());
        range(at + 1, count.unwrap_or(0))
    };
    match &*String::from_utf8_lossy(name).to_ascii_uppercase() {
        "MGET" | "EXISTS" | "TOUCH" | "SDIFF" | "SINTER" | "SUNION" | "PFCOUNT" => args,
        "LCS" => range(0, 2),
        "JSON.MGET" => range(0, args.len().saturating_sub(1)),
        "OBJECT" | "MEMORY" | "XINFO" | "JSON.DEBUG" => range(1, 1),
        "SINTERCARD" | "ZDIFF" | "ZINTER" | "ZINTERCARD" | "ZUNION" => after_count(0),
        "EVAL_RO" | "EVALSHA_RO" | "FCALL_RO" => after_count(1),
        "XREAD" => match args.iter().position(|word| word.eq_ignore_ascii_case(b"STREAMS")) {
            Some(at) => range(at + 1, (args.len() - at - 1) / 2),
            None => &[],
        },
        "ACL" | "CLUSTER" | "COMMAND" | "CONFIG" | "DBSIZE" | "ECHO" | "FUNCTION" | "INFO" | "KEYS" | "LATENCY"
        | "LOLWUT" | "MODULE" | "PING" | "PUBSUB" | "SCAN" | "SCRIPT" | "SLOWLOG" | "TS.MGET" | "TS.MRANGE"
        | "TS.MREVRANGE" | "TS.QUERYINDEX" => &[],
        search if search.starts_with("FT.") => &[],
        _ => range(0, 1),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_keys_of_a_command_are_found() {
        for (command, keys) in [
            ("hget a field", "a"),
            ("MGET a b c", "a b c"),
            ("LCS a b LEN", "a b"),
            ("OBJECT ENCODING a", "a"),
            ("ZUNION 2 a b WEIGHTS 1 2", "a b"),
            ("ZUNION 99 a", "a"),
            ("ZUNION many a", ""),
            ("EVAL_RO script 1 a argument", "a"),
            ("XREAD COUNT 1 streams a b 0 0", "a b"),
            ("JSON.MGET a b $", "a b"),
            ("SCAN 0", ""),
            ("TIME", ""),
        ] {
            let words: Vec<_> = command.split(' ').map(Vec::from).collect();
            assert_eq!(keys_read(&words).join(&b' '), keys.as_bytes(), "{command}");
        }
    }
}
