//! Sends timed commands on one path at a time, and tells a pausing disk from one that refuses.

use super::progress::Silence;
use crate::common::clock;
use crate::disk::session::Session;
use scsi::device::{Completion, Data, DeviceError, attentions};
use scsi::procedures::is_path_failure;
use scsi::procedures::transient::{Transient, outcome_of};
use scsi::reservation::{Answer, PersistentState, Refusal, Reply, Unsent, Verb};
use scsi::wire::cdb::Command;
use scsi::wire::sense::key;
use scsi::wire::status::Status;
use std::ops::RangeInclusive;
use std::time::Duration;

/// The name under which reads of the reservation state are reported.
pub(super) const STATE_READ: &str = "the state, as a defence round reads it";

/// The shortest delay that counts as a pause.
pub(super) const PAUSE_MIN: Duration = Duration::from_millis(100);

/// Maximum number of round trips in one operation. A state read can need several.
pub(super) const ROUND_TRIPS_MAX: u32 = 3;

/// Number of commands that find the disk's usual round trip.
const WARM_UP_COMMANDS: usize = 3;

/// The block sizes that a disk may credibly report.
const BLOCK_BYTES: RangeInclusive<u32> = 512..=64 << 10;

/// Why a command did not succeed.
pub(super) enum Trouble {
    /// The disk did not respond, or cannot serve the command at the moment.
    Paused(String),
    /// Repeating the command would not help.
    Refused(String),
}

impl Trouble {
    pub(super) fn into_reason(self) -> String {
        let (Self::Paused(why) | Self::Refused(why)) = self;
        why
    }
}

/// The timing of one command, as times since boot.
#[derive(Clone, Debug)]
pub(super) struct Lap {
    pub(super) name: &'static str,
    pub(super) sent: Duration,
    pub(super) ended: Duration,
    /// The first error, if the command had to be repeated.
    pub(super) error: Option<String>,
}

impl Lap {
    pub(super) const fn took(&self) -> Duration {
        self.ended.saturating_sub(self.sent)
    }
}

/// An open disk, of which the first path is in use.
pub(super) struct Link {
    pub(super) session: Session,
    /// The round trip before the run.
    pub(super) usual: Duration,
    /// The time that is left until the run gives up, which caps the timeout.
    pub(super) patience: Option<Duration>,
    pub(super) silence: Silence,
    timeout: Duration,
    laps: Vec<Lap>,
}

impl Link {
    /// Measures the usual round trip, from which the shortest pause follows.
    pub(super) fn new(mut session: Session, pause_limit: Duration) -> Self {
        let timeout = session.timeout().min(pause_limit);
        let time = |_| {
            let sent = clock::since_boot();
            let path = &mut session.disk.paths[0].reservations;
            let answer = path.perform(&Verb::TestUnitReady, timeout).answer;
            (!is_path_failure(&answer)).then(|| clock::since_boot().saturating_sub(sent))
        };
        let usual = (0..WARM_UP_COMMANDS).map_while(time).min();
        let usual = usual.unwrap_or_default();
        // An owner uses all paths, so the wait for a dead one must not look like a long pause.
        let timeout = match session.disk.paths.len() {
            1 => session.timeout(),
            _ => (PAUSE_MIN + usual * ROUND_TRIPS_MAX) * 3,
        };
        Self {
            session,
            usual,
            patience: None,
            silence: Silence::default(),
            timeout,
            laps: Vec::new(),
        }
    }

    fn timeout(&self) -> Duration {
        self.timeout.min(self.patience.unwrap_or(Duration::MAX))
    }

    pub(super) fn block_bytes(&self) -> usize {
        let reported = self.session.disk.identity.block_bytes;
        reported
            .filter(|bytes| BLOCK_BYTES.contains(bytes))
            .unwrap_or(512) as usize
    }

    pub(super) fn use_next_path(&mut self) {
        self.session.disk.paths.rotate_left(1);
    }

