//! Our Lua scripts, and one call of one of them or of a command.

use crate::backend::binary_key;
use crate::backend::redis::reply_shape::Shape;
use redis::{Arg, Cmd, ToRedisArgs};
use std::ops::Range;
use std::sync::{LazyLock, OnceLock};
use std::time::Duration;

/// A script by its file in `scripts/`.
pub(crate) struct Script {
    pub text: String,
    pub sha: String,
    /// See [`Script::with_exact_keys`].
    exact: OnceLock<Box<Script>>,
    shape: Shape,
}

impl Script {
    /// A line `-- include FILE` stands for that file.
    fn new(text: &str) -> Script {
        // In an order in which none includes one before it.
        let text = text
            .replace("-- include shared/holders.lua\n", include_str!("scripts/shared/holders.lua"))
            .replace("-- include bucket.lua\n", include_str!("scripts/bucket.lua"))
            .replace("-- include window.lua\n", include_str!("scripts/window.lua"))
            .replace("-- include fence.lua\n", include_str!("scripts/fence.lua"))
            .replace("-- include hand_over.lua\n", include_str!("scripts/hand_over.lua"))
            .replace("-- include queue.lua\n", include_str!("scripts/queue.lua"))
            .replace("-- include admit.lua\n", include_str!("scripts/admit.lua"))
            .replace("-- include integer.lua\n", include_str!("scripts/integer.lua"))
            .replace("-- include mistyped.lua\n", include_str!("scripts/mistyped.lua"));
        Script::of(text)
    }

    fn of(text: String) -> Script {
        Script {
            sha: redis::Script::new(&text).get_hash().to_owned(),
            text,
            shape: Shape::ScriptResult,
            exact: OnceLock::new(),
        }
    }

    /// This lock script inside `exact.lua`, which takes three more keys.
    fn with_exact_keys(&'static self) -> &'static Script {
        self.exact.get_or_init(|| {
            let wrapper = include_str!("scripts/exact.lua");
            let wrapper = wrapper.replace("WRAPPED_FILE", file_of(self.sha.as_bytes()).unwrap_or_default());
            Box::new(Script { shape: self.shape, ..Script::of(wrapper.replace("-- WRAPPED_TEXT\n", &self.text)) })
        })
    }

    /// This script, and its variant for exact keys if that has been used.
    fn variants(&self) -> impl Iterator<Item = &Script> {
        [self].into_iter().chain(self.exact.get().map(|exact| &**exact))
    }

    /// This script behind the caller's own, which it calls as `update(KEYS, ARGV)`. That comes first, so that an error in it
    /// names the line that the caller knows.
    pub(crate) fn after(&self, update: &str) -> Script {
        Script::of(format!("local function update(KEYS, ARGV) {update}\nend\n{}", self.text))
    }
}

macro_rules! scripts {
    ($($name:ident = $file:literal;)*) => {
        $(pub(crate) static $name: LazyLock<Script> =
            LazyLock::new(|| Script {
                shape: Shape::of_script($file),
                ..Script::new(include_str!(concat!("scripts/", $file)))
            });)*

        static ALL: &[&LazyLock<Script>] = &[$(&$name),*];

        /// The file of the script with this hash.
        pub fn file_of(sha: &[u8]) -> Option<&'static str> {
            ALL.iter().position(|script| script.variants().any(|it| it.sha.as_bytes() == sha)).map(|place| [$($file),*][place])
        }
    };
}

