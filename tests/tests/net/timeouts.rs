//! Request timeouts: distant servers, servers that stall, and stalls of the client's own process.

use crate::support::{SOON, WORKER, assert_fastest_is_about, client_with_long_timeout, timed};
use quorlock::blocking::Client;
use quorlock::{ClientOptions, ErrorKind, Rate};
use quorlock_tests::{PipedProcess, Proxy, Server, eventually, ms};

use std::time::{Duration, Instant};

/// Runs `call` while the server is frozen for 200 ms.
fn during_a_stall<T>(server: &Server, call: impl FnOnce() -> T) -> T {
    server.freeze();
    std::thread::scope(|threads| {
        threads.spawn(|| {
            std::thread::sleep(ms(200));
            server.thaw();
        });
        call()
    })
}

fn rate() -> Rate {
    Rate { limit: 10, per: ms(1000), ..Rate::default() }
}

fn connected(server: &Server) -> Client {
    let client = Client::new(server.url()).unwrap();
    eventually("a call succeeds", || client.lock("warm").acquire().unwrap().release().is_ok());
    client
}

#[test]
fn the_first_attempt_succeeds_on_a_distant_server() {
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
fn a_long_server_timeout_allows_a_slow_first_connection() {
    let server = Server::start();
    let slow = server.proxy();
    slow.delay_logins(ms(1200));
    let lease = client_with_long_timeout(slow.url()).lock("a").try_acquire().unwrap().expect("it is free");
    assert!(lease.release().unwrap());
}

#[test]
fn renewal_and_handoff_work_on_a_distant_server() {
    let server = Server::start();
    let far = server.proxy();
    far.delay(ms(60));
    let client = Client::with_options(far.url(), ClientOptions { ttl: Some(ms(1500)), ..Default::default() }).unwrap();
    let lease = client.lock("a").acquire().unwrap();
    std::thread::scope(|threads| {
        let waiter = threads.spawn(|| client.lock("a").wait(ms(20_000)).acquire().unwrap());
        eventually("the waiter is queued", || quorlock_tests::queue_length(&server, "a") == 1);
        let began = Instant::now();
        eventually("the lease is older than its TTL", || began.elapsed() > ms(2000));
        assert!(lease.held() && lease.release().unwrap());
        assert!(waiter.join().unwrap().release().unwrap());
    });
}

#[test]
fn frozen_local_servers_time_out_after_the_default_timeout() {
    for (count, timeout) in [(1, 1000), (3, 50)] {
        let servers: Vec<_> = (0..count).map(|_| Server::start()).collect();
        let client = Client::new(servers.iter().map(Server::url).collect::<Vec<_>>()).unwrap();
        eventually("all servers are reachable", || {
            client.ping(ms(5000)).unwrap().iter().all(|server| server.answer.is_ok())
        });
        // No other call comes first, because a late reply to it would lengthen the timeout.
        servers.iter().for_each(Server::freeze);
        let (error, taken) = timed(|| client.lock("a").try_acquire().unwrap_err());
        assert_eq!(error.kind(), ErrorKind::Unavailable);
        assert!(error.to_string().contains(&format!("no answer within {timeout} ms")), "{error}");
        assert!(taken >= ms(timeout) && taken < ms(timeout) + SOON, "{taken:?}");
    }
}

#[test]
fn an_explicit_timeout_is_enforced_and_named() {
    let server = Server::start();
    let far = server.proxy();
    far.delay(ms(60));
    let options = ClientOptions { server_timeout: Some(ms(50)), ..Default::default() };
    let client = Client::with_options(far.url(), options).unwrap();
    let (error, taken) = timed(|| client.lock("a").try_acquire().unwrap_err());
    assert!(error.to_string().contains("server_timeout"), "{error}");
    assert!(taken >= ms(50) && taken < ms(50) + SOON, "{taken:?}");
}

#[test]
fn the_timeout_grows_with_the_round_trip_time() {
    let server = Server::start();
    let proxy = server.proxy();
    let client = Client::new(proxy.url()).unwrap();
    eventually("a call succeeds", || client.lock("a").acquire().unwrap().release().is_ok());
    proxy.delay(ms(60));
    let lease = client.lock("a").wait(ms(20_000)).acquire().unwrap();
    // The lock may be granted just before the round trip is measured again.
    eventually("the timeout has grown", || lease.confirm().is_ok());
    for _ in 0..3 {
        lease.confirm().unwrap();
    }
    assert!(lease.release().unwrap());
}

/// The distant server's timeout is longer than the new TTL.
#[test]
fn a_frozen_distant_server_does_not_delay_renewals() {
    let servers = Server::several::<3>();
    let far = servers[2].proxy();
    far.delay(ms(500));
    let client = Client::new([servers[0].url(), servers[1].url(), far.url()]).unwrap();
    eventually("all servers are reachable", || {
        client.ping(ms(5000)).unwrap().iter().all(|server| server.answer.is_ok())
    });
    let lease = client.lock("a").acquire().unwrap();
    servers[2].freeze();
    eventually("it is extended", || lease.extend(Some(ms(1500))).is_ok());
    assert_eq!(lease.wait_lost(Some(ms(2500))).unwrap(), None);
}

#[test]
fn a_short_server_stall_fails_no_call() {
    let server = Server::start();
    let client = connected(&server);
    let lease = during_a_stall(&server, || client.lock("a").try_acquire()).unwrap().expect("it is free");
    assert!(during_a_stall(&server, || lease.release()).unwrap());
    assert!(during_a_stall(&server, || client.rate_limit("api", rate()).unwrap().take(1)).unwrap().allowed);
    server.cmd(&["SET", "stock", "100"]);
    during_a_stall(&server, || client.atomic().decrement_if_at_least("stock", 1, 0)).unwrap();
    assert_eq!(server.get("stock").as_deref(), Some("99"));
}

#[test]
fn the_ttl_and_the_wait_bound_the_timeout() {
    let server = Server::start();
    // Each client makes one call, because it skips a server that has timed out.
    let clients = [(); 3].map(|()| [(); 3].map(|()| connected(&server)));
    // The shortest TTL that the default options allow.
    assert!(clients[0][0].lock("short").ttl(ms(100)).wait(ms(10_000)).acquire().is_ok());
    server.freeze();
    let calls: [fn(&Client) -> quorlock::Error; 3] = [
        |client| client.lock("a").ttl(ms(150)).try_acquire().unwrap_err(),
        |client| client.lock("a").wait(ms(150)).acquire().unwrap_err(),
        |client| client.rate_limit("api", rate()).unwrap().acquire(1, ms(150)).unwrap_err(),
    ];
    for (call, clients) in calls.iter().zip(&clients) {
        let measured = clients.each_ref().map(|client| {
            let (error, took) = timed(|| call(client));
            assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
            took
        });
        assert_fastest_is_about(ms(150), &measured);
    }
}

/// A worker that has sent an extend to a frozen server, and has then been frozen itself.
struct StalledCall {
    worker: PipedProcess,
    _proxy: Proxy,
    server: Server,
}

impl StalledCall {
    const TIMEOUT: Duration = ms(4000);

    fn start(server_has_script: bool) -> StalledCall {
        let server = Server::start();
        let (proxy, timeout) = (server.proxy(), format!("server_timeout={}", Self::TIMEOUT.as_millis()));
        let mut worker = PipedProcess::start(WORKER, &[&proxy.url(), "hold", "a", "ttl=600000", &timeout]);
        assert!(worker.read_line().unwrap().starts_with("acquired "));
        if server_has_script {
            worker.send_line("extend 600000");
            assert!(worker.read_line().unwrap().starts_with("extended "));
        }
        // No reply arrives in the few milliseconds that a request gets after its deadline.
        proxy.delay(ms(50));
        server.freeze();
        let before = proxy.requests();
        worker.send_line("extend 600000");
        eventually("the request is in flight", || proxy.requests() > before);
        worker.process.freeze();
        StalledCall { worker, _proxy: proxy, server }
    }

    fn resume_after_the_timeout(&self) {
        std::thread::sleep(Self::TIMEOUT + ms(200));
        self.worker.process.thaw();
    }

    fn assert_succeeds(mut self) {
        let line = self.worker.read_line().unwrap();
        assert!(line.starts_with("extended "), "{line}");
    }
}

#[test]
fn a_stall_of_the_client_does_not_count_against_a_server_that_has_replied() {
    let call = StalledCall::start(true);
    call.server.thaw();
    call.resume_after_the_timeout();
    call.assert_succeeds();
}

#[test]
fn a_stall_of_the_client_leaves_time_to_send_a_missing_script() {
    let call = StalledCall::start(false);
    call.server.thaw();
    call.resume_after_the_timeout();
    call.assert_succeeds();
}

#[test]
fn a_stall_of_the_client_does_not_shorten_the_timeout() {
    let call = StalledCall::start(true);
    let before = call.worker.process.sleeps();
    call.resume_after_the_timeout();
    // Its timer ticks every 5 ms while a request is in flight.
    eventually("the client has gone on waiting", || call.worker.process.sleeps() > before + 100);
    call.server.thaw();
    call.assert_succeeds();
}

/// As on a slow disk, scripts are slow and PING is not, so the round-trip time does not reveal the delay.
#[test]
fn the_default_timeout_of_a_quorum_grows_while_scripts_are_slow() {
    let servers = Server::several::<3>();
    let proxies = servers.each_ref().map(Server::proxy);
    proxies.iter().for_each(|proxy| proxy.delay_command("EVALSHA", ms(300)));
    let client = Client::new(proxies.each_ref().map(Proxy::url)).unwrap();
    assert!(client.lock("a").wait(ms(20_000)).acquire().unwrap().held());
}
