//! An exit from a tokio task. Other tasks move to other threads and keep running, so the exiting thread does not own their locks.

use futures_util::FutureExt;
use quorlock::{Client, Error, ErrorKind, LockOptions, RunOnceOptions};
use quorlock_tests::{eventually, in_subprocess, ms, options_for_ttl};
use std::future::pending;
use std::process::Command;
use tokio::sync::mpsc;

/// Runs `main` in a new process. Its runtime has one worker, so every task acquires on the thread from which a task exits.
fn in_service(main: impl AsyncFnOnce(Client, &'static str)) {
    in_subprocess(|url| {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let client = Client::with_options(url, options_for_ttl(ms(2000))).unwrap();
        runtime.block_on(main(client, url.to_owned().leak()));
    });
}

/// Does what the exit handler does, but returns, and has enough time on a loaded machine.
fn exit() {
    quorlock::bridge::close_all(ms(30_000));
}

/// Returns the names of the locks that are taken, in alphabetical order.
fn taken(url: &str) -> Vec<String> {
    let keys = Command::new("redis-cli").args(["-u", url, "KEYS", "lock:{*}"]).output().unwrap();
    assert!(keys.status.success());
    let keys = String::from_utf8(keys.stdout).unwrap();
    let mut names: Vec<_> = keys.split_whitespace().map(|key| key["lock:{".len()..key.len() - 1].to_owned()).collect();
    names.sort();
    names
}

async fn work<T>(started: mpsc::UnboundedSender<()>) -> Result<T, Error> {
    started.send(()).unwrap();
    pending().await
}

#[test]
fn the_locks_of_other_tasks_stay_taken_while_their_bodies_are_open() {
    in_service(async |client, url| {
        let (started, mut starts) = mpsc::unbounded_channel();
        let [a, b, c, d, e] = std::array::from_fn(|_| started.clone());
        let all = client.lock_all(["all/1", "all/2"], LockOptions::default()).unwrap();
        let election = client.election("election", Default::default()).unwrap();
        let once = client.run_once("once", ms(60_000), RunOnceOptions::default()).unwrap();
        let scheduled = client.scheduled("scheduled").cron("@yearly").tz("UTC").build().unwrap();
        tokio::spawn(client.lock("lock").run(async move |_| work::<()>(a).await));
        tokio::spawn(all.run(async move |_| work::<()>(b).await));
        tokio::spawn(async move { election.run(move |_| work::<()>(c.clone())).await });
        tokio::spawn(async move { once.run(move |_| work(d)).await });
        tokio::spawn(async move { scheduled.run(async move |_, _| work::<()>(e).await).await });
        for _ in 0..5 {
            starts.recv().await;
        }
        tokio::spawn(async { exit() }).await.unwrap();
        assert_eq!(taken(url), ["all/1", "all/2", "election", "lock", "once", "scheduled"]);
    });
}

#[test]
fn the_lock_of_the_exiting_task_stays_taken() {
    in_service(async |client, url| {
        let task = tokio::spawn(client.lock("own").run(async move |_| {
            exit();
            assert_eq!(taken(url), ["own"]);
        }));
        task.await.unwrap().unwrap();
    });
}

#[test]
fn a_lock_that_the_body_has_downgraded_stays_taken() {
    in_service(async |client, url| {
        let book = client.rw_lock("book").unwrap();
        let task = tokio::spawn(book.write().run(async move |lease| {
            let _reader = lease.downgrade().await.unwrap();
            exit();
            let holders = Command::new("redis-cli").args(["-u", url, "EXISTS", "lock:{book}:rw"]).output().unwrap();
            assert_eq!(holders.stdout, b"1\n");
        }));
        // The exit has ended the lease, so only the body's assertion matters.
        let _ = task.await.unwrap();
    });
}

#[test]
fn a_lock_that_close_has_left_to_its_body_stays_taken() {
    in_service(async |client, url| {
        let task = tokio::spawn(client.lock("lost").run(async move |lease| {
            quorlock::bridge::block_on(client.close(ms(0))).unwrap();
            assert!(!lease.held());
            exit();
            assert_eq!(taken(url), ["lost"]);
        }));
        assert_eq!(task.await.unwrap().unwrap_err().kind(), ErrorKind::Lost);
    });
}

#[test]
fn a_body_does_not_start_after_the_exit_has_released_its_lock() {
    in_service(async |client, url| {
        let blocker = client.lock("late").acquire().await.unwrap();
        let task = tokio::spawn(async move {
            let mut run = Box::pin(client.lock("late").run(async |_| panic!("the body runs without its lock")));
            assert!(run.as_mut().now_or_never().is_none());
            drop(blocker);
            eventually("the lock is granted", || client.stats().acquired == 2);
            exit();
            assert!(taken(url).is_empty());
            run.await
        });
        let result: Result<(), Error> = task.await.unwrap();
        assert_eq!(result.unwrap_err().kind(), ErrorKind::Closed);
    });
}

#[test]
fn bare_leases_of_tasks_are_released() {
    in_service(async |client, url| {
        let _of_ended_task = tokio::spawn(client.lock("returned").acquire()).await.unwrap().unwrap();
        let task = tokio::spawn(async move {
            let _bare = client.lock("bare").acquire().await.unwrap();
            let outer = client.lock("outer").acquire().await.unwrap();
            client.lock("outer").within(&outer).run(async |_| {}).await.unwrap();
            assert_eq!(taken(url), ["bare", "outer", "returned"]);
            exit();
            assert!(taken(url).is_empty());
        });
        task.await.unwrap();
    });
}

#[test]
fn an_exit_inside_the_body_of_main_releases_its_lock() {
    in_service(async |client, url| {
        let body = async |_: &_| {
            exit();
            assert!(taken(url).is_empty());
        };
        client.lock("main").run(body).await.unwrap();
    });
}

#[test]
fn an_exit_inside_a_blocking_body_releases_its_lock() {
    in_service(async |_, url| {
        let task = tokio::task::spawn_blocking(move || {
            let client = quorlock::blocking::Client::with_options(url, options_for_ttl(ms(2000))).unwrap();
            client.lock("blocking").run(|_| {
                exit();
                assert!(taken(url).is_empty());
            })
        });
        task.await.unwrap().unwrap();
    });
}
