//! The standby part of a mirror.
//!
//! It keeps these durable notes:
//! * `failed`: the disk has reported an error, so it may lack writes without DRBD's metadata
//!   showing it;
//! * `seed`: this node created the initial metadata, and the group has not run on it yet;
//! * `filled`: the mirror was recreated from the other node's data, and this volume has followed
//!   that node.

use super::attempts::Attempts;
use super::device::Device;
use super::settings::Settings;
use super::state::{self, LocalDiskState, State};
use super::volume::{self, Content};
use crate::kinds::standby::{
    CopyObservation, Peer, PeerSecret, Progress, Promotion, Site, Source, Stand, Standby, files,
    shared_directory,
};
use crate::kinds::{Outcome, Place, Trouble};
use quorum_core::copies::{self, Data, Lineage, Link};
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::PathBuf;
use std::thread::{Builder, JoinHandle};
use std::time::{Duration, Instant};

/// How long a primary waits before it reconnects after DRBD has disconnected it.
const RECONNECT_DELAY: Duration = Duration::from_secs(1);
/// `fence-peer` exits within this time of getting its reply, unless it was killed.
const FENCE_PEER_EXIT_TIMEOUT: Duration = Duration::from_secs(10);
/// Writes that are suspended for this long make the group unhealthy.
const WRITE_SUSPENSION_MAX: Duration = Duration::from_secs(3);
/// The group becomes unhealthy if the disk has pending requests and completes none for this long.
const DISK_STALL_MAX: Duration = Duration::from_secs(15);
/// Maximum interval between reads of DRBD's generation identifiers and the volume size.
const VOLUME_REREAD_INTERVAL: Duration = Duration::from_secs(5);
/// The link name for a peer that is no longer a node of the group.
const FORMER_PEER: &str = "its former peer";

pub(super) fn new_standby(place: Place, notes: PathBuf) -> Result<Box<dyn Standby>, Trouble> {
    Ok(Box::new(MirrorCopy {
        device: Device::new(&Settings::new(&place)?, shared_directory(&place)?),
        failed: notes.join("failed"),
        seed: notes.join("seed"),
        filled: notes.join("filled"),
        resource: place.resource,
        read: None,
        resized_to: None,
        resizing: None,
        disk_progress: None,
        kib: None,
        has_searched: false,
        waits_since: None,
        connected_at: None,
        suspended_since: None,
        attempts: Attempts::default(),
        secret: None,
    }))
}

struct MirrorCopy {
    device: Device,
    failed: PathBuf,
    seed: PathBuf,
    filled: PathBuf,
    resource: String,
    /// The cached DRBD generation identifiers and volume size, with the time of the read and the
    /// device state at that time.
    read: Option<(Instant, State, Vec<u64>, Option<u64>)>,
    /// The size of the smaller volume at the last resize, in bytes.
    resized_to: Option<u64>,
    /// The thread that runs a resize. A resize needs its own thread because it waits for pending
    /// writes. Those writes may in turn wait for this copy to reply to `fence-peer`.
    resizing: Option<JoinHandle<Outcome>>,
    /// The latest [`State::disk_progress`], and when it was first seen.
    disk_progress: Option<(u64, Instant)>,
    /// The size of the device at the last check, in KiB.
    kib: Option<u64>,
    /// Whether we have searched for DRBD's metadata where the volume ended before it grew.
    has_searched: bool,
    waits_since: Option<Instant>,
    connected_at: Option<Instant>,
    suspended_since: Option<Instant>,
    attempts: Attempts,
    /// The secret that the connection is known to have.
    secret: Option<PeerSecret>,
}

impl MirrorCopy {
    fn address(&self, peer: &Peer) -> Result<IpAddr, Trouble> {
        peer.address(self.device.settings.network)
    }

