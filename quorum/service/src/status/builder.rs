//! Takes from each part what a status needs, so that another thread can build it.

use super::listing;
use super::view::{self, Assessment, GroupSink, Inputs, SharedOnsets};
use crate::base::conditions::machine_of;
use crate::base::{Context, node_faults};
use crate::disks::Disks;
use crate::disks::hosting::Hosting;
use crate::groups::copies::Replication;
use crate::history::Recorder;
use crate::membership::versions;
use quorum_api::documents::{Condition, Status};
use quorum_arbiter::process::threads::lock;
use quorum_core::node::{Node, Now};
use quorum_core::verdict::{self, Evidence};
use quorum_core::views::DiskSet;
use quorum_net::hosted::DiskName;

/// The parts of the service that an assessment reads.
#[derive(Clone, Copy)]
pub(crate) struct Sources<'a> {
    pub(crate) cx: &'a Context,
    pub(crate) copies: &'a Replication,
    pub(crate) disks: &'a Disks,
    pub(crate) hosting: &'a Hosting,
    pub(crate) history: &'a Recorder,
    pub(crate) onsets: &'a SharedOnsets,
}

impl Sources<'_> {
    /// Returns a closure that assesses the cluster.
    pub(crate) fn assessment(
        self,
        now: Now,
    ) -> impl FnOnce(GroupSink<'_>) -> Assessment + Send + use<> {
        let (cx, inputs) = (self.cx, self.inputs());
        let (node, seat) = (cx.node.take_snapshot(), cx.seat.clone());
        move |on_group| view::assess(&node, &seat, now, &inputs, on_group)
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

    /// Returns a closure that lists the [`verdict::common_problems`].
    pub(crate) fn common_problems(
        self,
    ) -> impl FnOnce(&Node, Now) -> Vec<Condition> + Send + use<> {
        let (disk, inputs) = (self.cx.seat.disk.clone(), self.inputs());
        move |node, now| {
            let (mut found, situation) = verdict::common_problems(node, now, &inputs.evidence);
            lock(&inputs.onsets).date_part(&mut found, now);
            listing::documents(&found, &situation, &disk)
        }
    }

    fn inputs(self) -> Inputs {
        Inputs {
            evidence: self.evidence(),
            proof: self.disks.custody.proof(),
            onsets: self.onsets.clone(),
        }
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
        let disks = cx.node.views().cluster.disks.iter().flat_map(DiskSet::all);
        let hosted = disks
            .filter_map(|one| Some((one.wwid.clone(), machine_of(&DiskName::parse(&one.name)?))));
        Evidence {
            cluster: cx.seat.name.clone(),
            conditions,
            disk_hosts: hosted.collect(),
            votes: self.hosting.votes(cx),
            outages: self.history.ongoing_outages(cx),
            unreported: node_faults::unreported_peers(cx)
                .map(|peer| cx.name_of(peer))
                .collect(),
        }
    }
}
