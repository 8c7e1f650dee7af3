//! A connection to the first of several addresses that answers (RFC 8305, "Happy Eyeballs").

use crate::error::backend::BackendError;
use crate::runtime::sys;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

/// Limit for each address.
const LIMIT: Duration = Duration::from_secs(1);
/// How long an address has for itself before the next is tried as well.
const HEAD_START: Duration = Duration::from_millis(250);
const REFUSED: &str = "connection refused";

/// Connects to one of these addresses, of which there is at least one.
pub(crate) async fn connect(addresses: &[SocketAddr]) -> Result<TcpStream, BackendError> {
    first_of(addresses.iter().map(|&address| connect_to(address))).await
}

/// What the first of these attempts gives that succeeds; or the last failure. What the others do is dropped.
pub(crate) async fn first_of<T, F: Future<Output = Result<T, BackendError>>>(
    mut rest: impl ExactSizeIterator<Item = F>,
) -> Result<T, BackendError> {
    let mut under_way = FuturesUnordered::new();
    let mut last = BackendError::not_sent("no address");
    loop {
        under_way.extend(rest.next());
        tokio::select! {
            made = under_way.next() => match made {
                Some(Ok(made)) => return Ok(made),
                Some(Err(failure)) => last = failure,
                None => return Err(last),
            },
            () = sleep(HEAD_START), if rest.len() > 0 => {}
        }
    }
}

async fn connect_to(address: SocketAddr) -> Result<TcpStream, BackendError> {
    let made = async {
        let stream = TcpStream::connect(address).await?;
        prepare(&stream)?;
        Ok(stream)
    };
    match timeout(LIMIT, made).await {
        Ok(made) => made.map_err(|error| unreached(&error)),
        Err(_) => Err(BackendError::not_sent(format!("no connection within {} ms", LIMIT.as_millis()))),
    }
}

/// Why there is no connection to a socket.
pub(crate) fn unreached(error: &io::Error) -> BackendError {
    BackendError::not_sent(match error.kind() {
        // Of a unix socket: nobody has made it yet.
        io::ErrorKind::ConnectionRefused | io::ErrorKind::NotFound => REFUSED.to_owned(),
        _ => error.to_string(),
    })
}

/// Whether a dial failed because nothing listens at the address.
pub(crate) fn is_refused(failure: &BackendError) -> bool {
    failure.cause == REFUSED
}

/// No delay for small writes; a peer whose host is gone is noticed.
fn prepare(stream: &TcpStream) -> io::Result<()> {
    let socket = socket2::SockRef::from(stream);
    socket.set_tcp_nodelay(true)?;
    let keepalive =
        socket2::TcpKeepalive::new().with_time(Duration::from_secs(5)).with_interval(Duration::from_secs(2));
    socket.set_tcp_keepalive(&keepalive)?;
    sys::limit_silence(&socket, Duration::from_secs(5))
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use tokio::net::{TcpListener, TcpSocket};
    use tokio::time::Instant;

    /// An address that says nothing to a client that connects, as long as the result lives.
    pub(crate) async fn silent() -> (SocketAddr, impl Sized) {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.2:0".parse().unwrap()).unwrap();
        let listener = socket.listen(0).unwrap();
        let address = listener.local_addr().unwrap();
        let mut waiting = Vec::new();
        // Whom nobody accepts stands in a queue, and once that is full the kernel answers no more.
        while let Ok(made) = timeout(Duration::from_millis(300), TcpStream::connect(address)).await {
            waiting.push(made.unwrap());
        }
        (address, (listener, waiting))
    }

    #[tokio::test]
    async fn the_first_address_that_answers_wins() {
        let (silent, _kept) = silent().await;
        let refusing = TcpSocket::new_v4().unwrap();
        refusing.bind("127.0.0.3:0".parse().unwrap()).unwrap();
        let refusing = (refusing.local_addr().unwrap(), refusing).0;
        let listener = TcpListener::bind("127.0.0.4:0").await.unwrap();
        let good = listener.local_addr().unwrap();

        // One after the other would take 4 s.
        let began = Instant::now();
        let stream = connect(&[silent, silent, refusing, silent, silent, good]).await.unwrap();
        assert_eq!(stream.peer_addr().unwrap(), good);
        assert!(began.elapsed() >= 4 * HEAD_START && began.elapsed() < 3 * LIMIT, "{:?}", began.elapsed());
        // The one that the system prefers is not passed over.
        assert_eq!(connect(&[good, silent]).await.unwrap().peer_addr().unwrap(), good);

        assert_eq!(connect(&[refusing]).await.unwrap_err().cause, "connection refused");
        let began = Instant::now();
        assert_eq!(connect(&[refusing, silent]).await.unwrap_err().cause, "no connection within 1000 ms");
        assert!(began.elapsed() >= LIMIT);
    }
}
