//! One URL leads to the whole cluster, which acts as one server.

use crate::redis::cluster::support::{clients, redirects, take_turns};
use crate::support::client;
use quorlock::atomic::TransactionOptions;
use quorlock::blocking::Client;
use quorlock::{ClientOptions, ErrorKind, LockOptions};
use quorlock_tests::{Cluster, Server, closed_address, eventually, fake_server, ms, options_for_ttl};
use std::collections::BTreeSet;
use std::io::{Read, Write};

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

fn key(name: &str) -> String {
    format!("lock:{{{name}}}")
}

/// Joins the nodes into one URL.
fn joined_url(urls: &[String]) -> String {
    let hosts: Vec<_> = urls.iter().map(|url| url.trim_start_matches("redis://")).collect();
    format!("redis://{}", hosts.join(","))
}

/// Starts a server that redirects every command to a closed port. Returns its URL, and a count of the commands.
fn redirecting_server() -> (String, Arc<AtomicUsize>) {
    let count = Arc::new(AtomicUsize::new(0));
    let (counted, moved) = (count.clone(), format!("-MOVED 1 {}\r\n", closed_address()));
    let url = fake_server(move |mut stream| {
        let mut bytes = [0; 1 << 14];
        while let Ok(length @ 1..) = stream.read(&mut bytes) {
            let request = String::from_utf8_lossy(&bytes[..length]).into_owned();
            for command in request.split("\r\n*").map(|command| command.trim_start_matches('*')) {
                let name = command.split("\r\n").nth(2).unwrap_or_default().to_ascii_uppercase();
                let answer = match &*name {
                    "HELLO" | "INFO" => "-ERR unknown command\r\n",
                    "CLIENT" => "+OK\r\n",
                    _ => {
                        counted.fetch_add(1, Ordering::Relaxed);
                        &moved
                    }
                };
                if stream.write_all(answer.as_bytes()).is_err() {
                    return;
                }
            }
        }
    });
    (url, count)
}

#[test]
fn a_plain_url_leads_to_the_whole_cluster() {
    let cluster = Cluster::start(3, 0, &[]);
    let client = client(cluster.url());
    let before = redirects(&cluster);
    let mut owners = BTreeSet::new();
    for i in 0..60 {
        let name = format!("n{i}");
        let lease = client.lock(&name).wait(ms(0)).acquire().unwrap();
        let owner = cluster.owner(&name);
        assert!(owner.exists(&key(&name)));
        owners.insert(owner.address());
        assert!(lease.release().unwrap());
        assert!(!owner.exists(&key(&name)));
    }
    assert_eq!(owners.len(), 3);
    // The slot table is read in the background after the first redirect. Each connection also tries to register the
    // client.
    assert!(redirects(&cluster) - before < 20, "{} redirects", redirects(&cluster) - before);
    let connections: usize = cluster.0.iter().map(|node| node.clients().len()).sum();
    assert!(connections <= 3 + 6, "{connections} connections: three of the client's, and those of the cluster itself");
}

#[test]
fn all_keys_of_a_lock_are_in_one_slot() {
    let cluster = Cluster::start(3, 0, &[]);
    let client = client(cluster.url());
    for name in ["job", "{job}", "x{y}z", "a b", "ü", "a}b"] {
        let lease = client.lock(name).label("who").wait(ms(0)).acquire().unwrap();
        lease.extend(None).unwrap();
        assert_eq!(client.inspect(name).unwrap().holder.unwrap().label.as_deref(), Some("who"));
        assert!(lease.release().unwrap(), "{name}");
    }
    let info = || client.inspect("job").unwrap();
    let lease = client.lock("job").acquire().unwrap();
    eventually("the client is registered", || info().holder.unwrap().pid == Some(std::process::id()));
    drop(lease);
    client.close(ms(0)).unwrap();
    let registered = || cluster.0.iter().flat_map(|node| node.keys("lock:client:[0-9a-f]*")).count();
    eventually("it is not registered any more", || registered() == 0);
}

