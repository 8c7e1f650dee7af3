//! Statistics, logs and error messages.

mod error_messages;
mod failed_starts;
mod logging;
mod rate_limits;
mod stats;
