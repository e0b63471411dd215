//! An election's leader, which commits batches of records to the real log. After a failed write the
//! shipped `Tenancy` decides when it claims the log again, and the shipped `Batch` what it repeats.
//!
//! Checks that the log continues each batch. [`crate::arbitration::log`] has the other checks.

use super::super::tenancies::Report;
use super::{Property, World};
use crate::arbitration::turns::Turn;
use quorum_protocol::log_writer::LogKind;
use quorum_protocol::tenancy::Input;

/// Maximum number of records in one batch.
const BATCH_MAX: u64 = 3;

impl World {
    /// Claims the log if that is due, and otherwise commits a batch.
    pub(super) fn write_as_leader(&mut self, index: usize) {
        let node = &self.nodes[index];
        let claims = node.tenant.must_claim;
        let is_open = self
            .log
            .as_ref()
            .is_some_and(|log| log.is_open(node.number));
        let leads = is_open && node.tenant.service.is_some();
        if !claims && !leads || self.log_must_wait(index, claims) {
            return;
        }
        if !claims {
            for _ in 0..=self.rng.below(BATCH_MAX) {
                self.writes.next += 1;
                self.nodes[index].tenant.batch.push(self.writes.next);
            }
        } else if !self.claim_as_leader(index) {
            return;
        }
        self.write_batch(index);
    }

    /// Returns whether the claim has succeeded.
    fn claim_as_leader(&mut self, index: usize) -> bool {
        self.nodes[index].tenant.must_claim = false;
        self.begin_log_write(index);
        let node = &self.nodes[index];
        let is_resuming = !node.tenant.batch.unwritten().is_empty();
        let log = self.log.as_mut().expect("an election has a log");
        let owner = (node.number, node.key);
        let done = match log.claim(owner, LogKind::Followed, None, &mut self.rng) {
            Ok(done) => done,
            Err(what) => {
                (self.checkers).record_if_violated(Property::Acknowledged, Err(what));
                return false;
            }
        };
        let is_claimed = done.succeeded && self.acknowledge_written(index);
        self.send_abandoned_writes(index, done);
        if is_claimed && is_resuming {
            self.counts.count_turn(Turn::BatchResumed);
        }
        let failed = Input::LogFailed { fenced: false };
        self.send_to_tenancy(
            index,
            if is_claimed {
                Input::LogClaimed
            } else {
                failed
            },
        );
        is_claimed
    }

    fn write_batch(&mut self, index: usize) {
        let node = &self.nodes[index];
        let (number, records) = (node.number, node.tenant.batch.unwritten().to_vec());
        for record in &records {
            self.begin_log_write(index);
            let is_proved = self.may_write(index);
            let log = self.log.as_mut().expect("an election has a log");
            let done = log.append(number, *record, is_proved);
            if !done.succeeded {
                log.drop_handle(number);
                self.send_abandoned_writes(index, done);
                return self.report_to_tenancy(index, Report::WriteFailed);
            }
        }
        if !records.is_empty() && self.acknowledge_written(index) {
            self.report_to_tenancy(index, Report::WriteSucceeded);
        }
    }

    /// Acknowledges the records that the log has. Returns whether it continues the batch.
    fn acknowledge_written(&mut self, index: usize) -> bool {
        let mut log = self.log.take().expect("an election has a log");
        let node = &mut self.nodes[index];
        let (number, next) = (node.number, log.next_lsn(node.number));
        let written = next.map(|next| node.tenant.batch.take_written(next));
        let continues = matches!(written, Some(Ok(_)));
        match written {
            Some(Ok(records)) => {
                for record in records {
                    self.acknowledge_log_record(&mut log, index, record);
                }
            }
            Some(Err(gap)) if !log.is_exposed() => {
                let what = format!("the log of n{number} ends at {next:?}, but {gap:?}");
                (self.checkers).record_if_violated(Property::Acknowledged, Err(what));
            }
            Some(Err(_)) | None => {}
        }
        self.log = Some(log);
        continues
    }
}
