//! The subcommands, their flags and their help.

use crate::escape;
use crate::exit::{self, Failure};
use crate::record::Checks;
use crate::schedule::ScheduleArguments;
use crate::settings::{ServerFlags, may_be_secret};
use crate::time::{count, instant, time, ttl};
use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand};
use std::ffi::{OsStr, OsString};
use std::io::{self, Write};
use std::path::Path;
use std::time::Duration;
use std::time::SystemTime;

const EXAMPLES: &str = "Examples:
  export QUORLOCK_URL=redis://localhost
  quorlock run backup -- ./backup.sh     run on at most one machine at a time
  quorlock status                        list held locks, their holders and waiters
  quorlock watch backup                  print each change until Ctrl-C
  quorlock break backup                  force-release a lock whose holder hangs";

const RUN: &str = "Examples:
  quorlock run deploy --wait 10m -- ./deploy.sh
  quorlock run encode --permits 4 --wait forever -- ./encode.sh
  0 3 * * * quorlock run report --schedule '0 3 * * *' --tz UTC --max-time 50m -- ./report.sh

The lock is held until the command and its background processes have exited. The command gets QUORLOCK_NAME,
QUORLOCK_FENCE (the fencing token) and the signals sent to quorlock. If the lease cannot be renewed, the command
and its descendants get SIGTERM, and SIGKILL before the lease expires. On Windows they are terminated without notice.
A scheduled job also gets QUORLOCK_TICK, and QUORLOCK_LAST_TICK, the last tick that has succeeded.

A daemon holds nothing. If quorlock cannot tell whether a process is one, as with start-stop-daemon --background
--output, it keeps the lock. On macOS, `cannot signal process group` can also be about a job that has already exited.

The command inherits variables, descriptors, limits and ignored signals. However, the Python package resets SIGPIPE and
SIGXFSZ, and the npm package resets ignored signals on macOS or when you start it with node. Under timeout, prompts
need timeout --foreground.

A job with --shared can exceed its --wait while other shared jobs pass through the queue. Without the Redis permissions
for read-write locks, an exclusive job of the same name can exit with 77.

Exit status: the command's own, or
   64  invalid arguments         69  servers unreachable       75  lock is held
   76  lock was lost             77  servers refused access   124  --max-time expired
  126  command not executable   127  command not found";

const STATUS: &str = "Examples:
  quorlock status backup
  quorlock status backup --overdue         has this scheduled job missed a tick?
  quorlock status backup --max-age 26h     has it succeeded recently?
  quorlock status --summary                one row for each lock, the busiest first
  quorlock status --jobs                   list all scheduled jobs
  quorlock status --prefix orders/ --json

Without a name, it scans all keys. A scan that fails midway leaves its JSON array unclosed. With --exact-keys, a scan
misses a name such as a}b, so pass that name.";

const PING: &str = "Examples:
  export QUORLOCK_URL=redis://a,redis://b,redis://c
  quorlock ping                           can locks be granted?
  quorlock ping --unguarded --wait 5m     wait until the next server may be restarted

Exit status: 0 if the check passes, 69 if it fails, 64 for invalid arguments";

const DOCTOR: &str = "Examples:
  quorlock doctor --url redis://localhost
  quorlock doctor --confirm-replicas 1 --ttl 5s      with the options of your programs
  quorlock doctor --accept persistence,fifo          in a deploy script

Each check is ok, a risk, or unknown. Each fix names its cost. It changes no setting, and takes only a test lock.
Without quorlock's SQL schema, test-lock checks only that this user could install it.

Some checks stay unknown without further permissions: CONFIG GET and CLUSTER SLOTS on Redis, REPLICATION SLAVE and
REPLICATION CLIENT on MySQL, conf and cons on ZooKeeper. Without pg_monitor, a renamed WAL archiver counts as a
standby. On Neon, persistence and replication are always unknown.

It can miss replication filters, and disconnected or hidden replicas. It does not see a pooler's limits, two addresses
of one machine, further hosts of a SQL URL, unrelated ZooKeeper servers in one URL, compaction or free space. It does
not show a quorum's default restart guard.

Exit status: 0 if no risk was found, 1 for a risk that is not accepted (with --strict, also an unknown check), 69 if no lock can be granted, 64 for invalid arguments";

