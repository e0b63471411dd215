//! Everything that can be asked for.

use super::Revision;
use crate::database::Value;
use crate::ids::Position;
use crate::level::Level;
use crate::views::DiskPlace;
use minicbor::{Decode, Encode};

/// One thing that can be asked for. Numbers are never given again: neighbouring versions understand each other.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
#[non_exhaustive]
pub enum Verb {
    /// The first change of a cluster: it exists, with one node.
    #[n(0)]
    CreateCluster {
        /// Its name.
        #[n(0)]
        name: String,
        /// The quorum disk, by its wwid.
        #[n(1)]
        disk: String,
        /// `pr` or `scsi2`.
        #[n(2)]
        mode: String,
        /// The set of times it lives by.
        #[n(3)]
        profile: String,
        /// The name of its first node.
        #[n(4)]
        node: String,
        /// The fingerprint of that node's certificate.
        #[n(5)]
        fingerprint: String,
        /// Where it is reached.
        #[n(6)]
        addresses: Vec<String>,
    },
    /// All groups stop, and are still wanted.
    #[n(1)]
    StopCluster,
    /// What was wanted runs again.
    #[n(2)]
    StartCluster,
    /// This disk is to be the quorum disk: the owner takes it, and then moves there.
    #[n(3)]
    WantDisk {
        /// The disk.
        #[n(0)]
        disk: DiskPlace,
    },
    /// The present quorum disk stays.
    #[n(4)]
    KeepDisk,
    /// The owner has the wanted disk, and all know of it: from this change on it is the quorum disk.
    #[n(5)]
    MoveToDisk {
        /// Its world-wide name.
        #[n(0)]
        wwid: String,
        /// The change that wants it: all know that one.
        #[n(1)]
        since: Position,
    },
    /// These are to be the quorum disks: the owner takes them, writes its log there, and then changes the set.
    #[n(90)]
    WantDisks {
        /// One, three or five. Each new one carries an empty log of the cluster.
        #[n(0)]
        disks: Vec<DiskPlace>,
        /// The disks that stand by.
        #[n(1)]
        spares: Vec<DiskPlace>,
        /// How the single quorum disk is found; without meaning once the cluster has a set.
        #[n(2)]
        present: DiskPlace,
    },
    /// Somebody works on what the cluster stands on: until then its groups are neither checked, restarted nor moved.
    #[n(8)]
    HoldCluster {
        /// In milliseconds since 1970.
        #[n(0)]
        until_ms: u64,
    },
    /// The cluster looks after its groups again.
    #[n(9)]
    UnholdCluster,
    /// Raises the cluster's protocol level. The owner refuses unless every node reports that level.
    #[n(100)]
    RaiseLevel {
        /// The new level.
        #[n(0)]
        level: Level,
    },

    /// A machine that was invited becomes a node.
    #[n(10)]
    AdmitNode {
        /// Its name.
        #[n(0)]
        node: String,
        /// The fingerprint of its certificate.
        #[n(1)]
        fingerprint: String,
        /// Where it is reached.
        #[n(2)]
        addresses: Vec<String>,
        /// It takes the place of the node with its name, which is gone for good.
        #[n(3)]
        replaces: bool,
    },
    /// The node takes no groups until it is resumed.
    #[n(11)]
    PauseNode {
        /// The node.
        #[n(0)]
        node: String,
        /// The groups that it has stay there.
        #[n(1)]
        keep: bool,
    },
    /// The node takes groups again.
    #[n(12)]
    ResumeNode {
        /// The node.
        #[n(0)]
        node: String,
        /// The groups that the cluster has moved away from it come back.
        #[n(1)]
        failback: bool,
    },
    /// The node gives its groups away and leaves.
    #[n(13)]
    LeaveNode {
        /// The node.
        #[n(0)]
        node: String,
    },
    /// The node is no part of the cluster any more.
    #[n(14)]
    EvictNode {
        /// The node.
        #[n(0)]
        node: String,
        /// The caller knows what that means.
        #[n(1)]
        yes: bool,
    },
    /// The node's losses are forgotten, and with them its quarantine.
    #[n(15)]
    ClearNode {
        /// The node.
        #[n(0)]
        node: String,
    },
    /// The node is called otherwise from now on, wherever it is named.
    #[n(16)]
    RenameNode {
        /// The node.
        #[n(0)]
        node: String,
        /// Its new name.
        #[n(1)]
        name: String,
        /// Where it is reached from now on; none: where it is now.
        #[n(2)]
        addresses: Vec<String>,
    },

