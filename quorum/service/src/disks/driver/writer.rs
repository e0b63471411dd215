//! Writes the current term's log on a dedicated thread. Records queued during one write are batched
//! into the next. Between writes, the same thread reads the log back.

use super::{InitialState, Seat};
use qlog::{Cluster, Format, OpenError, Storage};
use quorum_arbiter::arbiter::{Ownership, Stage};
use quorum_arbiter::log::{Claimed, ExpectedCluster, LogError};
use quorum_arbiter::lun::{Lun, LunStorage};
use quorum_arbiter::read_back::confirm_owner;
use quorum_core::database::Database;
use quorum_core::disks::manager::{LogClaim, LogJob, LogUpdate, Replayed, SharedKeys, TermLog};
use quorum_core::disks::{damage_in, restore};
use quorum_core::ids::Position;
use quorum_core::times::Times;
use quorum_core::update::{Bytes, Record};
use quorum_net::hosted::{ReadPurpose, open_log};
use quorum_net::log_keys::LogKeys;
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::{Duration, Instant};

/// Maximum number of transactions in one write.
const BATCH_MAX: usize = 4096;

/// Idle time after which the writer seals the last transaction. Sealing makes damage to the
/// transaction distinguishable from a torn write. It also saves the next owner from flushing the
/// transaction.
const SEAL_DELAY: Duration = Duration::from_millis(50);

/// A log to claim.
#[derive(Debug)]
pub struct Claim {
    /// The ticket that identifies the reply.
    pub ticket: u64,
    /// The disk.
    pub lun: Lun,
    /// The right to write to the disk.
    pub ownership: Ownership,
    /// The disk's world-wide name, if the cluster may move from this disk to another.
    pub wwid: Option<String>,
    /// The state that the node brings to this log, if any.
    pub brought: Option<InitialState>,
}

enum WriterOrder {
    Claim(Box<(LogClaim, Lun, Ownership, Database)>),
    Job(LogJob),
}

/// Callback for updates about a log. Also receives the ticket under which the log was claimed.
type ReportCallback = Box<dyn Fn(u64, LogUpdate) + Send>;

/// Writes the log whenever this node holds the disk.
#[derive(Debug)]
pub struct Writer {
    orders: Sender<WriterOrder>,
}

impl std::fmt::Debug for WriterOrder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Claim(_) => "claim",
            Self::Job(_) => "job",
        })
    }
}

impl Writer {
    /// Like `start`, for a disk that the quorum disk manager controls.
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

    /// Reads the log and begins a new epoch in it. This node must hold the disk.
    pub fn claim(&self, claim: Claim) {
        let wanted = LogClaim {
            ticket: claim.ticket,
            wwid: claim.wwid,
            brought: claim.brought,
            is_of_a_set: false,
        };
        self.claim_with_replica(wanted, claim.lun, claim.ownership, Database::new());
    }

    /// Like `claim`, but skips reading a hosted log if its contents match the node's replica.
    pub(crate) fn claim_with_replica(
        &self,
        claim: LogClaim,
        lun: Lun,
        ownership: Ownership,
        replica: Database,
    ) {
        self.send_order(WriterOrder::Claim(Box::new((
            claim, lun, ownership, replica,
        ))));
    }

    pub(crate) fn perform(&self, job: LogJob) {
        self.send_order(WriterOrder::Job(job));
    }

    /// Appends the records in order. [`LogUpdate::Durable`] reports how far they are durable.
    pub fn append(&self, records: Vec<Record>) {
        self.perform(LogJob::Append(records));
    }

    /// Stores a checkpoint of the database as of this position.
    pub fn checkpoint(&self, upto: Position, database: Bytes) {
        self.perform(LogJob::Checkpoint(upto, database));
    }

    /// Writes the hand-over marker after all appended records.
    pub fn park(&self) {
        self.perform(LogJob::Park);
    }

    /// Closes the log at the end of a term. The handle accepts no more writes.
    pub fn close(&self) {
        self.perform(LogJob::Close);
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
    since: Instant,
}

impl Worker {
    fn run(mut self, inbox: &Receiver<WriterOrder>) {
        let mut held_back = None;
        while let Some(order) = held_back.take().or_else(|| self.wait_for_order(inbox)) {
            match order {
                WriterOrder::Claim(claim) => {
                    let (claim, lun, ownership, replica) = *claim;
                    (self.open, self.ticket) = (None, claim.ticket);
                    let opened = self.claim(claim, &lun, ownership, &replica);
                    (self.report)(self.ticket, opened.unwrap_or_else(LogUpdate::Ended));
                }
                WriterOrder::Job(LogJob::Append(mut records)) => {
                    while records.len() < BATCH_MAX && held_back.is_none() {
                        match inbox.try_recv() {
                            Ok(WriterOrder::Job(LogJob::Append(more))) => records.extend(more),
                            Ok(other @ (WriterOrder::Claim(_) | WriterOrder::Job(_))) => {
                                held_back = Some(other);
                            }
                            Err(_) => break,
                        }
                    }
                    self.perform(LogJob::Append(records));
                }
                WriterOrder::Job(job) => self.perform(job),
            }
        }
    }

