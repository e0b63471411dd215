//! Refuses a new quorum disk that fails the library's admission test, before anything is written.
//! `disk check` reports the results of the same test.

use crate::common::exit::{Exit, Failure};
use crate::common::output;
use crate::common::words::quoted;
pub use quorum_arbiter::disk::admission::Depth;
use quorum_arbiter::disk::admission::{Accepted, Refusal, TIMEOUT, admit};
use quorum_arbiter::lun::Lun;
use quorum_protocol::arbitration::Mode;
use scsi::disk::Disk;
use scsi::procedures::admission::Defect;
use scsi::reservation::{Answer, Verb};
use std::io;

/// What a command requires of a quorum disk.
#[derive(Clone, Copy, Debug)]
pub struct Requirements {
    pub mode: Mode,
    pub accept_no_aptpl: bool,
    pub accept_no_barrier: bool,
    pub holds_log: bool,
}

/// A disk that has passed the test.
#[derive(Debug)]
pub struct Admitted {
    /// The disk's world-wide name, or its ordinary name if it has none.
    pub wwid: String,
    /// Whether it passed only because of `--accept-no-aptpl`.
    pub lacks_aptpl: bool,
}

impl Requirements {
    /// Tests the disk and closes it. Warns about each path that could not be tested.
    pub fn admit(self, mut disk: Disk, depth: Depth) -> Result<Admitted, Failure> {
        if self.holds_log {
            Lun::on_disk(&mut disk, TIMEOUT).map_err(|why| no_log_error(&disk.name, &why))?;
        }
        let lacks_aptpl = match self.mode {
            Mode::Persistent => self.test_reservations(&mut disk, depth)?,
            Mode::Spc2 => false,
        };
        let wwid = disk.identity.wwid.unwrap_or(disk.name);
        Ok(Admitted { wwid, lacks_aptpl })
    }

    /// Returns whether the disk lacks APTPL.
    fn test_reservations(self, disk: &mut Disk, depth: Depth) -> Result<bool, Failure> {
        let accepted = Accepted {
            no_aptpl: self.accept_no_aptpl,
            no_barrier: self.accept_no_barrier,
        };
        let passed = admit(disk, accepted, depth).map_err(|why| match why {
            Refusal::Defect(defect) => refusal(&disk.name, &defect),
            Refusal::Unreadable(verb, answer) => read_error(&disk.name, &verb, &answer),
        })?;
        for warning in passed.warnings {
            output::print_warning(&format!("{}: {warning}", disk.name));
        }
        Ok(passed.lacks_aptpl)
    }
}

fn refusal(disk: &str, defect: &Defect) -> Failure {
    let cleanup = format!(
        "make sure that no other host uses the disk; `qctl disk check {} --cleanup` removes a \
         test key that is left",
        quoted(disk)
    );
    let (exit, next) = match defect {
        Defect::NoReservations => (
            Exit::Unsupported,
            "choose another disk, or use a witness (qctl witness --help); --mode scsi2 is safe only \
             if this disk passes the SPC-2 tests of `qctl disk check --destructive`",
        ),
        Defect::MissingType(_) => (Exit::Unsupported, "choose another disk"),
        Defect::NoBarrier => (
            Exit::Unsupported,
            "choose another disk. A cluster takes this one with --accept-no-barrier, but a lost \
             node's queued write can then damage the log, or no node can take over at all",
        ),
        Defect::NoAptpl => (
            Exit::Unsupported,
            "enable APTPL on the target, or pass --accept-no-aptpl; a power loss of the target \
             then opens the disk to every host until a node has reserved it again",
        ),
        Defect::KeyMishandled { .. } => (Exit::Unsafe, cleanup.as_str()),
        Defect::SeparateReservations { .. } => (
            Exit::Unsafe,
            "two nodes could own this disk at once; choose another disk, or connect all nodes \
             through the same single gateway",
        ),
    };
    Failure::new(exit, format!("{disk} {defect}. Nothing was written"), next)
}

fn read_error(disk: &str, verb: &Verb, answer: &Answer) -> Failure {
    let failure = Failure::from_answer(verb, answer, disk);
    let failure = failure.filter(|_| *answer != Answer::Unsupported);
    failure.unwrap_or_else(|| refusal(disk, &Defect::NoReservations))
}

fn no_log_error(disk: &str, why: &io::Error) -> Failure {
    let exit = if why.kind() == io::ErrorKind::Unsupported {
        Exit::Unsupported
    } else {
        Exit::Transport
    };
    let next = format!("qctl disk check {}", quoted(disk));
    Failure::new(exit, format!("{disk} cannot hold a log: {why}"), next)
}
