//! Jobs that run once.

use crate::support::{HOUR, LONG, async_client_with_long_timeout, async_client_with_ttl};
use quorlock::{Begun, Client, ClientOptions, Error, ErrorKind, LockOptions, RunOnce, RunOnceOptions, Wait};
use quorlock_tests::{
    Server, eventually, leftover_keys, ms, options_for_ttl, queue_length, run, wait_until_held_on_all,
};
use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

const RESULT: &str = "lock:{report}:result";

fn without_waiting() -> RunOnceOptions {
    RunOnceOptions {
        lock: LockOptions { wait: Some(Wait::For(Duration::ZERO)), ..Default::default() },
        ..Default::default()
    }
}

fn ours(begun: Begun) -> quorlock::Lease {
    match begun {
        Begun::Ours(lease) => lease,
        Begun::Done(result) => panic!("it has run: {result:?}"),
    }
}

async fn ran(job: &RunOnce, result: Option<&str>) -> Option<String> {
    let given = result.map(|text| text.as_bytes().to_vec());
    let result = job.run::<Error, _>(|_| async { Ok(given) }).await.unwrap();
    result.map(|bytes| String::from_utf8(bytes).unwrap())
}

/// A new client for each step, as with jobs that cron starts.
fn report(servers: &[Server]) -> RunOnce {
    let options = quorlock::ClientOptions { restart_guard: Some(false), ..options_for_ttl(ms(30_000)) };
    let client = Client::with_options(servers.iter().map(Server::url).collect::<Vec<_>>(), options).unwrap();
    client.run_once("report", HOUR, Default::default()).unwrap()
}

#[test]
fn a_job_runs_once_and_other_callers_get_its_result() {
    for n in [1, 3] {
        let servers: Vec<_> = (0..n).map(|_| Server::start()).collect();
        run(async {
            let (a, b) = (async_client_with_ttl(&servers, ms(30_000)), async_client_with_ttl(&servers, ms(30_000)));
            let [a, b] = [a, b].map(|client| client.run_once("report", HOUR, Default::default()).unwrap());
            let non_blocking =
                async_client_with_ttl(&servers, ms(30_000)).run_once("report", HOUR, without_waiting()).unwrap();
            assert_eq!(a.result().await.unwrap(), None);
            let lease = ours(a.begin().await.unwrap());
            wait_until_held_on_all(&servers, "report");
            assert_eq!(non_blocking.begin().await.unwrap_err().kind(), ErrorKind::Busy);
            let waits = b.clone();
            let waits = tokio::spawn(async move { ran(&waits, Some("again")).await });
            eventually("it waits", || servers.iter().all(|server| queue_length(server, "report") == 1));
            a.finish(&lease, Some(b"done")).await.unwrap();
            assert!(!lease.held());
            assert_eq!(waits.await.unwrap().as_deref(), Some("done"));
            assert_eq!(a.result().await.unwrap(), Some(Some(b"done".to_vec())));
            b.forget().await.unwrap();
            assert_eq!(ran(&b, None).await, None);
            assert_eq!(ran(&a, Some("x")).await, None, "its stored result is empty");
            // One of the three servers may have released the lock too late to take part.
            eventually("its result alone is kept", || {
                let mut left: Vec<_> = servers.iter().map(leftover_keys).collect();
                // On a quorum `forget` leaves a tombstone.
                left.iter_mut().for_each(|keys| keys.retain(|key| n == 1 || key != "lock:{report}:result:label"));
                let kept = left.iter().filter(|keys| **keys == ["lock:{report}:result"]).count();
                kept > n / 2 && left.iter().all(|keys| keys.len() <= 1 && !keys.contains(&"lock:{report}".to_owned()))
            });
        });
    }
}

