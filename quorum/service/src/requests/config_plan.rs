//! Exports the configuration, and plans the application of a configuration file. Both work on a
//! snapshot of the node, off the node's thread.

use crate::base::client::Ask;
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
    let (node, me, now) = (cx.node.take_snapshot(), cx.me, clock());
    reply_from_thread(ask, move |ask| {
        let PlanConfig { file, name } = ask.read()?;
        let (outlook, stale) = planning_state(&node, now);
        let plan =
            Configuration::read_for(&file, node.replica().database()).and_then(|mut file| {
                let networks = addresses::prefixes(&networks::documents(&node, me));
                let resolved = file.complete_addresses(node.replica().database(), networks)?;
                let mut plan = outlook.plan_file(&file)?;
                plan.plan.remarks.extend(resolved);
                Ok(plan)
            });
        let mut plan = plan.map_err(|errors| errors.problem(&name))?;
        let missing = omissions::remarks(&file, node.replica().database());
        plan.plan.remarks.extend(missing);
        plan.plan.remarks.extend(stale);
        Ok(plan)
    });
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
    let is_alone = matches!(node.role(now.at), Role::Orphan | Role::Seeking);
    let stale = "this node has no contact with an owner of the quorum disk, so its copy of the configuration may be out of date";
    let outlook = PlanningState::new(node.replica().database(), node.facts(now.at), now.clock);
    (outlook, is_alone.then(|| stale.to_owned()))
}

/// Replies from another thread, which also parses the request's body. Only operators' requests get
/// here, one per connection.
pub(crate) fn reply_from_thread<T: Serialize + Send + 'static>(
    ask: Ask,
    find: impl FnOnce(&Ask) -> Result<T, Problem> + Send + 'static,
) {
    let answer = |(found, ask): (Result<T, Problem>, Ask)| match found {
        Ok(found) => ask.reply.answer_in_background(move || found),
        Err(problem) => ask.reply.fail(problem),
    };
    // If the thread cannot be spawned, the request is dropped. The client then gets an error
    // instead of a reply.
    let _begun = crate::base::readers::spawn(move || (find(&ask), ask), answer);
}
