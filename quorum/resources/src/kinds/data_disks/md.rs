//! Finds the legs of md arrays.

use super::Phase;
use super::scan::devices_with_uuid;
use crate::kinds::Trouble;
use quorum_host::stack::Block;
use std::fs::read_to_string;

/// Returns the device and the UUID of each array that an agent's parameters select.
pub(super) fn arrays(config: &str, devices: &str) -> Result<Vec<(String, String)>, Trouble> {
    let text = read_to_string(config).map_err(|why| Trouble(format!("{config}: {why}")))?;
    let joined = text.replace("\n ", " ").replace("\n\t", " ");
    let arrays = Vec::from_iter(joined.lines().filter_map(|line| {
        let mut words = line.strip_prefix("ARRAY")?.split_whitespace();
        let device = words.next()?;
        let uuid =
            words.find_map(|word| word.strip_prefix("UUID=").or(word.strip_prefix("uuid=")))?;
        let is_selected = devices.split(' ').any(|one| one == device || one == "auto");
        is_selected.then(|| (device.to_owned(), uuid.to_owned()))
    }));
    if arrays.is_empty() {
        return Err(Trouble(format!(
            "{config} has no UUID for {devices}; add the output of `mdadm --detail --scan`"
        )));
    }
    Ok(arrays)
}

/// Returns the kernel's devices for the selected arrays. udev assembles an array under a name of
/// its own, and the configured name may belong to a local array.
pub(super) fn assembled(config: &str, devices: &str) -> Vec<Block> {
    let arrays = arrays(config, devices).unwrap_or_default();
    let mut all = Block::all();
    all.retain(|block| {
        let is_it = |(device, uuid): &(String, String)| {
            is_same_uuid(&block.read("md/uuid"), uuid)
                .unwrap_or_else(|| Block::named(device).as_ref() == Some(block))
        };
        block.0.join("md").exists() && block.is_volume() && arrays.iter().any(is_it)
    });
    all
}

/// Returns `None` if the kernel shows no UUID, as for an inactive array.
fn is_same_uuid(of_kernel: &str, configured: &str) -> Option<bool> {
    let parse = |text: &str| u128::from_str_radix(&text.replace([':', '-', '.'], ""), 16).ok();
    let found = parse(of_kernel).filter(|uuid| *uuid != 0)?.to_be_bytes();
    // Metadata of version 0.90 has four words in the host's byte order.
    let mut swapped = found;
    swapped.chunks_mut(4).for_each(<[u8]>::reverse);
    Some([found, swapped].contains(&parse(configured)?.to_be_bytes()))
}

/// Returns the legs of arrays. A leg that the kernel has failed is stale, and no member any more.
pub(super) fn legs(config: &str, devices: &str, phase: Phase) -> Result<Vec<String>, Trouble> {
    let mut found = Vec::new();
    for (device, uuid) in arrays(config, devices)? {
        if phase == Phase::Starting {
            found.extend(devices_with_uuid(&uuid)?);
            continue;
        }
        let legs = Block::named(&device).map(|array| {
            let state = |leg: &Block| array.read(&format!("md/dev-{}/state", leg.kernel_name()));
            Vec::from_iter(array.slaves().into_iter().map(|leg| (state(&leg), leg)))
        });
        let mut legs = legs.unwrap_or_default();
        legs.retain(|(state, _)| !state.contains("faulty"));
        if !legs.iter().any(|(state, _)| state.contains("in_sync")) {
            return Err(Trouble(format!("{device} has no working disk")));
        }
        found.extend(legs.iter().map(|(_, leg)| leg.node()));
    }
    Ok(found)
}

/// Describes a running array that lacks a leg.
pub(super) fn defect(config: &str, devices: &str) -> Option<String> {
    arrays(config, devices)
        .ok()?
        .into_iter()
        .find_map(|(device, _)| {
            let missing: u32 = Block::named(&device)?.read("md/degraded").parse().ok()?;
            (missing > 0)
                .then(|| format!("{device} lacks a current leg; see `mdadm --detail {device}`"))
        })
}

/// Describes a device that has an array's superblock, but is none of its `legs`. Once the array has
/// changed its size or its number of legs, `mdadm` refuses to assemble it next to such a device.
pub(super) fn removed_leg(config: &str, devices: &str, legs: &[String]) -> Option<String> {
    let legs = Vec::from_iter(legs.iter().filter_map(|name| Block::named(name)));
    let is_removed = |name: &String| {
        Block::named(name).is_some_and(|one| one.and_above().iter().all(|up| !legs.contains(up)))
    };
    let mut all = arrays(config, devices).ok()?.into_iter();
    all.find_map(|(array, uuid)| match devices_with_uuid(&uuid) {
        Ok(found) => found.into_iter().find(is_removed).map(|leg| {
            format!(
                "{leg} has an old superblock of {array}, which can prevent the next start; unmap \
                 it, or run `mdadm --zero-superblock {leg}`"
            )
        }),
        Err(Trouble(why)) => Some(why),
    })
}

#[cfg(test)]
mod tests {
    #[test]
    fn an_array_is_recognised_by_its_uuid() {
        for (of_kernel, expected) in [
            ("00000001-0000-0002-0000-00030000000a", Some(true)),
            ("01000000-0200-0000-0300-00000a000000", Some(true)),
            ("00000001-0000-0002-0000-00030000000b", Some(false)),
            ("00000000-0000-0000-0000-000000000000", None),
            ("", None),
        ] {
            let configured = "00000001:00000002:00000003:0000000A";
            assert_eq!(super::is_same_uuid(of_kernel, configured), expected);
        }
    }
}
