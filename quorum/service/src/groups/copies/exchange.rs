//! Exchanges the reports about copies with the other nodes.

use super::Replication;
use super::report::{Report, Reports};
use crate::base::Context;
use crate::base::schedule::Wait;
use quorum_arbiter::host::now;
use quorum_core::Instant;
use quorum_core::ids::{Incarnation, NodeNumber};
use std::time::Duration;

/// Interval at which a node resends the reports about its copies, in case a connection lost a
/// report.
const REPORT_EVERY: Duration = Duration::from_secs(2);
/// The initial delay between report requests to a member that has never reported. The delay
/// quadruples each time, because version 0.1.1 never replies and logs every request as an error.
const FIRST_REQUEST_PAUSE: Duration = Duration::from_millis(500);

/// The state of the sender's copies.
#[derive(serde::Serialize, serde::Deserialize)]
#[serde(tag = "question", rename = "copies")]
pub(crate) struct Notification {
    reports: Reports,
    wants_yours: bool,
}

impl Replication {
    /// Repeats the reports and the request for those of `node`, which were dropped while there was
    /// no connection.
    pub(crate) fn on_reconnected(&mut self, node: NodeNumber) {
        self.report_requests.remove(&node);
        self.informed.remove(&node);
        self.reported_at = Instant::ZERO;
    }

    /// Returns a node's report, unless its service has restarted since it was sent.
    pub(super) fn current_report(
        &self,
        cx: &Context,
        node: NodeNumber,
        group: &str,
    ) -> Option<&Report> {
        self.report(node, group)
            .filter(|_| self.has_current_reports(cx, node))
    }

    fn has_current_reports(&self, cx: &Context, node: NodeNumber) -> bool {
        node == cx.me || self.senders.get(&node) == Some(&incarnation(cx, node))
    }

    pub(super) fn exchange_reports(&mut self, cx: &mut Context, at: Instant, wait: &mut Wait<'_>) {
        if !self.workers.is_empty() {
            if at >= self.reported_at + REPORT_EVERY {
                self.repeat_reports(cx);
            }
            wait.until([self.reported_at + REPORT_EVERY]);
        }
        self.request_missing_reports(cx, at);
        wait.until(self.report_requests.values().map(|(_, due_at, _)| *due_at));
    }

    /// Requests reports from the members that have sent none since they started.
    fn request_missing_reports(&mut self, cx: &mut Context, at: Instant) {
        let members = cx.node.others().filter(|other| other.member);
        let unknown = Vec::from_iter(members.filter(|one| !self.has_current_reports(cx, one.node)));
        let report_requests = &mut self.report_requests;
        let mut due = Vec::new();
        for other in unknown {
            let first = (other.incarnation, at, FIRST_REQUEST_PAUSE);
            let known = report_requests
                .get(&other.node)
                .filter(|one| one.0 == other.incarnation);
            let (incarnation, due_at, pause) = known.copied().unwrap_or(first);
            if at >= due_at {
                report_requests.insert(
                    other.node,
                    (incarnation, at + pause, pause.saturating_mul(4)),
                );
                due.push(other.node);
            }
        }
        for node in due {
            self.send_reports_to(cx, node);
        }
    }

    pub(super) fn send_reports(&mut self, cx: &mut Context) {
        self.informed.clear();
        self.repeat_reports(cx);
    }

    /// Sends the reports to the nodes that share a group with this one, and to the members that may
    /// have missed them.
    fn repeat_reports(&mut self, cx: &mut Context) {
        self.reported_at = now();
        for partner in self.workers.values().flat_map(|one| &one.input.site.peers) {
            self.informed.remove(&NodeNumber(partner.number));
        }
        let members = cx.members();
        for node in members.difference(&self.informed) {
            self.send_reports_to(cx, *node);
        }
        self.informed = members;
    }

    fn send_reports_to(&self, cx: &mut Context, node: NodeNumber) {
        let own = self.reports.get(&cx.me);
        let reports = Notification {
            reports: own.cloned().unwrap_or_default(),
            wants_yours: !self.has_current_reports(cx, node),
        };
        cx.notify(&[node], &reports);
    }

    /// Handles another node's reports about its copies.
    pub(crate) fn on_copy_reports(
        &mut self,
        cx: &mut Context,
        node: NodeNumber,
        notification: Notification,
    ) {
        self.senders.insert(node, incarnation(cx, node));
        self.reports.insert(node, notification.reports);
        if notification.wants_yours {
            self.send_reports_to(cx, node);
        }
    }
}

fn incarnation(cx: &Context, node: NodeNumber) -> Option<Incarnation> {
    cx.node.peer(node)?.incarnation
}
