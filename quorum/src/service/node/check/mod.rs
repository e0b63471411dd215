//! `qctl cluster check`: every member looks at itself, and the node that was asked compares what they found.
//!
//! Who does not answer in time is a finding itself. A node that has just joined, or whose network has just failed, is heard within
//! that time: so whoever has not answered is asked again.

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

/// A disk that does not answer takes two seconds on its node.
const ANSWER_MAX: Duration = Duration::from_secs(5);

/// Who has not answered is asked again so often.
const ASK_AGAIN: Duration = Duration::from_millis(500);

/// An address at which nothing is heard for so long is silent.
const SILENCE: Duration = Duration::from_secs(2);

/// The surveys of this node, and those who wait for its own look.
#[derive(Debug, Default)]
pub(super) struct Surveys {
    /// What each node has found, and when that came.
    open: Inquiries<(Look, u64)>,
    /// Who waits for the look that is under way; nobody when there is none.
    askers: Vec<(NodeNumber, u64)>,
    /// What this node has found. It is told when every address is heard, or at that time.
    found: Option<Look>,
    tell_at: Instant,
    ask_again: Instant,
    /// The addresses at which other nodes are heard.
    pub(super) heard: BTreeSet<(NodeNumber, SocketAddr)>,
}

impl Surveys {
    /// Does nobody wait?
    pub(super) fn is_empty(&self) -> bool {
        self.open.is_empty() && self.found.is_none()
    }
}

impl Service {
    /// Somebody asks for the findings of all, or with `of=members` only of those that take part: they answer at once.
    pub(super) fn survey(&mut self, ask: Ask) {
        let members = self.members();
        let of_members = ask.query.get("of").is_some_and(|of| of == "members");
        let views = self.node.views();
        let nodes = views.nodes.values();
        // Whoever leaves is away because somebody wanted that.
        let nodes = nodes.filter(|node| !(node.leaving || node.evicted));
        let nodes = nodes.map(|node| node.number);
        let nodes = nodes.filter(|node| !of_members || members.contains(node));
        let all = nodes.chain([self.me]).collect();
        let ticket = self.callers.surveys.open.begin(ask, ANSWER_MAX, all);
        self.ask_for_looks();
        self.look_here(self.me, ticket);
    }

    /// Asks all who have not answered. Whoever is no member yet may be one the next time.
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

    /// A node wants this one to look at itself. One look answers all who ask meanwhile.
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
            // Whoever has ended wants no answer.
            let _ended = to.send(Letter::Looked(Box::new(look)));
        };
        let thread = std::thread::Builder::new().name("look".into()).spawn(look);
        if thread.is_err() {
            // Nobody answers for this node, and that is what is found.
            self.callers.surveys.askers.clear();
        }
    }

    /// This node has looked at itself.
    pub(super) fn looked(&mut self, look: Look) {
        self.callers.surveys.found = Some(look);
    }

    /// Tells what this node has found to all who have asked.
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

    /// What a node has found; of a later version, as much of it as this one understands.
    pub(super) fn look_came(&mut self, from: NodeNumber, ticket: u64, look: &[u8]) {
        if let Ok(look) = serde_json::from_slice(look) {
            let look = (look, clock().clock.wall_ms);
            self.callers.surveys.open.came(from, ticket, look);
        }
    }

    /// Compares what the nodes have found.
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
