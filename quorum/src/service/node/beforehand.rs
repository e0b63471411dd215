//! Preflight checks: before a change creates resources or alters their parameters, every node that
//! may run them inspects them.
//!
//! ```text
//!   change ──► affected resources ──► each node inspects its services, ──► refused or applied
//!                                     agents and programs
//! ```
//!
//! Only those nodes can do this: what a third-party agent really starts is defined in its script,
//! which this node may not have.
//!
//! * A resource that delegates its work to another daemon is refused, because nothing could stop
//!   that work in time. So is a script that none of the nodes has, because what it starts is
//!   unknown.
//! * A running group cannot get a resource that none of its nodes could run.
//!
//! A node that does not reply does not block the change: its groups run elsewhere until it has what
//! they need.

mod steps;

use super::changes::change;
use super::inquiries::Inquiries;
use super::prospects::{self, Prospect, ProspectSeen};
use super::units::{self, UnitSeen, lacks, leaves_boot, value_of};
use super::{Letter, Service};
use crate::service::admin::{Ask, Problem};
use quorum_core::change::{Setting, Verb};
use quorum_core::ids::NodeNumber;
use quorum_core::node::Message;
use std::collections::BTreeSet;
use std::time::Duration;

/// Timeout for the nodes' replies. Agents respond within milliseconds, and so does systemd unless
/// it is reloading all its units.
const ANSWER_MAX: Duration = Duration::from_secs(5);

/// Maximum number of units, and of resources, that one query inspects. No realistic change names
/// more.
const LOOKS_MAX: usize = 64;

/// The resources that a change creates or modifies, for the nodes to inspect.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Wanted {
    /// The systemd services that are to become resources.
    units: Vec<String>,
    prospects: Vec<Prospect>,
    /// The only nodes that may run the resources; empty if all may.
    only: Vec<String>,
}

/// One node's findings for a preflight query.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Had {
    units: Vec<UnitSeen>,
    /// `None` if the node runs an earlier version, which inspects only units.
    prospects: Option<Vec<ProspectSeen>>,
}

/// The change requests that are waiting for preflight results.
pub(super) type Questions = Inquiries<Had>;

