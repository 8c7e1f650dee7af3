//! Which thread is woken when a server answers: the one that waits for the answer, if it can be.
//!
//! One listens at a time, for all sockets, and runs the tasks that their news wakes. That is the runtime's own thread, unless
//! - a thread blocks in a call: then that one, until its call ends;
//! - an event loop has begun a call lately: then that one, until it begins no more or another does.
//!
//! An event loop may be blocked, stopped or gone without a word. So the ticker looks at the sockets, too, and takes them from a loop that
//! lets news lie: for that an answer is late by one tick, twice at most.

use crate::runtime::Process;
use crate::runtime::sync::Locked;
use crate::runtime::sys::{Bell, Sockets};
use futures_util::future::OptionFuture;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

/// Ticks after its last call for which an event loop listens.
const TICKS: u32 = 20;

/// See the module.
pub(crate) struct Listener {
    pub sockets: Sockets,
    /// That of the runtime's own thread, where the system has bells.
    own: Option<Bell>,
    /// That of a thread that blocks. Always on, as nobody else waits for it.
    blocked: Option<Bell>,
    who: Mutex<Who>,
}

enum Who {
    Own,
    Blocked,
    Loop { ear: Arc<Ear>, ticks_left: u32 },
}

impl Who {
    fn is(&self, this: &Arc<Ear>) -> bool {
        matches!(self, Who::Loop { ear, .. } if Arc::ptr_eq(ear, this))
    }
}

/// What an event loop listens with.
pub(crate) struct Ear {
    pub bell: Bell,
    /// Whether it has heard its bell since the ticker last found news.
    pub attentive: AtomicBool,
}

impl Listener {
    pub(crate) fn new() -> io::Result<Listener> {
        let sockets = Sockets::new()?;
        let (own, blocked) = (sockets.bell()?, sockets.bell()?);
        own.iter().chain(&blocked).for_each(|bell| bell.switch(true));
        Ok(Listener { sockets, own, blocked, who: Mutex::new(Who::Own) })
    }

    /// The task by which the runtime's own thread listens.
    pub(crate) fn own(&self, process: &'static Process) -> io::Result<OptionFuture<impl Future<Output = ()> + use<>>> {
        let _context = process.handle().enter();
        self.own.as_ref().map(|bell| bell.watch(|| process.hear())).transpose().map(Into::into)
    }

    fn who(&self) -> MutexGuard<'_, Who> {
        self.who.locked()
    }

    fn pass(&self, now: &mut Who, next: Who) {
        for (who, on) in [(&*now, false), (&next, true)] {
            match who {
                Who::Own => self.own.iter().for_each(|bell| bell.switch(on)),
                Who::Blocked => {}
                Who::Loop { ear, .. } => ear.bell.switch(on),
            }
        }
        *now = next;
    }

    /// Lets this thread listen, by the bell that it gets, until it calls [`Listener::unblock`]; unless another that blocks does.
    pub(crate) fn block(&self) -> Option<&Bell> {
        let mut who = self.who();
        self.blocked.as_ref().filter(|_| !matches!(*who, Who::Blocked)).inspect(|_| self.pass(&mut who, Who::Blocked))
    }

    pub(crate) fn unblock(&self) {
        self.pass(&mut self.who(), Who::Own);
    }

    /// Lets an event loop listen, if it is known to turn; whether it does. Then the ticker must run.
    pub(crate) fn lend(&self, ear: &Arc<Ear>) -> bool {
        let (mut who, lent) = (self.who(), Who::Loop { ear: ear.clone(), ticks_left: TICKS });
        match *who {
            Who::Blocked => {}
            _ if who.is(ear) => *who = lent,
            _ if ear.attentive.load(Ordering::Relaxed) => self.pass(&mut who, lent),
            _ => ear.bell.ring(),
        }
        who.is(ear)
    }

    /// This event loop is gone.
    pub(crate) fn take_back(&self, ear: &Arc<Ear>) {
        let mut who = self.who();
        if who.is(ear) {
            self.pass(&mut who, Who::Own);
        }
    }

    /// Whether an event loop listens.
    pub(crate) fn is_lent(&self) -> bool {
        matches!(*self.who(), Who::Loop { .. })
    }

    /// What the ticker does before it takes any server for silent.
    pub(crate) fn tick(&self) {
        let news = self.sockets.hear();
        let mut who = self.who();
        if let Who::Loop { ear, ticks_left } = &mut *who {
            *ticks_left -= 1;
            if *ticks_left == 0 || (news && !ear.attentive.swap(false, Ordering::Relaxed)) {
                self.pass(&mut who, Who::Own);
            }
        }
    }
}
