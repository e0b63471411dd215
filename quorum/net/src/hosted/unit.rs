//! A hosted disk, implemented as a [`LogicalUnit`] on top of a backing file.
//!
//! Commands are executed one at a time, and each is checked against the reservations when it
//! executes. A barrier (a reset, CLEAR TASK SET, PREEMPT AND ABORT) begins a new era. In the new
//! era, the unit refuses the first request on each of the other connections. A connection has at
//! most one request in flight, so this covers everything that was sent before the barrier.

use super::file::{DiskFile, OpenOutcome, Region};
use super::marks::ChangeCountMarks;
use super::probes::ProbeReply;
use super::roster::Roster;
use super::wire::{Reply, Request, RequestResult, TRANSFER_BYTES_MAX};
use super::{lock, name};
use crate::identity::Fingerprint;
use quorum_arbiter::host::node_files::Places;
use quorum_core::arbitration::log_name_with_id;
use quorum_core::ids::ClusterId;
use quorum_core::times::Times;
use scsi::logical_unit::{BLOCK_BYTES, LogicalUnit, Nexus};
use scsi::reservation::ResetScope;
use scsi::wire::cdb::{Cdb, Command, PrOutAction};
use scsi::wire::sense::Sense;
use scsi::wire::status::Status;
use scsi::wire::transport_id::TransportId;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, OnceLock};
use std::time::{SystemTime, UNIX_EPOCH};

const DISK_FILE_NAME: &str = "quorum-disk";

/// ILLEGAL REQUEST, INVALID FIELD IN CDB, which makes the reader retry with smaller transfers.
const TRANSFER_TOO_LONG_SENSE: Sense = Sense::new(0x05, 0x24, 0x00);

/// Identifies a hosted disk by its cluster and host.
#[derive(Clone, Debug)]
pub struct Label {
    /// The cluster's name.
    pub cluster: String,
    /// The cluster's identifier.
    pub id: ClusterId,
    /// The cluster's arbitration timing.
    pub times: Times,
    /// The fingerprint of the host's key.
    pub host: Fingerprint,
}

impl Label {
    /// Returns the disk's world-wide name.
    pub fn wwid(&self) -> String {
        name::wwid(self.id, self.host)
    }

    fn new_unit(&self) -> LogicalUnit {
        LogicalUnit::new(name::logical_unit_config(self.id, self.host))
    }

    fn create_disk_file(&self, path: &Path, count: u64) -> io::Result<State> {
        let log = qlog::Cluster {
            name: log_name_with_id(&self.cluster, u128::from_be_bytes(self.id.0)),
            times: self.times.to_bytes(),
        };
        let rules = self.new_unit();
        let file = DiskFile::create(path, &self.wwid(), log, &rules, initial_change_count(count))?;
        Ok(State { rules, file })
    }
}

/// Returns the initial change count for a new backing file. The count is derived from the clock, so
/// that it also exceeds earlier counts that only other machines remember.
fn initial_change_count(count: u64) -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    count.max(u64::try_from(now.unwrap_or_default().as_micros()).unwrap_or(0))
}

/// The nexus of the node with this key.
pub(super) fn nexus(node: Fingerprint) -> Nexus {
    let initiator = TransportId::Iscsi {
        name: format!("iqn.2026-01.qctl.node:{node}"),
        isid: Some([0x80, 0, 0, 0, 0, 1]),
    };
    Nexus::new(initiator, 1)
}

struct State {
    rules: LogicalUnit,
    file: DiskFile,
}

/// The disk that this machine hosts.
pub struct HostedUnit {
    label: Label,
    path: PathBuf,
    state: Mutex<State>,
    era: AtomicU64,
    /// Locked during a flush.
    marks: Mutex<ChangeCountMarks>,
    flushed: AtomicU64,
    /// Never locked during file I/O.
    roster: Mutex<Roster>,
    /// The first I/O failure. Once this is set, the unit acknowledges nothing more, because the
    /// page cache may not match the medium after a failed flush.
    failure: OnceLock<String>,
    is_stopping: AtomicBool,
    report: Box<dyn Fn(String) + Send + Sync>,
}

impl HostedUnit {
    /// Replaces the disk's backing file with a new file that contains an empty log. Returns the
    /// disk's world-wide name.
    pub fn format(places: &Places, label: &Label) -> io::Result<String> {
        let mut marks = ChangeCountMarks::open(places, &label.wwid())?;
        let state = label.create_disk_file(&places.state.join(DISK_FILE_NAME), marks.count())?;
        marks.advance_at_startup(state.file.change_count());
        Ok(label.wwid())
    }

    /// Reports a clean shutdown in the replies to probes, and blocks until each node has had time
    /// to send one.
    pub fn announce_stop(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
        std::thread::sleep(super::probes::PAUSE_AFTER_SUCCESS * 2);
    }

