//! The default wait for replicas, on real servers. `tests/sim/cases/replicas.rs` has the times.

use super::support::warnings;
use crate::support::{HANG_LIMIT, client, client_with_timeout};
use quorlock::blocking::Client;
use quorlock::bridge::{PlainLock, block_on};
use quorlock::{Outcome, Result, Wait};
use quorlock_tests::{Cluster, Proxy, Sentinels, Server, eventually, ms};
use std::io::Write;
use std::net::TcpStream;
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

fn follow(replica: &Server, port: u16) {
    replica.cmd(&["REPLICAOF", "127.0.0.1", &port.to_string()]);
}

/// Starts a replica with these arguments, whose round trip to the primary takes 120 ms.
fn distant_replica(primary: &Server, args: &[&str]) -> (Server, Proxy) {
    let (replica, link) = (Server::with_args(args), primary.proxy());
    primary.cmd(&["CONFIG", "SET", "repl-diskless-sync-delay", "0"]);
    link.delay(ms(60));
    follow(&replica, link.address().port());
    eventually("the replica has a copy", || replica.has_synced());
    primary.cmd(&["SET", "copied", ""]);
    eventually("the replica receives writes", || replica.exists("copied"));
    (replica, link)
}

#[track_caller]
fn assert_sale_is_replicated(client: &Client, replica: &Server) {
    let total = sell(client).unwrap().unwrap();
    assert_eq!(replica.get("{shop}sales"), Some(total.to_string()));
}

mod every_version {
    use super::*;

    #[test]
    fn sentinels_let_a_client_skip_a_distant_replica_only_if_its_priority_is_0() {
        let primary = Server::start();
        let (replica, _link) = distant_replica(&primary, &[]);
        let (reader, link) = distant_replica(&primary, &["--replica-priority", "0"]);
        link.delay(ms(250));
        let sentinels = Sentinels::watch(&primary, 1, &[]);
        // After this time, the sentinel would disconnect the replicas, because they follow the address of a proxy.
        sentinels.0[0].cmd(&["SENTINEL", "SET", "mymaster", "failover-timeout", "3600000"]);
        let client = client(sentinels.url());
        eventually("the reader is given up", || {
            assert_sale_is_replicated(&client, &replica);
            reader.get("{shop}sales") != replica.get("{shop}sales")
        });
        // Its acknowledgements now come first.
        link.pass();
        (0..10).for_each(|_| assert_sale_is_replicated(&client, &replica));
    }

    #[test]
    fn a_cluster_without_automatic_failover_goes_on_without_a_replica() {
        let cluster = Cluster::start(3, 1, &[]);
        let client = client(cluster.url());
        sell(&client).unwrap();
        cluster.0.iter().for_each(|node| _ = node.cmd(&["CONFIG", "SET", "cluster-replica-no-failover", "yes"]));
        eventually("all nodes have the flag", || {
            cluster.owner("shop").cmd(&["CLUSTER", "NODES"]).as_str().unwrap().matches("nofailover").count() == 6
        });
        cluster.replica("shop").kill();
        sell(&client).unwrap();
    }

    #[test]
    fn a_tool_does_not_confirm_in_place_of_the_replica() {
        let primary = Server::start();
        let (replica, _link) = distant_replica(&primary, &[]);
        let mut tool = TcpStream::connect(primary.address()).unwrap();
        tool.write_all(b"PSYNC ? -1\r\n").unwrap();
        eventually("the tool has acknowledged all future writes", || {
            tool.write_all(b"REPLCONF ACK 1000000000\r\n").unwrap();
            primary.info("replication", "slave1").is_some_and(|line| line.contains("online,offset=1000000000"))
        });
        for confirm_replicas in [None, Some(1)] {
            let options = quorlock::ClientOptions { confirm_replicas, ..Default::default() };
            let client = Client::with_options(primary.url(), options).unwrap();
            (0..3).for_each(|_| assert_sale_is_replicated(&client, &replica));
        }
    }

