//! The command `quorlock`, as a library: so the wheel and the npm package have it without a second copy of the core.

mod arguments;
#[cfg(unix)]
mod child;
mod exit;
mod look;
#[cfg(unix)]
mod run;
mod show;
#[cfg(unix)]
mod signals;
#[cfg(unix)]
mod watchdog;

use arguments::{Arguments, Command};
use clap::CommandFactory;
use exit::Ended;
use std::ffi::OsString;
use std::io::Write;

/// Does what these words say, which stood behind the program's name, and gives the exit status. It takes over the signals of the process.
pub fn main(words: Vec<OsString>) -> u8 {
    #[cfg(unix)]
    signals::take_from_host();
    let ended = std::panic::catch_unwind(|| Arguments::read(words).map_or_else(Ok, act));
    ended.unwrap_or(Ok(exit::BUG)).unwrap_or_else(exit::Failure::tell)
}

fn act(Arguments { servers, command }: Arguments) -> Ended {
    match command {
        #[cfg(unix)]
        Command::Run(job) => run::run(&servers, &job),
        #[cfg(not(unix))]
        Command::Run(_) => Err(exit::Failure::new(exit::USAGE, "run needs the signals of Linux or macOS")),
        Command::Status { name: Some(name), json, .. } => look::status(&servers.client()?, &name, json),
        Command::Status { name: None, prefix, json } => {
            look::list(&servers.client()?, &prefix.unwrap_or_default(), json)
        }
        Command::Watch { name, json } => look::watch(&servers.client()?, &name, json),
        Command::Break { name, yes } => look::break_lock(&servers.client()?, &name, yes),
        Command::Ping { json } => look::ping(&servers.client()?, json),
        Command::Completion { shell } => {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut Arguments::command(), "quorlock", &mut script);
            std::io::stdout().write_all(&script)?;
            Ok(0)
        }
    }
}
