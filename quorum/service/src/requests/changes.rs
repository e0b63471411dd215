//! Maps each request to its database change, and to the condition under which the change is
//! complete.

use crate::base::changes::{Goal, ParsedChange};
use crate::base::clock;
use crate::membership::readdress::set_node_verb;
use crate::requests::configuration::verb_of;
use quorum_api::admin::Problem;
use quorum_api::requests::{
    AcceptNoAptpl, AddNetwork, AddResource, AdoptGuest, ApplyStep, CheckStep, ClearNode,
    ClearResource, CreateGroup, DeleteConfig, DeleteGroup, EvictNode, FollowFiles, ForgetDisk,
    HoldCluster, HoldGroup, LeaveNode, MoveDisplacing, MoveGroup, NewDisk, NewResource,
    PauseDisplacing, PauseNode, RedefineGuest, RefillCopy, ReleaseGroup, RemoveNetwork,
    RemoveResource, RenameGroup, RestartGroup, RestoreGroup, ResumeNode, SetConfig, SetGroup,
    SetNetwork, SetNode, SetResource, Settings, StartCluster, StartGroup, StartGroupFrom,
    StartResource, StopCluster, StopGroup, StopResource, StopWithDependents, UnfollowFiles,
    UnholdCluster, UnholdGroup, WantDisk, WantDisks,
};
use quorum_core::change::{self, Setting, Verb, code};
use quorum_core::database::Value;
use quorum_core::views::{Cluster, DiskPlace};

pub(crate) fn create_group(request: CreateGroup) -> ParsedChange {
    let goal = Goal::Settled(request.group.clone());
    let verb = Verb::CreateGroup {
        group: request.group,
        settings: to_setting_list(request.settings),
        resources: request.resources.into_iter().map(new_resource).collect(),
    };
    Ok((verb, Some(goal)))
}

pub(crate) fn start_group(StartGroup { group }: StartGroup) -> ParsedChange {
    let goal = Goal::Settled(group.clone());
    Ok((Verb::StartGroup { group }, Some(goal)))
}

pub(crate) fn start_group_from(request: StartGroupFrom) -> ParsedChange {
    let goal = Goal::Settled(request.group.clone());
    let verb = Verb::StartGroupFrom {
        group: request.group,
        node: request.node,
        yes: request.yes,
        at_ms: clock().clock.wall_ms,
    };
    Ok((verb, Some(goal)))
}

pub(crate) fn restore_group(request: RestoreGroup) -> ParsedChange {
    let goal = Goal::Settled(request.group.clone());
    let verb = Verb::RestoreGroup {
        group: request.group,
        node: request.node,
        yes: request.yes,
        at_ms: clock().clock.wall_ms,
    };
    Ok((verb, Some(goal)))
}

pub(crate) fn refill_copy(request: RefillCopy) -> ParsedChange {
    let verb = Verb::RefillCopy {
        group: request.group,
        node: request.node,
        yes: request.yes,
        at_ms: clock().clock.wall_ms,
    };
    Ok((verb, None))
}

pub(crate) fn rename_group(RenameGroup { group, name, .. }: RenameGroup) -> ParsedChange {
    Ok((Verb::RenameGroup { group, name }, None))
}

pub(crate) fn stop_group(StopGroup { group }: StopGroup) -> ParsedChange {
    let goal = Goal::Settled(group.clone());
    Ok((Verb::StopGroup { group }, Some(goal)))
}

pub(crate) fn stop_with_dependents(
    StopWithDependents { group, .. }: StopWithDependents,
) -> ParsedChange {
    let goal = Goal::Settled(group.clone());
    Ok((Verb::StopWithDependents { group }, Some(goal)))
}

pub(crate) fn restart_group(RestartGroup { group }: RestartGroup) -> ParsedChange {
    let goal = Goal::Settled(group.clone());
    Ok((Verb::RestartGroup { group }, Some(goal)))
}

pub(crate) fn move_group(MoveGroup { group, to }: MoveGroup) -> ParsedChange {
    let goal = Goal::Moved(group.clone(), to.clone());
    Ok((Verb::MoveGroup { group, to }, Some(goal)))
}

pub(crate) fn move_displacing(MoveDisplacing { group, to, .. }: MoveDisplacing) -> ParsedChange {
    let goal = Goal::Moved(group.clone(), to.clone());
    Ok((Verb::MoveDisplacing { group, to }, Some(goal)))
}

pub(crate) fn set_group(request: SetGroup) -> ParsedChange {
    let verb = Verb::SetGroup {
        group: request.group,
        settings: to_setting_list(request.settings),
    };
    Ok((verb, None))
}

pub(crate) fn hold_group(HoldGroup { group }: HoldGroup) -> ParsedChange {
    Ok((Verb::HoldGroup { group }, None))
}

pub(crate) fn unhold_group(UnholdGroup { group }: UnholdGroup) -> ParsedChange {
    Ok((Verb::UnholdGroup { group }, None))
}

