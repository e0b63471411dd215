//! Preflight checks. Before a change creates or reconfigures a resource, every node that may run
//! the resource inspects it.
//!
//! ```text
//!   change ──► affected resources ──► each node inspects its services, ──► refused or applied
//!                                     agents and programs
//! ```
//!
//! The checks must run on the nodes that may run the resource. Only a third-party agent's script
//! shows what the agent really starts, and this node may not have the script.
//!
//! * A resource that delegates its work to another daemon is refused, because nothing could stop
//!   that work in time. So is a script that none of the nodes has, because what it starts is
//!   unknown.
//! * A running group cannot get a resource that none of its nodes could run.
//!
//! An unresponsive node does not block the change. If it lacks a prerequisite, the affected groups
//! run elsewhere until that is fixed.

mod new_copies;
pub(crate) mod planned_resources;
mod steps;
pub(crate) mod units;

use crate::base::changes::Goal;
use crate::base::client::Ask;
use crate::base::peer_query::{Outcome, PeerQueries, Purpose, Query, REPEAT_EVERY};
use crate::base::{Context, peer_query};
use crate::groups::copies::Replication;
use crate::requests::pending::PendingRequests;
use planned_resources::{Prospect, ProspectSeen, roll_programs};
use quorum_api::admin::Problem;
use quorum_core::change::{Setting, Verb};
use quorum_core::database::Key;
use quorum_core::ids::NodeNumber;
use quorum_core::kinds::TypeFacts;
use quorum_core::node::Message;
use std::time::Duration;
use units::{UnitSeen, boot_remarks, unit_refusal, value_of};

/// Timeout for the nodes' replies. Agents respond within milliseconds, and so does systemd unless
/// it is reloading all its units.
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum number of systemd units, and separately of resources, that one query inspects. No
/// realistic change involves more.
const CHECKS_MAX: usize = 64;

/// The resources that a change creates or modifies, for the nodes to inspect.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct PreflightQuery {
    /// The systemd services that are to become resources.
    units: Vec<String>,
    prospects: Vec<Prospect>,
    /// The nodes that may run the resources. Empty means all nodes.
    only: Vec<String>,
}

/// One node's findings for a preflight query.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct PreflightResult {
    units: Vec<UnitSeen>,
    /// The node's findings for the planned resources. `None` if the node runs an earlier version,
    /// which inspects only systemd units.
    prospects: Option<Vec<ProspectSeen>>,
}

/// Returns the preflight query that this change needs, if any.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "no other change names a group before its resources"
)]
pub(crate) fn preflight_query(
    cx: &Context,
    copies: &Replication,
    verb: &Verb,
) -> Result<Option<PreflightQuery>, Problem> {
    if let Verb::Configure { revisions, .. } = verb {
        return steps::step_preflight_query(cx, copies, revisions);
    }
    if let Verb::SetConfig { entries } = verb
        && entries
            .iter()
            .all(|(key, _)| Key::is_application_change(key))
    {
        return Ok(None);
    }
    let views = cx.node.views();
    if let Verb::StartRoll { spec, nodes, .. } = verb {
        return Ok(roll_programs::prospect(spec).map(|program| PreflightQuery {
            units: Vec::new(),
            prospects: vec![program],
            only: views.resolve_nodes(nodes),
        }));
    }
    Prospect::validate_change(verb, views)?;
    let mut prospects = Prospect::of(verb, views);
    if let Some(problem) = prospects.iter().find_map(Prospect::delegation_error) {
        return Err(problem);
    }
    // For a group that is not running, check only what no other node can determine. Anything
    // else may still be installed later.
    let is_new = matches!(verb, Verb::CreateGroup { .. });
    prospects.retain(|one| {
        one.needs_node_check()
            || is_group_running(cx, one.group())
            || is_new && one.is_command()
            || one.is_guest()
    });
    let units = units::units_named_by(verb, views);
    let only = match verb {
        Verb::CreateGroup { settings, .. } => views.resolve_nodes(&allowed_nodes_in(settings)),
        Verb::AddResource { group, .. } | Verb::SetResource { group, .. } => {
            allowed_nodes(cx, group)
        }
        _ => prospects
            .first()
            .map_or_else(Vec::new, |one| allowed_nodes(cx, one.group())),
    };
    if prospects.iter().any(Prospect::makes_copies) {
        copies.may_replicate(cx, &only)?;
    }
    let is_empty = units.is_empty() && prospects.is_empty();
    Ok((!is_empty).then_some(PreflightQuery {
        units,
        prospects,
        only,
    }))
}

fn allowed_nodes(cx: &Context, group: &str) -> Vec<String> {
    let group = cx.node.views().configured_group(group);
    group.map(|group| group.only.clone()).unwrap_or_default()
}

fn is_group_running(cx: &Context, group: &str) -> bool {
    let group = cx.node.views().configured_group(group);
    group.is_some_and(|group| group.wanted && cx.node.views().is_assigned(&group.name))
}

/// Sends the query to every member that may run the resources.
pub(crate) fn start_preflight(
    cx: &mut Context,
    queries: &mut PeerQueries,
    ask: Ask,
    query: PreflightQuery,
    verb: Verb,
    goal: Option<Goal>,
) {
    let members = cx.members().into_iter().chain([cx.me]);
    let may_run =
        |node: &NodeNumber| query.only.is_empty() || query.only.contains(&cx.name_of(*node));
    let peer_query = Query {
        purpose: Purpose::Preflight(Box::new(verb), goal),
        nodes: members.filter(may_run).collect(),
        timeout: REPLY_TIMEOUT,
        repeat_every: Some(REPEAT_EVERY),
    };
    queries.start(cx, ask, peer_query, |ticket| Message::Have {
        ticket,
        units: query.units,
        prospects: serde_json::to_vec(&query.prospects).unwrap_or_default(),
    });
}

