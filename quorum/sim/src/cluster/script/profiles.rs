//! The script commands for changes of the timing profile.

use super::{Script, parse_node_number};
use crate::cluster::World;
use crate::cluster::initial_log::node_name;
use crate::typed::{self, Words};
use quorum_core::ids::NodeNumber;
use quorum_core::node::{Guards, ProfileChanges, ProfileGuards, ProfilePhase};
use quorum_core::times::Profile;

/// Creates a runner whose nodes use these guards for changes of the profile.
#[must_use]
pub fn script_with_profile_guards(profile_guards: ProfileGuards) -> Script {
    Script {
        profile_guards,
        ..Script::with(Guards::default())
    }
}

/// Executes `profile …`, with `on` as the node that receives a change.
pub(super) fn run(world: &mut World, on: Option<u8>, words: &Words) -> Result<String, String> {
    let node = || words.at(1).and_then(parse_node_number);
    match words.at(0).unwrap_or_default() {
        "" => return Ok(describe(world)),
        "backup" => world.back_up(node()?),
        "restore" => world.restore_backup(node()?),
        "disk-delay" => world.profiles.disk_delay = typed::span(words.at(1)?)?,
        name => {
            let profile = Profile::from_name(name).ok_or("there is no such profile")?;
            let on = on.map_or_else(|| super::default_node(world), Ok)?;
            world.change_profile(on, profile);
        }
    }
    Ok(String::new())
}

fn describe(world: &World) -> String {
    let names =
        |nodes: &[NodeNumber]| Vec::from_iter(nodes.iter().map(|node| node_name(node.0))).join(" ");
    let lines = world.hosts.iter().filter_map(|(number, host)| {
        let node = host.node.as_ref()?;
        let progress = node.profile_progress(world.local_time(*number));
        let progress = progress.map(|progress| {
            let awaited = match progress.phase {
                ProfilePhase::Agreement(nodes) => format!("the agreement of {}", names(&nodes)),
                ProfilePhase::Eviction => "an eviction to be written back".into(),
                ProfilePhase::Restarts(nodes) => format!("the restart of {}", names(&nodes)),
                ProfilePhase::Owner => "an owner".into(),
                ProfilePhase::Leases(_) => "the old leases".into(),
                ProfilePhase::OwnLeases(_) => "its own old leases".into(),
            };
            format!(", changes to {}, awaits {awaited}", progress.to.name())
        });
        let (name, running) = (node_name(*number), node.running_profile()?.name());
        Some(format!(
            "{name}: {running}{}\n",
            progress.unwrap_or_default()
        ))
    });
    lines.collect()
}
