//! Operations for monitoring and for operators.

pub(crate) mod break_lock;
pub(crate) mod doctor;
pub(crate) mod inspect;
pub(crate) mod listing;
mod outage;
pub(crate) mod probe;
pub(crate) mod status;
