//! The simulated disk: the reference model `scsi::logical_unit`, accessed like a real disk with
//! CDBs through `scsi::reservations::over_device`. Its behaviour (`standard`, `lio`, `tgt`,
//! `hostile`) and missing features are set at creation.
//!
//! As on a real disk, a data write takes two steps. It is *accepted* into the task set, where
//! access is checked, and later reaches the *medium* without another check.

use scsi::logical_unit::{
    Accepted, Behaviour, Config, Nexus as UnitNexus, Shared, SharedDevice, Tag,
};
use scsi::reservation::{
    Answer, Attention, Capabilities, Exchange, Key, PersistentState, Refusal, Reply, ResetScope,
    Support, Verb,
};
use scsi::reservations::Reservations;
use scsi::reservations::over_device::OverDevice;
use scsi::wire::cdb::{Access, BlockRange, Cdb, Command};
use scsi::wire::sense::Sense;
use scsi::wire::status::Status;
use scsi::wire::transport_id::TransportId;
use std::collections::BTreeMap;
use std::time::Duration;

/// An I_T nexus, by number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Nexus(pub u32);

impl Nexus {
    fn to_unit_nexus(self) -> UnitNexus {
        UnitNexus::new(TransportId::Sas(u64::from(self.0).to_be_bytes()), 1)
    }
}

/// The disk of a world.
pub struct Disk {
    unit: Shared,
    behaviour: Behaviour,
    sessions: BTreeMap<Nexus, OverDevice<SharedDevice>>,
    lacks: MissingFeatures,
    /// The accepted writes, by token.
    queued: BTreeMap<u64, Tag>,
}

/// Features that the disk or its transport lacks.
#[derive(Clone, Copy, Default, Debug)]
pub struct MissingFeatures {
    /// Registrations do not survive a power loss.
    pub aptpl: bool,
    /// LUN RESET cannot be sent.
    pub reset: bool,
    /// CLEAR TASK SET cannot be sent.
    pub clear_task_set: bool,
    /// Unit attentions never reach the node.
    pub attentions: bool,
    /// PREEMPT AND ABORT is unsupported.
    pub abort: bool,
}

/// The disk's response to an arriving write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Admission {
    /// The write is queued in the task set.
    Accepted {
        /// Whether unit attentions caused a retry.
        met_attentions: bool,
    },
    /// The write was rejected.
    Refused,
}

/// Maximum attempts per write. A real host retries after each unit attention, and this limit is
/// enough for all the attentions that the unit can queue.
const WRITE_TRIES: usize = 8;
/// The command timeout. It never expires, because the simulated disk responds immediately.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(1);

impl Disk {
    /// Creates a disk. `seed` drives the random misbehaviour of `hostile`.
    pub fn new(behaviour: Behaviour, seed: u64, lacks: MissingFeatures) -> Self {
        let config = Config {
            behaviour,
            seed,
            ..Config::default()
        };
        Self {
            unit: Shared::new(config),
            behaviour,
            sessions: BTreeMap::new(),
            lacks,
            queued: BTreeMap::new(),
        }
    }

    /// Creates a disk that conforms to the standards.
    pub fn standard() -> Self {
        Self::new(Behaviour::Standard, 0, MissingFeatures::default())
    }

    /// Logs a nexus in, so that it receives future unit attentions.
    pub fn log_in(&mut self, nexus: Nexus) {
        let session = OverDevice::new(self.unit.device(nexus.to_unit_nexus()));
        if let std::collections::btree_map::Entry::Vacant(vacant) = self.sessions.entry(nexus) {
            vacant.insert(session);
            self.drain_attentions(nexus);
        }
    }

    /// Drops and restores a session, which discards its queued commands and its SPC-2 reservation.
    pub(crate) fn log_in_again(&mut self, nexus: Nexus) {
        self.unit
            .with(|unit, _| unit.nexus_loss(&nexus.to_unit_nexus()));
    }

    /// Consumes a nexus's unit attentions, as other processes on the host would.
    pub fn drain_attentions(&mut self, nexus: Nexus) {
        let _answer = self.perform(nexus, &Verb::TestUnitReady);
    }

    /// Power-cycles the disk.
    pub fn lose_power(&mut self) {
        self.unit.power_cycle();
    }

    /// Returns the registrations and the holder, independent of any nexus.
    pub fn state(&self) -> PersistentState {
        self.unit.with(|unit, _| unit.persistent_state())
    }

    /// Returns whether the disk has no reservation.
    pub fn is_open(&self) -> bool {
        self.unit.with(|unit, _| !unit.is_reserved())
    }

    /// Returns the key that `nexus` has registered.
    pub fn key_of(&self, nexus: Nexus) -> Option<Key> {
        self.unit
            .with(|unit, _| unit.registered_key(&nexus.to_unit_nexus()))
    }

    /// Returns whether the disk still lists `key` although the key is no longer registered to
    /// `nexus`.
    pub(crate) fn is_listed_without(&self, nexus: Nexus, key: Option<Key>) -> bool {
        self.behaviour == Behaviour::Tgt
            && key.is_some_and(|key| self.state().has_key(key))
            && self.key_of(nexus) != key
    }

    /// Returns whether `nexus` holds the SCSI-2 reservation.
    pub fn is_reserved_by(&self, nexus: Nexus) -> bool {
        self.unit
            .with(|unit, _| unit.spc2_holder() == Some(&nexus.to_unit_nexus()))
    }

