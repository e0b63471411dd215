//! A thread that keeps an address on this host: it announces the address, restores it at once if it
//! is removed, follows changes of its interface, and detects conflicts with neighbours.
//!
//! Network configuration tools, such as `networkctl reconfigure` and `netplan apply`, remove every
//! address that they did not add. Another process of ours also removes the address when its service
//! must freeze, but the [`Record`] then no longer wants it.

use super::conflict::{ConflictDetector, OutgoingPacket};
use super::frames::Mac;
use super::interface::Interface;
use super::neighbours::{NeighbourSocket, mac_replies_for_any};
use super::{Changes, Listener, Network, Record, rtnetlink};
use crate::clock::now;
use crate::{Outcome, Trouble};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use quorum_protocol::Instant;
use std::io::{self, PipeReader, PipeWriter, pipe};
use std::net::IpAddr;
use std::os::fd::AsFd;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

/// If the address is removed this many times within `REMOVAL_WINDOW`, the removals are considered
/// deliberate.
const REMOVALS_MAX: usize = 20;
const REMOVAL_WINDOW: Duration = Duration::from_secs(10);

/// The address to guard, and what is needed to restore it.
pub(super) struct GuardedAddress {
    pub(super) address: IpAddr,
    /// The interface's name.
    pub(super) on: String,
    /// The network whose route must be added together with the address.
    pub(super) network: Option<Network>,
    /// Whether the address should currently be on this host.
    pub(super) record: Arc<dyn Record>,
    /// The machines that the cluster has lost.
    pub(super) lost_nodes: Vec<IpAddr>,
}

/// Guards an address until dropped. Nothing is sent or changed after the drop.
pub(super) struct Guardian {
    shared: Arc<Shared>,
    /// Closing this pipe wakes the thread.
    _stop_pipe: PipeWriter,
}

struct Shared {
    /// `None` if the guardian only announces.
    guarded: Option<GuardedAddress>,
    state: Mutex<State>,
}

struct State {
    is_stopped: bool,
    detector: ConflictDetector,
    /// When the address was recently restored.
    removed_at: Vec<Instant>,
    /// Why this host gave up the address.
    lost: Option<String>,
}

impl Guardian {
    /// Keeps repeating the announcement just sent on `wire` for a limited time. `lost` is the MAC
    /// of a lost cluster node that still claims the address.
    pub(super) fn announce(wire: Option<NeighbourSocket>, lost: Option<Mac>) -> io::Result<Self> {
        Self::start(None, wire, lost, None)
    }

    /// Keeps the address on this host. Calls `ring` if the host has to give up the address.
    pub(super) fn keep_address(
        guarded: GuardedAddress,
        wire: Option<NeighbourSocket>,
        lost: Option<Mac>,
        ring: Option<Listener>,
    ) -> io::Result<Self> {
        Self::start(Some(guarded), wire, lost, ring)
    }

    fn start(
        guarded: Option<GuardedAddress>,
        wire: Option<NeighbourSocket>,
        lost: Option<Mac>,
        ring: Option<Listener>,
    ) -> io::Result<Self> {
        let changes = guarded.as_ref().map(|_| Changes::listen()).transpose()?;
        wire.as_ref()
            .map_or(Ok(()), NeighbourSocket::set_nonblocking)?;
        let (end, stop_pipe) = pipe()?;
        let mut detector = ConflictDetector::new(now(), lost);
        if changes.is_none() {
            detector = detector.without_claims();
        }
        let shared = Arc::new(Shared {
            guarded,
            state: Mutex::new(State {
                is_stopped: false,
                detector,
                removed_at: Vec::new(),
                lost: None,
            }),
        });
        let watch = GuardianThread {
            shared: Arc::clone(&shared),
            link: wire.as_ref().map(NeighbourSocket::link),
            wire,
            changes,
            end,
            ring,
        };
        thread::Builder::new()
            .name("guardian".into())
            .spawn(move || watch.run())?;
        Ok(Self {
            shared,
            _stop_pipe: stop_pipe,
        })
    }

    /// Checks that the address is present, and restores it if not.
    pub(super) fn check(&self) -> Outcome {
        let mut state = self.shared.lock();
        if let Some(why) = &state.lost {
            return Err(Trouble(why.clone()));
        }
        let guarded = self.shared.guarded.as_ref();
        guarded.map_or(Ok(()), |guarded| {
            guarded.restore_if_missing(&mut state).map(drop)
        })
    }

    /// Returns a warning for the operator about an address conflict, if any.
    pub(super) fn conflict_warning(&self) -> Option<String> {
        let address = self.shared.guarded.as_ref()?.address;
        let detector = &self.shared.lock().detector;
        if let Some(mac) = detector.lost_claimant() {
            return Some(lost_claimant_warning(address, mac));
        }
        let mac = format_mac(detector.recent_claimant(now())?);
        Some(format!(
            "{mac} is also using {address}, so clients may reach the wrong host; remove the \
             address from that host or choose another"
        ))
    }
}

