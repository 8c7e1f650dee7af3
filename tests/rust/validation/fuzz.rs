//! Any URL, option, cron expression, stored record or exported lease either works, or is refused with a typed error that
//! shows no secret. The simulation covers malformed replies.

use crate::support::random::seeded;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use proptest::option::weighted;
use proptest::prelude::*;
use proptest::sample::select;
use quorlock::blocking::Client;
use quorlock::bridge::{JobProgress, TickPreview};
use quorlock::{ClientOptions, ErrorKind, LockOptions, MemoryServer, Rate, Unit, Wait};
use quorlock_tests::{Server, ms};
use std::time::{Duration, UNIX_EPOCH};

/// Generates strings of up to `most` of these pieces, mixed with other characters.
fn made_of(pieces: &'static str, most: usize) -> impl Strategy<Value = String> {
    let piece = select(pieces.split(' ').collect::<Vec<_>>()).prop_map(str::to_owned);
    let piece = prop_oneof![9 => piece, 1 => any::<char>().prop_map(String::from)];
    prop::collection::vec(piece, 0..=most).prop_map(|pieces| pieces.concat())
}

fn duration() -> impl Strategy<Value = Duration> {
    let edges = [0, 1, 2, 10, 100, 1000, 60_000, 365 * 86_400_000, u64::MAX].map(ms);
    select([&edges[..], &[Duration::from_nanos(1), Duration::from_micros(100_500), Duration::MAX]].concat())
}

/// Creates a client and never uses it, so it looks up no host.
fn assert_accepted_or_invalid_without_secret(url: String) -> Result<(), TestCaseError> {
    let made = Client::new(url);
    prop_assert!(!format!("{made:?}").contains("hunter2"), "{made:?}");
    prop_assert!(made.err().is_none_or(|error| error.kind() == ErrorKind::Invalid));
    Ok(())
}

fn cron_expression() -> impl Strategy<Value = String> {
    let valid = select("* * * 1 5 */2 1-5 5-1 1,3 2/3 6-2/2".split(' ').collect::<Vec<_>>()).prop_map(str::to_owned);
    let field =
        prop_oneof![5 => valid, 1 => made_of("* ? , - / # + L W 0 1 7 31 59 255 256 65536 mon sunday feb é", 4)];
    let fields = prop::collection::vec(field, 5..=6).prop_map(|fields| fields.join(" "));
    let period = made_of("0 1 90 . - 8760 9223372036854775807 h m s ms ns d", 4).prop_map(|it| format!("@every {it}"));
    prop_oneof![8 => fields, 2 => period, 1 => made_of("@ daily midnight TZ= CRON_TZ= UTC \t *", 6)]
}

mod slow {
    use super::*;

    /// The clients are never used, so they open no connection.
    #[test]
    fn any_url_is_accepted_or_invalid_and_hides_its_password() {
        let schemes =
            vec!["redis://", "REDIS://", "redis+sentinel://", "valkey+cluster://", "unix://", "unix:", "memory://", ""];
        let pieces = ": / @ ? # & = , ; % %2F %ff [ ] [::1] :// host h:1 0 65536 -1 é \" db= addr= master= password= ssl=true redis://";
        seeded(5000, (select(schemes), any::<bool>(), made_of(pieces, 8)), |(scheme, secret, rest)| {
            let url = format!("{scheme}{}{rest}", if secret { "user:hunter2@" } else { "" });
            assert_accepted_or_invalid_without_secret(url)
        });
    }

    #[test]
    fn any_database_url_is_accepted_or_invalid_and_hides_its_password() {
        let schemes =
            select(vec!["postgresql://", "jdbc:mysql://", "mysql://", "etcd://", "zookeeper://", "zk://", ""]);
        let logins = select(vec!["", "app@", "app:hunter2@"]);
        let pieces = ": / /shop /shop @ ? # & = , ; % %2F %00 [ ] [::1] :// h h h:1 0 65536 é \" tcp( unix( )/ ?user=app host= \
            hostaddr= port= dbname= options= sslmode= disable zk://";
        seeded(5000, (schemes, logins, made_of(pieces, 8)), |(scheme, login, rest)| {
            assert_accepted_or_invalid_without_secret(format!("{scheme}{login}{rest}"))
        });
    }