#[test]
fn several_urls_of_one_cluster_are_not_a_quorum() {
    let cluster = Cluster::start(3, 0, &[]);
    let error =
        Client::with_options(cluster.urls(), options_for_ttl(ms(2000))).unwrap().lock("a").acquire().unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Refused, "{error}");
    assert!(error.to_string().contains("write its nodes in one URL, redis://a,b,c"), "{error}");
}

#[test]
fn one_url_may_name_several_nodes() {
    let cluster = Cluster::start(3, 0, &[]);
    let mut urls = cluster.urls();
    urls.insert(0, format!("redis://{}", closed_address()));
    for url in [joined_url(&urls), joined_url(&urls).replace("redis://", "redis+cluster://")] {
        let client = client(&url);
        for name in ["a", "b", "c", "d"] {
            assert!(client.lock(name).wait(ms(0)).acquire().unwrap().release().unwrap());
        }
    }
    let alone = [Server::start().url(), Server::start().url()];
    let error =
        client(joined_url(&[Server::start().url(), alone[0].clone()])).lock("a").ttl(ms(2000)).acquire().unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unavailable, "both are gone: {error}");
    let servers: [Server; 2] = Server::several();
    let error = client(joined_url(&servers.each_ref().map(Server::url))).lock("a").acquire().unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Refused, "{error}");
    assert!(error.to_string().contains("a quorum is a list of URLs"), "{error}");
}

#[test]
fn a_cluster_has_only_one_database() {
    let cluster = Cluster::start(1, 0, &[]);
    let error = client(format!("{}/5", cluster.url())).lock("a").acquire().unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Refused, "{error}");
    // Valkey 9 can have more.
    let expected = ["a cluster has only database 0", "database 5: DB index is out of range"];
    assert!(expected.iter().any(|expected| error.to_string().contains(expected)), "{error}");
}

#[test]
fn ping_checks_every_node() {
    let cluster = Cluster::start(3, 0, &[]);
    let client = client(cluster.url());
    let ping = || client.ping(ms(5000)).unwrap().remove(0);
    assert!(ping().answer.is_ok());
    assert_eq!(ping().role, Some("primary"));
    cluster.0[2].freeze();
    let answer = client.ping(ms(500)).unwrap().remove(0).answer.unwrap_err();
    assert!(answer.contains(&cluster.0[2].address().to_string()), "{answer}");
    cluster.0[2].thaw();
    eventually("it answers again", || ping().answer.is_ok());
}

#[test]
fn ping_reports_that_the_cluster_is_down() {
    let cluster = Cluster::start(3, 0, &[]);
    let client = client(cluster.url());
    client.ping(ms(5000)).unwrap();
    cluster.0[1].cmd(&["CLUSTER", "DELSLOTS", "7000"]);
    let answer = || client.ping(ms(5000)).unwrap().remove(0).answer;
    eventually("the ping reports it", || answer().is_err_and(|why| why.contains("the cluster is down")));
}

#[test]
fn a_multi_lock_works_in_one_slot_and_across_slots() {
    let cluster = Cluster::start(3, 0, &[]);
    let client = client(cluster.url());
    // This makes the client read the slot table.
    client.lock("a").acquire().unwrap().release().unwrap();
    for names in [["{order 42}:a", "{order 42}:b", "{order 42}:c"], ["a", "b", "c"]] {
        let lease = client.lock_all(names, LockOptions::default()).unwrap().acquire().unwrap();
        for name in names {
            assert!(client.lock(name).try_acquire().unwrap().is_none(), "{name}");
        }
        assert!(lease.release().unwrap());
    }
}

