//! The intermediate state of an import.

use super::ping::Ping;
use quorum_api::admin::possible_name;
use quorum_core::database::Value;
use quorum_core::kinds::TypeFacts;
use quorum_core::views::check_name;
use quorum_resources::kinds::description::Description;
use quorum_resources::kinds::standby::is_replicated;
use quorum_service::requests::configuration::Configuration;
use schemars::JsonSchema;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// Maximum length, in characters, of a remark's id or reason. Both may quote the CIB.
const TEXT_MAX: usize = 400;

/// Maximum number of remarks in one list.
const REMARKS_MAX: usize = 65_536;

pub(super) type Parameters = BTreeMap<String, String>;

/// The backing volume and the minor number of a DRBD resource.
pub(super) type DrbdDevice = (String, u16);

/// Indexes of nodes, members or groups.
pub(super) type Indexes = BTreeSet<usize>;

/// A remark about a part of the CIB.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, JsonSchema)]
pub(super) struct Omission {
    /// The id of the element in the CIB, or a property with its value.
    pub(super) id: String,
    pub(super) reason: String,
}

#[derive(Default)]
pub(super) struct Node {
    /// The node's name in the CIB.
    pub(super) uname: String,
    pub(super) name: String,
    /// The score that every resource has on this node, before its own constraints.
    pub(super) score: Option<i64>,
    pub(super) attributes: Parameters,
    pub(super) labels: Vec<String>,
    pub(super) capacity: BTreeMap<String, i64>,
    /// The node's power methods, as the setting `power` lists them.
    pub(super) power: Vec<String>,
    /// Whether Pacemaker leaves the node off after it has fenced it.
    pub(super) stays_off: bool,
}

/// A primitive translated to a resource.
#[derive(Default)]
pub(super) struct Member {
    pub(super) id: String,
    pub(super) name: String,
    /// The name of the primitive's agent in the CIB. Empty unless its provider is `heartbeat`.
    pub(super) agent: String,
    pub(super) kind: String,
    pub(super) parameters: Parameters,
    pub(super) settings: BTreeMap<String, Value>,
    /// The index of the member's group.
    pub(super) group: usize,
    /// The members of the same group that must be online first.
    pub(super) needs: Indexes,
    /// The members, of any group, without which Pacemaker does not run this one.
    pub(super) requires: Indexes,
    /// The required members that must be on the same node.
    pub(super) leaders: Indexes,
    /// The members whose node this one only prefers.
    pub(super) companions: Indexes,
    /// The sums of the member's location scores, by node.
    pub(super) scores: BTreeMap<usize, i64>,
    /// The nodes on which Pacemaker would run the member.
    pub(super) allowed: Indexes,
    /// The nodes that the agent's own parameters leave out.
    pub(super) unlisted: Indexes,
    /// The node attributes that the member's location rules read.
    pub(super) rule_attributes: BTreeSet<String>,
    /// The networks whose references the member's node must reach.
    pub(super) reaches: BTreeSet<String>,
    pub(super) utilization: BTreeMap<String, i64>,
    pub(super) stickiness: i64,
    pub(super) priority: i64,
    /// Whether Pacemaker keeps the member stopped.
    pub(super) is_stopped: bool,
    /// Whether the member may run when it would not in Pacemaker, or the reverse.
    pub(super) differs: bool,
}

impl Member {
    pub(super) fn facts(&self) -> TypeFacts {
        TypeFacts::of(&self.kind)
    }

    pub(super) fn is_replicated(&self) -> bool {
        is_replicated(&self.kind, &self.parameters)
    }
}

/// How many times a group runs.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Instances {
    #[default]
    One,
    Count(usize),
    All,
}

/// A group setting that lists other groups.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Link {
    After,
    Needs,
    NeedsHere,
    RestartWith,
    Apart,
    With,
}

impl Link {
    pub(super) const fn setting(self) -> &'static str {
        match self {
            Self::After => "after",
            Self::Needs => "needs",
            Self::NeedsHere => "needs_here",
            Self::RestartWith => "restart_with",
            Self::Apart => "apart",
            Self::With => "with",
        }
    }

    /// Returns whether a group cannot start without the groups in this setting.
    pub(super) const fn is_mandatory(self) -> bool {
        matches!(self, Self::Needs | Self::NeedsHere | Self::RestartWith)
    }
}

/// When an imported group may start. A group starts no earlier than those that it depends on.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(super) enum Start {
    #[default]
    AtOnce,
    /// When Pacemaker has released the group's replicated data or guest.
    AfterHandOver,
    /// When an operator has dealt with what was not translated.
    AfterReview,
}

#[derive(Default)]
pub(super) struct Group {
    pub(super) name: String,
    /// The indexes of the group's resources. Empty if the group was merged into another group.
    pub(super) members: Vec<usize>,
    pub(super) instances: Instances,
    /// Whether each instance is ordered only against other clones' instances on its own node.
    pub(super) is_interleaved: bool,
    /// Whether the group's dependents need more than one of its instances.
    pub(super) has_minimum: bool,
    pub(super) links: BTreeSet<(Link, usize)>,
    /// Whether another group waits for this one, so that a link of its own can close a cycle.
    pub(super) is_awaited: bool,
    /// The nodes that may run the group.
    pub(super) allowed: Indexes,
    /// The group's other settings.
    pub(super) values: BTreeMap<&'static str, Value>,
    pub(super) start: Start,
    /// Whether a cluster would refuse the group, so that the file leaves it out.
    pub(super) is_refused: bool,
}

impl Group {
    pub(super) const fn is_in_file(&self) -> bool {
        !self.members.is_empty() && !self.is_refused
    }
}

