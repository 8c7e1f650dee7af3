//! What a client passes to each of its backends.

use crate::backend::interface::Observer;
use crate::backend::registration::Registration;
use crate::options::ClientSettings;
use std::sync::Arc;

#[derive(Clone)]
pub(crate) struct Setup {
    pub settings: Arc<ClientSettings>,
    pub registration: Arc<Registration>,
    pub observer: Arc<dyn Observer>,
    /// The client's notification channel, `PREFIXwake:UUID`. A server derives it from the client part of a waiter's token.
    pub channel: String,
}
