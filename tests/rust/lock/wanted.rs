//! The signal that a lock is wanted: what it sends, and which waiters count. The scenarios `wanted*` have the rest.

use crate::support::waiters::{eventually_listening, eventually_waiting, hold_on_all, on_one_and_on_three};
use crate::support::waiters::{queue_up, queue_up_process};
use crate::support::{HANG_LIMIT, LONG, async_client, client, client_of, client_with_long_timeout, urls};
use futures_util::FutureExt;
use quorlock::{ErrorKind, LostReason};
use quorlock_tests::{Monitor, Server, Source, eventually, ms, run};
use std::time::Duration;

const QUEUE: &str = "lock:{a}:queue";
const NOW: Option<Duration> = Some(Duration::ZERO);

fn wait_until_watchers(server: &Server, count: i64) {
    eventually("the announcements have their subscribers", || server.cmd(&["PUBSUB", "NUMSUB", QUEUE])[1] == count);
}

/// Counts the checks for waiters, which are the scripts whose only key is the queue.
fn checks(monitor: &mut Monitor) -> usize {
    let is_check = |args: &[String]| args.len() > 3 && args[2..4] == ["1", QUEUE];
    monitor.commands().iter().filter(|seen| seen.source == Source::Client && is_check(&seen.args)).count()
}

#[test]
fn a_holder_that_does_not_ask_causes_no_request_or_message() {
    let servers = Server::several::<1>();
    let mut monitor = servers[0].monitor();
    let lease = hold_on_all(&servers, &client_of(&servers), "a");
    let waiter = queue_up(&servers, &client_of(&servers), "a", 1);
    assert_eq!(servers[0].cmd(&["PUBSUB", "CHANNELS"]).as_array().unwrap().len(), 1, "only the waiter subscribes");
    assert!(!monitor.commands().iter().any(|seen| seen.args[0] == "PUBLISH" && seen.args[1] == QUEUE));
    assert_eq!(checks(&mut monitor), 0);
    lease.release().unwrap();
    drop(waiter.join().unwrap());
}

#[test]
fn the_first_question_has_a_true_answer_even_without_a_timeout() {
    on_one_and_on_three(|servers| {
        let lease = hold_on_all(servers, &client_with_long_timeout(urls(servers)), "a");
        let waiter = queue_up(servers, &client_of(servers), "a", 1);
        assert!(lease.wait_wanted(NOW).unwrap());
        lease.release().unwrap();
        assert!(!waiter.join().unwrap().0.wait_wanted(NOW).unwrap());
    });
}

#[test]
fn the_announcement_alone_fires_the_signal() {
    let servers = Server::several::<1>();
    // Only the check uses this command, so no check succeeds.
    servers[0].cmd(&["ACL", "SETUSER", "app", "on", ">secret", "~*", "&*", "+@all", "-zcard"]);
    let lease = hold_on_all(&servers, &client(servers[0].url().replace("//", "//app:secret@")), "a");
    assert!(!lease.wait_wanted(NOW).unwrap());
    wait_until_watchers(&servers[0], 1);
    let waiter = queue_up(&servers, &client_of(&servers), "a", 1);
    assert!(lease.wait_wanted(Some(HANG_LIMIT)).unwrap());
    lease.release().unwrap();
    drop(waiter.join().unwrap());
}

#[test]
fn the_periodic_check_finds_a_waiter_that_is_not_announced() {
    let servers = Server::several::<1>();
    servers[0].cmd(&["ACL", "SETUSER", "app", "on", ">secret", "~*", "&lock:wake:*", "+@all"]);
    let limited = client(servers[0].url().replace("//", "//app:secret@"));
    // The waiter may not publish the announcement. In the second round, the holder may not subscribe to it either.
    for holder in [client_of(&servers), limited.clone()] {
        let lease = holder.lock("a").ttl(LONG).renew(false).acquire().unwrap();
        assert!(!lease.wait_wanted(Some(ms(200))).unwrap());
        let waiter = queue_up(&servers, &limited, "a", 1);
        assert!(lease.wait_wanted(Some(HANG_LIMIT)).unwrap());
        lease.release().unwrap();
        waiter.join().unwrap().0.release().unwrap();
    }
}

