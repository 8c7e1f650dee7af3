//! The calls of one turn share requests, on every kind of deployment. [`super::lists`] compares the scripts' effects.

use crate::support::{HANG_LIMIT, async_client_with_long_timeout, options_with_timeout, urls};
use futures_util::future::join_all;
use quorlock::{Client, ErrorKind, Lease, Rate, Result, Wait};
use quorlock_tests::{Cluster, Server, eventually, in_subprocess, ms};

const CALLERS: usize = 48;

/// Runs `test` on an event loop that is alone in its process, so that the calls of one `join_all` meet in a few turns.
fn on_event_loop(test: impl AsyncFnOnce()) {
    in_subprocess(|_| {
        tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
            quorlock::attach_runtime();
            test().await;
        });
    });
}

fn client(urls: impl quorlock::IntoUrls) -> Client {
    Client::with_options(urls, options_with_timeout(HANG_LIMIT)).unwrap()
}

fn names(name: impl Fn(usize) -> String) -> Vec<String> {
    (0..CALLERS).map(name).collect()
}

async fn try_all(client: &Client, names: &[String]) -> Vec<Result<Lease>> {
    let locks: Vec<_> = names.iter().map(|name| client.lock(name).wait(Wait::from(ms(0)))).collect();
    join_all(locks.iter().map(|lock| lock.acquire())).await
}

async fn release_all(leases: &[Lease]) {
    assert!(join_all(leases.iter().map(Lease::release)).await.into_iter().all(Result::unwrap));
}

/// Takes and releases all `names` together.
async fn cycle(client: &Client, names: &[String]) {
    let leases: Vec<_> = try_all(client, names).await.into_iter().map(Result::unwrap).collect();
    release_all(&leases).await;
}

/// Repeats `work` until the server has seen a request with more than `keys` keys. Returns the keys of all scripts.
async fn until_shared(server: &Server, keys: usize, work: impl AsyncFn()) -> Vec<Vec<String>> {
    let mut monitor = server.monitor();
    for _ in 0..100 {
        work().await;
        let scripts = monitor.commands().iter().filter(|command| command.args[0].eq_ignore_ascii_case("EVALSHA"));
        let requests: Vec<_> = scripts.map(|it| it.args[3..][..it.args[2].parse().unwrap()].to_vec()).collect();
        if requests.iter().any(|request| request.len() > keys) {
            return requests;
        }
    }
    panic!("no request was shared");
}

fn hash_tags(keys: &[String]) -> std::collections::BTreeSet<&str> {
    keys.iter().map(|key| key.split(['{', '}']).nth(1).unwrap_or(key)).collect()
}

#[test]
fn locks_permits_and_takes_share_requests_and_keep_their_limits() {
    on_event_loop(async || {
        let server = Server::start();
        let (client, names) = (client(server.url()), names(|i| format!("order/{}", i % 20)));
        until_shared(&server, 5, async || {
            let (leases, errors): (Vec<_>, Vec<_>) =
                try_all(&client, &names).await.into_iter().partition(Result::is_ok);
            assert_eq!(leases.len(), 20);
            assert!(errors.into_iter().all(|error| error.unwrap_err().kind() == ErrorKind::Busy));
            release_all(&leases.into_iter().flatten().collect::<Vec<_>>()).await;
        })
        .await;

        let permit = client.semaphore("pool", 30).unwrap().permit().wait(Wait::from(ms(0)));
        until_shared(&server, 4, async || {
            let leases: Vec<_> = join_all((0..CALLERS).map(|_| permit.acquire())).await.into_iter().flatten().collect();
            let fences: std::collections::BTreeSet<_> = leases.iter().map(Lease::fence).collect();
            assert_eq!((leases.len(), fences.len()), (30, 30));
            release_all(&leases).await;
        })
        .await;

        let limit = client.rate_limit("api", Rate { limit: 30, per: ms(3_600_000), ..Rate::default() }).unwrap();
        until_shared(&server, 2, async || {
            limit.reset().await.unwrap();
            let decisions = join_all((0..CALLERS).map(|_| limit.take(1))).await;
            assert_eq!(decisions.into_iter().filter(|decision| decision.as_ref().unwrap().allowed).count(), 30);
        })
        .await;
    });
}

