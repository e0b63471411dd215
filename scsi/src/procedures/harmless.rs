//! Commands that send data to a disk but change nothing, and the paths on which that holds.

use crate::disk::{AccessMethod, Identity};
use crate::wire::cdb::{Cdb, Command, opcode};

/// The operation code of VERIFY (10).
const VERIFY_10: u8 = 0x2f;
/// BYTCHK 01b: the disk compares the blocks with the data (SBC-3 5.27).
const COMPARES_DATA: u8 = 0x02;
/// The service action field of PERSISTENT RESERVE OUT, which is zero for REGISTER.
const SERVICE_ACTION: u8 = 0x1f;
/// The length of a REGISTER's parameter list that names no further ports.
const REGISTER_LIST_BYTES: usize = 24;

/// Returns a VERIFY that compares its data with the first `blocks` blocks.
#[must_use]
pub fn verify_cdb(blocks: u16) -> Cdb {
    let [high, low] = blocks.to_be_bytes();
    let bytes = [VERIFY_10, COMPARES_DATA, 0, 0, 0, 0, 0, high, low, 0];
    Cdb::new(&bytes).expect("a CDB may have ten bytes")
}

/// Returns the command whose data the iSCSI initiator sends in a ping, which never reaches the
/// logical unit. No other device supports it.
#[must_use]
pub fn echo_cdb() -> Cdb {
    Command::TestUnitReady.cdb()
}

/// Returns whether a command with this outgoing data leaves every block as it is.
#[must_use]
pub fn changes_no_block(cdb: &Cdb, data: &[u8]) -> bool {
    let (compared, written) = data.split_at(data.len() / 2);
    match cdb.as_bytes().first() {
        Some(&VERIFY_10) => true,
        Some(&opcode::COMPARE_AND_WRITE) => compared == written,
        Some(_) | None => false,
    }
}

/// Returns whether the command is a REGISTER of a key in place of itself.
#[must_use]
pub fn keeps_registration(cdb: &Cdb, data: &[u8]) -> bool {
    let is_register = matches!(
        cdb.as_bytes(),
        [opcode::PERSISTENT_RESERVE_OUT, action, ..] if action & SERVICE_ACTION == 0
    );
    is_register
        && data.len() == REGISTER_LIST_BYTES
        && data[..8] == data[8..16]
        && data[..8] != [0; 8]
}

/// Returns whether commands are known to reach the disk without a hypervisor or a multipath map
/// that interprets them. SAS does not count, because hypervisors emulate such adapters.
#[must_use]
pub fn is_direct(way: AccessMethod, identity: &Identity) -> bool {
    match way {
        AccessMethod::Iscsi | AccessMethod::Emulated | AccessMethod::Nvme => true,
        AccessMethod::SgIo => matches!(identity.transport.as_deref(), Some("iscsi" | "fc")),
        AccessMethod::IocPr => false,
    }
}
