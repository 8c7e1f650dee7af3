//! Steady traffic: callers keep arriving in several clients, with latency and a timeout. A round trip takes 20 ms.

use crate::support::*;
use quorlock::ErrorKind::Busy;
use quorlock::{Begun, Client, ElectionOptions, Lease, LockOptions, Result, RunOnceOptions, Wait};
use quorlock_sim::case::*;
use std::cell::{Cell, RefCell};
use std::rc::Rc;

const ROUND_TRIP: Millis = 20;
const HOLD: Millis = 20;
const WAIT: Millis = 500;
/// Grants are counted in this part of a run.
const MEASURED: std::ops::Range<Millis> = 800..2_800;

#[derive(Debug, Clone, Copy, PartialEq)]
enum Primitive {
    Lock,
    Semaphore,
    Writer,
    MultiLock,
    Election,
    Job,
}
use Primitive::*;

#[derive(Clone, Copy, PartialEq)]
enum GiveUp {
    Never,
    Timeout,
    Cancel,
}

impl Primitive {
    fn holders(self) -> u32 {
        if self == Semaphore { 2 } else { 1 }
    }

    async fn acquire(self, client: &Client, wait: Wait) -> Result<Lease> {
        let lock = LockOptions { wait: Some(wait), ..Default::default() };
        match self {
            Lock => client.lock_with("a", lock)?.acquire().await,
            Semaphore => client.semaphore("a", self.holders())?.permit_with(lock)?.acquire().await,
            Writer => client.rw_lock("a")?.write_with(lock)?.acquire().await,
            MultiLock => client.lock_all(["a", "b"], lock)?.acquire().await,
            Election => client.election("a", ElectionOptions { lock, ..Default::default() })?.campaign().await,
            Job => match client.run_once("a", secs(0), RunOnceOptions { lock, ..Default::default() })?.begin().await? {
                Begun::Ours(lease) => Ok(lease),
                Begun::Done(_) => panic!("no result is kept"),
            },
        }
    }
}

/// Starts clients whose distances to the servers of a quorum differ, so that their requests arrive in different orders.
async fn clients(count: usize) -> Vec<Process> {
    let mut clients = Vec::new();
    for number in 0..count {
        let client = client().await;
        for (index, server) in servers().enumerate() {
            let offset = if servers().count() == 3 { (number + index) % 3 * 3 } else { 3 };
            client.delay(server, ms(ROUND_TRIP / 2 - 4 + offset as Millis));
        }
        clients.push(client);
    }
    clients
}

/// Offers `rate` calls a second at random times, and returns the grants a second. No call is left afterwards.
async fn offer(clients: &[Process], primitive: Primitive, rate: f64, give_up: GiveUp, mut seed: u64) -> f64 {
    let (start, grants, holders) = (Stopwatch::start(), Rc::new(RefCell::new(Vec::new())), Rc::new(Cell::new(0)));
    let (mut due, mut calls) = (0.0, Vec::new());
    let mut random = || {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (seed >> 11) as f64 / (1u64 << 53) as f64
    };
    while due < MEASURED.end as f64 {
        advance(ms((due as Millis).saturating_sub(start.elapsed()))).await;
        due -= random().ln() * 1000.0 / rate;
        let process = &clients[(random() * clients.len() as f64) as usize];
        let (client, grants, holders) = (Client::clone(process), grants.clone(), holders.clone());
        calls.push(process.spawn(async move {
            let wait = if give_up == GiveUp::Timeout { Wait::For(ms(WAIT)) } else { Wait::Forever };
            let (asked, limit) =
                (now(), if give_up == GiveUp::Cancel { WAIT } else { MEASURED.end + 2 * WAIT - start.elapsed() });
            match tokio::time::timeout(ms(limit), Box::pin(primitive.acquire(&client, wait))).await {
                Ok(Ok(lease)) => {
                    assert!(holders.replace(holders.get() + 1) < primitive.holders());
                    assert!(lease.remaining() > ms(29_500), "a lease starts with its full TTL");
                    grants.borrow_mut().push((start.elapsed(), asked));
                    advance(ms(HOLD)).await;
                    holders.set(holders.get() - 1);
                    release(&lease).await;
                }
                Ok(error) => drop(assert_fails(Busy, error)),
                Err(_) => assert!(give_up != GiveUp::Timeout, "a call outlasts its overtime"),
            }
        }));
    }
    if give_up == GiveUp::Timeout {
        // One wait after the overload, only calls in overtime are left.
        advance(ms(WAIT)).await;
        release(&takes(0..=20 * ROUND_TRIP, primitive.acquire(&clients[0], Wait::Forever)).await.unwrap()).await;
    }
    for call in calls {
        call.await;
    }
    advance(secs(2)).await;
    assert_eq!(lock_keys(), [""; 0]);
    let grants: Vec<_> = grants.take().into_iter().filter(|(at, _)| MEASURED.contains(at)).collect();
    // A client's first call subscribes before it joins the queue.
    assert!(grants.windows(2).all(|pair| pair[0].1 <= pair[1].1 + 6 * ROUND_TRIP), "FIFO order: {grants:?}");
    grants.len() as f64 * 1000.0 / (MEASURED.end - MEASURED.start) as f64
}

