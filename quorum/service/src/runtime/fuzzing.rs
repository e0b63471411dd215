//! What the service does with a peer's JSON or a client's request before it needs its state, for
//! the fuzz targets.

use super::events::Notification;
use crate::base::client::{Ask, Verb as Method};
use crate::base::conditions::reported::NodeFault;
use crate::base::initiators::WithInitiators;
use crate::base::question::Question;
use crate::disks::hosting::witnesses::WitnessRequest;
use crate::groups::health_checks::CheckResult;
use crate::membership::joining::{Admission, RejoinRequest, WithFormerKeys};
use crate::membership::readdress::set_node_verb;
use crate::queries::preflight::planned_resources::{Prospect, ProspectSeen};
use crate::queries::preflight::units::UnitSeen;
use crate::queries::{check, profile, pulse};
use crate::requests::changes;
use crate::{power, watchdog};
use quorum_api::requests::{FailedOutput, Kind};
use quorum_core::change::Verb;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Parses one type of JSON document, and encodes it again.
pub type Reencode = fn(&[u8]) -> Option<Vec<u8>>;

/// The questions, replies and requests to join that arrive from other machines.
pub const PEER_DOCUMENTS: &[Reencode] = &[
    reencode::<Question>,
    reencode_notification,
    reencode_fault,
    reencode::<check::Look>,
    reencode::<pulse::Facts>,
    reencode::<profile::Readiness>,
    reencode::<Vec<Prospect>>,
    reencode::<Option<Vec<ProspectSeen>>>,
    reencode::<Vec<UnitSeen>>,
    reencode::<Vec<FailedOutput>>,
    reencode::<Vec<Option<CheckResult>>>,
    reencode::<WithFormerKeys<WithInitiators<RejoinRequest>>>,
    reencode::<WitnessRequest>,
    reencode::<Admission>,
];

fn reencode<T: Serialize + DeserializeOwned>(json: &[u8]) -> Option<Vec<u8>> {
    serde_json::to_vec(&serde_json::from_slice::<T>(json).ok()?).ok()
}

fn reencode_notification(json: &[u8]) -> Option<Vec<u8>> {
    let encoded = match serde_json::from_slice(json).ok()? {
        Notification::Addresses(one) => serde_json::to_vec(&one),
        Notification::Copies(one) => serde_json::to_vec(&one),
        Notification::LogKey(one) => serde_json::to_vec(&one),
        Notification::Secrets(one) => serde_json::to_vec(&one),
        Notification::Version(one) => serde_json::to_vec(&one),
    };
    encoded.ok()
}

/// Also builds the texts with which `status` shows the fault.
fn reencode_fault(json: &[u8]) -> Option<Vec<u8>> {
    let fault: NodeFault = serde_json::from_value(serde_json::from_slice(json).ok()?).ok()?;
    drop((fault.wording().problem("b"), fault.wording().event("b")));
    serde_json::to_vec(&fault).ok()
}

/// Returns the change for a valid request that carries settings, paths or addresses. Returns `None`
/// for all other requests.
#[must_use]
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "the other changes have only names, or need the service or a clock"
)]
pub fn requested_change(ask: &Ask) -> Option<Verb> {
    let change = match Kind::of(ask.verb == Method::Post, &ask.path)? {
        Kind::SetConfig => changes::set_config(ask.read().ok()?),
        Kind::CompareAndSet => changes::compare_and_set(ask.read().ok()?),
        Kind::DeleteConfig => changes::delete_config(ask.read().ok()?),
        Kind::ApplyStep => changes::apply_step(ask.read().ok()?),
        Kind::CreateGroup => changes::create_group(ask.read().ok()?),
        Kind::SetGroup => changes::set_group(ask.read().ok()?),
        Kind::AddResource => changes::add_resource(ask.read().ok()?),
        Kind::SetResource => changes::set_resource(ask.read().ok()?),
        Kind::FollowFiles => changes::follow_files(ask.read().ok()?),
        Kind::AddNetwork => changes::add_network(ask.read().ok()?),
        Kind::SetNetwork => changes::set_network(ask.read().ok()?),
        Kind::WantDisk => changes::want_disk(ask.read().ok()?),
        Kind::WantDisks => changes::want_disks(ask.read().ok()?),
        Kind::AddPower => power::requests::add(ask.read().ok()?),
        Kind::SetWatchdog => watchdog::requests::set(ask.read().ok()?),
        Kind::SetNode => return set_node_verb(ask.read().ok()?).ok(),
        _ => return None,
    };
    Some(change.ok()?.0)
}
