//! The tokens of strict rate limits that a caller has taken and may still return.
//!
//! `give_back` does not say which take it undoes, so it is assumed to undo the oldest. Once that has left the window nothing is returned,
//! because the log would lose tokens that somebody has used.

use crate::runtime::InheritedMutex;
use crate::runtime::clock::Moment;
use crate::runtime::sync::Locked;
use std::collections::HashMap;
use std::fmt;
use std::sync::Mutex;
use std::time::Duration;

/// The most limits that one client keeps an account for. An account is never dropped, because a new one would not know the old takes.
const MAX_ACCOUNTS: usize = 1024;

/// When tokens were taken.
#[derive(Debug, Clone)]
pub(super) struct TakenAt {
    /// By the client's clock.
    pub moment: Moment,
    /// By the server's clock, in microseconds.
    pub time_us: Option<i64>,
}

/// The tokens of one limit that were taken and not returned.
#[derive(Default)]
pub(super) struct Account(InheritedMutex<Option<Balance>>);

impl fmt::Debug for Account {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Account").field(&self.0.lock()).finish()
    }
}

#[derive(Debug)]
struct Balance {
    tokens: u64,
    oldest: TakenAt,
}

impl Account {
    pub(super) fn add(&self, tokens: u64, at: &TakenAt) {
        let Some(mut balance) = self.0.lock() else { return };
        let balance = balance.get_or_insert_with(|| Balance { tokens: 0, oldest: at.clone() });
        if balance.tokens == 0 || at.moment < balance.oldest.moment {
            balance.oldest = at.clone();
        }
        balance.tokens = balance.tokens.saturating_add(tokens);
    }

    /// Removes up to `tokens`. Returns how many, and when the oldest was taken; `None` if nothing was ever added.
    pub(super) fn remove(&self, tokens: u64) -> Option<(u64, TakenAt)> {
        let mut balance = self.0.lock()?;
        let balance = balance.as_mut()?;
        let removed = tokens.min(balance.tokens);
        balance.tokens -= removed;
        Some((removed, balance.oldest.clone()))
    }
}

/// A client's accounts by key and period, for handles that return tokens without having taken any.
#[derive(Default)]
pub(super) struct Accounts(Mutex<HashMap<(String, Duration), Account>>);

impl Accounts {
    pub(super) fn add(&self, key: &str, per: Duration, tokens: u64, at: &TakenAt) {
        let (mut accounts, id) = (self.0.locked(), (key.to_owned(), per));
        if accounts.len() < MAX_ACCOUNTS || accounts.contains_key(&id) {
            accounts.entry(id).or_default().add(tokens, at);
        }
    }

    /// Like [`Account::remove`].
    pub(super) fn remove(&self, key: &str, per: Duration, tokens: u64) -> Option<(u64, TakenAt)> {
        self.0.locked().get(&(key.to_owned(), per))?.remove(tokens)
    }
}
