//! Clusters whose nodes are not reachable at the addresses that they announce, and URLs with several hosts.

use crate::support::{client, client_with_long_timeout};
use quorlock::blocking::Client;
use quorlock::{ErrorKind, Outcome};
use quorlock_tests::{Cluster, Port, Server, eventually, ms};

/// Waits until the slot table is read, and then acquires and releases locks in many slots.
fn assert_locks_work(client: &Client) {
    eventually("the table is read", || client.ping(ms(5000)).unwrap()[0].answer.is_ok());
    for i in 0..12 {
        assert!(client.lock(format!("job {i}")).wait(ms(10_000)).acquire().unwrap().release().unwrap());
    }
}

fn announce_port(node: &Server, port: u16) {
    node.cmd(&["CONFIG", "SET", "cluster-announce-port", &port.to_string()]);
    eventually("it announces the port", || node.cmd(&["CLUSTER", "SLOTS"])[0][2][1] == port);
}

#[test]
fn one_shard_behind_a_port_forward_is_reached_through_it() {
    let (cluster, nowhere) = (Cluster::start(1, 0, &[]), Port::reserve());
    let (node, tunnel) = (&cluster.0[0], cluster.0[0].proxy());
    announce_port(node, nowhere.address.port());
    assert_locks_work(&client(tunnel.url()));
    assert_locks_work(&client(format!("redis://{},{}", nowhere.address, tunnel.address())));

    node.cmd(&["ACL", "SETUSER", "me", "on", ">secret", "~*", "&*", "+@all", "-cluster", "+cluster|slots"]);
    assert_locks_work(&client(format!("redis://me:secret@{}", tunnel.address())));
}

#[test]
fn locks_stay_in_the_cluster_of_the_url_when_its_announced_address_leads_to_another() {
    let [ours, other] = [(); 2].map(|()| Cluster::start(1, 0, &[]));
    let tunnel = ours.0[0].proxy();
    announce_port(&ours.0[0], other.0[0].address().port());
    let mut monitor = other.0[0].monitor();
    let client = client(tunnel.url());
    assert_locks_work(&client);
    eventually("it has examined the announced address", || {
        monitor.commands().iter().any(|seen| seen.args[0] == "CLUSTER")
    });
    assert_locks_work(&client);
    assert_eq!(other.0[0].keys("*"), Vec::<String>::new());
}

/// The host of the URL may be a load balancer, which leads to any node.
#[test]
fn an_announced_address_that_works_is_preferred() {
    let cluster = Cluster::start(1, 0, &[]);
    let balancer = cluster.0[0].proxy();
    let client = client(balancer.url());
    assert_locks_work(&client);
    balancer.swallow();
    balancer.refuse();
    assert_locks_work(&client);
}

#[test]
fn an_announced_address_is_verified_and_used_after_the_url_has_stopped_working() {
    let cluster = Cluster::start(1, 0, &[]);
    let [balancer, announced] = [(); 2].map(|()| cluster.0[0].proxy());
    announced.refuse();
    announce_port(&cluster.0[0], announced.address().port());
    let client = client(balancer.url());
    assert_locks_work(&client);
    balancer.refuse();
    announced.pass();
    assert_locks_work(&client);
}

#[test]
fn a_first_host_that_was_reset_is_skipped() {
    let (cluster, reset) = (Cluster::start(2, 0, &[]), Server::with_args(&["--cluster-enabled", "yes"]));
    assert_locks_work(&client(format!("redis://{},{}", reset.address(), cluster.0[0].address())));
}

#[test]
fn an_empty_endpoint_means_the_host_that_was_reached() {
    let cluster = Cluster::start(3, 0, &[]);
    // Redis 6 has no such setting, and always names a host.
    if !Server::is_redis_6() {
        cluster.cmd(&["CONFIG", "SET", "cluster-preferred-endpoint-type", "unknown-endpoint"]);
    }
    let down = Port::reserve();
    let url = format!("redis://127.0.0.9:{},{}", down.address.port(), cluster.0[1].address());
    assert_locks_work(&client(&url));
    // A new client gets there by a redirect, before it has read the table.
    for i in 0..6 {
        assert!(client(&url).lock(format!("job {i}")).try_acquire().unwrap().unwrap().release().unwrap());
    }
}

/// Releases a lock through a load balancer that drops the reply, and passes the resent request to a node that redirects it.
/// `before_resend` gets the node that has run the first copy.
fn release_with_a_redirected_resend(before_resend: impl FnOnce(&Server)) -> quorlock::Result<bool> {
    let cluster = Cluster::start(2, 0, &[]);
    // Without the slot table, the client keeps using the balancer.
    for node in &cluster.0 {
        node.cmd(&["ACL", "SETUSER", "me", "on", ">secret", "~*", "&*", "+@all", "-cluster"]);
    }
    let owner = cluster.owner("lock:{job}");
    let balancer = owner.proxy();
    let client = client_with_long_timeout(format!("redis://me:secret@{}", balancer.address()));
    // This loads the scripts.
    client.lock("job").acquire().unwrap().release().unwrap();
    let lease = client.lock("job").acquire().unwrap();
    balancer.mute();
    std::thread::scope(|scope| {
        let release = scope.spawn(|| lease.release());
        eventually("the first copy has run", || !owner.exists("lock:{job}"));
        balancer.route_to(cluster.0.iter().find(|node| node.address() != owner.address()).unwrap());
        before_resend(owner);
        balancer.cut();
        release.join().unwrap()
    })
}

#[test]
fn a_redirected_resend_of_a_release_reports_no_loss() {
    assert!(release_with_a_redirected_resend(|_| ()).unwrap());
}

#[test]
fn a_redirected_resend_that_fails_has_an_unknown_outcome() {
    let error = release_with_a_redirected_resend(Server::kill).unwrap_err();
    assert_eq!((error.kind(), error.outcome()), (ErrorKind::Unavailable, Some(Outcome::Unknown)), "{error}");
}
