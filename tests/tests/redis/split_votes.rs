//! Busy means that somebody holds the lock. After a split vote, a try goes on until one of the contenders has won.

use quorlock::ErrorKind;
use quorlock::blocking::Client;
use quorlock_tests::{Server, ms, patient};
use std::sync::Barrier;

fn client(urls: [String; 3]) -> Client {
    let client = Client::with_options(urls, patient(ms(30_000))).unwrap();
    client.ping(ms(5000)).unwrap();
    client
}

#[test]
fn of_three_that_are_each_nearest_to_another_server_exactly_one_wins() {
    let servers = Server::several::<3>();
    let far = servers.each_ref().map(Server::proxy);
    far.iter().for_each(|proxy| proxy.delay(ms(10)));
    let clients =
        [0, 1, 2].map(|own| client([0, 1, 2].map(|i| if i == own { servers[i].url() } else { far[i].url() })));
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
fn a_split_that_lasts_is_not_reported_as_busy() {
    let servers = Server::several::<3>();
    let client = client(servers.each_ref().map(Server::url));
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
