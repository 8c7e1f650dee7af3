//! What a server remembers of a name's fence, and for how long.

use quorlock::blocking::Client;
use quorlock::{ClientOptions, ErrorKind, LockOptions};
use quorlock_tests::{Server, eventually, ms, patient, waiting};

const FENCE: &str = "lock:{a}:fence";
const DAY: i64 = 24 * 3600 * 1000;

fn forgetful(server: &Server, keep: u64) -> Client {
    let options = ClientOptions { keep_fence: Some(ms(keep)), max_ttl: Some(ms(keep)), ..patient(ms(keep)) };
    Client::with_options(server.url(), options).unwrap()
}

#[test]
fn fences_rise_when_one_is_forgotten() {
    let server = Server::start();
    let client = forgetful(&server, 1000);
    let before = client.lock_all(["b", "c"], LockOptions::default()).unwrap().renew(false).acquire().unwrap().fence();
    let before = before.max(client.lock("a").renew(false).acquire().unwrap().fence());
    eventually("they are forgotten", || server.keys("lock:*:fence").is_empty());
    assert!(client.lock("a").acquire().unwrap().fence() > before);
}

#[test]
fn a_fence_outlives_a_lock_that_is_extended_or_handed_over() {
    let server = Server::start();
    let client = forgetful(&server, 60_000);
    let lease = client.lock("a").acquire().unwrap();
    assert!((80_000..=90_000).contains(&server.pttl(FENCE)));
    lease.extend(None).unwrap();
    assert!(server.pttl(FENCE) > DAY);
    lease.release().unwrap();
    let lease = client.lock("a").acquire().unwrap();
    std::thread::scope(|scope| {
        let next = scope.spawn(|| client.lock("a").acquire().unwrap());
        eventually("it waits", || waiting(&server, "a") == 1);
        lease.release().unwrap();
        let _next = next.join().unwrap();
        assert!(server.pttl(FENCE) > DAY);
    });
}

#[test]
fn a_fence_ahead_of_the_clock_is_passed_and_kept_until_its_time() {
    let server = Server::start();
    let client = forgetful(&server, 60_000);
    let lease = client.lock("a").acquire().unwrap();
    lease.release().unwrap();
    let ahead = lease.fence() + 600_000_000;
    server.cmd(&["SET", FENCE, &ahead.to_string()]);
    assert_eq!(client.lock("a").acquire().unwrap().fence(), ahead + 1);
    assert!((640_000..=660_000).contains(&server.pttl(FENCE)));
}

#[test]
fn what_is_no_fence_stays() {
    let server = Server::start();
    server.cmd(&["SET", FENCE, "mine"]);
    let error = forgetful(&server, 60_000).lock("a").acquire().unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Refused, "{error}");
    assert_eq!((server.get(FENCE).unwrap().as_str(), server.pttl(FENCE)), ("mine", -1));
    assert!(!server.exists("lock:{a}"));
}
