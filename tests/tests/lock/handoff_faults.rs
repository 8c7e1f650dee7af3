//! No wake-up is lost when holders, waiters, connections or servers fail during a handoff.

use crate::support::waiters::{
    client_with_long_window, eventually_listening, eventually_waiting, fence_of, hand_off, hold_on_all, holder_process,
    messages, on_one_and_on_three, queue_up, queue_up_process, start_proxies, token_at,
};
use crate::support::{LONG, SOON, assert_no_keys_remain, client, urls};
use quorlock_tests::{Monitor, Proxy, Server, eventually, ms};
use std::time::Instant;

#[test]
fn the_next_waiter_gets_the_lock_when_the_holder_and_the_first_waiter_die() {
    // With a half-open connection, the servers still see the dead waiter's subscription and hand the lock to it.
    for half_open in [false, true] {
        on_one_and_on_three(|servers| {
            let mut holder = holder_process(servers);
            let (proxies, through_proxies) = start_proxies(servers);
            let mut first = queue_up_process(servers, through_proxies, 1);
            let others = if half_open { client(urls(servers)) } else { client_with_long_window(urls(servers)) };
            let second = queue_up(servers, &others, "a", 2);
            if half_open {
                proxies.iter().for_each(Proxy::swallow);
            }
            first.process.kill();
            eventually_listening(servers, 0, i64::from(half_open));
            let killed = Instant::now();
            holder.process.kill();
            let (lease, at) = second.join().unwrap();
            // The TTL, plus the dead waiter's claim window if its connection is half-open.
            let expected = ms(if half_open { 1000 + 50 + 1000 } else { 1000 + 50 });
            assert!(at < killed + expected + SOON, "half open {half_open}: {:?}", at - killed);
            assert!(!half_open || at > killed + ms(1000), "it was handed to the dead waiter first: {:?}", at - killed);
            assert!(lease.release().unwrap());
            assert_no_keys_remain(servers);
        });
    }
}

#[test]
fn the_next_waiter_gets_the_lock_when_the_holder_dies_and_the_first_waiter_is_frozen() {
    on_one_and_on_three(|servers| {
        let mut holder = holder_process(servers);
        let mut first = queue_up_process(servers, urls(servers), 1);
        let others = client(urls(servers));
        let second = queue_up(servers, &others, "a", 2);
        let third = queue_up(servers, &others, "a", 3);
        first.process.freeze();
        let killed = Instant::now();
        holder.process.kill();
        let (lease, at) = second.join().unwrap();
        assert!(at < killed + ms(1000 + 50 + 1000) + SOON, "{:?}", at - killed);
        // The frozen waiter was granted the lock, and did not claim it.
        eventually_waiting(servers, "a", 1);
        // Its late claim is refused, and it returns to its old place ahead of the third waiter.
        first.process.thaw();
        eventually_waiting(servers, "a", 2);
        let fence = lease.fence();
        assert!(lease.release().unwrap());
        let first_fence = fence_of(&mut first);
        assert!(first_fence > fence);
        first.send_line("release");
        assert!(first.read_line().unwrap().ends_with(" true"));
        let (lease, _) = third.join().unwrap();
        assert!(lease.fence() > first_fence);
        assert!(lease.release().unwrap());
        assert_no_keys_remain(servers);
    });
}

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
        assert!(at > released + ms(1000 - 100) && at < released + ms(1000) + SOON, "{:?}", at - released);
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
fn a_waiter_behind_several_frozen_ones_gets_a_free_lock() {
    let server = Server::start();
    let connect =
        |url| quorlock::blocking::Client::with_options(url, quorlock_tests::options_for_ttl(ms(60_000))).unwrap();
    let (client, proxy) = (connect(server.url()), server.proxy());
    let holder = client.lock("a").ttl(ms(60_000)).acquire().unwrap();
    let frozen = connect(proxy.url());
    for count in 1..=3 {
        let lock = frozen.lock("a");
        std::thread::spawn(move || lock.acquire().map(drop));
        eventually("it waits", || quorlock_tests::queue_length(&server, "a") == count);
    }
    let last = std::thread::spawn(move || client.lock("a").wait(ms(30_000)).acquire().map(drop));
    eventually("it waits", || quorlock_tests::queue_length(&server, "a") == 4);
    proxy.swallow();
    assert!(holder.release().unwrap());
    last.join().unwrap().unwrap();
    frozen.close(ms(0)).unwrap();
}

