//! Linux: sockets that any thread can poll.
//!
//! All sockets are in one epoll set, whose descriptor is readable when any of them is ready. Each thread or event loop that may drive the
//! reactor has a [`Poller`]: another epoll set that contains the first, and enables or disables it with one system call.
#![allow(unsafe_code)]

use super::linux::process_identity;
use crate::runtime::sync::Locked;
use futures_util::task::AtomicWaker;
use rustix::event::epoll::{self, CreateFlags, EventData, EventFlags};
use rustix::event::{EventfdFlags, Timespec, eventfd};
use rustix::fd::{AsRawFd, OwnedFd};
use rustix::net::{RecvFlags, SendFlags, Shutdown};
use std::collections::BTreeMap;
use std::io;
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpStream, UnixStream};

/// The kernel limits the wake-up paths from one socket through nested epoll sets, to 50 if one event loop is nested in another.
const MAX_POLLERS: usize = 40;

/// The sockets of the process.
pub(crate) struct Sockets {
    /// Shared with every poller, so the reference count also counts the pollers.
    set: Arc<OwnedFd>,
    /// Keyed by file descriptor.
    readiness: Mutex<BTreeMap<u64, Arc<Readiness>>>,
}

#[derive(Default)]
struct Readiness {
    readable: AtomicBool,
    /// Whether the peer has closed the connection. Edge-triggered epoll reports that only once.
    closed: AtomicBool,
    reader: AtomicWaker,
    writer: AtomicWaker,
}

impl Sockets {
    pub(crate) fn new() -> io::Result<Sockets> {
        Ok(Sockets { set: Arc::new(epoll::create(CreateFlags::CLOEXEC)?), readiness: Mutex::default() })
    }

    /// Moves a connection from tokio's reactor into this set.
    pub(crate) fn tcp(&'static self, stream: TcpStream) -> io::Result<Socket> {
        self.add(stream.into_std()?.into())
    }

    pub(crate) fn unix(&'static self, stream: UnixStream) -> io::Result<Socket> {
        self.add(stream.into_std()?.into())
    }

    fn add(&'static self, fd: OwnedFd) -> io::Result<Socket> {
        let socket = Socket { fd, readiness: Arc::default(), sockets: self, opened_by: process_identity() };
        self.readiness.locked().insert(socket.key(), socket.readiness.clone());
        let events = EventFlags::IN | EventFlags::OUT | EventFlags::RDHUP | EventFlags::ET;
        epoll::add(&self.set, &socket.fd, EventData::new_u64(socket.key()), events)?;
        Ok(socket)
    }

    /// Wakes the tasks whose sockets are ready, and returns whether there were any. Does not block.
    pub(crate) fn dispatch_events(&self) -> bool {
        const BATCH_SIZE: usize = 64;
        // The lock is held throughout, so a thread that finds no events knows that no other thread is still dispatching some.
        let sockets = self.readiness.locked();
        let mut any = false;
        loop {
            let mut buffer = [MaybeUninit::uninit(); BATCH_SIZE];
            let Ok((events, _)) = epoll::wait(&self.set, &mut buffer, Some(&Timespec::default())) else { return any };
            for &epoll::Event { flags, data, .. } in &*events {
                if let Some(readiness) = sockets.get(&data.u64()) {
                    readiness.update(flags);
                    any = true;
                }
            }
            if events.len() < BATCH_SIZE {
                return any;
            }
        }
    }

    /// Returns a poller that does not watch the sockets yet, or `None` if there are too many pollers.
    pub(crate) fn new_poller(&self) -> io::Result<Option<Poller>> {
        if Arc::strong_count(&self.set) > MAX_POLLERS {
            return Ok(None);
        }
        let fd = Arc::new(epoll::create(CreateFlags::CLOEXEC)?);
        let notifier = eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?;
        epoll::add(&fd, &notifier, EventData::new_u64(0), EventFlags::IN)?;
        epoll::add(&fd, &self.set, EventData::new_u64(0), EventFlags::empty())?;
        Ok(Some(Poller { fd, sockets: self.set.clone(), notifier, notified: Mutex::new(false) }))
    }
}

impl Readiness {
    fn update(&self, events: EventFlags) {
        if events.intersects(EventFlags::RDHUP | EventFlags::HUP | EventFlags::ERR) {
            self.closed.store(true, Ordering::SeqCst);
        }
        if events != EventFlags::OUT {
            self.readable.store(true, Ordering::SeqCst);
            self.reader.wake();
        }
        self.writer.wake();
    }
}

/// A connection in the epoll set.
pub(crate) struct Socket {
    fd: OwnedFd,
    readiness: Arc<Readiness>,
    sockets: &'static Sockets,
    /// The identity of the process that opened the connection.
    opened_by: u64,
}

impl Socket {
    fn key(&self) -> u64 {
        self.fd.as_raw_fd() as u64
    }
}

fn pending_if_would_block<T>(result: rustix::io::Result<T>) -> Poll<io::Result<T>> {
    match result {
        Err(rustix::io::Errno::AGAIN) => Poll::Pending,
        result => Poll::Ready(result.map_err(Into::into)),
    }
}