/// Asserts that at 2 and at 10 times its capacity, the primitive makes this share of the grants that it makes without timeouts.
async fn assert_share(share: f64, clients: &[Process], primitive: Primitive) {
    let capacity = offer(clients, primitive, 30.0 * f64::from(primitive.holders()), GiveUp::Never, 1).await;
    for load in [2.0, 10.0] {
        // One client is so close to its bound that the arrival times of a single run would decide.
        let (runs, mut grants) = (if clients.len() == 1 { 4 } else { 1 }, 0.0);
        for seed in 1..=runs {
            grants += offer(clients, primitive, load * capacity, GiveUp::Timeout, seed).await / runs as f64;
        }
        println!(
            "{primitive:?} in {} clients at {load} times {capacity:.1}/s: {:.2}",
            clients.len(),
            grants / capacity
        );
        assert!(grants >= share * capacity);
    }
}

#[test]
fn overload_costs_only_the_surplus() {
    case(Single, async || assert_share(0.9, &clients(4).await, Lock).await);
}

/// Starts a distant call with a wait of 1 s. The waiter ahead of it gives up after `ahead`, which moves the queue.
async fn second_in_line(ahead: Millis) -> (Process, Stopwatch, Task<Result<Lease>>) {
    let (other, waiter) = (client().await, client().await);
    set_distance(&waiter, ms(ROUND_TRIP / 2));
    drop(other.spawn(other.lock("a").wait(ms(ahead)).acquire()));
    advance(ms(20)).await;
    let call = waiter.spawn(waiter.lock("a").wait(secs(1)).acquire());
    (waiter, Stopwatch::start(), call)
}

#[test]
fn only_a_moving_queue_makes_busy_a_round_trip_late() {
    for (ahead, ends) in [(5_000, 1_000), (500, 1_000 + ROUND_TRIP)] {
        cases(ONE_AND_THREE, async || {
            let _held = holder_by_claim().await;
            let (_waiter, start, call) = second_in_line(ahead).await;
            assert_fails(Busy, start.ends_at(ends..=ends, call).await);
        });
    }
}

#[test]
fn a_handoff_that_crosses_the_last_request_becomes_a_lease() {
    cases(ONE_AND_THREE, async || {
        let (_holder, held) = holder_by_claim().await;
        let (_waiter, start, call) = second_in_line(500).await;
        start.advance_to(1_005).await;
        drop(held);
        let lease = start.ends_at(1_020..=1_040, call).await.unwrap();
        assert!(lease.remaining() > ms(29_600) && server(0).ttl("lock:{a}") > ms(29_900));
    });
}

