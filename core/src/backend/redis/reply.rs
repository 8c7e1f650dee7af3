//! What servers answer, and what their errors mean to a lock.

use crate::backend::redis::connection::proxy;
use crate::backend::redis::info::Run;
use crate::backend::redis::script;
use crate::error::backend::{BackendError, Redirect};
use redis::aio::MultiplexedConnection;
use redis::{RedisError, Value};

/// An answer. A script of ours gives one number, or numbers, texts and nils.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Reply {
    pub value: Value,
    /// The call was sent more than once, so it may have run more than once.
    pub resent: bool,
    /// Which start of which server has given it, if that was asked before.
    pub run: Option<Run>,
}

impl Reply {
    /// What is at this place of several; a lone value is at the first.
    fn at(&self, place: usize) -> Option<&Value> {
        match &self.value {
            Value::Array(items) => items.get(place),
            alone => Some(alone).filter(|_| place == 0),
        }
    }

    /// The first number: the result code of a script that has one. No script's, if there is none.
    pub(crate) fn code(&self) -> i64 {
        self.number(0).unwrap_or(i64::MIN)
    }

    /// The number at this place.
    pub(crate) fn number(&self, place: usize) -> Option<i64> {
        match self.at(place) {
            Some(Value::Int(number)) => Some(*number),
            _ => None,
        }
    }

    pub(crate) fn unsigned(&self, index: usize) -> Option<u64> {
        self.number(index)?.try_into().ok()
    }

    /// The text at this place; what is not UTF-8 in it is replaced.
    pub(crate) fn text(&self, place: usize) -> Option<String> {
        match self.at(place) {
            Some(Value::BulkString(bytes)) => Some(String::from_utf8_lossy(bytes).into_owned()),
            _ => None,
        }
    }
}

impl Redirect {
    /// Reads `SLOT HOST:PORT`, what is said behind MOVED or ASK.
    fn read(code: &str, said: &str) -> Option<Redirect> {
        let (slot, (host, port)) = said.split_once(' ').and_then(|(slot, at)| Some((slot, at.rsplit_once(':')?)))?;
        let once = match code {
            "MOVED" => false,
            "ASK" => true,
            _ => return None,
        };
        Some(Redirect { slot: slot.parse().ok()?, host: host.to_owned(), port: port.parse().ok()?, once })
    }
}

impl BackendError {
    /// Whether it comes from a replica: behind a name or an address that has moved, the primary is somewhere else.
    pub(crate) fn read_only(&self) -> bool {
        self.code == "READONLY"
    }

    /// Whether the server rejects commands or writes for the time being.
    pub(crate) fn is_temporary(&self) -> bool {
        ["LOADING", "READONLY", "CLUSTERDOWN", "MASTERDOWN", "TRYAGAIN", "BUSY", "NOREPLICAS", "MISCONF"]
            .contains(&&*self.code)
    }

    pub(crate) fn unexpected(reply: &Reply) -> BackendError {
        BackendError::outcome_unknown(format!("unexpected reply {:?}", reply.value))
    }
}

/// A reply, read.
pub(crate) enum Answer {
    Value(Value),
    /// It does not have the script that was named by its hash; or (true) it takes none by its hash.
    NoScript(bool),
    Failed(BackendError),
    Broken,
}

pub(crate) fn read(answer: Result<Value, RedisError>) -> Answer {
    let error = match answer {
        Ok(Value::ServerError(e)) => RedisError::from(e),
        Ok(value) => return Answer::Value(value),
        Err(e) => e,
    };
    match error.code() {
        Some(code) if lacks_script(code, error.detail().unwrap_or_default()) => Answer::NoScript(code != "NOSCRIPT"),
        Some(_) => Answer::Failed(classify(&error)),
        None => Answer::Broken,
    }
}

/// Whether the whole script may help, where its hash did not.
fn lacks_script(code: &str, detail: &str) -> bool {
    let detail = detail.to_ascii_lowercase();
    match code {
        // A script of the caller's may end with an error of that name, too.
        "NOSCRIPT" => detail.starts_with("no matching script"),
        "ERR" => ["unknown command 'evalsha'", "unknown command `evalsha`"].iter().any(|own| detail.starts_with(own)),
        _ => false,
    }
}

/// Whether the server has as many clients as it takes.
pub(crate) fn full(e: &RedisError) -> bool {
    e.detail().is_some_and(|detail| detail.contains("max number of clients"))
}

/// What our scripts say of a key that holds something else: NOTALOCK, NOTAHASH, …
const WRONG_TYPE: &str = "NOTA";

