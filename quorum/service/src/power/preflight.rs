//! Tries a new power method before it is stored.
//!
//! Only one node asks the devices for their status, because many accept a single login at a time.
//! The other nodes that may need the method check it once it is stored.

use super::{FenceAgents, caveats};
use crate::base::Context;
use crate::base::client::Ask;
use crate::base::peer_query::{Outcome, PeerQueries, Purpose, Query};
use crate::base::question::{Question, named_replies};
use quorum_api::admin::Problem;
use quorum_api::exit::Exit;
use quorum_arbiter::host::now;
use quorum_core::change::{Change, Verb, code};
use quorum_core::fencing::{FencingMethod, FencingWait};
use quorum_core::ids::NodeNumber;
use quorum_core::membership::Role;
use quorum_core::node::Message;
use quorum_core::power::Method;
use quorum_core::views::{Group, Views};
use quorum_core::{Step, advice};
use std::time::Duration;

/// Time limit of one agent. An IPMI controller that does not respond costs 20 s.
const AGENT_TIMEOUT: Duration = Duration::from_secs(30);

/// Time limit for the reply about all devices of the method.
const REPLY_TIMEOUT: Duration = Duration::from_secs(80);

/// Whether every device reports "on", or the first failure.
type ProbeResult = Result<bool, String>;

/// Validates `verb`, which adds the method `words` to `node`, and has a member try the method.
pub(crate) fn start(
    cx: &mut Context,
    queries: &mut PeerQueries,
    ask: Ask,
    node: &str,
    words: &[String],
    verb: &Verb,
) {
    let database = cx.node.replica().database();
    let change = Change::from(verb.clone());
    let seen = cx.node.node_facts(now());
    if let Err(refusal) = change.validate(database, &seen, database.position()) {
        return ask.reply.fail(Problem::from(refusal));
    }
    let query = Query {
        purpose: Purpose::PowerPreflight(node.to_owned(), Box::new(change.verb)),
        nodes: [prober(cx, node)].into(),
        timeout: REPLY_TIMEOUT,
        repeat_every: None,
    };
    let question = Question::ProbePower {
        words: words.to_vec(),
    };
    let question = serde_json::to_vec(&question).unwrap_or_default();
    queries.start(cx, ask, query, |ticket| Message::Question {
        ticket,
        question,
    });
}

/// Chooses the owner, or another member for the owner's devices. A host often cannot reach its own
/// management controller.
fn prober(cx: &Context, target: &str) -> NodeNumber {
    let owner = if let Role::Member { owner } = cx.node.role(now()) {
        owner
    } else {
        cx.me
    };
    let mut candidates = [owner, cx.me].into_iter().chain(cx.members());
    candidates
        .find(|node| cx.name_of(*node) != target)
        .unwrap_or(cx.me)
}

/// Returns a closure that tries the method on this node, to be run on another thread.
pub(crate) fn probe(
    cx: &Context,
    agents: &FenceAgents,
    words: &[String],
) -> impl FnOnce() -> ProbeResult + Send + use<> {
    let agents: Result<Vec<_>, _> = Method::parse(words).and_then(|method| {
        let devices = method.devices.iter();
        devices
            .map(|device| agents.agent_for(cx, device, AGENT_TIMEOUT))
            .collect()
    });
    move || {
        agents?.iter().try_fold(true, |all_on, agent| {
            agent.validate()?;
            Ok(agent.is_on()? && all_on)
        })
    }
}

/// Submits the change if the method works, and refuses it otherwise.
pub(crate) fn finish(cx: &mut Context, ask: Ask, node: &str, verb: Verb, outcome: Outcome) {
    let replies = named_replies(cx, outcome);
    let reply = replies.by_node.into_iter().find_map(|(prober, reply)| {
        Some((prober, serde_json::from_slice::<ProbeResult>(&reply).ok()?))
    });
    let problem = match reply {
        None => Problem::new(
            Exit::TimedOut.code(),
            format!("the check of the power device of {node} did not finish in time"),
            advice!(
                "check {} and the device's address, then repeat the command",
                Step::status()
            ),
        ),
        Some((prober, Err(why))) => Problem::new(
            code::REFUSED,
            format!("{prober} cannot use this power device: {why}"),
            "correct that, then repeat the command",
        ),
        Some((_, Ok(false))) if cx.node.node_facts(now()).is_member(node) => Problem::new(
            code::REFUSED,
            format!("the power device reports \"off\", but {node} is running"),
            format!("check that the address and the plug are those of {node}"),
        ),
        Some((_, Ok(_))) => {
            let mut remarks = consequences(cx.node.views(), node);
            if let Verb::AddPowerMethod { words, .. } = &verb
                && let Ok(method) = Method::parse(words)
            {
                remarks.extend(caveats::remarks(&method));
            }
            return cx.changes.submit(ask, verb, None, remarks);
        }
    };
    ask.reply.fail(problem);
}

/// Describes what a power method of this node means for its groups.
fn consequences(views: &Views, node: &str) -> Vec<String> {
    let will_wait = |group: &&Group| {
        let wait = views
            .nodes
            .get(node)
            .map(|node| group.fencing_wait_on(views, node));
        let uses_power = match group.fencing_method {
            Some(method) => method == FencingMethod::Power,
            None => matches!(
                wait,
                Some(Ok(Some(FencingWait::Lease(_) | FencingWait::Power)))
            ),
        };
        uses_power && (group.only.is_empty() || group.only.iter().any(|one| one == node))
    };
    let groups: Vec<&Group> = views.groups.values().filter(will_wait).collect();
    let names: Vec<&str> = groups.iter().map(|group| group.name.as_str()).collect();
    let mut remarks = vec![if names.is_empty() {
        "no group waits for this device; one with unfenced storage or proof=power will".to_owned()
    } else {
        format!(
            "if {node} is lost while it runs one of these groups, the group waits until {node} is off: {}",
            names.join(", ")
        )
    }];
    for group in groups {
        if group.node() == Some(node) && group.fencing_wait != Some(FencingWait::Power) {
            let name = &group.name;
            remarks.push(format!(
                "{name} is protected from its next start on: qctl group restart {name}"
            ));
        }
    }
    remarks.push(format!(
        "a controller that loses power together with {node} never answers; groups then wait for a second method, or for qctl node fence {node} --confirm"
    ));
    remarks.push(format!(
        "to prove that the device switches {node}: qctl node fence {node} --test"
    ));
    remarks
}
