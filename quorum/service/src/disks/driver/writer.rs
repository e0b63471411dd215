//! Writes the current term's log on a dedicated thread. Records queued during one write are batched
//! into the next. Between writes, the same thread reads the log back.

use super::Seat;
use qlog::{Cluster, Format, Storage};
use quorum_arbiter::arbiter::{Ownership, Stage, now};
use quorum_arbiter::log::{self, Claimed, ExpectedCluster, LogError};
use quorum_arbiter::lun::{Lun, LunStorage};
use quorum_core::database::Database;
use quorum_core::disks::manager::{
    Guards, LogClaim, LogJob, LogKind, LogOpener, LogUpdate, SharedKeys, TermLog,
};
use quorum_core::times::Times;
use quorum_net::hosted::{ReadPurpose, open_log};
use quorum_net::log_keys::LogKeys;
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::Duration;

enum WriterOrder {
    Claim(Box<(LogClaim, Lun, Ownership, Database)>),
    Job(LogJob),
}

/// Callback for updates about a log. Also receives the ticket under which the log was claimed.
type ReportCallback = Box<dyn Fn(u64, LogUpdate) + Send>;

/// Writes the log whenever this node holds the disk.
#[derive(Debug)]
pub(crate) struct Writer {
    orders: Sender<WriterOrder>,
}

impl Writer {
    /// Starts the thread for a disk that the quorum disk manager controls.
    pub(crate) fn for_slot(
        seat: &Seat,
        times: Times,
        rival: RivalReport,
        report: ReportCallback,
    ) -> io::Result<Self> {
        let (orders, inbox) = channel();
        let work = Worker {
            log_name: seat.log_name(),
            times,
            node: seat.node.0,
            keys: Arc::<LogKeys>::clone(&seat.keys),
            report,
            ticket: 0,
            open: None,
            rival,
        };
        std::thread::Builder::new()
            .name("log".into())
            .spawn(move || work.run(&inbox))?;
        Ok(Self { orders })
    }

    /// Reads the log and begins a new epoch in it. This node must hold the disk. A hosted log is
    /// not read if its contents match `replica`.
    pub(crate) fn claim(&self, claim: LogClaim, lun: Lun, ownership: Ownership, replica: Database) {
        self.send_order(WriterOrder::Claim(Box::new((
            claim, lun, ownership, replica,
        ))));
    }

    pub(crate) fn perform(&self, job: LogJob) {
        self.send_order(WriterOrder::Job(job));
    }

    fn send_order(&self, order: WriterOrder) {
        // Sending fails only if the thread has exited, and then the service is gone too.
        let _ended = self.orders.send(order);
    }
}

/// Set once another node has claimed the log of a disk that this node held. The node then stops
/// contending for that disk, because both would otherwise take turns as the owner.
pub(crate) type RivalReport = Arc<std::sync::OnceLock<String>>;

struct Worker {
    log_name: String,
    times: Times,
    node: u8,
    keys: SharedKeys,
    report: ReportCallback,
    /// The ticket of the latest claim.
    ticket: u64,
    open: Option<OpenLog>,
    rival: RivalReport,
}

struct OpenLog {
    log: TermLog<LunStorage>,
    ownership: Ownership,
    lun: Lun,
}

impl Worker {
    fn run(mut self, inbox: &Receiver<WriterOrder>) {
        let mut held_back = None;
        loop {
            let updates = self.open.as_mut().map(|open| open.log.tend(now));
            self.report_updates(updates.unwrap_or_default());
            let idle = (self.open.as_ref())
                .map_or(Duration::MAX, |open| open.log.due().saturating_since(now()));
            let order = match held_back
                .take()
                .map_or_else(|| inbox.recv_timeout(idle), Ok)
            {
                Ok(order) => order,
                Err(RecvTimeoutError::Timeout) => continue,
                Err(RecvTimeoutError::Disconnected) => return,
            };
            match order {
                WriterOrder::Claim(claim) => {
                    let (claim, lun, ownership, replica) = *claim;
                    (self.open, self.ticket) = (None, claim.ticket);
                    let opened = self.claim(claim, &lun, ownership, &replica);
                    self.report_updates(opened.unwrap_or_else(|why| vec![LogUpdate::Ended(why)]));
                }
                WriterOrder::Job(mut job) => {
                    held_back = inbox.try_iter().find_map(|mut order| match &mut order {
                        WriterOrder::Job(next) => (!job.absorb(next)).then_some(order),
                        WriterOrder::Claim(_) => Some(order),
                    });
                    self.perform(job);
                }
            }
        }
    }

