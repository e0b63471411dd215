//! `qctl cluster check`: every member checks itself, and the node that received the request
//! compares the results.
//!
//! A node that does not reply in time is itself a finding. A node that has just joined, or whose
//! network has just failed, becomes reachable within the timeout, so unanswered queries are
//! repeated.

mod findings;
mod look;
mod takeover;
mod warnings;

pub use crate::service::documents::{Check, Finding};
pub(super) use look::Look;

use super::inquiries::Inquiries;
use super::{Letter, Service, clock};
use crate::host::now;
use crate::service::admin::Ask;
use findings::{Answer, Compared};
use look::Task;
use quorum_core::Instant;
use quorum_core::ids::NodeNumber;
use quorum_core::node::Message;
use quorum_core::times::ClusterTimes;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

/// Timeout for the nodes' replies. An unresponsive disk delays its node's reply by two seconds.
const ANSWER_MAX: Duration = Duration::from_secs(5);

/// Interval at which unanswered queries are repeated.
const ASK_AGAIN: Duration = Duration::from_millis(500);

/// How long to wait for heartbeats from an address before reporting it as unreachable.
const SILENCE: Duration = Duration::from_secs(2);

/// The cluster checks that this node coordinates, and the state of its own self-check.
#[derive(Debug, Default)]
pub(super) struct Surveys {
    /// Each node's result, with its time of arrival.
    open: Inquiries<(Look, u64)>,
    /// The requesters of the running self-check; empty if none is running.
    askers: Vec<(NodeNumber, u64)>,
    /// This node's result. It is sent once every address is reachable, or at `report_at`.
    found: Option<Look>,
    tell_at: Instant,
    ask_again: Instant,
    /// The addresses at which other nodes are reachable.
    pub(super) heard: BTreeSet<(NodeNumber, SocketAddr)>,
}

impl Surveys {
    /// Returns whether no check is pending.
    pub(super) fn is_empty(&self) -> bool {
        self.open.is_empty() && self.found.is_none()
    }
}

impl Service {
    /// Starts a check of all nodes, or with `of=members` only of the current members, which reply
    /// promptly.
    pub(super) fn survey(&mut self, ask: Ask) {
        let members = self.members();
        let of_members = ask.query.get("of").is_some_and(|of| of == "members");
        let views = self.node.views();
        let nodes = views.nodes.values();
        // Skip nodes that are leaving, because their absence is intended.
        let nodes = nodes.filter(|node| !(node.leaving || node.evicted));
        let nodes = nodes.map(|node| node.number);
        let nodes = nodes.filter(|node| !of_members || members.contains(node));
        let all = nodes.chain([self.me]).collect();
        let ticket = self.callers.surveys.open.begin(ask, ANSWER_MAX, all);
        self.ask_for_looks();
        self.look_here(self.me, ticket);
    }

    /// Queries all members that have not replied. A node that is not a member yet may be one by the
    /// next retry.
    fn ask_for_looks(&mut self) {
        self.callers.surveys.ask_again = now() + ASK_AGAIN;
        let members = self.members();
        let open = self.callers.surveys.open.unanswered();
        let open: Vec<(u64, Vec<NodeNumber>)> = open
            .map(|(ticket, nodes)| (ticket, nodes.intersection(&members).copied().collect()))
            .collect();
        for (ticket, nodes) in open {
            self.send(&nodes, &Message::Look { ticket });
        }
    }

    pub(super) fn members(&self) -> BTreeSet<NodeNumber> {
        let others = self.node.others().filter(|other| other.member);
        others.map(|other| other.node).collect()
    }