/// Whether it is an error that a script of ours has made, whose text ends in a key.
fn ours(code: &str) -> bool {
    code.starts_with(WRONG_TYPE) || matches!(code, "MISSING" | "NOINTEGER" | "TOOLARGE" | "FENCEEXHAUSTED")
}

/// Why a list of URLs does not lead to a cluster: all votes would come from one server.
pub(crate) const NODES: &str = "a list of URLs means a quorum of independent servers; for a Redis Cluster, write its nodes in one URL, redis://a,b,c";

/// What to do about keys that a cluster has in several slots.
pub(crate) const ACROSS_SLOTS: &str = "CROSSSLOT: the keys of one call must be in the same Redis Cluster slot: give them a common hash tag, as in {42}:a and {42}:b";

/// Whether no retry mends an error with this code.
pub(crate) fn refuses(code: &str) -> bool {
    let given = ["WRONGPASS", "NOAUTH", "NOPERM", "DENIED", "WRONGTYPE", "MOVED", "ASK", "CROSSSLOT"];
    ours(code) || given.contains(&code)
}

/// What a script has met, out of the words that servers before Redis 7 put around it: `Error running script (call to f_…):
/// @user_script:9: @user_script: 9: -OOM command not allowed`. Its code, if it has one, and its text.
fn met_by_script(detail: &str) -> Option<(&str, &str)> {
    let (_, mut met) = detail.strip_prefix("Error running script (call to ")?.split_once("): ")?;
    while let Some((_line, rest)) = met.strip_prefix("@user_script:").and_then(|place| place.split_once(": ")) {
        met = rest;
    }
    let met = met.strip_prefix('-').unwrap_or(met);
    let code = |word: &str| word.len() > 2 && word.bytes().all(|byte| byte.is_ascii_uppercase());
    Some(met.split_once(' ').filter(|(word, _)| code(word)).unwrap_or(("ERR", met)))
}

/// The command that a script of ours was to run, out of the place that its error names.
fn called(said: &str) -> Option<&'static str> {
    let sha = said.split(|c: char| !c.is_ascii_alphanumeric()).find(|word| word.len() == 40)?;
    let line = said.split("@user_script:").nth(1)?.split(|c: char| !c.is_ascii_digit()).next()?;
    script::called_in(sha, line.parse().ok()?)
}

/// Returns a reply that is a UTF-8 string.
pub(crate) fn text(value: &Value) -> Option<String> {
    match value {
        Value::BulkString(bytes) => String::from_utf8(bytes.clone()).ok(),
        Value::SimpleString(text) | Value::VerbatimString { text, .. } => Some(text.clone()),
        _ => None,
    }
}

/// The answer to a command that nobody limits or sends again.
pub(crate) async fn answer(mut connection: MultiplexedConnection, command: &redis::Cmd) -> Result<Value, BackendError> {
    match connection.send_packed_command(command).await {
        Ok(Value::ServerError(error)) => Err(classify(&RedisError::from(error))),
        Ok(value) => Ok(value),
        Err(error) => Err(classify(&error)),
    }
}

