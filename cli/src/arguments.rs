//! What can be typed.

use crate::exit;
use clap::builder::FalseyValueParser;
use clap::{Args, Parser, Subcommand};
use quorlock::{Client, ClientOptions};
use std::ffi::OsString;
use std::io::Write;
use std::time::Duration;

/// For one call to a server. A command tries once, often at the full hour, when machines are busy.
pub(crate) const PATIENCE: Duration = Duration::from_secs(3);

const EXAMPLES: &str = "Examples:
  export QUORLOCK_URL=redis://localhost
  quorlock run backup -- ./backup.sh     never twice at a time, on whichever machine
  quorlock status                        all that is held, by whom, and who waits
  quorlock watch backup                  each change, until Ctrl-C
  quorlock break backup                  take it away from a holder that hangs";

const RUN: &str = "Examples:
  quorlock run deploy --wait 10m -- ./deploy.sh
  0 3 * * * quorlock run report --once=1h --skip -- ./report.sh    in the crontab of each machine

The command gets QUORLOCK_NAME and QUORLOCK_FENCE, and the signals that quorlock gets. If the lock cannot be kept,
its process group gets SIGTERM, and SIGKILL before the lease would end.

Exit status: that of the command, or
  64 wrong arguments   69 too few servers answer   75 others hold the lock   76 the lock was lost
  77 the servers refuse   126 the command cannot be started   127 there is no such command";

/// Distributed locks for cron lines and scripts, and a look at those of your programs
#[derive(Parser)]
#[command(name = "quorlock", bin_name = "quorlock", version, no_binary_name = true, after_help = EXAMPLES)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    pub command: Command,
    #[command(flatten)]
    pub servers: Servers,
}

#[derive(Args)]
#[command(next_help_heading = "Servers")]
pub(crate) struct Servers {
    /// Where the locks are. Several, with commas or spaces between them, are a quorum
    #[arg(long, global = true, env = "QUORLOCK_URL", hide_env_values = true)]
    url: Vec<String>,
    /// What every key begins with [default: lock:]
    #[arg(long, global = true, env = "QUORLOCK_KEY_PREFIX", value_name = "TEXT")]
    key_prefix: Option<String>,
    /// The key is the name itself, as with redis-py, redlock and the drop-ins for them
    #[arg(long, global = true, env = "QUORLOCK_EXACT_KEYS", value_parser = FalseyValueParser::new())]
    exact_keys: bool,
    /// The certificates to trust, in place of the system's
    #[arg(long, global = true, env = "QUORLOCK_CA_FILE", hide_env_values = true, value_name = "PEM")]
    ca_file: Option<String>,
    /// The client's certificate
    #[arg(long, global = true, env = "QUORLOCK_CLIENT_CERT", hide_env_values = true, value_name = "PEM")]
    client_cert: Option<String>,
    /// Its private key
    #[arg(long, global = true, env = "QUORLOCK_CLIENT_KEY", hide_env_values = true, value_name = "PEM")]
    client_key: Option<String>,
}

#[derive(Subcommand)]
pub(crate) enum Command {
    /// Run a command under a lock
    #[command(after_help = RUN)]
    Run(Job),
    /// Show who holds a lock and who waits; without a name, of all locks
    #[command(after_help = "Examples:\n  quorlock status backup\n  quorlock status --prefix orders/ --json")]
    Status {
        /// The lock
        name: Option<String>,
        /// Only names that begin so
        #[arg(long, conflicts_with = "name")]
        prefix: Option<String>,
        /// For programs
        #[arg(long)]
        json: bool,
    },
    /// Show each change of a lock; looks twice a second
    #[command(after_help = "Example:\n  quorlock watch leader")]
    Watch {
        /// The lock
        name: String,
        /// For programs: an object on each line
        #[arg(long)]
        json: bool,
    },
    /// Take a lock away from its holder, and print the new fence
    #[command(after_help = "Example:\n  fence=$(quorlock break backup --yes)")]
    Break {
        /// The lock
        name: String,
        /// Do not ask first
        #[arg(long, short)]
        yes: bool,
    },
    /// Ask each server for a sign of life; fails unless a majority can hold locks
    #[command(after_help = "Example:\n  quorlock ping --url redis://a,redis://b,redis://c")]
    Ping {
        /// For programs
        #[arg(long)]
        json: bool,
    },
    /// Print the script by which a shell completes these commands
    #[command(after_help = "Example:\n  source <(quorlock completion bash)")]
    Completion {
        /// Which one
        #[arg(ignore_case = true)]
        shell: clap_complete::Shell,
    },
}