    fn claim(
        &mut self,
        claim: LogClaim,
        lun: &Lun,
        right: Ownership,
        replica: &Database,
    ) -> Result<Vec<LogUpdate>, String> {
        let opener = LogOpener {
            claim: &claim,
            replica,
            keys: &*self.keys,
            is_hosted: lun.is_hosted(),
            confirm_owner: &|| log::confirm_owner(&right, Some(lun)),
            reformat: &|storage: &LunStorage| self.create_empty_log(storage),
            guards: Guards::ALL_ON,
        };
        let report = |update| (self.report)(self.ticket, update);
        // All attempts together can outlast a lease, so each failure is reported before the next.
        let mut failure = None;
        let open = || {
            if let Some(failure) = failure.take() {
                report(failure);
            }
            let read = |storage| open_log(lun, storage, ReadPurpose::Claim, (replica, opener.keys));
            let opened = opener.open(|| lun.owned_by(right.clone()), read, report);
            failure = Some(match &opened {
                Ok((_, log)) => LogUpdate::ClaimFailed {
                    why: "the write that claims the log failed".into(),
                    read: log.database().cloned().map(Box::new),
                },
                Err(why) => LogUpdate::ClaimFailed {
                    why: why.to_string(),
                    read: None,
                },
            });
            Ok(opened?)
        };
        let wanted = ExpectedCluster {
            name: &self.log_name,
            times: Some(&self.times),
        };
        let node = u32::from(self.node);
        let claimed = log::claim_opened(open, &right, wanted, node);
        if let Err(why @ LogError::Claim(qlog::ClaimError::Lost { .. })) = &claimed {
            let refusal = format!(
                "{why} while this node held the disk, as can happen behind gateways with separate \
                 reservations; test the disk with `qctl disk check --with`, and then restart this \
                 node's service"
            );
            let refusal = self.rival.get_or_init(|| refusal).clone();
            right.forfeit();
            return Err(refusal);
        }
        let Claimed { log, replay, .. } = claimed.map_err(|why| why.to_string())?;
        let kind = if lun.is_hosted() {
            LogKind::Hosted
        } else {
            LogKind::Plain
        };
        let (log, opened) =
            TermLog::begin(log, replay, claim, Arc::clone(&self.keys), kind, now())?;
        self.open = Some(OpenLog {
            log,
            ownership: right,
            lun: lun.clone(),
        });
        Ok(opened)
    }

    fn create_empty_log(&self, storage: &LunStorage) -> io::Result<()> {
        let format = Format::for_region(storage.region_bytes(), storage.block_bytes());
        let format = format.map_err(io::Error::other)?;
        let cluster = Cluster {
            name: self.log_name.clone(),
            times: self.times.to_bytes(),
        };
        log::create(storage, format, cluster)
    }

    fn perform(&mut self, job: LogJob) {
        let Some(open) = &mut self.open else {
            return self.report_updates(TermLog::<LunStorage>::without_log(&job));
        };
        if matches!(job, LogJob::Repair(_))
            && let Err(why) = open.lun.confirm_disk()
        {
            self.open = None;
            return self.report_updates([LogUpdate::Ended(why.to_string())]);
        }
        let update = open
            .log
            .perform(job, open.ownership.stage() >= Stage::Owner, now);
        self.report_updates(update);
    }

    fn report_updates(&mut self, update: impl IntoIterator<Item = LogUpdate>) {
        self.open.take_if(|open| open.log.has_ended());
        for update in update {
            (self.report)(self.ticket, update);
        }
    }
}
