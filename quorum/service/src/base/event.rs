//! The events that any part can send to the node's thread.

use super::client::Ask;
use super::conditions::reported::standby::Readiness;
use quorum_arbiter::arbiter::Ownership;
use quorum_core::Instant;
use quorum_core::arbitration::NodeNumber;
use quorum_core::disks::manager::{self, Slot};
use quorum_core::health_check::Verdict;
use quorum_core::node::Message;
use quorum_core::power::AgentResult;
use quorum_core::resource::{StepId, Unit};
use quorum_core::views::DiskPlace;
use quorum_net::comms::{BeatEvent, RecordEvent};
use quorum_resources::kinds::address::HostAddress;

/// An event for the node's thread.
pub(crate) enum Event {
    /// The queue of datagrams is no longer empty.
    BeatsQueued,
    Beat(BeatEvent),
    Record(RecordEvent),
    /// An update from the threads of one quorum disk. If the update reports the disk as held, it
    /// also carries the permission to write.
    Disk(Slot, Box<manager::SlotEvent>, Option<Ownership>),
    /// The result of searching for a quorum disk: its name on this host, or the error.
    DiskFound(Slot, Box<DiskPlace>, Result<String, String>),
    /// The result of a probe of the quorum disk, with the time at which it started.
    QuorumDiskProbed {
        asked: Instant,
        answers: bool,
    },
    /// A new verdict on a resource's health check, with the serial number of its watch.
    CheckVerdict(Box<(Unit, u64, Verdict)>),
    /// The groups that this node cannot run, or might fail to start.
    Readiness(Box<Readiness>),
    /// A thread that prepares or drains unfenced storage has made progress.
    StorageProgress,
    /// This node's membership record could not be written.
    SeatNotWritten,
    /// A step before a start has failed as soon as it began.
    StepFailed(Box<StepId>, String),
    /// The addresses from this host's own network configuration.
    Interfaces(Vec<HostAddress>),
    Request(Box<Ask>),
    /// The run of a fence agent with this number has ended.
    AgentEnded(u64, AgentResult),
    /// An alert has failed with this error.
    AlertFailed(String),
    /// This node has finished preparing its reply to a query from the given node.
    PeerReply(NodeNumber, Box<Message>),
    Stop,
}
