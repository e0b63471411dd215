//! The standby part of a mirror.
//!
//! | durable note | meaning |
//! |---|---|
//! | `failed` | the disk has reported an error, so it may lack writes that DRBD's metadata does not show |
//! | `seed` | this node has made the first metadata, and the group has not run on it yet |

use super::device::Device;
use super::settings::Settings;
use super::state::{self, Disk, State};
use super::volume::{self, Content};
use crate::kinds::standby::{Peer, Progress, Sight, Site, Source, Stand, Standby, files, folder};
use crate::kinds::{Outcome, Place, Trouble};
use quorum_core::copies::{Data, Link};
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// A primary that DRBD has disconnected tries again after this time.
const CONNECT_AGAIN: Duration = Duration::from_secs(1);
/// `fence-peer` ends within this time of its answer, unless somebody has killed it.
const RESUMED_WITHIN: Duration = Duration::from_secs(10);
/// The link of a peer that is no node of the group any more.
const FORMER_PEER: &str = "its former peer";

pub(in crate::kinds) fn standby(place: Place, notes: PathBuf) -> Result<Box<dyn Standby>, Trouble> {
    Ok(Box::new(MirrorCopy {
        device: Device::new(&Settings::new(&place)?, folder(&place)?),
        failed: notes.join("failed"),
        seed: notes.join("seed"),
        connected_at: None,
        suspended_since: None,
    }))
}

struct MirrorCopy {
    device: Device,
    failed: PathBuf,
    seed: PathBuf,
    connected_at: Option<Instant>,
    suspended_since: Option<Instant>,
}

impl MirrorCopy {
    fn address(&self, peer: &Peer) -> Result<IpAddr, Trouble> {
        peer.address(self.device.settings.network)
    }

    /// The node that the connection leads to.
    fn linked<'a>(&self, site: &'a Site) -> Option<&'a Peer> {
        let is_it = |peer: &&Peer| {
            self.address(peer)
                .is_ok_and(|at| self.device.is_linked_to(at))
        };
        site.peers.iter().find(is_it)
    }

    fn up(&self, site: &Site) -> Outcome {
        self.device.up(self.address(&site.me)?, &self.failed)
    }

    /// Attaches a volume that has metadata, because only then DRBD says what it holds.
    fn attached(&self, site: &Site) -> Result<State, Trouble> {
        let Settings { minor, volume, .. } = &self.device.settings;
        if state::of(*minor)?.is_some() && !self.device.is_ours() {
            if !self.device.settings.is_adopted {
                let why = format!("/dev/drbd{minor} belongs to another DRBD resource");
                return Err(Trouble(why));
            }
            self.device.down()?;
        }
        let state = self.device.state()?;
        let is_idle = state.disk == Disk::Detached && !state.is_primary && !state.has_network;
        if is_idle && !self.failed.exists() && volume::content(volume)? == Content::Mirror {
            // A primary that was ended has left a device without a disk.
            self.device.down()?;
            self.up(site)?;
            return self.device.state();
        }
        Ok(state)
    }

    /// Writes new metadata, by which the volume holds nothing.
    fn empty(&self) -> Outcome {
        self.device.down()?;
        let volume = &self.device.settings.volume;
        let is_ours = self.failed.exists() || self.seed.exists();
        if !(is_ours && volume::content(volume)? == Content::Mirror) {
            volume::is_empty(volume)?;
        }
        self.device.meta(&["create-md"])?;
        files::forget(&self.failed)
    }

    fn link(&self, site: &Site, state: &State) -> (String, Link) {
        let link = match (self.device.is_alone(), state.is_in_sync) {
            (true, true) => Link::Ready,
            (true, false) => Link::Apart,
            (false, true) => Link::Current,
            (false, false) => Link::Lost,
        };
        let peer = self.linked(site).map_or(FORMER_PEER, |peer| &peer.name);
        (peer.to_owned(), link)
    }
}

