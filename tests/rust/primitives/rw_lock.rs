//! Read-write locks. `faults.rs` covers crashes and restarts.

use crate::primitives::support::shared_queue_length;
use crate::support::locks::connected_client;
use crate::support::{LONG, WORKER, assert_no_keys_remain, async_client_of, async_client_with_ttl};
use quorlock::{Client, ErrorKind};
use quorlock_tests::{PipedProcess, Server, eventually, leftover_keys, ms, options_for_ttl, run};

#[test]
fn readers_share_the_lock_and_a_writer_excludes_everyone() {
    for n in [1, 3] {
        let servers: Vec<_> = (0..n).map(|_| Server::start()).collect();
        run(async {
            let (a, b) = (
                async_client_of(&servers).rw_lock("cache").unwrap(),
                async_client_of(&servers).rw_lock("cache").unwrap(),
            );
            let wrote = a.write().acquire().await.unwrap();
            assert!(b.write().try_acquire().await.unwrap().is_none());
            assert!(b.read().try_acquire().await.unwrap().is_none());
            wrote.confirm().await.unwrap();
            wrote.extend(None).await.unwrap();
            wrote.release().await.unwrap();
            eventually("it is free everywhere", || servers.iter().all(|server| leftover_keys(server).is_empty()));

            let readers = [a.read().acquire().await.unwrap(), b.read().acquire().await.unwrap()];
            assert!(readers.iter().all(|reader| reader.fence() >= wrote.fence()));
            if n == 1 {
                assert!(readers.iter().all(|reader| reader.fence() == wrote.fence()));
            }
            assert!(b.write().try_acquire().await.unwrap().is_none());
            for reader in &readers {
                reader.confirm().await.unwrap();
                reader.extend(None).await.unwrap();
            }

            // A waiting writer blocks later readers.
            let write = b.write();
            let writer = tokio::spawn(async move { write.acquire().await });
            eventually("it waits everywhere", || servers.iter().all(|s| shared_queue_length(s, "cache}:rw") == 1));
            assert!(a.read().try_acquire().await.unwrap().is_none());
            let read = a.read();
            let reader = tokio::spawn(async move { read.acquire().await });
            eventually("it waits everywhere", || servers.iter().all(|s| shared_queue_length(s, "cache}:rw") == 2));
            for reader in readers {
                assert!(reader.release().await.unwrap());
            }
            let writer = writer.await.unwrap().unwrap();
            assert!(writer.fence() > wrote.fence() && !reader.is_finished());

            // After a downgrade, other readers are admitted.
            let downgraded = writer.downgrade().await.unwrap();
            assert!(!writer.held() && downgraded.held());
            let reader = reader.await.unwrap().unwrap();
            assert!(a.write().try_acquire().await.unwrap().is_none());
            assert_eq!(reader.downgrade().await.unwrap_err().kind(), ErrorKind::Invalid);
            assert!(downgraded.release().await.unwrap() && reader.release().await.unwrap());
            a.write().acquire().await.unwrap().release().await.unwrap();
            eventually("nothing is left", || servers.iter().all(|server| leftover_keys(server).is_empty()));
        });
    }
}

#[test]
fn a_cancelled_downgrade_leaves_nothing() {
    let servers = [Server::start()];
    let proxy = servers[0].proxy();
    proxy.delay(ms(10));
    run(async {
        let cache = Client::with_options(proxy.url(), options_for_ttl(LONG)).unwrap().rw_lock("cache").unwrap();
        // A downgrade takes two round trips, which is 40 ms.
        for moment in [1, 5, 15, 25, 35, 45] {
            let writer = cache.write().acquire().await.unwrap();
            let given_up = tokio::time::timeout(ms(moment), writer.downgrade()).await;
            drop((given_up, writer));
            eventually("nothing is left", || leftover_keys(&servers[0]).is_empty());
        }
    });
}

/// The same applies if its machine loses power, which the server does not notice for minutes.
#[test]
fn a_frozen_waiting_writer_does_not_block_readers() {
    let servers = Server::several::<1>();
    let lock = async_client_with_ttl(&servers, LONG).rw_lock("a").unwrap();
    run(async {
        let reader = lock.read().acquire().await.unwrap();
        let url = servers[0].url();
        let mut writer = PipedProcess::start(WORKER, &[&url, "hold", "a", "ttl=30000", "as=writer"]);
        eventually("it waits", || servers[0].cmd(&["ZCARD", "lock:{a}:rw:queue"]).as_i64() == Some(1));
        assert!(lock.read().wait(ms(2000)).acquire().await.is_err(), "later readers queue behind the writer");
        writer.process.freeze();
        let other = lock.read().wait(ms(20_000)).acquire().await.unwrap();
        writer.process.thaw();
        eventually("it has its place again", || servers[0].cmd(&["ZCARD", "lock:{a}:rw:queue"]).as_i64() == Some(1));
        assert!(lock.read().try_acquire().await.unwrap().is_none());
        reader.release().await.unwrap();
        other.release().await.unwrap();
        assert!(writer.read_line().unwrap().starts_with("acquired "));
        writer.send_line("release");
        assert!(writer.read_line().unwrap().ends_with(" true"));
    });
    assert_no_keys_remain(&servers);
}

#[test]
fn a_reader_extends_the_lifetime_of_the_stored_fence() {
    let servers = Server::several::<3>();
    let book = connected_client(&servers.each_ref().map(Server::url)).rw_lock("book").unwrap();
    // A writer left this fence almost a day ago.
    for server in &servers {
        server.cmd(&["SET", "lock:{book}:rw:fence", "1700000000000000", "PX", "25000"]);
    }
    let _reader = book.read().acquire().unwrap();
    assert!(servers.iter().filter(|server| server.pttl("lock:{book}:rw:fence") > 30_000).count() >= 2);
}
