//! A flag that a foreign event loop can watch: a descriptor that is readable while the flag is raised.
//!
//! It is an eventfd on Linux and a pipe on other Unix systems. On Windows, where event loops can poll only sockets, it is a loopback UDP
//! socket that is connected to itself.

pub(crate) use platform::ReadyFlag;

#[cfg(unix)]
mod platform {
    use rustix::fd::{AsRawFd, OwnedFd};
    use rustix::fs::{OFlags, fcntl_getfl};
    use std::io;

    pub(crate) struct ReadyFlag {
        read: OwnedFd,
        /// `None` if `read` is writable too.
        write: Option<OwnedFd>,
    }

    impl ReadyFlag {
        #[cfg(all(target_os = "linux", not(quorlock_portable)))]
        pub(crate) fn new() -> io::Result<ReadyFlag> {
            Ok(ReadyFlag { read: rustix::event::eventfd(0, rustix::event::EventfdFlags::CLOEXEC)?, write: None })
        }

        #[cfg(any(not(target_os = "linux"), quorlock_portable))]
        pub(crate) fn new() -> io::Result<ReadyFlag> {
            let (read, write) = io::pipe()?;
            Ok(ReadyFlag { read: read.into(), write: Some(write.into()) })
        }

        /// Creates a flag that can also be [lowered](Self::lower).
        pub(crate) fn reusable() -> io::Result<ReadyFlag> {
            let flag = ReadyFlag::new()?;
            rustix::io::ioctl_fionbio(&flag.read, true)?;
            Ok(flag)
        }

        pub(crate) fn descriptor(&self) -> i32 {
            self.read.as_raw_fd()
        }

        /// Returns whether an event loop has made the descriptor non-blocking, as libuv does.
        pub(crate) fn is_non_blocking(&self) -> bool {
            fcntl_getfl(&self.read).is_ok_and(|flags| flags.contains(OFlags::NONBLOCK))
        }

        pub(crate) fn raise(&self) {
            let _ = rustix::io::write(self.write.as_ref().unwrap_or(&self.read), &1u64.to_ne_bytes());
        }

        pub(crate) fn lower(&self) {
            let _ = rustix::io::read(&self.read, &mut [0; 64]);
        }
    }
}

#[cfg(windows)]
mod platform {
    use std::io;
    use std::net::{Ipv4Addr, UdpSocket};
    use std::os::windows::io::AsRawSocket;

    pub(crate) struct ReadyFlag(UdpSocket);

    impl ReadyFlag {
        pub(crate) fn new() -> io::Result<ReadyFlag> {
            let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?;
            // A connected socket discards the datagrams of all other senders.
            socket.connect(socket.local_addr()?)?;
            socket.set_nonblocking(true)?;
            Ok(ReadyFlag(socket))
        }

        /// Creates a flag that can also be [lowered](Self::lower).
        pub(crate) fn reusable() -> io::Result<ReadyFlag> {
            ReadyFlag::new()
        }

        /// Returns the socket. Only the lower 32 bits of a Windows handle are significant.
        pub(crate) fn descriptor(&self) -> i32 {
            self.0.as_raw_socket() as i32
        }

        /// Windows cannot report whether the program has changed a socket's mode.
        pub(crate) fn is_non_blocking(&self) -> bool {
            false
        }

        pub(crate) fn raise(&self) {
            let _ = self.0.send(&[1]);
        }

        /// A datagram that is still on its way raises the flag again, so call this after every spurious wakeup too.
        pub(crate) fn lower(&self) {
            while self.0.recv(&mut [0; 64]).is_ok() {}
        }
    }
}
