//! The last lines of `qctl status`: the next steps.

use super::failed_resource_name;
use super::findings::Findings;
use super::network_advice;
use super::profile_advice;
use super::quorum_advice::{self, is_unexpectedly_offline};
use quorum_api::documents::{Condition, Group, Node as NodeStatus, Status};
use quorum_api::requests::{RollState, RollStatus};
use quorum_core::conditions::Kind;
use quorum_core::views::configured_name;
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of groups named for each kind of problem. `qctl why` lists all affected groups.
const GROUPS_MAX: usize = 3;

/// Returns the next steps, one per line, most useful first.
pub(super) fn next_steps(
    status: &Status,
    findings: &Findings<'_>,
    roll: Option<&RollStatus>,
) -> Vec<String> {
    let mut steps = Vec::new();
    let paused = status.nodes.iter().filter(|node| node.state == "paused");
    let resume = paused.map(|node| format!("qctl node resume {}   (ends the pause)", node.name));
    let resume = resume.chain(maintenance_steps(status, findings));
    if status.healthy {
        return resume.collect();
    }
    let is_log_refused = findings.0.conditions.iter().any(|one| {
        one.kind == Kind::LogDamaged.name()
            && one
                .details
                .get("stage")
                .is_some_and(|stage| stage == "blocks-takeover")
    });
    if is_log_refused {
        return vec![
"start all nodes and quorum disks, because one may have what the damaged log hides".to_owned(),
"only if none has it: stop qctl everywhere, then qctl cluster recover on the node with the newest copy".to_owned(),
];
    }
    let mut conditions = findings.0.conditions.iter();
    if let Some(step) = conditions.find_map(|one| shut_out_step(status, one)) {
        let stay_out = "if it is to stay out instead: qctl node leave && systemctl disable qctl";
        return vec![step, stay_out.to_owned()];
    }
    if status.owner.is_none() && findings.has(Kind::Withdrawn, &status.seen_by) {
        let own = &status.seen_by;
        return vec![format!(
            "systemctl stop qctl   (on the machine that is the clone of {own})"
        )];
    }
    let own = status.nodes.iter().find(|node| node.name == status.seen_by);
    if status.owner.is_none() && own.is_some_and(|own| own.leaving) {
        return vec!["qctl cluster start   (rejoins the cluster)".to_owned()];
    }
    let disk = qctl_toolkit::common::words::quoted(&status.disk.name);
    if findings.first(Kind::RunsWithoutDisk).is_some() {
        return vec![format!(
            "bring {disk} back. Until then LEAVE ALL OTHER MACHINES OFF"
        )];
    }
    if let Some(step) = network_advice::cut_off_step(status, findings) {
        return vec![step];
    }
    if findings.first(Kind::Isolated).is_some() {
        let own = &status.seen_by;
        return vec![format!(
            "repair a network link of {own}: qctl network list   (for the other nodes, run qctl status on one of them)"
        )];
    }
    let mut conditions = findings.0.conditions.iter();
    if let Some(change) = conditions.find(|one| profile_advice::is_open_change(one)) {
        return profile_advice::steps(status, change, slow_disk_step(findings));
    }
    if status.owner.is_none() {
        if findings.with_reason("logs-lost").next().is_some() {
            return quorum_advice::steps_for_lost_logs(status);
        }
        // The steps for a lost disk would mislead.
        let no_owner = findings.first(Kind::NoOwner);
        if let Some(owner) = no_owner.and_then(|one| one.details.get("defender")?.as_str()) {
            let own = &status.seen_by;
            return vec![
                format!("run qctl status on {owner}   (shows where the groups run)"),
                format!(
                    "repair the network between {own} and {owner}; a firewall may block only one direction"
                ),
            ];
        }
        if let Some(step) = slow_disk_step(findings) {
            return vec![step];
        }
        steps = quorum_advice::steps_for_takeover(status, findings);
        if !steps.is_empty() {
            return steps;
        }
    }
    steps.extend(slow_disk_step(findings));
    if let Some(late) = findings.first(Kind::ProfileChanging) {
        let node = &late.subject;
        steps.push(format!(
            "wait up to a minute, until {node} can start groups"
        ));
    }
    if findings.first(Kind::Behind).is_some() {
        steps.push("try again in a moment, or on another node".to_owned());
    }
    steps.extend(quorum_advice::steps_with_owner(status, findings));
    let is_stopped = |group: &&Group| group.wanted && group.state == "stopped";
    if status.groups.iter().any(|group| is_stopped(&group)) {
        steps.push("qctl cluster start   (the whole cluster was stopped)".to_owned());
    }
    let is_excluded = |node: &NodeStatus| has_reason(findings, &node.name, "excluded");
    let missing = status.nodes.iter();
    for node in missing.filter(|node| is_unexpectedly_offline(node) || is_excluded(node)) {
        let step = offline_node_step(findings, roll, &node.name);
        steps.extend(step.lines().map(str::to_owned));
    }
    // A hold of the cluster shows every group as held, and only `cluster unhold` ends it.
    if status.hold.is_none() {
        let held = names_to_unhold(&status.groups, findings).into_iter();
        steps.extend(held.take(GROUPS_MAX).map(|name| {
            format!("qctl group unhold {name}   (lets the cluster manage the group again)")
        }));
    }
    let failed = status.groups.iter().filter(|group| group.state == "failed");
    for name in failed.map(|group| &group.name).take(GROUPS_MAX) {
        steps.push(format!(
            "qctl why {name}   (shows the cause). After fixing it: qctl group start {name}"
        ));
    }
    let running = status.groups.iter().filter(|group| group.state == "online");
    let degraded = running
        .clone()
        .filter_map(|one| Some((&one.name, failed_resource_name(one)?)));
    for (name, resource) in degraded.take(GROUPS_MAX) {
        steps.push(format!(
            "qctl why {name}   (shows the cause). After fixing it: qctl resource clear {name}.{resource}"
        ));
    }
    steps.extend(resume);
    let left = status
        .nodes
        .iter()
        .filter(|node| node.leaving && node.state == "offline" && !is_excluded(node));
    steps.extend(left.map(|node| format!("start {}, or run qctl cluster start on it", node.name)));
    steps.extend(narrowed_steps(findings));
    // If nodes are offline or paused, the steps above already name them.
    let all_are_on = steps.is_empty();
    let is_bound = |group: &&Group| all_are_on && findings.has(Kind::NoFailoverTarget, &group.name);
    for name in running
        .filter(is_bound)
        .map(|group| &group.name)
        .take(GROUPS_MAX)
    {
        steps.push(format!(
            "qctl why {name}   (shows why no other node can run it)"
        ));
    }
    let of_takeover = [Kind::NoWitness, Kind::TakeoverUnproven].map(|kind| findings.first(kind));
    steps.extend(of_takeover.into_iter().flatten().flat_map(carried_steps));
    steps.extend(unstable_owner_step(status, findings));
    steps.extend(network_advice::steps(findings));
    steps.extend(certificate_step(findings));
    if steps.is_empty() {
        steps.push("qctl why   (shows the cause)".to_owned());
    }
    steps
}

