//! `qctl cluster check`: every member checks itself, and the node that received the request
//! compares the results.
//!
//! If a node does not reply in time, the check reports that as a finding. The check repeats
//! unanswered queries, because a node that has just joined or just lost a network becomes reachable
//! within the timeout.

mod conditions;
mod exclusion;
mod findings;
mod rehearsal;
mod requests;
mod self_check;
mod takeover;
mod unfenced;
mod warnings;

pub(crate) use quorum_api::documents::{Check, Finding};
pub(crate) use self_check::Look;

use crate::base::client::Ask;
use crate::base::peer_query::{Outcome, PeerQueries, Purpose, Query};
use crate::base::schedule::{Part, Scheduled, Topics, Wait};
use crate::base::{Context, EventSender, clock};
use crate::disks::Disks;
use crate::history::latency::WorstLatencies;
use crate::http::HttpsServer;
use crate::membership::links::Links;
use crate::membership::versions::Reports;
use crate::probes::certificate::HttpsFault;
use crate::probes::state_directory;
use crate::status::alerts::Alerts;
use crate::status::builder::Sources;
use findings::{CheckReply, Comparison};
use quorum_arbiter::host::now;
use quorum_core::Instant;
use quorum_core::ids::NodeNumber;
use quorum_core::node::Message;
use requests::Requests;
use self_check::Task;
use std::collections::BTreeMap;
use std::time::Duration;

/// Timeout for the nodes' replies. An unresponsive disk delays its node's reply by two seconds.
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);

/// Interval at which unanswered queries are repeated.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// How long to wait for heartbeats from an address before reporting it as unreachable.
const UNREACHABLE_AFTER: Duration = Duration::from_secs(2);

/// The state of this node's own self-check.
#[derive(Debug)]
pub(crate) struct SelfCheck {
    inbox: EventSender<Look>,
    requests: Requests<Look>,
    /// The result of this node's self-check. The node sends it once every peer address is
    /// reachable, or at `report_at`.
    own_result: Option<Look>,
    report_at: Instant,
}

impl SelfCheck {
    pub(crate) fn new(inbox: EventSender<Look>) -> Self {
        Self {
            inbox,
            requests: Requests::default(),
            own_result: None,
            report_at: Instant::ZERO,
        }
    }

    /// Starts a self-check at a node's request. One run serves all requests that arrive meanwhile.
    pub(crate) fn start_self_check(
        &mut self,
        cx: &Context,
        alerts: &Alerts,
        disks: &Disks,
        from: NodeNumber,
        ticket: u64,
    ) {
        if !self.requests.add((from, ticket)) {
            return;
        }
        self.report_at = now() + UNREACHABLE_AFTER;
        let views = cx.node.views();
        let set = views.cluster.disks.iter().flat_map(|set| set.all());
        let task = Task {
            seat: cx.seat.clone(),
            profile: crate::membership::profile::running_name(&cx.node),
            replica: cx.node.replica().database().clone(),
            disks: (set.cloned().collect(), disks.finder(cx)),
        };
        let to = self.inbox.clone();
        let alerts = alerts.problem_finder();
        let state = cx.places.state.clone();
        let must_refuse = exclusion::disks_to_probe(cx);
        let rehearsals = rehearsal::start(cx, disks);
        let look = move || {
            let treatments = exclusion::start(must_refuse, &task.disks.1);
            let mut look = task.run();
            (look.exclusion, look.rehearsals) = (treatments(), rehearsals());
            look.state_fault = state_directory::fault(&state);
            (look.alerts, look.networks) = (alerts(), warnings::own_networks());
            // If the service has exited, the result is not needed.
            let _ended = to.send(look);
        };
        let thread = std::thread::Builder::new().name("look".into()).spawn(look);
        if thread.is_err() {
            // This node will not reply. The cluster check reports the missing reply as a finding.
            self.requests.abandon();
        }
    }

    /// Stores the result of this node's self-check.
    pub(crate) fn on_self_check_done(
        &mut self,
        mut look: Look,
        latencies: WorstLatencies,
        https: &HttpsServer,
    ) {
        look.latencies = Some(latencies);
        look.certificate = https.certificate();
        look.https_failure = https.failure().map(HttpsFault::into_text);
        self.own_result = Some(look);
    }
}