#[test]
fn an_unanswered_last_request_is_rolled_back_after_eight_round_trips() {
    case(Single, async || {
        let (_holder, held) = holder_by_claim().await;
        let (_waiter, start, call) = second_in_line(500).await;
        start.advance_to(995).await;
        release(&held).await;
        server(0).freeze(ms(300));
        assert_fails(Busy, start.ends_at(1_160..=1_160, call).await);
        start.ends_at(1_297..=1_400, until(|| lock_keys().is_empty())).await;
    });
}

#[test]
fn a_minority_that_the_last_request_gets_is_rolled_back() {
    case(Quorum(3), async || {
        let _held = holder_by_claim().await;
        let (_waiter, start, call) = second_in_line(500).await;
        start.advance_to(1_005).await;
        server(0).delete("lock:{a}");
        assert_fails(Busy, start.ends_at(1_120..=1_120, call).await);
        advance(ms(11)).await;
        assert_eq!(lock_keys(), ["lock:{a}"; 2]);
    });
}

#[test]
fn releases_pass_a_backlog_of_new_callers_on_a_database() {
    database_cases([Database::Sql], async || {
        let (client, mut leases) = (clients(1).await.remove(0), Vec::new());
        for number in 0..80 {
            leases.push(client.lock(format!("held/{number}")).acquire().await.unwrap());
        }
        let _backlog: Vec<_> = (0..400).map(|n| client.spawn(client.lock(format!("new/{n}")).acquire())).collect();
        let start = Stopwatch::start();
        advance(ms(1)).await;
        let calls: Vec<_> = leases.into_iter().map(|it| client.spawn(async move { release(&it).await })).collect();
        for call in calls {
            call.await;
        }
        // In their own lane alone, four at a time, they would take 20 round trips.
        assert_eq!(start.elapsed(), 6 * ROUND_TRIP);
    });
}

mod slow {
    use super::*;

    async fn assert_shares(share: f64, primitives: &[Primitive]) {
        let clients = clients(4).await;
        for &primitive in primitives {
            assert_share(share, &clients, primitive).await;
        }
    }

    #[test]
    fn overload_costs_only_the_surplus_of_shared_locks() {
        case(Single, async || assert_shares(0.9, &[Semaphore, Writer]).await);
    }

    #[test]
    fn overload_costs_only_the_surplus_of_multi_locks_elections_and_jobs() {
        case(Single, async || assert_shares(0.9, &[MultiLock, Election, Job]).await);
    }

    #[test]
    fn overload_costs_only_the_surplus_on_a_quorum() {
        for primitive in [Lock, Writer] {
            case(Quorum(3), async || assert_share(0.7, &clients(4).await, primitive).await);
        }
    }

    #[test]
    fn overload_costs_only_the_surplus_on_a_bare_majority() {
        case(Quorum(3), async || {
            let clients = clients(4).await;
            server(2).stop(FOREVER);
            assert_share(0.7, &clients, Lock).await;
        });
    }

    #[test]
    fn overload_costs_only_the_surplus_on_a_database() {
        database_cases([Database::Sql], async || assert_shares(0.9, &[Lock, Semaphore, Writer]).await);
    }

    #[test]
    fn overload_costs_only_the_surplus_without_an_atomic_departure() {
        database_cases([Database::Consensus], async || assert_shares(0.7, &[Lock, Semaphore, Writer]).await);
    }

    #[test]
    fn overload_costs_only_the_surplus_in_one_client_and_in_many() {
        for count in [1, 100] {
            case(Single, async || assert_share(0.9, &clients(count).await, Lock).await);
        }
    }

    /// A cancelled call never claims, so the manual recommends `wait` for a hot lock.
    #[test]
    fn cancelled_calls_waste_handoffs_but_leave_nothing_behind() {
        case(Single, async || {
            let (clients, capacity) = (clients(4).await, 1000.0 / (HOLD + 2 * ROUND_TRIP) as f64);
            for load in [2.0, 10.0] {
                let share = offer(&clients, Lock, load * capacity, GiveUp::Cancel, 1).await / capacity;
                println!("cancelled at {load} times {capacity:.1}/s: {share:.2}");
            }
        });
    }
}
