use super::super::connector::HANDSHAKE_TIMEOUT;
use super::super::peer::TURN;
use super::super::test_servers::{TestServer, connector_for, once_resolved};
use super::*;
use crate::runtime::sync::Locked;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

const PASSWORD: &str = "secret";
const PROTECTED: [&str; 2] = ["--requirepass", PASSWORD];
/// A round trip that is longer than the delay between two addresses, and shorter than a turn.
const DISTANT: Duration = Duration::from_millis(600);

/// Returns a connector whose host name has these addresses.
fn name(password: Option<&str>, addresses: &[SocketAddr]) -> Connector {
    static NAMES: Mutex<Vec<Vec<SocketAddr>>> = Mutex::new(Vec::new());
    let mut names = NAMES.locked();
    names.push(addresses.to_vec());
    let login = password.map(|password| format!(":{password}@")).unwrap_or_default();
    // The port selects the answer.
    connector_for(&format!("redis://{login}server:{}", names.len()), |_, port| {
        Ok(NAMES.locked()[usize::from(port) - 1].clone())
    })
}

/// Returns an address at which only the kernel accepts connections, as for a stopped process, until the second value is dropped.
fn frozen() -> (SocketAddr, std::net::TcpListener) {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    (listener.local_addr().unwrap(), listener)
}

/// Counts the requests with a password that pass its proxies.
#[derive(Clone, Default)]
struct Logins(Arc<AtomicUsize>);

impl Logins {
    fn count(&self) -> usize {
        self.0.load(Ordering::SeqCst)
    }

    /// Returns another address for `server`, at which each request takes `delay` longer.
    async fn proxy(&self, server: &TestServer, delay: Duration) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, server, logins) = (listener.local_addr().unwrap(), server.address, self.0.clone());
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let (mut from_client, mut to_client) = client.into_split();
                let (mut from_server, mut to_server) = TcpStream::connect(server).await.unwrap().into_split();
                tokio::spawn(async move { tokio::io::copy(&mut from_server, &mut to_client).await });
                let logins = logins.clone();
                tokio::spawn(async move {
                    let mut bytes = vec![0; 1 << 12];
                    while let Ok(length @ 1..) = from_client.read(&mut bytes).await {
                        let has_password = bytes[..length].windows(4).any(|word| word == b"AUTH");
                        logins.fetch_add(usize::from(has_password), Ordering::SeqCst);
                        sleep(delay).await;
                        to_server.write_all(&bytes[..length]).await?;
                    }
                    std::io::Result::Ok(())
                });
            }
        });
        address
    }

    async fn proxies(&self, count: usize, server: &TestServer, delay: Duration) -> Vec<SocketAddr> {
        futures_util::future::join_all((0..count).map(|_| self.proxy(server, delay))).await
    }
}

/// Returns the address that a dial has chosen.
async fn dial(connector: &Connector) -> Result<SocketAddr, BackendError> {
    once_resolved(async || match connector.connect_to_primary().await {
        Err(error) if error.cause.contains("without an answer") => Err(error),
        result => Ok(result.map(|_| connector.resolver.last_good().unwrap())),
    })
    .await
}

async fn dial_sentinel(connector: &Connector) -> SocketAddr {
    drop(once_resolved(async || connector.connect_sentinel(false).await).await);
    connector.resolver.last_good().unwrap()
}

#[tokio::test]
async fn a_frozen_address_is_passed_over_before_its_handshake_times_out() {
    for (password, args) in [(None, &[][..]), (Some(PASSWORD), &PROTECTED[..])] {
        let (first, replica, primary) = (frozen(), TestServer::replica(args), TestServer::start(args));
        let started = Instant::now();
        let addresses = [first.0, replica.address, primary.address];
        assert_eq!(dial(&name(password, &addresses)).await.unwrap(), primary.address);
        assert!((TURN..HANDSHAKE_TIMEOUT).contains(&started.elapsed()));
        let started = Instant::now();
        assert_eq!(dial_sentinel(&name(password, &addresses)).await, replica.address);
        assert!(started.elapsed() < HANDSHAKE_TIMEOUT);
    }
}

