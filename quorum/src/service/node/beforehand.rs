//! Before a change makes resources, or gives them other parameters, every node that may run them is asked about them.
//!
//! ```text
//!   a change ──► what it makes of resources ──► each node looks at its services, agents and programs ──► refused, or made
//! ```
//!
//! Only those nodes know: what an agent of others really starts stands in its own script, which this node need not have.
//!
//! * What hands its work to another daemon is refused: nothing could stop that in time. So is a script that none of them has: nobody
//!   knows what it starts.
//! * A group that runs gets nothing that none of its nodes could run.
//!
//! A node that does not answer holds nothing up: its groups go elsewhere until it has what they need.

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

/// systemd answers within milliseconds, unless it reads all its units anew, and so do agents.
const ANSWER_MAX: Duration = Duration::from_secs(5);

/// Nobody names more at once.
const LOOKS_MAX: usize = 64;

/// What a change makes of resources.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Wanted {
    /// Services of systemd that are to be resources.
    units: Vec<String>,
    prospects: Vec<Prospect>,
    /// The only nodes that may run them; none: all may.
    only: Vec<String>,
}

/// What a node has of that.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Had {
    units: Vec<UnitSeen>,
    /// None from a node with an earlier version, which looks at units alone.
    prospects: Option<Vec<ProspectSeen>>,
}

/// Somebody waits for a change, and that for what the nodes have.
pub(super) type Questions = Inquiries<Had>;

impl Service {
    /// What the nodes have to be asked before this change is made, if anything.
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
        // Of a group that does not run only what nobody else can tell matters: it may get the rest later.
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

    /// Asks every member that may run them.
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

    /// A node wants to know what there is here of these.
    pub(super) fn asked_beforehand(
        &mut self,
        from: NodeNumber,
        ticket: u64,
        units: Vec<String>,
        prospects: &[u8],
    ) {
        // An earlier version asks for units alone.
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
            // Whoever has ended wants no answer.
            let _ended = to.send(Letter::Had(from, ticket, had));
        };
        // Without a thread this node does not answer, and its own looks find out later.
        let _begun = std::thread::Builder::new()
            .name("beforehand".into())
            .spawn(look);
    }

    /// This node has looked.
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

    /// What a node has.
    pub(super) fn had(&mut self, from: NodeNumber, ticket: u64, units: &[u8], prospects: &[u8]) {
        if let Ok(units) = serde_json::from_slice(units) {
            let prospects = serde_json::from_slice(prospects).unwrap_or_default();
            let had = Had { units, prospects };
            self.callers.questions.came(from, ticket, had);
        }
    }

    /// Makes the changes for which every node has answered, or no time is left.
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

    /// Does the change touch a group that runs, and is no node off that may have what the others lack?
    fn is_final(&self, verb: &Verb) -> bool {
        // Typed again, it changes nothing, and must end as it did the first time.
        if let Verb::CreateGroup {
            group, resources, ..
        } = verb
        {
            // A guest that no node could run is refused, so that its definition can be corrected and the command repeated.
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
