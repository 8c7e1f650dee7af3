//! The times by which a replica is prompt or silent.

use std::time::Duration;

/// A prompt replica confirms within this time. It is also the usual timeout of one WAIT.
pub(crate) const PROMPT: Duration = Duration::from_millis(50);
/// How long a replica must be silent before it is given up.
pub(crate) const MAX_SILENCE: Duration = Duration::from_secs(2);
