//! Handoff: a release grants the lock to the first waiter, which must claim it within the claim window.

use crate::support::waiters::{eventually_waiting, hold_on_all, start_proxies};
use crate::support::{LONG, assert_no_keys_remain, client, urls};
use quorlock_tests::{Server, eventually, ms};

#[test]
fn a_lease_abandoned_before_its_claim_keeps_its_full_ttl() {
    let servers = Server::several::<1>();
    let (holder, waiter) = (client(urls(&servers)), client(urls(&servers)));
    let held = hold_on_all(&servers, &holder, "a");
    let lock = waiter.lock("a").ttl(LONG);
    let waiting = std::thread::spawn(move || lock.acquire().unwrap().as_async().abandon());
    eventually_waiting(&servers, "a", 1);
    assert!(held.release().unwrap());
    waiting.join().unwrap();
    eventually("it is claimed", || servers[0].pttl("lock:{a}") > 2000);
}

mod timing {
    use super::*;

    #[test]
    fn a_lease_starts_with_its_full_ttl_although_its_claim_is_slow() {
        let servers = Server::several::<1>();
        let (proxies, through_proxies) = start_proxies(&servers);
        let (holder, waiter) = (client(urls(&servers)), client(through_proxies));
        let held = hold_on_all(&servers, &holder, "a");
        let lock = waiter.lock("a").ttl(LONG);
        let waiting = std::thread::spawn(move || lock.acquire().map(|lease| (lease.remaining(), lease)).unwrap());
        eventually_waiting(&servers, "a", 1);
        proxies[0].delay(ms(150));
        assert!(held.release().unwrap());
        let (remaining, lease) = waiting.join().unwrap();
        assert!(remaining > LONG / 2, "the lease has less than its TTL: {remaining:?}");
        assert!(lease.release().unwrap());
        assert_no_keys_remain(&servers);
    }
}