    /// Returns the peer of the DRBD connection.
    fn linked_peer<'a>(&self, site: &'a Site) -> Option<&'a Peer> {
        let is_it = |peer: &&Peer| {
            self.address(peer)
                .is_ok_and(|at| self.device.is_linked_to(at))
        };
        site.peers.iter().find(is_it)
    }

    fn connect(&mut self, site: &Site, ends: (IpAddr, IpAddr), is_standby: bool) -> Outcome {
        self.secret.clone_from(&site.secret);
        self.device.connect(ends, site.secret.as_ref(), is_standby)
    }

    /// Gives the current secret to a connection that was configured before, as in an upgrade.
    fn update_secret(&mut self, site: &Site, state: &State) -> Outcome {
        // A resize holds DRBD's lock while it waits for this thread.
        let is_due = state.has_network && self.resizing.is_none() && self.secret != site.secret;
        if let Some(secret) = site.secret.as_ref().filter(|_| is_due) {
            self.device.set_secret(secret)?;
            self.secret.clone_from(&site.secret);
        }
        Ok(())
    }

    fn bring_up(&self, site: &Site) -> Outcome {
        self.device.bring_up(self.address(&site.me)?, &self.failed)
    }

    /// Attaches the volume if it has metadata, because DRBD reports only on attached volumes.
    /// Returns the state.
    fn attach_and_read_state(&mut self, site: &Site) -> Result<State, Trouble> {
        let Settings { minor, volume, .. } = &self.device.settings;
        if state::read_device_state(*minor)?.is_some() && !self.device.is_ours() {
            if !self.device.settings.is_adopted {
                let why = format!("/dev/drbd{minor} belongs to another DRBD resource");
                return Err(Trouble(why));
            }
            self.device.bring_down()?;
        }
        let state = self.device.state()?;
        let is_idle =
            state.disk == LocalDiskState::Detached && !state.is_primary && !state.has_network;
        if !is_idle || self.failed.exists() || self.is_superseded(site) {
            return Ok(state);
        }
        if volume::detect_content(volume)? != Content::Mirror
            && !std::mem::replace(&mut self.has_searched, true)
        {
            self.device.move_metadata_to_end();
        }
        if volume::detect_content(volume)? == Content::Mirror {
            self.has_searched = false;
            // A primary that was forcibly stopped leaves a diskless device.
            self.device.bring_down()?;
            self.bring_up(site)?;
            return self.device.state();
        }
        Ok(state)
    }

    /// Returns whether the operator has discarded this volume's data in favour of the other node's.
    fn is_superseded(&self, site: &Site) -> bool {
        let from = self.device.settings.from.as_ref();
        from.is_some_and(|from| *from != site.me.name) && !self.filled.exists()
    }

    /// Writes new metadata that marks the volume as empty. The volume must have no content. As an
    /// exception, it may hold a mirror if `is_given_up` is set.
    fn reset_metadata(&self, is_given_up: bool) -> Outcome {
        self.device.bring_down()?;
        let volume = &self.device.settings.volume;
        if !(is_given_up && volume::detect_content(volume)? == Content::Mirror) {
            volume::check_empty(volume)?;
        }
        self.device.run_drbdmeta(&["create-md"])?;
        files::remove_durably(&self.failed)
    }

    /// Writes a fresh generation identifier to new DRBD metadata, which makes this copy the source
    /// of a full synchronisation.
    fn begin_generation(&self, site: &Site) -> Outcome {
        let random =
            || quorum_arbiter::host::random::random_u32().map_err(|why| Trouble(why.to_string()));
        // Clear the lowest bit, which DRBD reads as "primary". Avoid small numbers, which have
        // special meanings.
        let generation = format!("{:08X}{:08X}", random()? | 1, random()? & !1);
        self.device
            .run_drbdmeta(&["set-gi", &format!("{generation}:0:0:0:1:1")])?;
        self.bring_up(site)
    }

    /// Returns DRBD's generation identifiers and the volume size. Rereads them if they may have
    /// changed.
    fn generations_and_size(&mut self, state: State) -> Result<(Vec<u64>, Option<u64>), Trouble> {
        let state = State {
            out_of_sync_kib: 0,
            disk_progress: None,
            ..state
        };
        let read = self.read.take();
        let read = match read
            .filter(|(at, then, ..)| *then == state && at.elapsed() < VOLUME_REREAD_INTERVAL)
        {
            Some(read) => read,
            None if self.is_resizing() => return Err(Trouble("DRBD is resizing".into())),
            None => {
                let bytes = volume::size_in_bytes(&self.device.settings.volume);
                (Instant::now(), state, self.device.generations()?, bytes)
            }
        };
        let (.., generations, bytes) = self.read.insert(read);
        Ok((generations.clone(), *bytes))
    }

    /// Returns whether a resize is running, which would block other calls of `drbdsetup`.
    fn is_resizing(&self) -> bool {
        self.resizing.as_ref().is_some_and(|one| !one.is_finished())
    }

    fn fill_observation(&mut self, site: &Site, state: &State, sight: &mut CopyObservation) {
        sight.faults.extend(state::helper_fault());
        let since = self.waits_since.take().unwrap_or_else(Instant::now);
        self.waits_since = state.is_suspended.then_some(since);
        if state.is_suspended && since.elapsed() > WRITE_SUSPENSION_MAX {
            sight.faults.push("its writes are suspended".into());
        }
        let progress = state.disk_progress.filter(|_| !state.is_suspended);
        let unchanged = self.disk_progress.filter(|(old, _)| Some(*old) == progress);
        self.disk_progress = unchanged.or(progress.map(|count| (count, Instant::now())));
        if unchanged.is_some_and(|(_, since)| since.elapsed() > DISK_STALL_MAX) {
            sight.faults.push("its disk does not respond".into());
        }
        if sight.data == Data::Failed {
            sight.flaw = Some("its disk has failed, or DRBD has marked it outdated".into());
        }
        let should_connect = site.holder.is_some() && site.peers.iter().any(|one| one.is_present);
        if state.is_connected || !should_connect {
            self.attempts = Attempts::default();
        }
        let own = sight.lineage.as_ref();
        let refusal = self.attempts.fault(&site.group, &site.me.name, own);
        sight.faults.extend(refusal);
        if state.is_primary && state.is_in_sync && state.out_of_sync_kib > 0 {
            let (kib, group) = (state.out_of_sync_kib, &site.group);
            let peer = self
                .linked_peer(site)
                .map_or(FORMER_PEER, |peer| &peer.name);
            sight.faults.push(format!(
                "verification found {kib} KiB out of sync; run: qctl group refill {group} --on {peer}"
            ));
        }
    }

    /// Grows the device once both volumes have grown.
    fn grow(&mut self, site: &Site, state: &State) -> Outcome {
        if self.is_resizing() {
            return Ok(());
        }
        if let Some(Ok(outcome)) = self.resizing.take().map(JoinHandle::join) {
            return outcome;
        }
        let theirs = self
            .linked_peer(site)
            .and_then(|peer| peer.fact(&self.resource, "bytes"));
        let own = self.read.as_ref().and_then(|(.., bytes)| *bytes);
        let both = own.zip(theirs.and_then(|bytes| bytes.parse::<u64>().ok()));
        let Some(bytes) = both.map(|(own, theirs)| own.min(theirs)) else {
            return Ok(());
        };
        // The metadata takes 36 KiB, and one bit for each 4 KiB.
        let usable = bytes.saturating_sub(bytes / 32768 + (1 << 20)) / 1024;
        let has_room = self.device.size_in_kib().is_some_and(|kib| kib < usable);
        if state.is_in_sync && has_room && self.resized_to.replace(bytes) != Some(bytes) {
            let device = self.device.clone();
            let thread = Builder::new()
                .name("resize".into())
                .spawn(move || device.resize());
            self.resizing = Some(thread.map_err(|why| Trouble(why.to_string()))?);
        }
        Ok(())
    }

    fn peer_link_status(&self, site: &Site, state: &State) -> (String, Link) {
        let link = match (self.device.is_alone(), state.is_in_sync) {
            (true, true) => Link::Ready,
            (true, false) => Link::Apart,
            (false, true) => Link::Current,
            (false, false) => Link::Lost,
        };
        let peer = self
            .linked_peer(site)
            .map_or(FORMER_PEER, |peer| &peer.name);
        (peer.to_owned(), link)
    }
}

