//! `FLUSHDB` and `FLUSHALL` on real servers. `tests/sim/cases/flushes.rs` has the times.

mod every_version {
    use crate::support::client;
    use quorlock_tests::{Server, eventually, ms};

    #[test]
    fn a_holder_restores_its_lock_with_the_same_fencing_token() {
        let server = Server::start();
        let holder = client(server.url());
        // No renewal is due, so only the server's message can reveal the flush.
        let lease = holder.lock("a").ttl(ms(3_600_000)).acquire().unwrap();
        for flush in ["FLUSHDB", "FLUSHALL"] {
            eventually("the record is written", || server.exists("lock:client:grace"));
            lease.confirm().unwrap();
            server.cmd(&[flush]);
            eventually("the lock is restored", || server.exists("lock:{a}"));
            assert_eq!(server.get("lock:{a}:fence"), Some(lease.fence().to_string()));
            assert!(client(server.url()).lock("a").try_acquire().unwrap().is_none());
        }
        assert!(lease.release().unwrap());
    }

    #[test]
    fn a_flush_of_another_database_keeps_the_record() {
        let server = Server::start();
        let holder = client(format!("{}/2", server.url()));
        let lease = holder.lock("a").ttl(ms(3_600_000)).acquire().unwrap();
        server.cmd(&["FLUSHDB"]);
        assert!(holder.lock("b").acquire().unwrap().release().unwrap());
        holder.break_lock("a").unwrap();
        assert!(lease.confirm().is_err());
    }
}
