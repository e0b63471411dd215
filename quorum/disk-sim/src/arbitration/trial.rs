//! Measures the effect of each guard by replaying an input with that guard disabled. A guard is
//! *taken* if the machine then behaves differently.
//!
//! Replaying inputs is expensive, so this module samples them. It takes the first inputs of each
//! kind in each stage, and a small fraction of later inputs.

use crate::arbitration::counts::Counts;
use quorum_protocol::arbitration::{Arbitration, Guard, Guards, Input, Output, Stage};
use quorum_protocol::{Instant, Machine as _};
use scsi::reservation::Answer;

/// Number of distinct input kinds.
const INPUT_KIND_COUNT: usize = 22;
/// For each input kind and stage, this many inputs are always tried before sampling begins.
const INITIAL_SAMPLES: u64 = 64;
/// After the initial inputs, one input in this many is tried.
const SAMPLE_INTERVAL: u64 = 1024;

/// Input counts by stage and kind.
#[derive(Clone, Debug)]
pub struct Trials {
    seen: Vec<u64>,
}

impl Default for Trials {
    fn default() -> Self {
        Self {
            seen: vec![0; Stage::ALL.len() * INPUT_KIND_COUNT],
        }
    }
}

impl Trials {
    /// Counts an input, and returns `Some` if it is part of the sample.
    pub(crate) fn sample(&mut self, stage: Stage, input: &Input) -> Option<()> {
        let seen = &mut self.seen[stage as usize * INPUT_KIND_COUNT + input_kind_index(input)];
        *seen += 1;
        (*seen <= INITIAL_SAMPLES || seen.is_multiple_of(SAMPLE_INTERVAL)).then_some(())
    }

    /// Replays the input with each guard disabled in turn.
    pub(crate) fn try_each_guard(
        &self,
        before: &Arbitration,
        now: Instant,
        input: &Input,
        after: &Arbitration,
        outputs: &[Output],
        counts: &mut Counts,
    ) {
        counts.guard_trials += 1;
        for guard in Guard::without_san() {
            let mut without = before.with_guards(Guards::all_but(*guard));
            without.handle(now, input.clone());
            let same = without.drain().eq(outputs.iter().cloned());
            if !same || without.with_guards(Guards::ALL_ON) != *after {
                counts.count_guard(*guard);
            }
        }
    }
}

fn input_kind_index(input: &Input) -> usize {
    match input {
        Input::Start { .. } => 0,
        Input::Serials { .. } => 1,
        Input::Mark { .. } => 2,
        Input::Epoch { .. } => 3,
        Input::Fed => 4,
        Input::Tick => 5,
        Input::Park => 6,
        Input::Release => 7,
        Input::PathChanged { usable: true, .. } => 8,
        Input::PathChanged { .. } => 9,
        Input::HandedOver => 20,
        Input::Stalled => 21,
        Input::Answer { exchange, .. } => {
            let met = usize::from(!exchange.attentions.is_empty());
            met + match &exchange.answer {
                Answer::Done(scsi::reservation::Reply::State(_)) => 10,
                Answer::Done(_) => 12,
                Answer::Conflict { .. } => 14,
                Answer::Attention(_) => 16,
                Answer::Refused(_) | Answer::Unsupported => 17,
                Answer::OutcomeUnknown(_) | Answer::NotSent(_) => 18,
            }
        }
    }
}
