//! The calls of a rate limit to its servers, and what their replies add up to.

use super::{Decision, Part, RateLimit, burst};
use crate::backend::interface::{Backend, using};
use crate::backend::redis::reply::Reply;
use crate::backend::redis::script::{Call, RATE, RATE_SEVERAL};
use crate::error::Result;
use crate::lease::client_state::ClientState;
use crate::primitives::rate_limit::accounts::TakenAt;
use crate::primitives::rate_limit::local_state::LocalState;
use crate::quorum::ballot::Ballot;
use crate::quorum::votes::{Verdict, majority};
use std::cmp::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// What the servers have said.
pub(super) struct Asked {
    pub taken: u64,
    pub said: Decision,
    /// How much earlier than `retry_after` one of the servers has counted the tokens, beyond what their latency explains.
    pub disagreement: Duration,
    /// Where the tokens stand in the line of each server that took them. Servers that answer late are filled in later.
    pub places: Arc<[OnceLock<i64>]>,
}

impl RateLimit {
    /// Takes as many tokens from the servers as there are, from `n` to `most`, or none if they are fewer; only looks, with
    /// a `most` of 0. With `patience` they may be there only later, when `retry_after` says.
    pub(super) async fn ask(&self, shared: &ClientState, n: u64, most: u64, patience: Duration) -> Result<Asked> {
        if let Some(none) = self.parts.iter().find(|part| part.rate.limit == 0 && part.each > 0) {
            let said = Decision {
                allowed: n == 0,
                remaining: 0,
                retry_after: if n == 0 { Duration::ZERO } else { none.rate.per },
                full_after: Duration::ZERO,
                limit: 0,
            };
            return Ok(Asked { taken: 0, said, disagreement: Duration::ZERO, places: Arc::default() });
        }
        let began = shared.clock.now();
        let call = |backend: &dyn Backend| {
            using(backend.rate_limiter(), |it| it.run(self.call(n as i64, most, patience.as_micros() as i64)))
        };
        let mut ballot = Ballot::open(shared, call, |reply| reply.code() == 1);
        let need = majority(shared.links.len());
        let allowed = match ballot.decide().await {
            Verdict::Yes => true,
            Verdict::No => false,
            // Some failed, and the others differ: no majority has the tokens.
            Verdict::NoQuorum | Verdict::Undecided if ballot.tally.yes + ballot.tally.no >= need => false,
            Verdict::NoQuorum | Verdict::Undecided => return Err(ballot.failed(shared, "take tokens of", began)),
        };
        let answers = ballot.answers.iter().flatten().flatten();
        let which =
            answers.clone().find_map(|reply| self.parts.get(usize::try_from(reply.number(5)?).ok()?.checked_sub(1)?));
        let answers: Vec<_> = answers.map(|reply| [1, 2, 3, 4].map(|place| reply.number(place))).collect();
        let Part { rate, each, .. } = which.unwrap_or(&self.parts[0]);
        let (taken, said) = together(allowed, &answers, need, rate.limit / (*each).max(1));
        // Whatever a server says, nobody waits longer than it wants to.
        let said = if allowed { Decision { retry_after: said.retry_after.min(patience), ..said } } else { said };
        let earliest = answers.iter().filter_map(|[_, _, late, _]| late.map(i64::unsigned_abs)).min().unwrap_or(0);
        let explained = Duration::from_micros(earliest) + shared.clock.now().since(began);
        let disagreement = said.retry_after.saturating_sub(explained);
        let [places, times] = [(); 2].map(|()| shared.links.iter().map(|_| OnceLock::new()).collect::<Arc<[_]>>());
        note_places(&ballot, &places, &times);
        let at = TakenAt { moment: began + said.retry_after, times };
        for part in self.parts.iter().filter(|part| part.strict && allowed && taken > 0) {
            let tokens = taken.saturating_mul(part.each);
            part.taken.add(tokens, &at);
            shared.rate_limit_state.get::<LocalState>().taken.add(&part.key, part.rate.per, tokens, &at);
        }
        if !ballot.complete() {
            // The other servers have to count the tokens too.
            let places = places.clone();
            shared.process.spawn(async move {
                while ballot.next().await {
                    note_places(&ballot, &places, &at.times);
                }
            });
        }
        Ok(Asked { taken, said, disagreement, places })
    }

