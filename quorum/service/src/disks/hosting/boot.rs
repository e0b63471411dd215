//! Tells a boot from a restart of the service, for the node's wait for a peer.
//!
//! A file in the runtime directory names the boot in which that wait has ended.

use super::Hosting;
use crate::base::Context;
use crate::base::schedule::{Topics, Wait};
use quorum_arbiter::host::boot_id;
use quorum_arbiter::process::threads;
use quorum_core::node::FreshBoot;
use quorum_net::files;
use std::path::Path;

const FILE: &str = "passed-boot";

impl Hosting {
    /// Returns what the node must know if no earlier service of this boot has ended the wait.
    pub(crate) fn fresh_boot(&self, run: &Path) -> Option<FreshBoot> {
        let passed = std::fs::read_to_string(run.join(FILE));
        let has_passed = passed.is_ok_and(|boot| boot == boot_id().unwrap_or_default());
        if has_passed {
            return None;
        }
        let log = self.own.unit().and_then(|unit| unit.stored_database());
        Some(FreshBoot {
            has_other_hardware: self.own.unit().is_some_and(|it| it.has_other_hardware()),
            ..FreshBoot::new(self.own.wwid(), log.as_ref())
        })
    }

    /// Records the end of the wait. If that fails, the next service only waits again.
    pub(super) fn record_passed_boot(&mut self, cx: &Context, wait: &mut Wait<'_>) {
        if !cx.node.has_passed_boot() {
            return wait.on(Topics::INPUT);
        }
        if std::mem::replace(&mut self.has_recorded_boot, true) {
            return;
        }
        let boot = boot_id().unwrap_or_default();
        let _best_effort = files::replace(&cx.places.run.join(FILE), 0o644, boot.as_bytes());
        if let Some(unit) = self.own.unit().cloned() {
            let _best_effort = threads::spawn("disk-stamp", move || unit.accept_hardware());
        }
    }
}
