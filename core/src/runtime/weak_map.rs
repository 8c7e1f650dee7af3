//! A map whose values last only while they are in use.

use crate::runtime::sync::Locked;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, Weak};

/// Holds one value for each name, for as long as the value is in use.
#[derive(Default)]
pub(crate) struct WeakMap<T>(Mutex<HashMap<String, Weak<T>>>);

impl<T: Default> WeakMap<T> {
    pub(crate) fn get_or_default(&self, name: &str) -> Arc<T> {
        let mut map = self.0.locked();
        if map.len() == map.capacity() {
            map.retain(|_, weak| weak.strong_count() > 0);
        }
        let weak = map.entry(name.to_owned()).or_default();
        let value = weak.upgrade().unwrap_or_default();
        *weak = Arc::downgrade(&value);
        value
    }
}
