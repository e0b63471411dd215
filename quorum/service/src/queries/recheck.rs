//! Has the possible targets of an explicit move or start check the group afresh, so that the owner
//! decides on findings from after the operator's last repair. A slow node blocks nothing.

use crate::base::Context;
use crate::base::changes::Goal;
use crate::base::client::Ask;
use crate::base::conditions::reported::Describe;
use crate::base::conditions::reported::standby::Fault;
use crate::base::peer_query::{Outcome, PeerQueries, Purpose, Query};
use crate::base::question::{Question, named_replies};
use crate::groups::fitness::{RECHECK_TIMEOUT, has_prerequisites};
use quorum_arbiter::host::now;
use quorum_core::change::Verb;
use quorum_core::ids::NodeNumber;
use quorum_core::node::Message;
use std::collections::BTreeSet;

pub(crate) fn is_needed(cx: &Context, verb: &Verb) -> bool {
    targets(cx, verb).is_some()
}

pub(crate) fn start(
    cx: &mut Context,
    queries: &mut PeerQueries,
    ask: Ask,
    verb: Verb,
    goal: Option<Goal>,
) {
    let (group, nodes) = targets(cx, &verb).unwrap_or_default();
    let query = Query {
        purpose: Purpose::Recheck(Box::new(verb), goal),
        nodes,
        timeout: RECHECK_TIMEOUT.min(ask.until.saturating_since(now()) / 2),
        repeat_every: None,
    };
    let question = serde_json::to_vec(&Question::Recheck { group }).unwrap_or_default();
    queries.start(cx, ask, query, |ticket| Message::Question {
        ticket,
        question,
    });
}

/// Returns a remark for each node whose rehearsal has failed.
pub(crate) fn remarks(cx: &Context, outcome: Outcome) -> Vec<String> {
    let replies = named_replies(cx, outcome).by_node.into_iter();
    let remarks = replies.filter_map(|(node, reply)| {
        Some(serde_json::from_slice::<Fault>(&reply).ok()?.problem(&node))
    });
    remarks.collect()
}

/// Returns the group that the change may start, and the nodes to ask about it.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "no other change places one group"
)]
fn targets(cx: &Context, verb: &Verb) -> Option<(String, BTreeSet<NodeNumber>)> {
    let (name, to) = match verb {
        Verb::StartGroup { group } => (group, None),
        Verb::MoveGroup { group, to } | Verb::MoveDisplacing { group, to } => (group, to.as_ref()),
        _ => return None,
    };
    let group = cx.node.views().groups.get(name)?;
    group
        .resources
        .values()
        .find(|one| has_prerequisites(group, one))?;
    let mut nodes = cx.members();
    nodes.insert(cx.me);
    nodes.retain(|node| to.is_none_or(|to| *to == cx.name_of(*node)));
    (!nodes.is_empty()).then(|| (name.clone(), nodes))
}