    /// Opens or creates the disk's backing file. `report` receives operator messages about the
    /// file, both during and after this call.
    pub fn open(
        places: &Places,
        label: Label,
        roster: Roster,
        report: impl Fn(String) + Send + Sync + 'static,
    ) -> io::Result<Self> {
        let path = places.state.join(DISK_FILE_NAME);
        let named = |why: io::Error| io::Error::other(format!("{}: {why}", path.display()));
        let marks = ChangeCountMarks::open(places, &label.wwid()).map_err(named)?;
        let (state, mismatch) = match DiskFile::open(&path, &label.wwid()).map_err(named)? {
            OpenOutcome::Disk(file, rules, mismatch) => {
                let is_older = file.change_count() < marks.count();
                let older = is_older.then_some("is older than this machine's last write to it");
                let rules = *rules;
                (State { rules, file }, mismatch.or(older))
            }
            OpenOutcome::Missing | OpenOutcome::Unusable => {
                if marks.count() > 0 {
                    report(format!(
                        "{} was missing or damaged, and was recreated with an empty log",
                        path.display()
                    ));
                }
                (
                    label
                        .create_disk_file(&path, marks.count())
                        .map_err(named)?,
                    None,
                )
            }
        };
        let unit = Self {
            label,
            path: path.clone(),
            state: Mutex::new(state),
            era: AtomicU64::new(0),
            flushed: AtomicU64::new(0),
            marks: Mutex::new(marks),
            roster: Mutex::new(roster),
            failure: OnceLock::new(),
            is_stopping: AtomicBool::new(false),
            report: Box::new(report),
        };
        unit.start(&mut lock(&unit.state), mismatch, 0)
            .map_err(named)?;
        Ok(unit)
    }

    /// Powers on the logical unit. If there is a `mismatch`, the unit does not trust its backing
    /// file, and advances the change count beyond `seen`.
    fn start(&self, state: &mut State, mismatch: Option<&str>, seen: u64) -> io::Result<()> {
        let mut marks = lock(&self.marks);
        if let Some(mismatch) = mismatch {
            let count = seen.max(marks.count()).max(state.file.change_count());
            let outcome = if self.roster().is_only_disk {
                state.rules = self.label.new_unit();
                let wwid = self.label.wwid();
                state
                    .file
                    .adopt(&wwid, &state.rules, initial_change_count(count))?;
                "it is the cluster's only quorum disk, so its log is kept and only its reservations are dropped"
            } else {
                *state = self.label.create_disk_file(&self.path, count)?;
                "the disk was emptied, and has no vote until the owner has copied the log to it"
            };
            (self.report)(format!("{} {mismatch}: {outcome}", self.path.display()));
        }
        state.rules.power_cycle();
        marks.advance_at_startup(state.file.change_count());
        self.flushed
            .store(state.file.change_count(), Ordering::Release);
        self.era.fetch_add(1, Ordering::AcqRel);
        Ok(())
    }

    /// Returns whether the disk was last used on other hardware, as in a clone of its machine.
    pub fn has_other_hardware(&self) -> bool {
        lock(&self.state).file.has_other_hardware()
    }

    /// Records that the disk belongs on this machine's hardware. Blocks if that is new.
    pub fn accept_hardware(&self) {
        if let Err(why) = lock(&self.state).file.accept_hardware(&self.label.wwid()) {
            self.fail(&why);
        }
    }

    /// Returns the disk's identity.
    pub const fn label(&self) -> &Label {
        &self.label
    }

    /// Returns a copy of the current roster.
    pub fn roster(&self) -> Roster {
        lock(&self.roster).clone()
    }

    /// Replaces the roster in memory.
    pub fn set_roster(&self, roster: Roster) {
        *lock(&self.roster) = roster;
    }

    pub(super) fn admits(&self, key: Fingerprint) -> bool {
        lock(&self.roster).node(key).is_some()
    }

    /// Returns the failure that has taken the unit out of service, if any.
    pub fn failure(&self) -> Option<&str> {
        self.failure.get().map(String::as_str)
    }

    /// Returns a view for reading blocks without taking the unit's lock. The lock must stay
    /// available for the owner's commands that defend the disk.
    pub(super) fn blocks(&self) -> impl qlog::Storage + use<> {
        Region(lock(&self.state).file.handle())
    }

    pub(super) fn barrier_era(&self) -> u64 {
        self.era.load(Ordering::Acquire)
    }

    /// Handles a request from `node`. Each barrier starts a new era; `era` is the one in which this
    /// connection received its last reply.
    pub(super) fn handle_request(
        &self,
        node: Fingerprint,
        era: &mut u64,
        request: &Request,
    ) -> Reply {
        if !self.admits(node) {
            return Reply::Refused("this machine is not a node of the disk's cluster".into());
        }
        let answered = self.execute(node, era, request);
        if let Err(why) = &answered {
            self.fail(why);
        }
        match (answered, self.failure()) {
            (Ok(Reply::Done(done)), None) => Reply::Done(RequestResult {
                count: self.flushed.load(Ordering::Acquire),
                ..done
            }),
            (Ok(reply), None) => reply,
            (_, why) => Reply::Failed(why.unwrap_or_default().to_owned()),
        }
    }

