//! A client's waiters for one lock share their checks, and a stopped client costs one claim window.

use crate::support::*;
use futures_util::future::join_all;
use quorlock::ErrorKind::Unavailable;
use quorlock::memory_parts::Reply;
use quorlock::{Lock, Result};
use quorlock_sim::case::*;
use std::{cell::RefCell, rc::Rc};

/// Gives the lock `a` of one kind. A second holder has to wait.
type Kind = fn(&Process) -> Lock;

const KINDS: [Kind; 3] = [
    |client| client.lock("a"),
    |client| client.semaphore("a", 1).unwrap().permit(),
    |client| client.rw_lock("a").unwrap().write(),
];

/// A quorum has no semaphores.
fn kinds_and_servers() -> impl Iterator<Item = (Kind, Servers)> {
    KINDS.map(|kind| (kind, Single)).into_iter().chain([KINDS[0], KINDS[2]].map(|kind| (kind, Quorum(3))))
}

/// Whether a handoff within one client takes one round trip instead of two: that of an exclusive lock on a single server.
fn has_local_handoff() -> bool {
    servers().count() == 1 && server(0).keys().iter().any(|key| key == "lock:{a}")
}

/// The numbers of the waiters that have had the lock, in order.
type Served = Rc<RefCell<Vec<usize>>>;

/// Starts waiters with these numbers, which release the lock immediately, and lets them join the queue.
async fn crowd(
    client: &Process,
    kind: Kind,
    numbers: std::ops::Range<usize>,
    served: &Served,
) -> Vec<Task<Result<bool>>> {
    let mut tasks = Vec::new();
    for number in numbers {
        let (lock, served) = (kind(client), served.clone());
        tasks.push(client.spawn(async move {
            let lease = lock.acquire().await?;
            served.borrow_mut().push(number);
            lease.release().await
        }));
        // On a quorum, the time of the call is the ticket.
        advance(ms(1)).await;
    }
    advance(ms(20)).await;
    tasks
}

async fn assert_all_served(tasks: Vec<Task<Result<bool>>>) {
    assert!(join_all(tasks).await.into_iter().all(|released| released.unwrap()));
}

/// Counts the scripts that the first server has run, apart from renewals.
fn scripts() -> usize {
    let is_counted = |name: &str| name != name.to_uppercase() && !name.ends_with("extend");
    server(0).commands().iter().filter(|(_, name)| is_counted(name)).count()
}

#[test]
fn a_hundred_sleeping_waiters_send_one_check_a_second() {
    for (kind, servers) in kinds_and_servers() {
        case(servers, async || {
            let (holder, waiters) = (client().await, client().await);
            let _held = kind(&holder).acquire().await.unwrap();
            let _tasks = crowd(&waiters, kind, 0..100, &Served::default()).await;
            let before = scripts();
            advance(secs(60)).await;
            assert!((59..=60).contains(&(scripts() - before)), "{} checks", scripts() - before);
        });
    }
}

#[test]
fn a_waiter_costs_three_commands_and_is_served_in_order() {
    for (kind, servers) in kinds_and_servers() {
        case(servers, async || {
            let (holder, clients, served) = (client().await, [client().await, client().await], Served::default());
            let (held, before, mut tasks) = (kind(&holder).acquire().await.unwrap(), scripts(), Vec::new());
            for run in 0..4 {
                tasks.extend(crowd(&clients[run % 2], kind, 25 * run..25 * (run + 1), &served).await);
            }
            let duration = if has_local_handoff() { 210..=220 } else { 400..=420 };
            drop(held);
            takes(duration, assert_all_served(tasks)).await;
            assert_eq!(*served.borrow(), Vec::from_iter(0..100));
            // The rest are first attempts, and scripts that the server did not have yet.
            assert!((300..=310).contains(&(scripts() - before)), "{} commands", scripts() - before);
        });
    }
}