#[test]
fn one_calls_error_is_its_own() {
    on_event_loop(async || {
        let server = Server::start();
        server.cmd(&["HSET", "lock:{order/7}", "field", "value"]);
        server.cmd(&["SET", "lock:{order/30}:fence", "junk"]);
        let (client, names) = (client(server.url()), names(|i| format!("order/{i}")));
        until_shared(&server, 5, async || {
            let mut results = try_all(&client, &names).await;
            for (index, cause) in [(30, "holds a string, not a fence"), (7, "holds a hash, not a lock")] {
                let error = results.remove(index).unwrap_err();
                assert!(error.kind() == ErrorKind::Refused && error.to_string().contains(cause), "{error}");
            }
            release_all(&results.into_iter().map(Result::unwrap).collect::<Vec<_>>()).await;
        })
        .await;
    });
}

#[test]
fn a_key_that_the_user_may_not_use_fails_only_its_call_and_no_take_counts_twice() {
    on_event_loop(async || {
        let server = Server::start();
        server.cmd(&["ACL", "SETUSER", "app", "on", ">secret", "+@all", "&*", "~lock:[^{]*", "~lock:{ours/*"]);
        let client = client(server.url().replace("//", "//app:secret@"));
        let names = names(|i| if i % 8 == 5 { format!("theirs/{i}") } else { format!("ours/{i}") });
        let rate = Rate { limit: 100, per: ms(3_600_000_000), ..Rate::default() };
        let limits: Vec<_> = names.iter().map(|name| client.rate_limit(name, rate).unwrap()).collect();
        for round in 1..=10 {
            let (locks, takes) = (try_all(&client, &names).await, join_all(limits.iter().map(|it| it.take(1))).await);
            for ((name, lock), take) in names.iter().zip(locks).zip(takes) {
                if name.starts_with("ours") {
                    assert!(lock.unwrap().release().await.unwrap());
                    assert_eq!(take.unwrap().remaining, 100 - round);
                } else {
                    assert_eq!([lock.unwrap_err().kind(), take.unwrap_err().kind()], [ErrorKind::Refused; 2]);
                }
            }
        }
    });
}

#[test]
fn callers_that_leave_are_rolled_back() {
    on_event_loop(async || {
        let server = Server::start();
        let (client, names) = (client(server.url()), names(|i| format!("order/{i}")));
        cycle(&client, &names).await;
        until_shared(&server, 5, async || {
            server.freeze();
            assert!(tokio::time::timeout(ms(20), try_all(&client, &names)).await.is_err());
            server.thaw();
            // Its TTL is far longer than this test, so each lock is free only after its rollback.
            for name in &names {
                assert!(client.lock(name).wait(HANG_LIMIT).acquire().await.unwrap().release().await.unwrap());
            }
        })
        .await;
    });
}

#[test]
fn a_cluster_shares_a_request_only_within_a_slot() {
    on_event_loop(async || {
        let cluster = Cluster::start(3, 0, &[]);
        let (client, names) = (client(cluster.url()), names(|i| format!("{{tenant{}}}/{i}", i % 4)));
        let requests = until_shared(cluster.owner(&names[0]), 5, async || cycle(&client, &names).await).await;
        assert!(requests.iter().all(|keys| hash_tags(keys).len() <= 1), "{requests:?}");
        cluster.move_slot(&names[0]);
        cycle(&client, &names).await;
    });
}