impl AsyncRead for Socket {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Readiness { readable, closed, reader, .. } = &*self.readiness;
        reader.register(cx.waker());
        if !readable.swap(false, Ordering::SeqCst) && !closed.load(Ordering::SeqCst) {
            return Poll::Pending;
        }
        // SAFETY: the kernel only writes to the unfilled part.
        let read = rustix::net::recv(&self.fd, unsafe { buffer.unfilled_mut() }, RecvFlags::empty());
        pending_if_would_block(read.map(|((read, _), _)| read.len())).map_ok(|read| {
            // SAFETY: the kernel has initialized `read` bytes.
            unsafe { buffer.assume_init(read) };
            buffer.advance(read);
            readable.fetch_or(buffer.remaining() == 0, Ordering::SeqCst);
        })
    }
}

impl AsyncWrite for Socket {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        // This may run on a thread of a C program, which does not ignore SIGPIPE.
        let send = || pending_if_would_block(rustix::net::send(&self.fd, bytes, SendFlags::NOSIGNAL));
        let sent = send();
        if sent.is_ready() {
            return sent;
        }
        self.readiness.writer.register(cx.waker());
        send()
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        pending_if_would_block(rustix::net::shutdown(&self.fd, Shutdown::Write))
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        // A forked child shares the connection and the set with its parent, which still uses both.
        if self.opened_by != process_identity() {
            return;
        }
        // While a child has a copy, closing the descriptor would neither remove it from the set nor end the connection.
        let _ = epoll::delete(&self.sockets.set, &self.fd);
        // With `Shutdown::Both`, a late reply would reset the connection, and discard the releases that the kernel has yet to send.
        let _ = rustix::net::shutdown(&self.fd, Shutdown::Write);
        self.sockets.readiness.locked().remove(&self.key());
    }
}

/// A descriptor that is readable after [`Poller::notify`] and, while it watches the sockets, when one of them is ready.
pub(crate) struct Poller {
    fd: Arc<OwnedFd>,
    sockets: Arc<OwnedFd>,
    notifier: OwnedFd,
    notified: Mutex<bool>,
}

impl Poller {
    pub(crate) fn watch_sockets(&self, enabled: bool) {
        let events = if enabled { EventFlags::IN } else { EventFlags::empty() };
        // This allocates nothing, so it fails only if the program has closed all descriptors.
        let _ = epoll::modify(&self.fd, &self.sockets, EventData::new_u64(0), events);
    }

    /// Makes the descriptor readable until [`Poller::reset`].
    pub(crate) fn notify(&self) {
        let mut notified = self.notified.locked();
        if !std::mem::replace(&mut *notified, true) {
            let _ = rustix::io::write(&self.notifier, &1u64.to_ne_bytes());
        }
    }

    pub(crate) fn reset(&self) {
        let mut notified = self.notified.locked();
        if std::mem::take(&mut *notified) {
            let _ = rustix::io::read(&self.notifier, &mut [0; 8]);
        }
    }

    /// Blocks until the descriptor is readable. Returns false after a timeout or a signal.
    pub(crate) fn wait(&self, timeout: Duration) -> bool {
        let timeout = Timespec::try_from(timeout).ok();
        epoll::wait(&self.fd, &mut [MaybeUninit::uninit()], timeout.as_ref()).is_ok_and(|(ready, _)| !ready.is_empty())
    }

    /// Returns a task that calls `f` whenever the descriptor is readable. Panics if this thread's tokio runtime has no I/O driver.
    pub(crate) fn on_ready<F: Fn() + Send>(&self, f: F) -> io::Result<impl Future<Output = ()> + Send + use<F>> {
        let fd = super::readable(self.fd.clone())?;
        Ok(async move {
            while let Ok(mut ready) = fd.readable().await {
                ready.clear_ready();
                f();
            }
        })
    }

    pub(crate) fn raw_fd(&self) -> i32 {
        self.fd.as_raw_fd()
    }
}

impl Drop for Poller {
    fn drop(&mut self) {
        // As for a socket, a forked child may have a copy.
        let _ = epoll::delete(&self.fd, &self.sockets);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Read, Write};

    /// Returns a socket, a copy of its descriptor such as a forked child has, and the server's end.
    fn connect() -> (Socket, OwnedFd, std::net::TcpStream) {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let stream = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        stream.set_nonblocking(true).unwrap();
        let socket = Box::leak(Box::new(Sockets::new().unwrap())).add(stream.into()).unwrap();
        let (copy, server) = (socket.fd.try_clone().unwrap(), listener.accept().unwrap().0);
        server.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        (socket, copy, server)
    }

    #[test]
    fn a_drop_ends_the_connection_after_its_unsent_requests_although_a_copy_is_open() {
        let (socket, _copy, mut server) = connect();
        let sent: usize =
            std::iter::from_fn(|| rustix::net::send(&socket.fd, &[1; 4096], SendFlags::empty()).ok()).sum();
        drop(socket);
        server.write_all(b"a late reply").unwrap();
        assert_eq!(server.read_to_end(&mut Vec::new()).unwrap(), sent);
    }

    #[test]
    fn a_drop_in_another_process_leaves_the_connection_open_and_in_the_set() {
        let (mut socket, copy, mut server) = connect();
        let sockets = socket.sockets;
        assert!(sockets.dispatch_events(), "a new socket is writable");
        socket.opened_by += 1;
        drop(socket);
        assert_eq!(rustix::net::send(&copy, b"x", SendFlags::NOSIGNAL), Ok(1));
        server.write_all(b"reply").unwrap();
        let timeout = Timespec { tv_sec: 60, tv_nsec: 0 };
        assert_eq!(epoll::wait(&sockets.set, &mut [MaybeUninit::uninit()], Some(&timeout)).unwrap().0.len(), 1);
    }
}