/// Returns a step if the owner keeps losing the disk. It wins it back before any challenger can.
fn unstable_owner_step(status: &Status, findings: &Findings<'_>) -> Option<String> {
    let owner = status.owner.as_ref()?;
    let is_successor = |node: &NodeStatus| node.name != *owner && node.state == "online";
    (findings.has(Kind::OwnerUnstable, owner) && status.nodes.iter().any(is_successor)).then(|| {
        format!("qctl why disk   (on {owner}). To let another node own it: qctl node pause {owner}")
    })
}

/// Returns the step for rejoining if `condition` says that this machine is evicted or rejected.
pub(crate) fn shut_out_step(status: &Status, condition: &Condition) -> Option<String> {
    const REJOIN: &str = "run qctl cluster invite on a node, then qctl cluster join here";
    if condition
        .details
        .get("reason")
        .is_some_and(|one| one == "evicted")
    {
        return Some(format!("to rejoin, {REJOIN}"));
    }
    let (peer, own) = (&condition.subject, &status.seen_by);
    (condition.kind == Kind::Rejected.name() && status.owner.is_none()).then(|| {
        format!(
            "run qctl status on {peer}. If the cluster works there without this machine, {REJOIN}. \
             If {peer} lists {own} as offline, invite with --replaces {own}"
        )
    })
}

