//! The script commands for failing writes.

use super::parse_node_number;
use crate::cluster::World;
use crate::cluster::initial_log::node_name;
use crate::cluster::write_faults::{Affected, WriteFault};
use crate::typed::Words;

pub(super) fn inject(world: &mut World, words: &Words) -> Result<(), String> {
    let at = words.settings.iter().find(|setting| setting.name == "at");
    let disk = at.map(|at| world.disk_named(&at.value).ok_or("there is no such disk"));
    let affects = if words.has("--large") {
        Affected::LargeWrites
    } else if words.has("--reads") {
        Affected::Transfers
    } else {
        Affected::Writes
    };
    for name in words.plain.iter().filter(|word| !word.starts_with("--")) {
        world.write_faults.push(WriteFault {
            host: parse_node_number(name)?,
            disk: disk.transpose()?,
            affects,
            stalls: words.has("--stall"),
        });
    }
    Ok(())
}

pub(super) fn describe(world: &World) -> String {
    let lines = world.hosts.iter().filter_map(|(number, host)| {
        let failure = host.node.as_ref()?.write_failure()?;
        Some(format!("{}: {:?}\n", node_name(*number), failure.stage))
    });
    lines.collect()
}
