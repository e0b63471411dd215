//! Drives [`Retime`] through one stage, which is an arbiter that contends once.
//!
//! A stage is no [tenant](crate::term): it has no work to stop at a loss, and it leaves the disk
//! reserved without a mark, which the machine of a term never does.

use crate::arbiter::{Arbiter, ArbiterEvent, Ownership};
use crate::log::{ExpectedCluster, LogError, claim_opened};
use crate::process::threads::ticking;
use qlog::{Cluster, Log, Storage};
use quorum_protocol::arbitration::retime::{Action, Retime};
use quorum_protocol::times::{Times, from_label};
use std::io;
use std::sync::Arc;

/// What a stage has done as the owner of the disk.
pub enum Work {
    /// Nothing, because the log has another label. The next survey plans for that one.
    Skipped,
    /// It has claimed the log with the new label.
    Claimed(Box<Log<Arc<dyn Storage>>>),
    /// It has moved the log.
    Moved,
}

/// Carries out the stage's actions until the arbiter has stopped. Fails if `work` has failed.
pub fn run_stage<E>(
    arbiter: &Arbiter,
    times: &Times,
    retime: &mut Retime,
    work: impl Fn(&Retime, &Ownership) -> Result<Work, E>,
    warn: impl Fn(&str),
) -> Result<(), E> {
    let mut result = Ok(());
    let follow = || {
        for notice in arbiter.notices() {
            let ArbiterEvent::Arbitration(event) = &notice.what else {
                continue;
            };
            let mut action = retime.on_event(event).zip(arbiter.ownership());
            let mut done = Work::Skipped;
            while let Some((next, ownership)) = action.take() {
                match next {
                    Action::Claim => {
                        match work(retime, &ownership) {
                            Ok(work) => done = work,
                            Err(error) => result = Err(error),
                        }
                        let is_done = !matches!(done, Work::Skipped);
                        action = Some((retime.after_claim(is_done), ownership));
                    }
                    Action::Park => {
                        if let Work::Claimed(log) = &done
                            && let Err(error) = log.park()
                        {
                            warn(&format!("the next owner may have to wait: {error}"));
                        }
                        arbiter.park();
                    }
                    Action::Keep => arbiter.park(),
                    Action::Release => arbiter.release(),
                }
            }
        }
    };
    // The arbiter must go on defending the disk while this thread reads the log.
    ticking(times.self_stop / 4, || arbiter.feed(), follow);
    result
}

/// Claims the next epoch with the new label.
pub fn relabel(
    storage: impl Fn() -> io::Result<Arc<dyn Storage>>,
    retime: &Retime,
    ownership: &Ownership,
) -> Result<Work, LogError> {
    let goal = retime.goal();
    let open = || {
        let mut found = qlog::open(storage()?, &mut ())?;
        check_label(retime, found.cluster())?;
        let (name, times) = (goal.name.clone(), goal.times.to_bytes());
        qlog::maintenance::relabel(&mut found, Cluster { name, times });
        Ok((found, ()))
    };
    let expected = ExpectedCluster::from(goal.name.as_str());
    let claimed = claim_opened(open, ownership, expected, u32::from(goal.node.0))?;
    Ok(Work::Claimed(Box::new(claimed.log)))
}

/// Refuses a log whose leaders the stage has not waited for.
pub fn check_label(retime: &Retime, label: &Cluster) -> Result<(), LogError> {
    ExpectedCluster::from(retime.goal().name.as_str()).check(label)?;
    if !retime.may_claim(times_in(label)) {
        return Err(LogError::OtherTimes);
    }
    Ok(())
}

/// Returns the times of a label that admits a single tag.
pub fn times_in(label: &Cluster) -> Option<Times> {
    from_label(&label.times).filter(|_| !label.name.is_empty())
}
