//! The levels of a reentrant lease. Each entry is one level, and the last level to exit releases the lock.

use crate::error::LostReason;
use crate::lease::held_lock::HeldLock;
use crate::lease::loss_callback::{Callback, Function};
use crate::runtime::sync::Locked;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use tokio::sync::Notify;

/// One entry into a reentrant lock.
pub(crate) struct Level {
    /// The names that this entry asked for. An outer level may hold more.
    pub names: Vec<String>,
    /// Whether this entry acquired the lock from the servers.
    pub outermost: bool,
    pub callback: Callback,
    group: Arc<Group>,
    /// Changed only while the group's members are locked.
    exited: AtomicBool,
    /// The level exited while the lock was held and stayed held, so a later loss does not concern it.
    released: AtomicBool,
    on_release: Notify,
}

/// What all levels of one lease share.
struct Group {
    holds: Vec<Arc<HeldLock>>,
    members: Mutex<Members>,
}

#[derive(Default)]
struct Members {
    levels: Vec<Weak<Level>>,
    open: usize,
    abandoned: bool,
}

/// What the caller must do with the lock after a level has exited.
#[derive(PartialEq, Eq)]
pub(crate) enum Exit {
    /// Nothing, because other levels are still inside.
    Inner,
    /// Nothing, because this level had already been released.
    Repeated,
    /// Release it.
    Last,
    /// Let it expire. A level was garbage-collected without a release, so its work may still be running.
    LastAfterAbandon,
}

impl Group {
    fn members(&self) -> MutexGuard<'_, Members> {
        self.members.locked()
    }

    fn add(self: &Arc<Self>, members: &mut Members, names: Vec<String>) -> Arc<Level> {
        let level = Arc::new(Level {
            names,
            outermost: members.open == 0,
            callback: Callback::default(),
            group: self.clone(),
            exited: AtomicBool::new(false),
            released: AtomicBool::new(false),
            on_release: Notify::new(),
        });
        members.levels.retain(|level| level.strong_count() > 0);
        members.levels.push(Arc::downgrade(&level));
        members.open += 1;
        level
    }
}

impl Level {
    /// Creates the outermost level for locks that were just acquired.
    pub(crate) fn first(holds: Vec<Arc<HeldLock>>) -> Arc<Level> {
        let names = holds.iter().map(|hold| hold.name.clone()).collect();
        let group = Arc::new(Group { holds, members: Mutex::default() });
        group.add(&mut group.members(), names)
    }

    pub(crate) fn holds(&self) -> &[Arc<HeldLock>] {
        &self.group.holds
    }

    /// Adds a level, unless this one has exited.
    pub(crate) fn enter(&self, names: Vec<String>) -> Option<Arc<Level>> {
        let mut members = self.group.members();
        self.is_open().then(|| self.group.add(&mut members, names))
    }

    pub(crate) fn is_open(&self) -> bool {
        !self.exited.load(Ordering::Acquire)
    }

    pub(crate) fn is_released(&self) -> bool {
        self.released.load(Ordering::Acquire)
    }

    pub(crate) fn open_levels(&self) -> usize {
        self.group.members().open
    }

    /// Leaves this level. With `abandon`, the lock is left to expire after the last exit.
    pub(crate) fn exit(&self, abandon: bool) -> Exit {
        let held = self.holds().iter().all(|hold| hold.held());
        let mut members = self.group.members();
        if self.is_released() {
            return Exit::Repeated;
        }
        let was_open = !self.exited.swap(true, Ordering::AcqRel);
        members.open -= usize::from(was_open);
        members.abandoned |= abandon && was_open;
        let exit = match *members {
            Members { open: 0, abandoned: false, .. } => return Exit::Last,
            Members { open: 0, .. } => Exit::LastAfterAbandon,
            _ => Exit::Inner,
        };
        self.released.store(held, Ordering::Release);
        drop(members);
        self.on_release.notify_waiters();
        exit
    }

    /// Waits until [`Level::is_released`] is true.
    pub(crate) async fn wait_released(&self) {
        loop {
            let notified = self.on_release.notified();
            if self.is_released() {
                return;
            }
            notified.await;
        }
    }

    /// Returns the loss callback for the lock itself, which runs the callback of every level.
    pub(crate) fn broadcast(&self) -> Function {
        let group = Arc::downgrade(&self.group);
        Box::new(move |reason: LostReason| {
            let levels = group.upgrade().map(|group| group.members().levels.clone()).unwrap_or_default();
            for level in levels.iter().rev().filter_map(Weak::upgrade).filter(|level| !level.is_released()) {
                level.callback.run(Some(reason));
            }
        })
    }
}
