//! Writes that check a fencing token.

use crate::atomic::support::{assert_fails, atomic_on, block_on, int};
use crate::support::async_client;
use quorlock::{ErrorKind, Outcome, Value};
use quorlock_tests::{Server, ms};

#[test]
fn a_fenced_write_rejects_a_smaller_token() {
    let server = Server::start();
    block_on(async {
        let atomic = atomic_on(&server);
        atomic.fenced_set("k", b"a", 5, None).await.unwrap();
        atomic.fenced_set("k", b"b", 5, None).await.unwrap();
        atomic.fenced_set("k", b"c", 7, Some(ms(50_000))).await.unwrap();
        let stale = atomic.fenced_set("k", b"d", 6, None).await.unwrap_err();
        assert_eq!(
            (stale.kind(), stale.current_fence(), stale.name()),
            (ErrorKind::Stale, Some(7), Some("k")),
            "{stale}"
        );
        assert_eq!((server.get("k").as_deref(), server.get("{k}:fence").as_deref()), (Some("c"), Some("7")));
        assert!(int(&server, &["PTTL", "k"]) > 40_000);
        assert!(int(&server, &["PTTL", "{k}:fence"]) > 80_000_000);
        atomic.fenced_set("k", b"e", (1 << 53) - 1, None).await.unwrap();
        assert!(int(&server, &["PTTL", "{k}:fence"]) > 80_000_000, "the value has kept its TTL");
        server.cmd(&["PERSIST", "k"]);
        atomic.fenced_set("k", b"e", (1 << 53) - 1, None).await.unwrap();
        assert_eq!(int(&server, &["PTTL", "{k}:fence"]), -1, "the fence is permanent, like the value");
        let stale = atomic.fenced_set("k", b"d", (1 << 53) - 2, None).await.unwrap_err();
        assert_eq!(stale.current_fence(), Some((1 << 53) - 1));

        let script = "redis.call('INCRBY', KEYS[1], ARGV[1]) redis.call('APPEND', KEYS[2], 'x') \
                      return {redis.call('GET', KEYS[1]), #ARGV, false, {ok = 'fine'}}";
        let given = atomic.fenced_update(&["n", "m"], 3, script, &[b"40", b"\xff"]).await.unwrap();
        let bytes = |text: &str| Value::Bytes(text.into());
        assert_eq!(given, Value::Array(vec![bytes("40"), Value::Integer(2), Value::Nil, bytes("fine")]));
        let stale = atomic.fenced_update(&["n", "m"], 2, script, &[b"40"]).await.unwrap_err();
        assert_eq!((stale.kind(), stale.current_fence()), (ErrorKind::Stale, Some(3)));
        assert_eq!(server.get("n").as_deref(), Some("40"));
        assert_eq!(atomic.fenced_update(&["n"], 3, "local x = 1", &[]).await.unwrap(), Value::Nil);
        assert_eq!(atomic.fenced_update(&["n"], 3, "return KEYS[1] -- the end", &[]).await.unwrap(), bytes("n"));
        let big = "redis.setresp(3) return {big_number = '12345678901234567890123'}";
        assert_eq!(atomic.fenced_update(&["n"], 3, big, &[]).await.unwrap(), bytes("12345678901234567890123"));
        assert_eq!(atomic.fenced_update(&["n"], 3, "return 1, 2", &[]).await.unwrap(), Value::Integer(1));
        let many: Vec<&[u8]> = vec![b"x"; 20_000];
        assert_eq!(atomic.fenced_update(&["n"], 3, "return #ARGV", &many).await.unwrap(), Value::Integer(20_000));
        server.cmd(&["SET", "n", "0"]);
        for text in ["NOSCRIPT x", "NOSCRIPT No matching script"] {
            let script = format!("redis.call('INCR', KEYS[1]) error({{err = '{text}'}})");
            assert_eq!(
                atomic.fenced_update(&["n"], 3, &script, &[]).await.unwrap_err().outcome(),
                Some(Outcome::Unknown)
            );
        }
        assert_eq!(server.get("n").as_deref(), Some("2"));
        for (script, text, outcome) in [
            ("return redis.error_reply('MINE no')", "MINE no", Outcome::Unknown),
            ("error('dear me')", "dear me", Outcome::Unknown),
            ("this is not Lua", "ompil", Outcome::NotApplied),
            ("return redis.call('LPUSH', KEYS[1], 'x')", "WRONGTYPE", Outcome::Unknown),
        ] {
            let error = atomic.fenced_update(&["n"], 3, script, &[]).await.unwrap_err();
            assert_eq!((error.kind(), error.outcome()), (ErrorKind::Refused, Some(outcome)), "{error}");
            assert!(error.to_string().contains(text), "{error}");
        }
        assert_fails(atomic.fenced_update(&["n"], 3, "#!lua\nreturn 1", &[]).await, ErrorKind::Invalid, "script");
        assert_fails(atomic.fenced_update(&[], 3, "return 1", &[]).await, ErrorKind::Invalid, "keys");
        assert_fails(atomic.fenced_set("k", b"x", 0, None).await, ErrorKind::Invalid, "fence = 0");
        assert_fails(atomic.fenced_set("k", b"x", 1 << 53, None).await, ErrorKind::Invalid, "fence = 9007199254740992");
        server.cmd(&["HSET", "h", "f", "v"]);
        assert_fails(atomic.fenced_set("h", b"x", 1, None).await, ErrorKind::Refused, "holds a hash, not a string");
        server.cmd(&["SET", "{bad}:fence", "x"]);
        assert_fails(atomic.fenced_set("bad", b"x", 1, None).await, ErrorKind::Refused, "not a fence");
    });
}