impl Part for SelfCheck {
    type Uses<'a> = (&'a Links, &'a mut Scheduled<PeerQueries>);

    /// Sends this node's result to all requesters.
    fn handle(&mut self, cx: &mut Context, (links, queries): Self::Uses<'_>, wait: &mut Wait<'_>) {
        if let Some(mut look) = self.own_result.take() {
            let views = cx.node.views();
            look.silent = self_check::unreachable_addresses(views, &cx.members(), &links.reachable);
            if look.silent.is_empty() || wait.has_passed(self.report_at) {
                self.requests.finish(look);
            } else {
                self.own_result = Some(look);
                wait.on(Topics::INPUT);
            }
        }
        let (requests, look) = self.requests.take_due();
        for (node, ticket) in requests {
            look.clock_ms = clock().clock.wall_ms;
            let look = serde_json::to_vec(look).unwrap_or_default();
            queries.send_reply(cx, node, Message::Looked { ticket, look });
        }
    }
}

/// Starts a check of all nodes, or with `of=members` only of the current members, which reply
/// promptly.
pub(crate) fn start_cluster_check(cx: &mut Context, queries: &mut PeerQueries, ask: Ask) {
    let members = cx.members();
    let members_only = ask.query.get("of").is_some_and(|of| of == "members");
    let views = cx.node.views();
    let nodes = views.nodes.values();
    // Skip nodes that are leaving, because their absence is intended.
    let nodes = nodes.filter(|node| !(node.leaving || node.evicted));
    let nodes = nodes.map(|node| node.number);
    let nodes = nodes.filter(|node| !members_only || members.contains(node));
    let query = Query {
        purpose: Purpose::ClusterCheck,
        nodes: nodes.chain([cx.me]).collect(),
        timeout: REPLY_TIMEOUT,
        repeat_every: Some(RETRY_INTERVAL),
    };
    queries.start(cx, ask, query, |ticket| Message::Look { ticket });
}

/// Replies with the comparison of the nodes' results. Fields from later versions are ignored.
pub(crate) fn finish_cluster_check(
    sources: Sources<'_>,
    versions: &Reports,
    ask: Ask,
    outcome: Outcome,
) {
    let outcome = outcome.decode(|reply| {
        let Message::Looked { look, .. } = reply.message else {
            return None;
        };
        Some((serde_json::from_slice(&look).ok()?, reply.received_ms))
    });
    ask.reply
        .answer_in_background(compare_self_checks(sources, versions, outcome.answers));
}

/// Returns the comparison as a job for another thread, because comparing has to read every group.
fn compare_self_checks(
    sources: Sources<'_>,
    versions: &Reports,
    results: BTreeMap<NodeNumber, (Look, u64)>,
) -> impl FnOnce() -> Check + Send + 'static {
    let Sources { cx, hosting, .. } = sources;
    let times = cx.times;
    let answers = results.into_iter().map(|(node, (look, clock_ms))| {
        let answer = CheckReply {
            self_check: look,
            clock_ms,
        };
        (cx.name_of(node), answer)
    });
    let answers = answers.collect();
    let members = cx.members().into_iter().chain([cx.me]);
    let online = members.map(|one| cx.name_of(one)).collect();
    let (views, versions) = (cx.node.views().clone(), versions.document(cx, hosting));
    let (cluster, seen_by) = (cx.seat.name.clone(), cx.name_of(cx.me));
    let (has_owner, excluded) = (cx.facts().has_owner, cx.excluded_nodes());
    let is_profile_changing = quorum_core::verdict::open_profile_change(&cx.node, now()).is_some();
    let assess = sources.assessment(clock());
    move || {
        let compared = Comparison {
            views: &views,
            times: &times,
            replies: answers,
            online,
            excluded,
            has_owner,
            is_profile_changing,
            versions,
            programs: self_check::groups_by_program(&views),
        };
        let mut findings = compared.findings();
        compared.add_conditions(&mut findings, &assess(&mut drop).conditions);
        Check {
            cluster,
            seen_by,
            good: findings.iter().all(|finding| finding.good),
            findings,
        }
    }
}
