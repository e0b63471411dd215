//! The operations that a change can request.

use super::Revision;
use crate::database::Value;
use crate::ids::Position;
use crate::level::Level;
use crate::views::DiskPlace;
use minicbor::{Decode, Encode};

/// An operation on the cluster. Variant numbers are never reused, so that adjacent versions stay
/// compatible.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub enum Verb {
    /// Creates the cluster with one node. This is its first change.
    #[n(0)]
    CreateCluster {
        /// The cluster's name.
        #[n(0)]
        name: String,
        /// The quorum disk's WWID.
        #[n(1)]
        disk: String,
        /// `pr` or `scsi2`.
        #[n(2)]
        mode: String,
        /// The timing profile.
        #[n(3)]
        profile: String,
        /// The first node's name.
        #[n(4)]
        node: String,
        /// The fingerprint of the first node's certificate.
        #[n(5)]
        fingerprint: String,
        /// The first node's addresses.
        #[n(6)]
        addresses: Vec<String>,
    },
    /// Stops all groups without changing their desired state.
    #[n(1)]
    StopCluster,
    /// Starts the groups again according to their desired state.
    #[n(2)]
    StartCluster,
    /// Requests a new quorum disk. The owner acquires the disk and then switches the cluster over.
    #[n(3)]
    WantDisk {
        /// The disk.
        #[n(0)]
        disk: DiskPlace,
    },
    /// Allows the nodes to use a quorum disk that forgets its reservation in a power loss.
    #[n(258)]
    AcceptNoAptpl {
        /// The disk's world-wide name.
        #[n(0)]
        wwid: String,
    },
    /// Cancels a requested move and keeps the current quorum disk.
    #[n(4)]
    KeepDisk,
    /// Makes the requested disk the quorum disk, once the owner holds it and all nodes know about
    /// it.
    #[n(5)]
    MoveToDisk {
        /// The disk's world-wide name.
        #[n(0)]
        wwid: String,
        /// The position of the change that requested the disk. All nodes have received that change.
        #[n(1)]
        since: Position,
    },
    /// Requests a new set of quorum disks. The owner acquires the disks, writes its log to each,
    /// and then switches to the new set.
    #[n(90)]
    WantDisks {
        /// One, three or five disks. Each new disk has an empty log for this cluster.
        #[n(0)]
        disks: Vec<DiskPlace>,
        /// The spare disks.
        #[n(1)]
        spares: Vec<DiskPlace>,
        /// The location of the single quorum disk. Ignored once the cluster uses a set of quorum
        /// disks.
        #[n(2)]
        present: DiskPlace,
    },
    /// Holds all groups for infrastructure maintenance. They are not checked, restarted or moved.
    #[n(8)]
    HoldCluster {
        /// The end of the hold, in milliseconds since 1970.
        #[n(0)]
        until_ms: u64,
    },
    /// Like [`Self::HoldCluster`], but no wall clock decides when the hold ends. Needs level 6.
    #[n(380)]
    HoldClusterFor {
        /// The duration in milliseconds.
        #[n(0)]
        for_ms: u64,
        /// The current time in milliseconds since 1970, for display. The owner inserts its own.
        #[n(1)]
        at_ms: u64,
    },
    /// Records what a node had noticed when the cluster lost it. Only that node requests this.
    #[n(381)]
    RecordLossCause {
        /// The node.
        #[n(0)]
        node: String,
        /// The time of the loss in the node's record, in milliseconds since 1970.
        #[n(1)]
        at_ms: u64,
        /// The name of the cause.
        #[n(2)]
        cause: String,
    },
    /// Ends the cluster-wide hold.
    #[n(9)]
    UnholdCluster,
    /// Raises the cluster's protocol level. The owner refuses unless every node reports that level.
    #[n(100)]
    RaiseLevel {
        /// The new level.
        #[n(0)]
        level: Level,
    },

    /// Adds an invited machine as a node.
    #[n(10)]
    AdmitNode {
        /// The node's name.
        #[n(0)]
        node: String,
        /// The fingerprint of the node's certificate.
        #[n(1)]
        fingerprint: String,
        /// The node's addresses.
        #[n(2)]
        addresses: Vec<String>,
        /// Whether the machine replaces a permanently lost node of the same name.
        #[n(3)]
        replaces: bool,
    },
    /// Admits a node again with a new key. Unlike a replacement, the machine keeps its copies of
    /// data and its devices.
    #[n(391)]
    RenewKey {
        /// The node's name.
        #[n(0)]
        node: String,
        /// The fingerprint of the key that the machine has had so far.
        #[n(1)]
        former: String,
        /// The fingerprint of the new key.
        #[n(2)]
        fingerprint: String,
        /// The node's addresses.
        #[n(3)]
        addresses: Vec<String>,
    },
    /// Pauses a node, so that it accepts no groups until it is resumed.
    #[n(11)]
    PauseNode {
        /// The node.
        #[n(0)]
        node: String,
        /// Whether the node keeps its current groups.
        #[n(1)]
        keep: bool,
    },
    /// Lets a node accept groups again.
    #[n(12)]
    ResumeNode {
        /// The node.
        #[n(0)]
        node: String,
        /// Whether to move back the groups that the cluster moved off this node.
        #[n(1)]
        failback: bool,
    },
    /// Drains a node and makes it leave.
    #[n(13)]
    LeaveNode {
        /// The node.
        #[n(0)]
        node: String,
    },
    /// Removes a node from the cluster.
    #[n(14)]
    EvictNode {
        /// The node.
        #[n(0)]
        node: String,
        /// Whether the caller has confirmed the eviction.
        #[n(1)]
        yes: bool,
    },
    /// Clears the record of how often a node was lost. This ends the node's quarantine.
    #[n(15)]
    ClearNode {
        /// The node.
        #[n(0)]
        node: String,
    },
    /// Renames a node and updates all references to it.
    #[n(16)]
    RenameNode {
        /// The node.
        #[n(0)]
        node: String,
        /// The node's new name.
        #[n(1)]
        name: String,
        /// The node's new addresses, or empty to keep the current ones.
        #[n(2)]
        addresses: Vec<String>,
    },

    /// Creates and starts a group.
    #[n(20)]
    CreateGroup {
        /// The group's name.
        #[n(0)]
        group: String,
        /// The group's settings.
        #[n(1)]
        settings: Vec<Setting>,
        /// The group's resources.
        #[n(2)]
        resources: Vec<NewResource>,
    },
    /// Changes a group's settings.
    #[n(21)]
    SetGroup {
        /// The group.
        #[n(0)]
        group: String,
        /// The settings to change. Unlisted settings are kept. An empty value restores the default.
        #[n(1)]
        settings: Vec<Setting>,
    },
    /// Renames a stopped group.
    #[n(178)]
    RenameGroup {
        /// The current name.
        #[n(0)]
        group: String,
        /// The new name.
        #[n(1)]
        name: String,
    },
    /// Stops and deletes a group.
    #[n(22)]
    DeleteGroup {
        /// The group.
        #[n(0)]
        group: String,
        /// Whether the caller has confirmed the deletion.
        #[n(1)]
        yes: bool,
    },
    /// Starts a group and clears its failures.
    #[n(23)]
    StartGroup {
        /// The group.
        #[n(0)]
        group: String,
    },
    /// Stops a group. It stays stopped across failovers and power cuts.
    #[n(24)]
    StopGroup {
        /// The group.
        #[n(0)]
        group: String,
    },
    /// Stops a group after all groups that need it, directly or not.
    #[n(260)]
    StopWithDependents {
        /// The group.
        #[n(0)]
        group: String,
    },
    /// Stops a group whose guest has shut itself down, even if other groups need it.
    #[n(261)]
    RecordShutdown {
        /// The group.
        #[n(0)]
        group: String,
    },
    /// Like `MoveGroup`, but may displace groups with a lower priority.
    #[n(262)]
    MoveDisplacing {
        /// The group.
        #[n(0)]
        group: String,
        /// The target node, or `None` for the best other node.
        #[n(1)]
        to: Option<String>,
    },
    /// Like `PauseNode`, but the node's groups may displace groups with a lower priority.
    #[n(263)]
    PauseDisplacing {
        /// The node.
        #[n(0)]
        node: String,
    },
    /// Restarts a group on its current node.
    #[n(25)]
    RestartGroup {
        /// The group.
        #[n(0)]
        group: String,
    },
    /// Moves a group to another node, without pinning it there.
    #[n(26)]
    MoveGroup {
        /// The group.
        #[n(0)]
        group: String,
        /// The target node, or `None` for the best other node.
        #[n(1)]
        to: Option<String>,
    },
    /// Holds a group, so that it is not checked, restarted or moved.
    #[n(27)]
    HoldGroup {
        /// The group.
        #[n(0)]
        group: String,
    },
    /// Ends a group's hold.
    #[n(28)]
    UnholdGroup {
        /// The group.
        #[n(0)]
        group: String,
    },
    /// Records the caller's confirmation that no part of the group is running on the node.
    #[n(29)]
    ReleaseGroup {
        /// The group.
        #[n(0)]
        group: String,
        /// The node that the group is assigned to.
        #[n(1)]
        node: String,
        /// Whether the caller has confirmed the release.
        #[n(2)]
        yes: bool,
    },

    /// Records a replicated group's current copies. Sent by the group's node.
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
    /// Starts a replicated group from the given copy. Any data that exists only in other copies is
    /// lost.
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
    /// Like [`Self::RecordCopies`], with the fields added in protocol level 3.
    #[n(37)]
    RecordMarks {
        /// The group.
        #[n(0)]
        group: String,
        /// The new set, and the record that it replaces.
        #[n(1)]
        question: crate::copies::Question,
        /// The history marks, in their stored format.
        #[n(2)]
        marks: Vec<String>,
        /// The write quorum, if writes are not guaranteed to reach every current copy.
        #[n(3)]
        quorum: Option<crate::views::Quorum>,
        /// The time, in milliseconds since 1970.
        #[n(4)]
        at_ms: u64,
    },
    /// Starts a stopped replicated group from a backup that an operator has placed on a node.
    #[n(38)]
    RestoreGroup {
        /// The group.
        #[n(0)]
        group: String,
        /// The node with the restored copy.
        #[n(1)]
        node: String,
        /// Whether the caller accepts that all of the group's data other than the backup is
        /// discarded.
        #[n(2)]
        yes: bool,
        /// The time, in milliseconds since 1970.
        #[n(3)]
        at_ms: u64,
    },
    /// Resynchronises a standby of a replicated group from its primary, from scratch.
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
    /// Adds a resource to a group.
    #[n(40)]
    AddResource {
        /// The group.
        #[n(0)]
        group: String,
        /// The resource.
        #[n(1)]
        resource: NewResource,
    },
    /// Changes a resource's settings and parameters.
    #[n(41)]
    SetResource {
        /// The group.
        #[n(0)]
        group: String,
        /// The resource.
        #[n(1)]
        resource: String,
        /// The settings and type-specific parameters to change. Anything not listed is kept. An
        /// empty value removes the setting or parameter.
        #[n(2)]
        settings: Vec<Setting>,
    },
    /// Removes a resource from a group.
    #[n(42)]
    RemoveResource {
        /// The group.
        #[n(0)]
        group: String,
        /// The resource.
        #[n(1)]
        resource: String,
    },
    /// Lets a resource run whenever its group does.
    #[n(43)]
    StartResource {
        /// The group.
        #[n(0)]
        group: String,
        /// The resource.
        #[n(1)]
        resource: String,
    },
    /// Keeps a resource stopped even while its group runs.
    #[n(44)]
    StopResource {
        /// The group.
        #[n(0)]
        group: String,
        /// The resource.
        #[n(1)]
        resource: String,
    },
    /// Clears a resource's failures and retries it.
    #[n(45)]
    ClearResource {
        /// The group.
        #[n(0)]
        group: String,
        /// The resource.
        #[n(1)]
        resource: String,
    },
    /// Configures local files to move with the resource from node to node.
    #[n(46)]
    Follow {
        /// The group.
        #[n(0)]
        group: String,
        /// The resource.
        #[n(1)]
        resource: String,
        /// The files and directories.
        #[n(2)]
        paths: Vec<String>,
    },
    /// Stops moving local files with the resource.
    #[n(47)]
    Unfollow {
        /// The group.
        #[n(0)]
        group: String,
        /// The resource.
        #[n(1)]
        resource: String,
        /// The files and directories.
        #[n(2)]
        paths: Vec<String>,
    },

    /// Stores a resource's followed files, under one assignment. Only a node's service requests
    /// this.
    #[n(283)]
    RecordFiles {
        /// The group.
        #[n(0)]
        group: String,
        /// The resource.
        #[n(1)]
        resource: String,
        /// The group's assignment.
        #[n(2)]
        assignment: Position,
        /// The files or a failure, in an internal encoding.
        #[cbor(n(3), with = "minicbor::bytes")]
        update: Vec<u8>,
    },

    /// Changes a guest's definition without restarting it.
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
    /// Records a change in a running guest. Sent by the guest's node.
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
        /// The running guest's current configuration, in a format that only the resource type
        /// reads.
        #[n(5)]
        running: String,
    },

    /// Adds a way to switch a node off, as an alternative to those that it has.
    #[n(189)]
    AddPowerMethod {
        /// The node.
        #[n(0)]
        node: String,
        /// An agent and its options. Further devices follow after `--and`.
        #[n(1)]
        words: Vec<String>,
        /// Whether the node is left off after fencing, or `None` to keep that setting.
        #[n(2)]
        stays_off: Option<bool>,
        /// Whether the node's methods are used without a test. Needs level 7.
        #[n(3)]
        #[cbor(default)]
        trust: bool,
    },
    /// Removes a way to switch a node off.
    #[n(190)]
    RemovePowerMethod {
        /// The node.
        #[n(0)]
        node: String,
        /// The method's number, counted from 1, or `None` for all methods.
        #[n(1)]
        method: Option<u32>,
    },
    /// Asks the owner to switch a node off.
    #[n(191)]
    FenceNode {
        /// The node.
        #[n(0)]
        node: String,
    },
    /// Asks the owner to switch off a member without groups, to test one method.
    #[n(192)]
    TestFencing {
        /// The node.
        #[n(0)]
        node: String,
        /// The method's number, counted from 1. The default is the first distrusted method, or else
        /// the first one.
        #[n(1)]
        method: Option<u32>,
    },
    /// Records an operator's word that a node is off.
    #[n(193)]
    ConfirmNodeOff {
        /// The node.
        #[n(0)]
        node: String,
    },
    /// Records that a device reported a running node as off. Only nodes request this.
    #[n(194)]
    DistrustPowerDevice {
        /// The node.
        #[n(0)]
        node: String,
        /// The device's identifier.
        #[n(1)]
        device: String,
    },

    /// Starts a roll.
    #[n(220)]
    StartRoll {
        /// What to do on each node.
        #[n(0)]
        spec: crate::views::roll::Spec,
        /// The nodes in order, or empty for all.
        #[n(1)]
        nodes: Vec<String>,
        /// Whether the operator accepts the cluster's faults.
        #[n(2)]
        yes: bool,
        /// The time, in milliseconds since 1970.
        #[n(3)]
        at_ms: u64,
    },
    /// Keeps the roll from beginning anything new.
    #[n(221)]
    HaltRoll,
    /// Resumes the roll, and repeats what has failed.
    #[n(222)]
    RetryRoll {
        /// Whether the operator accepts the cluster's faults.
        #[n(0)]
        yes: bool,
        /// The time, in milliseconds since 1970.
        #[n(1)]
        at_ms: u64,
    },
    /// Leaves a node out of the roll.
    #[n(223)]
    SkipInRoll {
        /// The node.
        #[n(0)]
        node: String,
        /// Whether to proceed although a command or a reboot may be in progress.
        #[n(1)]
        yes: bool,
    },
    /// Ends the roll early.
    #[n(224)]
    CancelRoll {
        /// Whether to proceed although a command or a reboot may be in progress.
        #[n(0)]
        yes: bool,
    },
    /// Records a node's result of a stage of the roll. Only that node requests this.
    #[n(225)]
    RecordRoll {
        /// The node.
        #[n(0)]
        node: String,
        /// The position of the entry that began the stage.
        #[n(1)]
        at: Position,
        /// The result.
        #[n(2)]
        outcome: crate::views::roll::Outcome,
    },
    /// Records what keeps a node from the work of its stage. Only that node requests this.
    #[n(226)]
    RecordRollWait {
        /// The node.
        #[n(0)]
        node: String,
        /// The position of the entry that began the stage.
        #[n(1)]
        at: Position,
        /// What the node waits for, or `None` if the wait is over.
        #[n(2)]
        what: Option<String>,
    },
    /// Halts a roll or an update because a resource has failed. Only its node requests this.
    #[n(227)]
    RecordFailure {
        /// The resource's group.
        #[n(0)]
        group: String,
        /// The node.
        #[n(1)]
        node: String,
        /// The position of the node's replica at the failure.
        #[n(2)]
        at: Position,
    },

    /// Adds a network that was discovered or specified by an operator.
    #[n(60)]
    AddNetwork {
        /// The network's name.
        #[n(0)]
        network: String,
        /// The network's prefix, such as `10.0.0.0/24`.
        #[n(1)]
        prefix: String,
    },
    /// Changes a network's settings.
    #[n(61)]
    SetNetwork {
        /// The network.
        #[n(0)]
        network: String,
        /// The settings.
        #[n(1)]
        settings: Vec<Setting>,
    },

    /// Removes a network.
    #[n(62)]
    RemoveNetwork {
        /// The network.
        #[n(0)]
        network: String,
    },

    /// Adds to the history of outages. Only nodes request this.
    #[n(169)]
    RecordHistory {
        /// The updates, each with its group.
        #[n(0)]
        updates: Vec<(String, crate::history::Update)>,
    },

    /// Lets a group start without a data disk that is gone for good.
    #[n(269)]
    ForgetDisk {
        /// The group.
        #[n(0)]
        group: String,
        /// The disk's world-wide name.
        #[n(1)]
        wwid: String,
        /// Confirms the loss of any data that only this disk has.
        #[n(2)]
        yes: bool,
    },

    /// Changes the records of data disks. Only a node's service requests this.
    #[n(259)]
    RecordDataDisks {
        /// The change, in an internal encoding.
        #[cbor(n(0), with = "minicbor::bytes")]
        update: Vec<u8>,
    },

    /// Records a guest that the cluster did not start. Only a node's service requests this.
    #[n(270)]
    RecordForeignGuest {
        /// The group.
        #[n(0)]
        group: String,
        /// The change, in an internal encoding.
        #[cbor(n(1), with = "minicbor::bytes")]
        update: Vec<u8>,
    },
    /// Takes over a guest that was started or migrated by hand, on the node where it runs.
    #[n(271)]
    AdoptGuest {
        /// The group.
        #[n(0)]
        group: String,
        /// Whether the operator accepts images that differ from the definition.
        #[n(1)]
        yes: bool,
    },

    /// Gives a node a watchdog, or changes it.
    #[n(200)]
    SetWatchdog {
        /// The node.
        #[n(0)]
        node: String,
        /// The settings that change.
        #[n(1)]
        settings: Vec<Setting>,
    },
    /// Stops using a node's watchdog.
    #[n(201)]
    RemoveWatchdog {
        /// The node.
        #[n(0)]
        node: String,
    },
    /// Lets the watchdog reset a paused node.
    #[n(202)]
    TestWatchdog {
        /// The node.
        #[n(0)]
        node: String,
        /// Whether the operator has confirmed the reset.
        #[n(1)]
        yes: bool,
    },
    /// Records what a node has found out about its watchdog. Only that node requests this.
    #[n(203)]
    RecordWatchdog {
        /// The node.
        #[n(0)]
        node: String,
        /// The findings.
        #[n(1)]
        report: crate::watchdog::Report,
    },
    /// Makes a version of a secret current. Only a node that has stored the value requests this.
    #[n(180)]
    SetSecret {
        /// The [`SecretId`](crate::secret::SecretId), as text.
        #[n(0)]
        id: String,
    },
    /// Names the key with which the logs are encrypted. Every node must have stored it.
    #[n(182)]
    UseLogKey {
        /// The key's id.
        #[n(0)]
        id: String,
    },
    /// Removes a secret that nothing uses.
    #[n(181)]
    RemoveSecret {
        /// The secret.
        #[n(0)]
        name: String,
    },

    /// Sets database keys.
    #[n(70)]
    SetConfig {
        /// The keys and their values. Text is parsed according to the key's type.
        #[n(0)]
        entries: Vec<(String, Value)>,
    },
    /// Deletes a key and all keys below it.
    #[n(71)]
    DeleteConfig {
        /// The key.
        #[n(0)]
        key: String,
    },
    /// Changes an application's key only if it has the expected value.
    #[n(370)]
    CompareAndSet {
        /// The key.
        #[n(0)]
        key: String,
        /// The expected value, or `None` if the key must be absent.
        #[n(1)]
        expected: Option<String>,
        /// The new value, or `None` to delete the key and all keys below it.
        #[n(2)]
        value: Option<String>,
    },
    /// Imports the operator-defined configuration from an export, ignoring its runtime state.
    #[n(72)]
    ImportConfig {
        /// The keys, each with its value.
        #[n(0)]
        entries: Vec<(String, Value)>,
    },
    /// Reconfigures objects, unless their configuration has changed since the plan was made.
    #[n(73)]
    Configure {
        /// The changes to each object.
        #[n(0)]
        revisions: Vec<Revision>,
        /// Nodes that have not joined yet, but that groups and resource types may already refer to.
        #[n(1)]
        awaited: Vec<String>,
    },
}

/// One setting, as it was typed: `failback=always`.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub struct Setting {
    /// The setting's name.
    #[n(0)]
    pub name: String,
    /// The unparsed value.
    #[n(1)]
    pub value: String,
}

impl Setting {
    /// Creates a setting.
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
    /// The resource's name within the group.
    #[n(0)]
    pub name: String,
    /// The resource type.
    #[n(1)]
    pub kind: String,
    /// Settings such as `needs`, and type-specific parameters.
    #[n(2)]
    pub settings: Vec<Setting>,
}
