//! Collects every node's agreement to give up the quorum disks, after a majority of them is lost.
//!
//! The lost disks may come back. Every running node must therefore agree, and an operator must
//! confirm that the remaining nodes are off. Each node's [quorum disk
//! manager](crate::disks::manager) decides whether the node agrees, and for how long.

use super::{Facts, Failure, Query, Replies};
use crate::Instant;
use crate::disks::manager::AGREEMENT_MAX;
use crate::ids::Position;
use quorum_advice::{Step, advice};
use std::collections::BTreeMap;
use std::time::Duration;

/// Exit code for a temporary failure.
const EXIT_TRY_AGAIN: u8 = 2;

/// A node's reply: the position of its replica if it agrees, or else its reason.
pub type Reply = Result<Position, String>;

/// The state machine run by the node that recovers the cluster. It runs one query at a time.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RecoveryCoordinator {
    is_asking: bool,
}

impl RecoveryCoordinator {
    /// Handles a request in which the operator declares the nodes in `without` to be off.
    ///
    /// `started` is when the service started. `grace` is the time allowed for heartbeats to arrive
    /// from live nodes, and for working disks to be taken.
    ///
    /// # Errors
    /// If the disks may still work, or `without` does not match the unreachable nodes.
    pub fn on_request(
        &mut self,
        now: Instant,
        facts: &Facts,
        started: Instant,
        grace: Duration,
        without: &[String],
    ) -> Result<Query, Failure> {
        if facts.has_owner {
            let what = "the cluster has an owner, so a majority of its quorum disks are working";
            return Err(Failure::refused(
                what,
                Step::replace_quorum_disk("OLD", "NEW"),
            ));
        }
        // A few missed heartbeats do not show that a node is off.
        let is_recent = |at| now.saturating_since(at) < grace;
        if is_recent(started) || facts.last_loss.is_some_and(is_recent) || self.is_asking {
            let what = "this machine is still checking which nodes are reachable";
            return Err(Failure::new(EXIT_TRY_AGAIN, what, "try again"));
        }
        check_nodes(facts, without)?;
        self.is_asking = true;
        let running = facts
            .nodes
            .iter()
            .filter(|(name, _)| !without.contains(name));
        Ok(Query {
            nodes: running.map(|(_, node)| *node).collect(),
            timeout: AGREEMENT_MAX,
        })
    }

    /// Handles the result of the query, and returns the position of each node's replica.
    ///
    /// # Errors
    /// If a node refused or did not reply.
    pub fn on_replies(
        &mut self,
        replies: Replies<Reply>,
    ) -> Result<BTreeMap<String, Position>, Failure> {
        self.is_asking = false;
        if let Some(node) = replies.unresponsive.first() {
            return Err(unreachable_error(node));
        }
        let position = |(node, reply)| match reply {
            Ok(position) => Ok((node, position)),
            Err(why) => {
                let what = format!("{node} refused to give up the quorum disks: {why}");
                Err(Failure::refused(
                    what,
                    advice!("{}   (on that node)", Step::status()),
                ))
            }
        };
        replies.answers.into_iter().map(position).collect()
    }
}

/// Checks that this node belongs to the cluster, and that the nodes declared to be off are exactly
/// the unreachable ones.
fn check_nodes(facts: &Facts, without: &[String]) -> Result<(), Failure> {
    if !facts.nodes.values().any(|node| *node == facts.me) {
        let what = "this machine was evicted, or has no copy of the database. The quorum disks were not given up";
        let next = "run the command on another node. If none is left, stop the service and put a \
            copy of the file `database` into its state folder";
        return Err(Failure::refused(what, next));
    }
    let is_known = |name: &str| facts.nodes.contains_key(name) || facts.evicted.contains(name);
    if let Some(name) = without.iter().find(|name| !is_known(name)) {
        let what = format!("node {name} does not exist");
        return Err(Failure::refused(what, Step::list_nodes()));
    }
    for (name, node) in &facts.nodes {
        let is_on = *node == facts.me || facts.reachable.contains(node);
        match (is_on, without.contains(name)) {
            (true, true) => {
                let what = format!("{name} is running, so it cannot be excluded");
                let next = format!("repeat the command, omitting --without {name}");
                return Err(Failure::refused(what, next));
            }
            (false, false) => return Err(unreachable_error(name)),
            (true, false) | (false, true) => {}
        }
    }
    Ok(())
}

fn unreachable_error(node: &str) -> Failure {
    let what = format!(
        "{node} is unreachable and might keep using the old disks. The quorum disks were not given up"
    );
    let next = format!(
        "start the service on that node. If it is off, and will be wiped or reinvited \
         before it can access a disk again, add --without {node}"
    );
    Failure::refused(what, next)
}
