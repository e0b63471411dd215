//! The threads that run prerequisite checks. There is only one until a check hangs.

use super::Candidate;
use crate::base::evidence::Worker;
use quorum_arbiter::host::now;
use quorum_core::Instant;
use quorum_resources::kinds::{Finding, prerequisite_dirs};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// How long a check may delay the next one.
const FOREGROUND_WAIT: Duration = Duration::from_secs(1);

/// Maximum number of background checks, in one lane and in all.
const LANE_THREADS_MAX: usize = 8;
const THREADS_MAX: usize = 64;

/// The number of leading components of a path, with the root, that suggest its file system.
const LANE_COMPONENTS: usize = 3;

/// What checks that would hang together have in common: their type, whether they are rehearsals,
/// and their top directories.
type Lane = (String, bool, Vec<PathBuf>);

pub(super) type Outcome = Result<(), Finding>;

#[derive(PartialEq, Eq, Debug)]
pub(super) enum Progress {
    Done(Outcome),
    /// The check continues in the background.
    Running,
    /// The previous check of this resource still runs, or no thread is available.
    Refused,
}

struct BackgroundCheck {
    candidate: Arc<Candidate>,
    lane: Lane,
    began: Instant,
    worker: Worker<Outcome>,
}

#[derive(Default)]
pub(super) struct Pool {
    idle: Option<Worker<Outcome>>,
    background: Vec<BackgroundCheck>,
}

impl Pool {
    /// Begins a check, and waits briefly for its result.
    pub(super) fn run(
        &mut self,
        candidate: &Arc<Candidate>,
        check: impl FnOnce(&Candidate) -> Outcome + Send + 'static,
    ) -> Progress {
        if self.is_busy() && !self.has_room_for(candidate) {
            return Progress::Refused;
        }
        let Some(worker) = self
            .idle
            .take()
            .or_else(|| Worker::start("prerequisites").ok())
        else {
            return Progress::Refused;
        };
        let (began, checked) = (now(), Arc::clone(candidate));
        worker.submit(move || check(&checked));
        if let Some(outcome) = worker.result_within(FOREGROUND_WAIT) {
            self.idle = Some(worker);
            return Progress::Done(outcome);
        }
        self.background.push(BackgroundCheck {
            candidate: Arc::clone(candidate),
            lane: lane_of(candidate),
            began,
            worker,
        });
        Progress::Running
    }

    pub(super) const fn is_busy(&self) -> bool {
        !self.background.is_empty()
    }

    /// Returns the background checks that have ended, each with the time when it began.
    pub(super) fn take_finished(&mut self) -> Vec<(Arc<Candidate>, Instant, Outcome)> {
        let mut finished = Vec::new();
        for check in std::mem::take(&mut self.background) {
            match check.worker.result() {
                Some(outcome) => finished.push((check.candidate, check.began, outcome)),
                None => self.background.push(check),
            }
        }
        finished
    }

    fn has_room_for(&self, candidate: &Arc<Candidate>) -> bool {
        let (lane, all) = (lane_of(candidate), &self.background);
        all.len() < THREADS_MAX
            && all.iter().filter(|one| one.lane == lane).count() < LANE_THREADS_MAX
            && !all.iter().any(|one| Arc::ptr_eq(&one.candidate, candidate))
    }
}

fn lane_of(candidate: &Candidate) -> Lane {
    let dirs = prerequisite_dirs(&candidate.place).into_iter();
    let tops = dirs.map(|dir| dir.components().take(LANE_COMPONENTS).collect());
    (
        candidate.place.kind.clone(),
        candidate.is_rehearsal,
        tops.collect(),
    )
}
