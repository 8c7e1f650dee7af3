//! How long the queue stalls when holders, waiters, connections or servers fail.

use crate::support::*;
use futures_util::future::join_all;
use quorlock_sim::case::*;

#[test]
fn the_second_waiter_gets_the_lock_when_the_holder_and_the_first_waiter_die() {
    // With a half-open connection, the servers still hand the lock to the dead waiter, which costs its claim window.
    for (half_open, due) in [(false, 30_050), (true, 31_050)] {
        cases(ONE_AND_THREE, async || {
            let (dead, other, (holder, _held)) = (client().await, client().await, holder().await);
            let start = Stopwatch::start();
            let (_first, second) = (queue_up(&dead).await, queue_up(&other).await);
            holder.kill();
            if half_open {
                dead.pause(FOREVER)
            } else {
                dead.kill()
            }
            finish(start.ends_at(due..=due + 20, second).await.unwrap()).await;
        });
    }
}

#[test]
fn a_waiter_that_missed_its_claim_window_returns_to_its_place() {
    cases(ONE_AND_THREE, async || {
        let (frozen, others, (holder, _held)) = (client().await, client().await, holder().await);
        let start = Stopwatch::start();
        let (first, second, third) = (queue_up(&frozen).await, queue_up(&others).await, queue_up(&others).await);
        frozen.pause(ms(32_000 - start.elapsed()));
        holder.kill();
        let lease = start.ends_at(31_050..=31_070, second).await.unwrap();
        start.ends_at(32_000..=32_010, until(|| queue_length() == 2)).await;
        advance(ms(10)).await;
        let lease = hand_off(&lease, first).await;
        finish(hand_off(&lease, third).await).await;
    });
}

/// Each costs its claim window. Only the next in line is notified when a window ends, so the last waiter also depends on its checks.
#[test]
fn a_waiter_behind_three_frozen_clients_gets_a_free_lock() {
    case(Single, async || {
        let (frozen, (client, held)) = ([client().await, client().await, client().await], holder().await);
        for client in &frozen {
            queue_up(client).await;
        }
        let last = queue_up(&client).await;
        frozen.iter().for_each(|client| client.pause(FOREVER));
        drop(held);
        finish(takes(3_000..=6_250, last).await.unwrap()).await;
    });
}

#[test]
fn a_waiter_gets_the_lock_whenever_its_connections_break() {
    cases(ONE_AND_THREE, async || {
        let holder = client().await;
        // The cuts hit the login, the first attempt, the subscription, the sleep, the handoff and the claim.
        for cut_after in (0..=200).step_by(10) {
            let (waiter, held) = (unconnected_client(|it| it), holder.lock("a").acquire().await.unwrap());
            set_distance(&waiter, ms(10));
            let next = waiter.spawn(waiter.lock("a").acquire());
            let cut = async {
                advance(ms(cut_after)).await;
                waiter.disconnect();
            };
            let handoff = async {
                advance(ms(150)).await;
                drop(held);
                takes(10..=250, next).await.unwrap()
            };
            let ((), lease) = tokio::join!(cut, handoff);
            advance(secs(2)).await;
            finish(lease).await;
        }
    });
}

#[test]
fn a_disconnected_waiter_is_skipped_and_keeps_its_place() {
    cases(ONE_AND_THREE, async || {
        let (away, (others, held)) = (client().await, holder().await);
        let (first, second, third) = (queue_up(&away).await, queue_up(&others).await, queue_up(&others).await);
        away.disconnect();
        away.partition(ms(500));
        let start = Stopwatch::start();
        let lease = hand_off(&held, second).await;
        start.ends_at(500..=600, until(|| queue_length() == 2)).await;
        advance(ms(100)).await;
        let lease = hand_off(&lease, first).await;
        finish(hand_off(&lease, third).await).await;
    });
}

#[test]
fn handoffs_continue_while_one_of_three_servers_freezes_stops_or_restarts() {
    let faults: [fn(Server); 3] = [|it| it.freeze(secs(1)), |it| it.stop(secs(1)), Server::restart_empty];
    for fault in faults {
        case(Quorum(3), async || {
            let (others, (_holder, held)) = (client().await, holder().await);
            let (first, second) = (queue_up(&others).await, queue_up(&others).await);
            fault(server(2));
            let lease = hand_off(&held, first).await;
            advance(ms(1_500)).await;
            finish(hand_off(&lease, second).await).await;
        });
    }
}

#[test]
fn handoffs_resume_after_all_servers_were_frozen() {
    cases(ONE_AND_THREE, async || {
        let (others, (_holder, held)) = (client().await, holder().await);
        let (first, second) = (queue_up(&others).await, queue_up(&others).await);
        // Two polls of the first waiter time out, so the servers count as unresponsive.
        servers().for_each(|server| server.freeze(ms(3_500)));
        advance(ms(3_500)).await;
        assert!(!first.is_finished() && !second.is_finished());
        drop(held);
        let lease = takes(2..=200, first).await.unwrap();
        advance(ms(200)).await;
        finish(hand_off(&lease, second).await).await;
    });
}

#[test]
fn waiters_are_served_after_the_grace_period_of_an_empty_restart() {
    case(Single, async || {
        let (others, (holder, _held)) = (client().await, holder().await);
        let waiters = [queue_up(&others).await, queue_up(&others).await, queue_up(&others).await];
        holder.kill();
        server(0).restart_empty();
        let start = Stopwatch::start();
        join_all(waiters.map(async |next| release(&start.ends_at(2_000..=2_250, next).await.unwrap()).await)).await;
    });
}

#[test]
fn the_first_waiter_checks_a_foreign_lock_at_its_expiry_and_once_a_second() {
    cases(ONE_AND_THREE, async || {
        let client = client().await;
        servers().for_each(|server| _ = server.run("SET lock:{a} another PX 200"));
        finish(takes(200..=210, client.lock("a").acquire()).await.unwrap()).await;

        servers().for_each(|server| _ = server.run("SET lock:{a} another PX 60000"));
        let (start, next) = (Stopwatch::start(), queue_up(&client).await);
        servers().for_each(|server| server.delete("lock:{a}"));
        finish(start.ends_at(1_000..=1_010, next).await.unwrap()).await;
    });
}

#[test]
fn the_queue_expires_when_all_clients_have_died() {
    cases(ONE_AND_THREE, async || {
        let (waiter, (holder, _held)) = (client().await, holder().await);
        let start = Stopwatch::start();
        let _waits = (queue_up(&waiter).await, queue_up(&waiter).await);
        holder.kill();
        waiter.kill();
        start.advance_to(34_900).await;
        start.ends_at(35_000..=35_002, until(|| lock_keys().is_empty())).await;
    });
}
