//! Maps each request to its database change, and to the condition under which the change is
//! complete.

use crate::base::changes::{Goal, ParsedChange};
use crate::base::{Context, clock};
use crate::membership::readdress::{refuse_taken_address, set_node_verb};
use crate::requests::configuration::verb_of;
use quorum_api::admin::Problem;
use quorum_api::requests::{
    AddResource, ApplyStep, CheckStep, CreateGroup, DeleteConfig, FollowFiles, HoldCluster,
    NewDisk, NewResource, PauseNode, SetConfig, SetNode, Settings, StartCluster, StopCluster,
    UnfollowFiles, UnholdCluster, WantDisks,
};
use quorum_core::change::{self, Setting, Verb, code};
use quorum_core::database::Value;
use quorum_core::views::{Cluster, DiskPlace};

/// Defines a function for each request that has the name and the fields of its verb.
///
/// `FIELD: FUNCTION` converts a field, `+ FIELD` adds the current time, and `until` names the
/// [`Goal`].
macro_rules! plain_changes {
    ($(
        $function:ident: $name:ident { $($field:ident $(: $convert:ident)?),+ }
        $(+ $time:ident)? $(until $goal:ident($($subject:ident),+))?;
    )+) => {$(
        pub(crate) fn $function(request: quorum_api::requests::$name) -> ParsedChange {
            let goal = plain_changes!(@option $(Goal::$goal($(request.$subject.clone()),+))?);
            $(let $field = request.$field; $(let $field = $convert($field);)?)+
            Ok((Verb::$name { $($field,)+ $($time: clock().clock.wall_ms)? }, goal))
        }
    )+};
    (@option) => { None };
    (@option $goal:expr) => { Some($goal) };
}

plain_changes! {
    start_group: StartGroup { group } until Settled(group);
    start_group_from: StartGroupFrom { group, node, yes } + at_ms until Settled(group);
    restore_group: RestoreGroup { group, node, yes } + at_ms until Settled(group);
    refill_copy: RefillCopy { group, node, yes } + at_ms;
    rename_group: RenameGroup { group, name };
    stop_group: StopGroup { group } until Settled(group);
    stop_with_dependents: StopWithDependents { group } until Settled(group);
    restart_group: RestartGroup { group } until Settled(group);
    move_group: MoveGroup { group, to } until Moved(group, to);
    move_displacing: MoveDisplacing { group, to } until Moved(group, to);
    set_group: SetGroup { group, settings: to_list };
    hold_group: HoldGroup { group };
    unhold_group: UnholdGroup { group };
    delete_group: DeleteGroup { group, yes } until Settled(group);
    adopt_guest: AdoptGuest { group, yes } until Settled(group);
    release_group: ReleaseGroup { group, node, yes } until Settled(group);
    compare_and_set: CompareAndSet { key, expected, value };
    forget_disk: ForgetDisk { group, wwid, yes };
    set_resource: SetResource { group, resource, settings: to_list } until Settled(group);
    redefine_guest: RedefineGuest { group, resource, settings: to_list } until Settled(group);
    remove_resource: RemoveResource { group, resource } until Settled(group);
    start_resource: StartResource { group, resource } until Settled(group);
    stop_resource: StopResource { group, resource } until Settled(group);
    clear_resource: ClearResource { group, resource } until Settled(group);
    pause_displacing: PauseDisplacing { node } until Drained(node);
    resume_node: ResumeNode { node, failback };
    leave_node: LeaveNode { node } until Empty(node);
    evict_node: EvictNode { node, yes };
    clear_node: ClearNode { node };
    add_network: AddNetwork { network, prefix };
    set_network: SetNetwork { network, settings: to_list };
    remove_network: RemoveNetwork { network };
    want_disk: WantDisk { disk: to_disk_place };
    accept_no_aptpl: AcceptNoAptpl { wwid };
}

pub(crate) fn create_group(request: CreateGroup) -> ParsedChange {
    let goal = Goal::Settled(request.group.clone());
    let verb = Verb::CreateGroup {
        group: request.group,
        settings: to_list(request.settings),
        resources: request.resources.into_iter().map(new_resource).collect(),
    };
    Ok((verb, Some(goal)))
}

pub(crate) fn follow_files(request: FollowFiles) -> ParsedChange {
    let goal = Goal::Settled(request.group.clone());
    let verb = Verb::Follow {
        group: request.group,
        resource: request.resource,
        paths: request.paths,
    };
    Ok((verb, Some(goal)))
}

pub(crate) fn unfollow_files(request: UnfollowFiles) -> ParsedChange {
    let goal = Goal::Settled(request.group.clone());
    let verb = Verb::Unfollow {
        group: request.group,
        resource: request.resource,
        paths: request.paths,
    };
    Ok((verb, Some(goal)))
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

pub(crate) fn set_node(cx: &Context, request: SetNode) -> ParsedChange {
    refuse_taken_address(cx.node.views().nodes.values(), &request)?;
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

fn to_list(settings: Settings) -> Vec<Setting> {
    let settings = settings.into_iter();
    settings
        .map(|(name, value)| Setting::new(name, value))
        .collect()
}

fn new_resource(resource: NewResource) -> change::NewResource {
    change::NewResource {
        name: resource.name,
        kind: resource.kind,
        settings: to_list(resource.settings),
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
    let at_ms = clock().clock.wall_ms;
    Ok((Verb::HoldClusterFor { for_ms, at_ms }, None))
}

/// Returns the error for a cluster key that cannot be set directly, with the command to use
/// instead.
fn managed_key_error(key: &str) -> Option<Problem> {
    let next = match key.strip_prefix("cluster/")? {
        "profile" => "qctl cluster set profile=NAME",
        "name" | "mode" => {
            "this setting is chosen when the cluster is created: qctl cluster create --help"
        }
        "disk" => "qctl cluster disk NEW",
        "level" => "qctl cluster upgrade",
        "stopped" => "qctl cluster stop, or: qctl cluster start",
        "held_until_ms" | "held_since" | "held_for_ms" => {
            "qctl cluster hold --for 1h, or: qctl cluster unhold"
        }
        _ => return None,
    };
    let what = format!("{key} cannot be set directly");
    Some(Problem::new(code::REFUSED, what, next))
}