    /// Returns whether `nexus` holds the persistent reservation.
    pub fn holds(&self, nexus: Nexus) -> bool {
        self.unit
            .with(|unit, _| unit.is_persistent_holder(&nexus.to_unit_nexus()))
    }

    /// Returns whether a unit attention is pending for `nexus`.
    pub(crate) fn has_attentions(&self, nexus: Nexus) -> bool {
        self.unit
            .with(|unit, _| !unit.attentions(&nexus.to_unit_nexus()).is_empty())
    }

    /// Returns whether registrations would currently survive a power loss.
    pub(crate) fn keeps_through_power_loss(&self) -> bool {
        self.unit.with(|unit, _| unit.aptpl())
    }

    /// Returns the emulated target behaviour.
    pub const fn behaviour(&self) -> Behaviour {
        self.behaviour
    }

    /// Executes `verb` for `nexus` immediately.
    pub fn perform(&mut self, nexus: Nexus, verb: &Verb) -> Exchange {
        if let Some(answer) = self.reject_unsupported(verb) {
            return answer.into();
        }
        self.log_in(nexus);
        if self.lacks.attentions {
            self.drain(nexus);
        }
        let mut exchange = self.send(nexus, verb);
        if let Answer::Done(Reply::Capabilities(can)) = &mut exchange.answer {
            *can = self.capabilities(*can);
        }
        exchange
    }

    fn send(&mut self, nexus: Nexus, verb: &Verb) -> Exchange {
        let session = self.sessions.get_mut(&nexus).expect("it has logged in");
        session.perform(verb, COMMAND_TIMEOUT)
    }

    fn drain(&mut self, nexus: Nexus) {
        let _answer = self.send(nexus, &Verb::TestUnitReady);
    }

    /// Returns the rejection for a verb that needs a missing feature.
    fn reject_unsupported(&self, verb: &Verb) -> Option<Answer> {
        let lacking = match verb {
            Verb::Reset { .. } => self.lacks.reset,
            Verb::ClearTaskSet => self.lacks.clear_task_set,
            Verb::Preempt { abort: true, .. } => self.lacks.abort,
            Verb::Register { options, .. } if options.aptpl && self.lacks.aptpl => {
                return Some(Answer::Refused(Refusal::Sense(Sense {
                    key: 5,
                    asc: 0x26,
                    ascq: 0x00,
                    deferred: false,
                    information: None,
                    field: None,
                })));
            }
            _ => false,
        };
        lacking.then_some(Answer::Unsupported)
    }

    fn capabilities(&self, can: Capabilities) -> Capabilities {
        let lacking = |lacks: bool, can: Support| if lacks { Support::No } else { can };
        let mut can = Capabilities {
            aptpl_capable: lacking(self.lacks.aptpl, can.aptpl_capable),
            clear_task_set: lacking(self.lacks.clear_task_set, can.clear_task_set),
            attentions: lacking(self.lacks.attentions, can.attentions),
            preempt_and_abort: lacking(self.lacks.abort, can.preempt_and_abort),
            ..can
        };
        can.resets.lun = lacking(self.lacks.reset, can.resets.lun);
        can
    }

    /// Resets the logical unit.
    pub fn reset(&mut self) {
        self.unit.with(|unit, _| unit.reset(ResetScope::Lun));
    }

    // ---------------------------------------------------------------- writes

    /// Submits a write and returns whether it was accepted. If `eats` is set, the write consumes
    /// pending unit attentions and is retried, as in the kernel's disk driver. Otherwise the host
    /// delays the write until the attentions have been drained.
    pub fn accept_write(&mut self, nexus: Nexus, token: u64, eats: bool) -> Admission {
        let lba = u32::try_from(token % 1024).expect("it is small");
        let range = BlockRange::Ten { lba, blocks: 1 };
        // Use FUA, so that acknowledged data survives a power loss.
        let access = Access {
            fua: true,
            ..Access::default()
        };
        let cdb: Cdb = Command::Write { range, access }.cdb();
        let nexus = nexus.to_unit_nexus();
        let waiting = self.unit.with(|unit, _| unit.attentions(&nexus).len());
        if waiting > 0 && !eats {
            return Admission::Refused;
        }
        for attempt in 0..WRITE_TRIES {
            let accepted = self
                .unit
                .with(|unit, _| unit.accept(&nexus, &cdb, &[0; 512]));
            match accepted {
                Accepted::Waits(tag) => {
                    self.queued.insert(token, tag);
                    return Admission::Accepted {
                        met_attentions: attempt > 0,
                    };
                }
                Accepted::Ended(outcome) if is_unit_attention(outcome.sense) => {}
                Accepted::Ended(_) => return Admission::Refused,
            }
        }
        Admission::Refused
    }

    /// Aborts a write that its host has abandoned.
    pub(crate) fn forget_write(&mut self, token: u64) {
        if let Some(tag) = self.queued.remove(&token) {
            self.unit.with(|unit, _| unit.abort(tag));
        }
    }

    /// Moves an accepted write to the medium. Returns false if the write was aborted.
    pub fn land_write(&mut self, token: u64) -> bool {
        let Some(tag) = self.queued.remove(&token) else {
            return false;
        };
        let outcome = self.unit.with(|unit, media| unit.run(tag, media));
        outcome.is_some_and(|outcome| outcome.status == Status::GOOD)
    }
}

fn is_unit_attention(sense: Option<Sense>) -> bool {
    let attention: Option<Attention> = sense.and_then(|sense| sense.attention());
    attention.is_some()
}