impl Standby for MirrorCopy {
    fn inspect(&mut self, site: &Site) -> Result<CopyObservation, Trouble> {
        let state = self.attach_and_read_state(site)?;
        let data = match state.disk {
            _ if self.failed.exists() => Data::Failed,
            LocalDiskState::Detached if !state.is_primary && !state.has_network => Data::Empty,
            LocalDiskState::Detached | LocalDiskState::Failing => Data::Failed,
            LocalDiskState::Changing => return Err(Trouble("DRBD is attaching its disk".into())),
            LocalDiskState::Inconsistent => Data::Partial,
            // DRBD briefly reports a standby as outdated whenever it connects.
            LocalDiskState::Outdated if !state.has_network => Data::Failed,
            LocalDiskState::Outdated | LocalDiskState::Whole => Data::Whole,
        };
        let stand = match (state.is_primary, state.has_network) {
            (true, _) => Stand::Primary,
            (false, true) => Stand::Standby,
            (false, false) => Stand::Apart,
        };
        let mut sight = CopyObservation::new(data, stand);
        let refusal = self.update_secret(site, &state).err();
        sight.warnings.extend(refusal.map(|Trouble(why)| why));
        // If the connection broke after the promotion was recorded in the log, the promotion waits
        // for a new log entry.
        let is_held = self.device.is_leading() && !self.device.is_alone() && !state.is_in_sync;
        if state.is_primary || is_held && site.holder.as_ref() == Some(&site.me.name) {
            sight.stand = Stand::Primary;
            sight.links.extend([self.peer_link_status(site, &state)]);
        } else if state.is_in_sync && state.disk == LocalDiskState::Whole {
            let link = if state.is_peer_primary {
                Link::Awaited
            } else {
                Link::Current
            };
            sight
                .links
                .extend(self.linked_peer(site).map(|peer| (peer.name.clone(), link)));
        }
        sight.content = Some(copies::Content::Opaque);
        // The cluster must record the loss of the peer even if the read failed. Note that a device
        // demoted while suspended keeps its suspended flag until its next promotion.
        if data == Data::Whole
            && !(state.is_suspended && state.is_primary)
            && !is_held
            && let Ok((generations, bytes)) = self.generations_and_size(state)
        {
            sight.content = Some(copies::Content::Generations(generations.clone()));
            let starts = generations.into_iter().map(|name| (name, 0));
            sight.lineage = Some(Lineage::new(0, starts.collect(), 0));
            sight
                .facts
                .set("bytes", bytes.unwrap_or_default().to_string());
        }
        if self.seed.exists() {
            sight.content = Some(copies::Content::Unused);
        }
        self.fill_observation(site, &state, &mut sight);
        let size = self.device.size_in_kib().filter(|kib| *kib > 0);
        // A resize on the primary also moves the standby's metadata.
        if std::mem::replace(&mut self.kib, size).is_some_and(|before| Some(before) < size)
            && !self.is_resizing()
        {
            self.device.record_metadata_location();
        }
        let size = size.filter(|_| state.is_sync_target);
        sight.filled = size.and_then(|size| {
            let filled = size.saturating_sub(state.out_of_sync_kib) * 1000;
            u16::try_from(filled.checked_div(size)?).ok()
        });
        Ok(sight)
    }

