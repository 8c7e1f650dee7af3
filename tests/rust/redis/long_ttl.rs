//! A TTL above `max_ttl` on a quorum. The keys get the full TTL, but the holder relies on them only while a majority
//! confirms them.

use quorlock::blocking::{Client, Lease};
use quorlock::{ClientOptions, ElectionOptions, ErrorKind, LostReason};
use quorlock_tests::{Server, eventually, ms, options_for_ttl, wait_until_held_on_all};
use std::time::{Duration, Instant};

const MAX_TTL: Duration = Duration::from_secs(3);
const LONG: Duration = Duration::from_secs(600);

fn client(urls: [String; 3]) -> Client {
    Client::with_options(urls, ClientOptions { max_ttl: Some(MAX_TTL), ..options_for_ttl(MAX_TTL) }).unwrap()
}

/// Returns one lease for each way to get a long TTL. Each lock is named after its way.
fn long_leases(client: &Client) -> [Lease; 4] {
    let acquire = |name, ttl, renew| client.lock(name).ttl(ttl).renew(renew).acquire().unwrap();
    let extended = acquire("extended", MAX_TTL, false);
    assert!(extended.extend(Some(LONG)).unwrap() <= MAX_TTL);
    let adopted = client.adopt(&acquire("adopted", LONG, false).export().unwrap()).unwrap();
    [acquire("renewed", LONG, true), acquire("fixed", LONG, false), extended, adopted]
}

fn pttl(server: &Server, lease: &Lease) -> Duration {
    ms(server.pttl(&format!("lock:{{{}}}", lease.name())).max(0) as u64)
}

#[test]
fn a_long_lease_lasts_for_its_ttl_while_the_servers_confirm_it() {
    let servers = Server::several::<3>();
    let client = client(servers.each_ref().map(Server::url));
    let (leases, started) = (long_leases(&client), Instant::now());
    let short = client.lock("short").ttl(MAX_TTL + ms(1000)).renew(false).acquire().unwrap();
    assert_eq!(short.wait_lost(Some(ms(20_000))).unwrap(), Some(LostReason::Expired));
    assert!(started.elapsed() > MAX_TTL + ms(900));
    for lease in &leases {
        assert!(lease.held() && lease.remaining() <= MAX_TTL, "{lease:?}");
        assert!(servers.iter().filter(|server| pttl(server, lease) > LONG / 2).count() >= 2, "{lease:?}");
    }
    assert!(pttl(&servers[0], &leases[1]) < LONG - MAX_TTL, "a confirmation has renewed the lock");
}

#[test]
fn a_holder_that_is_cut_off_stops_before_a_restarted_server_votes_again() {
    let [one, two, three] = Server::several::<3>();
    let proxies = [&one, &two, &three].map(Server::proxy);
    proxies[2].refuse();
    let leases = long_leases(&client(proxies.each_ref().map(|proxy| proxy.url())));
    let rival = client([one.url(), two.url(), three.url()]);
    rival.ping(ms(5000)).unwrap();
    proxies.iter().for_each(|proxy| proxy.refuse());
    two.kill();
    two.start_empty();
    for lease in &leases {
        let _second = rival.lock(lease.name()).wait(ms(20_000)).acquire().unwrap();
        let error = lease.ensure_held().expect_err("two clients hold the lock");
        assert!(error.kind() == ErrorKind::Lost && error.to_string().contains("max_ttl"), "{error}");
    }
}

#[test]
fn a_lease_that_is_lost_early_keeps_its_lock_until_the_program_releases_it() {
    let servers = Server::several::<3>();
    let proxies = servers.each_ref().map(Server::proxy);
    let client = client(proxies.each_ref().map(|proxy| proxy.url()));
    let [released, dropped, abandoned] = ["released", "dropped", "abandoned"].map(|name| {
        let lease = client.lock(name).ttl(LONG).acquire().unwrap();
        wait_until_held_on_all(&servers, name);
        lease
    });
    proxies.iter().for_each(|proxy| proxy.refuse());
    eventually("they are lost", || !released.held() && !dropped.held() && !abandoned.held());
    proxies.iter().for_each(|proxy| proxy.pass());
    eventually("the client is back", || client.ping(ms(5000)).unwrap().iter().all(|server| server.answer.is_ok()));
    let is_held = |name| client.inspect(name).unwrap().held;
    assert!(is_held("released") && is_held("dropped"));
    abandoned.as_async().abandon();
    drop((abandoned, dropped));
    assert_eq!(released.release().unwrap_err().kind(), ErrorKind::Lost);
    eventually("two are free", || !is_held("released") && !is_held("dropped"));
    assert!(is_held("abandoned"));
}

#[test]
fn a_server_that_missed_an_extension_gets_the_full_ttl_with_the_next_confirmation() {
    let servers = Server::several::<3>();
    let lease = client(servers.each_ref().map(Server::url)).lock("a").ttl(LONG).renew(false).acquire().unwrap();
    wait_until_held_on_all(&servers, "a");
    servers[2].cmd(&["PEXPIRE", "lock:{a}", "60000"]);
    eventually("it has the full TTL", || pttl(&servers[2], &lease) > LONG / 2);
}

#[test]
fn a_leader_leaves_room_for_its_lock_delay_within_the_guard() {
    let servers = Server::several::<3>();
    let client = client(servers.each_ref().map(Server::url));
    let options = ElectionOptions { lock_delay: Some(ms(1000)), ..ElectionOptions::default() };
    let lease = client.election("a", options).unwrap().campaign().unwrap();
    assert!(lease.extend(Some(LONG)).unwrap() <= MAX_TTL - ms(1000));
}
