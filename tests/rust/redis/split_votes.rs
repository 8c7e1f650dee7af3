//! Split votes on a quorum. `Busy` means that somebody holds the lock, so after a split vote an attempt continues until
//! one contender has won.

use crate::support::crowd::{assert_no_overlap, crowd, leases};
use quorlock::ErrorKind;
use quorlock::blocking::Client;
use quorlock_tests::{Server, eventually, leftover_keys, ms, options_for_ttl};
use std::sync::Barrier;

fn connected_client(urls: [String; 3]) -> Client {
    let client = Client::with_options(urls, options_for_ttl(ms(30_000))).unwrap();
    client.ping(ms(5000)).unwrap();
    client
}

#[test]
fn exactly_one_of_three_contenders_wins_a_split_vote() {
    let servers = Server::several::<3>();
    let far = servers.each_ref().map(Server::proxy);
    far.iter().for_each(|proxy| proxy.delay(ms(10)));
    let clients = [0, 1, 2]
        .map(|own| connected_client([0, 1, 2].map(|i| if i == own { servers[i].url() } else { far[i].url() })));
    for round in 0..4 {
        let (start, name) = (Barrier::new(3), format!("report/{round}"));
        let won: Vec<_> = std::thread::scope(|scope| {
            let contend = |client: &Client| {
                let lock = if round % 2 == 0 { client.lock(&name) } else { client.rw_lock(&name).unwrap().write() };
                start.wait();
                lock.try_acquire().unwrap()
            };
            let threads = clients.each_ref().map(|client| scope.spawn(move || contend(client)));
            threads.into_iter().filter_map(|thread| thread.join().unwrap()).collect()
        });
        assert_eq!(won.len(), 1, "{name}");
    }
}

#[test]
fn a_lasting_split_vote_is_not_reported_as_busy() {
    let servers = Server::several::<3>();
    let client = connected_client(servers.each_ref().map(Server::url));
    servers[0].cmd(&["SET", "lock:{a}", "one", "EX", "60"]);
    servers[1].cmd(&["SET", "lock:{a}", "another", "EX", "60"]);
    for wait in [0, 100] {
        let error = client.lock("a").wait(ms(wait)).acquire().unwrap_err();
        assert!(error.kind() == ErrorKind::Unavailable && error.to_string().contains("split vote"), "{error}");
    }
    servers[2].cmd(&["SET", "lock:{a}", "a third", "EX", "60"]);
    let error = client.lock("a").wait(ms(100)).acquire().unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Busy, "another library has all servers, each with another token");
    servers[1].cmd(&["SET", "lock:{a}", "one", "EX", "60"]);
    assert!(client.lock("a").try_acquire().unwrap().is_none());
}

#[test]
fn twenty_processes_resolve_their_split_votes() {
    let servers = Server::several::<5>();
    let urls = servers.each_ref().map(Server::url).join(",");
    let mut workers: Vec<_> = (0..20).map(|_| crowd(&urls, "a", 1, &["body=10", "ttl=60000", "wait=20000"])).collect();
    workers.iter_mut().for_each(|worker| worker.send_line("go"));
    let leases = leases(&mut workers, 1);
    assert_no_overlap(&leases);
    eventually("nothing is left", || servers.iter().all(|server| leftover_keys(server).is_empty()));
}
