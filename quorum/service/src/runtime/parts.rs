//! The list of the parts, each with the other parts that it uses.
//!
//! The order affects only latency. Work that one part gives to an earlier one is done in the next
//! turn, which then follows without a sleep.

use super::Service;
use crate::base::clock;
use crate::probes::gaps::GapSources;
use crate::requests::changed_checks;
use crate::status::alarms::AlarmSources;
use quorum_core::Instant;

impl Service {
    /// Runs the parts that have work at the time `at`. Returns whether there were any.
    pub(super) fn run_parts(&mut self, at: Instant) -> bool {
        if self
            .timers
            .next_due(std::mem::take(&mut self.cx.changed))
            .is_none_or(|due| at < due)
        {
            return false;
        }
        self.run_request_parts(at);
        self.run_group_parts(at);
        self.run_cluster_parts(at);
        self.run_probes(at);
        self.continue_requests();
        true
    }

    fn run_request_parts(&mut self, at: Instant) {
        let (timers, cx) = (&mut self.timers, &mut self.cx);
        timers.run(
            at,
            cx,
            &mut self.pending,
            (&self.invitations, &self.hosting),
        );
        timers.run(at, cx, &mut self.proposals, ());
        timers.run(at, cx, &mut self.watches, ());
        timers.run(
            at,
            cx,
            &mut self.self_check,
            (&self.links, &mut self.queries),
        );
        timers.run(at, cx, &mut self.destroy, (&self.disks, &mut self.queries));
        timers.run(at, cx, &mut self.queries, ());
    }

    fn run_group_parts(&mut self, at: Instant) {
        let (timers, cx, resources) = (&mut self.timers, &mut self.cx, &mut self.resources);
        timers.run(at, cx, &mut resources.rights, ());
        timers.run(at, cx, &mut resources.data_disks, ());
        timers.run(at, cx, &mut resources.storage, ());
        timers.run(at, cx, &mut resources.follower, ());
        timers.run(at, cx, &mut resources.strays, resources.adoption.as_ref());
        timers.run(
            at,
            cx,
            &mut resources.departure,
            resources.adoption.as_mut(),
        );
        timers.run(at, cx, &mut self.secrets, ());
        timers.run(at, cx, &mut self.copies, ());
        timers.run(at, cx, &mut self.guests, ());
        timers.run(at, cx, &mut self.history, &self.hosting);
    }

    fn run_cluster_parts(&mut self, at: Instant) {
        let (timers, cx) = (&mut self.timers, &mut self.cx);
        let for_links = (self.gaps.findings(), &self.invitations, &mut self.disks);
        timers.run(at, cx, &mut self.links, for_links);
        timers.run(at, cx, &mut self.versions, ());
        timers.run(at, cx, &mut self.seat_sync, &|| !self.pending.is_empty());
        timers.run(at, cx, &mut self.profile, ());
        timers.run(at, cx, &mut self.stored, ());
        timers.run(at, cx, &mut self.log_key, ());
        timers.run(at, cx, &mut self.token_deadline, (&self.links, &self.https));
        timers.run(at, cx, &mut self.disks, ());
        timers.run(at, cx, &mut self.hosting, self.links.named_addresses());
        timers.run(at, cx, &mut self.watchdog, &self.hosting);
        timers.run(at, cx, &mut self.fence_agents, ());
        timers.run(at, cx, &mut self.roll_worker, ());
    }

    fn run_probes(&mut self, at: Instant) {
        let (timers, cx) = (&mut self.timers, &mut self.cx);
        timers.run(at, cx, &mut self.overdue, ());
        timers.run(at, cx, &mut self.disk_health, &self.disks);
        timers.run(at, cx, &mut self.link_health, (&self.links, &self.hosting));
        timers.run(at, cx, &mut self.packet_sizes, &self.links);
        timers.run(at, cx, &mut self.old_writes, &self.disks);
        timers.run(at, cx, &mut self.initiators, &self.disks);
        timers.run(at, cx, &mut self.host_rules, ());
        timers.run(at, cx, &mut self.open_files, ());
        timers.run(at, cx, &mut self.type_probes, ());
        timers.run(at, cx, &mut self.fault_publisher, ());
        let for_gaps = GapSources {
            disks: &self.disks,
            disk_health: &self.disk_health,
            hosting: &self.hosting,
            fence_agents: &self.fence_agents,
            strays: &self.resources.strays,
            overdue: &self.overdue,
            https_fault: &|| self.https.fault(clock().clock.wall_ms),
        };
        timers.run(at, cx, &mut self.gaps, (for_gaps, &mut self.links));
        let for_alarms = AlarmSources {
            alerts: &self.alerts,
            copies: &self.copies,
            disks: &self.disks,
            hosting: &self.hosting,
            history: &self.history,
            onsets: &self.onsets,
        };
        timers.run(at, cx, &mut self.alarms, for_alarms);
    }

    /// Passes on the requests that a part has released. Their next step may need any other part.
    fn continue_requests(&mut self) {
        for ask in std::mem::take(&mut self.pending.without_waking().ready_reads) {
            self.dispatch(ask);
        }
        for reply in std::mem::take(&mut self.pending.without_waking().deferred) {
            changed_checks::start(&mut self.cx, &mut self.queries, reply);
        }
        for (ask, since) in std::mem::take(&mut self.copies.without_waking().resumed) {
            // A client that has given up may already have requested the opposite.
            if ask.reply.is_wanted() {
                self.handle_change(ask, since);
            }
        }
        for (ask, purpose, outcome) in self.queries.without_waking().take_finished() {
            self.finish_query(ask, purpose, outcome);
        }
        self.answer_own_queries();
    }
}
