//! Requests that change secrets. A new value is copied to the members before it becomes current, so
//! losing the node that received it loses no secret.

use super::holdings::{has, recipients};
use super::{SecretMessage, Secrets};
use crate::base::Context;
use crate::base::changes::ParsedChange;
use crate::base::client::{Ask, is_validation_only};
use crate::base::schedule::Wait;
use crate::base::secrets::SecretValue;
use quorum_api::admin::Problem;
use quorum_api::exit::Exit;
use quorum_api::requests::{RemoveSecret, SetSecret};
use quorum_arbiter::host::now;
use quorum_core::Instant;
use quorum_core::change::{Verb, code};
use quorum_core::secret::{self, SecretId};
use quorum_core::{Step, advice};
use std::time::Duration;

/// How long a change waits for every member to store the value.
const COPY_TIMEOUT: Duration = Duration::from_secs(5);

/// Interval at which the value is resent to members that have not stored it.
const RESEND_INTERVAL: Duration = Duration::from_secs(1);

/// A request whose value is being stored and copied.
pub(super) struct Proposal {
    ask: Ask,
    id: SecretId,
    next_send: Instant,
    /// When to stop waiting for other members. Set once the value is first sent.
    copy_deadline: Option<Instant>,
}

pub(crate) fn remove_change(request: RemoveSecret) -> ParsedChange {
    Ok((Verb::RemoveSecret { name: request.name }, None))
}

/// Validates the request. An unchanged value keeps its version, and any other gets a new one.
fn parse(cx: &Context, ask: &Ask) -> Result<(SecretId, SecretValue), Problem> {
    let SetSecret { name, value, .. } = ask.read()?;
    let invalid = |why: String| Problem::new(code::USAGE, why, Step::set_secret_help());
    let database = cx.node.replica().database();
    let random = quorum_net::random::bytes().map_err(|why| not_ready(why.to_string()))?;
    let new =
        SecretId::new(&name, database.position(), u128::from_be_bytes(random)).map_err(invalid)?;
    let value = SecretValue::try_from(value).map_err(invalid)?;
    if let Some(node) = secret::power_users(database, &name).first()
        && let Err(why) = value.check_for_agent()
    {
        return Err(invalid(format!(
            "a power device of {node} uses {name}, and {why}"
        )));
    }
    let current = SecretId::current(database, &name);
    let unchanged = current.filter(|id| cx.secrets.values.get(id) == Some(&value));
    Ok((unchanged.unwrap_or(new), value))
}

fn not_ready(why: String) -> Problem {
    Problem::new(
        Exit::NotReady.code(),
        why,
        advice!("check {}, then repeat the command", Step::status()),
    )
}

impl Secrets {
    /// Starts to handle a request to set a secret.
    pub(crate) fn propose(&mut self, cx: &mut Context, ask: Ask) {
        match parse(cx, &ask) {
            Err(problem) => ask.reply.fail(problem),
            Ok((id, _)) if is_validation_only(&ask) => {
                submit(cx, ask, &id, Vec::new());
            }
            Ok((id, value)) => {
                self.accept(cx, id.clone(), value);
                self.proposals.push(Proposal {
                    ask,
                    id,
                    next_send: Instant::ZERO,
                    copy_deadline: None,
                });
            }
        }
    }

    /// Fails the requests whose value this node could not store.
    pub(super) fn fail_proposals(&mut self, id: &SecretId, why: &str) {
        for one in self.proposals.extract_if(.., |one| one.id == *id) {
            let next = "fix that, then repeat the command";
            one.ask
                .reply
                .fail(Problem::new(Exit::CannotOpen.code(), why, next));
        }
    }

    /// Copies the proposed values, and submits each change whose value is stored.
    pub(super) fn advance_proposals(&mut self, cx: &mut Context, wait: &mut Wait<'_>) {
        let at = now();
        for mut one in std::mem::take(&mut self.proposals) {
            if at >= one.ask.until || !one.ask.reply.is_wanted() {
                let why = format!(
                    "timed out copying the secret {}; it is unchanged",
                    one.id.name()
                );
                one.ask.reply.fail(not_ready(why));
            } else if one.id.is_obsolete(cx.node.replica().database()) || one.copy(cx, at) {
                // The owner refuses an obsolete version, and gives the reason.
                let remarks = remarks(cx, &one.id);
                submit(cx, one.ask, &one.id, remarks);
            } else {
                wait.until(
                    one.copy_deadline
                        .into_iter()
                        .chain([one.ask.until, one.next_send]),
                );
                self.proposals.push(one);
            }
        }
    }
}

impl Proposal {
    /// Sends the value to the members that lack it. Returns whether the change may be submitted.
    fn copy(&mut self, cx: &mut Context, at: Instant) -> bool {
        // Without a lease, this node does not know who the members are.
        if !has(cx, cx.me, &self.id) || !cx.node.lease().acts(at) {
            return false;
        }
        let mut lacking = recipients(cx);
        lacking.retain(|node| !has(cx, *node, &self.id));
        if at >= self.next_send {
            self.next_send = at + RESEND_INTERVAL;
            for node in &lacking {
                SecretMessage::send_value(cx, *node, &self.id);
            }
        }
        lacking.is_empty() || at >= *self.copy_deadline.get_or_insert(at + COPY_TIMEOUT)
    }
}

fn submit(cx: &mut Context, ask: Ask, id: &SecretId, remarks: Vec<String>) {
    cx.changes
        .submit(ask, Verb::SetSecret { id: id.to_string() }, None, remarks);
}

fn remarks(cx: &Context, id: &SecretId) -> Vec<String> {
    let views = cx.node.views();
    let nodes = views
        .nodes
        .values()
        .filter(|node| !node.evicted && !has(cx, node.number, id));
    let mut remarks = Vec::from_iter(nodes.map(|node| {
        format!(
            "{} does not have the value yet, and will fetch it from an online node",
            node.name
        )
    }));
    for group in views
        .configured_groups()
        .filter(|group| views.is_assigned(&group.name))
    {
        let mut uses = group.resources.values().flat_map(secret::SecretUse::of);
        if uses.any(|one| one.secret == id.name()) {
            let name = &group.name;
            remarks.push(format!(
                "{name} keeps the old value until it restarts: qctl group restart {name}"
            ));
        }
    }
    remarks
}
