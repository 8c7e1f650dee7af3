//! Opens TCP connections, and races attempts that start at intervals (RFC 8305, "Happy Eyeballs").

use crate::error::backend::{BackendError, Reason};
use crate::runtime::sys;
use futures_util::StreamExt;
use futures_util::future::select_all;
use futures_util::stream::FuturesUnordered;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

/// The timeout for each address.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// How long an attempt runs alone before the next one starts too.
pub(crate) const ATTEMPT_DELAY: Duration = Duration::from_millis(250);
/// The same for attempts on one address that has been silent.
const EAGER_DELAY: Duration = Duration::from_millis(100);

/// Starts `attempts` at intervals, and returns the first success or else the last error. The other attempts are dropped.
pub(crate) async fn first_success<T, F: Future<Output = Result<T, BackendError>>>(
    mut attempts: impl ExactSizeIterator<Item = F>,
) -> Result<T, BackendError> {
    let mut in_flight = FuturesUnordered::new();
    let mut last_error = BackendError::not_sent("no address");
    loop {
        in_flight.extend(attempts.next());
        tokio::select! {
            result = in_flight.next() => match result {
                Some(Ok(connection)) => return Ok(connection),
                Some(Err(error)) => last_error = error,
                None => return Err(last_error),
            },
            () = sleep(ATTEMPT_DELAY), if attempts.len() > 0 => {}
        }
    }
}

pub(crate) async fn connect_to(address: SocketAddr) -> Result<TcpStream, BackendError> {
    let connect = async {
        let stream = sys::connect_tcp(address).await?;
        configure(&stream)?;
        Ok(stream)
    };
    match timeout(CONNECT_TIMEOUT, connect).await {
        Ok(result) => result.map_err(|error| connect_error(&error)),
        Err(_) => Err(timed_out(CONNECT_TIMEOUT).because(Reason::ConnectTimedOut)),
    }
}

/// Like [`connect_to`], but notices at once when a silent host returns. The system would repeat its request only after a second.
pub(crate) async fn connect_eagerly(address: SocketAddr) -> Result<TcpStream, BackendError> {
    let attempt = async |number: u32| {
        sleep(EAGER_DELAY * number).await;
        connect_to(address).await
    };
    let count = (CONNECT_TIMEOUT.as_millis() / EAGER_DELAY.as_millis()) as u32;
    select_all((0..count).map(|number| Box::pin(attempt(number)))).await.0
}

/// The error for a connection that was not ready within `limit`.
pub(crate) fn timed_out(limit: Duration) -> BackendError {
    BackendError::not_sent(format!("no connection within {} ms", limit.as_millis())).because(Reason::NotConnected)
}

/// Whether a connection attempt got no answer at all.
pub(crate) fn is_silent(error: &BackendError) -> bool {
    error.reason == Reason::ConnectTimedOut
}

/// Converts the I/O error of a connection attempt.
pub(crate) fn connect_error(error: &io::Error) -> BackendError {
    match error.kind() {
        // `NotFound` means that no server has created the Unix socket yet.
        io::ErrorKind::ConnectionRefused | io::ErrorKind::NotFound => {
            BackendError::not_sent("connection refused").because(Reason::ConnectionRefused)
        }
        io::ErrorKind::HostUnreachable | io::ErrorKind::NetworkUnreachable => {
            BackendError::not_sent(error.to_string()).because(Reason::NotConnected)
        }
        _ => BackendError::not_sent(error.to_string()),
    }
}

/// Whether a connection attempt failed because nothing listens at the address.
pub(crate) fn is_refused(error: &BackendError) -> bool {
    error.reason == Reason::ConnectionRefused
}

/// Disables Nagle's algorithm, and enables keepalive to detect a peer whose host is gone.
fn configure(stream: &TcpStream) -> io::Result<()> {
    let socket = socket2::SockRef::from(stream);
    socket.set_tcp_nodelay(true)?;
    let keepalive =
        socket2::TcpKeepalive::new().with_time(Duration::from_secs(5)).with_interval(Duration::from_secs(2));
    socket.set_tcp_keepalive(&keepalive)?;
    sys::set_tcp_user_timeout(&socket, Duration::from_secs(5))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::{TcpListener, TcpSocket};
    use tokio::time::Instant;

    async fn connect(addresses: &[SocketAddr]) -> Result<TcpStream, BackendError> {
        first_success(addresses.iter().map(|&address| connect_to(address))).await
    }

    /// Returns an address that ignores connection attempts until the second value is dropped.
    async fn silent() -> (SocketAddr, impl Sized) {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.2:0".parse().unwrap()).unwrap();
        let listener = socket.listen(0).unwrap();
        let address = listener.local_addr().unwrap();
        let mut backlog = Vec::new();
        // Connections that are not accepted fill the backlog, and then the kernel stops answering.
        while let Ok(stream) = timeout(Duration::from_millis(300), TcpStream::connect(address)).await {
            backlog.push(stream.unwrap());
        }
        (address, (listener, backlog))
    }

    #[test]
    fn only_the_kind_of_an_error_shows_that_nothing_listens() {
        assert!(is_refused(&connect_error(&io::ErrorKind::ConnectionRefused.into())));
        assert!(!is_refused(&connect_error(&io::Error::other("connection refused"))));
        assert!(!is_refused(&connect_error(&io::ErrorKind::HostUnreachable.into())));
        assert!(!is_silent(&timed_out(CONNECT_TIMEOUT)));
    }

    /// A single attempt would time out before the system repeats it.
    #[tokio::test]
    async fn an_eager_attempt_notices_when_a_silent_host_answers() {
        let (address, guard) = silent().await;
        assert!(is_silent(&connect_eagerly(address).await.unwrap_err()));
        let returns = async { (sleep(EAGER_DELAY / 2).await, drop(guard)) };
        let (result, _) = tokio::join!(connect_eagerly(address), returns);
        assert!(is_refused(&result.unwrap_err()));
    }

    #[tokio::test]
    async fn the_first_address_that_answers_wins() {
        let (silent, _guard) = silent().await;
        let refusing = TcpSocket::new_v4().unwrap();
        refusing.bind("127.0.0.3:0".parse().unwrap()).unwrap();
        let refusing = (refusing.local_addr().unwrap(), refusing).0;
        let listener = TcpListener::bind("127.0.0.4:0").await.unwrap();
        let good = listener.local_addr().unwrap();

        // Sequential attempts would take 4 s.
        let started = Instant::now();
        let stream = connect(&[silent, silent, refusing, silent, silent, good]).await.unwrap();
        assert_eq!(stream.peer_addr().unwrap(), good);
        assert!((4 * ATTEMPT_DELAY..3 * CONNECT_TIMEOUT).contains(&started.elapsed()), "{:?}", started.elapsed());
        // The first address, which the system prefers, is not skipped.
        assert_eq!(connect(&[good, silent]).await.unwrap().peer_addr().unwrap(), good);

        assert_eq!(connect(&[refusing]).await.unwrap_err().cause, "connection refused");
        let started = Instant::now();
        assert_eq!(connect(&[refusing, silent]).await.unwrap_err().cause, "no connection within 1000 ms");
        assert!(started.elapsed() >= CONNECT_TIMEOUT);
    }
}
