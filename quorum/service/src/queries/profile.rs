//! Plans and begins a change of the timing profile. It needs no owner, but a reply from every node.
//!
//! These checks only keep a change from stalling or disturbing a group. The core's rules make it
//! safe whatever happens afterwards.

use crate::base::client::Ask;
use crate::base::peer_query::{Outcome, PeerQueries, Purpose};
use crate::base::question::{Question, named_replies};
use crate::base::{Context, clock};
use crate::disks::Disks;
use crate::history::latency::{WorstLatencies, excesses};
use crate::probes::disk_health::DiskSpeed;
use quorum_api::admin::Problem;
use quorum_api::documents::Changed;
use quorum_api::extensible::Fields;
use quorum_api::requests::{ProfileChange, SetProfile};
use quorum_arbiter::disk::disk_fit::{Fit, describe, fastest_profile};
use quorum_arbiter::host::now;
use quorum_arbiter::text::exit::Exit;
use quorum_core::change::{Verb, code};
use quorum_core::node::{ProfileChanges, profile_expiry_wait};
use quorum_core::resource::GroupStage;
use quorum_core::times::{Profile, Times};
use quorum_core::verdict::{open_profile_change, profile_change};
use quorum_core::{Step, advice};
use serde::{Deserialize, Serialize};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(5);
/// The time allowed for the agreement and the restart of the services.
const RESTART_ALLOWANCE: Duration = Duration::from_secs(3);
/// The consequence of times that the disk or the nodes cannot keep.
const FREEZE_RISK: &str = "if the new times have no owner within 30 s, every group freezes, and \
                           continues only about a minute after there is one";

/// A node's reply to [`Question::Profile`].
#[derive(Serialize, Deserialize)]
pub(crate) struct Readiness {
    /// Why the node cannot take part, and what to do about it.
    obstacle: Option<(String, String)>,
    latencies: WorstLatencies,
    speed: DiskSpeed,
}

impl Readiness {
    pub(crate) fn of(
        cx: &Context,
        disks: &Disks,
        latencies: WorstLatencies,
        speed: DiskSpeed,
    ) -> Self {
        let (views, own) = (cx.node.views(), cx.node.reports().get(&cx.me));
        let running = own.iter().flat_map(|own| own.groups.iter());
        let mut running = running.filter(|(_, report)| report.stage == GroupStage::Online);
        let on_quorum_disk = |name| {
            views
                .groups
                .get(name)
                .is_some_and(|it| it.is_on_quorum_disk())
        };
        let obstacle = if cx.seat.without_disk || disks.custody.has_given_up_disks() {
            let why = "does not use its quorum disk";
            Some((why.to_owned(), "qctl status   (on that node)".to_owned()))
        } else {
            running
                .find(|(name, _)| on_quorum_disk(*name))
                .map(|(name, _)| {
                    let why =
                        format!("runs {name}, which would lose the quorum disk in the restart");
                    (
                        why,
                        format!("qctl group stop {name}, and start it after the change"),
                    )
                })
        };
        Self {
            obstacle,
            latencies,
            speed,
        }
    }
}

/// Returns the refusal of a change that no owner would accept before the profile has changed.
pub(crate) fn refusal(cx: &Context, verb: &Verb) -> Option<Problem> {
    let change = open_profile_change(&cx.node, now())?;
    let what = format!(
        "the cluster accepts no other change while its profile changes to {}",
        change.to
    );
    let mut next = "qctl status   (shows how the change ends); then repeat the command".to_owned();
    if matches!(
        verb,
        Verb::StopCluster | Verb::StopGroup { .. } | Verb::StopWithDependents { .. }
    ) {
        next += "\nto stop all groups of a node until the change has ended, run there: qctl node \
                 leave --shutdown";
    }
    let is_eviction = matches!(verb, Verb::EvictNode { .. });
    (!is_eviction).then(|| Problem::new(Exit::NotReady.code(), what, next))
}

