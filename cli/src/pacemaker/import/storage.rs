//! Decides how each group's storage is protected from a failed node.
//!
//! Pacemaker protects all storage by fencing the node. Here a mirror or a reservation does that
//! where it can. Other storage gets `proof=power` if all the group's nodes have a power device,
//! and otherwise its group is held for review. The same goes for agents that work outside their
//! group.

use super::draft::{Draft, Instances, Member, Parameters, reachable};
use quorum_core::data_disks::activates_volumes;
use quorum_core::fencing::FencingMethod;
use quorum_resources::kinds::vm::{self, Definition};
use quorum_resources::kinds::{self, filesystem};
use std::path::Path;

/// File systems that only one node may mount at a time, and that the type `filesystem` supports.
const LOCAL_FILE_SYSTEMS: [&str; 6] = ["ext2", "ext3", "ext4", "xfs", "btrfs", "ntfs"];

/// File systems without a shared block device, which several nodes may mount at once.
const REMOTE_FILE_SYSTEMS: [&str; 8] = [
    "nfs",
    "nfs4",
    "cifs",
    "smbfs",
    "glusterfs",
    "ceph",
    "tmpfs",
    "none",
];

pub(super) fn translate(draft: &mut Draft) {
    for at in 0..draft.members.len() {
        if ocf_agent(&draft.members[at]) == "Filesystem" {
            translate_file_system(draft, at);
        } else if activates_volumes(&draft.members[at].kind) {
            translate_volume(draft, at);
        }
    }
    for at in 0..draft.members.len() {
        if draft.members[at].facts().is_guest() {
            translate_guest_storage(draft, at);
        } else if draft.members[at].facts().works_outside_group() {
            fence_external_work(draft, at);
        } else if draft.members[at].parameters.contains_key("standbys") {
            accept_async_loss(draft, at);
        }
    }
}

/// An agent's standbys lag behind just as they did under Pacemaker.
fn accept_async_loss(draft: &mut Draft, at: usize) {
    let (id, group) = (draft.members[at].id.clone(), draft.members[at].group);
    let values = &mut draft.groups[group].values;
    values.insert("accept_async_loss", true.into());
    let text = "a failover loses the writes that no standby has received, as in Pacemaker; the \
                group's `accept_async_loss` allows that";
    draft.note(&id, text);
}

/// The cluster reserves a volume's disks, but a CIB does not show whether they support that.
fn translate_volume(draft: &mut Draft, at: usize) {
    let (id, group) = (draft.members[at].id.clone(), draft.members[at].group);
    let mut below = needed_by(draft, at).into_iter();
    if below.any(|one| draft.members[one].facts().is_mirrored()) {
        return;
    }
    if has_power(draft, group) {
        draft.groups[group].values.insert("proof", "power".into());
    } else {
        let text = "it starts only if all its disks can be reserved; if they cannot, set the \
                    group's `proof` to power, or to lease to accept the risk";
        draft.note(&id, text);
    }
}

/// Chooses the fencing method without which the cluster would refuse a member. The lease is chosen
/// only where it is more than Pacemaker had: for a guest that is paused here and was never fenced.
fn fence_external_work(draft: &mut Draft, at: usize) {
    let member = &draft.members[at];
    let (id, group) = (member.id.clone(), member.group);
    let values = &mut draft.groups[group].values;
    if draft.is_fencing_disabled && member.facts().is_allowed_by(Some(FencingMethod::Lease)) {
        values.entry("proof").or_insert_with(|| "lease".into());
        let text = "the CIB disables fencing, so a host that hangs can corrupt this guest's disks, \
                    as in Pacemaker; to prevent that, add power devices and set proof=power";
        return draft.note(&id, text);
    }
    values.insert("proof", "power".into());
    if !has_power(draft, group) {
        let reason = "its work could continue on a lost node, so it needs proof=power; give each \
                      node a power device with qctl node power add";
        draft.hold_member(at, reason);
    }
}

/// Returns the name of the OCF agent that runs a member. It is empty for a built-in type.
fn ocf_agent(member: &Member) -> &str {
    if member.facts().is_agent() {
        &member.agent
    } else {
        ""
    }
}

/// Returns the device of a mirror, or the mount point of a file system.
fn provided_path(member: &Member) -> Option<String> {
    let get = |name| member.parameters.get(name).cloned();
    match ocf_agent(member) {
        "Filesystem" => get("directory"),
        _ if member.facts().is_agent() => None,
        _ if member.facts().is_mirrored() => Some(format!("/dev/drbd{}", get("minor")?)),
        _ => get("at"),
    }
}

fn translate_file_system(draft: &mut Draft, at: usize) {
    let member = &draft.members[at];
    let get = |name| member.parameters.get(name).cloned().unwrap_or_default();
    let (device, group) = (get("device"), member.group);
    if REMOTE_FILE_SYSTEMS.contains(&get("fstype").as_str()) {
        return;
    }
    if draft.groups[group].instances != Instances::One {
        return draft.hold_member(at, "several nodes would mount this device at once");
    }
    if let Some((mirror, path)) = find_mirror(draft, group, &device) {
        // The links below /dev/drbd/ disappear with DRBD's own configuration.
        draft.members[at].parameters.insert("device".into(), path);
        if !needed_by(draft, at).contains(&mirror) {
            let name = &draft.members[mirror].id;
            let reason = format!("nothing orders it after {name}; add that to its `needs`");
            draft.hold_member(at, reason);
        }
        if use_built_in_type(draft, at) {
            draft.members[at]
                .parameters
                .insert("fence".into(), "none".into());
        }
    } else if device.starts_with("/dev/drbd") {
        draft.hold_member(at, format!("no mirror in its group provides {device}"));
    } else if !is_whole_disk(&device) && has_power(draft, group) || !use_built_in_type(draft, at) {
        require_power(draft, at);
    } else if !is_whole_disk(&device) && !is_on_volume(draft, at) {
        let reason =
            "the device may be a volume; for fencing, set parameters.fence to the underlying disks";
        draft.hold_member(at, reason);
    }
}

