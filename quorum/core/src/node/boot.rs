//! Handles a machine that boots and cannot tell whether the cluster has continued without it.
//!
//! The cluster may have abandoned this node's quorum disk, leaving the disk undefended and its log
//! intact, or this machine may be a clone. The node therefore takes no disk in these cases:
//!
//! | the node | waits for |
//! |---|---|
//! | knows other nodes, and has no network link | a link |
//! | knows other nodes, and hosts the only voting disk | a heartbeat of another node |
//! | hosts a disk that was last used on other hardware | a heartbeat of another node |
//!
//! An operator can end any wait. None applies to a service that restarts while its groups are
//! running, or to a node that has been a member since it booted.

use super::{Node, Now};
use crate::database::Database;
use crate::ids::Position;
use crate::views::DiskPlace;

/// What a driver knows about a machine on which no service has ended the wait since the boot.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct FreshBoot {
    /// The WWID of the disk that this node hosts, or would host.
    pub own_disk: String,
    /// Whether that disk was last used on other hardware.
    pub has_other_hardware: bool,
    /// The position of the log on that disk, if that log has no other voter.
    pub sole_voter_at: Option<Position>,
}

impl FreshBoot {
    /// Describes a boot on the usual hardware. `log` is the content of the node's own disk.
    #[must_use]
    pub fn new(own_disk: String, log: Option<&Database>) -> Self {
        let has_no_other = |log: &&Database| {
            let set = log.views().cluster.disks.as_ref();
            set.is_some_and(|set| set.forms_quorum(|wwid| wwid == own_disk))
        };
        Self {
            sole_voter_at: log.filter(has_no_other).map(Database::position),
            has_other_hardware: false,
            own_disk,
        }
    }
}

/// Why a node waits for another node after its boot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PeerWait {
    /// Its own disk would make it the owner.
    SoleVoter,
    /// It may be a clone.
    OtherHardware,
}

/// The state that decides whether to wait.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Boot {
    /// Whether resources were running when the service started, which means that the host has not
    /// just booted.
    pub(super) found_running: bool,
    /// Whether an operator has allowed the node to start without the others.
    starts_alone: bool,
    /// Set from the boot until the node has no more reason to wait for a peer.
    fresh: Option<FreshBoot>,
}

impl Boot {
    pub(super) const fn is_fresh(&self) -> bool {
        self.fresh.is_some()
    }
}

impl Node {
    /// Lets this node start without the others. The operator asserts that all other nodes are off
    /// and will stay off.
    pub fn start_alone(&mut self, now: Now) {
        self.boot.starts_alone = true;
        self.propagate_outputs(now);
    }

    /// Tells a node that has just been created that its machine has booted.
    pub fn on_fresh_boot(&mut self, now: Now, boot: FreshBoot) {
        self.boot.fresh = Some(boot);
        self.propagate_outputs(now);
    }

    /// Returns whether later services need no [`Self::on_fresh_boot`] until the next boot.
    #[must_use]
    pub const fn has_passed_boot(&self) -> bool {
        !self.boot.is_fresh()
    }

    /// Returns whether this node is holding back because it has had no network link since boot.
    #[must_use]
    pub fn waits_for_link(&self) -> bool {
        self.is_cut_off() && self.knows_others() && !self.may_start_unheard()
    }

    /// Returns why this node is holding back until it hears another node.
    #[must_use]
    pub fn waits_for_peer(&self) -> Option<PeerWait> {
        let boot = self.boot.fresh.as_ref()?;
        if boot.has_other_hardware {
            return Some(PeerWait::OtherHardware);
        }
        let views = self.views();
        let is_alone = |disks: &[DiskPlace]| matches!(disks, [only] if only.wwid == boot.own_disk);
        let decides = match &views.cluster.disks {
            // The log on the disk may have completed a change that the replica has only begun.
            Some(set) => is_alone(&set.present) || is_alone(&set.next) || is_alone(&set.wanted),
            None => views.cluster.disk.as_ref() == Some(&boot.own_disk),
        };
        // The replica may lack even the start of that change.
        let decides = decides || boot.sole_voter_at > Some(self.replica().position());
        let mut nodes = views.nodes.values();
        (decides && nodes.any(|node| node.number != self.me && !node.evicted))
            .then_some(PeerWait::SoleVoter)
    }

    /// Ends the waits whose reason is gone, and keeps membership in discovery during the others.
    pub(super) fn update_boot_wait(&mut self, now: Now) {
        if self.boot.is_fresh()
            && (self.may_start_unheard() || self.membership.others().any(|other| other.heard))
        {
            self.boot.fresh = None;
        }
        let waits = self.waits_for_link() || self.waits_for_peer().is_some();
        self.membership.waits_for_link(now.at, waits);
    }

    fn knows_others(&self) -> bool {
        self.membership.others().next().is_some()
    }

    const fn may_start_unheard(&self) -> bool {
        self.boot.found_running || self.boot.starts_alone || self.belonged || self.term.is_some()
    }
}
