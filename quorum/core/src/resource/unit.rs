//! What a node's monitors are asked to do, and what they say.

use crate::Instant;
use crate::ids::Position;
use minicbor::{Decode, Encode};
use std::collections::BTreeMap;
use std::time::Duration;

/// One resource of one assignment of its group: an order or an answer about an earlier assignment is never taken for one
/// about this.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Unit {
    /// The group.
    pub group: String,
    /// The position of the assignment that it runs under.
    pub assignment: Position,
    /// The resource.
    pub resource: String,
}

/// What a resource is.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Spec {
    /// Its type, such as `command`.
    pub kind: String,
    /// What the type wants to know.
    pub parameters: BTreeMap<String, String>,
    /// The resources of the group that are online before it starts, and that stop after it.
    pub needs: Vec<String>,
    /// What happens when it fails.
    pub restart: Restart,
    /// How long it may take to start without a sign of progress before it has failed.
    pub start_within: Duration,
    /// How long it may take to stop before it is forced.
    pub stop_within: Duration,
    /// How often it is looked at while it runs.
    pub checks: Checks,
    /// It has a monitor process of its own.
    pub own_monitor: bool,
    /// Somebody has cleared its failures here: earlier ones do not count.
    pub cleared: Option<Position>,
}

impl Spec {
    /// Is it more than what services need: their addresses, disks and volumes?
    #[must_use]
    pub fn is_service(&self) -> bool {
        const NEEDED: [&str; 12] = [
            "IPaddr",
            "IPaddr2",
            "IPv6addr",
            "Filesystem",
            "LVM",
            "LVM-activate",
            "Raid1",
            "ZFS",
            "crypt",
            "iscsi",
            "lvmlockd",
            "mdraid",
        ];
        let agent = self.kind.strip_prefix("ocf:heartbeat:");
        let is_needed = agent.is_some_and(|agent| NEEDED.contains(&agent));
        !is_needed && !["address", "filesystem"].contains(&self.kind.as_str())
    }

    /// Does it write what is in memory to a disk when it stops?
    #[must_use]
    pub fn is_file_system(&self) -> bool {
        ["filesystem", "ocf:heartbeat:Filesystem"].contains(&self.kind.as_str())
    }

    /// Is it a file system that no disk guards? As long as anything of it is left here, another node that mounts it damages it.
    #[must_use]
    pub fn is_unguarded(&self) -> bool {
        match self.kind.as_str() {
            "filesystem" | crate::migration::GUEST => self
                .parameters
                .get("fence")
                .is_some_and(|fence| fence.split(',').any(|one| one.trim() == "none")),
            "ocf:heartbeat:Filesystem" => true,
            _ => false,
        }
    }
}

/// How often a resource is looked at while it runs.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Checks {
    /// From one quick look to the next.
    pub quick: Duration,
    /// From one thorough look to the next.
    pub thorough: Duration,
}

/// The original's.
impl Default for Checks {
    fn default() -> Self {
        Self {
            quick: Duration::from_secs(5),
            thorough: Duration::from_mins(1),
        }
    }
}

/// What happens when a resource fails.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Restart {
    /// So often it is started again on the spot …
    pub times: u32,
    /// … within this period.
    pub within: Duration,
    /// A failure beyond that is one of the whole group, which then moves.
    pub moves_group: bool,
}

/// The original's: three times in fifteen minutes, then the group moves.
impl Default for Restart {
    fn default() -> Self {
        Self {
            times: 3,
            within: Duration::from_mins(15),
            moves_group: true,
        }
    }
}

/// What the monitors are asked to do. In order.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Order {
    /// Everything that runs may go on until this point. Each monitor silences what it runs there by itself.
    Prolong(Instant),
    /// Start it. Its group may go on until the point of the last [`Self::Prolong`].
    Start(Unit, Box<Spec>),
    /// Stop it in good order; when its time is over, freeze it, take its addresses away, say [`News::Silent`], and end it.
    Stop(Unit, Duration),
    /// Let the frozen group go on.
    Thaw(String, Position),
    /// End the group at once and whole, frozen first: none of its code runs again.
    End(String, Position),
}

/// What the monitors say.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum News {
    /// It runs.
    Online(Unit),
    /// It has stopped, as it was asked to, and left nothing. Each [`Order::Stop`] has this one answer, whatever became of the
    /// resource before that order came.
    Offline(Unit),
    /// It has failed, and by now nothing of it is left.
    Cleared(Unit),
    /// How far it is, for people.
    Says(Unit, String),
    /// It could not start, or stopped by itself, or does not answer its checks. Nothing of it is left.
    Failed(Unit, String),
    /// The same, and what is left of it is being taken away: [`Self::Cleared`] or [`Self::Silent`] follows.
    Failing(Unit, String),
    /// As [`Self::Failing`], and it says that it cannot run on this node at all.
    Unfit(Unit, String),
    /// It was silenced by force: none of its code runs again, and its addresses are gone. Something of it is still there.
    Silent(Unit, String),
    /// Its last grant has ended: the group is frozen, and its addresses are gone.
    Frozen(String, Position),
    /// The group goes on.
    Thawed(String, Position),
    /// It was told to end: none of its code runs again, and something of it is still there. [`Self::Ended`] follows.
    Ending(String, Position),
    /// Nothing of the group is left.
    Ended(String, Position),
}

impl News {
    /// The group that it is about.
    #[must_use]
    pub fn group(&self) -> &str {
        match self {
            Self::Online(unit)
            | Self::Offline(unit)
            | Self::Cleared(unit)
            | Self::Says(unit, _)
            | Self::Failed(unit, _)
            | Self::Failing(unit, _)
            | Self::Unfit(unit, _)
            | Self::Silent(unit, _) => &unit.group,
            Self::Frozen(group, _)
            | Self::Thawed(group, _)
            | Self::Ending(group, _)
            | Self::Ended(group, _) => group,
        }
    }
}

/// What a monitor ran when the service started.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Found {
    /// Which.
    pub unit: Unit,
    /// What it is.
    pub spec: Spec,
    /// How it is.
    pub state: State,
    /// Its group is frozen.
    pub frozen: bool,
}

/// How a resource is.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub enum State {
    /// It waits for those that it needs.
    #[n(0)]
    Waiting,
    /// It was told to start.
    #[n(1)]
    Starting,
    /// It runs.
    #[n(2)]
    Online,
    /// It was told to stop.
    #[n(3)]
    Stopping,
    /// It has stopped.
    #[n(4)]
    Offline,
    /// It has failed and is not started again here.
    #[n(5)]
    Failed(#[n(0)] String),
    /// It was silenced by force, and this is left of it.
    #[n(6)]
    Leftover(#[n(0)] String),
}
