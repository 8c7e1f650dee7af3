//! What earlier formats have stored on Redis still opens. The scripts in `tests/compatibility/formats` write the data of formats 1 and 2.

mod format_5;

use quorlock::{Begun, Client, ErrorKind, Rate, RunOnceOptions, Wait};
use quorlock_tests::{Server, eventually, ms, options_for_ttl, run};
use serde_json::Value;
use std::time::Duration;

/// Returns a script of format 1, with its includes expanded.
fn script(name: &str) -> String {
    script_of(1, name)
}

fn script_of(format: u8, name: &str) -> String {
    let text =
        std::fs::read_to_string(format!("{}/compatibility/formats/{format}/{name}.lua", env!("CARGO_MANIFEST_DIR")))
            .unwrap();
    let line = |line: &str| match line.strip_prefix("-- include ") {
        Some(file) => script_of(format, file.trim_end_matches(".lua")),
        None => format!("{line}\n"),
    };
    text.lines().map(line).collect()
}

fn client(server: &Server) -> Client {
    Client::with_options(server.url(), options_for_ttl(ms(30_000))).unwrap()
}

/// Calls a limit of `limit` an hour as format 2 does, with a wait of up to a year. Returns the microseconds until the tokens are there.
fn reserve_in_format_2(server: &Server, n: u64, limit: u64, strict: bool) -> u64 {
    let (per, burst) = (3_600_000_000, if strict { 0 } else { limit });
    let bytes = [limit, per, burst].into_iter().flat_map(u64::to_le_bytes);
    let hash =
        bytes.fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3));
    let (name, key) = if strict { ("rate_several", "lock:{api}:rate:queue") } else { ("rate", "lock:{api}:rate") };
    let mut command = vec!["EVAL".to_owned(), script_of(2, name), "1".to_owned(), key.to_owned()];
    command.extend([n, n, 31_536_000_000_000, limit, per, burst].map(|number| number.to_string()));
    command.extend([format!("{:08}", hash % 100_000_000), "1".to_owned()]);
    server.cmd(&command)[3].as_u64().unwrap()
}

#[test]
fn a_lock_is_shared_with_format_1() {
    let (server, token) = (Server::start(), format!("{:032x}.{:040x}", 1, 1));
    let old = |name: &str, args: &[&str]| {
        let keys = ["lock:{a}", "lock:{a}:fence", "lock:{a}:label", "lock:{a}:queue"];
        server.cmd(&[&["EVAL", &script(name), "4"][..], &keys, &[&token], args].concat())
    };
    let old_try = || old("try", &["30000", "0", "", "0", "0", "1000", "lock:", "0"]);
    run(async {
        let lock = client(&server).lock("a");
        let first = lock.acquire().await.unwrap();
        assert_eq!(old_try()[0], 0);
        first.release().await.unwrap();
        let second = old_try()[1].as_u64().unwrap();
        let waiting = tokio::spawn(lock.acquire());
        eventually("it waits", || server.exists("lock:{a}:queue"));
        assert_eq!(old("release", &["1000", "lock:", "0"]), 1);
        let third = waiting.await.unwrap().unwrap();
        assert!(first.fence() < second && second < third.fence());
    });
}

#[test]
fn a_rate_limit_is_shared_with_format_1() {
    let server = Server::start();
    let rate = script("rate");
    // With a `most` of 0, the script only reads.
    let old = |n: &str, most: &str| -> Vec<i64> {
        let reply = server.cmd(&["EVAL", &rate, "1", "lock:{api}:rate", n, most, "10", "3600000000", "10"]);
        reply.as_array().unwrap().iter().map(|number: &Value| number.as_i64().unwrap()).collect()
    };
    run(async {
        let rate = Rate { limit: 10, per: Duration::from_secs(3600), ..Rate::default() };
        let limiter = client(&server).rate_limit("api", rate).unwrap();
        assert_eq!(limiter.take(3).await.unwrap().remaining, 7);
        assert_eq!(old("2", "2")[..2], [2, 5]);
        assert_eq!(limiter.take(4).await.unwrap().remaining, 1);
        assert_eq!(old("2", "2")[..2], [0, 1]);
        let waiting = tokio::spawn({
            let limiter = limiter.clone();
            async move { limiter.acquire(10, ms(60_000_000)).await }
        });
        eventually("they are reserved", || old("1", "0")[1] == 0);
        waiting.abort();
        eventually("they are returned", || old("1", "0")[1] == 1);
    });
}

