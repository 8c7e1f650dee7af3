//! Locks are fair: waiters are served in FIFO order.

use crate::support::waiters::{
    client_with_long_window, delete_lock, eventually_listening, fence_of, hold_on_all, on_one_and_on_three, queue_up,
    queue_up_process, stall_proof_client, token_at,
};
use crate::support::{assert_no_keys_remain, client, urls};
use quorlock_tests::{eventually, ms};
use std::sync::atomic::{AtomicU32, Ordering};

#[test]
fn waiters_of_all_processes_are_served_in_fifo_order() {
    on_one_and_on_three(|servers| {
        let [holder, one, two] = std::array::from_fn(|_| client(urls(servers)));
        let held = hold_on_all(servers, &holder, "a");
        let mut waiters = Vec::new();
        for place in 1..=18 {
            waiters.push(if place % 3 == 0 {
                let mut worker = queue_up_process(servers, urls(servers), place);
                std::thread::spawn(move || {
                    let fence = fence_of(&mut worker);
                    worker.send_line("release");
                    assert!(worker.read_line().unwrap().ends_with(" true"));
                    fence
                })
            } else {
                let waiter = queue_up(servers, if place % 3 == 1 { &one } else { &two }, "a", place);
                std::thread::spawn(move || {
                    let (lease, _) = waiter.join().unwrap();
                    assert!(lease.release().unwrap());
                    lease.fence()
                })
            });
        }
        assert!(held.release().unwrap());
        let fences: Vec<u64> = waiters.into_iter().map(|waiter| waiter.join().unwrap()).collect();
        assert!(fences.is_sorted_by(|a, b| a < b) && held.fence() < fences[0], "{fences:?}");
        assert_no_keys_remain(servers);
    });
}

#[test]
fn every_waiter_of_a_client_has_its_own_queue_entry() {
    on_one_and_on_three(|servers| {
        let [holder, others] = std::array::from_fn(|_| stall_proof_client(urls(servers)));
        let names = ["b", "a", "a", "a"];
        let held = ["a", "b"].map(|name| hold_on_all(servers, &holder, name));
        let waiters = names.iter().zip([1, 1, 2, 3]).map(|(name, place)| queue_up(servers, &others, name, place));
        let waiters: Vec<_> = waiters.collect();
        assert!(held.iter().all(|held| held.release().unwrap()));
        for waiter in waiters {
            assert!(waiter.join().unwrap().0.release().unwrap());
        }
        assert_no_keys_remain(servers);
    });
}

#[test]
fn try_acquire_never_overtakes_a_waiter() {
    on_one_and_on_three(|servers| {
        let [holder, waits, tries] = std::array::from_fn(|_| client_with_long_window(urls(servers)));
        for round in 0..10 {
            let held = hold_on_all(servers, &holder, "a");
            let waiter = queue_up(servers, &waits, "a", 1);
            // The lock is freed without a message, so the waiter does not know yet.
            let token = token_at(&servers[0], 0);
            delete_lock(servers, "a");
            assert!(tries.lock("a").try_acquire().unwrap().is_none(), "round {round}");
            // The failed attempt has handed the lock to the waiter.
            assert!(servers.iter().any(|server| server.get("lock:{a}").as_ref() == Some(&token)), "round {round}");
            let (lease, _) = waiter.join().unwrap();
            assert!(lease.release().unwrap());
            drop(held);
            assert_no_keys_remain(servers);
        }
        // A dead waiter does not block the attempt.
        let held = hold_on_all(servers, &holder, "a");
        let mut dead = queue_up_process(servers, urls(servers), 1);
        dead.process.kill();
        eventually_listening(servers, 0, 0);
        delete_lock(servers, "a");
        assert!(tries.lock("a").try_acquire().unwrap().expect("only a dead waiter is ahead").release().unwrap());
        drop(held);
        assert_no_keys_remain(servers);
    });
}

#[test]
fn a_holder_that_reacquires_immediately_does_not_starve_a_waiter() {
    on_one_and_on_three(|servers| {
        let one = client(urls(servers));
        // The waiter uses the same client first, and then another one.
        for other in [one.clone(), client(urls(servers))] {
            // A client has no place in the queue while it connects.
            assert!(other.lock("a").acquire().unwrap().release().unwrap());
            let cycles = AtomicU32::new(0);
            std::thread::scope(|scope| {
                let waiter = scope.spawn(|| {
                    eventually("the holder has started", || cycles.load(Ordering::SeqCst) > 0);
                    for round in 0..10 {
                        let before = cycles.load(Ordering::SeqCst);
                        let lease = other.lock("a").wait(ms(20_000)).acquire().unwrap();
                        let after = cycles.load(Ordering::SeqCst);
                        assert!(after <= before + 2, "round {round}: {} cycles", after - before);
                        assert!(lease.release().unwrap());
                    }
                });
                while !waiter.is_finished() {
                    let lease = one.lock("a").acquire().unwrap();
                    cycles.fetch_add(1, Ordering::SeqCst);
                    std::thread::sleep(ms(50));
                    assert!(lease.release().unwrap());
                }
            });
        }
        assert_no_keys_remain(servers);
    });
}