/// No waiter is the first for as long as a check interval.
#[test]
fn the_queue_does_not_expire_during_a_long_series_of_handoffs() {
    case(Single, async || {
        let (waiters, holder) = (client().await, client().await);
        let held = holder.lock("a").ttl(secs(1)).acquire().await.unwrap();
        let start = |_| {
            let lock = waiters.lock("a").ttl(secs(1));
            waiters.spawn(async move {
                let _lease = lock.acquire().await.unwrap();
                advance(ms(200)).await;
            })
        };
        let tasks: Vec<_> = (0..100).map(start).collect();
        advance(ms(20)).await;
        let before = server(0).commands().len();
        drop(held);
        takes(20_200..=20_220, join_all(tasks)).await;
        // Each grant takes one acquire or claim.
        let requests = server(0).commands().into_iter().skip(before);
        let checks = requests.filter(|(_, name)| name == "acquire" || name == "claim").count() - 100;
        assert!((15..=25).contains(&checks), "{checks} checks");
    });
}

#[test]
fn a_stopped_client_costs_one_claim_window_and_gets_its_places_back() {
    for (kind, servers) in kinds_and_servers() {
        case(servers, async || {
            let (holder, stopped, other, served) = (client().await, client().await, client().await, Served::default());
            let held = kind(&holder).acquire().await.unwrap();
            let mut tasks = crowd(&stopped, kind, 0..20, &served).await;
            let next = other.spawn(kind(&other).acquire());
            advance(ms(20)).await;
            tasks.extend(crowd(&other, kind, 20..25, &served).await);
            stopped.pause(secs(2));
            drop(held);
            let lease = takes(1_000..=1_020, next).await.unwrap();
            advance(ms(1_020)).await;
            let duration = if has_local_handoff() { 50..=60 } else { 100..=110 };
            drop(lease);
            takes(duration, assert_all_served(tasks)).await;
            assert_eq!(*served.borrow(), Vec::from_iter(0..25));
        });
    }
}

#[test]
fn a_stopped_client_costs_one_claim_window_with_hundreds_of_waiters_around_a_live_one() {
    case(Single, async || {
        let ((_holder, held), stopped, other) = (holder().await, client().await, client().await);
        let _ahead = crowd(&stopped, KINDS[0], 0..250, &Served::default()).await;
        let next = queue_up(&other).await;
        let _behind = queue_up(&stopped).await;
        stopped.pause(FOREVER);
        drop(held);
        finish(takes(1_000..=1_020, next).await.unwrap()).await;
    });
}

#[test]
fn a_stopped_client_blocks_non_blocking_callers_for_one_claim_window() {
    for kind in KINDS {
        case(Single, async || {
            let (holder, stopped) = (client().await, client().await);
            let held = kind(&holder).acquire().await.unwrap();
            let _tasks = crowd(&stopped, kind, 0..20, &Served::default()).await;
            stopped.pause(FOREVER);
            drop(held);
            advance(ms(990)).await;
            assert!(kind(&holder).try_acquire().await.unwrap().is_none());
            advance(ms(20)).await;
            assert!(kind(&holder).try_acquire().await.unwrap().is_some());
        });
    }
}

/// Puts entries ahead of the only waiter. They have its client's ID, but that client does not know them.
fn add_forgotten_entries(count: usize) {
    for server in servers() {
        let queue = server.keys().into_iter().find(|key| key.ends_with(":queue")).unwrap();
        let Reply::List(waiters) = server.run(&format!("ZRANGE {queue} 0 0")) else {
            panic!("ZRANGE returns an array")
        };
        let Reply::Text(token) = &waiters[0] else { panic!("a token is a string") };
        let token = str::from_utf8(token).unwrap();
        for number in 0..count {
            server.run(&format!("ZADD {queue} {number} {}{number:040x}{}", &token[..33], &token[73..]));
        }
    }
}

