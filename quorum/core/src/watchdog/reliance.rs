//! Decides whether failovers may rely on a node's watchdog, and how long they wait for it.

use super::{DeviceKind, Watchdog};
use quorum_advice::Step;
use std::time::Duration;

/// Returns how long other nodes wait after the end of a lease, given the time from a pet to the
/// reset.
///
/// A keeper can decide to pet, stall for almost that time, and then pet, so the time counts twice.
/// Without systemd's descriptor store, the keeper's death closes the device, which pets it again.
#[must_use]
pub fn failover_wait(reset_time: Duration, has_descriptor_store: bool) -> Duration {
    (reset_time + reset_time / 10) * if has_descriptor_store { 2 } else { 3 }
}

impl Watchdog {
    /// Returns how long other nodes wait for this watchdog after the end of the lease.
    ///
    /// # Errors
    /// Returns why failovers cannot rely on the watchdog.
    pub fn wait(&self) -> Result<Duration, &str> {
        let check = self
            .check
            .as_ref()
            .ok_or("the node has not checked it yet")?;
        let facts = check.as_ref().map_err(String::as_str)?;
        let measured_ms = self.test.as_ref().map(Result::as_ref).transpose();
        let measured_ms = measured_ms.map_err(String::as_str)?;
        match facts.kind {
            _ if self.is_trusted => {}
            DeviceKind::Hardware if measured_ms.is_some() => {}
            DeviceKind::Hardware => return Err("it has not been tested"),
            DeviceKind::Software => return Err("a software watchdog cannot reset a hung kernel"),
            DeviceKind::Virtual => return Err("it stops while its virtual machine is paused"),
        }
        let measured = Duration::from_millis(measured_ms.copied().unwrap_or(0).into());
        let timeout = Duration::from_secs(facts.timeout_s.into());
        Ok(failover_wait(
            measured.max(timeout),
            facts.has_descriptor_store,
        ))
    }

    /// Returns the next step for an operator whose watchdog on `node` cannot be relied on.
    #[must_use]
    pub fn remedy(&self, node: &str) -> String {
        match self.facts() {
            None => format!(
                "correct that on {node}, or run: {}",
                Step::remove_watchdog(node)
            ),
            Some(facts)
                if facts.kind == DeviceKind::Hardware || matches!(self.test, Some(Err(_))) =>
            {
                format!("run: {}", Step::test_watchdog(node))
            }
            Some(_) => format!("to accept that: {}", Step::trust_watchdog(node)),
        }
    }
}
