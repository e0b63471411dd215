//! Exports the configuration, and plans the application of a configuration file. Both work on a
//! snapshot of the node, off the node's thread.

use super::planner::Job;
use crate::base::client::{Ask, Reply};
use crate::base::disclosure::Reader;
use crate::base::{Context, clock};
use crate::membership::networks;
use crate::requests::configuration::{Configuration, PlanningState, omissions};
use quorum_api::addresses;
use quorum_api::admin::Problem;
use quorum_api::extensible::Fields;
use quorum_api::requests::{ConfigFile, PlanConfig, ResolveAddress, ResolvedAddress};
use quorum_core::membership::Role;
use quorum_core::node::{Node, Now};
use serde::Serialize;

pub(crate) fn export_config(cx: &Context, ask: Ask) {
    let database = cx.node.replica().database().reader_snapshot();
    let reader = Reader::of(&ask);
    ask.reply.answer_in_background(move || {
        let file = Configuration::as_seen(&database, &reader.view_of(&database));
        ConfigFile::from(Fields::<ConfigFile> {
            position: database.position().to_string(),
            file: file.to_string() + &omissions::comments(&database),
        })
    });
}

pub(crate) fn plan_config(cx: &Context, ask: Ask) {
    let (node, me, now, program) = (cx.node.take_snapshot(), cx.me, clock(), cx.program.clone());
    let plan = move |ask: &Ask| {
        let PlanConfig { file, name } = ask.read()?;
        let networks = networks::documents(&node, me).into_iter();
        let job = Job {
            file,
            name,
            database: node.replica().database().clone(),
            seen: node.facts(now.at),
            clock: now.clock,
            networks: networks.map(|network| network.prefix).collect(),
            warning: staleness_warning(&node, now),
        };
        job.run_in(&program, || ask.reply.is_wanted())
    };
    work_on_thread(ask, plan, Reply::answer_with_file);
}

pub(crate) fn resolve_address(cx: &Context, ask: Ask) {
    let (node, me) = (cx.node.take_snapshot(), cx.me);
    reply_from_thread(ask, move |ask| {
        let ResolveAddress { host, .. } = ask.read()?;
        let networks = addresses::prefixes(&networks::documents(&node, me));
        let mut resolved = ResolvedAddress::default();
        resolved.address = addresses::complete(&host, &networks)?;
        Ok(resolved)
    });
}

/// Returns the state on which this node bases its plans, and a warning if that state may be stale.
pub(crate) fn planning_state(node: &Node, now: Now) -> (PlanningState<'_>, Option<String>) {
    let outlook = PlanningState::new(node.replica().database(), node.facts(now.at), now.clock);
    (outlook, staleness_warning(node, now))
}

fn staleness_warning(node: &Node, now: Now) -> Option<String> {
    let is_alone = matches!(node.role(now.at), Role::Orphan | Role::Seeking);
    let stale = "this node has no contact with an owner of the quorum disk, so its copy of the configuration may be out of date";
    is_alone.then(|| stale.to_owned())
}

/// Replies from another thread, which also parses the request's body. Only operators' requests get
/// here, one per connection.
pub(crate) fn reply_from_thread<T: Serialize + Send + 'static>(
    ask: Ask,
    find: impl FnOnce(&Ask) -> Result<T, Problem> + Send + 'static,
) {
    work_on_thread(ask, find, |reply, found| {
        reply.answer_in_background(move || found);
    });
}

fn work_on_thread<T: 'static>(
    ask: Ask,
    find: impl FnOnce(&Ask) -> Result<T, Problem> + Send + 'static,
    answer: fn(Reply, T),
) {
    let deliver = move |(found, ask): (Result<T, Problem>, Ask)| match found {
        Ok(found) => answer(ask.reply, found),
        Err(problem) => ask.reply.fail(problem),
    };
    // If the thread cannot be spawned, the request is dropped. The client then gets an error
    // instead of a reply.
    let _begun = crate::base::readers::spawn(move || (find(&ask), ask), deliver);
}