/// Run commands under a distributed lock, and inspect the locks of your programs
#[derive(Parser)]
#[command(name = "quorlock", bin_name = "quorlock", version, no_binary_name = true, after_help = EXAMPLES)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
pub(crate) enum Command {
    /// Run a command while holding a lock, like flock across machines
    #[command(after_help = RUN)]
    Run(Box<RunArguments>),
    /// Show the holders and waiters of one lock, or of all locks
    #[command(after_help = STATUS)]
    Status(StatusArguments),
    /// Print each change of a lock, polling twice a second
    #[command(after_help = "Example:\n  quorlock watch leader")]
    Watch {
        /// Name of the lock
        name: String,
        /// Print one JSON object per line
        #[arg(long)]
        json: bool,
    },
    /// Force-release a lock and print the new fencing token
    #[command(after_help = "Example:\n  fence=$(quorlock break backup --yes)")]
    Break {
        /// Name of the lock
        name: String,
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
    /// Clear the record of a scheduled job, so that any tick can run again
    #[command(after_help = "Example:\n  quorlock forget backup")]
    Forget {
        /// Name of the job
        name: String,
    },
    /// Print the next ticks of a cron expression. This needs no server
    #[command(after_help = "Example:\n  quorlock ticks '0 3 * * mon-fri' --tz Europe/Berlin")]
    Ticks(TicksArguments),
    /// Take a test lock on each server, and fail unless a majority can grant locks
    #[command(after_help = PING)]
    Ping(PingArguments),
    /// Check the servers for settings that can give a lock two holders, or lose it
    #[command(after_help = DOCTOR)]
    Doctor(DoctorArguments),
    /// Print a shell completion script
    #[command(after_help = "Example:\n  source <(quorlock completion bash)")]
    Completion {
        /// The shell to generate it for
        #[arg(ignore_case = true)]
        shell: clap_complete::Shell,
    },
}

#[derive(Args)]
#[command(group = clap::ArgGroup::new("job").args(["name", "jobs"]))]
pub(crate) struct StatusArguments {
    /// Name of the lock [default: all locks in use]
    pub name: Option<String>,
    /// List all scheduled jobs that have a record, instead of the locks in use
    #[arg(long)]
    pub jobs: bool,
    /// Print one row for each lock, with its waiters, age and holder, the busiest first
    #[arg(long, conflicts_with_all = ["job", "json", "prometheus", "max_age", "overdue", "grace"])]
    pub summary: bool,
    /// List only names that start with this prefix
    #[arg(long, conflicts_with = "name")]
    pub prefix: Option<String>,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub checks: Checks,
    /// Print the record of the scheduled job as Prometheus gauges
    #[arg(long, requires = "job", conflicts_with_all = ["json", "max_age", "overdue", "grace"])]
    pub prometheus: bool,
}

#[derive(Args)]
pub(crate) struct PingArguments {
    /// Fail unless every server is up and past its restart guard. Use it between the steps of a rolling restart
    #[arg(long)]
    pub unguarded: bool,
    /// Start the test lock's name with this prefix, for a user that may lock only some names
    #[arg(long)]
    pub prefix: Option<String>,
    /// How long to wait for the check to pass: a time such as 90s or 5m, or `forever`
    #[arg(long, short, default_value = "0s", value_parser = wait, value_name = "TIME", allow_hyphen_values = true)]
    pub wait: quorlock::Wait,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

#[derive(Args)]
pub(crate) struct TicksArguments {
    /// The cron expression, in quotes, as for `run --schedule`
    #[arg(value_name = "CRON")]
    pub schedule: String,
    /// Its time zone, such as Europe/Berlin. Required unless the ticks are the same in every zone [default: CRON_TZ]
    #[arg(long, value_name = "ZONE")]
    pub tz: Option<String>,
    /// How many ticks to print
    #[arg(long, short = 'n', default_value = "5", value_parser = tick_count, value_name = "N", allow_hyphen_values = true)]
    pub count: usize,
    /// Start after this time, as 2026-05-01T03:00:00Z or in seconds since 1970 [default: now]
    #[arg(long, value_parser = instant, value_name = "DATE")]
    pub after: Option<SystemTime>,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

fn tick_count(text: &str) -> Result<usize, &'static str> {
    text.trim().parse().ok().filter(|count| (1..=10_000).contains(count)).ok_or("expected a number from 1 to 10000")
}

/// Parses the name of a check, which may have spaces around it.
#[derive(Clone)]
struct CheckName;

impl TypedValueParser for CheckName {
    type Value = String;

    fn parse_ref(
        &self,
        command: &clap::Command,
        arg: Option<&clap::Arg>,
        value: &OsStr,
    ) -> Result<String, clap::Error> {
        let value = value.to_str().map_or(value, |text| OsStr::new(text.trim()));
        PossibleValuesParser::new(quorlock::bridge::Check::NAMES).parse_ref(command, arg, value)
    }

