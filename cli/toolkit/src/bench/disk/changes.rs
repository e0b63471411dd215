//! The writes and reservation changes of `bench disk --write`.
//!
//! Invariants:
//! * Each attempt first checks that the disk has no foreign key, and that the block has only zeros.
//!   The changes stop for good otherwise.
//! * Only zeros are written, and only while unregistered, so any reservation refuses the write.
//! * Only the benchmark's own keys are ever preempted.
//! * APTPL is never switched off, because an owner that has just arrived may rely on it.

use super::link::{Link, STATE_READ, Trouble};
use crate::bench::plan::refusals;
use crate::bench::test_disk::TestDisk;
use crate::common::Context;
use crate::common::exit::Failure;
use crate::common::output::print_warning;
use crate::common::words::quoted;
use crate::disk::aptpl::Aptpl;
use crate::disk::change::{Change, Step};
use crate::disk::check::has_blank_ends;
use crate::disk::condition::Condition;
use crate::disk::plan::{Consent, Plan};
use crate::disk::session::Session;
use quorum_protocol::arbitration::Mode;
use scsi::device::Data;
use scsi::procedures::temporary_key::unused_key;
use scsi::reservation::{Key, PersistentState, ReservationType, Support, Verb};
use scsi::wire::cdb::{Access, BlockRange, Command};

const KIND: ReservationType = ReservationType::WriteExclusive;

/// The name of the commands that remove a key after a failure.
const CLEAN_UP: &str = "PR OUT, removing a leftover key";

/// The changes of one round.
pub(super) struct Changes {
    /// The key of the measured commands, and one that preempts it if its path or session is lost.
    keys: [Key; 2],
    aptpl: bool,
    /// The address of the block that is written.
    lba: u64,
    /// Whether a key may have been left on the disk.
    needs_clean_up: bool,
}

impl Changes {
    /// Checks the disk and the user's consent. Returns `None` after a dry run.
    pub(super) fn approve(
        site: &TestDisk,
        session: &mut Session,
        consent: &Consent,
        context: &mut Context,
    ) -> Result<Option<Self>, Failure> {
        let condition = Condition::with_admission(session, 0);
        let mut refused = refusals(session, &condition, Mode::Persistent);
        if refused.is_empty() && !site.is_temporary() && !has_blank_ends(session)? {
            refused.push("the disk is not blank: it has data at its start or its end".to_owned());
        }
        let state = PersistentState::default();
        let key = unused_key(&state);
        let spare = Key::new(key.get() ^ 1).unwrap_or(key);
        let mut aptpl = false;
        if refused.is_empty() {
            let can = Aptpl::preserving_current(session)?.capabilities;
            aptpl = can.aptpl_capable == Support::Yes;
        }
        let changes = Self {
            keys: [key, spare],
            aptpl,
            lba: session.disk.identity.block_count.unwrap_or(0) / 2,
            needs_clean_up: false,
        };
        let steps = changes.verbs().map(|(_, verb)| Step { path: 0, verb });
        let change = Change {
            name: "BENCH",
            steps: steps.into(),
            expectation: Box::new(|_| Ok(())),
            spc2: false,
            remarks: vec![
                format!(
                    "each round sends these commands, and writes zeros to block {} after reading \
                     zeros there; no keys or reservations remain afterwards",
                    changes.lba
                ),
                "APTPL is switched on if the disk supports it, and may stay on".to_owned(),
            ],
        };
        let losses = vec!["other hosts cannot write to the disk during the benchmark".to_owned()];
        let remedy = "specify a blank disk that no host uses, or omit --write".to_owned();
        let plan = Plan::new(session, &condition, &change, losses, refused);
        let mut consent = consent.clone();
        consent.yes |= site.is_temporary();
        let is_approved = consent.confirm(session, context, plan.with_remedy(Some(remedy)))?;
        Ok(is_approved.then_some(changes))
    }

