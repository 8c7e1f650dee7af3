//! Native values that JavaScript refers to by number.
//!
//! A wrapped object costs a weak reference and a finalizer, and each of its methods several property look-ups. So the most frequent
//! calls are free functions that take a number.

use slab::Slab;
use std::cell::RefCell;
use std::mem::ManuallyDrop;

/// The numbered values of one type, for a `thread_local!`. Like wrapped objects, they are not dropped when the process exits.
pub struct Handles<T>(ManuallyDrop<RefCell<Slab<T>>>);

impl<T> Handles<T> {
    pub const fn new() -> Self {
        Handles(ManuallyDrop::new(RefCell::new(Slab::new())))
    }

    pub fn insert(&self, value: T) -> u32 {
        self.0.borrow_mut().insert(value) as u32
    }

    /// Panics if `number` is not in use, which is a bug in the JavaScript half.
    pub fn with<R>(&self, number: u32, read: impl FnOnce(&mut T) -> R) -> R {
        read(&mut self.0.borrow_mut()[number as usize])
    }

    pub fn remove(&self, number: u32) -> Option<T> {
        self.0.borrow_mut().try_remove(number as usize)
    }

    /// Drops all values. Call it when the environment ends.
    pub fn clear(&self) {
        drop(self.0.take());
    }
}