    fn possible_values(&self) -> Option<Box<dyn Iterator<Item = PossibleValue> + '_>> {
        Some(Box::new(quorlock::bridge::Check::NAMES.iter().map(PossibleValue::from)))
    }
}

#[derive(Args)]
pub(crate) struct DoctorArguments {
    /// Do not fail for the risks of these checks
    #[arg(long, value_name = "CHECK", value_delimiter = ',', value_parser = CheckName)]
    pub accept: Vec<String>,
    /// Also fail for checks that are unknown, unless they are accepted
    #[arg(long)]
    pub strict: bool,
    /// The shortest TTL that your programs use [default: 30s]
    #[arg(long, value_parser = positive, value_name = "TIME", allow_hyphen_values = true)]
    pub ttl: Option<Duration>,
    /// The server_timeout of your programs [default: 1s]
    #[arg(long, value_parser = positive, value_name = "TIME", allow_hyphen_values = true)]
    pub server_timeout: Option<Duration>,
    /// Start the test lock's name with this prefix, for a user that may lock only some names
    #[arg(long)]
    pub prefix: Option<String>,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

#[derive(Args)]
pub(crate) struct RunArguments {
    /// Name of the lock
    pub name: String,
    /// How long to wait for the lock: a time such as 90s or 5m, or `forever` [default: 0s; a scheduled job waits for its tick to end]
    #[arg(long, short, value_parser = wait, value_name = "TIME", allow_hyphen_values = true)]
    pub wait: Option<quorlock::Wait>,
    /// How long the lock stays held after a crash. It is renewed while the command runs
    #[arg(long, default_value = "30s", value_parser = ttl, value_name = "TIME", allow_hyphen_values = true)]
    pub ttl: Duration,
    /// If the lock is held, exit silently with status 0 instead of 75
    #[arg(long)]
    pub skip: bool,
    /// After a success, do not run again until this long after its start [without a value: 30s]
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "30s", value_parser = time, value_name = "TIME")]
    pub once: Option<Duration>,
    /// Take a read lock: run alongside other --shared commands, but never alongside an exclusive one
    #[arg(long, short, conflicts_with_all = ["once", "permits"])]
    pub shared: bool,
    /// Let up to N commands run at a time (a semaphore), but never alongside an exclusive one
    #[arg(long, conflicts_with = "once", value_parser = count, value_name = "N", allow_hyphen_values = true)]
    pub permits: Option<u32>,
    /// Send SIGTERM if the command is still running after this long, and exit with status 124
    #[cfg_attr(
        windows,
        arg(help = "Terminate the command if it is still running after this long, and exit with status 124")
    )]
    #[arg(long, value_parser = max_time, value_name = "TIME", allow_hyphen_values = true)]
    pub max_time: Option<Duration>,
    /// Send SIGKILL this long after --max-time has expired [default: 10s]
    #[arg(long, requires = "max_time", value_parser = kill_after, value_name = "TIME", allow_hyphen_values = true)]
    #[cfg_attr(windows, arg(hide = true))]
    pub kill_after: Option<Duration>,
    /// Text that `status` shows for this holder [default: the command's name]
    #[arg(long, value_name = "TEXT")]
    pub label: Option<String>,
    /// The command and its arguments. They are not passed through a shell
    #[arg(last = true, required = true)]
    pub command: Vec<OsString>,
    #[command(flatten)]
    pub schedule: ScheduleArguments,
}

impl RunArguments {
    /// What to show in place of the command's name, if that is really a command line or may be a secret.
    fn redacted_program(&self) -> Option<String> {
        redact_command(&self.command[0].to_string_lossy()).filter(|_| !Path::new(&self.command[0]).exists())
    }

    /// The message for a command that could not be started.
    pub(crate) fn cannot_run(&self, error: &io::Error) -> String {
        let shell = if cfg!(windows) { "cmd /c" } else { "sh -c" };
        match self.redacted_program() {
            None => format!("cannot run {:?}: {error}", self.command[0]),
            Some(shown) => format!(
                "cannot run {shown}: {error}. No shell is used: pass the command and its arguments as separate words, or use {shell}"
            ),
        }
    }
}

/// Hides the arguments and variable assignments of a command line that was passed as one word. Returns `None` if there are none.
fn redact_command(word: &str) -> Option<String> {
    let program = word.split_whitespace().next()?;
    if program.contains('=') || may_be_secret(program) {
        return Some("(not shown)".to_owned());
    }
    (program != word.trim()).then(|| format!("{program:.48} (arguments not shown)"))
}