    /// Waits for the next order. Meanwhile, seals the log and reads it back.
    fn wait_for_order(&mut self, inbox: &Receiver<WriterOrder>) -> Option<WriterOrder> {
        loop {
            if let Some(open) = &mut self.open {
                let update = open
                    .log
                    .verify(open.lun.is_hosted(), || open.since.elapsed());
                self.report_updates(update);
            }
            if let Some(open) = &mut self.open {
                let update = open.log.erase_plain_copies(|| open.since.elapsed());
                self.report_updates(update);
            }
            let Some(OpenLog { log, since, .. }) = &mut self.open else {
                return inbox.recv().ok();
            };
            let idle = if log.wants_seal() {
                SEAL_DELAY
            } else {
                log.maintenance_due().saturating_sub(since.elapsed())
            };
            match inbox.recv_timeout(idle) {
                Ok(order) => return Some(order),
                Err(RecvTimeoutError::Timeout) => {
                    let update = log.seal();
                    self.report_updates(update);
                }
                Err(RecvTimeoutError::Disconnected) => return None,
            }
        }
    }

    fn claim(
        &mut self,
        claim: LogClaim,
        lun: &Lun,
        right: Ownership,
        replica: &Database,
    ) -> Result<LogUpdate, String> {
        // All attempts together can outlast a lease, so each failure is reported before the next.
        let (mut failure, mut damage) = (None, None);
        let open = || {
            if let Some(failure) = failure.take() {
                (self.report)(self.ticket, failure);
            }
            let mut opened = open_log(
                lun,
                lun.owned_by(right.clone()),
                ReadPurpose::Claim,
                (replica, &*self.keys),
            );
            let may_refill = claim.is_of_a_set && claim.brought.is_some();
            let lacks_key = may_refill
                && (opened.as_mut()).is_ok_and(|(_, log)| log.decrypt(&*self.keys).is_err());
            // A shared disk without any trace of a log may have been put to another use.
            let has_no_root = matches!(opened, Err(OpenError::NoSuperblock { .. }))
                || lun.is_hosted() && matches!(opened, Err(OpenError::NotALog));
            damage = damage_in(&opened)
                .or_else(|| has_no_root.then(|| "every superblock".into()))
                .or_else(|| lacks_key.then(|| "values with a lost key".into()));
            if let Some(what) = &damage {
                let storage = lun.owned_by(right.clone());
                let restored = if !has_no_root && !lacks_key {
                    restore(storage, &claim, replica, &*self.keys)?
                } else if may_refill {
                    confirm_owner(&right, Some(lun))?;
                    self.create_empty_log(&storage)?;
                    Some((qlog::open(storage, &mut ())?, Replayed::default()))
                } else {
                    None
                };
                let Some(restored) = restored else {
                    (self.report)(self.ticket, LogUpdate::Unrecoverable(what.clone()));
                    let why = format!("it is damaged ({what})");
                    return Err(LogError::Storage(io::Error::other(why)));
                };
                confirm_owner(&right, Some(lun))?;
                opened = Ok(restored);
            }
            if let Ok((_, log)) = &mut opened
                && let Err(why) = log.decrypt(&*self.keys)
            {
                (self.report)(self.ticket, LogUpdate::LacksKey);
                return Err(LogError::Storage(io::Error::other(why)));
            }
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
        let claimed = quorum_arbiter::log::claim_opened(open, &right, wanted, node);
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
        let (mut log, opened) = TermLog::begin(log, replay, claim, Arc::clone(&self.keys))?;
        self.report_updates(log.take_recent());
        self.report_updates(damage.map(LogUpdate::Repaired));
        self.open = Some(OpenLog {
            log,
            ownership: right,
            lun: lun.clone(),
            since: Instant::now(),
        });
        Ok(opened)
    }

    /// Formats a disk of a set. It has no vote until the owner has filled it.
    fn create_empty_log(&self, storage: &LunStorage) -> io::Result<()> {
        let format = Format::for_region(storage.region_bytes(), storage.block_bytes());
        let format = format.map_err(io::Error::other)?;
        let cluster = Cluster {
            name: self.log_name.clone(),
            times: self.times.to_bytes(),
        };
        // A single flush could exceed the command timeout. A failed one also fails the next write.
        let mut flush = |_| drop(storage.flush());
        qlog::create(storage, format, cluster, &mut flush).map_err(io::Error::other)?;
        Ok(())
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
            .perform(job, open.ownership.stage() >= Stage::Owner);
        self.report_updates(update);
    }

    fn report_updates(&mut self, update: impl IntoIterator<Item = LogUpdate>) {
        self.open.take_if(|open| open.log.has_ended());
        for update in update {
            (self.report)(self.ticket, update);
        }
    }
}
