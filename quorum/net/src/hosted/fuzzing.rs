//! The parsers of a hosted disk's protocol, without a connection, for the fuzz targets.

use super::Roster;
use super::probes::ProbeReply;
use super::summary::{Summary, SummaryCommand};
use super::wire::{self, Reply, Request};
use qlog::Storage;
use quorum_core::database::Database;

/// Parses a frame as a host does, and encodes the request again.
#[must_use]
pub fn reencode_request(mut frame: &[u8]) -> Option<Vec<u8>> {
    let request: Request = wire::receive(&mut frame).ok()?;
    SummaryCommand::from_request(&request);
    if let Request::Roster(json) = &request {
        serde_json::from_slice::<Roster>(json).ok()?;
    }
    encode(&request)
}

/// Parses a frame as a node does. Returns the reply's data with its zeros, and the frame in which
/// a host would send that reply.
#[must_use]
pub fn reencode_reply(mut frame: &[u8]) -> Option<(Vec<u8>, Vec<u8>)> {
    let mut reply: Reply = wire::receive(&mut frame).ok()?;
    let mut data = Vec::new();
    if let Reply::Done(done) = &mut reply {
        done.restore_zeros().ok()?;
        drop(serde_json::from_slice::<ProbeReply>(&done.data));
        data.clone_from(&done.data);
        done.omit_zeros();
    }
    Some((data, encode(&reply)?))
}

/// Opens a log from a frame with its summary, as a node with this replica does. Returns the
/// outline of the opened log.
#[must_use]
pub fn open_summary(
    mut frame: &[u8],
    storage: impl Storage,
    replica: &Database,
) -> Option<Vec<u8>> {
    let summary: Summary = wire::receive(&mut frame).ok()?;
    Some(summary.open(storage, replica)?.0.outline())
}

fn encode(message: &impl minicbor::Encode<()>) -> Option<Vec<u8>> {
    let mut frame = Vec::new();
    wire::send(&mut frame, message).ok()?;
    Some(frame)
}