/// The whole command line. The server flags are not `global`, because clap would drop a `--url` before the subcommand if another follows it.
pub(crate) fn definition() -> clap::Command {
    ServerFlags::augment_args(Arguments::command()).mut_subcommands(ServerFlags::augment_args)
}

/// Returns the subcommand, and the server flags before and after it. Prints the help or the usage error, if there is one.
pub(crate) fn parse(arguments: &[OsString]) -> Result<(Command, Vec<ServerFlags>), Failure> {
    let parsed = definition().try_get_matches_from(arguments).and_then(|matches| {
        let levels = [&matches].into_iter().chain(matches.subcommand().map(|(_, matches)| matches));
        let flags = levels.map(ServerFlags::from_arg_matches).collect::<Result<_, _>>()?;
        let mut command = Arguments::from_arg_matches(&matches)?.command;
        if let Command::Run(job) = &mut command {
            // The default label is the command's name, which every client can read.
            job.label = job.label.take().or_else(|| job.redacted_program());
        }
        Ok((command, flags))
    });
    parsed.map_err(|error| {
        if !error.use_stderr() {
            let _ = error.print();
            return Failure::silent(0);
        }
        let _ = io::stderr().write_all(usage_error(error, arguments).as_bytes());
        let has = |word| arguments.iter().any(|argument| argument == word);
        if cfg!(windows) && has("run") && !has("--") {
            exit::warn("the command must follow --. PowerShell may remove that: write '--' in quotes there");
        }
        Failure::silent(exit::USAGE)
    })
}

/// Formats a usage error, with the arguments that it quotes redacted and escaped.
fn usage_error(mut error: clap::Error, arguments: &[OsString]) -> String {
    let is_misplaced = matches!(error.kind(), ErrorKind::UnknownArgument | ErrorKind::InvalidSubcommand);
    // The libraries call this option `cron`, which is too different for clap's own suggestions.
    let is_cron = matches!(error.get(ContextKind::InvalidArg), Some(ContextValue::String(flag)) if flag == "--cron");
    if is_cron && arguments.iter().any(|word| word == "run") {
        error.insert(ContextKind::SuggestedArg, ContextValue::String("--schedule".to_owned()));
        error.remove(ContextKind::Suggested);
    }
    for kind in [ContextKind::InvalidArg, ContextKind::InvalidValue, ContextKind::InvalidSubcommand] {
        let Some(ContextValue::String(word)) = error.get(kind) else { continue };
        // A flag that lacks its value takes the command instead. A mistyped value such as "5 minuts" is still shown.
        let is_command = kind == ContextKind::InvalidValue
            && word.trim().contains(' ')
            && !word.trim().starts_with(|c: char| c.is_ascii_digit() || c == '-');
        let redacted = redact_command(word).filter(|_| is_misplaced || is_command).unwrap_or_else(|| word.clone());
        let shown = if may_be_secret(word) { "(not shown)".to_owned() } else { escape::text(&redacted) };
        if shown != *word {
            error.insert(kind, ContextValue::String(shown));
            // The tip would quote the argument again.
            error.remove(ContextKind::Suggested);
        }
    }
    redact(error.to_string(), arguments).lines().map(|line| escape::text(line) + "\n").collect()
}

/// Removes URLs and keys from a usage error, which quotes a misplaced argument.
fn redact(message: String, arguments: &[OsString]) -> String {
    let secrets = arguments.iter().filter_map(|word| word.to_str()).filter(|word| may_be_secret(word));
    secrets
        .flat_map(|word| {
            [word, word.split_once('=').filter(|_| word.starts_with('-')).map_or(word, |(_, value)| value)]
        })
        .filter(|secret| !secret.is_empty())
        .fold(message, |message, secret| message.replace(secret, "(not shown)"))
}

fn max_time(text: &str) -> Result<Duration, &'static str> {
    Some(time(text)?).filter(|time| !time.is_zero()).ok_or("must be greater than 0; omit the flag for no limit")
}

fn positive(text: &str) -> Result<Duration, &'static str> {
    Some(time(text)?).filter(|time| !time.is_zero()).ok_or("must be greater than 0")
}

fn kill_after(text: &str) -> Result<Duration, &'static str> {
    if cfg!(windows) {
        Err("not available on Windows, where --max-time terminates the job immediately")
    } else {
        time(text)
    }
}

fn wait(text: &str) -> Result<quorlock::Wait, &'static str> {
    if text.trim().eq_ignore_ascii_case("forever") { Ok(quorlock::Wait::Forever) } else { time(text).map(Into::into) }
}