#[test]
fn deleting_an_absent_value_keeps_the_lifetime_of_its_token() {
    let server = Server::start();
    block_on(async {
        let atomic = atomic_on(&server);
        atomic.fenced_set("expiring", b"a", 5, Some(ms(50_000))).await.unwrap();
        atomic.fenced_set("permanent", b"a", 5, None).await.unwrap();
        for (keys, expires) in
            [(&["expiring"][..], true), (&["new"], true), (&["permanent"], false), (&["guard", "data"], false)]
        {
            for _ in 0..2 {
                atomic.fenced_update(keys, 6, "return redis.call('DEL', KEYS[1])", &[]).await.unwrap();
                let left = server.pttl(&format!("{{{}}}:fence", keys[0]));
                assert!(if expires { left > 80_000_000 } else { left == -1 }, "{keys:?}: {left}");
            }
        }
    });
}

/// Lua numbers are doubles, which are exact only up to 2^53.
#[test]
fn the_largest_fence_is_compared_exactly() {
    let server = Server::start();
    block_on(async {
        let client = async_client(server.url());
        let largest = (1_u64 << 53) - 1;
        server.cmd(&["SET", "lock:{a}:fence", &(largest - 1).to_string()]);
        let lease = client.lock("a").acquire().await.unwrap();
        assert_eq!(lease.fence(), largest);
        let (atomic, gate) = (client.atomic(), quorlock::FenceGate::new(1).unwrap());
        for fence in [largest - 1, largest, largest] {
            atomic.fenced_set("k", b"v", fence, None).await.unwrap();
            gate.admit("k", fence).unwrap();
        }
        for error in [
            atomic.fenced_set("k", b"late", largest - 1, None).await.unwrap_err(),
            atomic.fenced_update(&["k"], largest - 1, "return redis.call('DEL', KEYS[1])", &[]).await.unwrap_err(),
            gate.admit("k", largest - 1).unwrap_err(),
        ] {
            assert_eq!((error.kind(), error.current_fence()), (ErrorKind::Stale, Some(largest)), "{error}");
        }
        assert_eq!((server.get("k").as_deref(), server.get("{k}:fence")), (Some("v"), Some(largest.to_string())));
        lease.release().await.unwrap();
        assert_fails(client.lock("a").acquire().await, ErrorKind::Refused, "fence exhausted");
    });
}
