//! The default wait for replicas, on real servers. `tests/sim/cases/replicas.rs` has the times.

use crate::support::{HANG_LIMIT, client};
use quorlock::blocking::Client;
use quorlock::bridge::{PlainLock, block_on};
use quorlock::{Outcome, Result, Wait};
use quorlock_tests::{Cluster, Sentinels, Server, eventually, ms};
use std::sync::atomic::{AtomicBool, Ordering};

fn sell(client: &Client) -> Result<Option<i64>> {
    client.atomic().increment_from("{shop}sales", 1, i64::MAX, 0, None)
}

/// Keeps selling during `event`, and asserts that no sale is undone, or applied although it was reported as not applied.
fn sell_during(url: String, event: impl FnOnce()) {
    let (client, is_over) = (client(url), AtomicBool::new(false));
    let mut total = sell(&client).unwrap().unwrap();
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let mut unknown = 0;
            loop {
                let is_last = is_over.load(Ordering::Acquire);
                match sell(&client) {
                    Ok(next) => {
                        let next = next.unwrap();
                        assert!((total + 1..=total + 1 + unknown).contains(&next), "from {total} to {next}");
                        (total, unknown) = (next, 0);
                        if is_last {
                            return;
                        }
                    }
                    Err(error) => unknown += i64::from(error.outcome() == Some(Outcome::Unknown)),
                }
                std::thread::sleep(ms(5));
            }
        });
        event();
        is_over.store(true, Ordering::Release);
    });
}

fn waits(server: &Server) -> u32 {
    let stats = server.info("commandstats", "cmdstat_wait").unwrap_or_default();
    stats.strip_prefix("calls=").and_then(|rest| rest.split(',').next()?.parse().ok()).unwrap_or_default()
}

mod every_version {
    use super::*;

    #[test]
    fn each_kind_of_write_sends_a_wait() {
        let primary = Server::start();
        let replica = primary.replica();
        eventually("the replica has reported", || primary.cmd(&["WAIT", "1", "100"]) == 1);
        let (blocking, client) = (client(primary.url()), quorlock::Client::new(primary.url()).unwrap());
        let drop_in = PlainLock::new(&client, vec!["drop-in"], Some(Wait::For(HANG_LIMIT)), ms(100)).unwrap();
        let writes: [(&str, &dyn Fn()); 4] = [
            ("lock:{a}", &|| drop(blocking.lock("a").acquire().unwrap().export().unwrap())),
            ("{shop}sales", &|| _ = sell(&blocking).unwrap()),
            ("flag", &|| assert!(blocking.atomic().compare_and_set("flag", None, Some(b"1"), None).unwrap())),
            ("lock:{drop-in}", &|| _ = block_on(drop_in.acquire(None, Some(ms(60_000)))).unwrap().keep()),
        ];
        for (key, write) in writes {
            let before = waits(&primary);
            write();
            assert!(waits(&primary) > before && replica.exists(key), "{key}");
        }
        assert_eq!(primary.keys("lock:client:wait*"), [""; 0]);
    }

    #[test]
    fn a_planned_sentinel_failover_undoes_no_sale() {
        let primary = Server::start();
        let replica = primary.replica();
        let sentinels = Sentinels::watch(&primary, 3, &[]);
        sell_during(sentinels.url(), || {
            sentinels.failover();
            sentinels.wait_for_primary(&replica);
        });
    }

    #[test]
    fn a_planned_cluster_failover_undoes_no_sale() {
        let cluster = Cluster::start(3, 1, &[]);
        sell_during(cluster.url(), || cluster.failover("shop"));
    }

    #[test]
    fn a_frozen_replica_is_given_up_on_every_topology() {
        let primary = Server::start();
        let replica = primary.replica();
        let (sentinels, cluster) = (Sentinels::watch(&primary, 3, &[]), Cluster::start(3, 1, &[]));
        let clients = [primary.url(), sentinels.url(), cluster.url()].map(client);
        let leases = clients.iter().enumerate().map(|(n, it)| it.lock(format!("{{shop}}{n}")).acquire().unwrap());
        let leases: Vec<_> = leases.collect();
        replica.freeze();
        cluster.replica("shop").freeze();
        for (client, lease) in clients.iter().zip(leases) {
            eventually("it sells again", || sell(client).is_ok());
            lease.extend(None).unwrap();
        }
    }

    #[test]
    fn a_full_server_still_confirms_a_renewal() {
        let primary = Server::start();
        let replica = primary.replica();
        let options = quorlock::ClientOptions { confirm_replicas: Some(1), ..Default::default() };
        let lease = Client::with_options(primary.url(), options).unwrap().lock("a").wait(HANG_LIMIT).acquire().unwrap();
        primary.cmd(&["CONFIG", "SET", "maxmemory", "1"]);
        eventually("it is extended", || lease.extend(Some(ms(600_000))).is_ok());
        assert!(replica.pttl("lock:{a}") > 500_000);
    }
}

#[test]
fn a_server_or_proxy_without_wait_keeps_working() {
    let primary = Server::start();
    let _replica = primary.replica();
    let (unknown, closing) = (primary.proxy_without(&["WAIT"]), primary.proxy());
    closing.close_at("WAIT", u32::MAX);
    for proxy in [unknown, closing] {
        let client = client(proxy.url());
        for _ in 0..3 {
            assert!(client.lock("a").acquire().unwrap().release().unwrap());
            sell(&client).unwrap();
        }
    }
}

#[test]
fn a_slow_login_does_not_stop_the_wait() {
    let primary = Server::start();
    let _replica = primary.replica();
    let proxy = primary.proxy();
    proxy.delay_logins(ms(1500));
    let client = Client::new(proxy.url()).unwrap();
    eventually("a grant has waited for the replica", || {
        assert!(client.lock("a").wait(HANG_LIMIT).acquire().unwrap().release().unwrap());
        waits(&primary) > 0
    });
}

#[test]
fn a_slot_in_migration_does_not_stop_the_wait() {
    let cluster = Cluster::start(3, 1, &[]);
    let options = quorlock::ClientOptions { confirm_replicas: Some(1), ..Default::default() };
    let lease = Client::with_options(cluster.url(), options).unwrap().lock("a").wait(HANG_LIMIT).acquire().unwrap();
    let (owner, replica) = (cluster.owner("a"), cluster.replica("a"));
    cluster.open_slot("a");
    let before = waits(owner);
    eventually("it is extended", || lease.extend(Some(ms(600_000))).is_ok());
    assert!(waits(owner) > before && replica.keys("lock:{a}").len() == 1);
}