#[test]
fn a_failed_or_crashed_job_runs_again_after_retry_after() {
    let servers = [Server::start()];
    run(async {
        let client = async_client_with_ttl(&servers, ms(1000));
        let job = client.run_once("report", HOUR, Default::default()).unwrap();
        let failed = job.run(|_| async { Err(Error::new(ErrorKind::Stale, "mine")) }).await.unwrap_err();
        assert_eq!(failed.message(), "mine");
        assert_eq!(ran(&job, Some("1")).await.as_deref(), Some("1"));

        let lock = LockOptions { label: Some("worker 7".to_owned()), ..Default::default() };
        let later = RunOnceOptions { retry_after: Some(ms(700)), lock, ..Default::default() };
        let job = client.run_once("later", HOUR, later.clone()).unwrap();
        let lease = ours(job.begin().await.unwrap());
        let released = Instant::now();
        lease.release().await.unwrap();
        assert!(servers[0].pttl("lock:{later}:label") <= 700, "the label expires with the retry delay");
        assert_eq!(ran(&job, Some("2")).await.as_deref(), Some("2"));
        assert!(released.elapsed() >= ms(600), "{:?}", released.elapsed());

        // This simulates a crash: the lease is not renewed, and no result is stored.
        let job = client.run_once("crashed", HOUR, later).unwrap();
        ours(job.begin().await.unwrap()).abandon();
        let crashed = Instant::now();
        assert_eq!(ran(&job, Some("3")).await.as_deref(), Some("3"));
        assert!(crashed.elapsed() >= ms(700), "{:?}", crashed.elapsed());
    });
}

#[test]
fn forget_ends_retry_after_only_if_the_worker_has_released_its_lease() {
    for n in [1, 3] {
        let servers: Vec<_> = (0..n).map(|_| Server::start()).collect();
        run(async {
            let client = async_client_with_ttl(&servers, ms(30_000));
            let options = RunOnceOptions { retry_after: Some(HOUR), ..without_waiting() };
            let job = client.run_once("report", HOUR, options.clone()).unwrap();
            job.run(|_| async { Err(Error::new(ErrorKind::Stale, "mine")) }).await.unwrap_err();
            job.forget().await.unwrap();

            let lock = LockOptions { max_hold: Some(ms(3000)), ..options.lock };
            let hung = client.run_once("report", HOUR, RunOnceOptions { lock, ..options }).unwrap();
            let lease = ours(hung.begin().await.unwrap());
            lease.lost().await;
            job.forget().await.unwrap();
            assert_eq!(job.begin().await.unwrap_err().kind(), ErrorKind::Busy, "it may still be working");
            client.break_lock("report").await.unwrap();
            assert_eq!(ran(&job, Some("done")).await.as_deref(), Some("done"));
        });
    }
}

#[test]
fn a_job_counts_as_running_for_at_least_for() {
    for n in [1, 3] {
        let servers: Vec<_> = (0..n).map(|_| Server::start()).collect();
        run(async {
            let options = RunOnceOptions { at_least_for: Some(ms(1000)), ..without_waiting() };
            let job = async_client_with_ttl(&servers, ms(5000)).run_once("tick", Duration::ZERO, options).unwrap();
            let began = Instant::now();
            assert_eq!(ran(&job, Some("1")).await.as_deref(), Some("1"));
            let Err(busy) = job.begin().await else {
                panic!("ran twice after {:?}", began.elapsed());
            };
            assert_eq!(busy.kind(), ErrorKind::Busy);
            // No result is stored, so the job runs again after that.
            while job.begin().await.is_err() {
                tokio::time::sleep(ms(10)).await;
            }
            assert!(began.elapsed() >= ms(990), "{:?}", began.elapsed());
        });
    }
}

