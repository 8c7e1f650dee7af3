//! Implements [`Demand`] for Redis. The scripts that queue a waiter announce it (`scripts/lib/announce_waiter.lua`).

use super::decode;
use super::script::{self as lua, Call};
use super::sender::Redis;
use crate::backend::interface::{Demand, Observer};
use crate::backend::{binary_key, keys::Keys, reply::Response};

impl Demand for Redis {
    fn has_waiter(&self, keys: &Keys, holder_token: &str) -> Response<bool> {
        let call = Call::new(&lua::HAS_WAITER, [keys.queue()]).with((holder_token, &self.setup.settings.prefix));
        self.send(call, decode::succeeded)
    }

    fn arrivals_channel<'a>(&self, keys: &'a Keys) -> Option<&'a str> {
        Some(keys.queue())
    }
}

/// Passes on a pub/sub message of the form `wanted FENCE KEY`.
pub(super) fn on_announcement(observer: &dyn Observer, message: &[u8]) -> Option<()> {
    let mut words = message.strip_prefix(b"wanted ")?.splitn(2, |byte| *byte == b' ').map(binary_key::encode);
    let (fence, key) = (words.next()?.parse().ok()?, words.next()?);
    observer.waiter_arrived(&key, fence);
    Some(())
}
