//! Reads the claimed log back on a separate thread, and repairs what this owner knows.
//!
//! `arbitrate` does not interpret records, so it can only report damage to them.

use super::quorum_log::OwnedLog;
use qlog::{Lsn, Storage};
use quorum_arbiter::arbiter::{Ownership, now};
use quorum_arbiter::log::confirm_owner;
use quorum_arbiter::lun::Lun;
use quorum_arbiter::process::threads::{self, lock};
use quorum_protocol::log_writer::{LogKind, LogWriter, Outcome};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

/// Longer pauses wait for a round instead, so that the disk is closed as soon as the term ends.
const SLEEP_MAX: Duration = Duration::from_millis(100);

/// What reading the log back has found.
pub(super) enum Finding {
    /// Damage, or a failure to read or repair the log.
    Damage(String),
    /// A later claim, which may also be this node's own.
    Superseded,
}

/// Starts the verifying threads, each of which ends with its log.
#[derive(Clone, Default)]
pub(super) struct LogVerifier {
    /// Held during each step.
    step: Arc<Mutex<()>>,
}

impl LogVerifier {
    /// Waits until no thread has a log open, and keeps it so. An open file would fail an unmount.
    pub(super) fn pause(&self) -> MutexGuard<'_, ()> {
        lock(&self.step)
    }

    pub(super) fn start(
        &self,
        log: &Arc<OwnedLog>,
        checkpoint: Option<(Lsn, Vec<u8>)>,
        ownership: Ownership,
        lun: Option<Lun>,
        report: impl Fn(Finding) + Send + 'static,
    ) -> io::Result<()> {
        // A failed read of the log's own storage would prevent the hand-over mark.
        let reader = lun.as_ref().map(Lun::reader);
        let mut writer = LogWriter::new(log, LogKind::Plain, now());
        let (this, log, mut has_failed) = (self.clone(), Arc::downgrade(log), false);
        let verify = move || {
            loop {
                // Under SCSI-2, only a unit attention shows a reset. Right after a round, none is
                // pending that a read could take away from the arbiter.
                let next_round = || ownership.wait_for_proof_beyond(ownership.proved_until());
                let pause = writer.due().saturating_since(now());
                if ownership.key().is_some() && pause < SLEEP_MAX {
                    std::thread::sleep(pause);
                } else if next_round().is_err() {
                    return;
                }
                let _step = this.pause();
                let Some(log) = log.upgrade() else { return };
                let reader = reader.as_ref().map(|reader| reader as &dyn Storage);
                let confirm = || confirm_owner(&ownership, lun.as_ref());
                match writer.tend_and_repair(&log, reader, now, || checkpoint.clone(), confirm) {
                    Ok(None) => {}
                    Ok(Some(Outcome::Intact)) => has_failed = false,
                    Ok(Some(Outcome::Superseded(_))) => return report(Finding::Superseded),
                    Ok(Some(outcome)) => report(Finding::Damage(outcome.to_string())),
                    Err(_) if has_failed || ownership.check().is_err() => {}
                    Err(why) => {
                        has_failed = true;
                        let text = format!("cannot verify or repair the log: {why}");
                        report(Finding::Damage(text));
                    }
                }
            }
        };
        threads::spawn("log-verifier", verify).map(drop)
    }
}
