//! A call that cannot start its work counts as one failed acquire, whichever of its requests has failed.

use crate::support::{HOUR, async_client};
use quorlock::{Client, Error, ErrorKind, LockOptions, RunOnceOptions, Wait};
use quorlock_tests::{Server, ms};
use std::time::Duration;

const WAIT: Duration = ms(1500);
const CALLS: [&str; 5] = ["lock", "lock_all", "run_once", "run_once without a result", "scheduled"];

async fn fail(client: &Client, call: &str, wait: Duration) -> Error {
    let lock = LockOptions { wait: Some(Wait::For(wait)), ..LockOptions::default() };
    let once = |keep| client.run_once("a", keep, RunOnceOptions { lock, ..RunOnceOptions::default() }).unwrap();
    match call {
        "lock" => client.lock("a").wait(wait).acquire().await.unwrap_err(),
        "lock_all" => {
            client.lock_all(["a", "b"], LockOptions::default()).unwrap().wait(wait).acquire().await.unwrap_err()
        }
        "run_once" => once(HOUR).begin().await.unwrap_err(),
        "run_once without a result" => once(Duration::ZERO).begin().await.unwrap_err(),
        _ => client.scheduled("a").every(HOUR).wait(wait).build().unwrap().begin().await.unwrap_err(),
    }
}

#[tokio::test]
async fn an_outage_is_counted_once_and_the_error_covers_all_retries() {
    let calls = CALLS.map(|call| {
        tokio::spawn(async move {
            let client = async_client(format!("unix://{}/no-server.sock", env!("CARGO_TARGET_TMPDIR")));
            let (error, stats) = (fail(&client, call, WAIT).await, client.stats());
            assert_eq!(error.kind(), ErrorKind::Unavailable, "{call}: {error}");
            assert_eq!((stats.unavailable, stats.wait.count, stats.waiting), (1, 1, 0), "{call}");
            assert!(error.attempts() > 1 && error.elapsed() >= WAIT, "{call}: {error}");
            assert!(stats.attempts >= error.attempts().into(), "{call}: {stats:?}");
        })
    });
    for call in calls {
        call.await.unwrap();
    }
}

#[tokio::test]
async fn a_refused_login_is_counted_once() {
    let server = Server::start();
    for call in CALLS {
        let client = async_client(server.url().replace("//", "//nobody:wrong@"));
        assert_eq!(fail(&client, call, ms(30_000)).await.kind(), ErrorKind::Refused, "{call}");
        assert_eq!((client.stats().refused, client.stats().wait.count), (1, 1), "{call}");
    }
}
