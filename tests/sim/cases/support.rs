//! Helpers that build a queue for the lock `a`.

use quorlock::memory_parts::Reply;
use quorlock::{Lease, Result};
use quorlock_sim::case::*;
use std::time::Duration;

pub const ONE_AND_THREE: [Servers; 2] = [Single, Quorum(3)];

/// Starts a process that holds the lock. The servers have the usual scripts afterwards.
pub async fn holder() -> (Process, Lease) {
    let client = client().await;
    let other = client.lock("other").acquire().await.unwrap();
    other.extend(None).await.unwrap();
    release(&other).await;
    let lease = client.lock("a").acquire().await.unwrap();
    (client, lease)
}

/// Like [`holder`], but the servers also have the script of a claim.
pub async fn holder_by_claim() -> (Process, Lease) {
    // A handoff within one client needs no claim.
    let ((_first, held), client) = (holder().await, client().await);
    let next = client.spawn(client.lock("a").renew(false).acquire());
    advance(ms(20)).await;
    (client, hand_off(&held, next).await)
}

/// Starts an acquire, and waits until it has joined the queue.
pub async fn queue_up(client: &Process) -> Task<Result<Lease>> {
    let (ahead, task) = (queue_length(), client.spawn(client.lock("a").acquire()));
    until(|| queue_length() > ahead).await;
    advance(ms(10)).await;
    task
}

pub fn queue_length() -> i64 {
    let Reply::Int(length) = server(0).run("ZCARD lock:{a}:queue") else { panic!("ZCARD returns a number") };
    length
}

pub async fn release(lease: &Lease) {
    assert!(lease.release().await.unwrap());
}

/// Releases `lease`, and asserts that `next` gets the lock by a handoff and a claim, without a poll.
pub async fn hand_off(lease: &Lease, next: Task<Result<Lease>>) -> Lease {
    let ((), next) = tokio::join!(release(lease), takes(2..=8, next));
    let next = next.unwrap();
    assert!(next.fence() > lease.fence());
    next
}

/// Sets how long the client's messages take to and from every server.
pub fn set_distance(client: &Process, one_way: Duration) {
    servers().for_each(|server| client.delay(server, one_way - ms(1)));
}

/// Returns the keys of all locks, except for fences.
pub fn lock_keys() -> Vec<String> {
    servers().flat_map(Server::keys).filter(|key| key.starts_with("lock:{") && !key.ends_with(":fence")).collect()
}

/// Releases the last lease, and asserts that nothing is left.
pub async fn finish(lease: Lease) {
    release(&lease).await;
    takes(0..=5, until(|| lock_keys().is_empty())).await;
}

/// Asserts that no client tries, renews or releases a lock for a minute.
pub async fn assert_no_more_requests() {
    let earlier = server(0).commands().len();
    advance(secs(60)).await;
    let later = server(0).commands().split_off(earlier);
    // Only scripts have names in lower case.
    assert!(later.iter().all(|(_, name)| *name == name.to_uppercase()), "{later:?}");
}

/// Returns the names of the scripts that the server has run after `start`. Only scripts have names in lower case.
pub fn scripts_after(server: Server, start: Millis) -> Vec<String> {
    let commands = server.commands().into_iter().filter(|(at, name)| *at > start && *name != name.to_uppercase());
    commands.map(|(_, name)| name).collect()
}

/// Returns how often the servers have answered this command.
pub fn count(command: &str) -> usize {
    servers().flat_map(Server::commands).filter(|(_, name)| name == command).count()
}

/// Returns how many warnings contain `text`.
pub fn warned(text: &str) -> usize {
    warnings().iter().filter(|warning| warning.contains(text)).count()
}
