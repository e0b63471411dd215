//! The next steps in `qctl status` for quorum disks that do not respond, and for a lost quorum.

use super::findings::Findings;
use super::network_advice::has_wrong_address;
use super::quorum_disks::display_name;
use qctl_toolkit::common::words::quoted;
use quorum_api::documents::{Node as NodeStatus, SetDisk, Status};
use quorum_core::conditions::Kind;
use quorum_net::hosted::{DiskName, HostKind};

fn unresponsive_disks(status: &Status) -> impl Iterator<Item = &SetDisk> {
    let disks = status.disks.iter().flat_map(|set| &set.list);
    disks.filter(|one| one.state == "not-responding")
}

/// Returns the suggested next steps for a cluster that has an owner, and can therefore replace a
/// quorum disk.
pub(super) fn steps_with_owner(
    status: &Status,
    findings: &Findings<'_>,
) -> impl Iterator<Item = String> {
    unresponsive_disks(status).filter_map(move |one| {
        let disk = quoted(display_name(&one.disk));
        let if_gone = match DiskName::parse(&one.disk) {
            Some(hosted) if hosted.kind == HostKind::Witness => {
                return Some(format!(
                    "bring {disk} back. If it is running, check its TCP port and the MTU of the \
                     path to it. If it is gone for good: qctl witness remove {}",
                    hosted.host
                ));
            }
            Some(hosted) if has_wrong_address(findings, &hosted.host) => return None,
            Some(hosted) => {
                // An offline node has a step of its own.
                let mut nodes = status.nodes.iter();
                let node =
                    nodes.find(|node| node.name == hosted.host && node.state != "offline")?;
                return Some(format!(
                    "open the TCP port of the quorum disk on {}: qctl witness list",
                    node.name
                ));
            }
            None if one.counts => format!("qctl cluster disk replace {disk} NEW"),
            None => format!("qctl cluster disk remove {disk}"),
        };
        Some(format!(
            "bring {disk} back. If it is gone for good: {if_gone}"
        ))
    })
}

/// Returns the steps for a cluster without an owner, after the cure for a failed rehearsal.
pub(super) fn steps_for_takeover(status: &Status, findings: &Findings<'_>) -> Vec<String> {
    let mut conditions = findings.0.conditions.iter();
    let cure = conditions.find_map(|one| {
        // A fault that names a path leaves another one that works.
        let path = one.details.get("path").and_then(serde_json::Value::as_str);
        let cure = one.details.get("cure")?.as_str()?;
        (one.kind == Kind::TakeoverFails.name() && path.is_none())
            .then(|| format!("on {}: {cure}", one.subject))
    });
    cure.into_iter()
        .chain(steps_without_owner(status))
        .collect()
}

/// Returns the suggested next steps for a cluster without an owner. Recovery is then the only
/// possible change.
pub(super) fn steps_without_owner(status: &Status) -> Vec<String> {
    let others = status
        .nodes
        .iter()
        .filter(|node| node.name != status.seen_by);
    let offline = others.filter(|node| node.state == "offline");
    let offline: Vec<&str> = offline.map(|node| node.name.as_str()).collect();
    let hosts = unresponsive_disks(status).filter_map(|one| DiskName::parse(&one.disk));
    let mut missing: Vec<String> = offline.iter().map(|node| (*node).to_owned()).collect();
    missing.extend(
        hosts
            .map(|disk| disk.host)
            .filter(|host| !offline.contains(&host.as_str())),
    );

    let mut steps = Vec::new();
    if !offline.is_empty() {
        steps.push(format!(
            "first run qctl status on {}, because this node may be the one that is cut off",
            offline.join(" or ")
        ));
    }
    let is_hosted = DiskName::parse(&status.disk.name).is_some();
    if !is_hosted {
        let disk = quoted(&status.disk.name);
        steps.push(format!(
            "qctl disk show {disk}   (shows whether it responds and who holds it)"
        ));
    }
    if !missing.is_empty() {
        steps.push(format!("start or reconnect {}", missing.join(" and ")));
    }
    if status.disks.is_some() && (!is_hosted || unresponsive_disks(status).next().is_some()) {
        let mut command = "qctl cluster recover".to_owned();
        if !is_hosted {
            command += " --disk NEW";
        }
        let mut condition = "only if no other node shows an owner, and a majority of the quorum disks is gone for good".to_owned();
        for node in &offline {
            command += &format!(" --without {node}");
            condition += &format!(", and {node} is off and will be wiped before it returns");
        }
        steps.push(format!("{condition}: {command}"));
    } else if !is_hosted {
        steps.push("only if the disk is gone for good: qctl cluster recover --help".to_owned());
    }
    steps
}

/// Returns the next steps for a cluster whose hosted disks have lost the log.
pub(super) fn steps_for_lost_logs(status: &Status) -> Vec<String> {
    let offline = status
        .nodes
        .iter()
        .filter(|node| node.state == "offline" && node.name != status.seen_by);
    let offline = Vec::from_iter(offline.map(|node| node.name.as_str()));
    let mut steps = Vec::new();
    if !offline.is_empty() {
        steps.push(format!("start or reconnect {}", offline.join(" and ")));
    }
    // Without a set of disks, the nodes cannot agree on a recovery while they run.
    if status.disks.is_none() {
        steps.push("on every node: systemctl stop qctl".to_owned());
    }
    steps.push("qctl cluster recover   (prints the plan, which --yes carries out)".to_owned());
    steps
}

/// Returns whether a node is offline without having left on purpose.
pub(super) fn is_unexpectedly_offline(node: &NodeStatus) -> bool {
    node.state == "offline" && !node.leaving
}
