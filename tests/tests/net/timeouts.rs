//! Servers that are far away, near ones that hang, and what either costs with the default options.

use quorlock::blocking::Client;
use quorlock::{ClientOptions, ErrorKind};
use quorlock_tests::{Server, eventually, ms};
use std::time::{Duration, Instant};

fn timed<T>(work: impl FnOnce() -> T) -> (T, Duration) {
    let begin = Instant::now();
    let result = work();
    (result, begin.elapsed())
}

#[test]
fn the_first_try_gets_a_lock_across_a_continent() {
    let server = Server::start();
    for each_way in [100, 30, 20] {
        let far = server.proxy();
        far.delay(ms(each_way));
        let client = Client::new(far.url()).unwrap();
        for name in ["first", "second"] {
            let lease = client.lock(name).try_acquire().unwrap().expect("it is free");
            lease.confirm().unwrap();
            lease.extend(None).unwrap();
            assert!(lease.release().unwrap(), "{each_way} ms each way");
        }
        assert!(client.ping(ms(1000)).unwrap()[0].answer.is_ok());
        client.close(Duration::ZERO).unwrap();
        assert!(server.keys("lock:client:*").is_empty(), "closing waits for its answer, too");
    }
}

#[test]
fn a_lease_on_a_far_server_is_renewed_and_a_waiter_gets_it() {
    let server = Server::start();
    let far = server.proxy();
    far.delay(ms(60));
    let client = Client::with_options(far.url(), ClientOptions { ttl: Some(ms(1500)), ..Default::default() }).unwrap();
    let lease = client.lock("a").acquire().unwrap();
    std::thread::scope(|threads| {
        let waiter = threads.spawn(|| client.lock("a").wait(ms(20_000)).acquire().unwrap());
        eventually("the waiter stands in the queue", || quorlock_tests::waiting(&server, "a") == 1);
        let began = Instant::now();
        eventually("it was renewed past its first end", || began.elapsed() > ms(2000));
        assert!(lease.held() && lease.release().unwrap());
        assert!(waiter.join().unwrap().release().unwrap());
    });
}

#[test]
fn near_servers_that_hang_cost_what_the_default_says() {
    for (count, timeout) in [(1, 1000), (3, 50)] {
        let servers: Vec<_> = (0..count).map(|_| Server::start()).collect();
        let client = Client::new(servers.iter().map(Server::url).collect::<Vec<_>>()).unwrap();
        eventually("all are reached", || client.ping(ms(5000)).unwrap().iter().all(|server| server.answer.is_ok()));
        eventually("it is answered in time", || client.lock("a").acquire().unwrap().release().is_ok());
        servers.iter().for_each(Server::freeze);
        let (error, taken) = timed(|| client.lock("a").try_acquire().unwrap_err());
        assert_eq!(error.kind(), ErrorKind::Unavailable);
        assert!(error.to_string().contains(&format!("no answer within {timeout} ms")), "{error}");
        assert!(taken >= ms(timeout) && taken < ms(timeout + 250), "{taken:?}");
    }
}

#[test]
fn a_limit_that_was_set_is_kept_and_named() {
    let server = Server::start();
    let far = server.proxy();
    far.delay(ms(60));
    let options = ClientOptions { server_timeout: Some(ms(50)), ..Default::default() };
    let client = Client::with_options(far.url(), options).unwrap();
    let (error, taken) = timed(|| client.lock("a").try_acquire().unwrap_err());
    assert!(error.to_string().contains("server_timeout"), "{error}");
    assert!(taken >= ms(50) && taken < ms(50 + 250), "{taken:?}");
}

#[test]
fn a_server_that_moves_away_is_given_more_time() {
    let server = Server::start();
    let proxy = server.proxy();
    let client = Client::new(proxy.url()).unwrap();
    eventually("it is answered in time", || client.lock("a").acquire().unwrap().release().is_ok());
    proxy.delay(ms(60));
    let lease = client.lock("a").wait(ms(20_000)).acquire().unwrap();
    // The lock may come a moment before the new measure.
    eventually("it has more time", || lease.confirm().is_ok());
    for _ in 0..3 {
        lease.confirm().unwrap();
    }
    assert!(lease.release().unwrap());
}

/// Its limit is longer than the new TTL.
#[test]
fn one_far_server_that_is_silent_at_an_extension_holds_up_no_renewal() {
    let servers = Server::several::<3>();
    let far = servers[2].proxy();
    far.delay(ms(500));
    let client = Client::new([servers[0].url(), servers[1].url(), far.url()]).unwrap();
    eventually("all are reached", || client.ping(ms(5000)).unwrap().iter().all(|server| server.answer.is_ok()));
    let lease = client.lock("a").acquire().unwrap();
    servers[2].freeze();
    eventually("it is extended", || lease.extend(Some(ms(1500))).is_ok());
    assert_eq!(lease.wait_lost(Some(ms(2500))).unwrap(), None);
}