#[test]
fn reservations_are_shared_with_format_2_whether_or_not_the_limit_changes() {
    for (limit, strict) in [(10, false), (11, false), (10, true), (11, true)] {
        let server = Server::start();
        run(async {
            let rate = Rate { limit, per: Duration::from_secs(3600), ..Rate::default() };
            let limiter = client(&server).rate_limit("api", rate).unwrap();
            let limiter = if strict { limiter.strict().unwrap() } else { limiter };
            let key = if strict { "lock:{api}:rate:queue" } else { "lock:{api}:rate" };
            assert_eq!(reserve_in_format_2(&server, 10, 10, strict), 0);
            for round in 1..=3 {
                let (before, waiting) = (server.get(key), limiter.clone());
                tokio::spawn(async move { waiting.acquire(10, Wait::Forever).await });
                eventually("it has reserved", || server.get(key) != before);
                let hours = reserve_in_format_2(&server, 10, 10, strict) as f64 / 3.6e9 / f64::from(2 * round);
                assert!((0.9..1.1).contains(&hours), "{limit}, strict={strict}, round {round}: {hours}");
            }
        });
    }
}

#[test]
fn a_lower_limit_does_not_make_format_2_wait_for_many_periods() {
    let server = Server::start();
    run(async {
        let hourly = |limit| Rate { limit, per: Duration::from_secs(3600), ..Rate::default() };
        let [high, low] = [1000, 10].map(|limit| client(&server).rate_limit("api", hourly(limit)).unwrap());
        assert!(high.take(900).await.unwrap().allowed);
        let before = server.get("lock:{api}:rate");
        tokio::spawn(async move { low.acquire(1, Wait::Forever).await });
        eventually("it has reserved", || server.get("lock:{api}:rate") != before);
        let seen = high.peek().await.unwrap();
        assert!(seen.full_after > ms(3_200_000), "the 900 tokens still count: {seen:?}");
        // Behind the one reservation, which is due in 6 minutes.
        let wait = reserve_in_format_2(&server, 1, 1000, false);
        assert!((300_000_000..400_000_000).contains(&wait), "{wait} us");
    });
}

#[test]
fn a_strict_limit_that_format_2_drained_delays_a_shorter_period_only_by_that_period() {
    for (per, reserved) in [(ms(60_000), false), (ms(60_000), true), (ms(20), false)] {
        let server = Server::start();
        run(async {
            let rate = Rate { limit: 10, per, ..Rate::default() };
            let limiter = client(&server).rate_limit("api", rate).unwrap().strict().unwrap();
            for _ in 0..=u8::from(reserved) {
                reserve_in_format_2(&server, 100, 100, true);
            }
            let wait = limiter.peek().await.unwrap().retry_after;
            if reserved {
                assert!(wait > ms(3_600_000) && wait < ms(3_720_000), "the reservation stands: {wait:?}");
            } else if per == ms(20) {
                assert!(limiter.acquire(1, ms(20_000)).await.unwrap().allowed);
                assert!(reserve_in_format_2(&server, 1, 100, true) > 3_500_000_000, "its own tokens still count");
            } else {
                assert!(wait > per / 2 && wait <= per, "{wait:?}");
            }
        });
    }
}

#[test]
fn results_and_attempts_are_shared_with_format_2() {
    for count in [1, 3] {
        let servers: Vec<_> = (0..count).map(|_| Server::start()).collect();
        let old = |name: &str, keys: &[&str], args: &[&str]| -> Vec<Value> {
            let call = |server: &Server| {
                server.cmd(&["SET", "lock:{job}", "token"]);
                let (text, count) = (script_of(2, name), (keys.len() + 1).to_string());
                let reply = server.cmd(&[&["EVAL", &text, &count, "lock:{job}"], keys, &["token"], args].concat());
                server.cmd(&["DEL", "lock:{job}"]);
                reply
            };
            servers.iter().map(call).collect()
        };
        let (result, attempts) = ("lock:{job}:result", "lock:{job}:result:fence");
        run(async {
            let client =
                Client::with_options(servers.iter().map(Server::url).collect::<Vec<_>>(), options_for_ttl(ms(30_000)))
                    .unwrap();
            let job = client.run_once("job", ms(600_000), RunOnceOptions::default()).unwrap().max_attempts(2).unwrap();
            old("attempt", &[attempts], &["17", "2", "600000"]);
            let Begun::Ours(lease) = job.begin().await.unwrap() else { panic!("it has not run") };
            lease.release().await.unwrap();
            assert_eq!(job.begin().await.unwrap_err().kind(), ErrorKind::Refused);
            eventually("it is released", || servers.iter().all(|server| !server.exists("lock:{job}")));
            let refusals =
                old("attempt", &[attempts], &["18", "2", "600000"]).iter().filter(|reply| reply[0] == -1).count();
            assert!(2 * refusals > count);

            old("keep_result", &[result, attempts], &["600000", "19+sent"]);
            assert_eq!(job.result().await.unwrap(), Some(Some(b"sent".to_vec())));
            job.forget().await.unwrap();
            eventually("format 2 finds none", || servers.iter().all(|server| !server.exists(result)));
            old("keep_result", &[result, attempts], &["600000", "20+again"]);
            assert_eq!(job.result().await.unwrap(), Some(Some(b"again".to_vec())));
        });
    }
}
