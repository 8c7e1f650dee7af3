//! Runs a list of acquires or releases. The history gets its calls one by one, and the list must have their effect.

use crate::history::Event;
use crate::servers::{Keys, script_arguments};
use crate::world::World;
use quorlock::memory_parts::{Bytes, Content, Reply};

/// Returns the calls of a list, if `file` is one that acquires or releases and the command has several.
pub fn calls_of(file: &str, command: &[Bytes]) -> Option<Vec<Vec<Bytes>>> {
    let own_args: &[usize] = match file.trim_start_matches("shared/") {
        "acquire.lua" => &[0, 5, 9, 10],
        "release.lua" => &[0, 4],
        _ => return None,
    };
    let (keys, mut args) = script_arguments(command);
    let key_count = if file.starts_with("shared/") { 4 } else { 5 };
    let start = [command[0].clone(), command[1].clone(), key_count.to_string().into_bytes()];
    let mut calls: Vec<_> = keys.chunks_exact(key_count).map(|keys| [&start[..], keys].concat()).collect();
    for position in 0.. {
        let width = if own_args.contains(&position) { calls.len() } else { 1 };
        let Some(column) = args.split_off(..width) else { break };
        calls.iter_mut().zip(column.iter().cycle()).for_each(|(call, arg)| call.push(arg.clone()));
    }
    (calls.len() > 1).then_some(calls)
}

/// Returns a call's reply as a part of its list's. A fence alone stands for `{1, fence}`.
fn flattened(reply: &Reply) -> Vec<Reply> {
    match reply {
        Reply::List(items) if items.len() == 2 && items[0] == Reply::Int(1) => vec![items[1].clone()],
        Reply::List(items) => [Reply::Int(-1 - items.len() as i64)].into_iter().chain(items.clone()).collect(),
        Reply::Error(_) => vec![Reply::Int(-1)],
        reply => vec![reply.clone()],
    }
}

/// Rewrites each `{1, fence}` in the reply to a list as the fence alone.
fn with_bare_fences(mut items: &[Reply]) -> Vec<Reply> {
    let mut replies = Vec::new();
    while let Some(first) = items.split_off_first() {
        replies.extend(match first {
            Reply::Int(header @ ..-1) => {
                flattened(&Reply::List(items.split_off(..(-1 - header) as usize).unwrap_or_default().to_vec()))
            }
            reply => vec![reply.clone()],
        });
    }
    replies
}

/// The keys that have not expired. A fence's TTL depends on whether it was the first of its microsecond, so it is left out.
fn comparable(keys: &Keys, now_ms: i64) -> Vec<(&Bytes, &Content, Option<i64>)> {
    let live = keys.iter().filter(|(_, entry)| entry.expires_at_ms.is_none_or(|end| end >= now_ms));
    live.map(|(key, entry)| (key, &entry.content, entry.expires_at_ms.filter(|_| !key.ends_with(b":fence")))).collect()
}

impl World {
    pub fn run_list(&mut self, id: usize, command: &[Bytes], calls: &[Vec<Bytes>]) -> Reply {
        let node = self.connections[id].node;
        let engine = &mut self.nodes[node].engine;
        let (before, earlier_messages) = (engine.keyspace.keys.clone(), std::mem::take(&mut engine.keyspace.published));
        let reply = engine.run(&mut self.lua, id as u64, command);
        let keys = std::mem::replace(&mut engine.keyspace.keys, before);
        let messages = std::mem::take(&mut engine.keyspace.published);

        // A list ends if its first call fails.
        let calls = if matches!(reply, Reply::List(_)) { calls } else { &calls[..1] };
        let (mut replies, mut messages_of_calls) = (Vec::new(), Vec::new());
        for call in calls {
            replies.extend(flattened(&self.script(id, call)));
            messages_of_calls.append(&mut self.nodes[node].engine.keyspace.published);
        }
        let keyspace = &mut self.nodes[node].engine.keyspace;
        let items = if let Reply::List(items) = &reply { with_bare_fences(items) } else { flattened(&reply) };
        let now_ms = keyspace.now_us / 1000;
        let is_same = items == replies
            && messages == messages_of_calls
            && comparable(&keys, now_ms) == comparable(&keyspace.keys, now_ms);
        keyspace.published = [earlier_messages, messages].concat();
        if !is_same {
            let what = format!("list: its effect is not that of its calls: it replies {items:?}, and they {replies:?}");
            self.record_event(Event::Violation(what));
        }
        reply
    }
}
