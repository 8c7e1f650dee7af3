//! The grace period that is recorded on the server. `tests/sim/cases/grace_record.rs` has the times.

use crate::support::{HANG_LIMIT, client};
use quorlock_tests::{Cluster, Server, eventually};

const RECORD: &str = "lock:client:grace";

/// Returns the term and the length of the grace period in ms.
fn record(server: &Server, key: &str) -> (String, u64) {
    let record = server.get(key).expect("a record");
    let words: Vec<_> = record.split(' ').collect();
    (words[0].to_owned(), words[2].parse().unwrap())
}

fn lock_once(url: String, name: &str) {
    assert!(client(url).lock(name).wait(HANG_LIMIT).acquire().unwrap().release().unwrap());
}

mod every_version {
    use super::*;

    #[test]
    fn a_new_client_leaves_a_held_lock_to_its_holder_after_a_restart_from_a_snapshot() {
        let server = Server::start();
        lock_once(server.url(), "earlier");
        eventually("the record is written", || server.exists(RECORD));
        server.cmd(&["SAVE"]);
        let (before, _) = record(&server, RECORD);
        let proxy = server.proxy();
        let lease = client(proxy.url()).lock("a").acquire().unwrap();
        proxy.refuse();
        server.kill();
        server.start_with_data();
        let rival = std::thread::spawn({
            let url = server.url();
            move || client(url).lock("a").try_acquire().unwrap().is_some()
        });
        eventually("the new client has begun the grace period", || record(&server, RECORD).0 != before);
        proxy.accept();
        assert!(!rival.join().unwrap(), "two holders");
        lease.confirm().unwrap();
        assert_eq!(record(&server, RECORD).1, 2000);
        assert!(server.pttl(RECORD) > 0);
    }

    #[test]
    fn a_promoted_replica_gets_a_grace_period() {
        let primary = Server::start();
        let replica = primary.replica();
        lock_once(primary.url(), "a");
        eventually("the replica has the record", || replica.exists(RECORD));
        replica.cmd(&["REPLICAOF", "NO", "ONE"]);
        lock_once(replica.url(), "b");
        assert_eq!(record(&replica, RECORD).1, 2000);
    }

    #[test]
    fn each_primary_of_a_cluster_has_its_own_record() {
        let cluster = Cluster::start(3, 0, &[]);
        ["a", "b", "c"].into_iter().for_each(|name| lock_once(cluster.url(), name));
        for node in &cluster.0 {
            eventually("it has a record", || node.keys("lock:client:grace:*").len() == 1);
            let (term, _) = record(node, &node.keys("lock:client:grace:*")[0]);
            assert!(term.starts_with(&node.info("server", "run_id").unwrap()));
        }
    }
}

#[test]
fn a_record_that_is_unreadable_or_from_the_future_stops_no_lock() {
    let server = Server::start();
    lock_once(server.url(), "a");
    eventually("the record is written", || server.exists(RECORD));
    let (term, _) = record(&server, RECORD);
    for stored in ["nonsense".to_owned(), format!("{term} 99999999999999 99999999999999")] {
        server.cmd(&["SET", RECORD, &stored]);
        lock_once(server.url(), "a");
        eventually("it is replaced", || server.get(RECORD) != Some(stored.clone()));
        assert!(record(&server, RECORD).1 <= 2000);
    }
    server.cmd(&["DEL", RECORD]);
    server.cmd(&["RPUSH", RECORD, "a list"]);
    lock_once(server.url(), "a");
}
