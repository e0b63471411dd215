//! Models the keeper, which starts, ends, freezes and thaws a node's command.

use super::tenancies::{Report, Service};
use super::{Step, World};
use quorum_protocol::arbitration::Request;
use quorum_protocol::tenancy::{FreezeInput, FreezeOutput, Input};
use std::time::Duration;

/// How long the keeper takes to freeze or thaw a command.
const FREEZE_TIME: Duration = Duration::from_millis(1);

impl World {
    pub(super) fn start_service(&mut self, index: usize) {
        self.services += 1;
        self.check_new_leader(index);
        self.run_service(index, self.services);
    }

    /// Lets a service run, which the checker accepts only if no other does.
    fn run_service(&mut self, index: usize, id: u64) {
        let node = &mut self.nodes[index];
        let is_frozen = false;
        node.tenant.service = Some(Service { id, is_frozen });
        let (number, until) = (node.number, node.acts_until());
        let fresh = self.has_trusted_clock(index);
        let checker = &mut self.checkers.one_owner;
        let found = checker.on_ownership_reported(self.now, number, until, fresh);
        self.record_one_owner(number, found);
    }

    /// Returns the node and the id of the service that does its work at this moment, if any does.
    pub(crate) fn running_service(&self) -> Option<(u8, u64)> {
        self.nodes.iter().enumerate().find_map(|(index, node)| {
            let service = node.tenant.service.filter(|service| !service.is_frozen)?;
            let runs = node.runs() && !node.tenant.is_leaving() && self.may_write(index);
            runs.then_some((node.number, service.id))
        })
    }

    pub(super) fn fence_command(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        if node.program.freeze_for.is_none() {
            return self.end_command_soon(index);
        }
        if let Some(service) = &mut node.tenant.service {
            service.is_frozen = true;
            self.schedule_keeper_report(index, FREEZE_TIME, Some(FreezeInput::Frozen));
        }
    }

    /// Kills the command, although its host may still have its writes. Outside a SAN world, the
    /// checkers assume instead that it takes the whole stop time.
    pub(super) fn end_command_soon(&mut self, index: usize) {
        if self.is_san {
            let after = self.nodes[index].config.times.stop_time / 2;
            self.schedule_keeper_report(index, after, None);
        }
    }

    pub(super) fn on_command_ended(&mut self, index: usize) {
        if self.nodes[index].tenant.service.take().is_some() {
            self.send_to_tenancy(index, Input::Ended { status: 0 });
        }
    }

    pub(super) fn apply_freeze_output(&mut self, index: usize, output: FreezeOutput) {
        match (output, self.nodes[index].tenant.service) {
            (FreezeOutput::Thaw(_), Some(service)) => {
                self.run_service(index, service.id);
                self.schedule_keeper_report(index, FREEZE_TIME, Some(FreezeInput::Thawed));
            }
            (FreezeOutput::Thaw(_), None) => {}
            (FreezeOutput::EndTerm, _) => self.request(index, Request::EndTerm),
            (FreezeOutput::Sync, _) => unreachable!("nothing is mounted"),
        }
    }

    fn schedule_keeper_report(
        &mut self,
        index: usize,
        after: Duration,
        report: Option<FreezeInput>,
    ) {
        let node = &self.nodes[index];
        let (node, incarnation) = (node.number, node.incarnation);
        self.schedule(
            after,
            Step::Keeper {
                node,
                incarnation,
                report,
            },
        );
    }

    pub(super) fn on_keeper_report(&mut self, index: usize, report: Option<FreezeInput>) {
        match report {
            Some(input) => self.report_to_tenancy(index, Report::Freeze(input)),
            None => self.on_command_ended(index),
        }
    }
}
