//! Nodes that report `cluster_state:fail`. The simulation has the cases of a node that is cut off.

use crate::support::client;
use quorlock::ErrorKind;
use quorlock_tests::{Cluster, Server, eventually};

fn has_state(node: &Server, line: &str) -> bool {
    node.cmd(&["CLUSTER", "INFO"]).as_str().is_some_and(|info| info.contains(line))
}

/// Returns a cluster of three primaries whose last `dead` have been killed, and a lock name on the first.
fn down_cluster(dead: usize) -> (Cluster, String) {
    let cluster = Cluster::start(3, 0, &[]);
    let name = (0..).map(|i| format!("n{i}")).find(|name| cluster.owner(name).url() == cluster.url()).unwrap();
    cluster.cmd(&["CONFIG", "SET", "cluster-node-timeout", "500"]);
    let (running, killed) = cluster.0.split_at(3 - dead);
    killed.iter().for_each(Server::kill);
    eventually("the cluster is down", || running.iter().all(|node| has_state(node, "cluster_state:fail")));
    (cluster, name)
}

fn url_of_all(cluster: &Cluster) -> String {
    let hosts: Vec<_> = cluster.0.iter().map(|node| node.address().to_string()).collect();
    format!("redis://{}", hosts.join(","))
}

/// With two dead primaries, the third cannot tell whether it is cut off.
#[test]
fn calls_report_clusterdown_if_no_node_is_better() {
    for dead in [1, 2] {
        let (cluster, name) = down_cluster(dead);
        for url in [cluster.url(), url_of_all(&cluster)] {
            let client = client(url);
            for _ in 0..3 {
                let error = client.lock(&name).try_acquire().unwrap_err();
                assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
                assert!(error.to_string().contains("CLUSTERDOWN"), "{error}");
            }
        }
    }
}

#[test]
fn a_user_that_may_not_run_cluster_info_can_lock() {
    let cluster = Cluster::start(3, 0, &[]);
    for node in &cluster.0 {
        node.cmd(&["ACL", "SETUSER", "me", "on", ">pw", "~*", "&*", "+@all", "-cluster", "+cluster|slots"]);
    }
    for url in [cluster.url(), url_of_all(&cluster)] {
        let client = client(url.replace("redis://", "redis://me:pw@"));
        for name in ["a", "b", "c"] {
            assert!(client.lock(name).try_acquire().unwrap().unwrap().release().unwrap());
        }
    }
}
