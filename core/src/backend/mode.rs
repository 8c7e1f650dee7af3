//! The mode of a lease (exclusive, semaphore, read or write), and how it is encoded in the owner token.
//!
//! On Redis, an exclusive lock is a plain string key that other libraries understand. A shared lock is a sorted set of tokens, scored by
//! their expiry on the server's clock. The suffix after a token's 73 characters is its mode: `r`, `w`, or the semaphore's total permits.
//! The server can thus tell whether a waiter fits. It admits waiters from the head of the queue until one does not fit, and later ones wait
//! even if they would fit. Requests and replies are the same in all modes, and so are acquiring, waiting, renewal and loss detection.
//!
//! On a quorum, a reader's majority and a writer's majority share a server, which never grants both. Tentative holders yield to earlier
//! tickets, as for an exclusive lock. A writer's fence must be confirmed exactly. A reader takes the largest fence in its majority, which
//! is at least the last writer's and below the next writer's.
//!
//! A lease with N permits has N members in the set, and its token ends in `R.N`, where R is the total minus N. Versions that support only
//! one permit per lease read that as a decimal number, and so admit it while at most R permits are held. Its claim then takes the missing
//! permits, if they are free. A waiter that is configured with a smaller total is overtaken by those with a larger one, so that a
//! deployment that raises the total is not blocked.

/// How a lease shares its name with others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    Exclusive,
    /// `count` of a semaphore's `total` permits.
    Permits {
        count: u32,
        total: u32,
    },
    Read,
    Write,
}

/// The length of a token without its mode suffix.
pub(crate) const BASE_TOKEN_LEN: usize = 73;

impl Mode {
    /// One mode for each set of keys that a name can have, starting with the exclusive lock.
    pub(crate) const KINDS: [Mode; 3] = [Mode::Exclusive, Mode::Write, Mode::Permits { count: 1, total: 1 }];

    /// The suffix of the keys in this mode. An exclusive lock has none.
    pub(crate) fn key_suffix(self) -> Option<&'static str> {
        match self {
            Mode::Exclusive => None,
            Mode::Permits { .. } => Some("semaphore"),
            Mode::Read | Mode::Write => Some("rw"),
        }
    }

    /// How many leases of this mode can hold the lock together.
    pub(crate) fn max_holders(self) -> usize {
        match self {
            Mode::Exclusive | Mode::Write => 1,
            Mode::Permits { count, total } => (total / count.max(1)) as usize,
            Mode::Read => usize::MAX,
        }
    }

    /// Appends this mode to a new token.
    pub(crate) fn append_to(self, token: &mut String) {
        match self {
            Mode::Exclusive => {}
            Mode::Permits { count: 1, total } => token.push_str(&total.to_string()),
            // Versions that support only one permit per lease read this as a decimal number.
            Mode::Permits { count, total } => token.push_str(&format!("{}.{count}", total - count)),
            Mode::Read => token.push('r'),
            Mode::Write => token.push('w'),
        }
    }

    /// Returns the mode of a token, or `None` if the token is malformed.
    pub(crate) fn from_token(token: &str) -> Option<Mode> {
        match token.split_at_checked(BASE_TOKEN_LEN)?.1 {
            "" => Some(Mode::Exclusive),
            "r" => Some(Mode::Read),
            "w" => Some(Mode::Write),
            permits => match permits.split_once('.') {
                None => Some(Mode::Permits { count: 1, total: permits.parse().ok()? }),
                Some((others, count)) => {
                    let (others, count) = (others.parse::<u32>().ok()?, count.parse().ok()?);
                    Some(Mode::Permits { count, total: others.checked_add(count)? })
                }
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mode_round_trips_through_a_token() {
        let permits = [(1, 1), (1, u32::MAX), (3, 4), (4, 4), (10, 20), (100, 101)];
        let permits = permits.map(|(count, total)| Mode::Permits { count, total });
        for mode in [Mode::Exclusive, Mode::Read, Mode::Write].into_iter().chain(permits) {
            let mut token = "a".repeat(BASE_TOKEN_LEN);
            mode.append_to(&mut token);
            assert_eq!(Mode::from_token(&token), Some(mode));
        }
        let malformed = ["x", "1.", "4294967295.1"].map(|suffix| format!("{}{suffix}", "a".repeat(BASE_TOKEN_LEN)));
        for invalid in
            ["", "a", &"a".repeat(BASE_TOKEN_LEN - 1)].into_iter().chain(malformed.iter().map(String::as_str))
        {
            assert_eq!(Mode::from_token(invalid), None, "{invalid}");
        }
    }
}
