//! Contends for a quorum disk on the node's behalf. Starts a new arbiter for each term of disk
//! ownership.

use super::Seat;
use super::aptpl_consent::AptplConsent;
use super::recognition::DiskRecord;
use super::writer::RivalReport;
use qlog::{Cluster, Format, Storage};
use quorum_arbiter::arbiter::{
    Arbiter, ArbiterEvent, ContendOptions, Notice, Ownership, QuorumLog, Scheduling, Settings,
    StartError,
};
use quorum_arbiter::host::now;
use quorum_arbiter::log::ExpectedCluster;
use quorum_arbiter::lun::{Lun, LunReader};
use quorum_arbiter::process::threads;
use quorum_arbiter::process::threads::ReservedThread;
use quorum_arbiter::setup::{
    ExpectedDisk, Guards, LocalUse, OPEN_TIMEOUT, SessionLocks, SharedContent, name_in_files,
};
use quorum_core::arbitration::rehearsal::ChangeEvidence;
use quorum_core::arbitration::{ClusterTag, Config, KeyMarks, Mode, StopMarks};
use quorum_core::database::Database;
use quorum_core::disks::damage_in;
use quorum_core::disks::manager::{
    ArbiterOrder, Contention, Hold, LogState, SlotEvent, SlotTransition, Step,
};
use quorum_core::times::Times;
use quorum_net::hosted::{DiskName, ReadPurpose, open_log};
use scsi::disk::{Disk, Identity, Options, Purpose, has_name, open_promptly, preview_arbiter};
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

enum ContenderOrder {
    Arbiter(ArbiterOrder),
    /// The WWIDs of the disks that may lack APTPL.
    AcceptNoAptpl(Vec<String>),
    /// The WWID of a disk that was started without one.
    Expect(String),
    /// What identifies the disk while no WWID is expected.
    Recognise(DiskRecord),
    /// Reads the log. Carries the node's replica of the database.
    ReadLog(Box<Database>),
    /// The result of reading the log.
    LogRead(SlotEvent),
    Notice(Notice),
    /// The arbiter has exited, and all its notices have been reported.
    ArbiterExited,
}

/// Callback for updates about one quorum disk. An update that reports the disk as held includes the
/// `Ownership` needed to write to the disk.
type ReportCallback = Box<dyn Fn(SlotEvent, Option<Ownership>) + Send>;

/// A term of contending or owning.
struct Term {
    arbiter: Arc<Arbiter>,
    lun: Lun,
    wwid: Option<String>,
}

/// Contends for one quorum disk and holds it for this node. To the disk, dropping the contender
/// looks like a crash.
#[derive(Debug)]
pub struct Contender {
    orders: Sender<ContenderOrder>,
    current_term: CurrentTerm,
    /// The `KeyMarks` flags for this node's keys, as last set by the service.
    marks: Arc<AtomicU8>,
    /// Whether another copy of this node is known to run.
    is_twin: Arc<AtomicBool>,
    /// Whether a mount of the disk may appear without another term.
    may_mount: Arc<AtomicBool>,
}

type CurrentTerm = Arc<Mutex<Option<Term>>>;

/// Gives any thread access to the time of a contender's reservation changes.
pub(crate) struct ChangeTimer(Weak<Mutex<Option<Term>>>);

impl ChangeTimer {
    /// Returns what the current arbiter has measured.
    pub(crate) fn evidence(&self) -> Option<ChangeEvidence> {
        self.with_arbiter(Arbiter::change_evidence)
    }

    /// Has the current arbiter time a change after its next reservation check.
    pub(crate) fn request(&self) {
        self.with_arbiter(Arbiter::time_change);
    }

    fn with_arbiter<T>(&self, act: impl FnOnce(&Arbiter) -> T) -> Option<T> {
        let current_term = self.0.upgrade()?;
        let term = lock(&current_term);
        term.as_ref().map(|term| act(&term.arbiter))
    }
}

impl std::fmt::Debug for Term {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "over {:?}", self.lun)
    }
}

impl std::fmt::Debug for ContenderOrder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Arbiter(_) => "for the arbiter",
            Self::AcceptNoAptpl(_) => "accept no APTPL",
            Self::ReadLog(_) => "look",
            Self::LogRead(_) => "looked",
            Self::Notice(_) => "notice",
            Self::Expect(_) => "expect",
            Self::Recognise(_) => "recognise",
            Self::ArbiterExited => "over",
        })
    }
}

