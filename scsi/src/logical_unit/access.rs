//! The access tables: which commands a nexus may run under another nexus's reservation.
//!
//! Each command belongs to one class, and two small tables give the outcome for each class.
//! Admission is decided when a command is accepted (SPC-4 5.13.1: when its processing begins). A
//! queued command may therefore still run after its nexus has lost access, which is why PREEMPT AND
//! ABORT exists.

use super::behaviour::Difference;
use super::nexus::Nexus;
use super::persistent::{Persistent, Surroundings};
use crate::reservation::ReservationType;
use crate::wire::cdb::{Command, PrOutAction};

/// A command's class in the access tables (SPC-4 tables 65 and 66; SBC-3 and SPC-2, Reservations).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Class {
    /// INQUIRY: always allowed.
    Inquiry,
    /// REQUEST SENSE, REPORT LUNS: report on the unit, not the medium.
    Tells,
    /// READ CAPACITY: like `UnitInfo`, but LIO treats it as a read.
    TellsCapacity,
    /// TEST UNIT READY: conflicts only with an SPC-2 reservation, and so can detect one.
    Ready,
    /// MODE SENSE: treated as a read for nexuses without access rights.
    ModeSense,
    /// REPORT SUPPORTED OPERATION CODES: treated like MODE SENSE.
    OperationCodes,
    /// READ.
    Reads,
    /// WRITE, COMPARE AND WRITE.
    Writes,
    /// SYNCHRONIZE CACHE: treated as a write, but transfers no data.
    Flushes,
    /// RESERVE and RELEASE of SPC-2: their own rules decide.
    Spc2,
    /// PERSISTENT RESERVE IN.
    PrIn,
    /// PERSISTENT RESERVE OUT: the REGISTER actions, which unregistered nexuses may use.
    PrOutRegisters,
    /// PERSISTENT RESERVE OUT: the actions open to any registrant (CLEAR, PREEMPT, RELEASE).
    PrOutOfRegistrants,
    /// PERSISTENT RESERVE OUT: RESERVE and REGISTER AND MOVE.
    PrOutOfHolder,
    /// An unsupported command, which fails with 05/20/00 for every nexus.
    Unknown,
}

impl Class {
    const fn is_persistent_out(self) -> bool {
        matches!(
            self,
            Self::PrOutRegisters | Self::PrOutOfRegistrants | Self::PrOutOfHolder
        )
    }
}

const fn class(command: &Command) -> Class {
    match command {
        Command::Inquiry { .. } => Class::Inquiry,
        Command::RequestSense { .. } | Command::ReportLuns { .. } => Class::Tells,
        Command::ReadCapacity10 | Command::ReadCapacity16 { .. } => Class::TellsCapacity,
        Command::TestUnitReady => Class::Ready,
        Command::ModeSense6 { .. } | Command::ModeSense10 { .. } => Class::ModeSense,
        Command::ReportSupportedOperationCodes { .. } => Class::OperationCodes,
        Command::Read { .. } => Class::Reads,
        Command::Write { .. } | Command::CompareAndWrite { .. } => Class::Writes,
        Command::SynchronizeCache { .. } => Class::Flushes,
        Command::Reserve6 | Command::Release6 | Command::Reserve10 | Command::Release10 => {
            Class::Spc2
        }
        Command::PersistentReserveIn { .. } => Class::PrIn,
        Command::PersistentReserveOut { action, .. } => match action {
            PrOutAction::Register | PrOutAction::RegisterAndIgnoreExistingKey => {
                Class::PrOutRegisters
            }
            PrOutAction::Release
            | PrOutAction::Clear
            | PrOutAction::Preempt
            | PrOutAction::PreemptAndAbort => Class::PrOutOfRegistrants,
            PrOutAction::Reserve
            | PrOutAction::RegisterAndMove
            | PrOutAction::ReplaceLostReservation => Class::PrOutOfHolder,
        },
        Command::Unknown { .. } => Class::Unknown,
    }
}