#[test]
fn a_waiter_gets_the_result_without_waiting_for_at_least_for() {
    for keep in [HOUR, ms(3000)] {
        let servers = Server::several::<1>();
        run(async {
            let options = RunOnceOptions { at_least_for: Some(LONG), ..RunOnceOptions::default() };
            let [a, b] = [async_client_with_ttl(&servers, LONG), async_client_with_ttl(&servers, LONG)];
            let [a, b] = [a, b].map(|client| client.run_once("a", keep, options.clone()).unwrap());
            let Begun::Ours(lease) = a.begin().await.unwrap() else { panic!("it has not run") };
            let waits = tokio::spawn(async move { b.begin().await });
            eventually("it waits", || queue_length(&servers[0], "a") == 1);
            a.finish(&lease, Some(b"done")).await.unwrap();
            let Begun::Done(result) =
                tokio::time::timeout(ms(10_000), waits).await.expect("without delay").unwrap().unwrap()
            else {
                panic!("it ran again");
            };
            assert_eq!(result.as_deref(), Some(&b"done"[..]));
        });
    }
}

#[test]
fn only_the_holder_of_the_lease_can_store_a_result() {
    let servers = [Server::start()];
    run(async {
        let client = async_client_with_ttl(&servers, ms(30_000));
        let job = client.run_once("report", HOUR, Default::default()).unwrap();
        let lease = ours(job.begin().await.unwrap());
        let other = client.run_once("other", HOUR, Default::default()).unwrap();
        let error = other.finish(&lease, None).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Invalid, "{error}");
        assert!(error.to_string().contains("lease = \"report\""), "{error}");
        assert!(lease.held() && other.result().await.unwrap().is_none());
        client.break_lock("report").await.unwrap();
        assert_eq!(job.finish(&lease, None).await.unwrap_err().kind(), ErrorKind::Lost);
        assert_eq!(job.result().await.unwrap(), None);
        let lease = ours(job.begin().await.unwrap());
        job.finish(&lease, Some(&[0xff; 65_536])).await.unwrap();
        assert_eq!(job.finish(&lease, None).await.unwrap_err().kind(), ErrorKind::Closed);
        assert_eq!(job.result().await.unwrap(), Some(Some(vec![0xff; 65_536])), "bytes, not text");
        // A result that is too large is not stored, but the job counts as done.
        let large = client.run_once("large", HOUR, Default::default()).unwrap();
        large.finish(&ours(large.begin().await.unwrap()), Some(&[0; 65_537])).await.unwrap();
        for error in [large.result().await.unwrap_err(), large.begin().await.unwrap_err()] {
            assert!(
                error.kind() == ErrorKind::Invalid && error.to_string().contains("job \"large\" has already run"),
                "{error}"
            );
        }
        for (name, keep) in [("", HOUR), ("{a}:result", HOUR), ("a", Duration::MAX)] {
            let error = client.run_once(name, keep, Default::default()).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::Invalid, "{error}");
        }
    });
}

#[test]
fn finish_succeeds_if_the_result_is_stored_while_the_lease_expires() {
    let servers = Server::several::<1>();
    run(async {
        let lock = LockOptions { renew: Some(false), ..LockOptions::default() };
        let options = RunOnceOptions { lock, retry_after: Some(LONG), ..RunOnceOptions::default() };
        let slow = ClientOptions { ttl: Some(ms(4000)), server_timeout: Some(ms(2000)), ..ClientOptions::default() };
        let client = Client::with_options(servers[0].url(), slow).unwrap();
        let job = client.run_once("a", HOUR, options).unwrap();
        let Begun::Ours(lease) = job.begin().await.unwrap() else { panic!("it has not run") };
        while lease.remaining() > ms(1000) {
            tokio::time::sleep(ms(10)).await;
        }
        let left = lease.remaining();
        servers[0].freeze();
        let (finished, ()) = tokio::join!(job.finish(&lease, Some(b"done")), async {
            tokio::time::sleep(left + ms(10)).await;
            servers[0].thaw();
        });
        finished.unwrap();
        assert_eq!(job.result().await.unwrap(), Some(Some(b"done".to_vec())));
        eventually("the lock is free for waiters", || !servers[0].exists("lock:{a}"));
    });
}