#[test]
fn a_killed_waiter_does_not_count_and_hides_no_later_one() {
    on_one_and_on_three(|servers| {
        let lease = hold_on_all(servers, &client_with_long_timeout(urls(servers)), "a");
        queue_up_process(servers, urls(servers), 1).process.kill();
        eventually_listening(servers, 0, 0);
        assert!(!lease.wait_wanted(Some(ms(300))).unwrap());
        let waiter = queue_up(servers, &client_of(servers), "a", 2);
        assert!(lease.wait_wanted(Some(HANG_LIMIT)).unwrap());
        lease.release().unwrap();
        drop(waiter.join().unwrap());
    });
}

#[test]
fn a_waiter_for_the_same_name_in_another_database_does_not_count() {
    let servers = Server::several::<1>();
    let lease = hold_on_all(&servers, &client_of(&servers), "a");
    let other_database = client(format!("{}/1", servers[0].url()));
    let other = other_database.lock("a").ttl(LONG).acquire().unwrap();
    assert!(!lease.wait_wanted(NOW).unwrap() && !other.wait_wanted(NOW).unwrap());
    wait_until_watchers(&servers[0], 2);
    let waiter = std::thread::spawn(move || other_database.lock("a").acquire().unwrap());
    assert!(other.wait_wanted(Some(HANG_LIMIT)).unwrap());
    assert!(!lease.wait_wanted(Some(ms(300))).unwrap());
    other.release().unwrap();
    drop(waiter.join().unwrap());
}

#[test]
fn a_waiter_that_arrives_during_an_outage_is_found_afterwards() {
    let servers = Server::several::<1>();
    let proxy = servers[0].proxy();
    let lease = hold_on_all(&servers, &client(proxy.url()), "a");
    assert!(!lease.wait_wanted(NOW).unwrap());
    proxy.refuse();
    let waiter = queue_up(&servers, &client_of(&servers), "a", 1);
    assert!(!lease.wait_wanted(Some(ms(300))).unwrap(), "an outage is no error");
    proxy.accept();
    assert!(lease.wait_wanted(Some(HANG_LIMIT)).unwrap());
    lease.release().unwrap();
    drop(waiter.join().unwrap());
}

#[test]
fn a_cancelled_waiter_does_not_count_and_a_cancelled_question_does_no_harm() {
    let servers = Server::several::<1>();
    let (holder, other) = (async_client(urls(&servers)), async_client(urls(&servers)));
    run(async {
        let lease = holder.lock("a").acquire().await.unwrap();
        let lock = other.lock("a");
        let mut waiter = Box::pin(lock.acquire());
        assert!(waiter.as_mut().now_or_never().is_none());
        eventually_waiting(&servers, "a", 1);
        drop(waiter);
        eventually_waiting(&servers, "a", 0);
        assert!(tokio::time::timeout(ms(300), lease.wanted()).await.is_err());
        let stop_when_wanted = async {
            lease.wanted().await.unwrap();
            lease.release().await.unwrap()
        };
        let (released, next) = tokio::join!(stop_when_wanted, lock.acquire());
        assert!(released && next.is_ok());
    });
}

#[test]
fn the_end_of_a_lease_ends_its_watch() {
    let server = Server::start();
    let client = async_client(server.url());
    run(async {
        let lease = client.lock("a").acquire().await.unwrap();
        let watch = lease.watch_wanted();
        wait_until_watchers(&server, 1);
        drop(lease);
        assert!(!watch.await.unwrap());
        wait_until_watchers(&server, 0);
        let mut monitor = server.monitor();
        tokio::time::sleep(ms(2200)).await;
        assert_eq!(checks(&mut monitor), 0);

        let lease = client.lock("a").acquire().await.unwrap();
        let watch = lease.watch_wanted();
        client.close(Duration::ZERO).await.unwrap();
        assert!(!watch.await.unwrap());
        assert_eq!(lease.lost_reason(), Some(LostReason::Closed));
    });
}

#[test]
fn a_server_without_resp3_makes_asking_invalid() {
    let server = Server::start();
    let proxy = server.proxy_without(&["HELLO"]);
    let lease = client(proxy.url()).lock("a").acquire().unwrap();
    for _ in 0..2 {
        let error = lease.wait_wanted(Some(HANG_LIMIT)).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Invalid);
        assert!(error.to_string().starts_with("cannot watch for waiters of \"a\": they poll"), "{error}");
    }
    assert!(lease.release().unwrap());
}
