//! Proxies and Redis-compatible servers whose replies differ from those of Redis. A real server stands behind a proxy
//! that rewrites its replies to what Kvrocks or Envoy would send.

use crate::support::client;
use quorlock::blocking::Client;
use quorlock::{ClientOptions, ErrorKind, Outcome};
use quorlock_tests::{Proxy, Server, eventually, ms, options_for_ttl};

/// How the reply to an uncontended acquire begins: with the first digits of its fence, which is the time.
fn granted() -> String {
    format!("\n:{:.2}", std::time::UNIX_EPOCH.elapsed().unwrap().as_micros().to_string())
}

/// Hands a lock to a waiter behind this proxy. The waiter cannot rely on messages, so it must not enter the queue.
fn assert_waiter_polls(server: &Server, proxy: &Proxy) {
    let (holder, waiter) = (client(server.url()), client(proxy.url()));
    let lease = holder.lock("a").acquire().unwrap();
    let mut monitor = server.monitor();
    std::thread::scope(|threads| {
        let waiting = threads.spawn(|| waiter.lock("a").wait(ms(30_000)).acquire().unwrap());
        // The fifth argument after the five keys is 2 when a client polls.
        eventually("the waiter polls", || {
            monitor.commands().iter().any(|seen| seen.args.get(12).is_some_and(|arg| arg == "2"))
        });
        assert!(!monitor.commands().iter().any(|seen| seen.args[0] == "ZADD"), "it has entered the queue");
        assert!(lease.release().unwrap());
        assert!(waiting.join().unwrap().release().unwrap());
    });
}

#[test]
fn a_server_that_sends_messages_as_arrays_is_polled() {
    let server = Server::start();
    let kvrocks = server.proxy();
    kvrocks.rewrite_replies(">3\r\n$7\r\nmessage", "*3\r\n$7\r\nmessage");
    assert_waiter_polls(&server, &kvrocks);
}

#[test]
fn a_proxy_that_delivers_no_messages_is_polled() {
    let server = Server::start();
    let proxy = server.proxy();
    proxy.rewrite_replies(">3\r\n$7\r\nmessage", ">3\r\n$7\r\nignored");
    assert_waiter_polls(&server, &proxy);
}

#[test]
fn a_malformed_reply_closes_the_connection_and_the_grant_is_undone() {
    let server = Server::start();
    let proxy = server.proxy();
    let client = client(proxy.url());
    client.lock("warm").wait(ms(10_000)).acquire().unwrap().release().unwrap();
    let connections = || server.info_number("stats", "total_connections_received");
    let before = connections();
    // After an extra reply, each later reply would be matched with the wrong request.
    proxy.rewrite_replies(&granted(), &format!("\n+secret\r{}", granted()));
    let error = client.lock("a").try_acquire().unwrap_err();
    assert_eq!((error.kind(), error.outcome()), (ErrorKind::Unavailable, Some(Outcome::Unknown)), "{error}");
    assert!(error.to_string().contains("unexpected reply") && !error.to_string().contains("secret"), "{error}");
    eventually("the grant is undone", || !server.exists("lock:{a}"));
    assert_ne!(connections(), before);
}

#[test]
fn after_a_proxy_error_the_outcome_is_unknown_and_the_grant_is_undone() {
    // Envoy, twemproxy, and one whose wording is not known.
    for error_reply in ["-upstream failure ", "-ERR Connection timed out ", "-ERR request failed "] {
        let server = Server::start();
        let proxy = server.proxy();
        let client = client(proxy.url());
        proxy.rewrite_replies(&granted(), &format!("\n{error_reply}"));
        let error = client.lock("a").try_acquire().unwrap_err();
        assert_eq!((error.kind(), error.outcome()), (ErrorKind::Unavailable, Some(Outcome::Unknown)), "{error}");
        assert!(server.exists("lock:{a}:fence"), "the server had granted it");
        eventually("the grant is undone", || !server.exists("lock:{a}"));

        server.cmd(&["SET", "stock", "100"]);
        proxy.rewrite_replies("*2\r\n:1\r\n$2\r\n99", error_reply);
        let error = client.atomic().decrement_if_at_least("stock", 1, 0).unwrap_err();
        assert_eq!((error.outcome(), server.get("stock").as_deref()), (Some(Outcome::Unknown), Some("99")), "{error}");
    }
}

#[test]
fn proxies_that_report_cluster_mode_form_a_quorum_and_no_cluster() {
    let servers = Server::several::<3>();
    let envoys = servers.each_ref().map(|server| server.proxy_without(&["HELLO", "SUBSCRIBE"]));
    envoys.iter().for_each(|envoy| envoy.rewrite_replies("_mode:standalone", "_mode:cluster   "));
    let urls = envoys.each_ref().map(Proxy::url);
    let quorum =
        Client::with_options(urls.clone(), ClientOptions { restart_guard: Some(false), ..options_for_ttl(ms(2000)) })
            .unwrap();
    assert!(quorum.lock("a").wait(ms(10_000)).acquire().unwrap().release().unwrap());
    assert!(client(&urls[0]).lock("b").wait(ms(10_000)).acquire().unwrap().release().unwrap());

    let one_url = format!("{},{}", urls[0], urls[1].trim_start_matches("redis://"));
    let error = client(&one_url).lock("c").wait(ms(10_000)).acquire().unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Refused, "{error}");
    assert!(error.to_string().contains("a quorum is a list of URLs"), "{error}");
}

#[test]
fn a_proxy_that_closes_the_connection_at_the_handshake_is_refused_with_the_reason() {
    let server = Server::start();
    let twemproxy = server.proxy();
    for command in ["HELLO", "CLIENT", "INFO"] {
        twemproxy.close_at(command, u32::MAX);
    }
    let error = client(twemproxy.url()).lock("a").wait(ms(20_000)).acquire().unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Refused, "{error}");
    assert!(error.to_string().contains("twemproxy"), "{error}");
}
