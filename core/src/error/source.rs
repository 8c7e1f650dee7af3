//! Selects the cause that an error reports as its source.

use super::{Error, ErrorKind};

impl std::error::Error for Error {
    /// Returns the cause: the [`ServerReport`](super::ServerReport) of a server that failed, or the [`io::Error`](std::io::Error) of an unreadable
    /// `password_file`. `Display` includes it too, so that a log line is complete without it.
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match &self.0.source {
            Some(source) => Some(&*source.0),
            None if self.0.kind == ErrorKind::Busy => None,
            None => Some(self.0.reports.first_failure()?),
        }
    }
}