/// Returns the groups whose hold keeps them from running or failing over. If all instances are
/// held, their parent stands for them, because its hold cannot be ended for a single instance.
fn names_to_unhold<'a>(groups: &'a [Group], findings: &Findings<'_>) -> BTreeSet<&'a str> {
    let managed: BTreeSet<&str> = groups
        .iter()
        .filter(|group| !group.held)
        .map(|group| configured_name(&group.name))
        .collect();
    groups
        .iter()
        .filter(|group| group.wanted && group.held)
        .filter(|group| group.state != "online" || has_reason(findings, &group.name, "held"))
        .map(|group| {
            let parent = configured_name(&group.name);
            if managed.contains(parent) {
                group.name.as_str()
            } else {
                parent
            }
        })
        .collect()
}

fn has_reason(findings: &Findings<'_>, subject: &str, reason: &str) -> bool {
    findings
        .with_reason(reason)
        .any(|one| one.subject == subject)
}

fn offline_node_step(findings: &Findings<'_>, roll: Option<&RollStatus>, name: &str) -> String {
    let running = roll.filter(|roll| roll.state != RollState::Halted);
    let mut turns = running.into_iter().flat_map(|roll| &roll.nodes);
    if turns.any(|turn| turn.name == name && turn.stage == "reboot") {
        return format!("wait for {name}, which is rebooting: qctl roll status");
    }
    if findings.has(Kind::NodeFenced, name) {
        return format!(
            "wait for {name} to rejoin   (if it stays off after its fencing, switch it on)"
        );
    }
    let (first, machine) = if has_reason(findings, name, "excluded") {
        let first = format!(
            "DO NOT START {name} with its old state, because groups could run twice. Boot it \
             without the cluster service and empty /var/lib/qctl, or take a new machine. Then:"
        );
        (first, "that machine")
    } else if has_reason(findings, name, "outdated") {
        let first = format!("if {name} was restored from a backup, let it join again:");
        (first, name)
    } else {
        let first = format!(
            "start {name}, or run qctl cluster start on it. If it is gone for good, replace it:"
        );
        (first, "the new machine")
    };
    format!(
        "{first}\n\
         qctl cluster invite --replaces {name}   (prints a token)\n\
         qctl cluster join --name {name}   (on {machine}, which reads the token)\n\
         only if {name} gets no replacement: qctl node evict {name}"
    )
}

/// Returns the two choices for each group that an eviction has left a single node.
fn narrowed_steps(findings: &Findings<'_>) -> Vec<String> {
    // The instances of a group share one setting.
    let narrowed = findings.with_reason("narrowed");
    let by_group = BTreeMap::from_iter(narrowed.map(|one| (configured_name(&one.subject), one)));
    by_group
        .into_values()
        .take(GROUPS_MAX)
        .flat_map(carried_steps)
        .collect()
}

/// Returns a line for each step that the service has chosen for `condition`.
fn carried_steps(condition: &Condition) -> impl Iterator<Item = String> {
    condition.steps.iter().map(|step| match &step.note {
        Some(note) => format!("{}   ({note})", step.command),
        None => step.command.clone(),
    })
}

/// Returns the commands that end a hold of the cluster, and start stopped resources again.
fn maintenance_steps(status: &Status, findings: &Findings<'_>) -> impl Iterator<Item = String> {
    let unhold = status
        .hold
        .iter()
        .map(|_| "qctl cluster unhold   (ends the hold)".to_owned());
    let running = status.groups.iter().filter(|group| group.state == "online");
    let start = running.flat_map(|group| {
        let stopped = findings
            .facts(group)
            .into_iter()
            .flat_map(|one| &one.stopped);
        stopped.map(|name| {
            format!(
                "qctl resource start {}.{name}   (it was stopped)",
                configured_name(&group.name)
            )
        })
    });
    // The instances of a group share one command.
    let start: BTreeSet<String> = start.collect();
    unhold.chain(start.into_iter().take(GROUPS_MAX))
}

