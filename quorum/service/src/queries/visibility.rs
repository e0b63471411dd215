//! Checks that every member can access a disk before the disk becomes a quorum disk.

use crate::base::client::Ask;
use crate::base::peer_query::{Outcome, PeerQueries, Purpose, Query, REPEAT_EVERY};
use crate::base::{Context, peer_query};
use crate::disks::Disks;
use crate::requests::pending::root_required_error;
use quorum_api::admin::Problem;
use quorum_core::change::code;
use quorum_core::ids::NodeNumber;
use quorum_core::node::Message;
use quorum_core::views::{DiskPlace, DiskSet};
use std::collections::BTreeMap;
use std::time::Duration;

/// Timeout for the nodes' replies. If a disk hangs, trying each of its names takes a few seconds.
const REPLY_TIMEOUT: Duration = Duration::from_secs(8);

/// Handles a request to check which nodes see a disk.
pub(crate) fn query_disk_visibility(cx: &mut Context, queries: &mut PeerQueries, ask: Ask) {
    // Only operators may ask, because every node will open the disk named in the request.
    if !ask.who.is_operator() {
        return ask.reply.fail(root_required_error());
    }
    let text = |name: &str| ask.query.get(name).cloned();
    let number = |name: &str| ask.query.get(name).and_then(|text| text.parse().ok());
    let (Some(wwid), Some(name)) = (text("wwid"), text("name")) else {
        let next = "use the same version of qctl as the service";
        let problem = Problem::new(code::USAGE, "no disk specified", next);
        return ask.reply.fail(problem);
    };
    let place = DiskPlace::new(wwid, name, number("from").zip(number("end")));
    let query = Query {
        purpose: Purpose::DiskVisibility,
        nodes: cx.members().into_iter().chain([cx.me]).collect(),
        timeout: REPLY_TIMEOUT,
        // Retry only the initial query, which tests whether each node answers.
        // Probing a real disk may be slow, and two probes must not overlap.
        repeat_every: (place.wwid == DiskSet::NO_SINGLE_DISK).then_some(REPEAT_EVERY),
    };
    queries.start(cx, ask, query, |ticket| Message::See {
        ticket,
        disk: place,
    });
}

/// Handles a node's query whether this node sees the disk.
pub(crate) fn on_visibility_query(
    cx: &Context,
    disks: &Disks,
    from: NodeNumber,
    ticket: u64,
    place: DiskPlace,
) {
    // The sender uses this placeholder name to test whether the node answers.
    let is_ping = place.wwid == DiskSet::NO_SINGLE_DISK;
    let needs_disk = !is_ping && cx.node.views().uses_disk(&cx.seat.own_name);
    let finder = disks.finder(cx);
    peer_query::spawn_reply(cx, from, move || {
        let why = needs_disk.then(|| finder.find(&place).err()).flatten();
        Message::Seen { ticket, why }
    });
}

/// Replies with the nodes that do not see the disk, and why.
pub(crate) fn finish_visibility_query(cx: &Context, ask: Ask, outcome: Outcome) {
    let finished = outcome.decode(|reply| {
        let Message::Seen { why, .. } = reply.message else {
            return None;
        };
        Some(why)
    });
    let unseen = finished.answers.into_iter();
    let unseen = unseen.filter_map(|(node, why)| Some((node, why?)));
    let members = cx.members();
    let unresponsive = finished.unresponsive.into_iter().map(|node| {
        let why = if node == cx.me || members.contains(&node) {
            let seconds = REPLY_TIMEOUT.as_secs();
            format!(
                "no result within {seconds} s; the node may be overloaded, or the disk may hang"
            )
        } else {
            "the node has become unreachable".to_owned()
        };
        (node, why)
    });
    let unseen = unseen.chain(unresponsive);
    let unseen: BTreeMap<String, String> =
        unseen.map(|(node, why)| (cx.name_of(node), why)).collect();
    ask.reply.answer(unseen);
}