#[derive(Default)]
pub(super) struct Draft {
    pub(super) file: Configuration,
    pub(super) nodes: Vec<Node>,
    /// Whether the CIB turns fencing off, so that Pacemaker fails over without any proof.
    pub(super) is_fencing_disabled: bool,
    /// Whether Pacemaker fences a lost node only from reserved disks, and leaves it running.
    pub(super) fences_only_disks: bool,
    pub(super) members: Vec<Member>,
    pub(super) groups: Vec<Group>,
    /// Maps the id of each translated primitive, group or clone to its members, in order.
    pub(super) ids: BTreeMap<String, Vec<usize>>,
    /// The ids of the fence devices and ping clones, which become settings instead of resources.
    pub(super) replaced: BTreeSet<String>,
    /// The translated ping clones, by the node attribute that each one sets.
    pub(super) pings: BTreeMap<String, Ping>,
    /// The metadata of OCF agents by resource type, or `None` if the agent is not installed.
    pub(super) agents: BTreeMap<String, Option<Description>>,
    /// The DRBD resources that the operator has described, by name.
    pub(super) drbd: BTreeMap<String, DrbdDevice>,
    /// Whether this host's agents, guests and DRBD resources count as absent.
    pub(super) ignores_host: bool,
    pub(super) omissions: BTreeSet<Omission>,
    pub(super) notes: BTreeSet<Omission>,
    names: BTreeSet<(&'static str, String)>,
}

impl Draft {
    /// Lists something as not translated.
    pub(super) fn omit(&mut self, id: &str, reason: impl AsRef<str>) {
        add_remark(&mut self.omissions, id, reason.as_ref());
    }

    /// Records what an operator must know or do about something that was translated.
    pub(super) fn note(&mut self, id: &str, text: impl AsRef<str>) {
        add_remark(&mut self.notes, id, text.as_ref());
    }

    /// Derives a name from `id` that is unique among objects of this kind.
    pub(super) fn unique_name(&mut self, kind: &'static str, id: &str) -> String {
        let mut name = possible_name(id);
        if check_name(&name).is_err() {
            name = possible_name(&format!("r{name}"));
        }
        let (stem, mut number) = (format!("{name:.54}"), self.names.len());
        while !self.names.insert((kind, name.clone())) {
            name = format!("{stem}-{number}");
            number += 1;
        }
        name
    }

    pub(super) fn node_named(&self, uname: &str) -> Option<usize> {
        let mut nodes = self.nodes.iter();
        nodes.position(|node| node.uname.eq_ignore_ascii_case(uname))
    }

    /// Returns the members of a CIB primitive, group or clone.
    pub(super) fn members_of(&self, id: &str) -> Vec<usize> {
        self.ids.get(id).cloned().unwrap_or_default()
    }

    /// Returns the members of the group with this index.
    pub(super) fn members_in(&self, group: usize) -> impl Iterator<Item = &Member> + Clone {
        let members = self.groups[group].members.iter();
        members.map(|member| &self.members[*member])
    }

    /// Returns the index of the group that contains a CIB primitive, group or clone.
    pub(super) fn group_of(&self, id: &str) -> Option<usize> {
        Some(self.members[*self.ids.get(id)?.first()?].group)
    }

    pub(super) fn groups_in_file(&self) -> Vec<usize> {
        let all = 0..self.groups.len();
        all.filter(|at| self.groups[*at].is_in_file()).collect()
    }

    /// Keeps this resource's group from starting until an operator has reviewed it.
    pub(super) fn hold_for_review(&mut self, id: &str) {
        if let Some(group) = self.group_of(id) {
            self.groups[group].start = Start::AfterReview;
        }
    }

    /// Lists a problem of a member, and keeps its group from starting.
    pub(super) fn hold_member(&mut self, member: usize, reason: impl AsRef<str>) {
        let Member { id, group, .. } = &self.members[member];
        self.groups[*group].start = Start::AfterReview;
        add_remark(&mut self.omissions, id, reason.as_ref());
    }

    /// Lists why a member does not always run when it would in Pacemaker, or the reverse.
    pub(super) fn report_difference(&mut self, member: usize, reason: impl AsRef<str>) {
        let member = &mut self.members[member];
        member.differs = true;
        add_remark(&mut self.omissions, &member.id, reason.as_ref());
    }

    /// Sets a key in the generated configuration file. On failure, records the element `id` as not
    /// translated and returns `false`.
    pub(super) fn set(&mut self, id: &str, key: &str, value: Value) -> bool {
        let set = self.file.set(key, value);
        if let Err(why) = &set {
            let name = key.rsplit('/').next().unwrap_or(key);
            self.omit(id, format!("{name} {why}"));
        }
        set.is_ok()
    }
}

fn add_remark(list: &mut BTreeSet<Omission>, id: &str, reason: &str) {
    let (id, reason) = if list.len() < REMARKS_MAX {
        (one_line(id), one_line(reason))
    } else {
        ("cib".to_owned(), "this list is incomplete".to_owned())
    };
    list.insert(Omission { id, reason });
}

/// Makes text from the CIB safe for a terminal, and for a comment in the generated file.
pub(super) fn one_line(text: &str) -> String {
    let plain = |c: char| if c.is_control() { ' ' } else { c };
    text.chars().take(TEXT_MAX).map(plain).collect()
}

/// Returns `from` and every index to which `next` leads from there.
pub(super) fn reachable<Next: IntoIterator<Item = usize>>(
    from: impl IntoIterator<Item = usize>,
    next: impl Fn(usize) -> Next,
) -> Indexes {
    let (mut open, mut visited) = (Vec::from_iter(from), Indexes::new());
    while let Some(one) = open.pop() {
        if visited.insert(one) {
            open.extend(next(one));
        }
    }
    visited
}
