//! Asks an agent on a standby whether the software that it manages is installed.

use super::ROOT;
use super::agent::{ActionResult, Agent};
use crate::kinds::rehearsal::Rehearsal;
use crate::kinds::standby::is_replicated;
use crate::kinds::{HostFacts, Outcome, Trouble};
use quorum_core::data_disks::activates_volumes;
use quorum_core::secret::SPEC_PARAMETER;
use std::path::Path;

const ACTION: &str = "validate-all";

pub(super) fn rehearse(of: &Rehearsal<'_>) -> Outcome {
    let Rehearsal {
        place, resource, ..
    } = of;
    // Agents also report a missing file as "not installed", so none may arrive with the group.
    let gets_files = !resource.follows.is_empty()
        || resource.effective_parameters().contains_key(SPEC_PARAMETER)
        || of.companions().any(|one| {
            !one.follows.is_empty()
                || HostFacts::of(&one.kind).may_provide_files && one.address().is_none()
        });
    if gets_files || activates_volumes(&place.kind) || is_replicated(&place.kind, &place.parameters)
    {
        return Ok(());
    }
    let mut agent = Agent::new(Path::new(ROOT), of.place.clone())?;
    // `fits` reports a missing agent.
    if !agent
        .description()
        .is_ok_and(|about| about.times.contains_key(ACTION))
    {
        return Ok(());
    }
    let result = agent.run_action(ACTION, &mut |_progress| {})?;
    if result.status == ActionResult::NOT_INSTALLED {
        return Err(Trouble(format!("{}; install it", result.to_error())));
    }
    Ok(())
}
