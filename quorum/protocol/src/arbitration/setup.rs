//! The one value from which an arbitration machine is built.

use super::persistent::Persistent;
use super::spc2::Spc2;
use super::{Arbitration, Config, KeyMarks, Lineage, Machine, Mode, StopMarks};
use scsi::reservation::Key;

/// Every option of a machine, and every fact that it needs about its host.
///
/// This type has no default on purpose: a new field does not compile until the driver and each
/// simulated world supply it. `quorum/tests/one_constructor.rs` checks that they have no other way.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Setup {
    /// The protocol, cluster, node, times and policy.
    pub config: Config,
    /// What is known about the disk's paths.
    pub path_traits: PathTraits,
    /// The keys of this host's earlier arbiters. The machine tests for a twin if another key holds
    /// the disk under its number. With `None`, the driver guarantees that there is no twin.
    pub lineage: Option<Lineage>,
    /// Whether the host may still have writes from an earlier term. The machine then stops with
    /// [`super::Refused::CannotRegister`] instead of challenging.
    pub has_old_writes: bool,
    /// Whether to register, but not take the disk until [`Arbitration::allow_contending`].
    pub stands_in_line: bool,
    /// Whether each take waits for [`Arbitration::permit`].
    pub asks_first: bool,
    /// The flags of the first key, if it has any.
    pub marks: Option<KeyMarks>,
    /// Whether an owner's term lapses, instead of ending, when its proof expires. A later
    /// [`super::Output::ProvedUntil`] then shows that no other node has held the disk. The client
    /// limits the lapse with [`super::Arbitration::end_term`].
    pub outlasts_pauses: bool,
    /// Whether [`super::Input::Release`] leaves a disk reserved that was reserved when this node
    /// took it. The node that lost it then may still have writes, which an open disk would admit.
    pub keeps_disk_closed: bool,
    /// Whether a challenger that gives up shows the owner a canary first, so that the owner no
    /// longer counts it as waiting. That delays the stop by up to one round.
    pub announces_withdrawal: bool,
    /// What the machine does about stop marks. An owner leaves one only after
    /// [`super::Request::AllowMark`].
    pub stop_marks: StopMarks,
    /// Keys that count as this cluster's although their tag is another. The machine replaces or
    /// preempts them after its own challenge wait, so their owners must never lead.
    pub former_keys: Vec<Key>,
    /// Whether an owner registers its key again now and then, to time a reservation change. Only
    /// a [`super::Control`] makes it do so.
    pub rehearses_changes: bool,
}

/// What the driver knows about a disk's paths before the start.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct PathTraits {
    /// Whether paths may be added. The reservation type must then admit them from the start.
    pub may_grow: bool,
    /// Whether the target takes any session of the holder's iSCSI name and portal group for the
    /// holder, registered or not. LIO does, because it compares only four bytes of the ISID.
    pub confuses_sessions: bool,
    /// Whether a hypervisor or a multipath map may repeat a REGISTER on paths of its own.
    pub may_hide_paths: bool,
}

impl Setup {
    /// Builds an idle machine. SCSI-2 has no keys and one path, so in that mode only `config` and
    /// `has_old_writes` have an effect.
    ///
    /// # Panics
    /// If `config` has no path.
    #[must_use]
    pub fn build(self) -> Arbitration {
        Arbitration(match self.config.mode {
            Mode::Persistent => Machine::Persistent(Box::new(Persistent::new(self))),
            Mode::Spc2 => Machine::Spc2(Box::new(Spc2::new(self.config, self.has_old_writes))),
        })
    }

    /// Returns the setup of [`Arbitration::new`], which has no option enabled.
    pub(super) const fn plain(config: Config) -> Self {
        Self {
            config,
            path_traits: PathTraits {
                may_grow: false,
                confuses_sessions: false,
                may_hide_paths: false,
            },
            lineage: None,
            has_old_writes: false,
            stands_in_line: false,
            asks_first: false,
            marks: None,
            outlasts_pauses: false,
            keeps_disk_closed: false,
            announces_withdrawal: false,
            stop_marks: StopMarks::Ignored,
            former_keys: Vec::new(),
            rehearses_changes: false,
        }
    }
}