    /// A group exists, and is to run.
    #[n(20)]
    CreateGroup {
        /// Its name.
        #[n(0)]
        group: String,
        /// Its settings.
        #[n(1)]
        settings: Vec<Setting>,
        /// Its resources.
        #[n(2)]
        resources: Vec<NewResource>,
    },
    /// Other settings.
    #[n(21)]
    SetGroup {
        /// The group.
        #[n(0)]
        group: String,
        /// The settings; those that are not named stay. An empty one has its default again.
        #[n(1)]
        settings: Vec<Setting>,
    },
    /// The group stops, and is forgotten.
    #[n(22)]
    DeleteGroup {
        /// The group.
        #[n(0)]
        group: String,
        /// The caller knows what that means.
        #[n(1)]
        yes: bool,
    },
    /// The group is to run; its failures are forgotten.
    #[n(23)]
    StartGroup {
        /// The group.
        #[n(0)]
        group: String,
    },
    /// The group is not to run, over failovers and power cuts.
    #[n(24)]
    StopGroup {
        /// The group.
        #[n(0)]
        group: String,
    },
    /// The group stops and starts where it is.
    #[n(25)]
    RestartGroup {
        /// The group.
        #[n(0)]
        group: String,
    },
    /// The group goes to another node, once.
    #[n(26)]
    MoveGroup {
        /// The group.
        #[n(0)]
        group: String,
        /// Where to; the best other node when none is named.
        #[n(1)]
        to: Option<String>,
    },
    /// Hands off: the group is neither checked, restarted nor moved.
    #[n(27)]
    HoldGroup {
        /// The group.
        #[n(0)]
        group: String,
    },
    /// The cluster looks after the group again.
    #[n(28)]
    UnholdGroup {
        /// The group.
        #[n(0)]
        group: String,
    },
    /// The caller has seen to it that the node runs no part of the group.
    #[n(29)]
    ReleaseGroup {
        /// The group.
        #[n(0)]
        group: String,
        /// The node that is named for it.
        #[n(1)]
        node: String,
        /// The caller knows what that means.
        #[n(2)]
        yes: bool,
    },

    /// The node that has a replicated group names its current copies.
    #[n(35)]
    RecordCopies {
        /// The group.
        #[n(0)]
        group: String,
        /// The new set, and the record that it replaces.
        #[n(1)]
        question: crate::copies::Question,
        /// The time, in milliseconds since 1970.
        #[n(2)]
        at_ms: u64,
    },
    /// A replicated group continues from this copy, and what only other copies have is lost.
    #[n(36)]
    StartGroupFrom {
        /// The group.
        #[n(0)]
        group: String,
        /// The node with the copy.
        #[n(1)]
        node: String,
        /// The caller accepts the loss.
        #[n(2)]
        yes: bool,
        /// The time, in milliseconds since 1970.
        #[n(3)]
        at_ms: u64,
    },
    /// [`Self::RecordCopies`] with what protocol level 3 adds to the record.
    #[n(37)]
    #[non_exhaustive]
    RecordMarks {
        /// The group.
        #[n(0)]
        group: String,
        /// The new set, and the record that it replaces.
        #[n(1)]
        question: crate::copies::Question,
        /// The marks, as they are stored.
        #[n(2)]
        marks: Vec<String>,
        /// What is promised if that is less than every write on every copy of the set.
        #[n(3)]
        quorum: Option<crate::views::Quorum>,
        /// The time, in milliseconds since 1970.
        #[n(4)]
        at_ms: u64,
    },
    /// A stopped replicated group starts from a backup that an operator has put on this node.
    #[n(38)]
    RestoreGroup {
        /// The group.
        #[n(0)]
        group: String,
        /// The node with the restored copy.
        #[n(1)]
        node: String,
        /// The caller accepts that all other data is discarded.
        #[n(2)]
        yes: bool,
        /// The time, in milliseconds since 1970.
        #[n(3)]
        at_ms: u64,
    },
    /// A standby of a replicated group is copied anew from its primary.
    #[n(39)]
    RefillCopy {
        /// The group.
        #[n(0)]
        group: String,
        /// The node with the standby.
        #[n(1)]
        node: String,
        /// The caller accepts that the standby's data is discarded.
        #[n(2)]
        yes: bool,
        /// The time, in milliseconds since 1970.
        #[n(3)]
        at_ms: u64,
    },
    /// The group has one resource more.
    #[n(40)]
    AddResource {
        /// The group.
        #[n(0)]
        group: String,
        /// The resource.
        #[n(1)]
        resource: NewResource,
    },
    /// Other settings and parameters.
    #[n(41)]
    SetResource {
        /// The group.
        #[n(0)]
        group: String,
        /// The resource.
        #[n(1)]
        resource: String,
        /// Settings, and parameters of its type; those that are not named stay. An empty one is forgotten.
        #[n(2)]
        settings: Vec<Setting>,
    },
    /// The group has one resource less.
    #[n(42)]
    RemoveResource {
        /// The group.
        #[n(0)]
        group: String,
        /// The resource.
        #[n(1)]
        resource: String,
    },
    /// The resource runs when its group does.
    #[n(43)]
    StartResource {
        /// The group.
        #[n(0)]
        group: String,
        /// The resource.
        #[n(1)]
        resource: String,
    },
    /// The resource does not run, though its group does.
    #[n(44)]
    StopResource {
        /// The group.
        #[n(0)]
        group: String,
        /// The resource.
        #[n(1)]
        resource: String,
    },
    /// The resource's failures are forgotten, and it is tried again.
    #[n(45)]
    ClearResource {
        /// The group.
        #[n(0)]
        group: String,
        /// The resource.
        #[n(1)]
        resource: String,
    },
    /// These local files travel with the resource.
    #[n(46)]
    Follow {
        /// The group.
        #[n(0)]
        group: String,
        /// The resource.
        #[n(1)]
        resource: String,
        /// The files and folders.
        #[n(2)]
        paths: Vec<String>,
    },
    /// They do not any more.
    #[n(47)]
    Unfollow {
        /// The group.
        #[n(0)]
        group: String,
        /// The resource.
        #[n(1)]
        resource: String,
        /// The files and folders.
        #[n(2)]
        paths: Vec<String>,
    },

