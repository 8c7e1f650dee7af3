//! Any URL, option or exported lease either works, or is refused with a typed error that shows no secret. The
//! simulation covers malformed replies.

use crate::support::random::seeded;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use proptest::option::weighted;
use proptest::prelude::*;
use proptest::sample::select;
use quorlock::blocking::Client;
use quorlock::{ClientOptions, ErrorKind, LockOptions, MemoryServer, Rate, Unit, Wait};
use quorlock_tests::ms;
use std::time::Duration;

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
            let made = Client::new(url);
            prop_assert!(!format!("{made:?}").contains("hunter2"), "{made:?}");
            prop_assert!(made.err().is_none_or(|error| error.kind() == ErrorKind::Invalid));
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
