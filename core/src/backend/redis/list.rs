//! Decides which calls share one request, and builds that request. It does no I/O.
//!
//! A list has the keys of all its calls, and then the arguments of one call. An argument that is each call's own is repeated in its place,
//! once for each call. So a list of one call is that call.

use super::{layout::Layout, priority::Priority, script::Call};
use crate::backend::hash_tag::hash_slot;
use redis::Cmd;
use smallvec::SmallVec;

/// Bounds the time for which one script keeps the server from its other clients.
const MAX_CALLS: usize = 64;

/// Whether `call` can share a request with others.
pub(super) fn can_share(call: &Call) -> bool {
    call.shares_reply || call.list_form().is_some()
}

/// A call, with its arguments at hand.
pub(super) struct Entry<'a> {
    call: &'a Call,
    args: SmallVec<&'a [u8], 20>,
    /// The slot of its keys on a cluster node, and 0 elsewhere.
    slot: u16,
}

impl<'a> Entry<'a> {
    /// `layout` is that of the server, if it has been identified.
    pub(super) fn new(call: &'a Call, layout: Option<Layout>) -> Entry<'a> {
        let mut entry = Entry { call, args: call.args().collect(), slot: 0 };
        if layout == Some(Layout::ClusterNode) {
            entry.slot = hash_slot(entry.first_key());
        }
        entry
    }

    fn first_key(&self) -> &[u8] {
        self.args[self.call.key_positions().start]
    }

    fn after_keys(&self) -> &[&'a [u8]] {
        &self.args[self.call.key_positions().end..]
    }

    /// Whether one request can stand for both calls: on one machine, with one script, one timeout and one answer from the gate.
    fn is_like(&self, other: &Entry, layout: Option<Layout>) -> bool {
        // A proxy's shards are not slots.
        let shares_machine = match layout {
            Some(Layout::Standalone | Layout::ClusterNode) => self.slot == other.slot,
            Some(Layout::Proxy) | None => self.first_key() == other.first_key(),
        };
        let class = |call: &Call| {
            (
                call.priority,
                call.new_lease_ttl,
                call.background,
                call.needs_safe_server,
                call.is_poll,
                call.shares_reply,
            )
        };
        if !shares_machine || self.args.len() != other.args.len() || class(self.call) != class(other.call) {
            return false;
        }
        let Some(form) = self.call.list_form() else { return self.args == other.args };
        let keys = self.call.key_positions().start;
        let mut args = self.after_keys().iter().zip(other.after_keys()).enumerate();
        self.args[..keys] == other.args[..keys] && args.all(|(at, (a, b))| form.own_args.contains(&at) || a == b)
    }

    /// Calls on one key keep their order. Only a release may overtake the acquire of another token, as it does when both wait for permits.
    fn may_overtake(&self, earlier: &Entry) -> bool {
        let is_release = self.call.priority == Priority::Holder && self.call.new_lease_ttl.is_none();
        self.first_key() != earlier.first_key()
            || (is_release
                && earlier.call.priority == Priority::Acquire
                && self.after_keys().first() != earlier.after_keys().first())
    }
}

/// Divides calls into lists, which must be sent in the order returned. Each has the indexes of its calls.
pub(super) fn group(entries: &[Entry], layout: Option<Layout>) -> Vec<Vec<usize>> {
    let mut lists: Vec<Vec<usize>> = Vec::new();
    for (index, entry) in entries.iter().enumerate() {
        let can_join = |&at: &usize| {
            let mut overtaken = lists[at + 1..].iter().flatten();
            lists[at].len() < MAX_CALLS && overtaken.all(|&earlier| entry.may_overtake(&entries[earlier]))
        };
        match lists.iter().rposition(|list| entry.is_like(&entries[list[0]], layout)).filter(can_join) {
            Some(at) => lists[at].push(index),
            None => lists.push(vec![index]),
        }
    }
    lists
}

/// Returns the request for one list of [`group`], or `None` if its first call serves as that.
pub(super) fn request(entries: &[Entry], list: &[usize]) -> Option<Call> {
    let (first, calls) = (&entries[list[0]], || list.iter().map(|&index| &entries[index]));
    let form = first.call.list_form().filter(|_| list.len() > 1)?;
    let size: usize = first.args.iter().map(|arg| arg.len()).sum();
    let mut command = Cmd::with_capacity(list.len() * first.args.len(), list.len() * size);
    command.arg(first.args[0]).arg(first.args[1]).arg(list.len() * form.keys);
    for key in calls().flat_map(|entry| &entry.args[entry.call.key_positions()]) {
        command.arg(key);
    }
    for at in 0..first.after_keys().len() {
        let count = if form.own_args.contains(&at) { list.len() } else { 1 };
        calls().take(count).for_each(|entry| _ = command.arg(entry.after_keys()[at]));
    }
    let mut call = first.call.for_list(list.len(), command);
    // The gate may hurry for a caller whose wait ends soon, but not for those who share its request.
    call.urgency.deadline = None;
    Some(call)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backend::redis::script::{ACQUIRE, RELEASE, Script};

    fn call(script: &'static Script, name: &str, token: &str) -> Call {
        Call::new(script, ["", ":fence", ":label", ":queue", ":handoff"].map(|end| format!("{name}{end}"))).with(token)
    }

    fn acquire(name: &str, token: &str, ttl: u32) -> Call {
        call(&ACQUIRE, name, token).with((ttl, 9000))
    }

    fn lists(calls: &[Call], layout: Option<Layout>) -> Vec<Vec<usize>> {
        group(&calls.iter().map(|call| Entry::new(call, layout)).collect::<Vec<_>>(), layout)
    }

    const STANDALONE: Option<Layout> = Some(Layout::Standalone);

    #[test]
    fn a_list_has_all_keys_each_token_and_the_settings_once() {
        let calls = [acquire("a", "x", 5), acquire("b", "y", 5)];
        let entries = calls.each_ref().map(|call| Entry::new(call, STANDALONE));
        let list = request(&entries, &[0, 1]).unwrap();
        let words: Vec<_> = list.args().skip(2).map(String::from_utf8_lossy).collect();
        assert_eq!(
            words.join(" "),
            "10 a a:fence a:label a:queue a:handoff b b:fence b:label b:queue b:handoff x y 5 9000"
        );
        assert!(request(&entries, &[1]).is_none());
    }

    #[test]
    fn only_calls_with_the_same_script_and_settings_share_a_list() {
        let calls = [acquire("a", "x", 5), call(&RELEASE, "b", "y"), acquire("c", "z", 6), acquire("d", "w", 5)];
        assert_eq!(lists(&calls, STANDALONE), [vec![0, 3], vec![1], vec![2]]);
    }

    #[test]
    fn a_list_stays_on_one_machine() {
        let calls = ["{a}1", "{b}", "{a}2", "{a}1"].map(|name| acquire(name, "x", 5));
        assert_eq!(lists(&calls, STANDALONE), [[0, 1, 2, 3]]);
        assert_eq!(lists(&calls, Some(Layout::ClusterNode)), [vec![0, 2, 3], vec![1]]);
        for layout in [Some(Layout::Proxy), None] {
            assert_eq!(lists(&calls, layout), [vec![0, 3], vec![1], vec![2]]);
        }
    }

    #[test]
    fn on_one_key_only_a_release_overtakes_and_only_the_acquire_of_another_token() {
        let release = |token| call(&RELEASE, "a", token);
        assert_eq!(lists(&[acquire("a", "x", 5), release("y"), acquire("a", "z", 5)], STANDALONE), [[0], [1], [2]]);
        assert_eq!(lists(&[release("x"), acquire("a", "y", 5), release("y")], STANDALONE), [[0], [1], [2]]);
        assert_eq!(lists(&[release("x"), acquire("a", "y", 5), release("z")], STANDALONE), [vec![0, 2], vec![1]]);
    }

    #[test]
    fn a_list_has_at_most_64_calls() {
        let calls: Vec<_> = (0..130).map(|name| acquire(&name.to_string(), "x", 5)).collect();
        assert_eq!(lists(&calls, STANDALONE).iter().map(Vec::len).collect::<Vec<_>>(), [64, 64, 2]);
    }

    #[test]
    fn only_identical_reads_share_a_reply() {
        let reads = ["a", "b", "a"].map(|key| {
            let mut call = Call::command("GET", &[key]);
            call.shares_reply = true;
            call
        });
        assert_eq!(lists(&reads, STANDALONE), [vec![0, 2], vec![1]]);
    }
}
