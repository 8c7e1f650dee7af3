//! The completion queue of all bindings.

use crate::error::Result;
use crate::runtime::{event_loop::EventLoop, resource_error, sync::Locked, sys::ReadyFlag};
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

/// A FIFO queue that any thread fills, and that wakes its receiver through a [hook](Self::with_wake_hook) or a
/// [descriptor](Self::descriptor).
///
/// An item may own a lease, whose drop releases it and may push another item. So no item is dropped under the mutex.
///
/// A queue belongs to one process. A forked child must leak it, because the mutex may be locked and the descriptor is the parent's.
pub struct Completions<T> {
    state: Mutex<State<T>>,
    wake: Box<dyn Fn(usize) -> bool + Send + Sync>,
    /// Set during [`Completions::poll`], which takes the items right afterwards and so needs no wake-up.
    is_polling: AtomicBool,
}

struct State<T> {
    items: BTreeMap<u64, T>,
    next_number: u64,
    flag: Option<ReadyFlag>,
    is_raised: bool,
    is_closed: bool,
}

impl<T> Default for Completions<T> {
    fn default() -> Self {
        Completions::with_wake_hook(|_| true)
    }
}

impl<T> Completions<T> {
    /// Creates a queue that calls `wake` with its length after each push. `wake` runs on the executor, so it must not block. It returns
    /// false if the receiver is gone, which closes the queue.
    pub fn with_wake_hook(wake: impl Fn(usize) -> bool + Send + Sync + 'static) -> Self {
        let state = State { items: BTreeMap::new(), next_number: 0, flag: None, is_raised: false, is_closed: false };
        Completions { state: Mutex::new(state), wake: Box::new(wake), is_polling: AtomicBool::new(false) }
    }

    /// Returns a descriptor, or a socket on Windows, that is readable while the queue has items. It stays open until the queue is closed.
    ///
    /// # Errors
    /// Unavailable if the system cannot create a descriptor.
    pub fn descriptor(&self) -> Result<i32> {
        let mut state = self.state.locked();
        let flag = state.flag.take().map_or_else(ReadyFlag::reusable, Ok).map_err(|error| resource_error(&error))?;
        let descriptor = state.flag.insert(flag).descriptor();
        if !state.items.is_empty() {
            state.raise();
        }
        Ok(descriptor)
    }

    /// Appends `item`, and returns its number, which counts from 0. A closed queue drops the item.
    pub fn push(&self, item: T) -> Option<u64> {
        let mut state = self.state.locked();
        if state.is_closed {
            drop(state);
            return None;
        }
        let number = state.next_number;
        state.next_number += 1;
        state.items.insert(number, item);
        if !self.is_polling.load(Ordering::SeqCst) {
            state.raise();
            let length = state.items.len();
            drop(state);
            if !(self.wake)(length) {
                drop(self.close());
            }
        }
        Some(number)
    }

    /// Removes the oldest item.
    pub fn pop(&self) -> Option<T> {
        self.take(BTreeMap::pop_first).map(|(_, item)| item)
    }

    /// Removes all items.
    pub fn drain(&self) -> impl Iterator<Item = T> + use<T> {
        self.take(std::mem::take).into_values()
    }

    /// Reads the servers' replies on the thread of `event_loop`, and removes all items. The calls that complete meanwhile cause no
    /// wake-up. In a forked child, this returns nothing.
    pub fn poll(&self, event_loop: &EventLoop) -> impl ExactSizeIterator<Item = T> + use<T> {
        self.drain_after(|| event_loop.hear()).into_values()
    }

    /// `read_replies` returns whether this is still the queue's process.
    fn drain_after(&self, read_replies: impl FnOnce() -> bool) -> BTreeMap<u64, T> {
        self.is_polling.store(true, Ordering::SeqCst);
        let is_current = read_replies();
        self.is_polling.store(false, Ordering::SeqCst);
        if !is_current {
            return BTreeMap::new();
        }
        let mut state = self.state.locked();
        if state.is_raised {
            state.lower();
        }
        std::mem::take(&mut state.items)
    }

