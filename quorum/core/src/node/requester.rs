//! Who has made a change request on this node. That decides where its reply goes, and whether it
//! may overtake earlier requests.

use super::Answer;

/// Who has made a request.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum Requester {
    /// A client that is waiting for the reply.
    Client,
    /// A client that has timed out, and was told that its change is queued. It may undo the change
    /// with its next request, so all later requests of clients wait for the reply to this one.
    LateClient,
    /// The caller of `Node::ask`.
    Driver,
    Part(ServicePart),
    DiskManager,
    /// The node, which reports a group's failure.
    FailureReport,
    /// The node, which reports a wrong power device.
    PowerCheck,
}

impl Requester {
    /// Returns whether this is a client. No other requests ever wait, because failovers depend on
    /// them.
    pub(super) const fn is_client(self) -> bool {
        matches!(self, Self::Client | Self::LateClient)
    }
}

/// A part of the service that changes the database for itself.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum ServicePart {
    /// Any part that repeats its change until it sees the effect.
    Proposals,
    /// The controllers of replicated data.
    Copies,
    /// The record of outages.
    History,
    /// The files that travel with resources.
    FollowedFiles,
}

/// The owner's reply to a part of the service.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct PartReply {
    /// The part that has made the request.
    pub part: ServicePart,
    /// The request's ticket.
    pub ticket: u64,
    /// The outcome.
    pub answer: Answer,
}