impl Contender {
    /// Like `start`, for a disk that the quorum disk manager controls. If `wwid` is given, rejects
    /// any disk with a different world-wide name, even if the configured name later resolves to
    /// that disk. The keys carry the tag of the `founding` times, whichever are in effect.
    pub(crate) fn for_slot(
        seat: Seat,
        founding: Times,
        wwid: Option<String>,
        rival: RivalReport,
        report: ReportCallback,
    ) -> io::Result<Self> {
        let (orders, inbox) = channel();
        let (current_term, marks) = (CurrentTerm::default(), Arc::default());
        let (is_twin, may_mount) = (Arc::default(), Arc::default());
        let work = Worker {
            may_mount: Arc::clone(&may_mount),
            is_twin: Arc::clone(&is_twin),
            marks: Arc::clone(&marks),
            seat,
            founding,
            wwid,
            rival,
            record: None,
            report,
            contention: Contention::default(),
            current_term: Arc::clone(&current_term),
            is_reading_log: false,
            aptpl_consent: AptplConsent::default(),
            orders: orders.clone(),
        };
        std::thread::Builder::new()
            .name("contender".into())
            .spawn(move || work.run(&inbox))?;
        Ok(Self {
            orders,
            current_term,
            marks,
            is_twin,
            may_mount,
        })
    }

    /// Registers this node's key, but does not take the disk until [`Self::contend`] is called.
    pub fn register_only(&self) {
        self.send_arbiter_order(ArbiterOrder::StandInLine);
    }

    /// Contends until the disk is won or the node withdraws.
    pub fn contend(&self) {
        self.send_arbiter_order(ArbiterOrder::Contend);
    }

    /// Stops contending. An owner releases the disk.
    pub fn withdraw(&self) {
        self.send_arbiter_order(ArbiterOrder::Withdraw);
    }

    /// Hands the disk over once the hand-over marker is in the log. This node keeps holding the
    /// disk until its successor, which reads the marker, takes it.
    pub fn park(&self) {
        self.send_arbiter_order(ArbiterOrder::Park);
    }

    /// Releases the disk and stops contending permanently.
    pub fn leave(self) {
        self.send_arbiter_order(ArbiterOrder::Leave);
    }

    /// Like `look`, but skips reading the log of a hosted disk if the log matches `replica`, the
    /// node's copy of the database.
    pub(crate) fn read_log_with(&self, replica: Database) {
        self.send(ContenderOrder::ReadLog(Box::new(replica)));
    }

    /// Lets later terms use the disks with these WWIDs although they lack APTPL.
    pub(crate) fn accept_no_aptpl(&self, wwids: &[String]) {
        self.send(ContenderOrder::AcceptNoAptpl(wwids.to_vec()));
    }

    /// Sets whether another copy of this node runs. If so, an arbiter that has not won withdraws,
    /// and no other starts, since even its login could end the original's session.
    pub(crate) fn set_twin(&self, is_twin: bool) {
        self.is_twin.store(is_twin, Ordering::Release);
        if is_twin
            && let Some(term) = &*lock(&self.current_term)
            && term.arbiter.ownership().is_none()
        {
            term.arbiter.release();
        }
    }

    /// Sets whether a new arbiter must expect a mount that the host does not show yet.
    pub(crate) fn set_may_mount(&self, may_mount: bool) {
        self.may_mount.store(may_mount, Ordering::Release);
    }

    /// Makes later terms reject any disk but `wwid`, unless a WWID is expected already.
    pub(crate) fn expect_disk(&self, wwid: &str) {
        self.send(ContenderOrder::Expect(wwid.to_owned()));
    }

    /// Makes later terms reject a disk that has neither the recorded name nor the cluster's log.
    pub(crate) fn recognise_by(&self, record: DiskRecord) {
        self.send(ContenderOrder::Recognise(record));
    }

    /// Returns the held disk's paths that have worked for `time` without being registered.
    pub(crate) fn unwritable_paths(&self, time: Duration) -> Vec<String> {
        let term = lock(&self.current_term);
        term.iter()
            .flat_map(|term| term.lun.unwritable_paths(time))
            .collect()
    }

    pub(crate) fn change_timer(&self) -> ChangeTimer {
        ChangeTimer(Arc::downgrade(&self.current_term))
    }

    pub(crate) fn send_arbiter_order(&self, order: ArbiterOrder) {
        self.send(ContenderOrder::Arbiter(order));
    }

    fn send(&self, order: ContenderOrder) {
        // Sending fails only if the thread has exited, and then the service is gone too.
        let _ended = self.orders.send(order);
    }