fn slow_disk_step(findings: &Findings<'_>) -> Option<String> {
    let profile = findings
        .first(Kind::DiskSlow)?
        .details
        .get("suggested_profile");
    Some(match profile.and_then(|name| name.as_str()) {
        Some(name) => {
            format!("make the quorum disk faster, or run: qctl cluster set profile={name}")
        }
        None => "make the quorum disk faster, because no profile allows its latency".to_owned(),
    })
}

fn certificate_step(findings: &Findings<'_>) -> Option<String> {
    let reason = findings.first(Kind::Certificate)?.details.get("reason");
    let step = if reason.is_some_and(|reason| reason == "https-not-served") {
        "correct that node's address, or choose another network or port: qctl access open --help"
    } else {
        "renew the certificate's files   (each node reloads them by itself)"
    };
    Some(step.to_owned())
}

#[cfg(test)]
mod tests {
    use super::Findings;
    use quorum_api::documents::Status;
    use serde_json::{Value, json};

    fn node(name: &str, state: &str, leaving: bool) -> Value {
        json!({ "name": name, "number": 1, "state": state, "owner": false, "leaving": leaving, "groups": [], "for_ms": 0, "addresses": [] })
    }

    fn group(name: &str, state: &str, why: &str) -> Value {
        json!({ "name": name, "state": state, "node": null, "wanted": true, "held": false, "why": why, "next": null,
            "obstacles": {}, "resources": {} })
    }

    fn status(owner: Option<&str>, problems: &[&str], nodes: &[Value], groups: &[Value]) -> Status {
        let status = json!({ "cluster": "alpha", "healthy": problems.is_empty(), "problems": problems, "seen_by": "a", "position": "1.1",
            "owner": owner, "role": "member", "disk": { "name": "/dev/sdb", "wwid": "", "proof_age_ms": null },
            "nodes": nodes, "groups": groups, "state": "degraded", "summary": [] });
        serde_json::from_value(status).unwrap()
    }

    fn steps_for(reply: Value) -> Vec<String> {
        let status = serde_json::from_value(reply).unwrap();
        super::next_steps(&status, &Findings(&status), None)
    }

    /// Returns the advice for a status without conditions.
    fn next_steps(status: &Status) -> Vec<String> {
        steps_for(json!(status))
    }

    /// Returns the advice for `reply` with one condition of `subject`, or of the cluster if empty.
    fn steps_with(mut reply: Value, kind: &str, subject: &str, details: &Value) -> String {
        let subject_type = match subject {
            "" => "cluster",
            "db" => "group",
            _ => "node",
        };
        reply["conditions"] = json!([{ "kind": kind, "subject_type": subject_type,
            "subject": subject, "status": "true", "severity": "degraded", "since": "", "text": "?",
            "details": details }]);
        steps_for(reply).join("\n")
    }

    fn without_b(owner: Option<&str>) -> Value {
        let nodes = [node("a", "online", false), node("b", "offline", false)];
        json!(status(owner, &["?"], &nodes, &[]))
    }

    #[test]
    fn an_excluded_or_outdated_node_is_replaced_and_not_started() {
        for (kind, reason) in [("node-offline", "excluded"), ("rejected", "outdated")] {
            let details = json!({ "reason": reason });
            let steps = steps_with(without_b(Some("a")), kind, "b", &details);
            assert!(steps.contains("invite --replaces b"), "{steps}");
            assert!(!steps.contains("cluster start"), "{steps}");
        }
    }

    #[test]
    fn a_rejected_node_learns_how_to_replace_itself() {
        let steps = steps_with(without_b(None), "rejected", "b", &json!({}));
        assert!(steps.contains("--replaces a"), "{steps}");
    }

