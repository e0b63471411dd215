//! Decides which results of successive probes are faults.

use crate::base::conditions::reported::quorum_disk::Symptom;
use scsi::disk::PathState;
use std::collections::BTreeMap;

/// Number of consecutive probes that must fail. A single one may merely have met a reset.
const FAILED_PROBES_MIN: u32 = 2;

/// The same number while a port changes its role, which takes an array many seconds.
const TRANSITION_PROBES_MIN: u32 = 15;

/// A symptom that the latest probes have all found.
struct Streak {
    symptom: Symptom,
    probes: u32,
    is_fault: bool,
}

#[derive(Default)]
pub(super) struct Verdict(Vec<Streak>);

impl Verdict {
    /// Records one probe of all paths, and returns the symptoms that have lasted.
    pub(super) fn update(&mut self, states: &BTreeMap<String, PathState>) -> Vec<Symptom> {
        let before = std::mem::take(&mut self.0);
        for (symptom, probes_min) in symptoms(states) {
            let last = before.iter().find(|one| one.symptom.is_same(&symptom));
            let probes = last.map_or(1, |last| last.probes.saturating_add(1));
            // Keep a fault's reason, so that alternating errors cause no new reports.
            let reported = last.filter(|last| last.is_fault);
            self.0.push(Streak {
                symptom: reported.map_or(symptom, |last| last.symptom.clone()),
                probes,
                is_fault: reported.is_some() || probes >= probes_min,
            });
        }
        let faults = self.0.iter().filter(|one| one.is_fault);
        faults.map(|one| one.symptom.clone()).collect()
    }
}

/// Returns whether the `lasting` symptoms say that the disk has paths, and that none responds.
pub(super) fn is_silence(states: &BTreeMap<String, PathState>, lasting: &[Symptom]) -> bool {
    let is_lost = |state: &PathState| matches!(state, PathState::Lost(_));
    !states.is_empty() && states.values().all(is_lost) && lasting.contains(&Symptom::NoActivePath)
}

/// Returns what is wrong now, each with the number of probes after which it is a fault.
fn symptoms(states: &BTreeMap<String, PathState>) -> Vec<(Symptom, u32)> {
    let mut found = Vec::new();
    for (path, state) in states {
        let (why, probes_min) = match state {
            PathState::Active | PathState::Standby => continue,
            PathState::Transitioning => ("its port is still changing roles", TRANSITION_PROBES_MIN),
            PathState::Unavailable => ("its port is unavailable", FAILED_PROBES_MIN),
            PathState::Lost(why) => (why.as_str(), FAILED_PROBES_MIN),
        };
        let (path, why) = (path.clone(), why.to_owned());
        found.push((Symptom::PathLost { path, why }, probes_min));
    }
    if !states.values().any(|state| *state == PathState::Active) {
        found.push((Symptom::NoActivePath, FAILED_PROBES_MIN));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use PathState::{Active, Standby, Transitioning, Unavailable};

    fn states(first: PathState, second: PathState) -> BTreeMap<String, PathState> {
        [("first".to_owned(), first), ("second".to_owned(), second)].into()
    }

    #[test]
    fn each_state_becomes_a_fault_after_its_number_of_probes() {
        for (states, expected) in [
            (states(Active, Standby), None),
            (states(Active, Unavailable), Some(FAILED_PROBES_MIN)),
            (states(Active, Transitioning), Some(TRANSITION_PROBES_MIN)),
            (states(Standby, Standby), Some(FAILED_PROBES_MIN)),
        ] {
            let mut verdict = Verdict::default();
            let first = (1..100).find(|_| !verdict.update(&states).is_empty());
            assert_eq!(first, expected, "{states:?}");
        }
    }

    #[test]
    fn only_a_lasting_loss_of_all_paths_is_silence() {
        let lost = || PathState::Lost("it does not respond".to_owned());
        for (states, expected) in [
            (states(lost(), lost()), [false, true]),
            (states(lost(), Standby), [false, false]),
            (BTreeMap::new(), [false, false]),
        ] {
            let mut verdict = Verdict::default();
            let found = [(); 2].map(|()| is_silence(&states, &verdict.update(&states)));
            assert_eq!(found, expected, "{states:?}");
        }
    }

    #[test]
    fn a_fault_ends_only_when_the_path_is_sound() {
        let mut verdict = Verdict::default();
        let counts = [
            Unavailable,
            Unavailable,
            Transitioning,
            Standby,
            Unavailable,
        ]
        .map(|state| verdict.update(&states(Active, state)).len());
        assert_eq!(counts, [0, 1, 1, 0, 0]);
    }
}
