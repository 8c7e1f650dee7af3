//! Classifies Redis errors: whether a retry can help, whether the command may have run, and what to report to the user.

use super::connection::proxy;
use super::script;
use crate::error::backend::{BackendError, Reason, Redirect};
use redis::aio::MultiplexedConnection;
use redis::{RedisError, Value};

impl Redirect {
    /// Parses `SLOT HOST:PORT`, which follows MOVED or ASK.
    fn parse(code: &str, detail: &str) -> Option<Redirect> {
        let (slot, (host, port)) = detail.split_once(' ').and_then(|(slot, at)| Some((slot, at.rsplit_once(':')?)))?;
        let once = match code {
            "MOVED" => false,
            "ASK" => true,
            _ => return None,
        };
        Some(Redirect { slot: slot.parse().ok()?, host: host.to_owned(), port: port.parse().ok()?, is_ask: once })
    }
}

impl BackendError {
    /// Whether the error comes from a replica. The host name or address may lead to another primary by now.
    pub(crate) fn is_from_replica(&self) -> bool {
        self.code == "READONLY"
    }

    /// Whether the server rejects commands or writes for the time being.
    pub(crate) fn is_temporary(&self) -> bool {
        ["LOADING", "READONLY", "CLUSTERDOWN", "MASTERDOWN", "TRYAGAIN", "BUSY", "NOREPLICAS", "MISCONF"]
            .contains(&&*self.code)
    }
}

/// The result of sending a command.
pub(super) enum Outcome {
    Value(Value),
    /// The script must be sent in full: it is not cached, or (`true`) the server has no EVALSHA.
    NoScript(bool),
    Failed(BackendError),
    Disconnected,
}

impl Outcome {
    pub(super) fn of(result: Result<Value, RedisError>) -> Outcome {
        let error = match result {
            Ok(Value::ServerError(error)) => RedisError::from(error),
            Ok(value) => return Outcome::Value(value),
            Err(error) => error,
        };
        match error.code() {
            Some(code) if lacks_script(code, error.detail().unwrap_or_default()) => {
                Outcome::NoScript(code != "NOSCRIPT")
            }
            Some(_) => Outcome::Failed(classify(&error)),
            None => Outcome::Disconnected,
        }
    }
}

pub(super) fn connection_lost() -> BackendError {
    BackendError::outcome_unknown("connection lost before the reply arrived")
}

/// Whether EVAL may succeed where EVALSHA failed with this error.
fn lacks_script(code: &str, detail: &str) -> bool {
    let detail = detail.to_ascii_lowercase();
    match code {
        // The caller's own script may raise any error.
        _ if without_script_location(&detail).is_some() => false,
        "NOSCRIPT" => detail.starts_with("no matching script"),
        "ERR" => {
            ["unknown command 'evalsha'", "unknown command `evalsha`"].iter().any(|start| detail.starts_with(start))
        }
        _ => false,
    }
}

pub(super) fn is_max_clients(error: &RedisError) -> bool {
    error.detail().is_some_and(|detail| detail.contains("max number of clients"))
}

/// The prefix of the codes with which our scripts reject a key of another type: NOTALOCK, NOTAHASH, …
const WRONG_TYPE: &str = "NOTA";

/// Whether one of our scripts raised this error. Its message then ends in a key.
fn is_from_our_script(code: &str) -> bool {
    code.starts_with(WRONG_TYPE) || matches!(code, "MISSING" | "NOINTEGER" | "TOOLARGE" | "FENCEEXHAUSTED")
}

/// The error for a quorum whose URLs lead to a cluster: all votes would come from the slot's owner.
pub(crate) const CLUSTER_NODES_AS_QUORUM: &str = "a list of URLs means a quorum of independent servers; for a Redis Cluster, write its nodes in one URL, redis://a,b,c";

/// The error for a call whose keys are in several cluster slots.
pub(crate) const CROSS_SLOT_ERROR: &str = "CROSSSLOT: the keys of one call must be in the same Redis Cluster slot: give them a common hash tag, as in {42}:a and {42}:b";

/// Whether an error with this code is non-retryable.
pub(super) fn is_permanent(code: &str) -> bool {
    let permanent = ["WRONGPASS", "NOAUTH", "NOPERM", "DENIED", "WRONGTYPE", "MOVED", "ASK", "CROSSSLOT"];
    is_from_our_script(code) || permanent.contains(&code)
}