impl Service {
    /// Returns the preflight query that this change needs, if any.
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "no other change names a group before its resources"
    )]
    pub(super) fn wanted_by(&self, verb: &Verb) -> Result<Option<Wanted>, Problem> {
        if let Verb::Configure { revisions, .. } = verb {
            return self.wanted_by_step(revisions);
        }
        let views = self.node.views();
        Prospect::validate_change(verb, views)?;
        let mut prospects = Prospect::of(verb, views);
        if let Some(problem) = prospects.iter().find_map(Prospect::hands_on) {
            return Err(problem);
        }
        // For a group that is not running, check only what no other node can determine. Anything
        // else may still be installed later.
        let is_new = matches!(verb, Verb::CreateGroup { .. });
        prospects.retain(|one| {
            one.is_known_there()
                || self.runs(one.group())
                || is_new && one.is_command()
                || one.is_guest()
        });
        let units = units::named_by(verb, views);
        let only = match verb {
            Verb::CreateGroup { settings, .. } => only_in(settings),
            Verb::AddResource { group, .. } | Verb::SetResource { group, .. } => self.only(group),
            _ => prospects
                .first()
                .map_or_else(Vec::new, |one| self.only(one.group())),
        };
        self.may_replicate(&prospects, &only)?;
        let is_empty = units.is_empty() && prospects.is_empty();
        Ok((!is_empty).then_some(Wanted {
            units,
            prospects,
            only,
        }))
    }

    fn only(&self, group: &str) -> Vec<String> {
        let group = self.node.views().groups.get(group);
        group.map(|group| group.only.clone()).unwrap_or_default()
    }

    fn runs(&self, group: &str) -> bool {
        let group = self.node.views().groups.get(group);
        group.is_some_and(|group| group.wanted && group.assignment.is_some())
    }

    /// Sends the query to every member that may run the resources.
    pub(super) fn ask_beforehand(&mut self, ask: Ask, wanted: Wanted) {
        let members = self.members().into_iter().chain([self.me]);
        let may_run = |node: &NodeNumber| {
            wanted.only.is_empty() || wanted.only.contains(&self.name_of(*node))
        };
        let asked: BTreeSet<NodeNumber> = members.filter(may_run).collect();
        let ticket = self.callers.questions.begin(ask, ANSWER_MAX, asked.clone());
        let others = asked.iter().copied().filter(|node| *node != self.me);
        let others: Vec<NodeNumber> = others.collect();
        let (units, prospects) = (wanted.units, wanted.prospects);
        let message = Message::Have {
            ticket,
            units: units.clone(),
            prospects: serde_json::to_vec(&prospects).unwrap_or_default(),
        };
        self.send_or_keep(&others, &message);
        self.callers.questions.repeat(ticket, message);
        if asked.contains(&self.me) {
            self.look_beforehand(self.me, ticket, units, prospects);
        }
    }

    /// Handles a preflight query from another node.
    pub(super) fn asked_beforehand(
        &mut self,
        from: NodeNumber,
        ticket: u64,
        units: Vec<String>,
        prospects: &[u8],
    ) {
        // Earlier versions ask only about units.
        let prospects = serde_json::from_slice(prospects).unwrap_or_default();
        self.look_beforehand(from, ticket, units, prospects);
    }

    fn look_beforehand(
        &mut self,
        from: NodeNumber,
        ticket: u64,
        units: Vec<String>,
        prospects: Vec<Prospect>,
    ) {
        let to = self.letters.clone();
        let names = (self.seat.name.clone(), self.name_of(self.me));
        let look = move || {
            let units = units.iter().take(LOOKS_MAX);
            let prospects = prospects.iter().take(LOOKS_MAX);
            let had = Had {
                units: units.map(|unit| units::look(unit)).collect(),
                prospects: Some(prospects.map(|one| one.look(&names)).collect()),
            };
            // If the service has exited, the result is not needed.
            let _ended = to.send(Letter::Had(from, ticket, had));
        };
        // If the thread cannot be spawned, this node does not reply, and its own checks find any
        // problem later.
        let _begun = std::thread::Builder::new()
            .name("beforehand".into())
            .spawn(look);
    }

    /// Delivers this node's preflight result to the requester.
    pub(super) fn has_looked(&mut self, for_whom: NodeNumber, ticket: u64, had: Had) {
        if for_whom == self.me {
            return self.callers.questions.came(for_whom, ticket, had);
        }
        let message = Message::Has {
            ticket,
            units: serde_json::to_vec(&had.units).unwrap_or_default(),
            prospects: serde_json::to_vec(&had.prospects).unwrap_or_default(),
        };
        self.send_or_keep(&[for_whom], &message);
    }

    /// Handles another node's preflight reply.
    pub(super) fn had(&mut self, from: NodeNumber, ticket: u64, units: &[u8], prospects: &[u8]) {
        if let Ok(units) = serde_json::from_slice(units) {
            let prospects = serde_json::from_slice(prospects).unwrap_or_default();
            let had = Had { units, prospects };
            self.callers.questions.came(from, ticket, had);
        }
    }

    /// Applies or refuses each change for which all nodes have replied or the timeout has expired.
    pub(super) fn go_on_with_changes(&mut self) {
        for (nodes, question) in self.callers.questions.due(self.me) {
            self.send(&nodes, &question);
        }
        for over in self.callers.questions.over() {
            let ask = over.ask;
            let (verb, goal) = match change(&ask) {
                Ok(change) => change,
                Err(problem) => {
                    ask.reply.fail(problem);
                    continue;
                }
            };
            let (mut units, mut told) = (Vec::new(), Vec::new());
            let mut all_have_told = over.silent.is_empty();
            for (node, had) in over.answers {
                let node = self.name_of(node);
                units.push((node.clone(), had.units));
                match had.prospects {
                    Some(prospects) => told.push((node, prospects)),
                    None => all_have_told = false,
                }
            }
            if let Verb::Configure { revisions, .. } = &verb {
                match self.refusal_of_step(revisions, &units, &told, all_have_told) {
                    Some(problem) => ask.reply.fail(problem),
                    None => self.make(ask, verb, goal, leaves_boot(&units)),
                }
                continue;
            }
            let refusal = lacks(&units).or_else(|| prospects::handed_on(&told));
            let refusal = refusal.or_else(|| super::copies::of_surveys(&told, all_have_told));
            let refusal =
                refusal.or_else(|| super::copies::of_silence(&verb).filter(|_| !all_have_told));
            let refusal = refusal.or_else(|| {
                let known = all_have_told.then_some(&told)?;
                prospects::unread(known).or_else(|| {
                    let missing = || prospects::missing(known);
                    self.is_final(&verb).then(missing).flatten()
                })
            });
            match refusal {
                Some(problem) => ask.reply.fail(problem),
                None => {
                    let mut remarks = leaves_boot(&units);
                    remarks.extend(prospects::missing_somewhere(&told));
                    self.make(ask, verb, goal, remarks);
                }
            }
        }
    }

    /// Returns whether a prerequisite that is missing everywhere refuses the change: the change
    /// affects a running group, and no node that might have the prerequisite is offline.
    fn is_final(&self, verb: &Verb) -> bool {
        // A repeated create command changes nothing, and must have the same outcome as the first.
        if let Verb::CreateGroup {
            group, resources, ..
        } = verb
        {
            // A guest that no node could run is refused, so that its definition can be corrected
            // and the command repeated.
            let is_guest = resources
                .iter()
                .all(|one| one.kind != crate::kinds::COMMAND)
                && resources
                    .iter()
                    .any(|one| one.kind == quorum_core::migration::GUEST);
            return is_guest && !self.node.views().groups.contains_key(group);
        }
        let views = self.node.views();
        let prospects = Prospect::of(verb, views);
        let Some(group) = prospects.first().map(Prospect::group) else {
            return false;
        };
        let (only, members) = (self.only(group), self.members());
        let mut nodes = views.nodes.values().filter(|node| !node.evicted);
        let is_off = nodes.any(|node| {
            let may_run = only.is_empty() || only.contains(&node.name);
            may_run && node.number != self.me && !members.contains(&node.number)
        });
        self.runs(group) && !is_off
    }
}

fn only_in(settings: &[Setting]) -> Vec<String> {
    let only = value_of(settings, "only").unwrap_or_default();
    let names = only.split(',').map(str::trim);
    let names = names.filter(|name| !name.is_empty());
    names.map(str::to_owned).collect()
}