    /// Signals that the node is healthy and that the arbiter should keep defending the disk. The
    /// node's reservation keys advertise `is_reached`: whether the node is reachable over a
    /// network. Blocks only briefly.
    pub fn feed(&self, is_reached: bool) {
        self.feed_with(KeyMarks::new(is_reached));
    }

    /// Like [`Self::feed`], but takes the values of all the flags in the node's keys.
    pub(crate) fn feed_with(&self, marks: KeyMarks) {
        self.marks.store(marks.to_bits(), Ordering::Release);
        if let Some(term) = &*lock(&self.current_term) {
            term.arbiter.set_marks(marks);
            term.arbiter.feed();
        }
    }

    /// Checks the log for the hand-over marker immediately, because another node has handed the
    /// disk over.
    pub fn handed_over(&self) {
        self.send_arbiter_order(ArbiterOrder::LookForMark);
    }

    /// Records that the log has been claimed under this incarnation.
    pub fn claimed(&self, incarnation: u64) {
        if let Some(term) = &*lock(&self.current_term) {
            term.arbiter.record_log_claim(incarnation);
        }
    }

    /// Returns the current term's ownership, while this node owns the disk.
    #[must_use]
    pub fn ownership(&self) -> Option<Ownership> {
        let current_term = lock(&self.current_term);
        current_term
            .as_ref()
            .and_then(|term| term.arbiter.ownership())
    }

    /// Returns the world-wide name of the contended disk, if it has one.
    #[must_use]
    pub fn wwid(&self) -> Option<String> {
        lock(&self.current_term).as_ref()?.wwid.clone()
    }

    /// Returns the logical unit that holds the current term's log.
    #[must_use]
    pub fn lun(&self) -> Option<Lun> {
        lock(&self.current_term)
            .as_ref()
            .map(|term| term.lun.clone())
    }
}

fn lock(current_term: &CurrentTerm) -> std::sync::MutexGuard<'_, Option<Term>> {
    current_term.lock().unwrap_or_else(PoisonError::into_inner)
}

struct Worker {
    seat: Seat,
    /// The times with which the cluster was created.
    founding: Times,
    wwid: Option<String>,
    rival: RivalReport,
    record: Option<DiskRecord>,
    report: ReportCallback,
    contention: Contention,
    current_term: CurrentTerm,
    marks: Arc<AtomicU8>,
    is_twin: Arc<AtomicBool>,
    may_mount: Arc<AtomicBool>,
    /// Whether a separate thread is reading the log.
    is_reading_log: bool,
    aptpl_consent: AptplConsent,
    orders: Sender<ContenderOrder>,
}

impl Worker {
    fn run(mut self, inbox: &Receiver<ContenderOrder>) {
        while !self.contention.is_over() {
            let order = match self.contention.next_deadline() {
                Some(due) => inbox.recv_timeout(due.saturating_since(now())),
                None => inbox.recv().map_err(RecvTimeoutError::from),
            };
            match order {
                Ok(order) => self.handle(order),
                Err(RecvTimeoutError::Timeout) => self.contention.tick(now()),
                Err(RecvTimeoutError::Disconnected) => return,
            }
            self.run_steps();
        }
    }

    fn handle(&mut self, order: ContenderOrder) {
        match order {
            ContenderOrder::Arbiter(order) => self.contention.handle_order(order),
            ContenderOrder::AcceptNoAptpl(wwids) => self.aptpl_consent.add(&wwids),
            ContenderOrder::Expect(wwid) => self.wwid = self.wwid.take().or(Some(wwid)),
            ContenderOrder::Recognise(record) => self.record = Some(record),
            ContenderOrder::ReadLog(replica) => self.spawn_log_read(*replica),
            ContenderOrder::LogRead(found) => {
                self.is_reading_log = false;
                (self.report)(found, None);
            }
            ContenderOrder::Notice(notice) => {
                if let ArbiterEvent::Arbitration(event) = notice.what {
                    self.aptpl_consent.on_arbiter_event(&event);
                    self.contention.on_arbiter_event(&event);
                    self.run_steps();
                    (self.report)(SlotEvent::Event(event), None);
                }
            }
            ContenderOrder::ArbiterExited => {
                // Drop the term outside the lock. Dropping it closes the disk, which is slow if the
                // disk is dead, and the node takes this lock on every heartbeat.
                let over = lock(&self.current_term).take();
                drop(over);
                self.contention.on_arbiter_exited(now());
            }
        }
    }

