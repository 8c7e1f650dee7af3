//! The least-privilege user that the manual describes.

use crate::Server;

const MANUAL: &str = include_str!("../../../docs/redis-keys.md");

impl Server {
    /// Creates the manual's user `locks`, with these rules in addition.
    pub fn add_lock_user(&self, rules: &[&str]) {
        let command = MANUAL.lines().find(|line| line.starts_with("ACL SETUSER locks ")).expect("the manual has it");
        self.cmd(&command.split(' ').chain(rules.iter().copied()).collect::<Vec<_>>());
    }
}

/// Adds the login of [`Server::add_lock_user`] to a URL.
pub fn as_lock_user(url: &str) -> String {
    url.replacen("://", "://locks:secret@", 1)
}
