//! Atomic updates on Redis.

use crate::backend::atomic::AtomicUpdates;
use crate::backend::redis::link::Link;
use crate::backend::redis::sender::Redis;
use std::sync::Arc;

impl AtomicUpdates for Redis {
    fn link(&self) -> &Arc<dyn Link> {
        &self.link
    }
}
