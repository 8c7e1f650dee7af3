//! Cancelling an acquire, by dropping its future or with `interrupt`.

use crate::support::waiters::{
    client_with_long_window, delete_lock, eventually_waiting, hold_on_all, messages, on_one_and_on_three, queue_up,
    start_proxies, token_at,
};
use crate::support::{LONG, SOON, assert_no_keys_remain, urls};
use quorlock::blocking::Client;
use quorlock::{ClientOptions, ErrorKind, Wait};
use quorlock_tests::{Server, eventually, leftover_keys, ms, options_for_ttl, queue_length, wait_until_held_on_all};
use std::time::Instant;

#[tokio::test(flavor = "multi_thread")]
async fn an_acquire_dropped_at_any_moment_leaves_nothing() {
    let server = Server::start();
    let proxy = server.proxy();
    let options = ClientOptions { server_timeout: Some(ms(1000)), ..Default::default() };
    let client = quorlock::Client::with_options(proxy.url(), options).unwrap();
    client.ping(ms(5000)).await.unwrap();
    proxy.delay(ms(100));
    let tasks = (0..100).map(|task| {
        let client = client.clone();
        tokio::spawn(async move {
            let lock = client.lock(format!("a{task}")).ttl(ms(30_000));
            // A lease that is granted before the timeout is dropped too.
            let _ = tokio::time::timeout(ms(task * 3), lock.acquire()).await;
        })
    });
    for task in tasks.collect::<Vec<_>>() {
        task.await.unwrap();
    }
    let dropped = Instant::now();
    eventually("no lock is left", || leftover_keys(&server).is_empty());
    assert!(dropped.elapsed() < SOON, "{:?}", dropped.elapsed());
    proxy.pass();
    // Each reply on the connection still belongs to its request.
    let mut last = 0;
    for call in 0..100 {
        let lease = client.lock("b").acquire().await.unwrap();
        assert!(lease.fence() > last, "call {call}");
        last = lease.fence();
        assert!(client.lock("b").try_acquire().await.unwrap().is_none());
        assert!(lease.release().await.unwrap());
    }
    assert_eq!(leftover_keys(&server), [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dropped_wait_sends_nothing_more() {
    let server = Server::start();
    let [a, b] =
        std::array::from_fn(|_| quorlock::Client::with_options(server.url(), options_for_ttl(ms(2000))).unwrap());
    let held = a.lock("a").ttl(ms(60_000)).acquire().await.unwrap();
    let lock = b.lock("a").wait(Wait::Forever);
    assert!(tokio::time::timeout(ms(300), lock.acquire()).await.is_err());
    held.release().await.unwrap();
    let mut monitor = server.monitor();
    tokio::time::sleep(ms(500)).await;
    assert_eq!(monitor.commands().iter().filter(|seen| seen.args.iter().any(|arg| arg.contains("lock:"))).count(), 0);
    assert_eq!(leftover_keys(&server), [""; 0]);
}

#[test]
fn interrupt_cancels_current_waits_but_not_later_ones() {
    let server = Server::start();
    let [a, b] = std::array::from_fn(|_| Client::with_options(server.url(), options_for_ttl(ms(2000))).unwrap());
    let held = a.lock("a").acquire().unwrap();
    let waiting = {
        let b = b.clone();
        std::thread::spawn(move || b.lock("a").wait(Wait::Forever).acquire().err().unwrap().kind())
    };
    // The wait may not have started yet, so the interrupt is repeated.
    eventually("the wait ends", || {
        b.interrupt();
        waiting.is_finished()
    });
    assert_eq!(waiting.join().unwrap(), ErrorKind::Cancelled);
    held.release().unwrap();
    assert!(b.lock("a").wait(ms(5000)).acquire().unwrap().release().unwrap(), "later calls work");
}

#[test]
fn interrupting_one_request_leaves_the_others_waiting() {
    let server = Server::start();
    let client = Client::with_options(server.url(), options_for_ttl(ms(2000))).unwrap();
    let held = client.lock("a").acquire().unwrap();
    let wait = |request: &Client| {
        let request = request.clone();
        std::thread::spawn(move || request.lock("a").wait(Wait::Forever).acquire().map(|lease| lease.fence()))
    };
    let [gone, other] = std::array::from_fn(|_| client.for_request());
    let (ended, waits) = (wait(&gone), wait(&other));
    eventually("both wait", || queue_length(&server, "a") == 2);
    gone.interrupt();
    assert_eq!(ended.join().unwrap().unwrap_err().kind(), ErrorKind::Cancelled);
    assert_eq!(gone.lock("a").acquire().unwrap_err().kind(), ErrorKind::Cancelled, "the request stays interrupted");
    assert!(!waits.is_finished());
    held.release().unwrap();
    assert!(waits.join().unwrap().unwrap() > held.fence());
    let held = client.lock("a").acquire().unwrap();
    let waits = wait(&other);
    eventually("it waits", || queue_length(&server, "a") == 1);
    client.interrupt();
    assert_eq!(waits.join().unwrap().unwrap_err().kind(), ErrorKind::Cancelled, "the client interrupts all requests");
    held.release().unwrap();
}

#[test]
fn the_next_waiter_is_woken_when_the_first_leaves_the_queue() {
    on_one_and_on_three(|servers| {
        let [holder, leaving, staying] = std::array::from_fn(|_| client_with_long_window(urls(servers)));
        for (wait, ahead, error) in
            [(Wait::Forever, 4, ErrorKind::Cancelled), (Wait::For(ms(3000)), 1, ErrorKind::Busy)]
        {
            let held = hold_on_all(servers, &holder, "a");
            let mut monitors: Vec<_> = servers.iter().map(Server::monitor).collect();
            let locks = (0..ahead).map(|_| leaving.lock("a").wait(wait));
            let leavers: Vec<_> =
                locks.map(|lock| std::thread::spawn(move || lock.acquire().unwrap_err().kind())).collect();
            eventually_waiting(servers, "a", ahead);
            let queued = Instant::now();
            let next = queue_up(servers, &staying, "a", ahead + 1);
            let token = token_at(&servers[0], ahead as usize);
            if wait == Wait::Forever {
                leaving.interrupt();
            }
            leavers.into_iter().for_each(|leaver| assert_eq!(leaver.join().unwrap(), error));
            eventually_waiting(servers, "a", 1);
            assert!(monitors.iter_mut().all(|monitor| messages(monitor, "look", &token) > 0));
            let deleted = Instant::now();
            delete_lock(servers, "a");
            let (lease, at) = next.join().unwrap();
            // The first waiter polls once a second. One that had four ahead of it and ignored the wake-up would sleep for 5 s.
            assert!(at < if ahead == 4 { queued + ms(5000) } else { deleted + SOON }, "{:?}", at - deleted);
            assert!(lease.release().unwrap());
            drop(held);
            assert_no_keys_remain(servers);
        }
    });
}

#[test]
fn a_wait_cancelled_during_its_handoff_passes_the_lock_on() {
    // With 200 ms each way, the grant is made at 0 ms and received at 200. The claim arrives at 400, and is answered at
    // 600.
    for ends_after in [100, 300, 500] {
        on_one_and_on_three(|servers| {
            let (proxies, through_proxies) = start_proxies(servers);
            let [holder, others] = std::array::from_fn(|_| client_with_long_window(urls(servers)));
            let leaving = client_with_long_window(through_proxies);
            let held = hold_on_all(servers, &holder, "a");
            // With renewal, the lease would start before its claim.
            let lock = leaving.lock("a").ttl(LONG).renew(false);
            let first = std::thread::spawn(move || lock.acquire().err().unwrap().kind());
            eventually_waiting(servers, "a", 1);
            let second = queue_up(servers, &others, "a", 2);
            proxies.iter().for_each(|proxy| proxy.delay(ms(200)));
            let released = Instant::now();
            assert!(held.release().unwrap());
            std::thread::sleep(ms(ends_after).saturating_sub(released.elapsed()));
            eventually_waiting(servers, "a", 1);
            leaving.interrupt();
            assert_eq!(first.join().unwrap(), ErrorKind::Cancelled);
            let (lease, at) = second.join().unwrap();
            let expected = ms(ends_after + 200) + SOON;
            assert!(at < released + expected, "ended after {ends_after} ms: {:?}", at - released);
            assert!(lease.release().unwrap());
            assert_no_keys_remain(servers);
        });
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn dropped_waits_do_not_delay_the_other_waiters() {
    for count in [1, 3] {
        let servers: Vec<Server> = (0..count).map(|_| Server::start()).collect();
        let (proxies, through_proxies) = start_proxies(&servers);
        proxies.iter().for_each(|proxy| proxy.delay(ms(5)));
        let options = ClientOptions { claim_window: Some(LONG), ..options_for_ttl(ms(2000)) };
        let client = quorlock::Client::with_options(through_proxies, options).unwrap();
        let held = client.lock("a").ttl(LONG).acquire().await.unwrap();
        wait_until_held_on_all(&servers, "a");
        let (begin, begun) = tokio::sync::watch::channel(false);
        let tasks = (0..100u64).map(|task| {
            let (lock, mut begun) = (client.lock("a").ttl(LONG), begun.clone());
            tokio::spawn(async move {
                let turn = async {
                    let lease = lock.acquire().await.unwrap();
                    assert!(lease.release().await.unwrap());
                };
                // Every other task is dropped, at moments spread over the time that serving the rest takes.
                let limit = async {
                    begun.wait_for(|begun| *begun).await.unwrap();
                    tokio::time::sleep(ms(task * 16)).await;
                };
                tokio::select! {
                    () = turn => true,
                    () = limit, if task % 2 == 0 => false,
                }
            })
        });
        let tasks: Vec<_> = tasks.collect();
        eventually_waiting(&servers, "a", 100);
        begin.send(true).unwrap();
        let begin = Instant::now();
        assert!(held.release().await.unwrap());
        let mut served = 0;
        for (number, task) in tasks.into_iter().enumerate() {
            let done = task.await.unwrap();
            assert!(done || number % 2 == 0, "{number} was not served");
            served += u32::from(done);
        }
        assert!((50..100).contains(&served), "some were dropped: {served}");
        assert!(begin.elapsed() < ms(6000), "no dropped wait cost a claim window: {:?}", begin.elapsed());
        assert_no_keys_remain(&servers);
    }
}