impl Standby for MirrorCopy {
    fn look(&mut self, site: &Site) -> Result<Sight, Trouble> {
        let state = self.attached(site)?;
        let data = match state.disk {
            _ if self.failed.exists() => Data::Failed,
            Disk::Detached if !state.is_primary && !state.has_network => Data::Empty,
            Disk::Detached | Disk::Failing => Data::Failed,
            Disk::Changing => return Err(Trouble("DRBD is attaching its disk".into())),
            Disk::Inconsistent => Data::Partial,
            // A standby is outdated for a moment whenever it connects.
            Disk::Outdated if !state.has_network => Data::Failed,
            Disk::Outdated | Disk::Whole => Data::Whole,
        };
        let stand = match (state.is_primary, state.has_network) {
            (true, _) => Stand::Primary,
            (false, true) => Stand::Standby,
            (false, false) => Stand::Apart,
        };
        let mut sight = Sight::new(data, stand);
        if state.is_primary {
            sight.links.extend([self.link(site, &state)]);
        }
        let size = self.device.kib().filter(|_| state.is_sync_target);
        sight.filled = size.and_then(|size| {
            let filled = size.saturating_sub(state.out_of_sync_kib) * 1000;
            u16::try_from(filled.checked_div(size)?).ok()
        });
        Ok(sight)
    }

    /// The volume is empty, so whatever it holds is as good as any other first content. A generation
    /// identifier says so, and makes this copy the source of the first synchronisation.
    fn create(&mut self, site: &Site, progress: &mut Progress<'_>) -> Outcome {
        progress("creates the mirror", None)?;
        if !self.seed.exists() {
            volume::is_empty(&self.device.settings.volume)?;
            files::keep(&self.seed, "")?;
        }
        self.empty()?;
        let random = || crate::host::random::random_u32().map_err(|why| Trouble(why.to_string()));
        // The lowest bit would mean "primary", and small numbers have meanings of their own.
        let generation = format!("{:08X}{:08X}", random()? | 1, random()? & !1);
        self.device
            .meta(&["set-gi", &format!("{generation}:0:0:0:1:1")])?;
        self.up(site)
    }

    fn follow(&mut self, site: &Site, source: &Source<'_>, _: &mut Progress<'_>) -> Outcome {
        self.device.resign()?;
        let is_void = self.failed.exists() || self.seed.exists();
        if is_void || self.device.state()?.disk == Disk::Detached {
            self.device.down()?;
            if is_void || volume::content(&self.device.settings.volume)? != Content::Mirror {
                self.empty()?;
                files::forget(&self.seed)?;
            }
            self.up(site)?;
        }
        let (me, peer) = (self.address(&site.me)?, self.address(source.peer)?);
        self.device.connect(me, peer, true)
    }

    fn part(&mut self, _: &Site) -> Outcome {
        self.device.resign()?;
        self.device.cut()?;
        if self.device.demote().is_ok() {
            return Ok(());
        }
        self.device.fail_io()?;
        self.device.demote()
    }

    fn wait_for(&mut self, site: &Site, nodes: &BTreeSet<String>) -> Outcome {
        self.device.set_alone(nodes.is_empty())?;
        // DRBD would wait for its own timeout.
        if nodes.is_empty() && !self.linked(site).is_some_and(|peer| peer.is_present) {
            self.device.cut()?;
        }
        Ok(())
    }

    fn prepare(&mut self, site: &Site, is_forced: bool) -> Outcome {
        if is_forced && self.failed.exists() {
            self.device.down()?;
            files::forget(&self.failed)?;
            self.up(site)?;
        }
        files::forget(&self.seed)?;
        self.device.lead()?;
        self.device.set_alone(true)
    }

    /// A primary connects only while the record does not name its peer.
    fn tend(&mut self, site: &Site) -> Outcome {
        let state = self.device.state()?;
        let is_stuck = state.is_suspended && self.device.is_alone();
        let since = self.suspended_since.take().unwrap_or_else(Instant::now);
        self.suspended_since = is_stuck.then_some(since);
        let peer = site.peers.first().filter(|peer| peer.is_present);
        let Some(peer) = peer.filter(|_| self.device.is_alone() || is_stuck) else {
            return Ok(());
        };
        let (me, peer) = (self.address(&site.me)?, self.address(peer)?);
        // A disconnect makes DRBD call the handler again.
        if is_stuck && since.elapsed() > RESUMED_WITHIN || !self.device.is_linked_to(peer) {
            self.suspended_since = None;
            self.device.cut()?;
        }
        let is_due = self
            .connected_at
            .is_none_or(|at| at.elapsed() > CONNECT_AGAIN);
        if is_due && !self.device.state()?.has_network {
            self.connected_at = Some(Instant::now());
            self.device.connect(me, peer, false)?;
        }
        Ok(())
    }

    fn retire(&mut self, site: &Site) -> Outcome {
        if !self.device.is_ours() {
            return Ok(());
        }
        self.part(site)?;
        self.device.down()
    }
}
