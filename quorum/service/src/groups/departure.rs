//! Gives the host's systemd services back once this node is out of its cluster and its groups have
//! stopped. The service keeps running then, and takes them again if the node returns.

use super::adoption::Adoption;
use crate::base::schedule::{Part, Topics, Wait};
use crate::base::{Context, clock};
use quorum_core::node::has_applied_eviction;

#[derive(Default)]
pub(crate) struct Departure {
    has_ended_groups: bool,
}

impl Part for Departure {
    type Uses<'a> = Option<&'a mut Adoption>;

    fn handle(&mut self, cx: &mut Context, adoption: Self::Uses<'_>, wait: &mut Wait<'_>) {
        cx.has_left_alone &= cx.is_seeking();
        let is_out = cx.is_out();
        // An evicted node gets no lease again, so its groups would stay frozen for ever.
        let is_final = has_applied_eviction(&cx.node) && cx.is_seeking() || cx.has_left_alone;
        self.has_ended_groups &= is_final;
        if is_final && cx.runs_groups() && !std::mem::replace(&mut self.has_ended_groups, true) {
            cx.node.end_groups(clock());
            cx.changed |= Topics::INPUT;
        }
        if let Some(adoption) = adoption {
            adoption.set_released(is_out && !cx.runs_groups());
        }
        wait.on(Topics::CLUSTER | Topics::REPORTS.only_if(is_out));
    }
}