#[test]
fn interrupt_cancels_begin_during_its_first_request() {
    let servers = [Server::start()];
    run(async {
        let (a, b) = (async_client_with_ttl(&servers, ms(30_000)), async_client_with_ttl(&servers, ms(30_000)));
        let lease = ours(a.run_once("report", HOUR, Default::default()).unwrap().begin().await.unwrap());
        let lock_options = LockOptions { wait: Some(Wait::For(ms(10_000))), ..Default::default() };
        let job = b.run_once("report", HOUR, RunOnceOptions { lock: lock_options, ..Default::default() }).unwrap();
        let begin = job.begin();
        tokio::pin!(begin);
        tokio::select! {
            biased;
            _ = &mut begin => panic!("it runs elsewhere"),
            () = async {} => b.interrupt(),
        }
        assert_eq!(begin.await.unwrap_err().kind(), ErrorKind::Cancelled);
        lease.release().await.unwrap();
    });
}

/// 2,000 calls over 50 jobs; one body in ten crashes or fails.
#[test]
fn many_callers_never_run_a_job_twice() {
    for n in [1, 3] {
        let servers: Vec<_> = (0..n).map(|_| Server::start()).collect();
        run(async {
            let successes = Arc::new(Mutex::new(HashMap::<usize, usize>::new()));
            let runs = Arc::new(AtomicUsize::new(0));
            let tasks = (0..20).map(|task| {
                // Only a caller that crashes gets a short TTL, because a stall can cost it its lease.
                let (healthy, crashing) =
                    (async_client_with_long_timeout(&servers), async_client_with_ttl(&servers, ms(1000)));
                let (successes, runs) = (successes.clone(), runs.clone());
                tokio::spawn(async move {
                    for call in 0..100 {
                        let number = (call * 7 + task * 3) % 50;
                        let turn = runs.load(Ordering::Relaxed);
                        // An unlimited wait would give up after an outage of one TTL.
                        let (client, wait) =
                            if turn % 10 == 0 { (&crashing, Some(Wait::For(LONG * 4))) } else { (&healthy, None) };
                        let options =
                            RunOnceOptions { lock: LockOptions { wait, ..Default::default() }, ..Default::default() };
                        let job = client.run_once(format!("job/{number}"), HOUR, options).unwrap();
                        let successes = successes.clone();
                        let result = job.run(|lease| async move {
                            runs_on(turn, &lease).await?;
                            *successes.lock().unwrap().entry(number).or_default() += 1;
                            Ok::<_, Error>(Some(number.to_string().into_bytes()))
                        });
                        match result.await {
                            Ok(result) => assert_eq!(result.unwrap(), number.to_string().into_bytes()),
                            Err(error) => assert_eq!(error.message(), "mine"),
                        }
                        runs.fetch_add(1, Ordering::Relaxed);
                    }
                })
            });
            for task in tasks.collect::<Vec<_>>() {
                task.await.unwrap();
            }
            let successes = successes.lock().unwrap();
            assert!(successes.len() == 50 && successes.values().all(|runs| *runs == 1), "{successes:?}");
        });
    }

    async fn runs_on(turn: usize, lease: &quorlock::Lease) -> quorlock::Result<()> {
        tokio::time::sleep(ms(2)).await;
        match turn % 10 {
            // As if the process had died.
            0 => lease.abandon(),
            1 => {}
            _ => return Ok(()),
        }
        Err(Error::new(ErrorKind::Stale, "mine"))
    }
}