    fn refresh(&mut self, _: bool) -> Outcome {
        (self.read, self.has_searched) = (None, false);
        Ok(())
    }

    /// Creates the mirror. The volume is unused, so its current bytes serve as the initial content.
    fn create(&mut self, site: &Site, progress: &mut Progress<'_>) -> Outcome {
        progress("is creating the mirror", None)?;
        if !self.seed.exists() {
            volume::check_empty(&self.device.settings.volume)?;
            files::put_durably(&self.seed, "")?;
        }
        self.reset_metadata(true)?;
        self.begin_generation(site)
    }

    fn follow(&mut self, site: &Site, source: &Source<'_>, _: &mut Progress<'_>) -> Outcome {
        self.device.clear_leading()?;
        let is_superseded = self.is_superseded(site);
        let is_void = self.failed.exists() || self.seed.exists() || source.is_void || is_superseded;
        if is_void || self.device.state()?.disk == LocalDiskState::Detached {
            self.device.bring_down()?;
            if is_void || volume::detect_content(&self.device.settings.volume)? != Content::Mirror {
                self.reset_metadata(is_void)?;
                files::remove_durably(&self.seed)?;
            }
            if is_superseded {
                files::put_durably(&self.filled, "")?;
            }
            self.bring_up(site)?;
        }
        let (me, peer) = (self.address(&site.me)?, self.address(source.peer)?);
        self.attempts.record(source.lineage);
        self.connect(site, (me, peer), true)
    }

