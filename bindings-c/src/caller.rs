//! Records a failed call's error in the request handle that the call belongs to.

use arc_swap::ArcSwapOption;
use core_::Error;
use std::sync::Arc;

/// A request's last error, shared by its client and by every object created from that. `None` outside a request.
///
/// This uses no mutex, because another thread could hold it during a fork.
#[derive(Clone, Default)]
pub(crate) struct Request(pub(crate) Option<Arc<ArcSwapOption<Error>>>);

/// The object that a call was made on, or `()`.
pub(crate) trait Caller {
    /// Stores the error as the last one of the object's request.
    fn failed(self, error: &Arc<Error>);
}
impl Caller for () {
    fn failed(self, _: &Arc<Error>) {}
}
impl Caller for Option<&Request> {
    fn failed(self, error: &Arc<Error>) {
        if let Some(Request(Some(last))) = self {
            last.store(Some(error.clone()));
        }
    }
}