    #[test]
    fn a_withdrawn_copy_advises_no_recovery() {
        let steps = steps_with(without_b(None), "withdrawn", "a", &json!({}));
        assert!(steps.starts_with("systemctl stop qctl"), "{steps}");
        assert!(!steps.contains("recover"), "{steps}");
    }

    #[test]
    fn a_node_that_dies_during_a_change_of_the_profile_is_replaced_afterwards() {
        let details = json!({ "from": "default", "to": "medium", "stage": "leases", "nodes": [],
            "unreachable": ["b"] });
        let steps = steps_with(without_b(Some("a")), "profile-changing", "", &details);
        let (before, _) = steps.split_once("qctl node evict b").unwrap();
        assert!(before.contains("invite --replaces b"), "{steps}");
    }

    #[test]
    fn a_wrong_address_is_corrected_and_no_network_is_given_up() {
        let nodes = [node("a", "online", false), node("b", "online", false)];
        let mut reply = json!(status(Some("a"), &["?"], &nodes, &[]));
        let condition = |subject, details: Value| {
            json!({ "kind": "network-lost", "subject_type": "node", "subject": subject,
                "status": "true", "severity": "degraded", "since": "", "text": "?",
                "details": details })
        };
        reply["conditions"] = json!([
            condition("a", json!({ "network": "eth0", "machines": ["b"] })),
            condition("b", json!({ "listens": ["10.1.0.2", "10.2.0.2"] })),
        ]);
        let steps = steps_for(reply);
        assert_eq!(steps.len(), 1, "{steps:?}");
        let command = "qctl node set b address=10.1.0.2,10.2.0.2 ";
        assert!(steps[0].starts_with(command), "{steps:?}");
    }

    #[test]
    fn a_hold_of_the_cluster_is_not_ended_for_one_group() {
        let mut job = group("job", "lost", "is on hold");
        job["held"] = json!(true);
        let mut reply = json!(status(Some("a"), &["?"], &[], &[job]));
        assert!(steps_for(reply.clone())[0].starts_with("qctl group unhold job"));
        reply["hold"] = json!({ "until": "", "left_ms": 1000 });
        assert_eq!(steps_for(reply), ["qctl cluster unhold   (ends the hold)"]);
    }

    #[test]
    fn advice_follows_the_kind_of_a_condition_and_not_its_words() {
        let text = "this machine runs without it";
        let mut reply = json!(status(None, &[text], &[], &[]));
        reply["conditions"] = json!([{ "kind": "isolated", "subject_type": "node", "subject": "a",
            "status": "true", "severity": "degraded", "since": "", "text": text }]);
        let steps = steps_for(reply);
        assert!(steps[0].starts_with("repair a network link"), "{steps:?}");
    }

    /// Returns the advice for a change from `default` to `medium` that waits for an owner.
    fn steps_for_ownerless_change(state_of_b: &str, unreachable: &[&str]) -> String {
        let nodes = [node("a", "online", false), node("b", state_of_b, false)];
        let mut reply = json!(status(None, &["?"], &nodes, &[]));
        reply["conditions"] = json!([{ "kind": "profile-changing", "subject_type": "cluster",
            "subject": "", "status": "true", "severity": "degraded", "since": "", "text": "?",
            "details": { "from": "default", "to": "medium", "stage": "owner", "nodes": [],
                "unreachable": unreachable } }]);
        steps_for(reply).join("\n")
    }

    #[test]
    fn change_without_an_owner_names_a_slower_profile_and_no_faster_one() {
        let steps = steps_for_ownerless_change("online", &[]);
        assert!(steps.contains("profile=classic"), "{steps}");
        assert!(steps.contains("qctl disk show"), "{steps}");
        assert!(!steps.contains("profile=default"), "{steps}");
    }

    #[test]
    fn change_without_an_owner_and_a_node_names_only_steps_that_work() {
        let steps = steps_for_ownerless_change("offline", &["b"]);
        assert!(steps.contains("start or reconnect b"), "{steps}");
        assert!(steps.contains("recover --no-disk"), "{steps}");
        assert!(
            !steps.contains("evict") && !steps.contains("profile="),
            "{steps}"
        );
    }