    fn run_steps(&mut self) {
        while let Some(step) = self.contention.poll_step() {
            match step {
                Step::Start {
                    in_line,
                    asks_first,
                } => self.begin_term(ContendOptions {
                    in_line,
                    asks_first,
                    // Set just before the start.
                    marks: None,
                    scheduling: Scheduling::default(),
                    outlasts_pauses: false,
                    keeps_disk_closed: true,
                    announces_withdrawal: false,
                    stop_marks: StopMarks::Ignored,
                }),
                Step::MayTake => self.with_arbiter(Arbiter::start_contending),
                Step::Permit => self.with_arbiter(Arbiter::permit),
                Step::AllowOpening => self.with_arbiter(Arbiter::allow_opening),
                Step::Release => self.with_arbiter(Arbiter::release),
                Step::Park => self.with_arbiter(Arbiter::park),
                Step::LookForMark => self.with_arbiter(Arbiter::notify_handover),
                Step::Report(turn) => match turn {
                    SlotTransition::Held => self.report_hold(SlotEvent::Held),
                    SlotTransition::Owner => self.report_hold(SlotEvent::Owner),
                    SlotTransition::Ended(ended) => (self.report)(SlotEvent::Ended(ended), None),
                    SlotTransition::CannotContend(why) => {
                        (self.report)(SlotEvent::CannotContend(why), None);
                    }
                },
            }
        }
    }

    fn with_arbiter(&self, act: impl FnOnce(&Arbiter)) {
        if let Some(term) = &*lock(&self.current_term) {
            act(&term.arbiter);
        }
    }

    fn report_hold(&self, update: fn(Hold) -> SlotEvent) {
        let held = |term: &Term| Some((term.arbiter.ownership()?, term.wwid.clone()));
        let Some((ownership, wwid)) = lock(&self.current_term).as_ref().and_then(held) else {
            return;
        };
        let hold = Hold {
            earlier_until: ownership.earlier_owner_until(),
            after_mark: ownership.was_handed_over(),
            proof: ownership.last_proof(),
            wwid,
        };
        (self.report)(update(hold), Some(ownership));
    }

    fn begin_term(&mut self, manner: ContendOptions) {
        let relay =
            ReservedThread::new("notices").map_err(|why| format!("cannot start a thread: {why}"));
        let (relay, term) = match relay.and_then(|relay| Ok((relay, self.start(manner)?))) {
            Ok(started) => started,
            Err(why) => return self.contention.on_start_failed(now(), why),
        };
        let notices = term.arbiter.notices();
        notices.skip_round_events();
        *lock(&self.current_term) = Some(term);
        let orders = self.orders.clone();
        relay.run(move || {
            while let Some(notice) = notices.next() {
                if orders.send(ContenderOrder::Notice(notice)).is_err() {
                    return;
                }
            }
            let _ended = orders.send(ContenderOrder::ArbiterExited);
        });
    }

    /// Reads the log on a separate thread, so that an unresponsive disk blocks nothing else.
    fn spawn_log_read(&mut self, replica: Database) {
        if std::mem::replace(&mut self.is_reading_log, true) {
            return;
        }
        let (seat, wwid, orders) = (self.seat.clone(), self.wwid.clone(), self.orders.clone());
        let lun = lock(&self.current_term)
            .as_ref()
            .map(|term| term.lun.clone());
        let started = threads::spawn("log-read", move || {
            // A node that is not contending does not have the disk open.
            let lun = lun.or_else(|| {
                let opened = open(&seat, OPEN_TIMEOUT, seat.times.command_bound);
                let (disk, lun) = opened.ok()?;
                expected_disk(wwid.as_deref()).check(&disk).ok()?;
                Some(lun)
            });
            let found = lun.map_or(SlotEvent::Seen(None), |lun| {
                inspect_log(&seat, &lun, &replica)
            });
            let _ended = orders.send(ContenderOrder::LogRead(found));
        });
        if started.is_err() {
            let _ended = self
                .orders
                .send(ContenderOrder::LogRead(SlotEvent::Seen(None)));
        }
    }

