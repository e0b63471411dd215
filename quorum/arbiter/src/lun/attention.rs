//! Lists the unit attentions after which a log's command is repeated.
//!
//! A unit does not execute a command that it ends with an attention, and then reports its other
//! attentions to the following commands (SAM-5 5.14). So the command may be repeated if the
//! attention itself can mean neither a lost reservation nor another unit. These are not listed:
//!
//! | code | why |
//! |---|---|
//! | 29/xx | a power-on, reset or lost nexus may have ended the reservation |
//! | 2A/03, 2A/04, 2A/05, 2F/xx | another initiator has changed reservations or cleared commands |
//! | 28/xx, 2A/09, 3F/xx | the medium, capacity, identity or inventory has changed |
//! | any other | its meaning is unknown here |

use scsi::device::Completion;
use scsi::wire::status::Status;

/// ASC and ASCQ of the harmless attentions, from SPC-4's table of additional sense codes.
const HARMLESS: [(u8, u8); 11] = [
    (0x0b, 0x01), // WARNING - SPECIFIED TEMPERATURE EXCEEDED
    (0x0b, 0x02), // WARNING - ENCLOSURE DEGRADED
    (0x2a, 0x01), // MODE PARAMETERS CHANGED
    (0x2a, 0x02), // LOG PARAMETERS CHANGED
    (0x2a, 0x06), // ASYMMETRIC ACCESS STATE CHANGED
    (0x2a, 0x07), // IMPLICIT ASYMMETRIC ACCESS STATE TRANSITION FAILED
    (0x2a, 0x08), // PRIORITY CHANGED
    (0x2a, 0x10), // TIMESTAMP CHANGED
    (0x38, 0x07), // THIN PROVISIONING SOFT THRESHOLD REACHED
    (0x5d, 0x00), // FAILURE PREDICTION THRESHOLD EXCEEDED
    (0x5d, 0xff), // FAILURE PREDICTION THRESHOLD EXCEEDED (FALSE)
];

/// Returns whether the command ended with an attention that allows a repeat.
pub(super) fn is_harmless(done: &Completion) -> bool {
    let attention = done.sense.and_then(|sense| sense.attention());
    done.status == Status::CHECK_CONDITION
        && attention.is_some_and(|one| HARMLESS.contains(&(one.asc, one.ascq)))
}