scripts! {
    TRY = "try.lua";
    CLAIM = "claim.lua";
    YIELD = "yield.lua";
    RAISE = "raise.lua";
    EXTEND = "extend.lua";
    REPAIR = "repair.lua";
    CHECK = "check.lua";
    RELEASE = "release.lua";
    INSPECT = "inspect.lua";
    ADOPT = "adopt.lua";
    WHO = "who.lua";
    WAITERS = "waiters.lua";
    PLAIN = "plain.lua";
    BREAK = "break.lua";
    OUTDATE = "outdate.lua";
    COMPARE_AND_SET = "compare_and_set.lua";
    COUNT = "count.lua";
    TRANSFER = "transfer.lua";
    SHADOW_FILL = "shadow_fill.lua";
    SHADOW_SWAP = "shadow_swap.lua";
    FENCED_SET = "fenced_set.lua";
    FENCED_UPDATE = "fenced_update.lua";
    RATE = "rate.lua";
    RATE_SEVERAL = "rate_several.lua";
    TAKE_ALL = "take_all.lua";
    ATTEMPT = "attempt.lua";
    KEEP_RESULT = "keep_result.lua";
    READ_JOB = "read_job.lua";
    SYNC_JOB = "sync_job.lua";
    KEEP_DELAY = "keep_delay.lua";
    SHARED_TRY = "shared/try.lua";
    SHARED_CLAIM = "shared/claim.lua";
    SHARED_YIELD = "shared/yield.lua";
    SHARED_RAISE = "shared/raise.lua";
    SHARED_EXTEND = "shared/extend.lua";
    SHARED_REPAIR = "shared/repair.lua";
    SHARED_CHECK = "shared/check.lua";
    SHARED_RELEASE = "shared/release.lua";
    SHARED_ADOPT = "shared/adopt.lua";
    SHARED_INSPECT = "shared/inspect.lua";
    SHARED_OUTDATE = "shared/outdate.lua";
    SHARED_BREAK = "shared/break.lua";
    REWRITE = "rewrite.lua";
    REQUEUE = "requeue.lua";
}

/// Those by which somebody gets a lock, keeps it, or leaves what stands in its place. If so they reply 1 first, and have written the second of
/// their keys.
static GRANTING: &[&LazyLock<Script>] = &[
    &TRY,
    &TAKE_ALL,
    &CLAIM,
    &RAISE,
    &EXTEND,
    &REPAIR,
    &ADOPT,
    &BREAK,
    &KEEP_RESULT,
    &SHARED_TRY,
    &SHARED_CLAIM,
    &SHARED_RAISE,
    &SHARED_EXTEND,
    &SHARED_REPAIR,
    &SHARED_ADOPT,
    &SHARED_BREAK,
];

/// The command that the script with this hash calls in this line (from 1), if it is one only.
pub(crate) fn called_in(sha: &str, line: usize) -> Option<&'static str> {
    let script: &'static Script = ALL.iter().flat_map(|script| script.variants()).find(|script| script.sha == sha)?;
    let mut calls = script.text.lines().nth(line.checked_sub(1)?)?.split("call('").skip(1);
    let command = calls.next()?.split('\'').next();
    command.filter(|_| calls.next().is_none())
}

/// What a server is to do.
enum What {
    Script(&'static Script),
    /// A script that has the caller's own text in it.
    Composed(Script),
    Command(&'static str),
}

impl What {
    /// The script, or the command's name.
    fn script(&self) -> Result<&Script, &'static str> {
        match self {
            What::Script(script) => Ok(script),
            What::Composed(script) => Ok(script),
            What::Command(name) => Err(name),
        }
    }
}

/// One call: what travels to a server.
pub(crate) struct Call {
    what: What,
    /// With a script by its hash.
    command: Cmd,
    /// Which of its words are keys.
    keys: Range<usize>,
    /// The encoded form of each key that is not UTF-8, in order.
    binary_keys: Vec<String>,
    /// Running twice is not as good as once: never sent again when no answer came.
    pub once: bool,
    /// The TTL of the free lock that it would take.
    pub takes: Option<Duration>,
    /// Its caller waits anyhow: a late answer is as good, and to ask again would make a busy server later still.
    pub unhurried: bool,
}

impl Call {
    pub(crate) fn new(
        script: &'static LazyLock<Script>,
        keys: impl IntoIterator<Item = impl AsRef<str>> + Clone,
    ) -> Call {
        Call { once: false, ..Call::make(What::Script(script), keys, Vec::new()) }
    }

    /// As [`Call::new`], for a lock with `exact_keys`: `keys` end with those that `exact.lua` takes.
    pub(crate) fn with_exact_keys(
        script: &'static LazyLock<Script>,
        keys: impl IntoIterator<Item = impl AsRef<str>> + Clone,
    ) -> Call {
        Call { once: false, ..Call::make(What::Script(script.with_exact_keys()), keys, Vec::new()) }
    }

