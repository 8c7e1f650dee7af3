//! Notices `FLUSHDB` and `FLUSHALL`, so that holders restore their locks before a rival takes them.
//!
//! A client that tracks a prefix which no key has gets one message at each flush, and nothing else. That message does not name the
//! database. The [record](super::grace_record) shows whether it was ours.

use super::state::{ReportedFlush, ServerState, Session};
use crate::backend::redis::{errors::send_command, gate::Gate, layout::Layout};
use crate::net::url::Location;
use crate::options::Role;
use crate::runtime::{events, sync::Locked};

impl ServerState {
    /// Asks the server to report its flushes on this RESP3 connection. Without the permission, they go unnoticed.
    pub(super) async fn track_flushes(&self, session: &Session) {
        let (settings, gate) = (&self.settings, &self.guard.gate);
        if settings.role != Role::Full
            || settings.restart_guard == Some(false)
            || matches!(self.route.address.location, Location::Memory(_))
        {
            return;
        }
        gate.until(|gate| gate.layout().is_some()).await;
        // A proxy may share its connections to the servers between clients.
        if gate.read(Gate::layout) == Some(Layout::Proxy) {
            return;
        }
        let mut track = redis::cmd("CLIENT");
        track.arg(("TRACKING", "ON", "BCAST", "PREFIX")).arg(format!("{}client:unused:", settings.prefix));
        if let Err(error) = send_command(session.connection.clone(), &track).await {
            events::debug!(server = %self.address(), cause = error.cause, "the server does not report flushes");
        }
    }

    /// Runs where the connection is read, so the gate closes before any later reply reaches its caller.
    pub(super) fn on_flush(&self) {
        if !self.keeps_grace_record() {
            // The other servers of the quorum show whether a lock may be restored.
            return self.client.server_changed();
        }
        if let Some(session) = self.supervisor.current() {
            let mut known = session.health.record.locked();
            let record_before = known.last.as_ref().map(|(_, record)| record.clone());
            known.news.flush.get_or_insert(ReportedFlush { record_before });
            self.guard.suspect_flush();
            drop(known);
            self.guard.gate.doubt_record();
        }
    }

    /// Makes holders restore their locks after a flush that may have been of our database.
    pub(super) fn confirm_flush(&self) {
        events::info!(server = %self.address(), "the database was flushed");
        self.guard.confirm_flush();
        self.client.server_changed();
    }

    /// Ends the suspicion after a flush of another database, unless the server has reported one more since.
    pub(super) fn dismiss_flush(&self, session: &Session) {
        let known = session.health.record.locked();
        if known.news.flush.is_none() {
            self.guard.dismiss_flush();
        }
    }
}
