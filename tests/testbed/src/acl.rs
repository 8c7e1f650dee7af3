//! The least-privilege user that the manual describes.

use crate::Server;

/// Returns the manual's `ACL SETUSER` command, from whichever page has it.
fn documented_command() -> String {
    let pages = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs")).expect("the manual's folder");
    let paths = pages.map(|page| page.expect("a page").path()).filter(|path| path.extension() == Some("md".as_ref()));
    let manual: String = paths.map(|path| std::fs::read_to_string(path).expect("a page")).collect();
    manual.lines().find(|line| line.starts_with("ACL SETUSER locks ")).expect("the manual has it").to_owned()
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
