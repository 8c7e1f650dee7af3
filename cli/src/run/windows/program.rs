//! Builds the command that the user has typed: finds its file, and keeps its quoting.
//!
//! Rust's own search tries only `.exe`, so it would miss `npm`, which is `npm.cmd`. Rust's own quoting suits only programs that parse their
//! command line as C does, which `cmd`, `find` and `msiexec` do not.
#![allow(unsafe_code)]

use std::env;
use std::ffi::{OsStr, OsString};
use std::io::{self, ErrorKind};
use std::os::windows::ffi::{OsStrExt, OsStringExt};
use std::os::windows::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

#[link(name = "kernel32")]
unsafe extern "system" {
    safe fn GetCommandLineW() -> *const u16;
}

/// What Windows can start without a file association, in the order of the default `PATHEXT`.
const EXTENSIONS: [&str; 4] = ["com", "exe", "bat", "cmd"];
const BATCH_EXTENSIONS: [&str; 2] = ["bat", "cmd"];
const QUOTE: u16 = b'"' as u16;
const BACKSLASH: u16 = b'\\' as u16;

/// `words` are the command's name and arguments, which end this process's own command line.
pub(super) fn command(words: &[OsString]) -> io::Result<Command> {
    let (file, arguments) = (find(&words[0])?, &words[1..]);
    let mut command = Command::new(&file);
    // cmd interprets the arguments of a batch file, so they need Rust's escaping.
    match as_typed(arguments).filter(|_| !has_extension(&file, &BATCH_EXTENSIONS)) {
        Some(text) => command.raw_arg(text),
        None => command.args(arguments),
    };
    Ok(command)
}

fn has_extension(path: &Path, extensions: &[&str]) -> bool {
    path.extension().is_some_and(|own| extensions.iter().any(|known| own.eq_ignore_ascii_case(known)))
}

/// Searches `PATH` unless `name` has a directory. As in PowerShell, the current directory is not searched.
fn find(name: &OsStr) -> io::Result<PathBuf> {
    let path = Path::new(name);
    let with_extension = |extension| PathBuf::from([name, OsStr::new(extension)].join(OsStr::new(".")));
    let files =
        if has_extension(path, &EXTENSIONS) { vec![path.to_owned()] } else { EXTENSIONS.map(with_extension).into() };
    let file_in = |directory: &Path| files.iter().map(|file| directory.join(file)).find(|file| file.is_file());
    let (local, is_bare) = (file_in(Path::new("")), path.file_name() == Some(name));
    let search_path = env::var_os("PATH").unwrap_or_default();
    let mut directories = env::split_paths(&search_path).filter(|entry| entry != Path::new(""));
    let found = if is_bare { directories.find_map(|directory| file_in(&directory)) } else { local.clone() };
    match (found, local) {
        (Some(file), _) => Ok(file),
        (None, Some(_)) => {
            Err(io::Error::new(ErrorKind::NotFound, format!(r"not in PATH: write .\{}", name.display())))
        }
        // Rust would start cmd even for a missing batch file.
        _ if has_extension(path, &BATCH_EXTENSIONS) => Err(io::Error::new(ErrorKind::NotFound, "file not found")),
        _ if !is_bare && path.is_file() && has_extension(path, &["ps1", "py", "js", "sh", "vbs"]) => {
            Err(io::Error::other("it is a script: put its interpreter before it"))
        }
        // Rust also searches the system's directories.
        _ => Ok(path.to_owned()),
    }
}

/// Returns the end of this process's command line, if that is where `arguments` come from.
fn as_typed(arguments: &[OsString]) -> Option<OsString> {
    let start = GetCommandLineW();
    // SAFETY: the text ends with a zero, and lives as long as the process.
    let line = unsafe { std::slice::from_raw_parts(start, (0..).take_while(|at| *start.add(*at) != 0).count()) };
    let words = split(line);
    let tail = &words[words.len().checked_sub(arguments.len())?..];
    // Parsing removes only quotes and backslashes.
    let is_kept = |unit: &u16| ![QUOTE, BACKSLASH].contains(unit);
    let is_same = tail.iter().zip(arguments).all(|(word, argument)| {
        line[word.clone()].iter().copied().filter(is_kept).eq(argument.encode_wide().filter(is_kept))
    });
    is_same.then_some(OsString::from_wide(&line[tail.first()?.start..]))
}

/// Returns where the words of a command line are, by the rules of the C runtime.
fn split(line: &[u16]) -> Vec<std::ops::Range<usize>> {
    let (mut words, mut start, mut quoted, mut escaped) = (Vec::new(), None, false, false);
    for (at, &unit) in line.iter().enumerate() {
        if !quoted && [b' '.into(), b'\t'.into()].contains(&unit) {
            words.extend(start.take().map(|start| start..at));
        } else {
            start.get_or_insert(at);
        }
        quoted ^= unit == QUOTE && !escaped;
        escaped = unit == BACKSLASH && !escaped;
    }
    words.extend(start.map(|start| start..line.len()));
    words
}
