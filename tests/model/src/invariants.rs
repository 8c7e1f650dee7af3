//! What is promised, in other words than those of the scripts.

use crate::scripts::Run;
use crate::state::{Client, Model, Phase, State, Wants};

/// What readers and writers exclude.
pub const TOGETHER: &str = "a writer holds alone, a reader with readers";
/// What permits exclude.
pub const PERMITS: &str = "no more permits are taken than whoever comes in last knows";
/// Two that want three of four never get two each.
pub const WHOLE: &str = "several permits are taken all or none";
/// But for those that know of more permits.
pub const ORDER: &str = "nobody comes in past a waiter that has been awake, and waits longer";
/// After a release, a wait that is given up, and a break.
pub const AT_ONCE: &str = "who may come in then is let in at once";
/// Whoever asks gets what is free, unless it is for somebody else.
pub const FREE: &str = "what nobody holds is not refused";
/// A store can refuse those that come late.
pub const FENCE: &str = "a writer's fence is above all earlier ones, a reader's not below them";
/// Its next renewal ends the lease.
pub const BROKEN: &str = "nobody from before a break goes on";
/// Checked once all states are known.
pub const SERVED: &str = "nobody who is awake and has room sleeps for ever";

impl Model {
    /// Whether it can hold beside others, who have so many permits.
    fn fits(&self, i: usize, state: &State, have: impl Fn(usize, &Client) -> u8) -> bool {
        let others = (0..self.kinds.len()).filter(|&j| j != i).map(|j| (j, have(j, &state.clients[j])));
        let mut others = others.filter(|(_, has)| *has > 0);
        match self.kinds[i].wants {
            Wants::Read => others.all(|(j, _)| self.kinds[j].wants == Wants::Read),
            Wants::Write => others.next().is_none(),
            Wants::Permits { takes, knows } => others.map(|(_, has)| has).sum::<u8>() + takes <= knows,
        }
    }

    /// Whether somebody who is awake waits, has room beside those that hold for ever, and is kept out by nobody who has none.
    pub(crate) fn somebody_waits(&self, state: &State) -> bool {
        let stays = |i: usize, client: &Client| match client.holds() && !client.broken && self.kinds[i].stays {
            true => client.taken,
            false => 0,
        };
        let knows = |i: usize| self.kinds[i].permits().1;
        let ended = |client: &Client| matches!(client.phase, Phase::Idle | Phase::Holds | Phase::Done);
        let contends = |i: &usize| state.clients[*i].awake() && !ended(&state.clients[*i]);
        let all = || (0..self.kinds.len()).filter(contends);
        let kept_out = |i| all().any(|j| !self.fits(j, state, stays) && knows(j) >= knows(i));
        all().any(|i| !kept_out(i))
    }
}

impl Run<'_> {
    /// Notes a promise that is not kept.
    pub fn expect(&mut self, kept: bool, promise: &'static str) {
        if !kept {
            self.breaks.get_or_insert(promise);
        }
    }

    /// The server gives it permits: its first (`new`), or the rest.
    pub fn comes_in(&mut self, i: usize, new: bool) {
        let (model, state) = (self.model, self.state);
        let kind = model.kinds[i];
        let knows = |i: usize| model.kinds[i].permits().1;
        let have = |j: usize, client: &Client| match client.holds() && !client.broken {
            true => model.kinds[j].permits().0,
            false => client.taken,
        };
        self.expect(self.old || state.clients[i].taken == kind.permits().0, WHOLE);
        self.expect(model.fits(i, &state, have), if knows(i) > 0 { PERMITS } else { TOGETHER });
        let arrived = state.clients[i].arrived;
        let passed = state.clients[..model.kinds.len()].iter().enumerate().any(|(j, other)| {
            let longer = arrived == 0 || other.arrived < arrived;
            j != i && other.in_line && other.taken == 0 && longer && knows(j) >= knows(i)
        });
        // Those that poll have no place in the order.
        self.expect(!(passed && new) || kind.polls, ORDER);
    }

    /// Nobody stands in the queue who has room, and whom no earlier one without keeps out.
    pub fn all_let_in(&mut self) {
        let (model, state) = (self.model, self.state);
        // A writer that polls keeps readers out, and old scripts know nothing of more permits.
        if state.notes.writer > 0 || model.kinds.iter().any(|kind| kind.old) {
            return;
        }
        let knows = |i: usize| model.kinds[i].permits().1;
        let fits = |i| model.fits(i, &state, |_, client| client.taken);
        let waits = || (0..model.kinds.len()).filter(|&i| state.clients[i].queued && state.clients[i].hears);
        let earlier = |i: usize| waits().filter(move |&j| state.clients[j].ticket < state.clients[i].ticket);
        let left_out = waits().any(|i| fits(i) && earlier(i).all(|j| fits(j) || knows(j) < knows(i)));
        self.expect(!left_out, AT_ONCE);
    }

    /// Its lease begins, with this fence.
    pub fn begins(&mut self, i: usize, fence: u8) {
        let kind = self.model.kinds[i];
        self.expect(self.state.clients[i].taken == kind.permits().0, WHOLE);
        match kind.wants {
            Wants::Write => {
                self.expect(fence > self.state.top, FENCE);
                self.state.top = fence;
            }
            Wants::Read => self.expect(fence >= self.state.top, FENCE),
            Wants::Permits { .. } => {}
        }
    }
}