    /// Returns `n` tokens. For each server `place` says where they were reserved, or is `None` if it does not have them. If they were
    /// taken it is 0, or for a strict limit the negated time of the take.
    pub(super) async fn put_back(
        &self,
        shared: &ClientState,
        n: u64,
        place: impl Fn(usize) -> Option<i64>,
    ) -> Result<()> {
        let began = shared.clock.now();
        if n == 0 || self.parts.is_empty() || self.parts.iter().any(|part| part.rate.limit == 0) {
            return Ok(());
        }
        let call = |server| place(server).map_or_else(|| self.call(0, 0, 0), |place| self.call(-(n as i64), 0, place));
        let mut ballot = Ballot::each(
            shared,
            |server, backend| using(backend.rate_limiter(), |it| it.run(call(server))),
            |reply| reply.code() == 1,
        );
        match ballot.decide().await {
            Verdict::Yes => {
                ballot.go_on(shared);
                Ok(())
            }
            _ => Err(ballot.failed(shared, "return tokens to", began)),
        }
    }

    fn call(&self, n: i64, most: u64, patience_us: i64) -> Call {
        let notes: Vec<_> = self.parts.iter().map(Part::notes_key).collect();
        let keys: Vec<_> = self.parts.iter().zip(&notes).flat_map(|(part, notes)| [&*part.key, notes]).collect();
        let mut args = vec![n.to_string(), most.to_string(), patience_us.to_string()];
        for part in &self.parts {
            let Part { rate, strict, each, .. } = part;
            let per = rate.per.as_micros() as u64;
            let burst = if *strict { 0 } else { burst(rate) };
            args.extend([rate.limit, per, burst].map(|number| number.to_string()));
            args.push(mark([rate.limit, per, burst]));
            args.push(each.to_string());
        }
        let script = match &self.parts[..] {
            [Part { strict: false, .. }] => &RATE,
            _ => &RATE_SEVERAL,
        };
        Call::once(script, &keys, args.into_iter().map(String::into_bytes).collect())
    }
}

fn note_places(ballot: &Ballot<Reply>, places: &[OnceLock<i64>], times: &[OnceLock<i64>]) {
    for (server, answer) in ballot.answers.iter().enumerate() {
        if let Some(Ok(reply)) = answer
            && let (1, Some(place)) = (reply.code(), reply.number(6))
        {
            places[server].get_or_init(|| place);
            if let Some(time) = reply.number(7) {
                times[server].get_or_init(|| time);
            }
        }
    }
}

/// Eight digits that tell one limit from another, the same in every version: FNV-1a of its numbers.
fn mark(numbers: [u64; 3]) -> String {
    let bytes = numbers.into_iter().flat_map(u64::to_le_bytes);
    let hash =
        bytes.fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3));
    format!("{:08}", hash % 100_000_000)
}

/// What the servers that have answered say together: tokens taken; tokens left, us until so many are there, us until all
/// are.
fn together(allowed: bool, answers: &[[Option<i64>; 4]], need: usize, limit: u64) -> (u64, Decision) {
    // What a majority of them has reached: fewer may have answered, if one is enough to say no.
    let reached = |place: usize, order: fn(&u64, &u64) -> Ordering| {
        let mut figures: Vec<_> = answers.iter().map(|a| a[place].unwrap_or_default().unsigned_abs()).collect();
        figures.sort_unstable_by(order);
        figures.get(need - 1).or(figures.last()).copied().unwrap_or_default()
    };
    let tokens = |place| reached(place, |a, b| b.cmp(a));
    let us = |place| Duration::from_micros(reached(place, u64::cmp));
    (tokens(0), Decision { allowed, remaining: tokens(1), retry_after: us(2), full_after: us(3), limit })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_majority_says_how_much_is_taken_and_left() {
        let us = Duration::from_micros;
        let three = [[3, 5, 0, 10], [1, 0, 7, 30], [4, 3, 0, 20]].map(|answer| answer.map(Some));
        let (taken, said) = together(true, &three, 2, 9);
        assert_eq!((taken, said.remaining, said.retry_after, said.full_after), (3, 3, us(0), us(20)));
        let denied = [[0, 0, 9, 30], [1, 2, 0, 10], [0, 1, 4, 20]].map(|answer| answer.map(Some));
        let (taken, said) = together(false, &denied, 2, 9);
        assert_eq!((taken, said.remaining, said.retry_after, said.full_after), (0, 1, us(4), us(20)));
        let (_, said) = together(false, &denied[2..], 2, 9);
        assert_eq!(
            (said.remaining, said.retry_after, said.full_after),
            (1, us(4), us(20)),
            "of two servers one denies"
        );
    }
}