/// Returns the reply to a start of a cluster that is not stopped, if a change keeps the owner from
/// giving it. `qctl cluster start` sends that request after it has started a node's service.
pub(crate) fn needless_start(cx: &Context, verb: &Verb) -> Option<Changed> {
    let is_needless = matches!(verb, Verb::StartCluster) && !cx.node.views().cluster.stopped;
    let change = open_profile_change(&cx.node, now()).filter(|_| is_needless)?;
    Some(Changed {
        changed: false,
        position: cx.node.replica().position().to_string(),
        everywhere: true,
        result: None,
        remarks: vec![format!(
            "no group starts until the profile has changed to {}   (qctl status)",
            change.to
        )],
    })
}

/// Handles a request. One for the profile that the cluster has or is changing to only reports.
pub(crate) fn start(cx: &mut Context, queries: &mut PeerQueries, ask: Ask, request: SetProfile) {
    let Some(to) = Profile::from_name(&request.profile) else {
        let names = Profile::ALL.map(Profile::name).join(", ");
        let what = format!(
            "there is no profile {:?}; the profiles are {names}",
            request.profile
        );
        return ask
            .reply
            .fail(Problem::new(code::USAGE, what, Step::set_cluster_help()));
    };
    let progress = cx.node.profile_progress(now());
    if progress.map(|one| one.to).or(cx.node.running_profile()) == Some(to) {
        return ask.reply.answer(document(cx, to, false, Vec::new()));
    }
    if let Some(problem) = obstacle(cx) {
        return ask.reply.fail(problem);
    }
    let nodes = cx.facts().nodes.into_values().collect();
    let purpose = Purpose::Profile(to, request);
    queries.query_peers(cx, ask, purpose, &nodes, &Question::Profile, TIMEOUT);
}

fn obstacle(cx: &Context) -> Option<Problem> {
    let refused = |what, next| Some(Problem::new(code::REFUSED, what, next));
    let cluster = &cx.node.views().cluster;
    if cx.node.name_of(cx.me).is_none() {
        let what = "this node has no copy of the database yet".to_owned();
        return refused(what, "run the command on another node".to_owned());
    }
    let is_moving = cluster
        .disks
        .as_ref()
        .is_some_and(|set| set.target_voters() != set.present);
    if is_moving || cluster.next_disk.is_some() {
        let what = "the cluster is changing its quorum disks".to_owned();
        return refused(what, "qctl cluster disk   (shows that change)".to_owned());
    }
    None
}

/// Continues a request with the nodes' replies.
pub(crate) fn finish(
    cx: &mut Context,
    ask: Ask,
    to: Profile,
    request: &SetProfile,
    outcome: Outcome,
) {
    let risks = match risks(cx, to, outcome) {
        Ok(risks) => risks,
        Err(problem) => return ask.reply.fail(problem),
    };
    if request.dry_run {
        return ask.reply.answer(document(cx, to, true, risks));
    }
    if !risks.is_empty() && !request.yes {
        let next = format!("qctl cluster set profile={} --yes", to.name());
        let problem = Problem::new(code::REFUSED, risks.join("; "), next);
        return ask.reply.fail(problem.needing_consent());
    }
    // A client that has given up may believe that nothing has changed.
    if ask.reply.is_wanted() {
        cx.node.change_profile(clock(), to);
        ask.reply.answer(document(cx, to, true, risks));
    }
}