/// Returns whether a member needs a volume whose disks the cluster reserves.
fn is_on_volume(draft: &Draft, member: usize) -> bool {
    let below = needed_by(draft, member);
    let below = || below.iter().map(|one| &draft.members[*one]);
    below().any(|one| activates_volumes(&one.kind)) && !below().any(|one| one.facts().is_mirrored())
}

/// Returns a member and the members that start before it.
fn needed_by(draft: &Draft, member: usize) -> Vec<usize> {
    let needs = |one: usize| draft.members[one].needs.iter().copied();
    Vec::from_iter(reachable([member], needs))
}

/// Returns the group's mirror that provides `device`, with the device's plain name.
fn find_mirror(draft: &Draft, group: usize, device: &str) -> Option<(usize, String)> {
    let resource = device.strip_prefix("/dev/drbd/by-res/");
    let resource = resource.map(|name| name.strip_suffix("/0").unwrap_or(name));
    draft.groups[group].members.iter().find_map(|at| {
        let member = Some(&draft.members[*at]).filter(|one| one.facts().is_mirrored())?;
        let (path, name) = (provided_path(member)?, member.parameters.get("resource")?);
        (path == device || resource == Some(name)).then_some((*at, path))
    })
}

/// Replaces the agent `Filesystem` by the type `filesystem`. Returns `false` if that type does not
/// support the file system or the device.
fn use_built_in_type(draft: &mut Draft, at: usize) -> bool {
    let member = &mut draft.members[at];
    let (mut unused, mut translated) = (member.parameters.clone(), Parameters::new());
    for (old, new) in [
        ("device", "disk"),
        ("directory", "at"),
        ("options", "options"),
    ] {
        translated.extend(unused.remove(old).map(|value| (new.to_owned(), value)));
    }
    let fstype = unused.remove("fstype").unwrap_or_default();
    if !LOCAL_FILE_SYSTEMS.contains(&fstype.as_str())
        || !translated
            .get("disk")
            .is_some_and(|disk| disk.starts_with("/dev/"))
        || kinds::check(filesystem::TYPE, &translated).is_err()
    {
        return false;
    }
    (member.kind, member.parameters) = (filesystem::TYPE.to_owned(), translated);
    let id = member.id.clone();
    for name in unused.keys().filter(|name| !name.ends_with("-timeout")) {
        draft.omit(&id, format!("the type filesystem has no parameter {name}"));
    }
    true
}

fn translate_guest_storage(draft: &mut Draft, at: usize) {
    let Ok(definition) = Definition::of(&draft.members[at].parameters) else {
        return;
    };
    let below = needed_by(draft, at).into_iter();
    let within: Vec<String> = below
        .map(|one| &draft.members[one])
        .filter(|one| !one.facts().is_agent())
        .filter_map(provided_path)
        .filter(|path| definition.uses(Path::new(path)))
        .collect();
    let guest = &mut draft.members[at];
    if !within.is_empty() {
        guest.parameters.insert("within".into(), within.join(","));
    }
    if vm::needs_waiver(&guest.parameters) {
        // Without this setting the cluster would refuse the guest, even a stopped one.
        draft.groups[guest.group]
            .values
            .insert("proof", "power".into());
        require_power(draft, at);
    }
}

/// Returns whether a group has volumes or file systems, and reserves the disks below them.
pub(super) fn reserves_disks(draft: &Draft, group: usize) -> bool {
    let has_disks = |one: &Member| {
        activates_volumes(&one.kind) || !one.facts().is_agent() && provided_path(one).is_some()
    };
    // A disk can belong to only one group.
    let shares_storage = |one: &Member| {
        let mut others = draft.members.iter().filter(|other| other.group != group);
        storage_name(one).is_some_and(|name| others.any(|other| storage_name(other) == Some(name)))
    };
    draft.groups[group].instances == Instances::One
        && draft.members_in(group).any(has_disks)
        && !draft
            .members_in(group)
            .any(|one| one.facts().is_mirrored() || shares_storage(one))
}

/// Returns the volume group that a member activates, or the whole disk that it mounts.
fn storage_name(member: &Member) -> Option<&str> {
    let get = |name: &str| member.parameters.get(name).map(String::as_str);
    let disk = get("disk").and_then(|disk| disk.split("-part").next());
    get("vgname").or_else(|| get("volgrpname")).or(disk)
}

pub(super) fn has_power(draft: &Draft, group: usize) -> bool {
    let nodes = &draft.groups[group].allowed;
    !nodes.is_empty() && nodes.iter().all(|at| !draft.nodes[*at].power.is_empty())
}

fn require_power(draft: &mut Draft, member: usize) {
    let group = draft.members[member].group;
    if has_power(draft, group) {
        draft.groups[group].values.insert("proof", "power".into());
    } else {
        let reason = "this resource does not fence a failed node from its storage; give each \
                      node a power device or a watchdog, and set the group's `proof`";
        draft.hold_member(member, reason);
    }
}

/// Returns whether `device` is a disk that directly supports reservations, or a partition of such a
/// disk.
fn is_whole_disk(device: &str) -> bool {
    let name = device.strip_prefix("/dev/disk/by-id/");
    let kinds = ["wwn-", "scsi-", "nvme-", "dm-uuid-mpath-"];
    name.is_some_and(|name| kinds.iter().any(|kind| name.starts_with(kind)))
}
