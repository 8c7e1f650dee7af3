//! No wake-up is lost when holders, waiters, connections or servers fail during a handoff.

use crate::support::waiters::{
    client_with_long_window, eventually_listening, eventually_waiting, fence_of, hand_off, hold_on_all, messages,
    on_one_and_on_three, queue_up, queue_up_process, start_proxies, token_at,
};
use crate::support::{HANG_LIMIT, assert_no_keys_remain, client, urls};
use quorlock_tests::{Monitor, Proxy, Server, eventually, ms};
use std::time::Instant;

#[test]
fn dead_waiters_are_skipped_immediately() {
    on_one_and_on_three(|servers| {
        let [holder, last] = std::array::from_fn(|_| client_with_long_window(urls(servers)));
        let held = hold_on_all(servers, &holder, "a");
        let mut dead: Vec<_> = (1..=3).map(|place| queue_up_process(servers, urls(servers), place)).collect();
        let alive = queue_up(servers, &last, "a", 4);
        dead.iter_mut().for_each(|worker| worker.process.kill());
        (0..3).for_each(|place| eventually_listening(servers, place, 0));
        let lease = hand_off(servers, &held, 3, alive);
        assert!(lease.release().unwrap());
        assert_no_keys_remain(servers);
    });
}

#[test]
fn a_frozen_waiter_costs_only_one_claim_window() {
    on_one_and_on_three(|servers| {
        let [holder, others] = std::array::from_fn(|_| client(urls(servers)));
        let held = hold_on_all(servers, &holder, "a");
        let mut frozen = queue_up_process(servers, urls(servers), 1);
        let second = queue_up(servers, &others, "a", 2);
        let third = queue_up(servers, &others, "a", 3);
        let [frozen_token, second_token] = [0, 1].map(|place| token_at(&servers[0], place));
        let mut monitors: Vec<_> = servers.iter().map(Server::monitor).collect();
        frozen.process.freeze();
        let released = Instant::now();
        assert!(held.release().unwrap());
        let (lease, at) = second.join().unwrap();
        assert!(at > released + ms(1000 - 100) && at < released + HANG_LIMIT, "{:?}", at - released);
        for monitor in &mut monitors {
            // The second waiter is notified when the window ends, and does not depend on its next poll.
            eventually("the second waiter is notified", || messages(monitor, "look", &second_token) > 0);
            assert_eq!(messages(monitor, "granted", &frozen_token), 1);
        }
        // The frozen waiter has left the queue, so it costs no second window.
        eventually_waiting(servers, "a", 1);
        let lease = hand_off(servers, &lease, 0, third);
        frozen.process.thaw();
        eventually_waiting(servers, "a", 1);
        assert!(lease.release().unwrap());
        assert!(fence_of(&mut frozen) > lease.fence());
        frozen.send_line("release");
        assert!(frozen.read_line().unwrap().ends_with(" true"));
        assert_no_keys_remain(servers);
    });
}

#[test]
fn a_waiter_keeps_its_place_after_a_reconnect() {
    on_one_and_on_three(|servers| {
        let (proxies, through_proxies) = start_proxies(servers);
        let [holder, second] = std::array::from_fn(|_| client_with_long_window(urls(servers)));
        let first = client_with_long_window(through_proxies);
        let cut = || proxies.iter().for_each(Proxy::cut);
        let kill_all = || servers.iter().for_each(|server| assert!(server.kill_clients() >= 2));
        let breaks: [(&dyn Fn(), usize); 2] = [(&cut, 1), (&kill_all, 2)];
        for (break_connections, broken) in breaks {
            let held = hold_on_all(servers, &holder, "a");
            let one = queue_up(servers, &first, "a", 1);
            let two = queue_up(servers, &second, "a", 2);
            let mut monitors: Vec<_> = servers.iter().map(Server::monitor).collect();
            break_connections();
            let subscriptions = |monitor: &mut Monitor| {
                monitor.commands().iter().filter(|seen| seen.args[0].eq_ignore_ascii_case("SUBSCRIBE")).count()
            };
            eventually("they have subscribed again", || monitors.iter_mut().all(|m| subscriptions(m) == broken));
            let one = hand_off(servers, &held, 0, one);
            assert!(!two.is_finished());
            eventually_waiting(servers, "a", 1);
            let two = hand_off(servers, &one, 0, two);
            assert!(two.fence() > one.fence());
            assert!(two.release().unwrap());
            assert_no_keys_remain(servers);
        }
    });
}

#[test]
fn waiters_survive_an_empty_restart_of_all_servers() {
    on_one_and_on_three(|servers| {
        let [holder, one, two] = std::array::from_fn(|_| client(urls(servers)));
        let held = hold_on_all(servers, &holder, "a");
        let mut waiters = Vec::new();
        for place in 1..=4 {
            waiters.push(queue_up(servers, if place % 2 == 0 { &one } else { &two }, "a", place));
        }
        servers.iter().for_each(Server::kill);
        servers.iter().for_each(Server::start_empty);
        if let [server] = servers {
            eventually("the holder has it again", || server.exists("lock:{a}"));
            assert!(held.release().unwrap());
        }
        let back = Instant::now();
        let waiters = waiters.into_iter().map(|waiter| {
            std::thread::spawn(move || {
                let (lease, at) = waiter.join().unwrap();
                // A restarted server is reserved for its previous holders for 2 s.
                assert!(at < back + HANG_LIMIT, "{:?}", at - back);
                assert!(lease.release().unwrap());
                lease.fence()
            })
        });
        let mut fences: Vec<_> = waiters.collect::<Vec<_>>().into_iter().map(|waiter| waiter.join().unwrap()).collect();
        fences.sort_unstable();
        fences.dedup();
        assert_eq!(fences.len(), 4);
        assert_no_keys_remain(servers);
    });
}