    #[test]
    fn any_libpq_string_is_accepted_or_invalid_and_hides_its_password() {
        let keywords = "host hostaddr port user dbname options sslmode sslcert service passfile application_name other";
        let value = made_of("h 1 5432 ::1 /run , ; = ' \\ \t é disable", 3);
        let pairs = prop::collection::vec((select(keywords.split(' ').collect::<Vec<_>>()), value), 0..5);
        let passwords = select(vec!["password=hunter2", "password = 'a hunter2'", "password=a hunter2=b"]);
        seeded(5000, (pairs, passwords, 0..5_usize), |(pairs, password, place)| {
            let mut words: Vec<_> = pairs.iter().map(|(keyword, value)| format!("{keyword}={value}")).collect();
            words.insert(place.min(words.len()), password.to_owned());
            assert_accepted_or_invalid_without_secret(words.join(" "))
        });
    }

    /// Only an unescaped @, or a comma before `name:port`, would make the rest of a password look like a host.
    #[test]
    fn a_password_after_any_separator_is_hidden() {
        let starts = "redis://h redis://a:1,b redis://h/0 redis://h?user=app redis://h?addr=b redis+sentinel://s redis+sentinel://s/main \
            unix:///run/s postgresql://app@h postgresql://app@a:1,b postgresql://app@h/shop postgresql://h/shop?user=app \
            postgresql://app@/shop?host=/run postgresql://app@h/shop?sslcert=/a.pem jdbc:mysql://(host=h app@tcp(h)/shop etcd://h \
            zookeeper://h zookeeper://h/shop host=h user=app service=shop";
        let starts = select(starts.split_whitespace().collect::<Vec<_>>());
        let separators = select(vec![";", ",", "&", "?", " ", "/", ", ", ";user=app;", ",ssl=true,"]);
        let names = select(vec!["password", "Password", "PWD", "pass"]);
        let parts = select(vec!["hunter2", "hunter2", ",", ",", ";", "&", "?", "=", " ", "/", "#", "'", "\"", ".pem"]);
        let ends = select(vec!["", "/shop", ")/shop?user=app", " user=app", "&sslmode=disable"]);
        let all = (starts, separators, names, prop::collection::vec(parts, 1..5), ends);
        seeded(10_000, all, |(start, separator, name, password, end)| {
            assert_accepted_or_invalid_without_secret(format!("{start}{separator}{name}={}{end}", password.concat()))
        });
    }

    #[test]
    fn any_cron_expression_has_rising_ticks_or_is_invalid() {
        let zones = select(vec![None, Some("UTC"), Some("Europe/Berlin"), Some("Australia/Lord_Howe")]);
        let times = select(vec![946_684_800, 1_774_745_999, 1_792_889_999, 32_503_679_999]);
        seeded(1000, (cron_expression(), zones, times), |(expression, zone, seconds)| {
            let after = UNIX_EPOCH + Duration::from_secs(seconds);
            match TickPreview::new(&expression, zone, None, after, 3) {
                Ok(preview) => {
                    let ticks = preview.ticks.iter().map(|(tick, _)| *tick);
                    prop_assert!([after].into_iter().chain(ticks).is_sorted_by(|a, b| a < b), "{preview:?}");
                }
                Err(error) => prop_assert_eq!(error.kind(), ErrorKind::Invalid),
            }
            Ok(())
        });
    }

    #[test]
    fn any_stored_job_record_is_read_or_refused() {
        let server = Server::start();
        let options = ClientOptions { server_timeout: Some(ms(10_000)), ..Default::default() };
        let client = Client::with_options(server.url(), options).unwrap();
        let record = "7 1 \n success 1777604400000 1 5 1777604400004 1500 succeeded - - 0123 web \n \
            attempt 1777690800000 2 7 1777690800004 20 failed 3 OSError 4567 web \n open 1777690800000 2 1777690800024 \n \
            previous 1777518000000 \n attempt-schedule Europe/Berlin";
        let words: Vec<_> = record.split(' ').collect();
        let wrong = "0 - -1 4294967295 253402300800000 9223372036854775807 9223372036854775808 18446744073709551615 running lost é \n";
        let changes = prop::collection::vec((0..words.len(), made_of(wrong, 1)), 0..4);
        seeded(500, (changes, cron_expression()), |(changes, expression)| {
            let mut words = words.clone();
            changes.iter().for_each(|(place, word)| words[*place] = word);
            let text = format!("{} {expression}\n", words.join(" ").replace(" \n ", "\n"));
            server.cmd(&["SET", "lock:{job}:result:result", &text]);
            match client.job_record("job") {
                Ok(record) => {
                    prop_assert!(JobProgress::of(&record, None).is_none_or(|it| it.next_tick > record.read_at));
                    prop_assert!(client.job_metrics(["job"]).unwrap().contains("name=\"job\""));
                }
                Err(error) => prop_assert!(error.kind() == ErrorKind::Refused && !changes.is_empty(), "{error}"),
            }
            Ok(())
        });
    }