pub(crate) fn delete_group(DeleteGroup { group, yes }: DeleteGroup) -> ParsedChange {
    let goal = Goal::Settled(group.clone());
    Ok((Verb::DeleteGroup { group, yes }, Some(goal)))
}

pub(crate) fn adopt_guest(AdoptGuest { group, yes, .. }: AdoptGuest) -> ParsedChange {
    let goal = Goal::Settled(group.clone());
    Ok((Verb::AdoptGuest { group, yes }, Some(goal)))
}

pub(crate) fn release_group(ReleaseGroup { group, node, yes }: ReleaseGroup) -> ParsedChange {
    let goal = Goal::Settled(group.clone());
    Ok((Verb::ReleaseGroup { group, node, yes }, Some(goal)))
}

pub(crate) fn forget_disk(request: ForgetDisk) -> ParsedChange {
    let (group, wwid, yes) = (request.group, request.wwid, request.yes);
    Ok((Verb::ForgetDisk { group, wwid, yes }, None))
}

pub(crate) fn set_resource(request: SetResource) -> ParsedChange {
    let goal = Goal::Settled(request.group.clone());
    let verb = Verb::SetResource {
        group: request.group,
        resource: request.resource,
        settings: to_setting_list(request.settings),
    };
    Ok((verb, Some(goal)))
}

pub(crate) fn redefine_guest(request: RedefineGuest) -> ParsedChange {
    let goal = Goal::Settled(request.group.clone());
    let verb = Verb::RedefineGuest {
        group: request.group,
        resource: request.resource,
        settings: to_setting_list(request.settings),
    };
    Ok((verb, Some(goal)))
}

pub(crate) fn remove_resource(RemoveResource { group, resource }: RemoveResource) -> ParsedChange {
    let goal = Goal::Settled(group.clone());
    Ok((Verb::RemoveResource { group, resource }, Some(goal)))
}

pub(crate) fn start_resource(StartResource { group, resource }: StartResource) -> ParsedChange {
    let goal = Goal::Settled(group.clone());
    Ok((Verb::StartResource { group, resource }, Some(goal)))
}

pub(crate) fn stop_resource(StopResource { group, resource }: StopResource) -> ParsedChange {
    let goal = Goal::Settled(group.clone());
    Ok((Verb::StopResource { group, resource }, Some(goal)))
}

pub(crate) fn clear_resource(ClearResource { group, resource }: ClearResource) -> ParsedChange {
    let goal = Goal::Settled(group.clone());
    Ok((Verb::ClearResource { group, resource }, Some(goal)))
}

pub(crate) fn follow_files(
    FollowFiles {
        group,
        resource,
        paths,
    }: FollowFiles,
) -> ParsedChange {
    let goal = Goal::Settled(group.clone());
    Ok((
        Verb::Follow {
            group,
            resource,
            paths,
        },
        Some(goal),
    ))
}

pub(crate) fn unfollow_files(
    UnfollowFiles {
        group,
        resource,
        paths,
    }: UnfollowFiles,
) -> ParsedChange {
    let goal = Goal::Settled(group.clone());
    Ok((
        Verb::Unfollow {
            group,
            resource,
            paths,
        },
        Some(goal),
    ))
}

pub(crate) fn resume_node(ResumeNode { node, failback }: ResumeNode) -> ParsedChange {
    Ok((Verb::ResumeNode { node, failback }, None))
}

pub(crate) fn leave_node(LeaveNode { node }: LeaveNode) -> ParsedChange {
    let goal = Goal::Empty(node.clone());
    Ok((Verb::LeaveNode { node }, Some(goal)))
}

pub(crate) fn evict_node(EvictNode { node, yes }: EvictNode) -> ParsedChange {
    Ok((Verb::EvictNode { node, yes }, None))
}

pub(crate) fn clear_node(ClearNode { node }: ClearNode) -> ParsedChange {
    Ok((Verb::ClearNode { node }, None))
}

pub(crate) fn add_network(AddNetwork { network, prefix }: AddNetwork) -> ParsedChange {
    Ok((Verb::AddNetwork { network, prefix }, None))
}

pub(crate) fn set_network(request: SetNetwork) -> ParsedChange {
    let verb = Verb::SetNetwork {
        network: request.network,
        settings: to_setting_list(request.settings),
    };
    Ok((verb, None))
}

pub(crate) fn remove_network(RemoveNetwork { network }: RemoveNetwork) -> ParsedChange {
    Ok((Verb::RemoveNetwork { network }, None))
}

pub(crate) fn want_disk(request: WantDisk) -> ParsedChange {
    let verb = Verb::WantDisk {
        disk: to_disk_place(request.disk),
    };
    Ok((verb, None))
}