/// Inspects the units and resources that a node has asked about.
pub(crate) fn on_preflight_query(
    cx: &Context,
    from: NodeNumber,
    ticket: u64,
    units: Vec<String>,
    prospects: &[u8],
) {
    // Earlier versions ask only about units.
    let prospects: Vec<Prospect> = serde_json::from_slice(prospects).unwrap_or_default();
    let names = (cx.seat.name.clone(), cx.name_of(cx.me));
    let directories = planned_resources::links::Directories::on(&names.1, cx.node.views());
    peer_query::spawn_reply(cx, from, move || {
        let units = units.iter().take(CHECKS_MAX);
        let units: Vec<_> = units.map(|unit| units::inspect(unit)).collect();
        let prospects = prospects.iter().take(CHECKS_MAX);
        let prospects: Vec<_> = prospects
            .map(|one| directories.check(one, one.inspect(&names)))
            .collect();
        Message::Has {
            ticket,
            units: serde_json::to_vec(&units).unwrap_or_default(),
            prospects: serde_json::to_vec(&prospects).unwrap_or_default(),
        }
    });
}

/// Submits or refuses a change, once all nodes have replied or the timeout has expired.
pub(crate) fn finish_preflight(
    cx: &mut Context,
    pending: &mut PendingRequests,
    copies: &Replication,
    ask: Ask,
    verb: Verb,
    goal: Option<Goal>,
    outcome: Outcome,
) {
    let finished = outcome.decode(|reply| {
        let Message::Has {
            units, prospects, ..
        } = reply.message
        else {
            return None;
        };
        Some(PreflightResult {
            units: serde_json::from_slice(&units).ok()?,
            prospects: serde_json::from_slice(&prospects).unwrap_or_default(),
        })
    });
    let (mut units, mut reported) = (Vec::new(), Vec::new());
    let mut all_replied = finished.unresponsive.is_empty();
    for (node, result) in finished.answers {
        let node = cx.name_of(node);
        units.push((node.clone(), result.units));
        match result.prospects {
            Some(prospects) => reported.push((node, prospects)),
            None => all_replied = false,
        }
    }
    let mut remarks = boot_remarks(&units);
    remarks.extend(planned_resources::side_effect_remarks(&reported));
    if let Verb::Configure { revisions, .. } = &verb {
        match steps::step_refusal(cx, copies, revisions, &units, &reported, all_replied) {
            Some(problem) => ask.reply.fail(problem),
            None => pending.submit_change(cx, ask, verb, goal, remarks),
        }
        return;
    }
    let refusal = unit_refusal(&units).or_else(|| planned_resources::delegation_refusal(&reported));
    let refusal = refusal.or_else(|| new_copies::location_refusal(&reported, all_replied));
    let refusal =
        refusal.or_else(|| new_copies::missing_reply_refusal(&verb).filter(|_| !all_replied));
    let refusal = refusal.or_else(|| {
        let known = all_replied.then_some(&reported)?;
        if let Verb::StartRoll { spec, .. } = &verb {
            return roll_programs::refusal(spec, known);
        }
        planned_resources::missing_script_refusal(known).or_else(|| {
            let missing = || planned_resources::missing_everywhere_refusal(known);
            is_preflight_conclusive(cx, &verb).then(missing).flatten()
        })
    });
    match refusal {
        Some(problem) => ask.reply.fail(problem),
        None => {
            remarks.extend(planned_resources::missing_on_node_remarks(&reported));
            pending.submit_change(cx, ask, verb, goal, remarks);
        }
    }
}

/// Returns whether to reject the change when every node lacks a prerequisite. That is the case if
/// the change affects a running group and all nodes that might have the prerequisite are online.
fn is_preflight_conclusive(cx: &Context, verb: &Verb) -> bool {
    // A repeated create command changes nothing, and must have the same outcome as the first.
    if let Verb::CreateGroup {
        group, resources, ..
    } = verb
    {
        // Reject a guest if no node could run it, so that the user can correct its definition and
        // repeat the command.
        let is_guest = resources
            .iter()
            .all(|one| !TypeFacts::of(&one.kind).is_command())
            && resources
                .iter()
                .any(|one| TypeFacts::of(&one.kind).is_guest());
        return is_guest && !cx.node.views().groups.contains_key(group);
    }
    let views = cx.node.views();
    let prospects = Prospect::of(verb, views);
    let Some(group) = prospects.first().map(Prospect::group) else {
        return false;
    };
    let (only, members) = (allowed_nodes(cx, group), cx.members());
    let mut nodes = views.nodes.values().filter(|node| !node.evicted);
    let is_off = nodes.any(|node| {
        let may_run = only.is_empty() || only.contains(&node.name);
        may_run && node.number != cx.me && !members.contains(&node.number)
    });
    is_group_running(cx, group) && !is_off
}

fn allowed_nodes_in(settings: &[Setting]) -> Vec<String> {
    let only = value_of(settings, "only").unwrap_or_default();
    let names = only.split(',').map(str::trim);
    let names = names.filter(|name| !name.is_empty());
    names.map(str::to_owned).collect()
}
