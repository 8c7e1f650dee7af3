//! Linux: sockets that any thread may listen to.
//!
//! All of them are in one epoll set, which is itself a descriptor that can be read when one of them can. Whoever may listen has a [`Bell`], another
//! such set with the first one in it: there it is switched on or off by one system call.
#![allow(unsafe_code)]

use super::Slept;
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
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpStream, UnixStream};

/// The kernel limits the ways by which one socket wakes sets in sets, to 50 where an event loop is inside of another.
const MOST_BELLS: usize = 40;

/// The sockets of the process.
pub(crate) struct Sockets {
    /// Each bell has it, too.
    set: Arc<OwnedFd>,
    /// By descriptor.
    all: Mutex<BTreeMap<u64, Arc<Readiness>>>,
}

#[derive(Default)]
struct Readiness {
    readable: AtomicBool,
    /// The peer has closed it, which is told only once.
    ended: AtomicBool,
    reader: AtomicWaker,
    writer: AtomicWaker,
}

impl Sockets {
    pub(crate) fn new() -> io::Result<Sockets> {
        Ok(Sockets { set: Arc::new(epoll::create(CreateFlags::CLOEXEC)?), all: Mutex::default() })
    }

    fn all(&self) -> MutexGuard<'_, BTreeMap<u64, Arc<Readiness>>> {
        self.all.locked()
    }

    /// Makes a connection one of them.
    pub(crate) fn tcp(&'static self, stream: TcpStream) -> io::Result<Socket> {
        self.add(stream.into_std()?.into())
    }

    /// As [`Sockets::tcp`].
    pub(crate) fn unix(&'static self, stream: UnixStream) -> io::Result<Socket> {
        self.add(stream.into_std()?.into())
    }

    fn add(&'static self, fd: OwnedFd) -> io::Result<Socket> {
        let socket = Socket { fd, readiness: Arc::default(), sockets: self };
        self.all().insert(socket.key(), socket.readiness.clone());
        let events = EventFlags::IN | EventFlags::OUT | EventFlags::RDHUP | EventFlags::ET;
        epoll::add(&self.set, &socket.fd, EventData::new_u64(socket.key()), events)?;
        Ok(socket)
    }

    /// Wakes the tasks whose sockets have news; whether there was one. Does not wait.
    pub(crate) fn hear(&self) -> bool {
        const AT_ONCE: usize = 64;
        // Held to the end: who finds no news knows that no other thread is still on its way with some.
        let all = self.all();
        let mut any = false;
        loop {
            let mut room = [MaybeUninit::uninit(); AT_ONCE];
            let Ok((events, _)) = epoll::wait(&self.set, &mut room, Some(&Timespec::default())) else { return any };
            for &epoll::Event { flags, data, .. } in &*events {
                if let Some(readiness) = all.get(&data.u64()) {
                    readiness.tell(flags);
                    any = true;
                }
            }
            if events.len() < AT_ONCE {
                return any;
            }
        }
    }

    /// A bell that is switched off; `None` if there are too many.
    pub(crate) fn bell(&self) -> io::Result<Option<Bell>> {
        if Arc::strong_count(&self.set) > MOST_BELLS {
            return Ok(None);
        }
        let fd = Arc::new(epoll::create(CreateFlags::CLOEXEC)?);
        let cord = eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?;
        epoll::add(&fd, &cord, EventData::new_u64(0), EventFlags::IN)?;
        epoll::add(&fd, &self.set, EventData::new_u64(0), EventFlags::empty())?;
        Ok(Some(Bell { fd, sockets: self.set.clone(), cord, rung: Mutex::new(false) }))
    }
}

impl Readiness {
    fn tell(&self, news: EventFlags) {
        if news.intersects(EventFlags::RDHUP | EventFlags::HUP | EventFlags::ERR) {
            self.ended.store(true, Ordering::SeqCst);
        }
        if news != EventFlags::OUT {
            self.readable.store(true, Ordering::SeqCst);
            self.reader.wake();
        }
        self.writer.wake();
    }
}

