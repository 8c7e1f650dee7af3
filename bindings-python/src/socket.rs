//! A connected socket pair for waking an event loop. Sockets are the only thing that a loop can watch on every system, including Windows.

#[cfg(unix)]
pub use std::os::unix::net::UnixStream as Socket;

#[cfg(unix)]
pub fn pair() -> std::io::Result<(Socket, Socket)> {
    Socket::pair()
}

/// Returns the socket's number, as Python's `fileno()` would.
#[cfg(unix)]
pub fn fileno(socket: &Socket) -> i64 {
    std::os::fd::AsRawFd::as_raw_fd(socket).into()
}

#[cfg(windows)]
pub use std::net::TcpStream as Socket;

#[cfg(windows)]
pub fn pair() -> std::io::Result<(Socket, Socket)> {
    let listener = std::net::TcpListener::bind("127.0.0.1:0")?;
    let one = Socket::connect(listener.local_addr()?)?;
    loop {
        // Any process may connect to the listener, so accept only our own socket.
        let (other, from) = listener.accept()?;
        if from == one.local_addr()? {
            // Nagle's algorithm would delay a wake-up until the previous one is acknowledged.
            one.set_nodelay(true)?;
            other.set_nodelay(true)?;
            return Ok((one, other));
        }
    }
}

/// Returns the socket's number, as Python's `fileno()` would.
#[cfg(windows)]
pub fn fileno(socket: &Socket) -> i64 {
    std::os::windows::io::AsRawSocket::as_raw_socket(socket) as i64
}