#[test]
fn a_waiter_gets_the_lock_whenever_its_connections_break() {
    // With 20 ms each way, the waiter has connected, tried, subscribed and queued after about 200 ms. It is granted the
    // lock at 300 ms, and has claimed it by 360 ms. Its connections are cut after 0, 20, 40 … 400 ms.
    const RELEASE: u64 = 300;
    on_one_and_on_three(|servers| {
        let holder = client(urls(servers));
        let round = |cut_after: u64| {
            let name = format!("a{cut_after}");
            let held = hold_on_all(servers, &holder, &name);
            let (proxies, through_proxies) = start_proxies(servers);
            proxies.iter().for_each(|proxy| proxy.delay(ms(20)));
            let lock = client(through_proxies).lock(&name).ttl(LONG).wait(ms(20_000));
            let begin = Instant::now();
            let waiter = std::thread::spawn(move || {
                let lease = lock.acquire().unwrap();
                (lease, begin.elapsed())
            });
            let cut = std::thread::spawn(move || {
                std::thread::sleep(ms(cut_after).saturating_sub(begin.elapsed()));
                proxies.iter().for_each(Proxy::cut);
                proxies
            });
            std::thread::sleep(ms(RELEASE).saturating_sub(begin.elapsed()));
            assert!(held.release().unwrap());
            let (lease, took) = waiter.join().unwrap();
            assert!(took < SOON, "cut after {cut_after} ms: {took:?}");
            assert!(lease.fence() > held.fence());
            let _proxies = cut.join().unwrap();
            assert!(lease.release().unwrap());
        };
        // All rounds at the same time would overload a small machine.
        std::thread::scope(|scope| {
            for first in [0, 20, 40] {
                scope.spawn(move || (first..=400).step_by(60).for_each(round));
            }
        });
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
fn a_disconnected_waiter_is_skipped_and_keeps_its_place() {
    on_one_and_on_three(|servers| {
        let (proxies, through_proxies) = start_proxies(servers);
        let [holder, others] = std::array::from_fn(|_| client_with_long_window(urls(servers)));
        let away = client_with_long_window(through_proxies);
        let held = hold_on_all(servers, &holder, "a");
        let first = queue_up(servers, &others, "a", 1);
        let second = queue_up(servers, &away, "a", 2);
        let third = queue_up(servers, &others, "a", 3);
        let fourth = queue_up(servers, &others, "a", 4);
        proxies.iter().for_each(Proxy::refuse);
        eventually_listening(servers, 1, 0);
        assert!(held.release().unwrap());
        assert!(first.join().unwrap().0.release().unwrap());
        let released = Instant::now();
        let (lease, at) = third.join().unwrap();
        assert!(at < released + SOON, "the second is skipped immediately: {:?}", at - released);
        eventually_waiting(servers, "a", 1);
        // It reconnects long before the lock expires.
        proxies.iter().for_each(Proxy::pass);
        eventually_waiting(servers, "a", 2);
        let third_fence = lease.fence();
        assert!(lease.release().unwrap());
        let (lease, _) = second.join().unwrap();
        assert!(lease.fence() > third_fence && !fourth.is_finished());
        assert!(lease.release().unwrap());
        assert!(fourth.join().unwrap().0.release().unwrap());
        assert_no_keys_remain(servers);
    });
}

#[test]
fn handoffs_continue_while_one_of_three_servers_freezes_dies_or_restarts() {
    let servers = Server::several::<3>();
    let [_, _, faulty] = &servers;
    let [holder, others] = std::array::from_fn(|_| client_with_long_window(urls(&servers)));
    let mut lease = hold_on_all(&servers, &holder, "a");
    let mut waiters = Vec::new();
    for place in 1..=4 {
        waiters.push(queue_up(&servers, &others, "a", place));
    }
    let happens: [&dyn Fn(); 4] = [&|| faulty.freeze(), &|| faulty.thaw(), &|| faulty.kill(), &|| faulty.start_empty()];
    let mut fence = lease.fence();
    for (number, (happens, waiter)) in happens.iter().zip(waiters).enumerate() {
        happens();
        let released = Instant::now();
        assert!(lease.release().unwrap());
        let (next, at) = waiter.join().unwrap();
        // The handoff may wait for the frozen server, whose timeout is one second.
        assert!(at < released + ms(1000) + SOON, "{number}: {:?}", at - released);
        assert!(next.fence() > fence, "{number}");
        fence = next.fence();
        lease = next;
    }
    assert!(lease.release().unwrap());
    assert_no_keys_remain(&servers);
}

#[test]
fn handoffs_resume_after_all_servers_were_frozen() {
    on_one_and_on_three(|servers| {
        let [holder, others] = std::array::from_fn(|_| client(urls(servers)));
        let held = hold_on_all(servers, &holder, "a");
        let first = queue_up(servers, &others, "a", 1);
        let second = queue_up(servers, &others, "a", 2);
        // Two polls of the first waiter time out, so the servers count as unresponsive.
        servers.iter().for_each(Server::freeze);
        std::thread::sleep(ms(3500));
        assert!(!first.is_finished() && !second.is_finished());
        servers.iter().for_each(Server::thaw);
        let released = Instant::now();
        // The servers may still count as unresponsive. The release then completes in the background.
        let _ = held.release();
        for waiter in [first, second] {
            let (lease, at) = waiter.join().unwrap();
            assert!(at < released + SOON, "{:?}", at - released);
            assert!(lease.release().unwrap());
        }
        assert_no_keys_remain(servers);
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
                assert!(at < back + ms(2000) + SOON, "{:?}", at - back);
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
