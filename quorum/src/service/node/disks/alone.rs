//! Services without their quorum disk, by an operator's word.
//!
//! The disk does not answer, and nobody else is there. Then one machine may run everything: an emulated disk in its state folder takes
//! the place of the quorum disk, and its own copy of the database goes there. It ends by itself when the disk answers.
//!
//! Invariant: a proof is as old as the last question that the quorum disk has left without an answer. Whoever takes that disk when it is
//! back counts leases from then on, and so what ran here is over before anything starts there. What nobody can know here is whether
//! another machine sees a disk that this one does not: for that stands the operator's word.

use crate::host::now;
use crate::service::admin::{Ask, Problem};
use crate::service::disk;
use crate::service::node::{Letter, Service, clock, telling};
use quorum_core::Instant;
use quorum_core::arbitration::Mode;
use quorum_core::change::code;
use quorum_core::membership::Role;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::mpsc::Sender;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// The exit code of what may work in a moment.
const NOT_YET: u8 = 2;

/// The bound on each command that makes what takes the place of the quorum disk: this machine's own disk may be busy.
const MAKE_MAX: Duration = Duration::from_secs(10);

/// What takes the place of the quorum disk.
const FILE: &str = "instead-of-the-disk";

/// What is known of a quorum disk that does not answer.
#[derive(Debug, Default)]
pub(super) struct Silence {
    /// Nobody asks any more when this is gone.
    asking: Option<Arc<()>>,
    /// Somebody waits for the first answer, or for none.
    waits: Option<Ask>,
    /// The quorum disk itself.
    seat: Option<disk::Seat>,
}

impl Silence {
    pub(super) fn told(&self) -> Option<String> {
        let disk = self.seat.as_ref().filter(|_| self.waits.is_none())?;
        Some(format!(
            "the quorum disk {} does not answer, and this machine runs without it: nothing keeps another one from running the same",
            disk.disk
        ))
    }
}

/// Whoever wants it.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Wish {
    yes: bool,
}

/// The name of the emulated disk.
pub(super) fn instead(state: &Path) -> String {
    format!("emu:{}?nexus=qctl", file(state).display())
}

fn file(state: &Path) -> PathBuf {
    state.join(FILE)
}

/// Asks the disk over and over, until it answers.
fn ask(seat: &disk::Seat, wanted: &Weak<()>, letters: &Sender<Letter>) {
    let (every, bound) = (seat.times.defend_interval, seat.times.self_stop / 3);
    while wanted.strong_count() > 0 {
        let asked = now();
        let answers = disk::reach(seat, bound).is_ok();
        let took = now().saturating_since(asked);
        // A host that stood still meanwhile has not listened.
        let has_listened = took <= bound * 2;
        if (answers || has_listened) && letters.send(Letter::QuorumDisk { asked, answers }).is_err()
        {
            return;
        }
        if answers {
            return;
        }
        std::thread::sleep(every.saturating_sub(took).max(Duration::from_millis(20)));
    }
}

impl Service {
    /// Somebody wants this machine to do without the quorum disk.
    pub(in crate::service::node) fn go_alone(&mut self, ask: Ask) {
        if self.seat.without_disk {
            return ask.reply.answer(BTreeMap::from([("changed", false)]));
        }
        let wish: Option<Wish> = match ask.body() {
            Ok(wish) => wish,
            Err(problem) => return ask.reply.fail(problem),
        };
        if let Some(problem) = self.refuse_to_go_alone(wish.unwrap_or_default().yes) {
            return ask.reply.fail(problem);
        }
        self.disks.silence.waits = Some(ask);
        self.ask_quorum_disk();
    }