/// An error in words. The server's own text says most; secrets are in none of them.
pub(crate) fn classify(e: &RedisError) -> BackendError {
    let said = e.detail().unwrap_or_default();
    let met = met_by_script(said).filter(|_| e.code() == Some("ERR"));
    let (code, mut detail) = met.map_or((e.code(), said), |(code, text)| (Some(code), text));
    let mut script_aborted = met.is_some();
    // What our scripts say ends in a key, which may have anything in it.
    if !code.is_some_and(ours) {
        // So Redis 8 and Valkey 9 begin what they do not let a script do.
        detail = detail.strip_prefix("ACL failure in script: ").unwrap_or(detail);
        script_aborted |= detail.contains(" script: ") && !detail.starts_with("Error compiling script");
        // A script's error ends in where it happened, which helps nobody.
        detail = detail.split(" script: ").next().unwrap_or_default().trim();
        // An unknown command comes with its arguments: a password (HELLO, AUTH) or an owner token.
        detail = detail.split(", with args beginning with").next().unwrap_or_default();
    }
    if let Some(code) = code.filter(|code| !script_aborted && proxy::is_transport_failure(code, detail)) {
        return BackendError::outcome_unknown(format!("a proxy reports \"{code} {detail}\""));
    }
    let cause = match (code, detail.split_once(' ')) {
        (Some(code), Some((kind, key))) if code.starts_with(WRONG_TYPE) => {
            format!("key {key:?} holds a {kind}, not a {}", code[WRONG_TYPE.len()..].to_ascii_lowercase())
        }
        (Some("MISSING"), _) => format!("key {detail:?} does not exist"),
        (Some("NOINTEGER"), _) => format!("key {detail:?} does not hold a 64-bit integer"),
        (Some("TOOLARGE"), _) => format!("key {detail:?} would exceed 64 bits"),
        (Some("FENCEEXHAUSTED"), _) => format!("fence exhausted: key {detail:?} has reached 2^53 - 1"),
        (Some("MOVED" | "ASK"), _) => {
            // Whoever can follow it does.
            format!("cluster redirect ({} {detail}): {NODES}", code.unwrap_or_default())
        }
        (Some("CROSSSLOT"), _) => ACROSS_SLOTS.to_owned(),
        (Some("READONLY"), _) => "READONLY: the server is a replica; connect to the primary".to_owned(),
        (Some("WRONGPASS"), _) => "wrong user or password".to_owned(),
        (Some("NOAUTH"), _) => "a password is needed".to_owned(),
        (Some("DENIED"), _) if detail.contains("protected mode") => {
            "protected mode: the server has no password and accepts only local connections".to_owned()
        }
        (Some("ERR"), _) if detail.is_empty() => "error".to_owned(),
        // A command that was taken from the server, or from the user.
        (Some("ERR"), _) if script_aborted && detail.contains("ommand") => match called(said) {
            Some(command) => format!("{detail}: {command}"),
            None => detail.to_owned(),
        },
        (Some("ERR"), _) => detail.to_owned(),
        (Some(code), _) => format!("{code} {detail}").trim_end().to_owned(),
        (None, _) => e.to_string(),
    };
    // A script's ACL failure, and a server that cannot run scripts, come under a general code.
    let impossible = cause.contains("can't run this command")
        || cause.contains("ACL failure")
        || cause.contains("No permissions")
        || cause.contains("has no permissions")
        || cause.contains("unknown command")
        || cause.contains("unsupported command")
        || cause.contains("command called from");
    // Only an error that is known to come from Redis, or from a script of ours, proves that the command was not run.
    let maybe_applied = code.is_some_and(|code| {
        let is_known = proxy::is_rejection(code) || ours(code) || (code == "ERR" && proxy::is_rejected_request(detail));
        // Redis 6.2 puts the place before an error that a script has caught and returned.
        !(is_known || impossible || script_aborted || code == "@user_script:")
    });
    let code = code.unwrap_or_default().to_owned();
    let redirect = Redirect::read(&code, detail).map(Box::new);
    BackendError { cause, permanent: refuses(&code) || impossible, maybe_applied, code, script_aborted, redirect }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backend::redis::script::Script;

    #[test]
    fn a_reply_has_numbers_texts_and_nils() {
        let items = vec![Value::Int(7), Value::BulkString(b"f\xffx".to_vec()), Value::Nil];
        let Answer::Value(value) = read(Ok(Value::Array(items))) else { panic!("not read") };
        let reply = Reply { value, resent: false, run: None };
        assert_eq!((reply.code(), reply.number(0), reply.text(0)), (7, Some(7), None));
        assert_eq!((reply.number(1), reply.text(1)), (None, Some("f\u{fffd}x".to_owned())));
        assert_eq!((reply.number(2), reply.text(2)), (None, None));
        assert_eq!((reply.number(3), reply.text(3)), (None, None));
    }

    #[test]
    fn a_reply_without_a_number_has_no_code_of_a_script() {
        for value in
            [Value::Array(vec![]), Value::Array(vec![Value::Nil]), Value::Nil, Value::BulkString(b"1".to_vec())]
        {
            assert!(![1, 0, -1].contains(&Reply { value, resent: false, run: None }.code()));
        }
        assert_eq!(Reply { value: Value::Int(7), resent: false, run: None }.code(), 7, "a lone number");
    }

    /// What a lock makes of an error reply.
    fn meaning(reply: &str) -> BackendError {
        let reply = redis::parse_redis_value(format!("-{reply}\r\n").as_bytes());
        let Answer::Failed(failure) = read(reply) else { panic!("not an error") };
        failure
    }

    #[test]
    fn what_a_script_met_is_the_same_in_the_words_of_every_version() {
        let on_6 = "ERR Error running script (call to f_7e9b8ad6b61c6535af081c302994afd5e504edd7): @user_script:1: ";
        let on_7 = " script: 7e9b8ad6b61c6535af081c302994afd5e504edd7, on @user_script:1.";
        for (code, text) in [
            ("OOM", "command not allowed when used memory > 'maxmemory'."),
            ("NOREPLICAS", "Not enough good replicas to write."),
            ("READONLY", "You can't write against a read only replica."),
        ] {
            let old = meaning(&format!("{on_6}@user_script: 1: -{code} {text}"));
            assert_eq!(old, meaning(&format!("{code} {text}{on_7}")));
            assert_eq!((&*old.code, old.permanent, old.script_aborted), (code, false, true));
            let told = match code {
                "READONLY" => "READONLY: the server is a replica; connect to the primary".to_owned(),
                _ => format!("{code} {text}"),
            };
            assert_eq!(old.cause, told);
        }
        let wrong_type = "WRONGTYPE Operation against a key holding the wrong kind of value";
        assert_eq!(meaning(&format!("{on_6}{wrong_type}")), meaning(&format!("{wrong_type}{on_7}")));
        let forbidden = "The user executing the script can't run this command or subcommand";
        let old = meaning(&format!("{on_6}@user_script: 1: {forbidden}"));
        assert_eq!(old, meaning(&format!("ERR {forbidden}{on_7}")));
        assert!(old.permanent && old.cause == forbidden, "{old:?}");
        let own = "user_script:1: attempt to index local 'a' (a nil value)";
        assert_eq!(meaning(&format!("{on_6}{own}")), meaning(&format!("ERR {own}{on_7}")));
    }

    #[test]
    fn only_a_known_rejection_proves_that_a_command_was_not_run() {
        for reply in [
            "upstream failure",
            "upstream protocol error",
            "no upstream host",
            "ERR Connection timed out",
            "ERR Connection reset by peer",
            "ERR handle response, backend conn reset",
        ] {
            let failure = meaning(reply);
            assert!(failure.maybe_applied && !failure.permanent && failure.code.is_empty(), "{failure:?}");
            assert!(failure.cause.contains(reply), "{failure:?}");
        }
        for reply in ["ERR request failed", "SHARDDOWN try later"] {
            assert!(meaning(reply).maybe_applied, "{reply}");
        }
        for reply in [
            "LOADING Redis is loading the dataset in memory",
            "BUSY Redis is busy running a script.",
            "ERR syntax error",
            "ERR unknown command 'PROXY'",
            "NOTALOCK hash upstream",
            "unsupported command 'EVAL'",
        ] {
            assert!(!meaning(reply).maybe_applied, "{reply}");
        }
    }

    #[test]
    fn a_server_without_evalsha_is_given_the_whole_script() {
        for reply in [
            "NOSCRIPT No matching script. Please use EVAL.",
            "ERR unknown command `EVALSHA`, with args beginning with: `7e9b`, `1`, `k`, ",
            "ERR unknown command 'EVALSHA', with args beginning with: '7e9b' '1' 'k' ",
        ] {
            let reply = redis::parse_redis_value(format!("-{reply}\r\n").as_bytes());
            assert!(matches!(read(reply), Answer::NoScript(_)));
        }
        for no_retry_helps in [
            "ERR unknown command 'EVAL', with args beginning with: 'EVALSHA' ",
            "NOPERM this user has no permissions to run the 'evalsha' command",
        ] {
            assert!(meaning(no_retry_helps).permanent);
        }
    }

    #[test]
    fn a_command_that_a_script_lacks_is_named() {
        let Script { sha, text, .. } = &*script::TRY;
        let line = 1 + text.lines().position(|line| line.contains("redis.call('TIME')")).unwrap();
        for reply in [
            format!("ERR Unknown Redis command called from script script: {sha}, on @user_script:{line}."),
            format!("ERR Unknown command called from script script: {sha}, on @user_script:{line}."),
            format!(
                "ERR Error running script (call to f_{sha}): @user_script:{line}: @user_script: {line}: Unknown Redis \
                 command called from Lua script"
            ),
            format!("ERR The user executing the script can't run this command script: {sha}, on @user_script:{line}."),
        ] {
            let failure = meaning(&reply);
            assert!(failure.cause.ends_with(": TIME") && failure.permanent, "{failure:?}");
        }
        let unknown = "Unknown Redis command called from script";
        let of_a_caller = format!("ERR {unknown} script: {}, on @user_script:1.", "0".repeat(40));
        assert_eq!(meaning(&of_a_caller).cause, unknown);
        // Valkey 9.1 does not say which script it was.
        let failure = meaning("ERR Unknown command called from script script: on @user_script:1.");
        assert!(failure.cause == "Unknown command called from script" && failure.permanent, "{failure:?}");
    }
}
