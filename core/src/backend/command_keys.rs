//! Which keys a command of the caller's transaction names.

/// Returns the keys that a read-only command names. A command that is not listed here reads its first argument, as most do.
///
/// The server is not asked, because COMMAND GETKEYS needs a permission of its own.
pub(crate) fn keys_read(words: &[Vec<u8>]) -> &[Vec<u8>] {
    let Some((name, args)) = words.split_first() else { return &[] };
    match &*String::from_utf8_lossy(name).to_ascii_uppercase() {
        "MGET" | "EXISTS" | "TOUCH" | "SDIFF" | "SINTER" | "SUNION" | "PFCOUNT" => args,
        "LCS" => range(args, 0, 2),
        "JSON.MGET" => range(args, 0, args.len().saturating_sub(1)),
        "OBJECT" | "MEMORY" | "XINFO" | "JSON.DEBUG" => range(args, 1, 1),
        "SINTERCARD" | "ZDIFF" | "ZINTER" | "ZINTERCARD" | "ZUNION" => after_count(args, 0),
        "EVAL_RO" | "EVALSHA_RO" | "FCALL_RO" => after_count(args, 1),
        "XREAD" => match args.iter().position(|word| word.eq_ignore_ascii_case(b"STREAMS")) {
            Some(at) => range(args, at + 1, (args.len() - at - 1) / 2),
            None => &[],
        },
        "ACL" | "CLUSTER" | "COMMAND" | "CONFIG" | "DBSIZE" | "ECHO" | "FUNCTION" | "INFO" | "KEYS" | "LATENCY"
        | "LOLWUT" | "MODULE" | "PING" | "PUBSUB" | "SCAN" | "SCRIPT" | "SLOWLOG" | "TS.MGET" | "TS.MRANGE"
        | "TS.MREVRANGE" | "TS.QUERYINDEX" => &[],
        search if search.starts_with("FT.") => &[],
        _ => range(args, 0, 1),
    }
}

/// Like [`keys_read`], for a command that may write.
pub(crate) fn keys_named(words: &[Vec<u8>]) -> Vec<&Vec<u8>> {
    let Some((name, args)) = words.split_first() else { return Vec::new() };
    let keys = match &*String::from_utf8_lossy(name).to_ascii_uppercase() {
        "MSET" | "MSETNX" => return args.iter().step_by(2).collect(),
        "ZDIFFSTORE" | "ZINTERSTORE" | "ZUNIONSTORE" => {
            return args.iter().take(1).chain(after_count(args, 1)).collect();
        }
        "DEL" | "UNLINK" | "SDIFFSTORE" | "SINTERSTORE" | "SUNIONSTORE" | "PFMERGE" => args,
        "COPY" | "RENAME" | "RENAMENX" | "SMOVE" | "LMOVE" | "BLMOVE" | "RPOPLPUSH" | "BRPOPLPUSH" | "ZRANGESTORE"
        | "GEOSEARCHSTORE" => range(args, 0, 2),
        "BITOP" => range(args, 1, usize::MAX),
        "XGROUP" => range(args, 1, 1),
        "LMPOP" | "ZMPOP" => after_count(args, 0),
        "EVAL" | "EVALSHA" | "FCALL" => after_count(args, 1),
        "PUBLISH" | "SPUBLISH" => &[],
        _ => keys_read(words),
    };
    keys.iter().collect()
}

fn range(args: &[Vec<u8>], from: usize, count: usize) -> &[Vec<u8>] {
    let rest = args.get(from..).unwrap_or_default();
    &rest[..count.min(rest.len())]
}

/// The keys that follow their number, which is the argument `at`.
fn after_count(args: &[Vec<u8>], at: usize) -> &[Vec<u8>] {
    let count = args.get(at).and_then(|count| str::from_utf8(count).ok()?.parse().ok());
    range(args, at + 1, count.unwrap_or(0))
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

    #[test]
    fn the_keys_of_a_write_are_found() {
        for (command, keys) in [
            ("set a 1", "a"),
            ("MSET a 1 b 2", "a b"),
            ("DEL a b", "a b"),
            ("LMOVE a b LEFT RIGHT", "a b"),
            ("ZUNIONSTORE a 2 b c WEIGHTS 1 2", "a b c"),
            ("BITOP AND a b", "a b"),
            ("EVAL script 2 a b argument", "a b"),
            ("PUBLISH channel text", ""),
        ] {
            let words: Vec<_> = command.split(' ').map(Vec::from).collect();
            let found: Vec<_> = keys_named(&words).into_iter().cloned().collect();
            assert_eq!(found.join(&b' '), keys.as_bytes(), "{command}");
        }
    }
}