    fn start(&mut self, mut manner: ContendOptions) -> Result<Term, String> {
        if let Some(report) = self.rival.get() {
            return Err(report.clone());
        }
        if self.is_twin.load(Ordering::Acquire) {
            return Err("another copy of this node is running".to_owned());
        }
        let guards = Guards {
            expected: expected_disk(self.wwid.as_deref()),
            // The cluster's database and the node's seat record the disk.
            known_disks: None,
            local_use: LocalUse::WhileHeld,
            // The content was checked before the cluster's log replaced it.
            shared_content: SharedContent::Unchecked,
        };
        let (sessions, url) = lock_sessions(&self.seat)?;
        let mut seat = self.seat.clone();
        let name = std::mem::replace(&mut seat.disk, url);
        let transport =
            |purpose| open_disk(&seat, purpose, OPEN_TIMEOUT).map(|disk| Disk { name, ..disk });
        let checked = guards.open(sessions, transport, |why| why.to_string())?;
        // Read the flag before the host's mounts, so that one of them shows a mount that completes.
        let may_mount = self.may_mount.load(Ordering::Acquire);
        let (mut ready, _no_warnings) = checked.drain().map_err(|why| why.to_string())?;
        if may_mount {
            ready.expect_writes();
        }
        ready.rehearse_changes();
        let disk = ready.disk();
        let lun = log_region(&self.seat, disk, self.seat.times.command_bound)?;
        let mut settings = self.settings(disk);
        let read_log = || read_log_state(&self.seat, &lun, &Database::new());
        let recorded = self.record.as_ref().and_then(|record| record.name.as_ref());
        let recorded = self.wwid.as_ref().or(recorded);
        let known = recorded.filter(|name| has_name(&disk.identity, name));
        if let (Some(record), None) = (&self.record, known) {
            let read_position = || Some(read_log()?.database.position());
            record.check(&self.seat, disk, &lun, read_position)?;
        }
        let unnamed = recorded.filter(|name| !super::recognition::is_wwid(name));
        settings.config.policy.accept_no_aptpl = self.aptpl_consent.covers(disk, unnamed, read_log);
        let wwid = known.or(disk.identity.wwid.as_ref()).cloned();
        let address = disk
            .identity
            .address
            .filter(|_| self.seat.mode == Mode::Spc2);
        let log: Box<dyn QuorumLog> = if lun.is_hosted() {
            Box::new(NoReadAheadLog(lun.reader()))
        } else {
            Box::new(lun.reader())
        };
        // Load the key flags only now. Opening the disk may have taken seconds, and they may have
        // changed in that time.
        manner.marks = Some(KeyMarks::from_bits(self.marks.load(Ordering::Acquire)));
        let arbiter = ready
            .contend(Some(&lun), Some(log), settings, manner)
            .map_err(|why: StartError| why.to_string())?;
        if let Some(address) = address {
            // A missed reset can cost a live owner the disk, which is no reason not to contend.
            drop(arbiter.watch_for_resets(&address.to_string()));
        }
        Ok(Term {
            arbiter: Arc::new(arbiter),
            lun,
            wwid,
        })
    }

    fn settings(&self, disk: &Disk) -> Settings {
        let seat = &self.seat;
        let (name, id) = &seat.cluster;
        let mut config = Config::new(seat.mode, name, seat.node, seat.times);
        let tag = ClusterTag::with_id(name, u128::from_be_bytes(id.0), &self.founding);
        // The cluster's own rules keep mixed times safe, so the tag must not check them.
        config.cluster = ClusterTag::from_bits(tag.bits());
        config.policy.wait = true;
        // The admission of a new disk decides this. A refusal here would stop running groups.
        config.policy.accept_no_barrier = true;
        Settings {
            config,
            wwid: name_in_files(disk, &seat.runtime_dir),
            nexuses: Vec::new(),
            state_dir: seat.state_dir.clone(),
            runtime_dir: seat.runtime_dir.clone(),
            watchdog: None,
        }
    }
}

/// A log reader without read-ahead. The log's host provides a summary, so reading ahead would only
/// waste bandwidth.
struct NoReadAheadLog(LunReader);

impl QuorumLog for NoReadAheadLog {
    fn root(&mut self) -> Result<qlog::Root, String> {
        self.0.root()
    }
}

/// Insists on a slot's WWID, because a set of quorum disks must never contain the same disk twice.
fn expected_disk(wwid: Option<&str>) -> ExpectedDisk<'_> {
    wwid.map_or(ExpectedDisk::Any, ExpectedDisk::Wwid)
}

/// Opens the disk and its log region without contending. `command_bound` is the timeout of each
/// command on that region.
pub(super) fn open(
    seat: &Seat,
    bound: Duration,
    command_bound: Duration,
) -> Result<(Disk, Lun), String> {
    let mut disk = open_disk(seat, Purpose::Verb, bound)?;
    let lun = log_region(seat, &mut disk, command_bound)?;
    Ok((disk, lun))
}

