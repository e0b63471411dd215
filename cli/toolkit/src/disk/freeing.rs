//! Explains the reservation of an arbiter that may have stopped, and how an operator frees it.

use super::holder_times::HolderTimes;
use super::pr;
use super::recorded::LogProbe;
use super::session::Session;
use crate::common::words::quoted;
use qlog::Root;
use quorum_protocol::arbitration::{KeyParts, StopMark};
use schemars::JsonSchema;
use scsi::reservation::Key;
use scsi::session::Reading;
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
    /// Whether the holder has parked the disk, or has left a stop mark.
    #[serde(skip)]
    has_stopped: bool,
    #[serde(skip)]
    outlook: String,
}

/// Returns whether the holder of `key` has stopped, and has said so in that key or in its log.
pub(super) fn has_stopped(log: Option<&Root>, key: Key) -> bool {
    let parked = log.and_then(|root| root.parked);
    StopMark::decode(key).is_some() || parked.is_some_and(|it| it.owner.key == key.get())
}

/// Says who takes the disk from a holder that has stopped.
pub(super) fn describe_outlook(holder: Key) -> String {
    match StopMark::decode(holder).and_then(|mark| mark.successor) {
        Some(node) => format!(
            "node {} takes the disk at once, and any other after its wait",
            node.0
        ),
        None => "the next node takes the disk at once".to_owned(),
    }
}

impl Freeing {
    /// Returns the explanation, if the holder has the key of an arbiter.
    pub(super) fn of(session: &Session, reading: &Reading, log: &LogProbe) -> Option<Self> {
        let key = reading.state.reservation?.key?;
        let holder = KeyParts::attribute(key)?;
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
            has_stopped: has_stopped(log, key),
            outlook: describe_outlook(key),
        })
    }

    /// Writes the steps if the holder has stopped or they are `wanted`, and else how to get them.
    pub(super) fn write_text(
        &self,
        page: &mut dyn Write,
        disk: &str,
        wanted: bool,
    ) -> io::Result<()> {
        let (node, disk) = (self.node, quoted(disk));
        if self.has_stopped {
            writeln!(
                page,
                "holder      node {node}, which has stopped; {}",
                self.outlook
            )?;
        } else {
            writeln!(
                page,
                "holder      node {node}, which may be running; `qctl disk status {disk}` looks for signs of that. If \
                 it has stopped, the next node takes the disk as usual"
            )?;
        }
        if !self.has_stopped && !wanted {
            return writeln!(
                page,
                "to free it  for another use, follow the steps of `qctl disk show {disk} --how-to-free`"
            );
        }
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