    #[test]
    fn any_number_is_a_duration_or_invalid() {
        seeded(2000, prop_oneof![prop::num::f64::ANY, -10.0..4e7], |seconds| {
            match quorlock::duration("ttl", seconds, Unit::Seconds) {
                Ok(read) => prop_assert!((read.as_secs_f64() - seconds).abs() < 0.0011),
                Err(error) => prop_assert!(error.message().starts_with("ttl = ") && !(0.0..31e6).contains(&seconds)),
            }
            Ok(())
        });
    }

    /// The scripts must understand every value that validation accepts. A short timeout may expire on a loaded machine.
    #[test]
    fn any_options_work_or_are_invalid() {
        let server = MemoryServer::new("fuzz-options").unwrap();
        let text = || made_of("{ } a : :fence \n \0 é % *", 4);
        let times = prop::array::uniform7(weighted(0.2, duration()));
        let drift = weighted(0.2, prop_oneof![prop::num::f64::ANY, 0.0..1.0]);
        let counts = prop::array::uniform3(select(vec![0, 1, 1, 7, 1_000_000_000, 1 << 53, u64::MAX]));
        let all =
            (times, drift, weighted(0.3, text()), weighted(0.3, text()), text(), any::<[Option<bool>; 2]>(), counts);
        seeded(1000, all, |(times, drift, prefix, label, name, [exact_keys, restart_guard], [limit, burst, n])| {
            let [ttl, server_timeout, claim_window, max_ttl, keep_fence, max_hold, per] = times;
            let options =
                ClientOptions { ttl, server_timeout, claim_window, max_ttl, keep_fence, ..Default::default() };
            server.reset().unwrap();
            let used = Client::with_options(
                server.url(),
                ClientOptions { drift, prefix, exact_keys, restart_guard, ..options },
            )
            .and_then(|client| {
                let options = LockOptions { max_hold, label, wait: Some(Wait::For(ms(0))), ..Default::default() };
                client.lock_with(&name, options)?.acquire()?.release()?;
                client
                    .rate_limit(&name, Rate { limit, per: per.unwrap_or(ms(1000)), burst: Some(burst), batch: None })?
                    .take(n)
            });
            if let Err(error) = used {
                let late = ["within", "too late", "expired after", " was lost"]
                    .iter()
                    .any(|why| error.to_string().contains(why));
                prop_assert!(error.kind() == ErrorKind::Invalid || late, "{error}");
            }
            Ok(())
        });
    }

    /// The lease really exists, so that a corrupted field gets as far as it can.
    #[test]
    fn any_corrupted_export_is_adopted_or_rejected_and_hides_its_token() {
        let server = MemoryServer::new("fuzz-exports").unwrap();
        let client =
            Client::with_options(server.url(), ClientOptions { server_timeout: Some(ms(5000)), ..Default::default() })
                .unwrap();
        let wrong = made_of("0 1 . r w 999 -1 4294967295 18446744073709551615 9007199254740993 é", 2);
        seeded(1000, (any::<bool>(), 0..9_usize, any::<bool>(), wrong), |(shared, place, behind, wrong)| {
            server.reset().unwrap();
            let lock = if shared { client.semaphore("é", 2).unwrap().permit() } else { client.lock("é") };
            let export = lock.label("é").acquire().unwrap().export().unwrap();
            let (mark, text) = export.split_once('-').unwrap();
            let text = String::from_utf8(BASE64_URL_SAFE_NO_PAD.decode(text).unwrap()).unwrap();
            let mut parts: Vec<_> = text.split(' ').chain([""]).map(str::to_owned).collect();
            parts[place] = format!("{}{wrong}", if behind { &parts[place] } else { "" });
            match client.adopt(&format!("{mark}-{}{}", BASE64_URL_SAFE_NO_PAD.encode(parts[..8].join(" ")), parts[8])) {
                Ok(lease) => prop_assert!(lease.remaining() <= quorlock::MAX_DURATION),
                Err(error) => {
                    prop_assert!(matches!(error.kind(), ErrorKind::Invalid | ErrorKind::Lost), "{error}");
                    prop_assert!(!format!("{error:?}").contains(&text[33..73]), "{error:?}");
                }
            }
            Ok(())
        });
    }
}