/// Returns whether the reservations allow `nexus` to run `command`.
pub(super) fn is_admitted(
    command: &Command,
    nexus: &Nexus,
    spc2_holder: Option<&Nexus>,
    persistent: &Persistent,
    around: &Surroundings<'_>,
) -> bool {
    let class = class(command);
    if let Some(holder) = spc2_holder {
        let passes = passes_spc2(class, holder == nexus, around);
        if !passes || !around.has(Difference::Spc2AdmitsPersistent) {
            return passes;
        }
    }
    if class.is_persistent_out() && around.has(Difference::ListBeforeConflict) {
        return true;
    }
    match persistent.kind() {
        None => true,
        Some(_) if persistent.is_holder(nexus) => true,
        Some(kind) if persistent.is_registered(nexus) => registrant_passes(class, kind, around),
        Some(kind) => {
            // PERSISTENT RESERVE OUT without a parameter list transfers no data, like a flush.
            let as_flush = class.is_persistent_out() && is_without_data(command);
            stranger_passes(class, kind, around)
                || as_flush && stranger_passes(Class::Flushes, kind, around)
        }
    }
}

const fn is_without_data(command: &Command) -> bool {
    matches!(
        command,
        Command::PersistentReserveOut {
            parameter_list_length: 0,
            ..
        }
    )
}

/// Returns whether `class` is allowed under an SPC-2 reservation. Persistent reservation commands
/// conflict even for the holder (SPC-2 5.5.1).
fn passes_spc2(class: Class, is_holder: bool, around: &Surroundings<'_>) -> bool {
    match class {
        Class::Inquiry | Class::Unknown | Class::Spc2 => true,
        Class::PrIn | Class::PrOutRegisters | Class::PrOutOfRegistrants | Class::PrOutOfHolder => {
            around.has(Difference::Spc2AdmitsPersistent)
        }
        Class::Tells | Class::TellsCapacity => {
            is_holder || !around.has(Difference::Spc2AdmitsOnlyInquiry)
        }
        Class::ModeSense | Class::OperationCodes => {
            is_holder || around.has(Difference::Spc2AdmitsModeSense)
        }
        Class::Ready | Class::Reads | Class::Writes | Class::Flushes => is_holder,
    }
}

/// Returns whether `class` is allowed for a registrant that is not the holder.
fn registrant_passes(class: Class, kind: ReservationType, around: &Surroundings<'_>) -> bool {
    // The Registrants Only types give every registrant the holder's access.
    if kind.admits_registrants() {
        return true;
    }
    match class {
        Class::Inquiry
        | Class::Unknown
        | Class::Tells
        | Class::Ready
        | Class::Spc2
        | Class::PrIn
        | Class::PrOutRegisters
        | Class::PrOutOfRegistrants => true,
        Class::TellsCapacity => {
            kind.admits_strange_reads() || !around.has(Difference::ReadCapacityConflicts)
        }
        Class::ModeSense | Class::OperationCodes
            if around.has(Difference::RegistrantsMayModeSense) =>
        {
            true
        }
        Class::ModeSense => admits_mode_sense(kind, around),
        Class::OperationCodes | Class::Reads => kind.admits_strange_reads(),
        Class::Writes | Class::Flushes | Class::PrOutOfHolder => false,
    }
}

/// Returns whether `class` is allowed for an unregistered nexus.
fn stranger_passes(class: Class, kind: ReservationType, around: &Surroundings<'_>) -> bool {
    match class {
        Class::Inquiry
        | Class::Unknown
        | Class::Tells
        | Class::Ready
        | Class::Spc2
        | Class::PrIn
        | Class::PrOutRegisters => true,
        Class::TellsCapacity => {
            kind.admits_strange_reads() || !around.has(Difference::ReadCapacityConflicts)
        }
        Class::ModeSense => admits_mode_sense(kind, around),
        Class::OperationCodes | Class::Reads => kind.admits_strange_reads(),
        Class::Flushes => {
            kind.admits_strange_reads() && around.has(Difference::NoDataPassesWriteExclusive)
        }
        Class::Writes | Class::PrOutOfRegistrants | Class::PrOutOfHolder => false,
    }
}

/// Returns whether MODE SENSE is allowed for a nexus without access rights.
fn admits_mode_sense(kind: ReservationType, around: &Surroundings<'_>) -> bool {
    kind.admits_strange_reads() && !around.has(Difference::ModeSenseConflictsAsWrites)
}
