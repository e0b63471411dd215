//! Carries out the machine's outputs on the arbiter and on the command's keeper.

use super::Tenant;
use crate::keeper::SupervisedCommand;
use quorum_protocol::Machine as _;
use quorum_protocol::tenancy::{FreezeOutput, Input, Output, poll_freeze};
use std::collections::VecDeque;

/// Carries out all outputs, and adds the results that are known at once to `inputs`.
pub(super) fn carry_out(tenant: &mut impl Tenant, inputs: &mut VecDeque<Input>) {
    while let Some(output) = tenant.term().tenancy.poll_output() {
        inputs.extend(do_common_part(tenant, &output));
        inputs.extend(tenant.execute(output));
    }
    while let Some(output) = poll_freeze(&mut tenant.term().tenancy) {
        match output {
            FreezeOutput::Sync => tenant.sync(),
            FreezeOutput::Thaw(until) if tenant.prepare_thaw() => {
                tenant.term().command.iter().for_each(|it| it.thaw(until));
            }
            // The next proof repeats the order, or the term ends.
            FreezeOutput::Thaw(_) => {}
            FreezeOutput::EndTerm => tenant.term().arbiter.end_term(),
        }
    }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "the rest is the tenant's")]
fn do_common_part(tenant: &mut impl Tenant, output: &Output) -> Option<Input> {
    let term = tenant.term();
    match output {
        Output::ClaimLog => match term.arbiter.ownership() {
            Some(ownership) => tenant.claim_log(ownership),
            None => return Some(Input::LogFailed { fenced: true }),
        },
        Output::KeepLog => term.arbiter.record_log_claim(term.incarnation),
        Output::Kill => term.command.iter().for_each(SupervisedCommand::kill),
        Output::Fence => term.command.iter().for_each(SupervisedCommand::fence),
        Output::KillKeeper => term.command.iter().for_each(SupervisedCommand::kill_keeper),
        Output::Release => {
            if term.tenancy.allows_stop_mark() {
                term.arbiter.allow_stop_mark();
            }
            tenant.release();
        }
        Output::Park => term.arbiter.park(),
        Output::DisarmWatchdog => term.arbiter.disarm_watchdog(),
        _ => {}
    }
    None
}