    /// Returns the commands since the last call.
    pub(super) fn take_laps(&mut self) -> Vec<Lap> {
        std::mem::take(&mut self.laps)
    }

    /// Sends a SCSI command.
    pub(super) fn execute(
        &mut self,
        name: &'static str,
        command: &Command,
        mut data: Data<'_>,
    ) -> Result<(), Trouble> {
        self.time(name, |link| {
            let timeout = link.timeout();
            let Some(device) = &mut link.session.disk.paths[0].device else {
                return Some(Err(Trouble::Refused("the path cannot send it".to_owned())));
            };
            classify_completion(device.execute(&command.cdb(), data.reborrow(), timeout))
        })
    }

    /// Performs a reservation operation.
    pub(super) fn perform(&mut self, name: &'static str, verb: &Verb) -> Result<Reply, Trouble> {
        self.time(name, |link| {
            let timeout = link.timeout();
            let path = &mut link.session.disk.paths[0];
            classify_answer(verb, path.reservations.perform(verb, timeout).answer)
        })
    }

    pub(super) fn read_state(&mut self, name: &'static str) -> Result<PersistentState, Trouble> {
        let Reply::State(state) = self.perform(name, &Verb::ReadState)? else {
            return Err(Trouble::Refused("the disk returned no state".to_owned()));
        };
        Ok(state)
    }

    /// Times `send`, which returns `None` after a unit attention.
    fn time<T>(
        &mut self,
        name: &'static str,
        mut send: impl FnMut(&mut Self) -> Option<Result<T, Trouble>>,
    ) -> Result<T, Trouble> {
        let sent = clock::since_boot();
        self.silence.since().get_or_insert(sent);
        let result = attentions::drain(|| send(self), Option::is_none);
        if matches!(result, Some(Ok(_) | Err(Trouble::Refused(_)))) {
            *self.silence.since() = None;
        }
        self.laps.push(Lap {
            name,
            sent,
            ended: clock::since_boot(),
            error: None,
        });
        result.unwrap_or_else(|| Err(Trouble::Paused("too many unit attentions".to_owned())))
    }
}

fn classify_completion(result: Result<Completion, DeviceError>) -> Option<Result<(), Trouble>> {
    let done = match result {
        Ok(done) if done.status == Status::GOOD => return Some(Ok(())),
        Ok(done) => done,
        Err(error @ DeviceError::NotSent(Unsent::NotPermitted(_))) => {
            return Some(Err(Trouble::Refused(error.to_string())));
        }
        Err(error) => return Some(Err(Trouble::Paused(error.to_string()))),
    };
    let (why, is_other_path_needed) = match done.sense {
        Some(sense) if sense.key == key::UNIT_ATTENTION => return None,
        Some(sense) => (
            sense.describe(),
            is_path_failure(&Answer::Refused(Refusal::Sense(sense))),
        ),
        None => (done.status.to_string(), false),
    };
    // The benchmark's writes change no data, so they are as repeatable as reads.
    let is_pause = is_other_path_needed || Transient::of_completion(&done, true).is_some();
    Some(Err(trouble(is_pause, why)))
}

fn classify_answer(verb: &Verb, answer: Answer) -> Option<Result<Reply, Trouble>> {
    let answer = outcome_of(verb, answer);
    if let Answer::Done(reply) = answer {
        return Some(Ok(reply));
    }
    if matches!(answer, Answer::Attention(_)) {
        return None;
    }
    let is_pause = !matches!(answer, Answer::NotSent(Unsent::NotPermitted(_)))
        && (is_path_failure(&answer) || Transient::of(verb, &answer).is_some());
    Some(Err(trouble(is_pause, answer.to_string())))
}

const fn trouble(is_pause: bool, why: String) -> Trouble {
    if is_pause {
        Trouble::Paused(why)
    } else {
        Trouble::Refused(why)
    }
}