#[test]
fn forgotten_entries_of_the_callers_client_delay_it_only_until_its_next_check() {
    for (kind, servers) in kinds_and_servers() {
        case(servers, async || {
            let (holder, forgetful, served) = (client().await, client().await, Served::default());
            let held = kind(&holder).acquire().await.unwrap();
            let mut tasks = crowd(&forgetful, kind, 0..1, &served).await;
            add_forgotten_entries(20);
            tasks.extend(crowd(&forgetful, kind, 1..5, &served).await);
            advance(ms(1_500)).await;
            drop(held);
            takes(1_000..=6_100, assert_all_served(tasks)).await;
            assert_eq!(*served.borrow(), Vec::from_iter(0..5));
        });
    }
}

#[test]
fn forgotten_entries_block_the_non_blocking_callers_of_their_client_for_one_claim_window() {
    for kind in KINDS {
        case(Single, async || {
            let (holder, forgetful) = (client().await, client().await);
            let held = kind(&holder).acquire().await.unwrap();
            let cancelled = crowd(&forgetful, kind, 0..1, &Served::default()).await;
            add_forgotten_entries(20);
            cancelled.into_iter().for_each(Task::cancel);
            advance(ms(20)).await;
            drop(held);
            advance(ms(990)).await;
            assert!(kind(&forgetful).try_acquire().await.unwrap().is_none());
            advance(ms(20)).await;
            assert!(kind(&forgetful).try_acquire().await.unwrap().is_some());
        });
    }
}

#[test]
fn waiters_that_their_own_client_passes_over_rejoin_immediately() {
    for (kind, servers) in kinds_and_servers() {
        case(servers, async || {
            let (holder, forgetful, served) = (client().await, client().await, Served::default());
            let held = kind(&holder).acquire().await.unwrap();
            let mut tasks = crowd(&forgetful, kind, 0..1, &served).await;
            add_forgotten_entries(20);
            tasks.extend(crowd(&forgetful, kind, 1..5, &served).await);
            advance(ms(1_500)).await;
            drop(held);
            advance(ms(1_100)).await;
            drop(kind(&forgetful).try_acquire().await.unwrap());
            takes(0..=50, assert_all_served(tasks)).await;
            assert_eq!(*served.borrow(), Vec::from_iter(0..5));
        });
    }
}

#[test]
fn after_a_pause_only_the_waiter_that_missed_its_handoff_is_overtaken() {
    for (kind, servers) in kinds_and_servers() {
        case(servers, async || {
            let (holder, stopped, served) = (client().await, client().await, Served::default());
            let held = kind(&holder).acquire().await.unwrap();
            let tasks = crowd(&stopped, kind, 0..20, &served).await;
            stopped.pause(secs(2));
            drop(held);
            takes(2_000..=2_100, assert_all_served(tasks)).await;
            served.borrow_mut().retain(|number| *number != 0);
            assert_eq!(*served.borrow(), Vec::from_iter(1..20));
        });
    }
}

#[test]
fn a_stopped_clients_writers_block_a_reader_only_once() {
    case(Single, async || {
        let (readers, stopped) = (client().await, client().await);
        let _held = readers.rw_lock("a").unwrap().read().acquire().await.unwrap();
        let _tasks = crowd(&stopped, KINDS[2], 0..20, &Served::default()).await;
        stopped.pause(FOREVER);
        let _granted = takes(4_900..=6_100, readers.rw_lock("a").unwrap().read().acquire()).await.unwrap();
    });
}

#[test]
fn a_running_client_whose_lease_expires_keeps_its_places() {
    for kind in KINDS {
        case(Single, async || {
            let (holder, first, second, served) = (client().await, client().await, client().await, Served::default());
            let held = kind(&holder).acquire().await.unwrap();
            let expiring = first.spawn(kind(&first).ttl(ms(1_500)).renew(false).acquire());
            advance(ms(20)).await;
            let mut tasks = crowd(&first, kind, 0..3, &served).await;
            tasks.extend(crowd(&second, kind, 3..4, &served).await);
            drop(held);
            let _lease = expiring.await.unwrap();
            // The other client's check comes first after the expiry.
            first.pause(ms(1_600));
            advance(ms(1_550)).await;
            assert!(kind(&holder).try_acquire().await.unwrap().is_none());
            assert_all_served(tasks).await;
            assert_eq!(*served.borrow(), [0, 1, 2, 3]);
        });
    }
}