/// A connection.
pub(crate) struct Socket {
    fd: OwnedFd,
    readiness: Arc<Readiness>,
    sockets: &'static Sockets,
}

impl Socket {
    fn key(&self) -> u64 {
        self.fd.as_raw_fd() as u64
    }
}

fn unless_blocked<T>(done: rustix::io::Result<T>) -> Poll<io::Result<T>> {
    match done {
        Err(rustix::io::Errno::AGAIN) => Poll::Pending,
        done => Poll::Ready(done.map_err(Into::into)),
    }
}

impl AsyncRead for Socket {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Readiness { readable, ended, reader, .. } = &*self.readiness;
        reader.register(cx.waker());
        if !readable.swap(false, Ordering::SeqCst) && !ended.load(Ordering::SeqCst) {
            return Poll::Pending;
        }
        // SAFETY: the kernel only writes there.
        let read = rustix::net::recv(&self.fd, unsafe { buffer.unfilled_mut() }, RecvFlags::empty());
        unless_blocked(read.map(|((read, _), _)| read.len())).map_ok(|read| {
            // SAFETY: it has written so much.
            unsafe { buffer.assume_init(read) };
            buffer.advance(read);
            readable.fetch_or(buffer.remaining() == 0, Ordering::SeqCst);
        })
    }
}

impl AsyncWrite for Socket {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        // The threads of a program in C do not ignore SIGPIPE.
        let send = || unless_blocked(rustix::net::send(&self.fd, bytes, SendFlags::NOSIGNAL));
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
        unless_blocked(rustix::net::shutdown(&self.fd, Shutdown::Write))
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        // Closing would not do it while a forked child has a copy.
        let _ = epoll::delete(&self.sockets.set, &self.fd);
        self.sockets.all().remove(&self.key());
    }
}

/// A descriptor that can be read when it was rung; and, while it is switched on, when a socket has news.
pub(crate) struct Bell {
    fd: Arc<OwnedFd>,
    sockets: Arc<OwnedFd>,
    cord: OwnedFd,
    rung: Mutex<bool>,
}

impl Bell {
    pub(crate) fn switch(&self, on: bool) {
        let events = if on { EventFlags::IN } else { EventFlags::empty() };
        // It needs no memory, so it fails only when the program has closed all descriptors.
        let _ = epoll::modify(&self.fd, &self.sockets, EventData::new_u64(0), events);
    }

    /// It rings until it is [hushed](Bell::hush).
    pub(crate) fn ring(&self) {
        let mut rung = self.rung.locked();
        if !std::mem::replace(&mut *rung, true) {
            let _ = rustix::io::write(&self.cord, &1u64.to_ne_bytes());
        }
    }

    pub(crate) fn hush(&self) {
        let mut rung = self.rung.locked();
        if std::mem::take(&mut *rung) {
            let _ = rustix::io::read(&self.cord, &mut [0; 8]);
        }
    }

    /// Blocks this thread until it rings.
    pub(crate) fn sleep(&self, limit: Duration) -> Slept {
        let limit = Timespec::try_from(limit).ok();
        match epoll::wait(&self.fd, &mut [MaybeUninit::uninit()], limit.as_ref()) {
            Ok(([], _)) => Slept::Limit,
            Ok(_) => Slept::Woken,
            Err(_) => Slept::Signal,
        }
    }

    /// What calls `hear` whenever it rings, as a task of the tokio runtime of this thread.
    ///
    /// # Panics
    /// If that runtime does no I/O.
    pub(crate) fn watch<F: Fn() + Send>(&self, hear: F) -> io::Result<impl Future<Output = ()> + Send + use<F>> {
        let fd = super::readable(self.fd.clone())?;
        Ok(async move {
            while let Ok(mut ready) = fd.readable().await {
                ready.clear_ready();
                hear();
            }
        })
    }

    /// What an event loop knows it by.
    pub(crate) fn number(&self) -> i32 {
        self.fd.as_raw_fd()
    }
}

impl Drop for Bell {
    fn drop(&mut self) {
        // As for a socket.
        let _ = epoll::delete(&self.fd, &self.sockets);
    }
}