    /// The same call with more arguments: one, or a tuple of them.
    pub(crate) fn with(mut self, args: impl ToRedisArgs) -> Call {
        self.command.arg(args);
        self
    }

    /// The same call, whose caller waits anyhow.
    pub(crate) fn unhurried(self) -> Call {
        Call { unhurried: true, ..self }
    }

    /// A script that is not to run twice.
    pub(crate) fn once(script: &'static LazyLock<Script>, keys: &[&str], args: Vec<Vec<u8>>) -> Call {
        Call::make(What::Script(script), keys, args)
    }

    /// As [`Call::once`], of a script made by [`Script::after`].
    pub(crate) fn composed(script: Script, keys: &[&str], args: Vec<Vec<u8>>) -> Call {
        Call::make(What::Composed(script), keys, args)
    }

    /// A command that is not to run twice: its keys come first.
    pub(crate) fn command(name: &'static str, keys: &[&str], args: Vec<Vec<u8>>) -> Call {
        Call::make(What::Command(name), keys, args)
    }

    /// A command with one argument that only reads, and so may be sent again.
    pub(crate) fn query(name: &'static str, argument: &str) -> Call {
        Call { once: false, ..Call::command(name, &[], Vec::new()).with(argument) }
    }

    fn make(what: What, keys: impl IntoIterator<Item = impl AsRef<str>> + Clone, args: Vec<Vec<u8>>) -> Call {
        // Room for a try.
        let (mut command, count) = (Cmd::with_capacity(17, 384), keys.clone().into_iter().count());
        match what.script() {
            Ok(script) => command.arg(("EVALSHA", &script.sha, count)),
            Err(name) => command.arg(name),
        };
        let first = command.args_iter().len();
        let mut binary_keys = Vec::new();
        for key in keys {
            if let Some(bytes) = binary_key::decode(key.as_ref()) {
                command.arg(bytes);
                binary_keys.push(key.as_ref().to_owned());
            } else {
                command.arg(key.as_ref());
            }
        }
        args.into_iter().for_each(|arg| _ = command.arg(arg));
        Call { what, command, keys: first..first + count, binary_keys, once: true, takes: None, unhurried: false }
    }

    fn words(&self) -> impl Iterator<Item = &[u8]> {
        self.command.args_iter().filter_map(|word| if let Arg::Simple(bytes) = word { Some(bytes) } else { None })
    }

    fn keys(&self) -> impl Iterator<Item = &str> {
        let mut encoded = self.binary_keys.iter().map(String::as_str);
        let keys = self.words().take(self.keys.end).skip(self.keys.start);
        keys.filter_map(move |key| str::from_utf8(key).ok().or_else(|| encoded.next()))
    }

    /// The first of its keys.
    pub(crate) fn key(&self) -> Option<&str> {
        self.keys().next()
    }

    /// The key that it has written if it replies 1 and somebody has a lock by it: its fence.
    pub(crate) fn grants(&self) -> Option<&str> {
        let What::Script(script) = self.what else { return None };
        let grants =
            GRANTING.iter().flat_map(|granting| granting.variants()).any(|granting| std::ptr::eq(granting, script));
        self.keys().nth(1).filter(|_| grants)
    }

    /// The shape that its reply must have.
    pub(crate) fn shape(&self) -> Shape {
        self.what.script().map_or_else(Shape::of_command, |script| script.shape)
    }

    /// How many bytes its arguments have.
    pub(crate) fn bytes(&self) -> usize {
        self.words().skip(self.keys.end).map(<[u8]>::len).sum()
    }

    /// The command that names the script by its hash.
    pub(crate) fn short(&self) -> &Cmd {
        &self.command
    }

    /// The command with the script's full text, for a server that does not have it.
    pub(crate) fn full(&self) -> Cmd {
        let Ok(script) = self.what.script() else { return self.command.clone() };
        let mut command = redis::cmd("EVAL");
        command.arg(&script.text);
        self.words().skip(2).for_each(|word| _ = command.arg(word));
        command
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_script_names_its_keys_and_arguments_first() {
        for s in ALL {
            assert!(s.text.starts_with("-- KEYS "), "{}", s.text);
            assert!(!s.text.contains("#!lua") && !s.text.contains("-- include"));
            assert_eq!(s.sha.len(), 40);
        }
    }
}