    fn refuse_to_go_alone(&self, yes: bool) -> Option<Problem> {
        let at = now();
        let refuse = |what: String, next: &str| Some(Problem::new(code::REFUSED, what, next));
        if self.seat.mode() == Some(Mode::Spc2) {
            let what = "under SCSI-2 a disk that another machine has reserved looks like one that does not answer";
            return refuse(
                what.to_owned(),
                "qctl cluster recover --disk, on another disk",
            );
        }
        if self.disks.custody.single().is_none() {
            let what = "the cluster has a set of quorum disks, and no machine runs without a majority of them";
            return refuse(what.to_owned(), "qctl cluster recover --help");
        }
        if let Role::Owner { .. } | Role::Member { .. } = self.node.role(at) {
            return refuse("the quorum disk has its owner".to_owned(), "qctl status");
        }
        let heard = self.node.others().find(|other| other.heard);
        if let Some(other) = heard {
            let name = self.name_of(other.node);
            let what = format!("{name} answers: the services would run there, too");
            return refuse(
                what,
                "end the service there (systemctl stop qctl), and the same command again",
            );
        }
        if !yes {
            let what = "nothing would keep another machine from running the same services, and from writing to the same disks";
            let next = "make sure that every other machine of the cluster is off, and stays so; then add --yes";
            return refuse(what.to_owned(), next);
        }
        let times = &self.times;
        // Whoever lives would have been heard by then.
        let listened = at.saturating_since(self.started) >= times.discovery + times.missed() * 2;
        (!listened || self.disks.silence.waits.is_some()).then(|| {
            let what = "this machine still listens for the others";
            Problem::new(NOT_YET, what, "the same command again")
        })
    }

    /// Asks the quorum disk from now on whether it is there.
    pub(in crate::service::node) fn ask_quorum_disk(&mut self) {
        let asking = Arc::new(());
        let seat = self.own_disk();
        let (wanted, letters) = (Arc::downgrade(&asking), self.letters.clone());
        self.disks.silence.asking = Some(asking);
        self.disks.silence.seat = Some(seat.clone());
        std::thread::spawn(move || ask(&seat, &wanted, &letters));
    }

    /// The quorum disk has answered, or has not.
    pub(in crate::service::node) fn quorum_disk_asked(&mut self, asked: Instant, answers: bool) {
        if answers {
            return self.quorum_disk_is_back();
        }
        self.disks.custody.disk_is_silent(asked);
        if let Some(ask) = self.disks.silence.waits.take() {
            match self.begin_alone() {
                Ok(()) => ask.reply.answer(BTreeMap::from([("changed", true)])),
                Err(why) => {
                    self.disks.silence = Silence::default();
                    let next = "make room there, and the same command again";
                    ask.reply.fail(Problem::new(code::REFUSED, why, next));
                }
            }
        }
    }

    fn begin_alone(&mut self) -> Result<(), String> {
        let path = file(&self.state);
        match std::fs::remove_file(&path) {
            Err(why) if why.kind() != std::io::ErrorKind::NotFound => {
                return Err(format!("{}: {why}", path.display()));
            }
            Ok(()) | Err(_) => {}
        }
        let seat = self.disks.seat_at(&instead(&self.state), None);
        disk::make(&seat, MAKE_MAX)?;
        let slot = self.disks.custody.do_without_disk(&mut self.node, clock());
        let slot = slot.ok_or("the cluster has a set of quorum disks by now")?;
        self.open_slot(slot, seat, None)?;
        self.seat.without_disk = true;
        self.write_seat();
        let text = self.disks.silence.told().unwrap_or_default();
        self.journal.tell(telling::quorum_disk(text));
        Ok(())
    }

    /// Everything is as before: this machine contends for the disk like any other, and brings what has changed.
    fn quorum_disk_is_back(&mut self) {
        let silence = std::mem::take(&mut self.disks.silence);
        if let Some(ask) = silence.waits {
            let next = "qctl events   (why nobody owns it)";
            let what = "the quorum disk answers: this machine takes it by itself";
            return ask.reply.fail(Problem::new(code::REFUSED, what, next));
        }
        if !self.seat.without_disk {
            return;
        }
        (self.seat.without_disk, self.seat.returns) = (false, true);
        self.write_seat();
        let text = "the quorum disk answers again: this machine contends for it, and runs no longer without it";
        self.journal.tell(telling::quorum_disk(text.to_owned()));
        self.disks.custody.disk_is_back(&mut self.node, clock());
    }
}
