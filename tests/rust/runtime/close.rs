//! Graceful shutdown: closing a client that has leases and waiters.

use crate::support::async_client;
use futures_util::future::try_join_all;
use quorlock::blocking::Client;
use quorlock::{ErrorKind, LostReason, Rate, RunOnceOptions, Wait};
use quorlock_tests::{
    Server, events, eventually, in_subprocess, leftover_keys, ms, options_for_ttl, queue_length, run,
};
use std::sync::mpsc;
use std::thread;

fn on_another_thread<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    thread::scope(|scope| scope.spawn(work).join().unwrap())
}

#[test]
fn a_drain_lets_holders_finish_and_refuses_new_work() {
    let server = Server::start();
    let client = Client::with_options(server.url(), options_for_ttl(ms(2000))).unwrap();
    let other = Client::with_options(server.url(), options_for_ttl(ms(2000))).unwrap();
    let (job, idle) = (client.for_request(), client.for_request());
    let limit = client.rate_limit("mail", Rate { limit: 9, per: ms(1000), ..Rate::default() }).unwrap();
    let order = job.lock("order").acquire().unwrap();
    let stock = other.lock("stock").acquire().unwrap();
    std::thread::scope(|scope| {
        let closed = |client: &Client| client.lock("new").acquire().unwrap_err().kind() == ErrorKind::Closed;
        let turned_away = scope.spawn(|| idle.lock("stock").wait(Wait::Forever).acquire().unwrap_err().kind());
        let waits = scope.spawn(|| job.lock("stock").wait(Wait::Forever).acquire().unwrap());
        eventually("both wait", || queue_length(&server, "stock") == 2);
        let closing = scope.spawn(|| client.close(ms(20_000)).unwrap());

        assert_eq!(turned_away.join().unwrap(), ErrorKind::Closed, "it holds nothing");
        assert!(client.closed() && on_another_thread(|| closed(&client) && closed(&idle)));
        stock.release().unwrap();
        let stock = waits.join().unwrap();
        order.confirm().unwrap();
        order.extend(None).unwrap();
        assert!(job.lock("another").acquire().unwrap().release().unwrap());
        client.atomic().fenced_set("result", b"paid", order.fence(), None).unwrap();
        assert!(limit.take(1).unwrap().allowed);
        assert!(!closing.is_finished());
        assert!(order.release().unwrap() && stock.release().unwrap());
        closing.join().unwrap();
        assert!(closed(&job));
        assert_eq!(limit.take(1).unwrap_err().kind(), ErrorKind::Closed);
    });
    assert!(!server.exists("lock:{order}") && !server.exists("lock:{stock}"));
}

#[test]
fn closing_again_does_not_wait_for_holders() {
    let server = Server::start();
    let client = Client::with_options(server.url(), options_for_ttl(ms(2000))).unwrap();
    let lease = client.lock("order").acquire().unwrap();
    std::thread::scope(|scope| {
        let closing = scope.spawn(|| client.close(ms(60_000)).unwrap());
        eventually("it closes", || client.closed());
        client.close(ms(0)).unwrap();
        closing.join().unwrap();
    });
    assert!(server.exists("lock:{order}"));
    assert_eq!(lease.release().unwrap_err().kind(), ErrorKind::Lost);
    assert!(!server.exists("lock:{order}"));
}

#[test]
fn close_leaves_each_lock_until_its_holder_ends_the_lease() {
    let server = Server::start();
    let ends: [fn(quorlock::blocking::Lease); 2] =
        [|lease| assert_eq!(lease.release().unwrap_err().kind(), ErrorKind::Lost), drop];
    for end in ends {
        let client = Client::new(server.url()).unwrap();
        let lease = client.lock("order").acquire().unwrap();
        let of_ended_thread = thread::spawn({
            let client = client.clone();
            move || client.lock("stock").acquire().unwrap()
        });
        let stock = of_ended_thread.join().unwrap();
        on_another_thread(|| client.close(ms(50)).and_then(|()| client.close(ms(0)))).unwrap();
        assert_eq!(lease.as_async().lost_reason(), Some(LostReason::Closed));
        assert!(server.exists("lock:{order}") && server.exists("lock:{stock}"));
        end(lease);
        end(stock);
        eventually("the lock is free and the client is gone", || {
            !server.exists("lock:{order}") && server.clients().is_empty()
        });
    }
}

#[test]
fn a_lock_that_close_has_left_is_not_renewed() {
    let server = Server::start();
    let client = Client::new(server.url()).unwrap();
    let _lease = client.lock("order").ttl(ms(2000)).acquire().unwrap();
    on_another_thread(|| client.close(ms(0))).unwrap();
    eventually("it expires and the client is gone", || !server.exists("lock:{order}") && server.clients().is_empty());
}

#[test]
fn close_leaves_the_lock_of_a_running_function() {
    let server = Server::start();
    let client = Client::new(server.url()).unwrap();
    let job = client.run_once("report", ms(60_000), RunOnceOptions::default()).unwrap();
    let ran = job.run(|_| {
        client.close(ms(0))?;
        assert!(server.exists("lock:{report}"));
        Ok::<_, quorlock::Error>(None)
    });
    assert_eq!(ran.unwrap_err().kind(), ErrorKind::Lost);
    eventually("the lock is free", || !server.exists("lock:{report}"));
}

#[test]
fn close_leaves_the_locks_of_its_own_task_and_of_others() {
    let server = Server::start();
    let client = quorlock::Client::new(server.url()).unwrap();
    tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(async {
        let _own = client.lock("own").acquire().await.unwrap();
        let lease = tokio::spawn(client.lock("order").acquire()).await.unwrap().unwrap();
        client.close(ms(0)).await.unwrap();
        assert!(server.exists("lock:{order}") && server.exists("lock:{own}"));
        assert_eq!(lease.release().await.unwrap_err().kind(), ErrorKind::Lost);
        assert!(!server.exists("lock:{order}"));
    });
}

