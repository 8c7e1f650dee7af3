//! A name with `exact_keys` and the same name without are two locks, which do not notice each other.

use quorlock::ClientOptions;
use quorlock::blocking::Client;
use quorlock_tests::{Server, eventually, left, ms, patient};

fn client(servers: &[Server], exact_keys: bool) -> Client {
    let options = ClientOptions { exact_keys: Some(exact_keys), ..patient(ms(30_000)) };
    Client::with_options(servers.iter().map(Server::url).collect::<Vec<_>>(), options).unwrap()
}

#[test]
fn neither_lock_disturbs_the_holder_or_the_waiters_of_the_other() {
    let servers = Server::several::<3>();
    let pairs = [((false, "a"), (true, "a")), ((true, "b"), (false, "b")), ((true, "c"), (true, "{c}"))];
    for servers in [&servers[..1], &servers[..]] {
        for ((exact, name), (other_exact, other_name)) in pairs {
            let (ours, theirs) = (client(servers, exact), client(servers, other_exact));
            let holder = ours.lock(name).label("ours").acquire().unwrap();
            let lock = ours.lock(name).wait(ms(20_000));
            let waiter = std::thread::spawn(move || lock.acquire().unwrap());
            eventually("it waits", || ours.inspect(name).unwrap().waiters == 1);
            let other = theirs.lock(other_name).label("theirs").try_acquire().unwrap().expect("it is another lock");
            eventually("it still waits", || ours.inspect(name).unwrap().waiters == 1);
            assert_eq!(theirs.inspect(other_name).unwrap().waiters, 0);
            holder.extend(None).unwrap();
            other.extend(None).unwrap();
            assert!(other.release().unwrap());
            let seen = ours.inspect(name).unwrap();
            assert_eq!((seen.fence, seen.holder.unwrap().label.as_deref()), (Some(holder.fence()), Some("ours")));
            assert!(!waiter.is_finished());
            assert!(holder.release().unwrap());
            let next = waiter.join().unwrap();
            assert!(next.fence() > holder.fence() && next.release().unwrap());
            eventually("nothing is left", || servers.iter().all(|server| left(server).is_empty()));
        }
    }
}

#[test]
fn a_waiter_of_an_earlier_version_keeps_its_turn_after_the_twin_was_held() {
    let servers = Server::several::<1>();
    let (exact, server) = (client(&servers, true), &servers[0]);
    let holder = exact.lock("a").acquire().unwrap();
    let twin = client(&servers, false).lock("a").acquire().unwrap();
    let lock = exact.lock("a").wait(ms(20_000));
    let waiter = std::thread::spawn(move || lock.acquire().unwrap());
    eventually("it waits in its own queue", || server.exists("lock:{a}:fence:queue"));
    assert!(twin.release().unwrap());
    // An earlier version queues here. The channel is that of a client that listens.
    let earlier = format!("{}.{:040x}", &server.get("a").unwrap()[..32], 1);
    server.cmd(&["ZADD", "lock:{a}:queue", "2", &earlier]);
    let mut monitor = server.monitor();
    assert!(holder.release().unwrap());
    assert!(waiter.join().unwrap().held());
    let granted = |seen: &&quorlock_tests::Seen| seen.args[0] == "SET" && seen.args[1] == "a";
    assert_eq!(monitor.seen().iter().find(granted).unwrap().args[2], earlier);
}
