//! Removes what a group has set up in the kernel. Unlike the tools that activate volumes, this
//! reads no metadata, so it works without any path. It never removes a device that is open.

use super::{md, run, zfs};
use crate::kinds::{Outcome, Trouble};
use quorum_arbiter::text::advice::unmount_caution;
use quorum_core::data_disks::Source;
use quorum_host::stack::Block;

/// Removes the mappings of `sources`, from the top down.
///
/// # Errors
/// Names what remains.
pub fn remove_mappings<'a>(sources: impl IntoIterator<Item = &'a Source> + Copy) -> Outcome {
    remove_all(sources.into_iter().flat_map(mappings_of).collect())?;
    for source in sources {
        if let Source::Pool(name) = source
            && zfs::state(name).is_some()
        {
            return Err(Trouble(format!(
                "the pool {name} is imported on this node; export it, or reboot if it is suspended"
            )));
        }
    }
    Ok(())
}

pub(in crate::kinds) fn remove_all(mut left: Vec<Block>) -> Outcome {
    left.sort_by_cached_key(|block| block.and_above().len());
    for block in left {
        let node = block.node();
        let removed = match block.read("dm/name").as_str() {
            "" => run("mdadm", &["--stop", &node]),
            name => run("dmsetup", &["remove", "--retry", name]),
        };
        // An agent may have removed it in the meantime.
        if let (Err(why), true) = (removed, block.is_volume()) {
            return Err(Trouble(format!(
                "{node} is in use on this node ({why}); unmount or close it; {}",
                unmount_caution("this node")
            )));
        }
    }
    Ok(())
}

/// Returns the active volumes of the volume group with this UUID, whatever its name is now.
pub(in crate::kinds) fn volumes_with_uuid(uuid: &str) -> Vec<Block> {
    let (prefix, mut all) = (format!("LVM-{}", uuid.replace('-', "")), Block::all());
    all.retain(|one| one.read("dm/uuid").starts_with(&prefix));
    all
}

pub(in crate::kinds) fn mappings_of(source: &Source) -> Vec<Block> {
    let mapped = |owner: &str, is_own: &dyn Fn(&str) -> bool| {
        let mut all = Block::all();
        all.retain(|one| one.read("dm/uuid").starts_with(owner) && is_own(&one.read("dm/name")));
        all
    };
    match source {
        Source::VolumeGroup(group) => mapped("LVM-", &|name| is_volume_of(group, name)),
        Source::Crypt(_, own) => mapped("CRYPT-", &|name| own.rsplit('/').next() == Some(name)),
        Source::Array(config, devices) => md::assembled(config, devices),
        Source::Device(_) | Source::Listed(_) | Source::Guest(_) | Source::Pool(_) => Vec::new(),
    }
}

/// LVM joins the two names with a hyphen, and doubles the hyphens within them.
fn is_volume_of(group: &str, mapping: &str) -> bool {
    let volume = mapping.strip_prefix(&format!("{}-", group.replace('-', "--")));
    volume.is_some_and(|volume| !volume.starts_with('-'))
}

#[cfg(test)]
mod tests {
    use super::is_volume_of;

    #[test]
    fn volumes_of_a_group_with_a_longer_name_are_left_alone() {
        assert!(is_volume_of("vg", "vg-web") && is_volume_of("vg-2", "vg--2-web"));
        assert!(!is_volume_of("vg", "vg--2-web") && !is_volume_of("vg", "vg2-web"));
    }
}
