//! Cancelling an acquire, by dropping its future or with `interrupt`.

use quorlock::blocking::Client;
use quorlock::{ClientOptions, ErrorKind, Wait};
use quorlock_tests::{Server, eventually, leftover_keys, ms, options_for_ttl, queue_length};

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
    eventually("no lock is left", || leftover_keys(&server).is_empty());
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