#[test]
fn close_leaves_a_lock_that_another_thread_has_entered() {
    let server = Server::start();
    let client = Client::new(server.url()).unwrap();
    let outer = client.lock("order").acquire().unwrap();
    let inner = on_another_thread(|| client.lock("order").within(&outer).acquire().unwrap());
    client.close(ms(0)).unwrap();
    assert_eq!(outer.release().unwrap_err().kind(), ErrorKind::Lost);
    assert!(server.exists("lock:{order}"));
    assert_eq!(inner.release().unwrap_err().kind(), ErrorKind::Lost);
    assert!(!server.exists("lock:{order}"));
}

#[test]
fn a_drain_admits_the_thread_that_holds_a_lease() {
    let server = Server::start();
    let client = Client::new(server.url()).unwrap();
    let order = client.lock("order").acquire().unwrap();
    thread::scope(|scope| {
        scope.spawn(|| client.close(ms(60_000)).unwrap());
        let refusal = || on_another_thread(|| client.lock("new").acquire().err());
        eventually("it drains", || refusal().is_some_and(|error| error.message().contains("`within`")));
        assert!(client.lock("ledger").acquire().unwrap().release().unwrap());
        assert!(order.release().unwrap());
        assert_eq!(client.lock("new").acquire().unwrap_err().kind(), ErrorKind::Closed);
    });
}

#[test]
fn a_drain_admits_the_task_that_holds_a_lease() {
    let server = Server::start();
    let client = quorlock::Client::new(server.url()).unwrap();
    let work = async move {
        let order = client.lock("order").acquire().await.unwrap();
        let mut closing = Box::pin(client.close(ms(60_000)));
        assert!(futures_util::poll!(&mut closing).is_pending());
        drop(client.lock("ledger").acquire().await.unwrap());
        let in_a_task = |lock: quorlock::Lock| async move { tokio::spawn(lock.acquire()).await.unwrap().map(drop) };
        assert_eq!(in_a_task(client.lock("new")).await.unwrap_err().kind(), ErrorKind::Closed);
        in_a_task(client.lock("stock").within(&order)).await.unwrap();
        drop(order);
        closing.await.unwrap();
    };
    run(async { tokio::spawn(work).await.unwrap() });
}

#[test]
fn a_drain_cancels_a_multi_lock_that_has_only_some_of_its_locks() {
    let server = Server::start();
    let [client, other] = [(); 2].map(|()| Client::new(server.url()).unwrap());
    let _b = other.lock("b").acquire().unwrap();
    let (sender, result) = mpsc::channel();
    thread::scope(|scope| {
        scope.spawn(|| sender.send(client.lock_all(["a", "b"], Default::default()).unwrap().acquire().map(drop)));
        eventually("it waits", || queue_length(&server, "b") == 1);
        scope.spawn(|| client.close(ms(60_000)));
        assert_eq!(result.recv_timeout(ms(30_000)).unwrap().unwrap_err().kind(), ErrorKind::Closed);
    });
    assert!(!server.exists("lock:{a}"));
}

#[test]
fn an_awaited_drain_leaves_the_lock_of_a_future_in_the_same_task() {
    let server = Server::start();
    let client = quorlock::Client::new(server.url()).unwrap();
    run(async {
        let lease = client.lock("order").acquire().await.unwrap();
        let (reason, closed) = tokio::join!(lease.lost(), client.close(ms(50)));
        assert!(reason == LostReason::Closed && closed.is_ok() && server.exists("lock:{order}"));
    });
    eventually("the drop frees the lock", || !server.exists("lock:{order}"));
}

#[test]
fn a_release_after_close_is_retried_through_an_outage() {
    let server = Server::start();
    let proxy = server.proxy();
    let client = Client::new(proxy.url()).unwrap();
    let lease = client.lock("order").ttl(ms(600_000)).acquire().unwrap();
    on_another_thread(|| client.close(ms(0))).unwrap();
    proxy.refuse();
    proxy.cut();
    assert_eq!(lease.release().unwrap_err().kind(), ErrorKind::Lost);
    // The outage must outlast the request timeout, for which a close waits anyway.
    thread::sleep(ms(2500));
    assert!(server.exists("lock:{order}"));
    proxy.pass();
    eventually("the lock is free and the client is gone", || {
        leftover_keys(&server).is_empty() && server.clients().is_empty()
    });
}

mod slow {
    use super::*;

    #[test]
    fn closing_with_many_leases_frees_no_lock_and_logs_a_few_warnings() {
        in_subprocess(|_| {
            let server = Server::start();
            let client = async_client(server.url());
            run(async {
                let takes = (0..2000).map(|i| client.lock(i.to_string()).ttl(ms(600_000)).acquire());
                let leases = try_join_all(takes).await.unwrap();
                assert!(events("reason", "closed").is_empty());
                let before = client.stats().servers[0].calls;
                client.close(ms(0)).await.unwrap();
                assert_eq!(client.stats().servers[0].calls - before, 0);
                assert!(leases.iter().all(|lease| lease.lost_reason().is_some()));
                assert_eq!(leftover_keys(&server).len(), 2000);
                for lease in leases {
                    assert_eq!(lease.release().await.unwrap_err().kind(), ErrorKind::Lost);
                }
                eventually("the releases free the locks", || leftover_keys(&server).is_empty());
            });
            assert_eq!((events("reason", "closed").len(), events("count", "1990").len()), (10, 1));
        });
    }
}