pub(super) fn log_region(
    seat: &Seat,
    disk: &mut Disk,
    command_bound: Duration,
) -> Result<Lun, String> {
    let hosted = DiskName::parse(&seat.disk).map(|_| seat.times.self_stop);
    let whole = Lun::on_any_disk(disk, command_bound, hosted).map_err(|why| why.to_string())?;
    match &seat.log_bytes {
        Some(bytes) => whole.part(bytes.clone()).map_err(|why| why.to_string()),
        None => Ok(whole),
    }
}

/// Locks the arbiter's iSCSI sessions, and returns the name under which to open the disk.
fn lock_sessions(seat: &Seat) -> Result<(SessionLocks, String), String> {
    let options = disk_options(seat, Purpose::Arbitrate, OPEN_TIMEOUT);
    let preview = preview_arbiter(&seat.disk, &options).map_err(|why| why.to_string())?;
    let Some(preview) = preview else {
        return Ok((SessionLocks::NOT_NEEDED, seat.disk.clone()));
    };
    let former = SessionLocks::keep_former(&preview, &seat.runtime_dir);
    if let Some(former) = former.map_err(|why| why.to_string())? {
        return Ok(former);
    }
    let locks = SessionLocks::take(&preview, &seat.runtime_dir).map_err(|why| why.to_string())?;
    Ok((locks, seat.disk.clone()))
}

fn disk_options(seat: &Seat, purpose: Purpose, bound: Duration) -> Options<'_> {
    Options {
        bound,
        purpose,
        initiator: seat.initiator.as_deref(),
        chap_file: seat.chap_file.as_deref(),
        ..Options::default()
    }
}

pub(crate) fn open_disk(seat: &Seat, purpose: Purpose, bound: Duration) -> Result<Disk, String> {
    let options = disk_options(seat, purpose, bound);
    let disk = match DiskName::parse(&seat.disk) {
        Some(_) => quorum_net::hosted::open(&seat.disk, &options, seat.cluster.1, seat.node),
        None => open_promptly(&seat.disk, &options),
    };
    disk.map_err(|why| why.to_string())
}

/// Returns the disk's identity. Unlike [`check_disk_responds`], it does not access the disk's
/// blocks.
pub(crate) fn read_identity(seat: &Seat, bound: Duration) -> Result<Identity, String> {
    Ok(open_disk(seat, Purpose::Verb, bound)?.identity)
}

/// Checks that the disk responds, and returns its identity.
pub(crate) fn check_disk_responds(seat: &Seat, bound: Duration) -> Result<Identity, String> {
    let (disk, _) = open(seat, bound, seat.times.command_bound)?;
    Ok(disk.identity)
}

/// Creates an empty log for this cluster on the disk. No other node uses the disk, so each command
/// gets the full timeout.
pub(crate) fn create_log(seat: &Seat, founding: Times, bound: Duration) -> Result<(), String> {
    let (_, lun) = open(seat, bound, bound)?;
    let storage = lun.unfenced();
    let format = Format::for_region(storage.region_bytes(), storage.block_bytes());
    let cluster = Cluster {
        name: seat.log_name(),
        times: founding.to_bytes(),
    };
    let format = format.map_err(|why| why.to_string())?;
    let made = qlog::create(&storage, format, cluster, &mut |_| ());
    made.map(drop).map_err(|why| why.to_string())
}

/// Returns the current state of the cluster's log, or `None` if it cannot be read completely, for
/// example during heavy writing.
fn read_log_state(seat: &Seat, lun: &Lun, replica: &Database) -> Option<LogState> {
    let SlotEvent::Seen(state) = inspect_log(seat, lun, replica) else {
        return None;
    };
    state
}

fn inspect_log(seat: &Seat, lun: &Lun, replica: &Database) -> SlotEvent {
    let name = seat.log_name();
    let is_ours = |found: &Cluster| ExpectedCluster::from(name.as_str()).check(found).is_ok();
    let opened = open_log(
        lun,
        lun.reader(),
        ReadPurpose::Inspect,
        (replica, &*seat.keys),
    );
    if damage_in(&opened).is_some()
        && qlog::peek(&lun.reader()).is_ok_and(|root| is_ours(&root.cluster))
    {
        return SlotEvent::SeenDamaged;
    }
    let opened = opened.ok().filter(|(found, _)| is_ours(found.cluster()));
    SlotEvent::Seen(
        opened.and_then(|(found, replayed)| replayed.into_log_state(&found, &*seat.keys)),
    )
}
