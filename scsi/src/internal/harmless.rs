//! Commands that send data to a disk, but cannot change a block.

use crate::wire::cdb::{Cdb, Command, opcode};

/// The operation code of VERIFY (10).
const VERIFY_10: u8 = 0x2f;
/// BYTCHK 01b: the disk compares the blocks with the data (SBC-3 5.27).
const COMPARES_DATA: u8 = 0x02;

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
