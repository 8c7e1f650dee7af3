//! Finds the file that a command name refers to. Rust's own search tries only `.exe`, so it would miss `npm`, which is `npm.cmd`.

use std::env;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};

/// What Windows can start without a file association, in the order of the default `PATHEXT`.
const EXTENSIONS: [&str; 4] = ["com", "exe", "bat", "cmd"];

/// Searches `PATH` unless `name` has a directory. As in PowerShell, the current directory is not searched. Returns `name` if nothing matches.
pub(super) fn find(name: &OsStr) -> PathBuf {
    let path = Path::new(name);
    let directories: Vec<PathBuf> = match path.file_name() == Some(name) {
        true => {
            env::split_paths(&env::var_os("PATH").unwrap_or_default()).filter(|entry| entry != Path::new("")).collect()
        }
        false => vec![PathBuf::new()],
    };
    let has_extension =
        path.extension().is_some_and(|own| EXTENSIONS.iter().any(|known| own.eq_ignore_ascii_case(known)));
    let with_extension = |extension| PathBuf::from([name, OsStr::new(extension)].join(OsStr::new(".")));
    let files = if has_extension { vec![path.to_owned()] } else { EXTENSIONS.map(with_extension).into() };
    let mut candidates = directories.iter().flat_map(|directory| files.iter().map(|file| directory.join(file)));
    candidates.find(|candidate| candidate.is_file()).unwrap_or_else(|| path.to_owned())
}
