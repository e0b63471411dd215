//! Ends a run of the service.

use super::Service;
use crate::base::event_text;
use crate::groups::guests::following;
use crate::groups::unfenced;
use crate::membership::leaving::set_aside;
use quorum_net::invited_key;

impl Service {
    /// Stores or forgets this node's state. Returns whether the service should be restarted.
    pub(super) fn shut_down(mut self) -> bool {
        self.pending.abandon_late_changes(&self.cx);
        self.history.into_inner().close(&self.cx);
        if self.cx.exit.forget_cluster {
            if self.destroy.is_ending() {
                following::give_guests_back(&self.cx);
            }
            self.resources.release_units();
            unfenced::drain_before_leaving(&self.cx);
            self.watchdog.into_inner().release(&self.cx);
            self.secrets.into_inner().forget(&self.cx);
            // Dropping the writer flushes its queue and stops its thread.
            drop(self.stored);
            let mut forgotten = set_aside(&self.cx.places.state);
            if self.destroy.is_ending() {
                forgotten = forgotten.and_then(|()| invited_key::retire(&self.cx.places.config));
            }
            if self.destroy.has_ended_all() {
                self.hosting.release_witnesses(&self.cx);
            }
            if let Err(why) = forgotten {
                let trouble = event_text::trouble_event("state", why.to_string());
                self.cx.journal.log_event(trouble);
            }
        }
        // Stop serving before writing the new membership record. A client that sees the new record
        // then waits for the restarted service.
        drop((self.https, self.admin));
        if let Some(Err(why)) = self
            .cx
            .exit
            .next_seat
            .map(|seat| seat.write(&self.cx.places.state))
        {
            let trouble = event_text::trouble_event("state", why.to_string());
            self.cx.journal.log_event(trouble);
        }
        self.cx.exit.restart
    }
}
