//! Takes from each part what a status needs, so that another thread can build it.

use super::health::Assessment;
use super::onsets::Onsets;
use super::view::{self, Evidence, GroupSink};
use crate::base::conditions::Condition;
use crate::base::{Context, node_faults};
use crate::disks::Disks;
use crate::disks::hosting::Hosting;
use crate::groups::copies::Replication;
use crate::history::Recorder;
use crate::membership::versions;
use quorum_api::documents::Status;
use quorum_core::node::{Node, Now};

/// The parts of the service that an assessment reads.
#[derive(Clone, Copy)]
pub(crate) struct Sources<'a> {
    pub(crate) cx: &'a Context,
    pub(crate) copies: &'a Replication,
    pub(crate) disks: &'a Disks,
    pub(crate) hosting: &'a Hosting,
    pub(crate) history: &'a Recorder,
    pub(crate) onsets: &'a Onsets,
}

impl Sources<'_> {
    /// Returns a closure that assesses the cluster.
    pub(crate) fn assessment(
        self,
        now: Now,
    ) -> impl FnOnce(GroupSink<'_>) -> Assessment + Send + use<> {
        let (cx, evidence) = (self.cx, self.evidence());
        let (node, seat) = (cx.node.take_snapshot(), cx.seat.clone());
        move |on_group| view::assess(&node, &seat, now, &evidence, on_group)
    }

    /// Returns a closure that builds the status with all its groups.
    pub(crate) fn status(self, now: Now) -> impl FnOnce() -> Status + Send + use<> {
        let assess = self.assessment(now);
        move || {
            let mut groups = Vec::new();
            let mut status = assess(&mut |group| groups.push(group.document)).status;
            status.groups = groups;
            status
        }
    }

    /// Returns a closure for [`view::common_problems`].
    pub(crate) fn common_problems(
        self,
    ) -> impl FnOnce(&Node, Now) -> Vec<Condition> + Send + use<> {
        let (seat, evidence) = (self.cx.seat.clone(), self.evidence());
        move |node, now| view::common_problems(node, &seat, now, &evidence)
    }

    fn evidence(self) -> Evidence {
        let cx = self.cx;
        let mut conditions = cx.standing_conditions();
        conditions.extend(self.disks.conditions(cx));
        conditions.extend(versions::conditions(cx));
        conditions.extend(node_faults::conditions(cx));
        conditions.extend(self.hosting.conditions(cx));
        conditions.extend(self.copies.conditions(cx));
        conditions.extend(crate::secrets::conditions(cx));
        Evidence {
            conditions,
            proof: self.disks.custody.proof(),
            votes: self.hosting.votes(cx),
            outages: self.history.ongoing_outages(cx),
            unreported: node_faults::unreported_peers(cx)
                .map(|peer| cx.name_of(peer))
                .collect(),
            onsets: self.onsets.clone(),
        }
    }
}