/// Returns what the operator must accept, or why the change cannot begin.
fn risks(cx: &Context, to: Profile, outcome: Outcome) -> Result<Vec<String>, Problem> {
    let unreachable = |node: &str| {
        let what = format!("{node} does not reply, and every node must agree to another profile");
        let next = advice!("start {node}; if it is gone: {}", Step::evict_node(node));
        Problem::new(code::REFUSED, what, next)
    };
    let replies = named_replies(cx, outcome);
    if let Some(node) = replies.unresponsive.first() {
        return Err(unreachable(node));
    }
    let (views, mut latencies, mut speeds) = (cx.node.views(), Vec::new(), Vec::new());
    for (node, reply) in &replies.by_node {
        let reply: Readiness = serde_json::from_slice(reply).map_err(|_| unreachable(node))?;
        if let Some((why, next)) = reply.obstacle {
            return Err(Problem::new(code::REFUSED, format!("{node} {why}"), next));
        }
        latencies.push((node, reply.latencies));
        speeds.push((reply.speed, node));
    }
    let (times, mut risks) = (to.cluster_times(cx.times.mode), Vec::new());
    let measured = excesses(&cx.times, &times, &latencies);
    if times.lease < cx.times.lease && !measured.is_empty() {
        let (name, measured) = (to.name(), measured.join(", "));
        risks.push(format!(
            "the worst measured latencies do not fit {name}: {measured}"
        ));
    }
    let slowest = speeds.into_iter().max();
    risks.extend(slowest.and_then(|(speed, node)| disk_risk(&times.arbitration, node, speed)));
    if !risks.is_empty() {
        risks.push(FREEZE_RISK.to_owned());
    }
    if views.open_roll().is_some() {
        risks.push("the roll stalls until the change has ended".to_owned());
    }
    let migrating = views.groups.values().filter(|one| one.migration.is_some());
    risks.extend(migrating.map(|one| format!("the migration of {} stalls", one.name)));
    Ok(risks)
}

/// Returns why the quorum disk may get no owner under `times`.
fn disk_risk(times: &Times, node: &str, speed: DiskSpeed) -> Option<String> {
    match speed {
        DiskSpeed::Unsuspected => None,
        DiskSpeed::NoResponse => Some(format!(
            "the quorum disk has not responded to a measurement on {node} yet, so it may be too \
             slow for every profile"
        )),
        DiskSpeed::RoundTrip(took) => (Fit::of(times, took) == Fit::TooSlow).then(|| {
            let fitting = fastest_profile(took).map_or_else(
                || "no profile fits".to_owned(),
                |one| format!("the profile {} fits", one.name()),
            );
            format!(
                "on {node}, the quorum disk {}; {fitting}",
                describe(times, took)
            )
        }),
    }
}

fn document(cx: &Context, to: Profile, changed: bool, risks: Vec<String>) -> ProfileChange {
    let times = to.cluster_times(cx.times.mode);
    let switch = cx.node.profile_switch_delay(now()) + RESTART_ALLOWANCE;
    let pause = switch + times.discovery + times.turn() + profile_expiry_wait(&times);
    let progress = profile_change(&cx.node, now()).filter(|one| one.to == to.name());
    let is_done = !changed && progress.is_none();
    ProfileChange::from(Fields::<ProfileChange> {
        from: cx.node.views().cluster.profile.clone().unwrap_or_default(),
        to: to.name().to_owned(),
        changed,
        no_failover_s: if is_done { 0 } else { pause.as_secs() },
        risks,
        waits_for: progress.map(|one| one.awaited()),
    })
}

#[cfg(test)]
mod tests {
    use super::{DiskSpeed, Duration, Profile, disk_risk};
    use quorum_core::arbitration::Mode;

    #[test]
    fn a_disk_that_is_too_slow_for_the_new_profile_or_does_not_respond_is_a_risk() {
        let risk = |speed| disk_risk(&Profile::Medium.times(Mode::Persistent), "a", speed);
        let taking = |ms| risk(DiskSpeed::RoundTrip(Duration::from_millis(ms)));
        assert_eq!((risk(DiskSpeed::Unsuspected), taking(200)), (None, None));
        assert!(taking(400).unwrap().ends_with("the profile classic fits"));
        assert!(taking(3000).unwrap().ends_with("no profile fits"));
        assert!(risk(DiskSpeed::NoResponse).is_some());
    }
}
