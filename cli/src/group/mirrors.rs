//! `qctl group create --mirror`: chooses the devices and nodes automatically.

use crate::client::host::Host;
use qctl_toolkit::common::exit::Failure;
use quorum_api::requests::Settings;
use quorum_core::kinds::{MIRROR, TypeFacts};
use quorum_resources::kinds::existing_parameters;
use std::collections::BTreeSet;

/// The first minor number to assign. Other users of DRBD start at 0.
const FIRST_MINOR: u16 = 100;
/// The prefix that marks an existing DRBD resource to take over.
const EXISTING_RESOURCE_PREFIX: &str = "drbd:";

/// A mirror with all the parameters that its resource needs.
#[derive(Clone, Debug)]
pub(super) struct Mirror {
    pub(super) minor: u16,
    pub(super) parameters: Vec<(String, String)>,
}

/// Assigns a device to each volume. An existing group keeps its devices, so the command can be
/// repeated. In a two-node cluster, adds both nodes to `settings` unless it already lists nodes.
pub(super) fn assign_devices(
    host: &Host,
    group: &str,
    volumes: &[&str],
    settings: &mut Settings,
) -> Result<Vec<Mirror>, Failure> {
    if volumes.is_empty() {
        return Ok(Vec::new());
    }
    let status = host.status()?;
    if let ([one, other], false) = (&status.nodes[..], settings.contains_key("only")) {
        settings.insert("only".into(), format!("{},{}", one.name, other.name));
    }
    let known = status.groups.iter().flat_map(|of| {
        let mirrors = of
            .resources
            .values()
            .filter(|one| TypeFacts::of(&one.kind).is_mirrored());
        mirrors.map(move |one| (of.name.as_str(), &one.parameters))
    });
    let mut taken: BTreeSet<u16> = known.clone().filter_map(|(_, one)| minor_in(one)).collect();
    let mut mirrors = Vec::new();
    for typed in volumes {
        let adopted = typed.strip_prefix(EXISTING_RESOURCE_PREFIX);
        let (name, value) = adopted.map_or(("volume", *typed), |name| ("resource", name));
        let mut own = known
            .clone()
            .filter(|(of, _)| *of == group)
            .map(|(_, one)| one);
        let own = own.find(|one| one.get(name).is_some_and(|known| known == value));
        let (volume, minor) = match (own.and_then(device_in), adopted) {
            (Some(own), _) => own,
            (None, Some(name)) => find_existing_resource(name)?,
            (None, None) => {
                let free = (FIRST_MINOR..u16::MAX).find(|minor| !taken.contains(minor));
                ((*typed).to_owned(), free.unwrap_or(u16::MAX))
            }
        };
        taken.insert(minor);
        let mut parameters = vec![
            ("volume".into(), volume),
            ("minor".into(), minor.to_string()),
        ];
        parameters.extend(adopted.map(|name| ("resource".into(), name.to_owned())));
        mirrors.push(Mirror { minor, parameters });
    }
    Ok(mirrors)
}

fn find_existing_resource(name: &str) -> Result<(String, u16), Failure> {
    let next =
        "run this command on one of the two nodes where `drbdadm status` lists the DRBD resource";
    if crate::client::remote::destination().is_some() {
        return Err(Failure::usage(
            "a DRBD resource cannot be taken over through --ssh",
            next,
        ));
    }
    let found =
        existing_parameters(MIRROR.name, name).map_err(|why| Failure::usage(why.0, next))?;
    device_in(&found).ok_or_else(|| Failure::usage(format!("{name} has no device"), next))
}

/// Returns the volume and the minor number in a mirror's parameters.
fn device_in(parameters: &Settings) -> Option<(String, u16)> {
    Some((parameters.get("volume")?.clone(), minor_in(parameters)?))
}

fn minor_in(parameters: &Settings) -> Option<u16> {
    parameters.get("minor")?.parse().ok()
}