    fn fail(&self, why: &io::Error) {
        let path = self.path.display();
        let text = format!("{path}: {why}; fix the problem, then restart the service on that host");
        if self.failure.set(text.clone()).is_ok() {
            (self.report)(text);
        }
    }

    fn execute(&self, node: Fingerprint, era: &mut u64, request: &Request) -> io::Result<Reply> {
        let mut state = lock(&self.state);
        if let Some(why) = self.failure() {
            return Ok(Reply::Failed(why.to_owned()));
        }
        let is_overtaken = std::mem::replace(era, self.barrier_era()) != self.barrier_era();
        let (mut done, mut is_barrier, mut flushes) = (RequestResult::default(), false, false);
        match request {
            Request::Hello { cluster, .. } if *cluster != self.label.id => {
                return Ok(Reply::Refused("the disk belongs to another cluster".into()));
            }
            Request::Hello { seen, .. } if *seen > state.file.change_count() => {
                let mismatch = "is older than the version that a node last saw";
                self.start(&mut state, Some(mismatch), *seen)?;
            }
            Request::Hello { .. } | Request::Retire(_) => {}
            Request::Roster(_) => {
                done.data = ProbeReply::own(self.is_stopping.load(Ordering::Relaxed));
            }
            Request::Command { .. } | Request::Reset | Request::ClearTaskSet if is_overtaken => {
                return Ok(Reply::Overtaken);
            }
            Request::Reset => {
                state.rules.reset(ResetScope::Lun);
                is_barrier = true;
            }
            Request::ClearTaskSet => {
                state.rules.clear_task_set(&nexus(node));
                is_barrier = true;
            }
            Request::Command { cdb, data } => {
                let Some(cdb) = Cdb::new(cdb) else {
                    return Ok(Reply::Refused("invalid SCSI command".into()));
                };
                let (command, count) = (
                    Command::parse(cdb.as_bytes()).ok(),
                    state.file.change_count(),
                );
                let executed = state.execute_command(&nexus(node), &cdb, command.as_ref(), data);
                done = executed.inspect_err(|why| self.fail(why))?;
                is_barrier = done.status == Status::GOOD.0
                    && command.as_ref().is_some_and(is_aborting_command);
                flushes = state.file.change_count() != count
                    || matches!(command, Some(Command::SynchronizeCache { .. }));
            }
        }
        if is_barrier {
            self.era.fetch_add(1, Ordering::AcqRel);
        }
        *era = self.barrier_era();
        let (file, count) = (state.file.handle(), state.file.change_count());
        // Unlock before flushing a log write, so that the flush does not delay the owner's
        // reservation checks.
        drop(state);
        if flushes {
            let mut marks = lock(&self.marks);
            if marks.count() < count {
                // The kernel reports a lost write only once, so record the failure before the next
                // flush can run.
                file.sync_data().inspect_err(|why| self.fail(why))?;
                marks.advance(count);
                self.flushed.store(count, Ordering::Release);
            }
        }
        Ok(Reply::Done(done))
    }
}

const fn is_aborting_command(command: &Command) -> bool {
    matches!(
        command,
        Command::PersistentReserveOut {
            action: PrOutAction::PreemptAndAbort,
            ..
        }
    )
}

impl State {
    fn execute_command(
        &mut self,
        nexus: &Nexus,
        cdb: &Cdb,
        command: Option<&Command>,
        data: &[u8],
    ) -> io::Result<RequestResult> {
        if let Some(Command::Read { range, .. }) = command
            && range.blocks() as usize > TRANSFER_BYTES_MAX / BLOCK_BYTES as usize
        {
            return Ok(RequestResult {
                status: Status::CHECK_CONDITION.0,
                sense: TRANSFER_TOO_LONG_SENSE.fixed().to_vec(),
                ..RequestResult::default()
            });
        }
        let reserves = matches!(command, Some(Command::PersistentReserveOut { .. }));
        let before = reserves.then(|| self.rules.clone());
        let outcome = self.rules.execute(nexus, cdb, data, &mut self.file);
        if before.is_some_and(|before| self.rules.persistent_state_differs_from(&before)) {
            self.file.save_reservations(&self.rules)?;
        }
        let sense = outcome.sense.map(|sense| sense.fixed().to_vec());
        Ok(RequestResult {
            count: 0,
            status: outcome.status.0,
            sense: sense.unwrap_or_default(),
            data: outcome.data_in,
            omitted: None,
        })
    }
}
