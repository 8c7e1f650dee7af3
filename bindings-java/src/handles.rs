//! The objects that Java refers to by number. Numbers are never reused, so a call that races with `free` finds nothing.

use crate::value::Value;
use std::any::Any;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

struct Table {
    last: u64,
    objects: BTreeMap<u64, Arc<dyn Any + Send + Sync>>,
}

static TABLE: Mutex<Table> = Mutex::new(Table { last: 0, objects: BTreeMap::new() });

/// Stores `object`, and returns its number.
pub fn insert(object: impl Any + Send + Sync) -> Value {
    let (object, mut table) = (Arc::new(object), locked(&TABLE));
    table.last += 1;
    let id = table.last;
    table.objects.insert(id, object);
    Value::Handle(id)
}

pub fn get<T: Any + Send + Sync>(id: u64) -> Option<Arc<T>> {
    let object = locked(&TABLE).objects.get(&id)?.clone();
    object.downcast().ok()
}

/// Removes an object. It is dropped outside the mutex, once no call uses it.
pub fn free(id: u64) {
    let object = locked(&TABLE).objects.remove(&id);
    drop(object);
}

/// Nothing panics while it holds one of our mutexes, so poisoned data is still consistent.
pub fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