    #[test]
    fn node_without_quorum_disk_advises_leaving_others_off() {
        let steps = steps_with(without_b(Some("a")), "runs-without-disk", "", &json!({}));
        assert_eq!(
            steps,
            "bring /dev/sdb back. Until then LEAVE ALL OTHER MACHINES OFF"
        );
    }

    #[test]
    fn isolated_node_advises_repairing_its_own_link() {
        let steps = steps_with(without_b(None), "isolated", "a", &json!({}));
        assert!(steps.starts_with("repair a network link of a"), "{steps}");
        assert_eq!(steps.lines().count(), 1);
    }

    #[test]
    fn node_that_is_cut_off_from_a_living_owner_advises_no_recovery() {
        let mut reply = json!(status(None, &["?"], &[node("b", "offline", false)], &[]));
        reply["conditions"] = json!([{ "kind": "no-owner", "subject_type": "cluster", "subject": "",
            "status": "unknown", "severity": "degraded", "since": "", "text": "?",
            "details": { "defender": "b" } }]);
        let steps = steps_for(reply).join("\n");
        assert!(steps.starts_with("run qctl status on b"), "{steps}");
        assert!(!steps.contains("recover"), "{steps}");
    }

    #[test]
    fn an_owner_that_keeps_losing_the_disk_is_paused_if_it_has_a_successor() {
        for (state_of_b, expected) in [("online", true), ("offline", false)] {
            let nodes = [node("a", "online", false), node("b", state_of_b, false)];
            let mut reply = json!(status(Some("a"), &["?"], &nodes, &[]));
            reply["conditions"] = json!([{ "kind": "owner-unstable", "subject_type": "node",
                "subject": "a", "status": "unknown", "severity": "degraded", "since": "",
                "text": "?", "details": {} }]);
            let steps = steps_for(reply).join("\n");
            assert_eq!(steps.contains("qctl node pause a"), expected, "{steps}");
        }
    }

    #[test]
    fn lost_single_disk_is_inspected_before_a_recovery() {
        let steps = next_steps(&status(None, &["?"], &[node("a", "online", false)], &[]));
        assert!(steps[0].starts_with("qctl disk show /dev/sdb"), "{steps:?}");
        assert!(
            steps[1].ends_with("qctl cluster recover --help"),
            "{steps:?}"
        );
    }

    #[test]
    fn each_problem_has_a_next_step() {
        let well = status(Some("a"), &[], &[node("b", "offline", true)], &[]);
        assert!(next_steps(&well).is_empty());
        let nodes = [node("a", "online", false), node("b", "offline", false)];
        let groups = [
            group("db", "failed", "has failed"),
            group("web", "stopped", "is stopped"),
        ];
        let steps = next_steps(&status(Some("a"), &["?"], &nodes, &groups));
        let expected = [
            "qctl cluster start",
            "start b",
            "qctl cluster invite --replaces b",
            "qctl cluster join --name b",
            "only if b gets no replacement",
            "qctl why db",
        ];
        for (step, begin) in steps.iter().zip(expected) {
            assert!(step.starts_with(begin), "{step}");
        }
        assert_eq!(steps.len(), expected.len());
        let mut web = group("web", "online", "is online on a, but cache has failed: x");
        web["resources"] = json!({ "cache": { "kind": "command", "state": "failed", "why": "x", "parameters": {} } });
        let steps = next_steps(&status(Some("a"), &["?"], &[], &[web]));
        assert!(
            steps[0].ends_with("qctl resource clear web.cache"),
            "{steps:?}"
        );
        let bound = [group("db", "online", "is online on a")];
        let reply = json!(status(Some("a"), &["?"], &[], &bound));
        let steps = steps_with(reply, "no-failover-target", "db", &json!({}));
        assert!(steps.starts_with("qctl why db "), "{steps}");
        let left = status(None, &["?"], &[node("a", "online", true)], &groups);
        let steps = next_steps(&left);
        assert_eq!(steps, ["qctl cluster start   (rejoins the cluster)"]);
    }
}
