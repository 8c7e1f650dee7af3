//! The `quorlock` command as a library, so that the wheel and the npm package include it without a second copy of the core.

mod admin;
mod arguments;
#[cfg(windows)]
mod console;
mod doctor;
mod escape;
mod exit;
#[cfg(unix)]
mod inherited;
mod jobs;
mod log;
mod obstacle;
mod ping;
mod record;
mod run;
mod schedule;
mod settings;
mod show;
#[cfg(unix)]
mod signals;
mod summary;
mod ticks;
mod time;
mod wrap;

use arguments::{Command, RunArguments};
use exit::Outcome;
#[cfg(unix)]
use inherited::Inherited;
use run::Supervisor;
use settings::Settings;
use std::ffi::OsString;
use std::io::Write;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// Runs the command inside Python or Node, and returns its exit status. `arguments` excludes the program name. `launcher` is the command
/// that starts this program again, which Windows needs in place of a fork.
///
/// It takes over the signals and the child processes of this process, and may terminate it, by a signal or on Windows with a status above 255.
#[cfg_attr(unix, expect(unused_variables))]
pub fn main(arguments: Vec<OsString>, launcher: &[OsString]) -> u8 {
    #[cfg(unix)]
    return main_on_unix(inherited::original_arguments(arguments), &Inherited::before_interpreter());
    #[cfg(windows)]
    run::serve_guard(&arguments).unwrap_or_else(|| {
        console::take_over();
        execute(arguments, |settings, job| run::run(settings, job, Supervisor::new(job, launcher)))
    })
}

/// As [`main`], in a process in which no interpreter has run.
#[cfg(unix)]
pub fn main_standalone(arguments: Vec<OsString>) -> u8 {
    main_on_unix(arguments, &Inherited::current())
}

#[cfg(unix)]
fn main_on_unix(arguments: Vec<OsString>, inherited: &Inherited) -> u8 {
    signals::ignore(libc::SIGPIPE);
    for signal in signals::TERMINATING {
        if inherited.ignores(signal) { signals::ignore(signal) } else { signals::terminate_on(signal) }
    }
    execute(arguments, |settings, job| run::run(settings, job, Supervisor::new(job, inherited)))
}

fn execute(arguments: Vec<OsString>, run: impl FnOnce(&Settings, &RunArguments) -> Outcome) -> u8 {
    let outcome = catch_unwind(AssertUnwindSafe(|| {
        let (command, flags) = arguments::parse(&arguments)?;
        let settings = || Settings::resolve(&flags).inspect(|settings| log::print_warnings(!settings.quiet));
        match command {
            Command::Run(job) => run(&settings()?, &job),
            Command::Status(status) => match &status.name {
                Some(name) if status.prometheus => admin::metrics(&settings()?, name),
                Some(name) => admin::status(&settings()?, name, status.json, &status.checks),
                None if status.jobs => jobs::list(&settings()?, &status),
                None => admin::list(&settings()?, &status),
            },
            Command::Watch { name, json } => admin::watch(&settings()?, &name, json),
            Command::Break { name, yes } => admin::break_lock(&settings()?, &name, yes),
            Command::Forget { name } => jobs::forget(&settings()?, &name),
            Command::Ticks(arguments) => ticks::ticks(&arguments, settings::is_quiet(&flags)?),
            Command::Ping(arguments) => ping::ping(&settings()?, &arguments),
            // Its report has the client's warnings, so they are not printed too.
            Command::Doctor(arguments) => doctor::doctor(&Settings::resolve(&flags)?, &arguments),
            Command::Completion { shell } => {
                let mut script = Vec::new();
                clap_complete::generate(shell, &mut arguments::definition(), "quorlock", &mut script);
                std::io::stdout().write_all(&script)?;
                Ok(0)
            }
        }
    }));
    let _ = std::io::stdout().flush();
    quorlock::log::flush();
    outcome.unwrap_or(Ok(exit::BUG)).unwrap_or_else(exit::Failure::report)
}
