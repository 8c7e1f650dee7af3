//! A rate limit that clients in many processes share: N tokens per period, with bursts.
//!
//! Each decision is one request, decided by the server's clock. The token bucket is the generic cell rate algorithm (GCRA, ITU-T I.371),
//! and a strict limit is a sliding-window log. Clients may use different rates for one name. A full limit has no keys.

mod accounts;
mod batch;
mod combined;
mod correction;
mod forecast;
mod gate;
mod handle;
mod local_state;
mod operations;
mod periods;
mod queue;
mod queued_call;
mod rate;
mod request;
mod reservations;
mod wait;

pub use handle::RateLimit;
pub use rate::{Decision, Rate};
