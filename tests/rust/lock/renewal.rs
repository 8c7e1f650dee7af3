//! The watchdog, `extend` and `max_hold`.

use crate::support::{HANG_LIMIT, WORKER};
use quorlock::blocking::Client;
use quorlock_tests::{PipedProcess, Server, boot_time, leftover_keys, ms, options_for_ttl};
use std::time::Duration;

#[test]
fn extend_sets_the_ttl_instead_of_adding_to_it() {
    let server = Server::start();
    let client = Client::with_options(server.url(), options_for_ttl(ms(2000))).unwrap();
    let lease = client.lock("a").ttl(ms(10_000)).renew(false).acquire().unwrap();
    for _ in 0..5 {
        let remaining = lease.extend(Some(ms(10_000))).unwrap();
        assert!(remaining <= ms(9_898) && remaining > ms(8_000), "{remaining:?}");
        assert!((8_000..=10_000).contains(&server.pttl("lock:{a}")));
        assert!(lease.as_async().remaining() <= remaining, "the same lease is current");
        assert!(lease.as_async().remaining() > ms(8_000));
    }
}

#[test]
fn a_renewal_does_not_revive_a_lost_lease() {
    let server = Server::start();
    let client = Client::with_options(server.url(), options_for_ttl(ms(2000))).unwrap();
    let mut worker = PipedProcess::start(WORKER, &[&server.url(), "hold", "a", "ttl=600"]);
    let acquired = worker.read_line().unwrap();
    worker.process.freeze();
    let lease = client.lock("a").wait(ms(10_000)).acquire().unwrap();
    assert!(lease.as_async().fence() > acquired.split(' ').nth(2).unwrap().parse().unwrap());
    assert!(lease.release().unwrap());
    let mut monitor = server.monitor();
    let woken = boot_time();
    worker.process.thaw();
    let lost = worker.read_line().unwrap();
    let lost: Vec<_> = lost.split(' ').collect();
    assert_eq!((lost[0], lost[2]), ("lost", "expired"));
    let reported = Duration::from_millis(lost[1].parse().unwrap());
    assert!(reported < woken + HANG_LIMIT, "reported after {:?}", reported - woken);
    worker.send_line("extend 5000");
    assert!(worker.read_line().unwrap().ends_with(" lost"));
    assert!(!server.exists("lock:{a}"));
    assert!(!monitor.commands().iter().any(|seen| seen.args[0].eq_ignore_ascii_case("SET")), "nothing was set");
    assert!(worker.finish());
}

mod timing {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_frozen_server_does_not_delay_renewals_on_other_servers() {
        let [good, stuck] = Server::several::<2>();
        let [client, other] = [&good, &stuck]
            .map(|server| quorlock::Client::with_options(server.url(), options_for_ttl(ms(1000))).unwrap());
        let _stuck_lease = other.lock("b").ttl(ms(1000)).acquire().await.unwrap();
        let mut leases = Vec::new();
        for number in 0..200 {
            leases.push(client.lock(format!("a{number}")).ttl(ms(1000)).acquire().await.unwrap());
        }
        let threads = std::fs::read_dir("/proc/self/task").unwrap().filter_map(|thread| {
            let name = std::fs::read_to_string(thread.ok()?.path().join("comm")).ok()?;
            name.starts_with("quorlock").then_some(name)
        });
        // The executor, the log thread and a few for the loss callbacks of other tests in this process.
        let threads = threads.count();
        assert!((1..=6).contains(&threads), "{threads}: no thread per lock or client");
        stuck.freeze();
        tokio::time::sleep(ms(3000)).await;
        let lost: Vec<_> = leases.iter().filter_map(quorlock::Lease::lost_reason).collect();
        assert_eq!(lost, []);
        for lease in &leases {
            lease.ensure_held().unwrap();
            assert!(lease.release().await.unwrap());
        }
        assert_eq!(leftover_keys(&good), [""; 0]);
    }
}
