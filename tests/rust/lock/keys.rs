//! The Redis keys of a lock: prefixes, name clashes, and `exact_keys`. A name with `exact_keys` and the same name
//! without it are two independent locks.

use crate::support::waiters::{messages, queue_up};
use crate::support::{HANG_LIMIT, assert_no_keys_remain};
use quorlock::blocking::Client;
use quorlock::{ClientOptions, ErrorKind};
use quorlock_tests::{Server, eventually, leftover_keys, ms, options_for_ttl};
use std::time::Instant;

fn client_with_exact_keys(servers: &[Server], exact_keys: bool) -> Client {
    let options = ClientOptions { exact_keys: Some(exact_keys), ..options_for_ttl(ms(30_000)) };
    Client::with_options(servers.iter().map(Server::url).collect::<Vec<_>>(), options).unwrap()
}

#[test]
fn the_keys_consist_of_the_prefix_and_the_name() {
    let server = Server::start();
    // Returns every key but the server's grace record, without the random part of a client's registration.
    let keys = |server: &Server| -> Vec<String> {
        let shown = |key: String| key.find("client:").map_or(key.clone(), |at| format!("{}client:…", &key[..at]));
        server.keys("*").into_iter().filter(|key| !key.ends_with("client:grace")).map(shown).collect()
    };
    let [a, b] = std::array::from_fn(|_| Client::with_options(server.url(), options_for_ttl(ms(2000))).unwrap());
    let lease = a.lock("orders/42 ü").acquire().unwrap();
    assert_eq!(keys(&server), ["lock:client:…", "lock:{orders/42 ü}", "lock:{orders/42 ü}:fence"]);
    assert_eq!(b.lock("orders/42 ü").wait(ms(0)).acquire().err().unwrap().kind(), ErrorKind::Busy);
    assert!(lease.release().unwrap());
    server.cmd(&["FLUSHALL"]);
    let options = || quorlock::ClientOptions { prefix: Some("shop/".to_owned()), ..options_for_ttl(ms(2000)) };
    let [a, b] = std::array::from_fn(|_| Client::with_options(server.url(), options()).unwrap());
    let lease = a.lock("orders/42 ü").acquire().unwrap();
    assert_eq!(keys(&server), ["shop/client:…", "shop/{orders/42 ü}", "shop/{orders/42 ü}:fence"]);
    assert!(b.lock("orders/42 ü").try_acquire().unwrap().is_none());
    assert!(lease.release().unwrap());
}

#[test]
fn a_lock_name_may_equal_a_data_key() {
    let server = Server::start();
    let client = Client::with_options(server.url(), options_for_ttl(ms(2000))).unwrap();
    server.cmd(&["HSET", "account:42", "field", "value"]);
    let lease = client.lock("account:42").acquire().unwrap();
    assert!(lease.release().unwrap());
    server.cmd(&["HSET", "lock:{account:43}", "field", "value"]);
    let error = client.lock("account:43").wait(ms(5000)).acquire().err().unwrap();
    assert_eq!(error.attempts(), 1, "it is not retried");
    assert_eq!(error.kind(), ErrorKind::Refused, "{error}");
    assert!(error.to_string().contains("lock:{account:43}") && error.to_string().contains("hash"), "{error}");
    for key in ["account:42", "lock:{account:43}"] {
        assert_eq!(server.cmd(&["HGET", key, "field"]), "value");
    }
}

#[test]
fn an_exact_key_lock_and_a_prefixed_lock_are_independent() {
    let servers = Server::several::<3>();
    let pairs = [((false, "a"), (true, "a")), ((true, "b"), (false, "b")), ((true, "c"), (true, "{c}"))];
    for servers in [&servers[..1], &servers[..]] {
        for ((exact, name), (other_exact, other_name)) in pairs {
            let (ours, theirs) = (client_with_exact_keys(servers, exact), client_with_exact_keys(servers, other_exact));
            let holder = ours.lock(name).label("ours").acquire().unwrap();
            let lock = ours.lock(name).wait(ms(20_000));
            let waiter = std::thread::spawn(move || lock.acquire().unwrap());
            eventually("it waits", || ours.inspect(name).unwrap().waiters == 1);
            let other = theirs.lock(other_name).label("theirs").try_acquire().unwrap().expect("it is another lock");
            eventually("it still waits", || ours.inspect(name).unwrap().waiters == 1);
            assert_eq!(theirs.inspect(other_name).unwrap().waiters, 0);
            holder.extend(None).unwrap();
            other.extend(None).unwrap();
            assert!(other.release().unwrap());
            let seen = ours.inspect(name).unwrap();
            assert_eq!((seen.fence, seen.holder.unwrap().label.as_deref()), (Some(holder.fence()), Some("ours")));
            assert!(!waiter.is_finished());
            assert!(holder.release().unwrap());
            let next = waiter.join().unwrap();
            assert!(next.fence() > holder.fence() && next.release().unwrap());
            eventually("nothing is left", || servers.iter().all(|server| leftover_keys(server).is_empty()));
        }
    }
}

#[test]
fn a_waiter_notices_the_release_of_another_library() {
    let server = Server::start();
    let options = || ClientOptions { exact_keys: Some(true), ..options_for_ttl(ms(2000)) };
    let [one, two] = std::array::from_fn(|_| Client::with_options(server.url(), options()).unwrap());
    server.cmd(&["SET", "shared", "of another library", "PX", "30000"]);
    let first = queue_up(std::slice::from_ref(&server), &one, "shared", 1);
    let second = queue_up(std::slice::from_ref(&server), &two, "shared", 2);
    let deleted = Instant::now();
    server.cmd(&["DEL", "shared"]);
    let (lease, at) = first.join().unwrap();
    assert!(at < deleted + HANG_LIMIT, "{:?}", at - deleted);
    // Between quorlock clients, the lock is handed off.
    let mut monitor = server.monitor();
    assert!(lease.release().unwrap());
    let (lease, _) = second.join().unwrap();
    assert_eq!(messages(&mut monitor, "granted", &server.get("shared").unwrap()), 1);
    assert!(lease.release().unwrap());
    assert!(!server.exists("shared"));
    assert_no_keys_remain(std::slice::from_ref(&server));
}
