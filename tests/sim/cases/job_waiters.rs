//! The waiters of a run-once job read its result together. A round trip takes 20 ms.

use crate::support::*;
use quorlock::ErrorKind::Lost;
use quorlock::{Begun, Lease, Result, RunOnce, RunOnceOptions};
use quorlock_sim::case::*;
use std::time::Duration;

type Call = Task<Result<Begun>>;

fn job(client: &Process, keep: Duration) -> RunOnce {
    client.run_once("a", keep, RunOnceOptions::default()).unwrap()
}

fn ours(begun: Result<Begun>) -> Lease {
    let Begun::Ours(lease) = begun.unwrap() else { panic!("the job is done") };
    lease
}

/// Starts the job in the first client, and `each` waiters in every client.
async fn crowd(clients: &[Process], keep: Duration, each: usize) -> (RunOnce, Lease, Vec<Call>) {
    let (first, mut calls) = (job(&clients[0], keep), Vec::new());
    set_latency(ms(10));
    let lease = ours(first.begin().await);
    for client in clients.iter().cycle().take(each * clients.len()) {
        let job = job(client, keep);
        calls.push(client.spawn(async move { job.begin().await }));
        advance(ms(1)).await;
    }
    advance(ms(200)).await;
    (first, lease, calls)
}

async fn all_get_the_result(calls: Vec<Call>) {
    for call in calls {
        assert!(matches!(call.await.unwrap(), Begun::Done(Some(result)) if result == b"page"));
    }
}

async fn all_run_in_order(calls: Vec<Call>) {
    for call in calls {
        release(&ours(takes(0..=1_100, call).await)).await;
    }
}

#[test]
fn waiters_get_the_result_together() {
    let script = async || {
        let clients = [client().await, client().await, client().await];
        let (job, lease, calls) = crowd(&clients, secs(60), 15).await;
        job.finish(&lease, Some(b"page")).await.unwrap();
        takes(0..=300, all_get_the_result(calls)).await;
        takes(0..=100, until(|| servers().all(|it| !it.has("lock:{a}") && !it.has("lock:{a}:queue")))).await;
    };
    cases(ONE_AND_THREE, script);
    database_cases([Database::Sql], script);
}

/// In turn, they would need 3.6 s.
#[test]
fn waiters_in_many_clients_get_the_result_before_it_or_their_wait_expires() {
    for (keep, wait) in [(2, 60), (60, 1)] {
        case(Single, async || {
            let mut clients = Vec::new();
            for _ in 0..60 {
                clients.push(client_with(|it| it.wait(secs(wait))).await);
            }
            let (job, lease, calls) = crowd(&clients, secs(keep), 1).await;
            job.finish(&lease, Some(b"page")).await.unwrap();
            takes(0..=1_000, all_get_the_result(calls)).await;
        });
    }
}

#[test]
fn one_waiter_of_a_client_polls_for_the_result() {
    case(Single, async || {
        let _running = crowd(&[client().await], secs(60), 20).await;
        assert_every(5_020..=5_020, &server(0).watch("GET", secs(20)).await);
    });
}

#[test]
fn without_keep_each_waiter_runs_the_job() {
    cases(ONE_AND_THREE, async || {
        let (job, lease, calls) = crowd(&[client().await], secs(0), 5).await;
        job.finish(&lease, Some(b"page")).await.unwrap();
        all_run_in_order(calls).await;
    });
}

#[test]
fn woken_waiters_keep_their_places_if_the_result_is_forgotten() {
    case(Single, async || {
        let (clients, operator) = ([client().await], client().await);
        let (running, lease, calls) = crowd(&clients, secs(60), 5).await;
        clients[0].delay(server(0), ms(50));
        let forget = async {
            until(|| server(0).has("lock:{a}:result")).await;
            job(&operator, secs(60)).forget().await
        };
        tokio::try_join!(running.finish(&lease, Some(b"page")), forget).unwrap();
        all_run_in_order(calls).await;
    });
}

#[test]
fn no_waiter_gets_a_result_that_was_not_stored() {
    cases(ONE_AND_THREE, async || {
        let clients = [client().await];
        let (job, lease, calls) = crowd(&clients, secs(60), 5).await;
        clients[0].break_lock("a").await.unwrap();
        assert_fails(Lost, job.finish(&lease, Some(b"page")).await);
        all_run_in_order(calls).await;
    });
}