    fn continue_with(&mut self, _: &Site, _: &Source<'_>) -> Outcome {
        self.device.clear_leading()
    }

    fn part(&mut self, _: &Site) -> Outcome {
        self.device.clear_leading()?;
        self.device.force_disconnect()?;
        if self.device.demote().is_ok() {
            return Ok(());
        }
        self.device.fail_io()?;
        self.device.demote()
    }

    fn wait_for(&mut self, site: &Site, nodes: &BTreeSet<String>) -> Outcome {
        self.device.set_alone(nodes.is_empty())?;
        // DRBD would wait for its own timeout.
        if nodes.is_empty() && !self.linked_peer(site).is_some_and(|peer| peer.is_present) {
            self.device.force_disconnect()?;
        }
        Ok(())
    }

    fn prepare(&mut self, site: &Site, promotion: &Promotion<'_>) -> Outcome {
        if promotion.is_restored {
            // DRBD's bitmap does not track the blocks that the restore changed.
            self.reset_metadata(true)?;
            self.begin_generation(site)?;
        } else if promotion.is_forced && self.failed.exists() {
            self.device.bring_down()?;
            files::remove_durably(&self.failed)?;
            self.bring_up(site)?;
        }
        files::remove_durably(&self.seed)?;
        // Record that the volume has the data. The `from` parameter no longer identifies the source
        // node once that node is renamed.
        if self.device.settings.from.is_some() {
            files::put_durably(&self.filled, "")?;
        }
        self.device.mark_leading()?;
        self.device.set_alone(promotion.awaited.is_empty())
    }

    /// Connects a primary to its peer, but only while the cluster does not record the peer as a
    /// current copy.
    fn tend(&mut self, site: &Site) -> Outcome {
        let state = self.device.state()?;
        if !state.is_primary {
            return Ok(());
        }
        self.grow(site, &state)?;
        let is_stuck = state.is_suspended && self.device.is_alone();
        let since = self.suspended_since.take().unwrap_or_else(Instant::now);
        self.suspended_since = is_stuck.then_some(since);
        let is_overdue = is_stuck && since.elapsed() > FENCE_PEER_EXIT_TIMEOUT;
        let peer = site.peers.first().filter(|_| self.device.is_alone());
        let Some(peer) = peer.filter(|peer| peer.is_present || is_overdue) else {
            return Ok(());
        };
        let (me, peer) = (self.address(&site.me)?, self.address(peer)?);
        // A disconnect makes DRBD call the `fence-peer` handler again. This requires a prior
        // connection attempt, even if the peer is absent.
        if is_overdue && state.has_network || !self.device.is_linked_to(peer) {
            self.suspended_since = None;
            self.device.force_disconnect()?;
        }
        let is_due = self
            .connected_at
            .is_none_or(|at| at.elapsed() > RECONNECT_DELAY);
        if is_due && !self.device.state()?.has_network {
            self.connected_at = Some(Instant::now());
            self.attempts.record(None);
            self.connect(site, (me, peer), false)?;
        }
        Ok(())
    }

    fn retire(&mut self, site: &Site) -> Outcome {
        if !self.device.is_ours() {
            return Ok(());
        }
        self.part(site)?;
        self.device.bring_down()
    }
}
