//! Request timeouts: distant servers, servers that stall, and stalls of the client's own process.

use crate::support::{WORKER, client_with_long_timeout};
use quorlock::Rate;
use quorlock::blocking::Client;
use quorlock_tests::{PipedProcess, Proxy, Server, eventually, ms};

use std::time::Duration;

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
        assert!(server.keys("lock:client:[0-9a-f]*").is_empty(), "closing waits for its answer, too");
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