    #[test]
    fn io_threads_do_not_make_a_near_replica_too_slow() {
        let primary = Server::with_args(&["--io-threads", "2"]);
        let (replica, client) = (primary.replica(), client(primary.url()));
        for _ in 0..30 {
            assert_sale_is_replicated(&client, &replica);
            std::thread::sleep(ms(13));
        }
    }

    #[test]
    fn a_replica_is_awaited_from_the_start_of_its_snapshot() {
        // The snapshot of these keys takes ten minutes.
        let primary = Server::with_args(&["--rdb-key-save-delay", "1000000", "--repl-diskless-sync-delay", "0"]);
        primary.cmd(&["EVAL", "for n = 1, 600 do redis.call('SET', n, n) end", "0"]);
        let replica = Server::start();
        follow(&replica, primary.address().port());
        eventually("the snapshot has begun", || primary.info_number("persistence", "rdb_bgsave_in_progress") == 1);
        assert_eq!(warnings(&primary.url()), [""; 0]);
        let client = Client::new(primary.url()).unwrap();
        sell(&client).unwrap();
        let before = waits(&primary);
        assert!(before > 0 && warnings(&primary.url()).iter().any(|it| it.contains("continuing without it")));
        (0..20).for_each(|_| _ = sell(&client).unwrap());
        assert_eq!(waits(&primary), before, "it is awaited once");
        replica.kill();
        eventually("the snapshot has ended", || {
            primary.cmd(&["FLUSHALL"]);
            primary.info_number("persistence", "rdb_bgsave_in_progress") == 0
        });
    }

    #[test]
    fn one_of_two_sentinels_is_enough_to_go_on_without_a_replica() {
        let primary = Server::start();
        let replica = primary.replica();
        let sentinels = Sentinels::watch(&primary, 2, &[]);
        let running = client(sentinels.url());
        sell(&running).unwrap();
        replica.kill();
        sentinels.0[1].kill();
        eventually("the sentinel misses its peer", || {
            sentinels.0[0].cmd(&["SENTINEL", "SENTINELS", "mymaster"]).to_string().contains("s_down")
        });
        sell(&running).unwrap();
        sell(&client(sentinels.url())).unwrap();
    }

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

#[test]
fn a_balancer_that_leads_the_wait_to_a_replica_fails_no_call() {
    let primary = Server::start();
    let (replica, proxy) = (primary.replica(), primary.proxy());
    proxy.balance(&[&primary, &replica, &replica]);
    assert_eq!(warnings(&proxy.url()), [""; 0]);
    let client = client(proxy.url());
    (0..5).for_each(|_| assert_sale_is_replicated(&client, &replica));
    assert_eq!(warnings(&proxy.url()), [""; 0]);
}

/// These must end before the client gives a frozen replica up, or reach it within a short wait.
mod timing {
    use super::*;

    #[test]
    fn a_call_goes_on_at_its_server_timeout_before_a_frozen_replica_is_given_up() {
        let primary = Server::start();
        let replica = primary.replica();
        let client = client_with_timeout(primary.url(), ms(500));
        eventually("it has connected", || sell(&client).is_ok());
        assert_eq!(warnings(&primary.url()), [""; 0]);
        replica.freeze();
        sell(&client).unwrap();
        assert_eq!(warnings(&primary.url()), [""; 0]);
    }

    #[test]
    fn a_wait_that_ends_during_a_confirmation_names_the_replica() {
        let primary = Server::start();
        let replica = primary.replica();
        let sentinels = Sentinels::watch(&primary, 1, &[]);
        let client = client(sentinels.url());
        assert!(client.lock("a").wait(HANG_LIMIT).acquire().unwrap().release().unwrap());
        replica.freeze();
        sentinels.0[0].freeze();
        let error = client.lock("a").wait(ms(1500)).acquire().err().unwrap().to_string();
        assert!(error.contains(&format!("replica {} did not confirm it", replica.address())), "{error}");
    }
}
