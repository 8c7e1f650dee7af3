//! `replace` fills a shadow key, and then swaps it in atomically.

use crate::atomic::support::{assert_fails, atomic_on, block_on, int, parts, reply_text};
use quorlock::atomic::Kind;
use quorlock::{ErrorKind, Result};
use quorlock_tests::{Server, eventually, ms};

fn assert_closed<T: std::fmt::Debug>(result: Result<T>) {
    assert_eq!(result.unwrap_err().kind(), ErrorKind::Closed);
}

#[test]
fn a_value_is_replaced_atomically() {
    let server = Server::start();
    block_on(async {
        let atomic = atomic_on(&server);
        // (kind, content, size, read command, expected reply)
        let kinds = [
            (Kind::String, parts(&["ab", "", "c"]), 3, vec!["GET", "k"], "abc"),
            (Kind::Hash, parts(&["f", "1", "g", "2", "f", "3"]), 2, vec!["HMGET", "k", "f", "g"], "3 2"),
            (Kind::List, parts(&["x", "y", "x"]), 3, vec!["LRANGE", "k", "0", "-1"], "x y x"),
            (Kind::Set, parts(&["x", "x"]), 1, vec!["SMEMBERS", "k"], "x"),
            (Kind::SortedSet, parts(&["x", "2", "y", "-inf"]), 2, vec!["ZRANGE", "k", "0", "-1"], "y x"),
        ];
        for (kind, content, size, read, given) in kinds {
            server.cmd(&["DEL", "k"]);
            for ttl in [None, Some(ms(50_000)), None] {
                let new = atomic.replace("k", kind, ttl).unwrap();
                assert_eq!(new.add(content.clone()).await.unwrap(), size);
                let before = int(&server, &["EXISTS", "k"]);
                assert_eq!(server.keys("{k}:shadow:*").len(), 1);
                assert_eq!(new.commit().await.unwrap(), size);
                assert_eq!(reply_text(&server, &read), given, "{kind:?}");
                let left = int(&server, &["PTTL", "k"]);
                assert!(
                    if ttl.is_none() && before == 0 { left == -1 } else { ttl.is_none() || left > 40_000 },
                    "{left}"
                );
                assert_closed(new.add(vec![]).await);
                assert_closed(new.commit().await);
            }
            assert!(int(&server, &["PTTL", "k"]) > 40_000, "kept");
            // A value of another type is refused.
            let other = if kind == Kind::Set { Kind::List } else { Kind::Set };
            let new = atomic.replace("k", other, None).unwrap();
            new.add(parts(&["z"])).await.unwrap();
            assert_fails(new.commit().await, ErrorKind::Refused, "holds a");
            drop(new);
            assert_eq!(reply_text(&server, &read), given, "{kind:?}");
            // An empty value deletes the key.
            assert_eq!(atomic.replace("k", kind, None).unwrap().commit().await.unwrap(), 0);
            assert_eq!(int(&server, &["EXISTS", "k"]), 0);
        }
        eventually("no shadow is left", || server.keys("*shadow*").is_empty());
    });
}

#[test]
fn a_value_replaced_while_it_expires_gets_no_longer_ttl() {
    let server = Server::start();
    block_on(async {
        let atomic = atomic_on(&server);
        for i in 0..300 {
            let ttl = if i % 3 == 0 { Some(ms(1)) } else { None };
            if ttl.is_none() {
                server.cmd(&["SET", "k", "old", "PX", if i % 3 == 1 { "1" } else { "2" }]);
            }
            let new = atomic.replace("k", Kind::String, ttl).unwrap();
            new.add(parts(&["new"])).await.unwrap();
            assert_eq!(new.commit().await.unwrap(), 3);
            let left = server.pttl("k");
            // -1 means that the old value had already expired, so the new one has no TTL to inherit.
            assert!(left <= 2, "{left}");
            server.cmd(&["DEL", "k"]);
        }
        assert!(server.keys("*shadow*").is_empty());
    });
}

#[test]
fn a_large_value_is_filled_in_chunks_and_its_shadow_key_expires() {
    let server = Server::start();
    block_on(async {
        let atomic = atomic_on(&server);
        server.cmd(&["RPUSH", "k", "old"]);
        let new = atomic.replace("k", Kind::List, None).unwrap();
        let items = |from: usize| (from..from + 10_000).map(|i| i.to_string().into_bytes()).collect::<Vec<_>>();
        assert_eq!(new.add(items(0)).await.unwrap(), 10_000);
        let shadow = server.keys("{k}:shadow:*").remove(0);
        let left = int(&server, &["PTTL", &shadow]);
        assert!(left > 0 && left <= 60_000, "{left}");
        assert_eq!(new.add(items(10_000)).await.unwrap(), 20_000);
        assert_eq!(reply_text(&server, &["LRANGE", "k", "0", "-1"]), "old");
        assert_eq!(new.commit().await.unwrap(), 20_000);
        assert_eq!(reply_text(&server, &["LRANGE", "k", "19998", "-1"]), "19998 19999");

        // If the shadow key expires halfway, the old value stays.
        let new = atomic.replace("k", Kind::List, None).unwrap();
        new.add(items(0)).await.unwrap();
        server.cmd(&["DEL", &server.keys("{k}:shadow:*")[0]]);
        assert_fails(new.add(items(0)).await, ErrorKind::Unavailable, "expired or was evicted");
        assert_closed(new.add(items(0)).await);
        assert_closed(new.commit().await);
        new.discard().await;
        assert_eq!(int(&server, &["LLEN", "k"]), 20_000);
    });
}
