//! Statistics, logs and error messages.

mod error_messages;
mod logging;
mod stats;
