//! Gives up the quorum disks after a majority of them is permanently lost. Every node must agree
//! before the cluster restarts on another disk.
//!
//! The lost disks may come back. Each running node therefore records in a marker file that it will
//! not take any of them. The decisions are made in the core. [`quorum_core::coordination::give_up`]
//! decides which nodes must agree, and [`DiskManager`] decides how long the marker is binding.

use crate::base::client::Ask;
use crate::base::peer_query::{Outcome, PeerQueries, Purpose, Query, REPEAT_EVERY};
use crate::base::{Context, clock, event_text};
use crate::disks::Disks;
use quorum_api::requests::{GiveUpDisks, GivenUp};
use quorum_arbiter::host::now;
use quorum_core::coordination::Replies;
use quorum_core::disks::manager::DiskManager;
use quorum_core::ids::NodeNumber;
use quorum_core::node::Message;
use quorum_net::files;
use quorum_net::seat::Seat;
use std::path::Path;

/// The marker file, in the state directory. It holds the time of the previous recovery, and the
/// cluster's id.
const MARKER_FILE: &str = "disks-given-up";

/// Reads the marker file for this seat's cluster. If the file is unreadable, this node is assumed
/// to have given up the disks until the cluster has an owner.
pub(super) fn read_marker(dir: &Path, seat: &Seat) -> Option<u64> {
    let marker = files::read(&dir.join(MARKER_FILE), 256).transpose()?;
    let text = marker.ok().and_then(|bytes| String::from_utf8(bytes).ok());
    parse_marker(&text.unwrap_or_default(), &seat.cluster)
}

fn parse_marker(marker: &str, own: &str) -> Option<u64> {
    let (recovered, cluster) = marker.split_once(' ').unwrap_or((marker, own));
    match recovered.parse() {
        Ok(recovered) => (cluster.trim_end() == own).then_some(recovered),
        Err(_) => Some(u64::MAX),
    }
}

impl Disks {
    /// Handles a request to give up the quorum disks, which precedes recovering the cluster on this
    /// node.
    pub(crate) fn give_up_disks(
        &mut self,
        cx: &mut Context,
        queries: &mut PeerQueries,
        ask: Ask,
        request: GiveUpDisks,
    ) {
        if request.ends && self.custody.has_given_up_disks() {
            // Stop the service, because the recovery rewrites this node's replica.
            cx.exit.requested = true;
            return ask.reply.answer(GivenUp { copies: [].into() });
        }
        if let Some(problem) = cx.recovery_refusal() {
            return ask.reply.fail(problem);
        }
        let grace = cx.times.discovery + cx.times.turn();
        let order =
            self.give_up
                .on_request(now(), &cx.facts(), cx.started, grace, &request.without);
        let order = match order {
            Ok(order) => order,
            Err(failure) => return ask.reply.fail(failure.into()),
        };
        let query = Query {
            purpose: Purpose::GiveUpDisks,
            nodes: order.nodes,
            timeout: order.timeout,
            repeat_every: (!request.binds).then_some(REPEAT_EVERY),
        };
        let recovered_ms = Some(DiskManager::last_recovery(&cx.node));
        queries.start(cx, ask, query, |ticket| Message::GiveUp {
            ticket,
            binds: request.binds,
            recovered_ms,
        });
    }

    /// Responds with each node's replica position, unless a node refused or did not reply.
    pub(crate) fn on_give_up_replies(&mut self, cx: &Context, ask: Ask, outcome: Outcome) {
        let outcome = outcome.decode(|reply| {
            let Message::GivenUp { replica, why, .. } = reply.message else {
                return None;
            };
            Some(why.map_or(Ok(replica), Err))
        });
        let name = |node| cx.name_of(node);
        let answers = outcome.answers.into_iter();
        let replies = Replies::new(
            answers.map(|(node, reply)| (name(node), reply)),
            outcome.unresponsive.into_iter().map(name),
        );
        match self.give_up.on_replies(replies) {
            Ok(positions) => {
                let positions = positions.into_iter();
                let copies = positions.map(|(node, at)| (node, at.to_string())).collect();
                ask.reply.answer(GivenUp { copies });
            }
            Err(failure) => ask.reply.fail(failure.into()),
        }
    }

    /// Handles another node's query about whether this node agrees to give up the disks.
    pub(crate) fn on_give_up_query(
        &mut self,
        cx: &mut Context,
        queries: &mut PeerQueries,
        from: NodeNumber,
        ticket: u64,
        binds: bool,
        recovered_ms: u64,
    ) {
        let replica = cx.node.replica().position();
        let why = self.agree_to_give_up(cx, binds, recovered_ms).err();
        queries.send_reply(
            cx,
            from,
            Message::GivenUp {
                ticket,
                replica,
                why,
            },
        );
    }

    /// Agrees to give up the quorum disks. Writes the marker file durably before replying. Blocking
    /// this thread is harmless, since there is no owner to grant leases.
    fn agree_to_give_up(
        &mut self,
        cx: &mut Context,
        binds: bool,
        recovered_ms: u64,
    ) -> Result<(), String> {
        if let Some(problem) = cx.recovery_refusal() {
            return Err(problem.message);
        }
        let has_owner = || {
            "it is in contact with an owner, so a majority of the quorum disks are working"
                .to_owned()
        };
        if !binds {
            let knows_one = DiskManager::knows_an_owner(&cx.node, clock());
            return if knows_one { Err(has_owner()) } else { Ok(()) };
        }
        let custody = &mut self.custody;
        let recovered = custody.give_up_disks(&mut cx.node, clock(), recovered_ms);
        let text = format!("{} {}", recovered.ok_or_else(has_owner)?, cx.seat.cluster);
        let marker = cx.places.state.join(MARKER_FILE);
        let written = files::replace(&marker, 0o644, text.as_bytes());
        written.map_err(|why| format!("{}: {why}", marker.display()))?;
        let text = "this machine has given up the quorum disks for a recovery";
        cx.journal
            .log_event(event_text::quorum_disk_event(text.into()));
        Ok(())
    }

    /// Handles an operator's decision to abandon the recovery.
    pub(crate) fn abandon_recovery(&mut self, cx: &mut Context) {
        self.custody.abandon_recovery(&mut cx.node, clock());
    }
}

pub(super) fn remove_give_up_marker(cx: &Context) {
    let _stays = std::fs::remove_file(cx.places.state.join(MARKER_FILE));
}

#[cfg(test)]
mod tests {
    use super::parse_marker;

    #[test]
    fn marker_binds_its_own_cluster_and_also_when_damaged() {
        assert_eq!(parse_marker("17 alpha", "alpha"), Some(17));
        assert_eq!(parse_marker("17 alpha", "beta"), None);
        // Earlier versions did not write the cluster's id.
        assert_eq!(parse_marker("17", "alpha"), Some(17));
        assert_eq!(parse_marker("", "alpha"), Some(u64::MAX));
        assert_eq!(parse_marker("no number", "alpha"), Some(u64::MAX));
    }
}
