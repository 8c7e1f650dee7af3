//! Copies of one memory snapshot have the same client ID, and get each other's notifications. Each undoes only what it knows to be its own.

use crate::support::*;
use quorlock::memory_parts::Reply;
use quorlock::{Client, ElectionOptions, Lease, LockOptions, Result};
use quorlock_sim::case::*;

#[derive(Debug, Clone, Copy)]
enum Primitive {
    Lock,
    MultiLock,
    Semaphore,
    Writer,
    Election,
}

async fn acquire(client: Client, primitive: Primitive) -> Result<Lease> {
    let options = LockOptions::default();
    match primitive {
        Primitive::Lock => client.lock("a").acquire().await,
        Primitive::MultiLock => client.lock_all(["a", "b"], options)?.acquire().await,
        Primitive::Semaphore => client.semaphore("a", 1)?.permit_with(options)?.acquire().await,
        Primitive::Writer => client.rw_lock("a")?.write_with(options)?.acquire().await,
        Primitive::Election => client.election("a", ElectionOptions::default())?.campaign().await,
    }
}

fn first_in_queue(server: Server) -> String {
    let Reply::List(queue) = server.run("ZRANGE lock:{a}:queue 0 0") else { panic!("ZRANGE returns an array") };
    let Reply::Text(token) = &queue[0] else { panic!("a token is a string") };
    String::from_utf8_lossy(token).into_owned()
}

#[test]
fn copies_take_turns_in_the_order_of_their_arrival() {
    use Primitive::*;
    for primitive in [Lock, MultiLock, Semaphore, Writer, Election] {
        println!("{primitive:?}");
        let topologies = TOPOLOGIES.into_iter().filter(|it| !matches!((it, primitive), (Quorum(_), Semaphore)));
        cases(topologies, async || {
            let (copies, mut waiters) = ([copy().await, copy().await, copy().await], Vec::new());
            for copy in copies.iter().cycle().take(6) {
                waiters.push(copy.spawn(acquire(Client::clone(copy), primitive)));
                advance(ms(50)).await;
            }
            while !waiters.is_empty() {
                let lease = waiters.remove(0).await.unwrap();
                advance(secs(7)).await;
                assert!(!waiters.iter().any(Task::is_finished), "two holders");
                release(&lease).await;
            }
        });
    }
}

#[test]
fn a_handoff_to_a_copy_that_has_died_lasts_for_the_claim_window() {
    cases(ONE_AND_THREE, async || {
        let (dead, alive, (_holder, held)) = (copy().await, copy().await, holder().await);
        let (_first, second) = (queue_up(&dead).await, queue_up(&alive).await);
        dead.kill();
        let start = Stopwatch::start();
        release(&held).await;
        finish(start.ends_at(1_000..=1_100, second).await.unwrap()).await;
    });
}

#[test]
fn a_handoff_to_a_finished_wait_is_released_immediately() {
    case(Single, async || {
        let (client, (_holder, held)) = (client().await, holder().await);
        let cancelled = queue_up(&client).await;
        let token = first_in_queue(server(0));
        cancelled.cancel();
        until(|| queue_length() == 0).await;
        let waiter = queue_up(&client).await;
        // A delayed request puts it back.
        server(0).run(&format!("ZADD lock:{{a}}:queue 1 {token}"));
        release(&held).await;
        finish(takes(0..=10, waiter).await.unwrap()).await;
    });
}

#[test]
fn a_wait_that_was_cancelled_in_an_outage_longer_than_its_ttl_delays_no_handoff() {
    case(Single, async || {
        let (client, (holder, held)) = (client().await, holder().await);
        let cancelled = queue_up(&client).await;
        let waiter = queue_up(&self::client().await).await;
        client.partition(secs(40));
        client.disconnect();
        cancelled.cancel();
        advance(secs(45)).await;
        // The client releases another lock, and subscribes again.
        release(&client.lock("b").acquire().await.unwrap()).await;
        let other = holder.lock("b").acquire().await.unwrap();
        client.lock("b").wait(ms(100)).acquire().await.unwrap_err();
        release(&other).await;
        assert_eq!(queue_length(), 2, "the rollback has arrived");
        release(&held).await;
        finish(takes(0..=10, waiter).await.unwrap()).await;
    });
}

#[test]
fn a_late_handoff_notification_does_not_end_a_lock_delay() {
    case(Single, async || {
        let (client, (_holder, held)) = (client().await, holder().await);
        let lock = LockOptions { max_hold: Some(secs(3)), ..LockOptions::default() };
        let election = client.election("a", ElectionOptions { lock, lock_delay: Some(secs(10)) }).unwrap();
        let campaign = client.spawn(async move { election.campaign().await });
        until(|| queue_length() == 1).await;
        let token = first_in_queue(server(0));
        release(&held).await;
        let term = campaign.await.unwrap();
        let fence = term.fence();
        term.lost().await;
        drop(term);
        advance(secs(1)).await;
        assert!(server(0).has("lock:{a}"), "the delay has not begun");
        server(0).publish(&format!("lock:wake:{}", &token[..32]), &format!("granted {token} {fence} lock:{{a}}"));
        advance(secs(1)).await;
        assert!(server(0).has("lock:{a}"), "freed early");
    });
}