#[derive(Args)]
pub(crate) struct Job {
    /// The lock
    pub name: String,
    /// How long the lock outlives a machine that dies. It is renewed, so the command may take longer
    #[arg(long, default_value = "30s", value_parser = ttl, value_name = "TIME", allow_hyphen_values = true)]
    pub ttl: Duration,
    /// How long to wait for others that hold it, or `forever`
    #[arg(long, default_value = "0s", value_parser = wait, value_name = "TIME", allow_hyphen_values = true)]
    pub wait: quorlock::Wait,
    /// After a success, do not run again until this long after its start [without a time: 30s]
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "30s", value_parser = time, value_name = "TIME")]
    pub once: Option<Duration>,
    /// If others hold it, end silently with 0, not with 75
    #[arg(long)]
    pub skip: bool,
    /// What `status` shows [default: the name of the command]
    #[arg(long, value_name = "TEXT")]
    pub label: Option<String>,
    /// The command and its arguments. No shell reads them
    #[arg(last = true, required = true)]
    pub command: Vec<OsString>,
}

impl Arguments {
    /// Or the exit status, when the help or what is wrong has been shown.
    pub(crate) fn read(words: Vec<OsString>) -> Result<Arguments, u8> {
        Arguments::try_parse_from(&words).map_err(|error| {
            if !error.use_stderr() {
                let _ = error.print();
                return 0;
            }
            // In the wrong place a URL or a key would be repeated.
            let secrets = words
                .iter()
                .filter_map(|word| word.to_str())
                .filter(|word| word.contains("://") || word.contains("-----BEGIN"));
            let secrets = secrets
                .flat_map(|word| {
                    [word, word.split_once('=').filter(|_| word.starts_with('-')).map_or(word, |(_, value)| value)]
                })
                .filter(|secret| !secret.is_empty());
            let text = secrets.fold(error.to_string(), |text, secret| text.replace(secret, "(not shown)"));
            let _ = std::io::stderr().write_all(text.as_bytes());
            exit::USAGE
        })
    }
}

impl Servers {
    pub(crate) fn client(&self) -> quorlock::Result<Client> {
        self.client_within(PATIENCE)
    }

    pub(crate) fn client_within(&self, server_timeout: Duration) -> quorlock::Result<Client> {
        // No default: cron has no variables of the login shell, and each machine would lock on its own localhost.
        if self.url.is_empty() {
            return Err(quorlock::Error::invalid("url", "(none)", "give --url redis://HOST, or set QUORLOCK_URL"));
        }
        let given = |text: &Option<String>| text.clone().filter(|text| !text.trim().is_empty());
        let options = ClientOptions {
            server_timeout: Some(server_timeout),
            prefix: self.key_prefix.clone(),
            exact_keys: Some(self.exact_keys),
            ca_file: given(&self.ca_file),
            client_cert: given(&self.client_cert),
            client_key: given(&self.client_key),
            language: Some("cli"),
            ..ClientOptions::default()
        };
        Client::with_options(self.url.iter().flat_map(|text| urls(text)).collect::<Vec<_>>(), options)
    }
}

/// One begins at each scheme: commas also stand between the hosts of one URL.
fn urls(text: &str) -> Vec<String> {
    let between = |c: char| c == ',' || c.is_whitespace();
    let mut urls: Vec<String> = Vec::new();
    for piece in text.trim().split_inclusive(between) {
        match urls.last_mut() {
            Some(url) if !piece.contains("://") => url.push_str(piece),
            _ => urls.push(piece.to_owned()),
        }
    }
    urls.iter().map(|url| url.trim_end_matches(between).to_owned()).collect()
}

/// A bare number is seconds, as for `flock` and `sleep`.
fn time(text: &str) -> Result<Duration, &'static str> {
    let text = text.trim().to_lowercase();
    let time = match text.parse() {
        Ok(seconds) => Duration::try_from_secs_f64(seconds).ok(),
        Err(_) => humantime::parse_duration(&text).ok(),
    };
    let time = time.ok_or("a time is such as 500ms, 30s, 5m or 1h30m")?;
    if time > quorlock::MAX_DURATION { Err("is over a year") } else { Ok(time) }
}

fn ttl(text: &str) -> Result<Duration, &'static str> {
    Some(time(text)?).filter(|ttl| ttl.as_secs() > 0).ok_or("must be at least 1s: a command needs time to stop")
}

fn wait(text: &str) -> Result<quorlock::Wait, &'static str> {
    if text.trim().eq_ignore_ascii_case("forever") { Ok(quorlock::Wait::Forever) } else { time(text).map(Into::into) }
}