    /// Removes the items before number `first`, and copies up to `max` of the others, for a receiver that may need to read them again.
    pub fn read_from(&self, first: u64, max: usize) -> Vec<T>
    where
        T: Clone,
    {
        let (_handled, copies) = self.take(|items| {
            let handled: Vec<_> =
                std::iter::from_fn(|| Some(items.first_entry().filter(|it| *it.key() < first)?.remove())).collect();
            (handled, items.values().take(max).cloned().collect())
        });
        copies
    }

    /// Closes the descriptor, and removes all items. Later ones are dropped.
    pub fn close(&self) -> impl Iterator<Item = T> + use<T> {
        let mut state = self.state.locked();
        (state.is_closed, state.flag) = (true, None);
        std::mem::take(&mut state.items).into_values()
    }

    pub(super) fn remove(&self, number: u64) -> Option<T> {
        let mut state = self.state.locked();
        let item = state.items.remove(&number)?;
        if state.items.is_empty() {
            state.lower();
        }
        Some(item)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.state.locked().items.is_empty()
    }

    /// Handles a wake-up. It may be spurious on Windows, so the flag is lowered even if it is not known to be raised.
    fn take<R>(&self, take: impl FnOnce(&mut BTreeMap<u64, T>) -> R) -> R {
        let mut state = self.state.locked();
        let taken = take(&mut state.items);
        if state.items.is_empty() {
            state.lower();
        }
        taken
    }
}

impl<T> State<T> {
    fn raise(&mut self) {
        if let Some(flag) = &self.flag
            && !std::mem::replace(&mut self.is_raised, true)
        {
            flag.raise();
        }
    }

    fn lower(&mut self) {
        if let Some(flag) = &self.flag {
            self.is_raised = false;
            flag.lower();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::{Arc, mpsc};

    fn watched() -> (Completions<u64>, mpsc::Receiver<usize>) {
        let (sender, wakes) = mpsc::channel();
        (Completions::with_wake_hook(move |length| sender.send(length).is_ok()), wakes)
    }

    #[test]
    fn items_keep_their_order_and_can_be_read_until_they_are_acknowledged() {
        let (queue, wakes) = watched();
        (0..6).for_each(|item| assert_eq!(queue.push(item), Some(item)));
        assert!(wakes.try_iter().eq(1..=6));
        assert_eq!([0, 0, 1].map(|first| queue.read_from(first, 2)), [[0, 1], [0, 1], [1, 2]]);
        assert_eq!([queue.pop(), queue.remove(3), queue.remove(3)], [Some(1), Some(3), None]);
        assert!(queue.drain().eq([2, 4, 5]));
    }

    #[test]
    fn a_polling_receiver_gets_all_items_in_order_without_a_wake_up() {
        let (queue, wakes) = watched();
        queue.push(1);
        assert!(queue.drain_after(|| queue.push(2).is_some()).into_values().eq([1, 2]));
        queue.push(3);
        assert!(wakes.try_iter().eq([1, 1]));
    }

    #[test]
    fn polling_in_a_forked_child_does_not_touch_the_mutex() {
        let queue = Completions::default();
        queue.push(1);
        let _locked_by_the_parent = queue.state.locked();
        assert!(queue.drain_after(|| false).is_empty());
    }

    #[test]
    fn items_without_a_receiver_are_dropped_outside_the_mutex() {
        struct Item(Arc<Completions<Item>>);
        impl Drop for Item {
            fn drop(&mut self) {
                assert!(self.0.state.try_lock().is_ok());
            }
        }
        let queue = Arc::new(Completions::with_wake_hook(|length| length < 2));
        assert_eq!([(); 3].map(|()| queue.push(Item(queue.clone()))), [Some(0), Some(1), None]);
        assert_eq!(Arc::strong_count(&queue), 1);
    }
}
