//! Disk tests that need two machines. They verify that both machines see the same disk, that each
//! locks the other out on every path, and that each can take the disk from the other.
//!
//! ```text
//!   local registers and reserves     remote must see the key before it writes anything
//!   remote takes over                after each step the holder writes through every path,
//!   local takes the disk back        and the other host is refused on every path
//! ```

use super::host::{Host, Request, Response, Status};
use super::preempt;
use crate::reservation::{Key, ReservationType, Verb};
use crate::session::PathAttention;
use std::time::Duration;

/// The reservation type under which all of the holder's paths can write.
pub const RESERVATION_TYPE: ReservationType = ReservationType::WriteExclusiveRegistrantsOnly;

/// The index of each host.
const LOCAL_HOST_INDEX: usize = 0;
const REMOTE_HOST_INDEX: usize = 1;

/// The two hosts during the trial.
pub(super) struct Pair<'a> {
    pub(super) hosts: [&'a mut dyn Host; 2],
    /// The number of each host's paths.
    pub(super) paths: [usize; 2],
    /// One key for each of the three steps.
    pub(super) keys: [Key; 3],
    pub(super) aptpl: bool,
    pub(super) abort: bool,
    pub(super) is_interrupted: &'a dyn Fn() -> bool,
    pub(super) attentions: &'a mut Vec<PathAttention>,
}

/// A record of every two-machine test. A host is named by its index, and this one has 0.
#[derive(Debug, Default)]
pub struct Record {
    /// Whether takeovers used PREEMPT AND ABORT.
    pub abort: bool,
    /// Whether both hosts see the same keys; `None` if that was not tried.
    pub same_disk: Option<Result<(), String>>,
    /// The writes, in their order.
    pub writes: Vec<Write>,
    /// Each host that has tried a takeover, with the time until it had read back a written block.
    pub takeovers: Vec<(usize, Duration, Status)>,
    /// Why the tests ended early.
    pub halted: Option<String>,
}

/// One write through one path. It must succeed on the holder, and conflict on the other host.
#[derive(Debug)]
pub struct Write {
    /// The host that held the reservation.
    pub holder: usize,
    /// The host that wrote.
    pub host: usize,
    /// The index of its path.
    pub path: usize,
    /// The outcome.
    pub status: Status,
}

impl Pair<'_> {
    /// Runs the two-machine tests. The caller must remove the test keys afterwards.
    pub(super) fn run(mut self) -> Record {
        let mut record = Record::default();
        record.halted = self.run_steps(&mut record).err();
        record.abort = self.abort;
        record
    }

    fn run_steps(&mut self, record: &mut Record) -> Result<(), String> {
        let [first, second, third] = self.keys;
        let register = Request::RegisterPaths {
            key: first,
            aptpl: self.aptpl,
        };
        self.expect_success(LOCAL_HOST_INDEX, &register)?;
        let seen = self.expect_success(REMOTE_HOST_INDEX, &Request::FindKey(first));
        record.same_disk = Some(seen.clone());
        seen?;
        self.expect_success(
            LOCAL_HOST_INDEX,
            &Request::Send(Verb::Reserve {
                key: first,
                kind: RESERVATION_TYPE,
            }),
        )?;
        self.try_writes(LOCAL_HOST_INDEX, record);
        for (host, key, victim) in [
            (REMOTE_HOST_INDEX, second, first),
            (LOCAL_HOST_INDEX, third, second),
        ] {
            if (self.is_interrupted)() {
                return Err("interrupted".to_owned());
            }
            let mut response = self.take_over(host, key, victim);
            if self.abort && matches!(response.status, Status::Unsupported(_)) {
                // The disk lacks PREEMPT AND ABORT without declaring that.
                self.abort = false;
                self.expect_success(host, &Request::Unregister { aptpl: self.aptpl })?;
                response = self.take_over(host, key, victim);
            }
            let took = response.took;
            let status = response.into_status(self.attentions);
            record.takeovers.push((host, took, status.clone()));
            if status != Status::Done {
                return Err(status.describe());
            }
            self.try_writes(host, record);
        }
        Ok(())
    }

    fn take_over(&mut self, host: usize, key: Key, victim: Key) -> Response {
        self.hosts[host].ask(&Request::TakeOver {
            key,
            aptpl: self.aptpl,
            preempt: preempt(key, victim, RESERVATION_TYPE, self.abort),
        })
    }

    fn expect_success(&mut self, host: usize, request: &Request) -> Result<(), String> {
        match self.hosts[host].ask(request).into_status(self.attentions) {
            Status::Done => Ok(()),
            other @ (Status::Conflict(_) | Status::Unsupported(_) | Status::Failed(_)) => {
                Err(other.describe())
            }
        }
    }

    /// Writes through every path of both hosts.
    fn try_writes(&mut self, holder: usize, record: &mut Record) {
        for host in [holder, 1 - holder] {
            for path in 0..self.paths[host] {
                let response = self.hosts[host].ask(&Request::Write { path });
                let status = response.into_status(self.attentions);
                record.writes.push(Write {
                    holder,
                    host,
                    path,
                    status,
                });
            }
        }
    }
}
