//! The levels of a reentrant lease. Each entry is one level, and the last level to exit releases the lock.

use crate::lease::holding::HeldLock;
use crate::lease::holding::loss_callback::{Callback, LossFn};
use crate::{backend::keys::Keys, error::LostReason, runtime::sync::Locked};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};
use tokio::sync::Notify;

/// One entry into a reentrant lock.
pub(crate) struct Level {
    /// The names that this entry asked for. An outer level may hold more.
    pub(super) names: Vec<String>,
    /// Whether this entry acquired the lock from the servers.
    pub outermost: bool,
    pub(super) callback: Callback,
    group: Arc<Group>,
    /// Changed only while the group's members are locked.
    exited: AtomicBool,
    /// The level exited while the lock was held and stayed held, so a later loss does not concern it.
    released: AtomicBool,
    on_release: Notify,
}

/// What all levels of one lease share.
struct Group {
    locks: Vec<Arc<HeldLock>>,
    members: Mutex<Members>,
    /// The names that a borrowed lease stands for, which may be only some of its locks' names. It is empty for any other lease.
    /// Other leases have acquired those locks, so no level of this one releases them.
    borrowed: Vec<(String, Keys)>,
    /// For each borrowed name, an open level of the lease that has acquired it.
    supports: Mutex<Vec<Arc<Level>>>,
}

#[derive(Default)]
struct Members {
    levels: Vec<Weak<Level>>,
    open: usize,
    abandoned: bool,
}

/// What the caller must do with the lock after a level has exited.
#[derive(PartialEq, Eq)]
pub(super) enum Exit {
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
    fn held_names(&self) -> Vec<(&str, &Keys)> {
        match &self.borrowed[..] {
            [] => self.locks.iter().flat_map(|lock| lock.names()).collect(),
            borrowed => borrowed.iter().map(|(name, keys)| (name.as_str(), keys)).collect(),
        }
    }

    fn add(self: &Arc<Self>, members: &mut Members, names: Vec<String>) -> Arc<Level> {
        let level = Arc::new(Level {
            names,
            outermost: members.open == 0 && self.borrowed.is_empty(),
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
    pub(super) fn first(locks: Vec<Arc<HeldLock>>) -> Arc<Level> {
        Level::of_new_group(Group {
            locks,
            members: Mutex::default(),
            borrowed: Vec::new(),
            supports: Mutex::default(),
        })
    }

    /// Creates the first level of a lease that has `borrowed` some names of `locks`. `supports` keep them held, in the same order.
    pub(super) fn borrowed(
        locks: Vec<Arc<HeldLock>>,
        borrowed: Vec<(String, Keys)>,
        supports: Vec<Arc<Level>>,
    ) -> Arc<Level> {
        Level::of_new_group(Group { locks, members: Mutex::default(), borrowed, supports: supports.into() })
    }

    fn of_new_group(group: Group) -> Arc<Level> {
        let names = group.held_names().into_iter().map(|(name, _)| name.to_owned()).collect();
        let group = Arc::new(group);
        group.add(&mut group.members.locked(), names)
    }

    pub(super) fn is_borrowed(&self) -> bool {
        !self.group.borrowed.is_empty()
    }

    /// Returns the name and the keys of each lock that the levels of this lease stand for together.
    pub(crate) fn held_names(&self) -> Vec<(&str, &Keys)> {
        self.group.held_names()
    }

    /// Adds a level to the lease that has acquired `name`, which is at `index` of the held names. So borrowed leases never form a chain.
    pub(super) fn lend(&self, index: usize, name: &str) -> Option<Arc<Level>> {
        let names = vec![name.to_owned()];
        if self.is_borrowed() { self.group.supports.locked().get(index)?.enter(names) } else { self.enter(names) }
    }

    /// Returns the supports of a borrowed lease once all of its levels have exited. The caller must exit them.
    pub(super) fn take_supports(&self) -> Vec<Arc<Level>> {
        let has_ended = self.is_borrowed() && self.group.members.locked().open == 0;
        if has_ended { std::mem::take(&mut *self.group.supports.locked()) } else { Vec::new() }
    }

    pub(super) fn was_abandoned(&self) -> bool {
        self.group.members.locked().abandoned
    }

    pub(crate) fn locks(&self) -> &[Arc<HeldLock>] {
        &self.group.locks
    }

    /// Adds a level, unless this one has exited.
    pub(crate) fn enter(&self, names: Vec<String>) -> Option<Arc<Level>> {
        let mut members = self.group.members.locked();
        self.is_open().then(|| self.group.add(&mut members, names))
    }

    pub(crate) fn is_open(&self) -> bool {
        !self.exited.load(Ordering::Acquire)
    }

    pub(super) fn is_released(&self) -> bool {
        self.released.load(Ordering::Acquire)
    }

    /// Returns how many levels rely on the locks. The lenders of a borrowed lease count as one.
    pub(super) fn open_levels(&self) -> usize {
        self.group.members.locked().open + usize::from(self.is_borrowed())
    }

    /// Leaves this level if no other one is open, so that nobody can enter any more. Returns whether it did.
    pub(super) fn exit_if_last(&self) -> bool {
        let mut members = self.group.members.locked();
        let is_last = members.open <= usize::from(self.is_open()) && !members.abandoned && !self.is_borrowed();
        if is_last {
            self.exited.store(true, Ordering::Release);
            members.open = 0;
        }
        is_last
    }

    /// Leaves this level. With `abandon`, the lock is left to expire after the last exit.
    pub(super) fn exit(&self, abandon: bool) -> Exit {
        let held = self.locks().iter().all(|lock| lock.held());
        let mut members = self.group.members.locked();
        if self.is_released() {
            return Exit::Repeated;
        }
        let was_open = !self.exited.swap(true, Ordering::AcqRel);
        members.open -= usize::from(was_open);
        members.abandoned |= abandon && was_open;
        let exit = match *members {
            _ if self.is_borrowed() => Exit::Inner,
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
    pub(super) async fn wait_released(&self) {
        loop {
            let notified = self.on_release.notified();
            if self.is_released() {
                return;
            }
            notified.await;
        }
    }

    /// Returns the loss callback for the lock itself, which runs the callback of every level.
    pub(super) fn broadcast(&self) -> LossFn {
        let group = Arc::downgrade(&self.group);
        Box::new(move |reason: LostReason| {
            let levels = group.upgrade().map(|group| group.members.locked().levels.clone()).unwrap_or_default();
            for level in levels.iter().rev().filter_map(Weak::upgrade).filter(|level| !level.is_released()) {
                level.callback.run(Some(reason));
            }
        })
    }
}
