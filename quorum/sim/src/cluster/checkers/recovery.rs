//! Checks that the cluster recovers fully once all faults are repaired.

use crate::cluster::World;
use crate::cluster::host::Host;
use crate::cluster::initial_log::node_name;
use quorum_core::database::{Database, Value};
use quorum_core::ids::NodeNumber;
use quorum_core::membership::Role;
use quorum_core::views::DiskSet;

/// Returns whether a node has left on request. It rejoins only when its service is started again.
fn has_left(world: &World, number: u8) -> bool {
    let leaving = format!("nodes/{}/leaving", node_name(number));
    let was_asked = world.truth.database.get(&leaving) == Some(&Value::Flag(true));
    was_asked && world.owner() != Some(number)
}

/// Returns a violation unless every node uses the current quorum disk and no disk change is
/// pending.
fn check_disks_settled(world: &World) -> Option<String> {
    let runs = |machine| world.hosts.get(&machine).is_none_or(Host::is_awake);
    if let Some((_, layout)) = world.next_layout(&world.truth.database, runs) {
        return Some(format!(
            "the owner has not chosen {layout:?} after everything was healed"
        ));
    }
    if let Some(set) = &world.truth.database.views().cluster.disks {
        return super::sets::check_set_settled(world, set);
    }
    let present = world.quorum_disk();
    let wwid = &world.disks[present].wwid;
    let hosts = world.hosts.iter();
    let hosts =
        hosts.filter(|(number, _)| world.is_cluster_node(**number) && !has_left(world, **number));
    let mut at = hosts.filter_map(|(number, host)| Some((number, host.single_disk()?.disk)));
    if let Some((number, disk)) = at.find(|(_, disk)| *disk != present) {
        let other = &world.disks[disk].wwid;
        return Some(format!(
            "{number} is at the disk {other} after everything was healed, and the cluster is at {wwid}"
        ));
    }
    let wanted = world.truth.database.get("cluster/next_disk");
    wanted.map(|wanted| {
        format!("the disk {wanted} is wanted after everything was healed, and the cluster stays at {wwid}")
    })
}

/// Describes the nodes and disks that each replica and log lists. This usually explains why no node
/// contends for the disk.
fn describe_replicas(world: &World) -> String {
    let summary = |database: &Database| {
        let views = database.views();
        let nodes = views.nodes.values().map(|node| match node.admitted {
            _ if node.evicted => format!("{} (evicted)", node.name),
            Some(_) => format!("{} (new)", node.name),
            None => node.name.clone(),
        });
        let disks = views.cluster.disks.iter().flat_map(DiskSet::voters);
        let disks: Vec<&str> = disks.map(|disk| disk.wwid.as_str()).collect();
        let nodes: Vec<String> = nodes.collect();
        format!("{}, nodes {nodes:?}, disks {disks:?}", database.position())
    };
    let mut lines = vec![format!("done: {}", summary(&world.truth.database))];
    for (number, host) in &world.hosts {
        if let Some(node) = &host.node {
            let seat = &world.disks[host.seat.disk].wwid;
            let copy = summary(node.replica().database());
            lines.push(format!("copy of {number}, seated at {seat}: {copy}"));
        }
    }
    for disk in &world.disks {
        if let Some(log) = disk.log.read_state() {
            let (wwid, claimed, log) = (&disk.wwid, log.claimed, summary(&log.database));
            lines.push(format!("log of {wwid}, claimed by {claimed}: {log}"));
        }
    }
    format!("\n  {}", lines.join("\n  "))
}

pub(super) fn check_recovered(world: &World) -> Option<String> {
    let mut owners = 0;
    let belongs = |(number, _): &(&u8, _)| world.is_cluster_node(**number);
    for (number, host) in world.hosts.iter().filter(belongs) {
        if has_left(world, *number) {
            continue;
        }
        if host.node.is_some() && host.custody.has_given_up_disks() {
            return Some(format!(
                "{number} waits for a recovery after everything was healed{}",
                describe_replicas(world)
            ));
        }
        let role = host
            .node
            .as_ref()
            .map(|node| node.role(world.local_time(*number)));
        match role {
            Some(Role::Owner { ordering: true }) => owners += 1,
            Some(Role::Member { .. }) => {}
            other => {
                let state = describe_replicas(world);
                return Some(format!(
                    "{number} is {other:?} after everything was healed{state}"
                ));
            }
        }
    }
    if owners != 1 {
        return Some(format!(
            "there are {owners} owners after everything was healed"
        ));
    }
    if let Some(left) = check_disks_settled(world) {
        return Some(left);
    }
    let present = world.truth.database.position().epoch;
    let belongs = |(number, _): &(&u8, _)| world.is_cluster_node(**number);
    let mut hosts = world.hosts.iter().filter(belongs);
    if let Some((number, host)) = hosts.find(|(_, host)| host.epoch > present) {
        let seen = host.epoch;
        return Some(format!(
            "{number} has seen epoch {seen}, and the owner's is {present}"
        ));
    }
    let log = &world.truth.database;
    let belongs = |(number, _): &(&u8, _)| world.is_cluster_node(**number);
    let mut hosts = world.hosts.iter().filter(belongs);
    let differs = hosts.find(|(_, host)| {
        let copy = host.node.as_ref().map(|node| node.replica().database());
        copy.is_some_and(|copy| copy.standing() == log.standing() && copy.digest() != log.digest())
    });
    if let Some((number, _)) = differs {
        return Some(format!(
            "{number} has another copy than the log after everything was healed"
        ));
    }
    let is_wanted = |group: &str| {
        let wanted = world.truth.database.get(&format!("groups/{group}/wanted"));
        wanted == Some(&Value::Flag(true))
    };
    let runs = |group: &str| world.hosts.values().any(|host| host.monitors.runs(group));
    let is_down = |group: &&str| is_wanted(group) && !runs(group);
    // How many instances must run depends on the nodes, which `instance_runs` checks.
    let has_instances = |name| {
        log.views()
            .parents
            .contains_key(quorum_core::views::configured_name(name))
    };
    let mut groups = log
        .names_below("groups")
        .filter(|name| !has_instances(name));
    if let Some(group) = groups.find(is_down) {
        let keys = format!("groups/{group}");
        let below = world.truth.database.below(&keys);
        let summary: Vec<String> = below
            .map(|(key, value)| format!("{key} = {value}"))
            .collect();
        let reports = world.hosts.iter().filter_map(|(number, host)| {
            let node = host.node.as_ref()?;
            let state = node.reports().get(&NodeNumber(*number));
            let state = state.and_then(|state| state.groups.get(group));
            let acts = node.lease().acts(world.local_time(*number));
            let copy = node.replica().position();
            Some(format!("{number}: copy {copy}, acts {acts}, {state:?}"))
        });
        let reports: Vec<String> = reports.collect();
        let nodes = world.truth.database.below("nodes");
        let nodes: Vec<String> = nodes
            .filter(|(key, _)| !key.as_str().contains("/addresses"))
            .map(|(key, value)| format!("{key} = {value}"))
            .collect();
        return Some(format!(
            "{group} runs nowhere after everything was healed: {summary:?} {reports:?} {nodes:?}"
        ));
    }
    if let Some(violation) = super::states::check_converged(world) {
        return Some(violation);
    }
    let open = world.operators.open.keys().next()?;
    Some(format!(
        "request {open} has no answer after everything was healed"
    ))
}
