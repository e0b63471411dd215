//! Maps the requests for a roll to their changes.

use crate::base::changes::ParsedChange;
use crate::base::client::Ask;
use crate::base::{Context, clock};
use crate::disks::hosting::Hosting;
use quorum_api::admin::Problem;
use quorum_api::requests::{CancelRoll, HaltRoll, RetryRoll, SkipInRoll, StartRoll, Terms};
use quorum_core::Step;
use quorum_core::change::{Verb, code};
use quorum_core::roll::{Reboot, Spec};
use serde_json::{Map, Value, json};

pub(crate) fn start(cx: &Context, hosting: &Hosting, ask: &Ask) -> ParsedChange {
    let request: StartRoll = ask.read()?;
    check_field_names(&ask.body::<Option<_>>()?.unwrap_or_default())?;
    let mut spec = Spec::default();
    if let Some(name) = &request.reboot {
        spec.reboot = Reboot::named(name).ok_or_else(|| {
            let next = format!("use one of: {}", Reboot::NAMES.join(", "));
            Problem::new(code::USAGE, format!("reboot cannot be {name:?}"), next)
        })?;
    }
    (spec.command, spec.check) = (request.command, request.check);
    spec.at_once = request.nodes_at_once.unwrap_or(spec.at_once);
    spec.failback = request.failback.unwrap_or(spec.failback);
    spec.timeout_s = request.timeout_s.unwrap_or(spec.timeout_s);
    spec.settle_s = request.settle_s.unwrap_or(spec.settle_s);
    spec.group_settle_s = request.settle_s.unwrap_or(spec.group_settle_s);
    check_first_disk(cx, hosting)?;
    Ok((
        Verb::StartRoll {
            spec,
            nodes: request.nodes,
            yes: request.yes,
            at_ms: clock().clock.wall_ms,
        },
        None,
    ))
}

/// Refuses unknown fields. If a misspelt `nodes` were ignored, every node would reboot.
fn check_field_names(body: &Map<String, Value>) -> Result<(), Problem> {
    let known = [json!(StartRoll::default()), json!(Terms::default())];
    let is_unknown = |name: &&String| known.iter().all(|fields| fields.get(name).is_none());
    body.keys().find(is_unknown).map_or(Ok(()), |name| {
        let what = format!("a roll has no field {name:?}");
        Err(Problem::new(code::USAGE, what, "see GET /v1/openapi.json"))
    })
}

/// Refuses a roll while several nodes depend on the founder's hosted disk alone. The database does
/// not record who hosts that disk, so the planner would take it for a shared one.
fn check_first_disk(cx: &Context, hosting: &Hosting) -> Result<(), Problem> {
    let is_unrecorded = cx.node.views().cluster.disks.is_none() && !cx.members().is_empty();
    let Some(disk) = hosting.sole_voter(cx).filter(|_| is_unrecorded) else {
        return Ok(());
    };
    let what = format!(
        "only {} has a quorum disk so far, so its turn would stop the cluster",
        disk.host
    );
    Err(Problem::new(code::REFUSED, what, Step::check_cluster()))
}

pub(crate) fn halt(_: HaltRoll) -> ParsedChange {
    Ok((Verb::HaltRoll, None))
}

pub(crate) fn retry(RetryRoll { yes, .. }: RetryRoll) -> ParsedChange {
    let at_ms = clock().clock.wall_ms;
    Ok((Verb::RetryRoll { yes, at_ms }, None))
}

pub(crate) fn skip(SkipInRoll { node, yes, .. }: SkipInRoll) -> ParsedChange {
    Ok((Verb::SkipInRoll { node, yes }, None))
}

pub(crate) fn cancel(CancelRoll { yes, .. }: CancelRoll) -> ParsedChange {
    Ok((Verb::CancelRoll { yes }, None))
}

#[cfg(test)]
mod tests {
    use super::{check_field_names, json};

    #[test]
    fn a_misspelt_field_is_refused() {
        let good = json!({"nodes": ["b"], "reboot": "always", "if": "1.2"});
        assert!(check_field_names(good.as_object().unwrap()).is_ok());
        let bad = json!({"node": ["b"], "reboot": "always"});
        assert!(check_field_names(bad.as_object().unwrap()).is_err());
    }
}