/// Returns the reason for an error with this code and the server's message.
fn reason(code: &str, detail: &str) -> Reason {
    let write_rejections = ["OOM", "NOREPLICAS", "READONLY", "MISCONF"];
    // Redis 6.2 puts the line number before an error that a script has caught and returned.
    let is_quoted = |word: &&str| code == "@user_script:" && detail.contains(*word);
    match code {
        "WRONGPASS" | "NOAUTH" => Reason::LoginFailed,
        _ if write_rejections.contains(&code) || write_rejections.iter().any(is_quoted) => Reason::WritesRejected,
        _ => Reason::Other,
    }
}

/// Returns the code (ERR if there is none) and the message of an error inside a script. Servers before Redis 7 wrap it, as in
/// `Error running script (call to f_…): @user_script:9: @user_script: 9: -OOM command not allowed`.
fn unwrap_script_error(detail: &str) -> Option<(&str, &str)> {
    let (_, mut inner) = detail.strip_prefix("Error running script (call to ")?.split_once("): ")?;
    while let Some((_line, rest)) = inner.strip_prefix("@user_script:").and_then(|rest| rest.split_once(": ")) {
        inner = rest;
    }
    let inner = inner.trim_prefix('-');
    let is_code = |word: &str| word.len() > 2 && word.bytes().all(|byte| byte.is_ascii_uppercase());
    Some(inner.split_once(' ').filter(|(word, _)| is_code(word)).unwrap_or(("ERR", inner)))
}

/// Cuts off the hash or line that Redis 7 and later append to an error that aborts a script. Returns `None` for any other error.
fn without_script_location(detail: &str) -> Option<&str> {
    let is_hash = |text: &str| text.bytes().take_while(u8::is_ascii_hexdigit).count() == 40;
    let (text, location) = detail.rsplit_once("script: ")?;
    (is_hash(location) || location.starts_with("on ")).then_some(text)
}

/// Returns the line from the `@user_script:37` or `@user_function:37` in the error of an aborted script. The script's own text may contain
/// the same words. It comes last if the server `wraps` it, as Redis 6 does, and otherwise first.
fn failed_line(message: &str, wraps: bool) -> Option<usize> {
    let (_, rest) = if wraps { message.split_once("@user_") } else { message.rsplit_once("@user_") }?;
    rest.split([':', '.']).nth(1)?.parse().ok()
}

/// Returns the command that one of our scripts calls on this line, if the error message names the script.
fn failed_command(message: &str, line: Option<usize>) -> Option<&'static str> {
    let sha = message.split(|c: char| !c.is_ascii_alphanumeric()).find(|word| word.len() == 40)?;
    script::command_on_line(sha, line?)
}

/// Sends a command once, without a timeout.
pub(crate) async fn send_command(
    mut connection: MultiplexedConnection,
    command: &redis::Cmd,
) -> Result<Value, BackendError> {
    match connection.send_packed_command(command).await {
        Ok(Value::ServerError(error)) => Err(classify(&RedisError::from(error))),
        Ok(value) => Ok(value),
        Err(error) => Err(classify(&error)),
    }
}

/// Converts a Redis error. The message keeps the server's own wording where that helps, and never contains a secret.
pub(crate) fn classify(error: &RedisError) -> BackendError {
    classify_reply(error, false)
}