    /// Starts a self-check at a node's request. One run serves all requests that arrive meanwhile.
    pub(super) fn look_here(&mut self, from: NodeNumber, ticket: u64) {
        if self.callers.surveys.askers.contains(&(from, ticket)) {
            return;
        }
        self.callers.surveys.askers.push((from, ticket));
        if self.callers.surveys.askers.len() > 1 {
            return;
        }
        self.callers.surveys.tell_at = now() + SILENCE;
        let views = self.node.views();
        let disks = views.cluster.disks.iter().flat_map(|set| set.all());
        let task = Task {
            seat: self.seat.clone(),
            copy: self.node.copy().database().clone(),
            disks: (disks.cloned().collect(), self.finder()),
        };
        let to = self.letters.clone();
        let alerts = self.alerts.inspect();
        let look = move || {
            let mut look = task.look();
            (look.alerts, look.networks) = (alerts(), warnings::own_networks());
            // If the service has exited, the result is not needed.
            let _ended = to.send(Letter::Looked(Box::new(look)));
        };
        let thread = std::thread::Builder::new().name("look".into()).spawn(look);
        if thread.is_err() {
            // This node will not reply, which the check reports as a finding.
            self.callers.surveys.askers.clear();
        }
    }

    /// Stores the result of this node's self-check.
    pub(super) fn looked(&mut self, look: Look) {
        self.callers.surveys.found = Some(look);
    }

    /// Sends this node's result to all requesters.
    fn tell_look(&mut self) {
        let Some(mut look) = self.callers.surveys.found.take() else {
            return;
        };
        let views = self.node.views();
        look.silent = look::silent(views, &self.members(), &self.callers.surveys.heard);
        if !look.silent.is_empty() && now() < self.callers.surveys.tell_at {
            self.callers.surveys.found = Some(look);
            return;
        }
        look.clock_ms = clock().clock.wall_ms;
        let bytes = serde_json::to_vec(&look).unwrap_or_default();
        for (node, ticket) in std::mem::take(&mut self.callers.surveys.askers) {
            if node == self.me {
                self.look_came(node, ticket, &bytes);
            } else {
                let look = bytes.clone();
                self.send_or_keep(&[node], &Message::Looked { ticket, look });
            }
        }
    }

    /// Records a node's result, ignoring unknown fields from later versions.
    pub(super) fn look_came(&mut self, from: NodeNumber, ticket: u64, look: &[u8]) {
        if let Ok(look) = serde_json::from_slice(look) {
            let look = (look, clock().clock.wall_ms);
            self.callers.surveys.open.came(from, ticket, look);
        }
    }

    /// Advances the pending checks, and compares the results of those that are complete.
    pub(super) fn finish_surveys(&mut self) {
        self.tell_look();
        if !self.callers.surveys.open.is_empty() && now() >= self.callers.surveys.ask_again {
            self.ask_for_looks();
        }
        for over in self.callers.surveys.open.over() {
            let check = self.compare(over.answers);
            over.ask.reply.look(check);
        }
    }

    /// Returns the comparison for another thread to carry out, because it reads every group.
    fn compare(
        &self,
        looks: BTreeMap<NodeNumber, (Look, u64)>,
    ) -> impl FnOnce() -> Check + Send + 'static {
        let (Some(mode), Some(profile)) = (self.seat.mode(), self.seat.profile()) else {
            unreachable!("a seat is checked when it is read")
        };
        let answers = looks.into_iter().map(|(node, (look, clock_ms))| {
            let answer = Answer { look, clock_ms };
            (self.name_of(node), answer)
        });
        let answers = answers.collect();
        let members = self.members().into_iter();
        let online = members.map(|one| self.name_of(one)).collect();
        let (views, versions) = (self.node.views().clone(), self.versions());
        let (cluster, seen_by) = (self.seat.name.clone(), self.name_of(self.me));
        move || {
            let compared = Compared {
                views: &views,
                times: &ClusterTimes::of(profile, mode),
                answers,
                online,
                versions,
                programs: look::programs(&views),
            };
            let findings = compared.findings();
            Check {
                cluster,
                seen_by,
                good: findings.iter().all(|finding| finding.good),
                findings,
            }
        }
    }
}
