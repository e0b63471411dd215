//! Explains the reservation of an arbiter that may have stopped, and how an operator frees it.

use super::pr;
use super::session::{Reading, Session};
use quorum_protocol::arbitration::KeyParts;
use schemars::JsonSchema;
use serde::Serialize;
use std::io::{self, Write};

/// What must hold before a disk is freed. `qctl disk held` proves neither: it lists no process that
/// is between two attempts, and no mount of one that was killed.
pub(crate) const CHECKS: [&str; 2] = [
    "qctl is stopped on every host and will not restart",
    "no host has the disk mounted or has writes queued for it (the sure way is to reboot each while \
     the disk is still reserved)",
];

/// The limit of `disk pr clear --unregistered`. A key has only a checksum of its owner's times.
pub(crate) const WAIT_CAUTION: &str = "this waits only 7 s for a live owner to react, and a key does \
    not show its owner's timeouts: if the owner was started with --takeover, add --wait with the \
    same duration";

/// How to free a disk that a `qctl` node holds. The disk does not show whether that node runs.
#[derive(Serialize, JsonSchema)]
pub(super) struct Freeing {
    /// The holder's node number.
    node: u8,
    /// What to make sure of before running `command`.
    checks: [&'static str; 2],
    /// The command that frees the disk from this host.
    command: String,
    /// When `command` needs a longer wait; null if it does not wait.
    caution: Option<&'static str>,
}

impl Freeing {
    /// Returns the explanation, if the holder has the key of an arbiter.
    pub(super) fn of(session: &Session, reading: &Reading) -> Option<Self> {
        let holder = KeyParts::decode(reading.state.reservation?.key?)?;
        Some(Self {
            node: holder.node.0,
            checks: CHECKS,
            command: pr::clear_command(session, reading),
            caution: (!pr::is_certain_holder(session, reading)).then_some(WAIT_CAUTION),
        })
    }

    pub(super) fn write_text(&self, page: &mut dyn Write) -> io::Result<()> {
        writeln!(
            page,
            "holder      node {}, which may have stopped: qctl leaves a disk reserved, because a host that lost it \
             earlier may still have queued writes. The next node takes the disk as usual",
            self.node
        )?;
        let [first, second] = self.checks;
        writeln!(
            page,
            "to free it  make sure that {first}, and that {second}; then run"
        )?;
        writeln!(page, "            {}", self.command)?;
        if let Some(caution) = self.caution {
            writeln!(page, "caution     {caution}")?;
        }
        Ok(())
    }
}