    /// Sends the changes once. After a failure, the next call begins again.
    pub(super) fn send(&mut self, link: &mut Link) -> Result<(), Trouble> {
        let state = self.remove_leftovers(link)?;
        if state.reservation.is_some() || !state.registrations.is_empty() {
            return Err(Trouble::Refused(
                "another program has begun to use the disk".to_owned(),
            ));
        }
        if link.session.speaks_scsi() {
            self.write_zeros(link)?;
        }
        self.needs_clean_up = true;
        for (name, verb) in self.verbs() {
            link.perform(name, &verb).map_err(named(name))?;
        }
        self.needs_clean_up = false;
        Ok(())
    }

    /// Removes a key that an unfinished round has left, or warns about it.
    pub(super) fn clean_up(&mut self, link: &mut Link) {
        for _ in 0..link.session.disk.paths.len() {
            if self.needs_clean_up && self.remove_leftovers(link).is_err() {
                link.use_next_path();
            }
        }
        drop(link.take_laps());
        if std::mem::take(&mut self.needs_clean_up) {
            print_warning(&format!(
                "a key or a reservation may remain; remove it with `qctl disk check {} --cleanup`",
                quoted(link.session.name())
            ));
        }
    }

    fn verbs(&self) -> [(&'static str, Verb); 4] {
        let (key, kind) = (self.keys[0], KIND);
        [
            ("PR OUT, REGISTER", self.register(None, Some(key))),
            ("PR OUT, RESERVE", Verb::Reserve { key, kind }),
            ("PR OUT, RELEASE", Verb::Release { key, kind }),
            ("PR OUT, unregister", self.register(Some(key), None)),
        ]
    }

    fn register(&self, existing: Option<Key>, new: Option<Key>) -> Verb {
        Verb::register(existing, new, self.aptpl)
    }

    fn write_zeros(&self, link: &mut Link) -> Result<(), Trouble> {
        let (range, access) = (BlockRange::new(self.lba, 1), Access::default());
        // A short read must not pass for zeros.
        let mut block = vec![0xff; link.block_bytes()];
        let mut send =
            |name, command, data: Data<'_>| link.execute(name, &command, data).map_err(named(name));
        let read = Command::Read { range, access };
        send("READ of the block to write", read, Data::In(&mut block))?;
        if block.iter().any(|byte| *byte != 0) {
            return Err(Trouble::Refused(format!("block {} has data", self.lba)));
        }
        let write = Command::Write { range, access };
        send("WRITE of one block", write, Data::Out(&block))?;
        // Flush the whole disk, as the log does, because some targets reject a partial range.
        let flush = Command::SynchronizeCache {
            range: BlockRange::new(0, 0),
            immediate: false,
        };
        send("SYNCHRONIZE CACHE", flush, Data::None)
    }

    /// Returns the disk's state once it has none of the benchmark's keys.
    fn remove_leftovers(&mut self, link: &mut Link) -> Result<PersistentState, Trouble> {
        let mut state = link.read_state(STATE_READ)?;
        let [first, second] = self.keys;
        for (victim, key) in [(second, first), (first, second)] {
            if !state.has_key(victim) {
                continue;
            }
            self.needs_clean_up = true;
            let preempt = Verb::Preempt {
                key,
                victim: Some(victim),
                kind: KIND,
                abort: false,
            };
            // The key belongs to this nexus or to another, so some of these meet a conflict.
            for verb in [
                self.register(Some(victim), None),
                self.register(None, Some(key)),
                preempt,
                self.register(Some(key), None),
            ] {
                if let Err(paused @ Trouble::Paused(_)) = link.perform(CLEAN_UP, &verb) {
                    return Err(paused);
                }
            }
            state = link.read_state(STATE_READ)?;
        }
        if self.keys.iter().any(|key| state.has_key(*key)) {
            return Err(Trouble::Refused(
                "the benchmark's key cannot be removed".to_owned(),
            ));
        }
        self.needs_clean_up = false;
        Ok(state)
    }
}

/// Adds the command's name to a refusal.
fn named(name: &str) -> impl Fn(Trouble) -> Trouble {
    move |trouble| match trouble {
        Trouble::Refused(why) => Trouble::Refused(format!("{name}: {why}")),
        Trouble::Paused(_) => trouble,
    }
}
