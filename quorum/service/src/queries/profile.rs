//! Plans and begins a change of the timing profile. It needs no owner, but a reply from every node.
//!
//! These checks only keep a change from stalling or disturbing a group. The core's rules make it
//! safe whatever happens afterwards.

use crate::base::client::Ask;
use crate::base::conditions::Awaited;
use crate::base::peer_query::{Outcome, PeerQueries, Purpose};
use crate::base::question::{Question, named_replies};
use crate::base::{Context, clock};
use crate::disks::Disks;
use crate::history::latency::{WorstLatencies, excesses};
use crate::membership::profile::changing;
use crate::membership::versions::upgrade_blocker;
use quorum_api::admin::Problem;
use quorum_api::documents::Versions;
use quorum_api::extensible::Fields;
use quorum_api::requests::{ProfileChange, SetProfile};
use quorum_arbiter::host::now;
use quorum_arbiter::internal::exit::Exit;
use quorum_core::change::{Verb, code};
use quorum_core::level::Level;
use quorum_core::node::internal::{ProfileChanges, Reporting, profile_expiry_wait};
use quorum_core::resource::GroupStage;
use quorum_core::times::internal::Profile;
use serde::{Deserialize, Serialize};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(5);
/// The time allowed for the agreement and the restart of the services.
const RESTART_ALLOWANCE: Duration = Duration::from_secs(3);

/// A node's reply to [`Question::Profile`].
#[derive(Serialize, Deserialize)]
pub(crate) struct Readiness {
    /// Why the node cannot take part, and what to do about it.
    obstacle: Option<(String, String)>,
    latencies: WorstLatencies,
}

impl Readiness {
    pub(crate) fn of(cx: &Context, disks: &Disks, latencies: WorstLatencies) -> Self {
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
        }
    }
}

/// Returns the refusal of a change that no owner would accept before the profile has changed.
pub(crate) fn refusal(cx: &Context, verb: &Verb) -> Option<Problem> {
    let change = changing(&cx.node, now()).filter(|one| one.stage != Awaited::OwnLeases)?;
    let what = format!(
        "the cluster accepts no other change while its profile changes to {}",
        change.to
    );
    let next = "qctl status   (shows the progress); then repeat the command";
    let is_eviction = matches!(verb, Verb::EvictNode { .. });
    (!is_eviction).then(|| Problem::new(Exit::NotReady.code(), what, next))
}

/// Handles a request. One for the profile that the cluster has or is changing to only reports.
pub(crate) fn start(
    cx: &mut Context,
    queries: &mut PeerQueries,
    versions: &Versions,
    ask: Ask,
    request: SetProfile,
) {
    let Some(to) = Profile::from_name(&request.profile) else {
        let names = Profile::ALL.map(Profile::name).join(", ");
        let what = format!(
            "there is no profile {:?}; the profiles are {names}",
            request.profile
        );
        return ask
            .reply
            .fail(Problem::new(code::USAGE, what, "qctl cluster set --help"));
    };
    let progress = cx.node.profile_progress(now());
    if progress.map(|one| one.to).or(cx.node.running_profile()) == Some(to) {
        return ask.reply.answer(document(cx, to, false, Vec::new()));
    }
    if let Some(problem) = obstacle(cx, versions) {
        return ask.reply.fail(problem);
    }
    let nodes = cx.facts().nodes.into_values().collect();
    let purpose = Purpose::Profile(to, request);
    queries.query_peers(cx, ask, purpose, &nodes, &Question::Profile, TIMEOUT);
}

fn obstacle(cx: &Context, versions: &Versions) -> Option<Problem> {
    let refused = |what, next| Some(Problem::new(code::REFUSED, what, next));
    let (views, cluster) = (cx.node.views(), &cx.node.views().cluster);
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
    if cluster.has_level(Level::SIX) {
        return None;
    }
    if let Some(what) = views.premature_launch_parameters().pop() {
        return refused(what, "qctl status".to_owned());
    }
    upgrade_blocker(versions)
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
        return ask
            .reply
            .fail(Problem::new(code::REFUSED, risks.join("; "), next));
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
        let next = format!("start {node}; if it is gone: qctl node evict {node}");
        Problem::new(code::REFUSED, what, next)
    };
    let replies = named_replies(cx, outcome);
    if let Some(node) = replies.unresponsive.first() {
        return Err(unreachable(node));
    }
    let (views, mut latencies) = (cx.node.views(), Vec::new());
    for (node, reply) in &replies.by_node {
        let reply: Readiness = serde_json::from_slice(reply).map_err(|_| unreachable(node))?;
        if let Some((why, next)) = reply.obstacle {
            return Err(Problem::new(code::REFUSED, format!("{node} {why}"), next));
        }
        latencies.push((node, reply.latencies));
    }
    let (times, mut risks) = (to.cluster_times(cx.times.mode), Vec::new());
    let measured = excesses(&cx.times, &times, &latencies);
    if times.lease < cx.times.lease && !measured.is_empty() {
        let (name, measured) = (to.name(), measured.join(", "));
        risks.push(format!(
            "the worst measured latencies do not fit {name}: {measured}"
        ));
    }
    if views.open_roll().is_some() {
        risks.push("the roll stalls until the change has ended".to_owned());
    }
    let migrating = views.groups.values().filter(|one| one.migration.is_some());
    risks.extend(migrating.map(|one| format!("the migration of {} stalls", one.name)));
    if !views.cluster.has_level(Level::SIX) {
        let level = Level::SIX;
        risks.push(format!(
            "the protocol level rises to {level}, which cannot be undone"
        ));
    }
    Ok(risks)
}

fn document(cx: &Context, to: Profile, changed: bool, risks: Vec<String>) -> ProfileChange {
    let times = to.cluster_times(cx.times.mode);
    let pause = RESTART_ALLOWANCE + times.discovery + times.turn() + profile_expiry_wait(&times);
    let progress = changing(&cx.node, now()).filter(|one| one.to == to.name());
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