pub(crate) fn accept_no_aptpl(AcceptNoAptpl { wwid, .. }: AcceptNoAptpl) -> ParsedChange {
    Ok((Verb::AcceptNoAptpl { wwid }, None))
}

pub(crate) fn want_disks(request: WantDisks) -> ParsedChange {
    let verb = Verb::WantDisks {
        disks: request.disks.into_iter().map(to_disk_place).collect(),
        spares: request.spares.into_iter().map(to_disk_place).collect(),
        present: to_disk_place(request.present),
    };
    Ok((verb, None))
}

pub(crate) fn pause_node(PauseNode { node, keep }: PauseNode) -> ParsedChange {
    let goal = (!keep).then(|| Goal::Drained(node.clone()));
    Ok((Verb::PauseNode { node, keep }, goal))
}

pub(crate) fn pause_displacing(PauseDisplacing { node, .. }: PauseDisplacing) -> ParsedChange {
    let goal = Goal::Drained(node.clone());
    Ok((Verb::PauseDisplacing { node }, Some(goal)))
}

pub(crate) fn set_node(request: SetNode) -> ParsedChange {
    Ok((set_node_verb(request)?, None))
}

pub(crate) fn start_cluster(_: StartCluster) -> ParsedChange {
    Ok((Verb::StartCluster, None))
}

pub(crate) fn stop_cluster(_: StopCluster) -> ParsedChange {
    Ok((Verb::StopCluster, Some(Goal::AllStopped)))
}

pub(crate) fn unhold_cluster(_: UnholdCluster) -> ParsedChange {
    Ok((Verb::UnholdCluster, None))
}

pub(crate) fn apply_step(step: ApplyStep) -> ParsedChange {
    Ok((verb_of(step), None))
}

pub(crate) fn check_step(CheckStep(step): CheckStep) -> ParsedChange {
    apply_step(step)
}

pub(crate) fn delete_config(DeleteConfig { key }: DeleteConfig) -> ParsedChange {
    managed_key_error(&key).map_or(Ok((Verb::DeleteConfig { key }, None)), Err)
}

fn to_disk_place(disk: NewDisk) -> DiskPlace {
    DiskPlace::new(disk.wwid, disk.name, disk.log_bytes)
}

fn to_setting_list(settings: Settings) -> Vec<Setting> {
    let settings = settings.into_iter();
    settings
        .map(|(name, value)| Setting::new(name, value))
        .collect()
}

fn new_resource(resource: NewResource) -> change::NewResource {
    change::NewResource {
        name: resource.name,
        kind: resource.kind,
        settings: to_setting_list(resource.settings),
    }
}

pub(crate) fn add_resource(add: AddResource) -> ParsedChange {
    let Some(resource) = add.resources.into_iter().next() else {
        let next = "use the same version of qctl as the service";
        return Err(Problem::new(code::USAGE, "no resource specified", next));
    };
    let resource = change::NewResource {
        name: add.resource,
        ..new_resource(resource)
    };
    let goal = Goal::Settled(add.group.clone());
    let group = add.group;
    Ok((Verb::AddResource { group, resource }, Some(goal)))
}

pub(crate) fn set_config(SetConfig { entries }: SetConfig) -> ParsedChange {
    if let Some(problem) = entries.keys().find_map(|key| managed_key_error(key)) {
        return Err(problem);
    }
    let entries = entries.into_iter();
    let entries = entries.map(|(key, value)| (key, Value::from(value)));
    let entries = entries.collect();
    Ok((Verb::SetConfig { entries }, None))
}

/// Returns the change that puts the cluster on maintenance hold for `for_ms` milliseconds from now.
pub(crate) fn hold_cluster(HoldCluster { for_ms }: HoldCluster) -> ParsedChange {
    let limit = Cluster::HOLD_MAX;
    if for_ms == 0 || u128::from(for_ms) > limit.as_millis() {
        let days = limit.as_secs() / (24 * 3600);
        let what = format!("a cluster can be held for at most {days} days at a time");
        return Err(Problem::new(
            code::USAGE,
            what,
            "qctl cluster hold --for 1h",
        ));
    }
    let until_ms = clock().clock.wall_ms + for_ms;
    Ok((Verb::HoldCluster { until_ms }, None))
}

/// Returns the error for a cluster key that cannot be set directly, with the command to use
/// instead.
fn managed_key_error(key: &str) -> Option<Problem> {
    let next = match key.strip_prefix("cluster/")? {
        "name" | "mode" | "profile" => {
            "this setting is chosen when the cluster is created: qctl cluster create --help"
        }
        "disk" => "qctl cluster disk NEW",
        "level" => "qctl cluster upgrade",
        "stopped" => "qctl cluster stop, or: qctl cluster start",
        "held_until_ms" => "qctl cluster hold --for 1h, or: qctl cluster unhold",
        _ => return None,
    };
    let what = format!("{key} cannot be set directly");
    Some(Problem::new(code::REFUSED, what, next))
}