#[test]
fn behind_a_proxy_only_calls_on_one_key_share_a_request() {
    on_event_loop(async || {
        let server = Server::start();
        let proxy = server.proxy_without(&["HELLO", "SUBSCRIBE", "INFO"]);
        let (client, rate) = (client(proxy.url()), Rate { limit: 1_000_000, per: ms(1000), ..Rate::default() });
        let limits = names(|i| format!("user/{}", i % 3)).into_iter().map(|it| client.rate_limit(it, rate).unwrap());
        let limits: Vec<_> = limits.collect();
        let requests = until_shared(&server, 2, async || {
            assert!(join_all(limits.iter().map(|it| it.take(1))).await.into_iter().all(|it| it.unwrap().allowed));
            cycle(&client, &names(|i| format!("order/{i}"))).await;
        });
        assert!(requests.await.iter().all(|keys| hash_tags(keys).len() <= 1));
    });
}

/// Some proxies pass INFO on to one of their shards.
#[test]
fn a_server_without_hello_gets_no_request_for_several_hash_tags() {
    on_event_loop(async || {
        let server = Server::start();
        let proxy = server.proxy_without(&["HELLO"]);
        let (client, names) = (client(proxy.url()), names(|i| format!("order/{}", i % 3)));
        let requests = until_shared(&server, 5, async || {
            release_all(&try_all(&client, &names).await.into_iter().flatten().collect::<Vec<_>>()).await;
        });
        assert!(requests.await.iter().all(|keys| hash_tags(keys).len() <= 1));
    });
}

/// Redis Enterprise looks like one server, but a script's keys must be in one slot.
#[test]
fn a_sharded_server_that_claims_to_be_standalone_rejects_only_the_first_lists() {
    on_event_loop(async || {
        let cluster = Cluster::start(1, 0, &[]);
        let (server, proxy) = (&cluster.0[0], cluster.0[0].proxy());
        proxy.rewrite_replies("_mode:cluster\r\nos:Linux", "_mode:standalone\r\nos:Li");
        let (client, names) = (client(proxy.url()), names(|i| format!("order/{i}")));
        let rejections = || server.info("errorstats", "errorstat_CROSSSLOT");
        for _ in 0..100 {
            if rejections().is_none() {
                cycle(&client, &names).await;
            }
        }
        let first = rejections().expect("a list is rejected");
        for _ in 0..5 {
            cycle(&client, &names).await;
        }
        assert_eq!(rejections(), Some(first));
    });
}

#[test]
fn each_server_of_a_quorum_shares_requests() {
    on_event_loop(async || {
        let servers = Server::several::<3>();
        let (client, names) = (async_client_with_long_timeout(&servers), names(|i| format!("order/{i}")));
        let rival = self::client(urls(&servers));
        for server in &servers {
            until_shared(server, 5, async || {
                let leases: Vec<_> = try_all(&client, &names).await.into_iter().map(Result::unwrap).collect();
                assert!(try_all(&rival, &names).await.iter().all(Result::is_err));
                release_all(&leases).await;
            })
            .await;
        }
        eventually("all locks are free", || servers.iter().all(|server| server.keys("lock:{order/*}").is_empty()));
    });
}

#[test]
fn a_shared_grant_waits_for_the_replicas() {
    on_event_loop(async || {
        let primary = Server::start();
        let replica = primary.replica();
        eventually("the replica has synced", || replica.has_synced());
        let options = quorlock::ClientOptions { confirm_replicas: Some(1), ..options_with_timeout(HANG_LIMIT) };
        let (client, names) = (Client::with_options(primary.url(), options).unwrap(), names(|i| format!("order/{i}")));
        until_shared(&primary, 5, async || cycle(&client, &names).await).await;
        replica.freeze();
        let mut leases =
            Box::pin(futures_util::future::select_all(names.iter().map(|name| Box::pin(client.lock(name).acquire()))));
        assert!(tokio::time::timeout(ms(100), &mut leases).await.is_err(), "a lock was granted without its replica");
        replica.thaw();
        let (first, _, others) = leases.await;
        let others = join_all(others).await;
        assert!(first.is_ok() && others.iter().all(Result::is_ok));
        assert_eq!(replica.keys("lock:{order/*}").len(), CALLERS);
    });
}
