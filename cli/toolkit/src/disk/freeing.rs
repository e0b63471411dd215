//! Explains the reservation of an arbiter that may have stopped, and how an operator frees it.

use super::holder_times::HolderTimes;
use super::pr;
use super::recorded::LogProbe;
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

/// How to complete the command if the holder's times are unknown.
const TIMES_CAUTION: &str = "replace TIMES by that node's --profile or --takeover, such as default \
    or 130s, and NAME by its --cluster, or else qctl";

/// How to free a disk that a `qctl` node holds. The disk does not show whether that node runs.
#[derive(Serialize, JsonSchema)]
pub(super) struct Freeing {
    /// The holder's node number.
    node: u8,
    /// What to make sure of before running `command`.
    checks: [&'static str; 2],
    /// The command that frees the disk from this host.
    command: String,
    /// What to fill in before running `command`; null if it is complete.
    caution: Option<&'static str>,
}

impl Freeing {
    /// Returns the explanation, if the holder has the key of an arbiter.
    pub(super) fn of(session: &Session, reading: &Reading, log: &LogProbe) -> Option<Self> {
        let key = reading.state.reservation?.key?;
        let holder = KeyParts::decode(key)?;
        let log = match log {
            LogProbe::Log(root) => Some(&**root),
            LogProbe::NoLog | LogProbe::Unknown(_) => None,
        };
        let is_recognised = HolderTimes::default().wait_for(key, None, log).is_ok();
        let needs_times = !is_recognised && !pr::is_certain_holder(session, reading);
        Some(Self {
            node: holder.node.0,
            checks: CHECKS,
            command: pr::clear_command(session, reading, needs_times),
            caution: needs_times.then_some(TIMES_CAUTION),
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