    /// The files that travel with the resource have changed on the node that runs it.
    #[n(48)]
    KeepFiles {
        /// The group.
        #[n(0)]
        group: String,
        /// The resource.
        #[n(1)]
        resource: String,
        /// All of them, as the services pack them.
        #[cbor(n(2), with = "minicbor::bytes")]
        files: Vec<u8>,
    },

    /// Gives a guest another definition, and does not restart it.
    #[n(110)]
    RedefineGuest {
        /// The group.
        #[n(0)]
        group: String,
        /// The resource.
        #[n(1)]
        resource: String,
        /// The parameters that hold the definition.
        #[n(2)]
        settings: Vec<Setting>,
    },
    /// The running guest has changed, and its node records that.
    #[n(111)]
    RecordGuest {
        /// The group.
        #[n(0)]
        group: String,
        /// The resource.
        #[n(1)]
        resource: String,
        /// The assignment under which the guest runs.
        #[n(2)]
        assignment: Position,
        /// The [`digest`](crate::guest::digest) of the parameters that `settings` were made from.
        #[n(3)]
        seen: String,
        /// The parameters that change.
        #[n(4)]
        settings: Vec<Setting>,
        /// What the running guest has now, in a form that only the resource type reads.
        #[n(5)]
        running: String,
    },

    /// A network of the nodes was found, or is told.
    #[n(60)]
    AddNetwork {
        /// Its name.
        #[n(0)]
        network: String,
        /// Its addresses, such as `10.0.0.0/24`.
        #[n(1)]
        prefix: String,
    },
    /// Other settings of a network.
    #[n(61)]
    SetNetwork {
        /// The network.
        #[n(0)]
        network: String,
        /// The settings.
        #[n(1)]
        settings: Vec<Setting>,
    },

    /// Nobody needs the network any more.
    #[n(62)]
    RemoveNetwork {
        /// The network.
        #[n(0)]
        network: String,
    },

    /// These values stand at these keys.
    #[n(70)]
    SetConfig {
        /// The keys, each with its value. A text is read as what the key wants.
        #[n(0)]
        entries: Vec<(String, Value)>,
    },
    /// Nothing stands at this key or below it.
    #[n(71)]
    DeleteConfig {
        /// The key.
        #[n(0)]
        key: String,
    },
    /// What people have configured is as in this export. What an export tells of the state of things is left out.
    #[n(72)]
    ImportConfig {
        /// The keys, each with its value.
        #[n(0)]
        entries: Vec<(String, Value)>,
    },
    /// These objects get a new configuration, unless theirs has changed since the plan was made.
    #[n(73)]
    Configure {
        /// What changes, object by object.
        #[n(0)]
        revisions: Vec<Revision>,
        /// Nodes that have yet to join. Groups and types may name them already.
        #[n(1)]
        awaited: Vec<String>,
    },
}

/// One setting, as it was typed: `failback=always`.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub struct Setting {
    /// Its name.
    #[n(0)]
    pub name: String,
    /// Its value.
    #[n(1)]
    pub value: String,
}

impl Setting {
    /// This one.
    pub fn new(name: impl Into<String>, value: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            value: value.into(),
        }
    }
}

/// A resource that does not exist yet.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub struct NewResource {
    /// Its name in the group.
    #[n(0)]
    pub name: String,
    /// Its type.
    #[n(1)]
    pub kind: String,
    /// Settings such as `needs`, and parameters of its type.
    #[n(2)]
    pub settings: Vec<Setting>,
}