#[test]
fn begin_releases_the_lock_before_it_reports_done_or_refused() {
    let server = Server::start();
    let far = server.proxy();
    far.delay(ms(50));
    run(async {
        let job = |url: String| {
            let client = Client::with_options(url, options_for_ttl(HOUR)).unwrap();
            client.run_once("import", HOUR, Default::default()).unwrap().max_attempts(1).unwrap()
        };
        let (near, far) = (job(server.url()), job(far.url()));
        ours(near.begin().await.unwrap()).release().await.unwrap();
        assert_eq!(far.begin().await.unwrap_err().kind(), ErrorKind::Refused);
        assert!(!server.exists("lock:{import}"), "refused");

        near.forget().await.unwrap();
        let lease = ours(near.begin().await.unwrap());
        let waits = far.clone();
        let waits = tokio::spawn(async move { waits.begin().await });
        eventually("it waits", || queue_length(&server, "import") == 1);
        near.finish(&lease, None).await.unwrap();
        assert!(matches!(waits.await.unwrap(), Ok(Begun::Done(None))));
        assert!(!server.exists("lock:{import}"), "done by another");
    });
}

#[test]
fn a_result_survives_one_server_that_missed_it_and_restarts_of_each() {
    let servers = Server::several::<3>();
    run(async {
        servers[2].kill();
        assert_eq!(ran(&report(&servers), Some("first")).await.as_deref(), Some("first"));
        servers[2].start_empty();
        for server in &servers {
            server.kill();
            server.start_empty();
            let job = report(&servers);
            assert_eq!(ran(&job, Some("again")).await.as_deref(), Some("first"));
            eventually("it is repaired", || servers.iter().all(|server| server.exists(RESULT)));
            assert!(servers.iter().all(|server| (3_000_000..=3_600_000).contains(&server.pttl(RESULT))));
        }
    });
}

#[test]
fn a_forgotten_result_does_not_return_from_a_server_that_missed_the_forget() {
    let servers = Server::several::<3>();
    run(async {
        let job = report(&servers);
        ran(&job, Some("first")).await;
        eventually("all have it", || servers.iter().all(|server| server.exists(RESULT)));
        servers[2].cmd(&["SAVE"]);
        servers[2].kill();
        job.forget().await.unwrap();
        servers[2].start_with_data();
        assert!(servers[2].exists(RESULT));
        servers[0].kill();
        servers[0].start_empty();
        assert_eq!(report(&servers).result().await.unwrap(), None);
        assert!(!servers[2].exists(RESULT), "it is repaired");
        assert_eq!(ran(&report(&servers), Some("second")).await.as_deref(), Some("second"));
        assert_eq!(ran(&report(&servers), Some("third")).await.as_deref(), Some("second"));
    });
}

#[test]
fn attempts_add_up_when_a_different_server_misses_each() {
    let servers = Server::several::<3>();
    run(async {
        for attempt in 0..5 {
            // Two of the three, so that both have to answer.
            let urls = [attempt % 3, (attempt + 1) % 3].map(|i| servers[i].url()).to_vec();
            let options = quorlock::ClientOptions { restart_guard: Some(false), ..options_for_ttl(ms(30_000)) };
            let job = Client::with_options(urls, options).unwrap().run_once("report", HOUR, Default::default());
            let begun = job.unwrap().max_attempts(4).unwrap().begin().await;
            if attempt < 4 {
                ours(begun.unwrap()).release().await.unwrap();
            } else {
                assert_eq!(begun.unwrap_err().kind(), ErrorKind::Refused);
                let counts = servers.iter().filter_map(|server| server.get("lock:{report}:result:fence"));
                assert_eq!(counts.filter(|count| count.starts_with("4 ")).count(), 2);
            }
        }
    });
}

mod slow {
    use super::*;

    #[test]
    fn an_attempt_counts_however_long_it_runs() {
        let servers = Server::several::<1>();
        run(async {
            let job = async_client_with_ttl(&servers, ms(1000))
                .run_once("a", ms(100), Default::default())
                .unwrap()
                .max_attempts(1)
                .unwrap();
            let lease = ours(job.begin().await.unwrap());
            let (began, first_ttl) = (Instant::now(), servers[0].pttl("lock:{a}:result:fence"));
            eventually("the count would have expired", || began.elapsed() > ms(first_ttl as u64));
            lease.release().await.unwrap();
            assert_eq!(job.begin().await.unwrap_err().kind(), ErrorKind::Refused);
        });
    }
}