#[tokio::test]
async fn a_near_replica_does_not_overtake_a_distant_primary() {
    let (protected, without_info) = (&PROTECTED[..], &["--rename-command", "INFO", ""][..]);
    // The last replica refuses a client that has no password.
    for (on_primary, on_replica) in [(&[][..], &[][..]), (without_info, without_info), (&[], protected)] {
        let (primary, replica) = (TestServer::start(on_primary), TestServer::replica(on_replica));
        let distant = Logins::default().proxy(&primary, DISTANT).await;
        assert_eq!(dial(&name(None, &[distant, replica.address])).await.unwrap(), distant, "{on_replica:?}");
    }
}

#[tokio::test]
async fn a_near_sentinel_that_was_passed_over_does_not_overtake_a_distant_one() {
    let server = TestServer::start(&[]);
    let distant = Logins::default().proxy(&server, DISTANT).await;
    let connector = name(None, &[server.address, distant]);
    assert_eq!(dial_sentinel(&connector).await, server.address);
    connector.prefer_other_addresses();
    assert_eq!(dial_sentinel(&connector).await, distant);
}

#[tokio::test]
async fn distant_addresses_get_one_login_whether_or_not_it_is_refused() {
    let server = TestServer::start(&PROTECTED);
    for password in [PASSWORD, "wrong"] {
        for round_trip in [Duration::ZERO, DISTANT] {
            let logins = Logins::default();
            let addresses = logins.proxies(8, &server, round_trip).await;
            let result = dial(&name(Some(password), &addresses)).await.map_err(|error| error.permanent);
            assert_eq!((result, logins.count()), (if password == PASSWORD { Ok(addresses[0]) } else { Err(true) }, 1));
        }
    }
}

#[tokio::test]
async fn a_near_primary_neither_overtakes_a_slow_one_nor_gets_a_login() {
    let server = TestServer::start(&PROTECTED);
    for password in [PASSWORD, "wrong"] {
        let logins = Logins::default();
        let addresses = [logins.proxy(&server, DISTANT).await, logins.proxy(&server, Duration::ZERO).await];
        let result = dial(&name(Some(password), &addresses)).await.map_err(|error| error.permanent);
        assert_eq!((result, logins.count()), (if password == PASSWORD { Ok(addresses[0]) } else { Err(true) }, 1));
    }
}

#[tokio::test]
async fn behind_a_frozen_address_a_refused_password_goes_to_no_further_one() {
    let (first, server, logins) = (frozen(), TestServer::start(&PROTECTED), Logins::default());
    let addresses = [vec![first.0], logins.proxies(7, &server, Duration::ZERO).await].concat();
    let error = dial(&name(Some("wrong"), &addresses)).await.unwrap_err();
    assert_eq!((error.permanent, logins.count()), (true, 1), "{error:?}");
}

/// Returns an address that closes each connection after sending `reply`.
async fn closing(reply: &'static str) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            drop((client.read(&mut [0; 1 << 12]).await, client.write_all(reply.as_bytes()).await));
        }
    });
    address
}

#[tokio::test]
async fn addresses_that_are_full_or_close_the_connection_are_passed_over() {
    for (password, args) in [(None, &[][..]), (Some(PASSWORD), &PROTECTED[..])] {
        let (replica, primary) = (TestServer::replica(args), TestServer::start(args));
        let sick = [closing("-ERR max number of clients reached\r\n").await, closing("").await];
        for first in [&sick[..1], &sick[1..], &sick, &[sick[0], replica.address, sick[1]]] {
            let addresses = [first, &[primary.address]].concat();
            assert_eq!(dial(&name(password, &addresses)).await.unwrap(), primary.address, "{addresses:?}");
        }
        assert_eq!(dial_sentinel(&name(password, &[sick[0], sick[1], primary.address])).await, primary.address);
        assert!(!dial(&name(password, &sick)).await.unwrap_err().permanent);
        let error = dial(&name(password, &sick[1..])).await.unwrap_err();
        assert_eq!((&*error.cause, error.permanent), ("the server closed the connection", false));
    }
}