#[test]
fn handoffs_work_between_clients_of_different_nodes() {
    let cluster = Cluster::start(3, 0, &[]);
    let (mut monitors, turns) = (Vec::new(), 100);
    let (clients, holder) = (clients(&cluster), client(cluster.url()));
    // The clients wait for a lock on every node, so each message reaches them three times.
    let held = ["a", "b", "c"].map(|name| holder.lock(name).ttl(ms(60_000)).acquire().unwrap());
    assert_eq!(
        held.each_ref().map(|lease| cluster.owner(lease.name()).address()).iter().collect::<BTreeSet<_>>().len(),
        3
    );
    std::thread::scope(|scope| {
        for (client, lease) in clients.iter().flat_map(|client| held.iter().map(move |lease| (client, lease))) {
            scope.spawn(move || client.lock(lease.name()).wait(ms(60_000)).acquire().unwrap().release().unwrap());
        }
        eventually("all wait", || held.iter().all(|lease| holder.inspect(lease.name()).unwrap().waiters == 3));
        monitors.extend(cluster.0.iter().map(Server::monitor));
        let (_, unanswered) = take_turns(&clients, "job", turns, |_| {});
        assert_eq!(unanswered, 0);
        assert!(held.iter().all(|lease| lease.release().unwrap()));
    });
    // The waiters of the other locks check periodically, so their calls depend on the test's duration.
    let is_for_job = |seen: &&quorlock_tests::RecordedCommand| {
        seen.args[0].to_ascii_uppercase().starts_with("EVAL") && seen.args.iter().any(|arg| arg.contains("{job}"))
    };
    let scripts: usize = monitors.iter_mut().map(|monitor| monitor.commands().iter().filter(is_for_job).count()).sum();
    assert!(scripts >= 3 * turns * 2, "the monitors saw only {scripts} calls");
    // Each turn is a try, a claim and a release. A duplicate message would cause an extra release.
    assert!(scripts <= 3 * turns * 3 + 30, "{scripts} calls for {} handoffs", 3 * turns);
}

#[test]
fn waiters_are_served_before_the_slot_table_is_read() {
    let cluster = Cluster::start(3, 0, &[]);
    let names: Vec<_> = (0..12).map(|i| format!("n{i}")).collect();
    let began = Instant::now();
    std::thread::scope(|scope| {
        for _ in 0..4 {
            // No node announces this host name.
            let client = client(cluster.url().replace("127.0.0.1", "localhost"));
            for name in &names {
                let client = client.clone();
                scope.spawn(move || {
                    for _ in 0..2 {
                        let lease = client.lock(name).ttl(ms(60_000)).wait(ms(90_000)).acquire().unwrap();
                        std::thread::sleep(ms(20));
                        assert!(lease.release().unwrap());
                    }
                });
            }
        }
    });
    assert!(began.elapsed() < ms(30_000), "{:?}", began.elapsed());
}

#[test]
fn a_transaction_that_writes_to_another_slot_is_refused() {
    let cluster = Cluster::start(3, 0, &[]);
    let client = client(cluster.url());
    let written = client.atomic().transaction(["{s}n"], TransactionOptions::default(), |tx| {
        tx.queue(&[b"SET", b"a", b"1"])?;
        tx.queue(&[b"SET", b"b", b"1"])
    });
    let error = written.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Refused, "{error}");
    assert!(error.to_string().contains("give them a common hash tag"), "{error}");
}

#[test]
fn a_transaction_that_reads_from_another_slot_is_refused() {
    let cluster = Cluster::start(3, 0, &[]);
    let client = client(cluster.url());
    let read = client.atomic().transaction(["a"], TransactionOptions::default(), |tx| tx.get("b"));
    let error = read.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Refused, "{error}");
    assert!(error.to_string().contains("give them a common hash tag"), "{error}");
}

#[test]
fn a_redirect_to_an_unreachable_node_causes_no_retry_storm() {
    let (url, count) = redirecting_server();
    let client = Client::with_options(url, ClientOptions::default()).unwrap();
    let error = client.lock("a").wait(ms(2000)).acquire().unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
    assert!(error.to_string().contains(&format!("{}: ", closed_address())), "{error}");
    assert!(count.load(Ordering::Relaxed) <= 40, "{count:?} commands");
}
