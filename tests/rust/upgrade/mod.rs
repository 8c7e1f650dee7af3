//! What earlier formats have stored on Redis still opens. The scripts in `tests/compatibility/formats` write the data of formats 1 and 2.

mod format_5;

use quorlock::{Begun, Client, ErrorKind, Rate, RunOnceOptions};
use quorlock_tests::{Server, eventually, ms, options_for_ttl, run};
use std::time::Duration;

/// Returns a script of an earlier format, with its includes expanded.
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
fn a_lock_of_format_1_is_held_and_the_next_fence_is_larger() {
    let (server, token) = (Server::start(), format!("{:032x}.{:040x}", 1, 1));
    let keys = ["lock:{a}", "lock:{a}:fence", "lock:{a}:label", "lock:{a}:queue"];
    let args = [&*token, "600000", "0", "", "0", "0", "1000", "lock:", "0"];
    let fence = server.cmd(&[&["EVAL", &script_of(1, "try"), "4"][..], &keys, &args].concat())[1].as_u64().unwrap();
    run(async {
        let lock = client(&server).lock("a");
        assert!(lock.try_acquire().await.unwrap().is_none());
        server.cmd(&["PEXPIRE", "lock:{a}", "1"]);
        assert!(lock.acquire().await.unwrap().fence() > fence);
    });
}

#[test]
fn the_tokens_of_format_1_count() {
    let server = Server::start();
    server.cmd(&["EVAL", &script_of(1, "rate"), "1", "lock:{api}:rate", "3", "3", "10", "3600000000", "10"]);
    run(async {
        let rate = Rate { limit: 10, per: Duration::from_secs(3600), ..Rate::default() };
        assert_eq!(client(&server).rate_limit("api", rate).unwrap().take(4).await.unwrap().remaining, 3);
    });
}

#[test]
fn the_reservations_of_format_2_stand_whether_or_not_the_limit_changes() {
    for (limit, strict) in [(10, false), (11, false), (10, true), (11, true)] {
        let server = Server::start();
        assert_eq!(reserve_in_format_2(&server, 10, 10, strict), 0);
        assert!(reserve_in_format_2(&server, 10, 10, strict) > 3_500_000_000);
        run(async {
            let rate = Rate { limit, per: Duration::from_secs(3600), ..Rate::default() };
            let limiter = client(&server).rate_limit("api", rate).unwrap();
            let limiter = if strict { limiter.strict().unwrap() } else { limiter };
            let hours = limiter.take(10).await.unwrap().retry_after.as_secs_f64() / 3600.0;
            assert!((1.8..2.2).contains(&hours), "{limit}, strict={strict}: {hours}");
        });
    }
}

/// Format 2 does not store the period.
#[test]
fn the_tokens_of_a_strict_limit_of_format_2_count_until_they_expire_also_for_a_shorter_period() {
    let server = Server::start();
    reserve_in_format_2(&server, 10, 10, true);
    run(async {
        let rate = Rate { limit: 10, per: ms(60_000), ..Rate::default() };
        let limiter = client(&server).rate_limit("api", rate).unwrap().strict().unwrap();
        let wait = limiter.peek().await.unwrap().retry_after;
        // A strict limit rounds up to a 64th of its period.
        assert!(wait > ms(3_500_000) && wait <= ms(3_656_250), "{wait:?}");
    });
}

#[test]
fn the_attempts_and_the_result_of_format_2_count() {
    for count in [1, 3] {
        let servers: Vec<_> = (0..count).map(|_| Server::start()).collect();
        let old = |name: &str, keys: &[&str], args: &[&str]| {
            for server in &servers {
                server.cmd(&["SET", "lock:{job}", "token"]);
                let (text, count) = (script_of(2, name), (keys.len() + 1).to_string());
                server.cmd(&[&["EVAL", &text, &count, "lock:{job}"], keys, &["token"], args].concat());
                server.cmd(&["DEL", "lock:{job}"]);
            }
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

            old("keep_result", &[result, attempts], &["600000", "19+sent"]);
            assert_eq!(job.result().await.unwrap(), Some(Some(b"sent".to_vec())));
        });
    }
}
