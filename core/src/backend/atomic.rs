//! The capability of atomic updates.

use crate::backend::redis::link::Link;
use std::sync::Arc;

pub(crate) trait AtomicUpdates {
    fn link(&self) -> &Arc<dyn Link>;
}