#[test]
fn all_waiters_rejoin_within_a_second_if_the_queue_is_deleted() {
    cases(ONE_AND_THREE, async || {
        let (waiters, (_holder, held), served) = (client().await, holder().await, Served::default());
        let tasks = crowd(&waiters, KINDS[0], 0..50, &served).await;
        servers().for_each(|server| server.delete("lock:{a}:queue"));
        takes(900..=1_000, until(|| queue_length() == 50)).await;
        advance(ms(10)).await;
        drop(held);
        assert_all_served(tasks).await;
        assert_eq!(*served.borrow(), Vec::from_iter(0..50));
    });
}

#[test]
fn all_waiters_rejoin_after_a_restart_and_the_holder_keeps_its_lease() {
    case(Single, async || {
        let (waiters, (_holder, held), served) = (client().await, holder().await, Served::default());
        let tasks = crowd(&waiters, KINDS[0], 0..600, &served).await;
        let before = scripts();
        server(0).restart_empty();
        advance(secs(5)).await;
        assert!(held.held() && queue_length() == 600);
        assert!(scripts() - before <= 4 * 600, "{} commands", scripts() - before);
        drop(held);
        assert_all_served(tasks).await;
        assert_eq!(*served.borrow(), Vec::from_iter(0..600));
    });
}

#[test]
fn only_the_first_waiter_retries_during_an_outage_and_all_report_it() {
    cases(ONE_AND_THREE, async || {
        let (waiters, (_holder, _held)) = (client().await, holder().await);
        let tasks = crowd(&waiters, KINDS[0], 0..100, &Served::default()).await;
        let timed = waiters.spawn(waiters.lock("a").wait(secs(5)).acquire());
        let start = Stopwatch::start();
        advance(ms(10)).await;
        let before = waiters.stats().servers[0].calls;
        servers().for_each(|server| server.stop(FOREVER));
        assert_fails(Unavailable, start.ends_at(5_000..=5_000, timed).await);
        assert!(waiters.stats().servers[0].calls - before <= 50);
        for result in start.ends_at(30_000..=31_200, join_all(tasks)).await {
            assert_fails(Unavailable, result);
        }
    });
}

/// The third server keeps handing the lock to waiters that cannot claim it.
#[test]
fn a_grant_without_a_majority_does_not_make_a_client_look_dead() {
    case(Quorum(3), async || {
        let (clients, (holder, _held), served) = ([client().await, client().await], holder().await, Served::default());
        let _first = crowd(&clients[0], KINDS[0], 0..1, &served).await;
        let _second = crowd(&clients[1], KINDS[0], 1..50, &served).await;
        let _third = crowd(&clients[0], KINDS[0], 50..100, &served).await;
        holder.partition_from(server(2), FOREVER);
        server(2).delete("lock:{a}");
        let checks = server(2).watch("acquire", secs(20)).await.len();
        assert!(checks <= 100, "{checks} checks");
    });
}

/// In a crowd with equal waits, those that have joined leave first. The others have had no reply, though no request is late.
#[test]
fn a_wait_that_expires_before_its_join_is_busy_after_its_predecessor_has_left() {
    case(Single, async || {
        let (_holder, rival) = (holder().await, client().await);
        let lock = rival.lock("a").wait(secs(1));
        let _first = rival.spawn(async move { lock.acquire().await });
        advance(ms(900)).await;
        server(0).freeze(ms(300));
        assert_fails(quorlock::ErrorKind::Busy, takes(200..=200, rival.lock("a").wait(ms(200)).acquire()).await);
    });
}