/// Like [`classify`]. An error that the caller's script has `returned` counts as if the script had raised it.
pub(crate) fn classify_reply(error: &RedisError, returned: bool) -> BackendError {
    let message = error.detail().unwrap_or_default();
    let inner = unwrap_script_error(message).filter(|_| error.code() == Some("ERR"));
    let (code, mut detail) = inner.map_or((error.code(), message), |(code, text)| (Some(code), text));
    let raised = without_script_location(detail);
    let script_aborted = returned || inner.is_some() || raised.is_some();
    let script_line = failed_line(message, inner.is_some()).filter(|_| inner.is_some() || raised.is_some());
    // Our scripts return their errors. These end in a key, which may contain anything, so they are not trimmed.
    if script_aborted || !code.is_some_and(is_from_our_script) {
        detail = raised.unwrap_or(detail).trim();
        // Redis 8 and Valkey 9 add this prefix when the ACL denies a command in a script.
        detail = detail.trim_prefix("ACL failure in script: ");
        // An unknown command comes with its arguments: a password (HELLO, AUTH) or an owner token.
        detail = detail.split(", with args beginning with").next().unwrap_or_default();
    }
    if let Some(code) = code.filter(|code| !script_aborted && proxy::is_transport_failure(code, detail)) {
        return BackendError::outcome_unknown(format!("a proxy reports \"{code} {detail}\""));
    }
    // Some sharded services reject the keys of a script with a generic code.
    let code =
        if code == Some("ERR") && !script_aborted && detail.contains("same slot") { Some("CROSSSLOT") } else { code };
    let cause = match (code, detail.split_once(' ')) {
        // The caller's script may use a code that is also one of ours, such as NOTAVAILABLE.
        (Some(code), _) if script_aborted && (is_from_our_script(code) || matches!(code, "MOVED" | "ASK")) => {
            format!("{code} {detail}").trim_end().to_owned()
        }
        (Some(code), Some((kind, key))) if code.starts_with(WRONG_TYPE) => {
            format!("key {key:?} holds a {kind}, not a {}", code[WRONG_TYPE.len()..].to_ascii_lowercase())
        }
        (Some("MISSING"), _) => format!("key {detail:?} does not exist"),
        (Some("NOINTEGER"), _) => format!("key {detail:?} does not hold a 64-bit integer"),
        (Some("TOOLARGE"), _) => format!("key {detail:?} would exceed 64 bits"),
        (Some("FENCEEXHAUSTED"), _) => format!("fence exhausted: key {detail:?} has reached 2^53 - 1"),
        // A cluster link follows redirects, so the user sees this only in a quorum.
        (Some(code @ ("MOVED" | "ASK")), _) => format!("cluster redirect ({code} {detail}): {CLUSTER_NODES_AS_QUORUM}"),
        (Some("CROSSSLOT"), _) => CROSS_SLOT_ERROR.to_owned(),
        (Some("READONLY"), _) => "READONLY: the server is a replica; connect to the primary".to_owned(),
        (Some("WRONGPASS"), _) => "wrong user or password".to_owned(),
        (Some("NOAUTH"), _) => "a password is needed".to_owned(),
        (Some("DENIED"), _) if detail.contains("protected mode") => {
            "protected mode: the server has no password and accepts only local connections".to_owned()
        }
        (Some("ERR"), _) if detail.is_empty() => "error".to_owned(),
        // The command is disabled on the server, or denied to the user.
        (Some("ERR"), _) if script_aborted && detail.contains("ommand") => failed_command(message, script_line)
            .map_or_else(|| detail.to_owned(), |command| format!("{detail}: {command}")),
        (Some("ERR"), _) => detail.to_owned(),
        (Some(code), _) => format!("{code} {detail}").trim_end().to_owned(),
        (None, _) => error.to_string(),
    };
    // An ACL failure in a script, and a server that cannot run scripts, are reported with a generic code.
    let is_unsupported = cause.contains("can't run this command")
        || cause.contains("ACL failure")
        || cause.contains("No permissions")
        || cause.contains("has no permissions")
        || cause.contains("unknown command")
        || cause.contains("unsupported command")
        || cause.contains("command called from");
    // Only an error that is known to come from Redis, or from a script of ours, proves that the command was not run.
    let maybe_applied = code.is_some_and(|code| {
        let is_known = proxy::is_rejection(code)
            || is_from_our_script(code)
            || (code == "ERR" && proxy::is_rejected_request(detail));
        // Redis 6.2 puts the line number before an error that a script has caught and returned.
        !(is_known || is_unsupported || script_aborted || code == "@user_script:")
    });
    let code = code.unwrap_or_default().to_owned();
    let redirect = Redirect::parse(&code, detail).filter(|_| !script_aborted).map(Box::new);
    BackendError {
        cause,
        reason: reason(&code, detail),
        permanent: is_permanent(&code) || is_unsupported,
        maybe_applied,
        code,
        script_aborted,
        script_line,
        redirect,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use script::Script;

    #[test]
    fn the_reason_depends_on_the_code_and_not_on_a_quoted_key() {
        for (reply, reason) in [
            ("WRONGPASS invalid username-password pair", Reason::LoginFailed),
            ("NOAUTH Authentication required.", Reason::LoginFailed),
            ("OOM command not allowed when used memory > 'maxmemory'.", Reason::WritesRejected),
            ("@user_script: 9: -OOM command not allowed when used memory > 'maxmemory'.", Reason::WritesRejected),
            ("READONLY You can't write against a read only replica.", Reason::WritesRejected),
            ("MISSING ZOOM authentication failed", Reason::Other),
        ] {
            assert_eq!(classified(reply).reason, reason, "{reply}");
        }
    }

    fn classified(reply: &str) -> BackendError {
        let reply = redis::parse_redis_value(format!("-{reply}\r\n").as_bytes());
        let Outcome::Failed(error) = Outcome::of(reply) else { panic!("not an error") };
        error
    }

    #[test]
    fn script_errors_classify_alike_in_every_redis_version() {
        let on_6 = "ERR Error running script (call to f_7e9b8ad6b61c6535af081c302994afd5e504edd7): @user_script:1: ";
        let on_7 = " script: 7e9b8ad6b61c6535af081c302994afd5e504edd7, on @user_script:1.";
        for (code, text) in [
            ("OOM", "command not allowed when used memory > 'maxmemory'."),
            ("NOREPLICAS", "Not enough good replicas to write."),
            ("READONLY", "You can't write against a read only replica."),
        ] {
            let old = classified(&format!("{on_6}@user_script: 1: -{code} {text}"));
            assert_eq!(old, classified(&format!("{code} {text}{on_7}")));
            assert_eq!((&*old.code, old.permanent, old.script_aborted), (code, false, true));
            let expected = match code {
                "READONLY" => "READONLY: the server is a replica; connect to the primary".to_owned(),
                _ => format!("{code} {text}"),
            };
            assert_eq!(old.cause, expected);
        }
        let wrong_type = "WRONGTYPE Operation against a key holding the wrong kind of value";
        assert_eq!(classified(&format!("{on_6}{wrong_type}")), classified(&format!("{wrong_type}{on_7}")));
        let forbidden = "The user executing the script can't run this command or subcommand";
        let old = classified(&format!("{on_6}@user_script: 1: {forbidden}"));
        assert_eq!(old, classified(&format!("ERR {forbidden}{on_7}")));
        assert!(old.permanent && old.cause == forbidden, "{old:?}");
        let lua_error = "user_script:1: attempt to index local 'a' (a nil value)";
        assert_eq!(classified(&format!("{on_6}{lua_error}")), classified(&format!("ERR {lua_error}{on_7}")));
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
            let error = classified(reply);
            assert!(error.maybe_applied && !error.permanent && error.code.is_empty(), "{error:?}");
            assert!(error.cause.contains(reply), "{error:?}");
        }
        for reply in ["ERR request failed", "SHARDDOWN try later"] {
            assert!(classified(reply).maybe_applied, "{reply}");
        }
        for reply in [
            "LOADING Redis is loading the dataset in memory",
            "BUSY Redis is busy running a script.",
            "ERR syntax error",
            "ERR unknown command 'PROXY'",
            "NOTALOCK hash upstream",
            "unsupported command 'EVAL'",
        ] {
            assert!(!classified(reply).maybe_applied, "{reply}");
        }
    }

    #[test]
    fn a_server_without_evalsha_gets_the_full_script() {
        for reply in [
            "NOSCRIPT No matching script. Please use EVAL.",
            "ERR unknown command `EVALSHA`, with args beginning with: `7e9b`, `1`, `k`, ",
            "ERR unknown command 'EVALSHA', with args beginning with: '7e9b' '1' 'k' ",
        ] {
            let reply = redis::parse_redis_value(format!("-{reply}\r\n").as_bytes());
            assert!(matches!(Outcome::of(reply), Outcome::NoScript(_)));
        }
        for permanent_error in [
            "ERR unknown command 'EVAL', with args beginning with: 'EVALSHA' ",
            "NOPERM this user has no permissions to run the 'evalsha' command",
        ] {
            assert!(classified(permanent_error).permanent);
        }
    }

    #[test]
    fn the_error_names_the_command_that_a_script_may_not_run() {
        let Script { sha, text, .. } = &*script::ACQUIRE;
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
            let error = classified(&reply);
            assert!(error.cause.ends_with(": TIME") && error.permanent, "{error:?}");
        }
        let unknown = "Unknown Redis command called from script";
        let from_user_script = format!("ERR {unknown} script: {}, on @user_script:1.", "0".repeat(40));
        assert_eq!(classified(&from_user_script).cause, unknown);
        // Valkey 9.1 does not say which script it was.
        let error = classified("ERR Unknown command called from script script: on @user_script:1.");
        assert!(error.cause == "Unknown command called from script" && error.permanent, "{error:?}");
    }
}
