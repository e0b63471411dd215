//! An IPv4 or IPv6 address that moves with its group: `address=10.0.0.50/24`.
//!
//! [`quorum_host::address`] adds, announces and guards it. This module reads its parameters, and
//! keeps its record in a note, so that the monitor can withdraw what a frozen worker has added.

mod declaration;
mod isolated;
mod link;
pub mod on_host;
mod peer_filter;
pub mod references;

pub(super) use declaration::DECLARATION;
pub(super) use isolated::IsolatedAddress;
pub use on_host::{HostAddress, on_host};
pub(super) use peer_filter::PeerFilter;
pub use quorum_host::address::Changes;
pub(super) use quorum_host::address::ForeignAddress;

use super::note::{self, Note, Stage};
use super::{CheckTrigger, Kind, Outcome, Place, Trouble, spelling};
use quorum_host::address::{Floating, Network, PROBE_TIMEOUT, Record, Settings};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

/// The name of this resource type.
pub const TYPE: &str = quorum_core::kinds::ADDRESS.name;

/// The directory for the state files of address resources.
const NOTES_DIRECTORY: &str = "addresses";

/// The detail of the note if a neighbour held the address but replied late.
const LATE_REPLY_DETAIL: &str = "late";

/// The probe timeout if a neighbour replied late the last time.
const LONG_PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Creates a resource for the address in the parameter `address`.
///
/// # Errors
/// Fails if that is not a valid host address, or a parameter is unknown.
pub fn new(place: Place) -> Result<Box<dyn Kind>, Trouble> {
    Ok(Box::new(Address::new(place)?))
}

/// Returns whether a group added this address to the host.
fn is_group_address(address: IpAddr) -> bool {
    note::find_owner(NOTES_DIRECTORY, &address.to_string()).is_some()
}

struct Address {
    floating: Floating,
    /// Records what starting the resource has changed on this host.
    note: Note,
    ring: Option<CheckTrigger>,
}

impl Address {
    fn new(place: Place) -> Result<Self, Trouble> {
        let mut parameters = place.parameters.clone();
        let wanted = parameters.remove("address");
        let wanted = wanted.ok_or_else(|| {
            Trouble("an address is required, such as address=10.0.0.50/24".to_owned())
        })?;
        let wanted: Network = (wanted.parse()).map_err(|why| Trouble(format!("address={why}")))?;
        let interface = parameters
            .remove("interface")
            .filter(|name| !name.is_empty());
        if let Some(unknown) = parameters.keys().next() {
            let advice = spelling::advice(TYPE, unknown, &["address", "interface"]);
            return Err(Trouble(format!("unknown parameter {unknown:?}; {advice}")));
        }
        let note = Note::per_resource(NOTES_DIRECTORY, &wanted.address.to_string(), &place);
        let settings = Settings {
            wanted,
            interface,
            interface_option: "interface",
            lost_nodes: place.silent,
        };
        Ok(Self {
            floating: Floating::new(settings, Arc::new(note.clone()))?,
            note,
            ring: None,
        })
    }

    /// Removes the address if a start added it.
    fn release(&mut self) -> Outcome {
        self.floating.stop_guarding();
        if self.note.has_only_inspected() {
            return Ok(());
        }
        quorum_host::address::withdraw(self.floating.network().address)
    }
}

impl Record for Note {
    fn may_have_added(&self) -> bool {
        self.may_have_added_object()
    }

    fn is_wanted(&self) -> bool {
        self.stage() == Some(Stage::Applied)
    }

    fn before_adding(&self, interface: &str) -> Outcome {
        self.put(Stage::Applied, interface)
    }

    fn on_absent(&self, was_late: bool) -> Outcome {
        self.put(
            Stage::Inspecting,
            if was_late { LATE_REPLY_DETAIL } else { "" },
        )
    }

    fn user_of(&self, address: IpAddr) -> Option<String> {
        let noted = note::find_owner(NOTES_DIRECTORY, &address.to_string())?;
        Some(noted.owner.splitn(3, '/').last()?.replace('/', "."))
    }
}

impl Kind for Address {
    /// Fails if the node has no working interface for the address.
    fn fits(&mut self) -> Outcome {
        self.floating.fits()
    }

    fn start(&mut self, report: &mut dyn FnMut(&str)) -> Outcome {
        let was_late = self.note.detail() == LATE_REPLY_DETAIL;
        let within = if was_late {
            LONG_PROBE_TIMEOUT
        } else {
            PROBE_TIMEOUT
        };
        self.note.begin()?;
        self.floating.take(within, report, self.ring.clone())
    }

    fn check(&mut self, _thorough: bool) -> Outcome {
        self.floating.check()
    }

    fn listen(&mut self, ring: CheckTrigger) {
        self.ring = Some(ring);
    }

    fn remark(&self) -> Option<String> {
        self.floating.conflict_warning()
    }

    fn cannot_run_here(&self) -> bool {
        self.floating.is_unfit()
    }

    fn stop(&mut self, _report: &mut dyn FnMut(&str)) -> Outcome {
        self.clear()
    }

    fn silence(&mut self) -> Outcome {
        if !self.note.has_only_inspected() {
            // Record that the address is removed on purpose, so that the guardian thread does not
            // restore it. Remove the address even if recording fails.
            let _noted = self.note.put(Stage::Hidden, "");
        }
        self.release()
    }

    fn restore(&mut self) -> Outcome {
        // The worker process resumes after this call, and guards the address itself.
        self.floating.take_unguarded()
    }

    fn clear(&mut self) -> Outcome {
        self.release()?;
        if self.note.detail() != LATE_REPLY_DETAIL {
            self.note.remove();
        }
        Ok(())
    }
}
