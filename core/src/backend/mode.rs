//! What a lease excludes: everybody else, writers only, or more than so many others.
//!
//! A lock proper has one owner, a plain string key that other libraries know. What several can hold is a sorted set of their tokens, by when
//! each runs out, by the server's clock. What stands behind a token's 73 characters says what its owner may do (`r`, `w`, or the number of permits
//! that it knows), so a script that lets waiters in sees whether there is room. It lets them in from the head of the queue until one has none:
//! who comes later, but would have room, waits behind it. Its scripts (`scripts/shared/`) take the same arguments and answer as those of a lock
//! do, so that rounds, waiting, renewal and loss are the same for all.
//!
//! On a quorum a majority of readers and one of a writer share a server, which does not hold both. Tentative holders yield to earlier tickets, as
//! for a lock. A writer's fence must be confirmed exactly; a reader takes the largest that its majority knows, which is at least the last
//! writer's, and below the next one's.
//!
//! A lease that takes several permits has a member in the set for each. Its token ends in `R.n`, where a plain one ends in the number of permits:
//! versions that know of one permit only read that as a number, and so let it in while R at most are held. What it then lacks it gets with its
//! claim, if there is room. A waiter whose program knows of fewer permits than others is passed by those: so a deploy that raises the number is
//! not held up.

/// How a lease shares its name with others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    /// A lock: nobody else.
    Exclusive,
    /// So many permits of a semaphore.
    Permits { take: u32, of: u32 },
    /// With other readers.
    Read,
    /// Without any reader or other writer.
    Write,
}

/// The length of a token without what stands behind it.
const PLAIN: usize = 73;

impl Mode {
    /// One for each set of keys that a name has. The lock itself comes first.
    pub(crate) const KINDS: [Mode; 3] = [Mode::Exclusive, Mode::Write, Mode::Permits { take: 1, of: 1 }];

    /// What the keys of a name end with; nothing for those of a lock.
    pub(crate) fn side(self) -> Option<&'static str> {
        match self {
            Mode::Exclusive => None,
            Mode::Permits { .. } => Some("semaphore"),
            Mode::Read | Mode::Write => Some("rw"),
        }
    }

    /// Adds to a fresh token what its owner may do.
    pub(crate) fn mark(self, token: &mut String) {
        match self {
            Mode::Exclusive => {}
            Mode::Permits { take: 1, of } => token.push_str(&of.to_string()),
            // What versions that know of one permit only read as a number: see `holders.lua`.
            Mode::Permits { take, of } => token.push_str(&format!("{}.{take}", of - take)),
            Mode::Read => token.push('r'),
            Mode::Write => token.push('w'),
        }
    }

    /// What the owner of this token may do; `None` if it is no token.
    pub(crate) fn of(token: &str) -> Option<Mode> {
        match token.split_at_checked(PLAIN)?.1 {
            "" => Some(Mode::Exclusive),
            "r" => Some(Mode::Read),
            "w" => Some(Mode::Write),
            permits => match permits.split_once('.') {
                None => Some(Mode::Permits { take: 1, of: permits.parse().ok()? }),
                Some((rest, take)) => {
                    let (rest, take): (u32, u32) = (rest.parse().ok()?, take.parse().ok()?);
                    Some(Mode::Permits { take, of: rest.checked_add(take)? })
                }
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_tells_what_its_owner_may_do() {
        let permits = [(1, 1), (1, u32::MAX), (3, 4), (4, 4), (10, 20), (100, 101)];
        let permits = permits.map(|(take, of)| Mode::Permits { take, of });
        for mode in [Mode::Exclusive, Mode::Read, Mode::Write].into_iter().chain(permits) {
            let mut token = "a".repeat(PLAIN);
            mode.mark(&mut token);
            assert_eq!(Mode::of(&token), Some(mode));
        }
        let ends = ["x", "1.", "4294967295.1"].map(|end| format!("{}{end}", "a".repeat(PLAIN)));
        for wrong in ["", "a", &"a".repeat(PLAIN - 1)].into_iter().chain(ends.iter().map(String::as_str)) {
            assert_eq!(Mode::of(wrong), None, "{wrong}");
        }
    }
}