impl Drop for Guardian {
    fn drop(&mut self) {
        self.shared.lock().is_stopped = true;
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The state of the guardian's thread.
struct GuardianThread {
    shared: Arc<Shared>,
    wire: Option<NeighbourSocket>,
    /// The index and the MAC that the neighbours know, unless the link has failed since.
    link: Option<(usize, Option<Mac>)>,
    changes: Option<Changes>,
    end: PipeReader,
    ring: Option<Listener>,
}

impl GuardianThread {
    fn run(mut self) {
        loop {
            let due = self.shared.lock().detector.next_deadline();
            if !self.wait(due) {
                return;
            }
            let shared = Arc::clone(&self.shared);
            let mut state = shared.lock();
            if state.is_stopped || state.lost.is_some() {
                return;
            }
            let has_changed = self.changes.as_ref().is_some_and(Changes::drain);
            if let Some(guarded) = shared.guarded.as_ref().filter(|_| has_changed) {
                // If the address cannot be restored, the next check reports that.
                let is_back = guarded.restore_if_missing(&mut state) == Ok(true);
                if self.follow_interface(guarded, is_back) {
                    state.detector.repeat_announcement(now());
                }
            }
            let had_rival = state.detector.recent_claimant(now()).is_some();
            let holder = self.receive_claims(&mut state, has_changed);
            if !had_rival && state.detector.recent_claimant(now()).is_some() {
                // Report the new conflict.
                self.notify_address_lost();
            }
            while let Some(packet) = state.detector.next_due_packet(now()) {
                let sent = self.wire.as_ref().map(|wire| match packet {
                    OutgoingPacket::Announcement => wire.announce(),
                    OutgoingPacket::Probe => wire.send_probe(),
                });
                // Ignore send errors; the next attempt may succeed.
                let _lost = sent;
            }
            drop(state);
            if let Some(mac) = holder {
                self.handle_prior_holder(mac);
            }
        }
    }

    /// Waits until `due` or an event. Returns whether the thread is still needed.
    fn wait(&self, due: Option<Instant>) -> bool {
        let timeout = due.map_or(PollTimeout::NONE, |due| {
            // Round up, because a zero timeout would spin.
            let left = due.saturating_since(now()) + Duration::from_millis(1);
            PollTimeout::try_from(left).unwrap_or(PollTimeout::MAX)
        });
        let sources = [
            Some(self.end.as_fd()),
            self.changes.as_ref().map(AsFd::as_fd),
            // A thread that only announces the address does not need to receive frames.
            self.wire
                .as_ref()
                .filter(|_| self.changes.is_some())
                .map(AsFd::as_fd),
        ];
        let sources = sources.into_iter().flatten();
        let mut polled: Vec<PollFd<'_>> = sources
            .map(|source| PollFd::new(source, PollFlags::POLLIN))
            .collect();
        let _interrupted = poll(&mut polled, timeout);
        // The write end is closed when the guardian is dropped.
        polled.first().is_some_and(|end| end.any() != Some(true))
    }

    /// Adapts the route and the socket to the interface as it is now. If neighbours may have a
    /// wrong MAC for the address, or none, it announces the address and returns `true`.
    fn follow_interface(&mut self, guarded: &GuardedAddress, is_back: bool) -> bool {
        let interfaces = Interface::all().unwrap_or_default();
        let has_it = |known: &&Interface| known.find(guarded.address).is_some();
        let working = (interfaces.iter().find(has_it)).filter(|known| known.fault().is_none());
        let link = working.map(|known| (known.index(), known.mac()));
        let is_new = std::mem::replace(&mut self.link, link) != link;
        let Some(interface) = working.filter(|_| guarded.record.is_wanted()) else {
            return false;
        };
        // An interface that is taken down keeps its IPv4 addresses, but loses its routes.
        let add_route = |network| rtnetlink::add_route(interface.index(), network);
        let _tried_again_after_the_next_change = guarded.network.map(add_route);
        if !is_new && !is_back {
            return false;
        }
        // A socket that still fits is kept, because it may hold a neighbour's claim.
        if self.wire.as_ref().map(NeighbourSocket::link) != link {
            self.wire = NeighbourSocket::open(interface, guarded.address)
                .and_then(|wire| wire.map(|it| it.set_nonblocking().map(|()| it)).transpose())
                .unwrap_or_default();
        }
        let _it_is_repeated = self.wire.as_ref().map(NeighbourSocket::announce);
        true
    }

    /// Processes pending claims, and returns the neighbour that held the address before this host.
    /// If this host's interfaces or addresses have just changed, a pending claim may date from a
    /// moment when the address was missing here. Such a claim only triggers a new probe.
    fn receive_claims(&self, state: &mut State, has_changed: bool) -> Option<Mac> {
        let wire = self.wire.as_ref().filter(|_| self.changes.is_some())?;
        if has_changed {
            while wire.next_holder().is_some() {
                state.detector.handle_ignored_claim(now());
            }
        }
        let mut own = None;
        while let Some(mac) = wire.next_holder() {
            // Another interface of this host may also reply for the address.
            let own = own.get_or_insert_with(|| {
                let interfaces = Interface::all().unwrap_or_default();
                let macs = interfaces.iter().filter_map(Interface::mac);
                macs.collect::<Vec<Mac>>()
            });
            if !own.contains(&mac) && state.detector.handle_claim(now(), mac) {
                return Some(mac);
            }
        }
        None
    }

    /// Handles a neighbour that held the address first. If the neighbour is a lost cluster node,
    /// announcements override its claim. Any other neighbour keeps the address.
    fn handle_prior_holder(&self, mac: Mac) {
        let Some(guarded) = &self.shared.guarded else {
            return;
        };
        let interfaces = Interface::all().unwrap_or_default();
        let interface = interfaces.iter().find(|known| known.name == guarded.on);
        let is_lost = interface.is_some_and(|known| {
            mac_replies_for_any(known, mac, &guarded.lost_nodes).is_ok_and(|is_lost| is_lost)
        });
        let mut state = self.shared.lock();
        if state.is_stopped {
            return;
        }
        if is_lost {
            return state.detector.mark_lost(now(), mac);
        }
        state.lost = Some(address_in_use_error(guarded.address, mac, &guarded.on).0);
        if guarded.remove().is_ok() {
            let _noted = guarded.record.on_absent(true);
        }
        // Correct our earlier announcements.
        let _lost = self.wire.as_ref().map(|wire| wire.announce_for(mac));
        drop(state);
        self.notify_address_lost();
    }

    fn notify_address_lost(&self) {
        if let Some(ring) = &self.ring {
            ring();
        }
    }
}

impl GuardedAddress {
    /// Restores the address if it is missing but should be present. Returns whether it was
    /// restored.
    fn restore_if_missing(&self, state: &mut State) -> Result<bool, Trouble> {
        let (address, on) = (self.address, &self.on);
        let interfaces = Interface::all()?;
        if interfaces.iter().any(|known| known.find(address).is_some()) {
            return Ok(false);
        }
        let Some(interface) = interfaces.iter().find(|known| known.name == *on) else {
            return Err(Trouble(format!(
                "interface {on}, which had {address}, no longer exists"
            )));
        };
        let at = now();
        state.removed_at.retain(|one| at < *one + REMOVAL_WINDOW);
        let may_be_here = || self.record.is_wanted();
        if !may_be_here() || state.removed_at.len() >= REMOVALS_MAX {
            return Err(Trouble(format!(
                "{address} was removed from {on} by another program"
            )));
        }
        state.removed_at.push(at);
        let added = add_address_and_route(interface, address, self.network);
        added
            .map_err(|error| super::address_error(interface, "be restored on", address, &error))?;
        if !may_be_here() {
            // The service has just been frozen.
            self.remove()?;
            return Err(Trouble(format!(
                "{address} is withdrawn while its service is frozen"
            )));
        }
        Ok(true)
    }

    fn remove(&self) -> Outcome {
        super::withdraw(self.address)
    }
}

/// Adds the address as /32 or /128, and a route to `network` if given.
pub(super) fn add_address_and_route(
    interface: &Interface,
    address: IpAddr,
    network: Option<Network>,
) -> io::Result<()> {
    rtnetlink::add(interface.index(), Network::single(address))?;
    network.map_or(Ok(()), |network| {
        rtnetlink::add_route(interface.index(), network)
    })
}

/// Returns the error for an address that a neighbour uses.
pub(super) fn address_in_use_error(address: IpAddr, mac: Mac, on: &str) -> Trouble {
    Trouble(format!(
        "{address} is in use by {} on {on}; remove the address from that host or choose another",
        format_mac(mac)
    ))
}

/// Formats a MAC as `02:00:00:00:00:01`.
fn format_mac(mac: Mac) -> String {
    mac.map(|byte| format!("{byte:02x}")).join(":")
}

/// Returns the warning that a lost machine still claimed the address.
pub(super) fn lost_claimant_warning(address: IpAddr, mac: Mac) -> String {
    format!(
        "taken over from {}, a lost node whose kernel was still answering for {address}; \
         power off that node",
        format_mac(mac)
    )
}
