//! The least-privilege user that the manual describes.

use crate::Server;
use std::path::{Path, PathBuf};

/// Returns the text of every page in the folder and below it.
fn pages(folder: &Path) -> String {
    let paths = std::fs::read_dir(folder).expect("the manual's folder").map(|entry| entry.expect("an entry").path());
    let text = |path: PathBuf| match path.extension() {
        _ if path.is_dir() => pages(&path),
        Some(extension) if extension == "md" => std::fs::read_to_string(path).expect("a page"),
        _ => String::new(),
    };
    paths.map(text).collect()
}

fn documented_command() -> String {
    let manual = pages(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs"));
    let found: Vec<_> = manual.lines().filter(|line| line.starts_with("ACL SETUSER locks ")).collect();
    assert_eq!(found.len(), 1, "the manual should define the user once");
    found[0].to_owned()
}

impl Server {
    /// Creates the manual's user `locks`, with these rules in addition.
    pub fn add_lock_user(&self, rules: &[&str]) {
        self.cmd(&documented_command().split(' ').chain(rules.iter().copied()).collect::<Vec<_>>());
    }
}

/// Adds the login of [`Server::add_lock_user`] to a URL.
pub fn as_lock_user(url: &str) -> String {
    url.replacen("://", "://locks:secret@", 1)
}
