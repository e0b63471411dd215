//! The arbiter takes a shared disk, and defends it as long as the service keeps signalling that it
//! is healthy. It also reports when the proof of ownership expires.
//!
//! ```text
//!                    ┌────────────── one process ───────────────────────────────────────┐
//!   service ─feed()─►│ driver: owns the control ──verbs──► one thread per path ──► disk │
//!       ▲            │    │ proved until          ◄─responses──┘                        │
//!       │            │    ▼                                                             │
//!   Ownership ◄──────│ self-stop timer: fences at that time, even if all else hangs     │
//!                    └──────────────────────────────────────────────────────────────────┘
//! ```
//!
//! [`quorum_protocol::arbitration`] makes the decisions. This module adds a clock (CLOCK_BOOTTIME),
//! threads, serials that survive a crash, and a lock that keeps a second arbiter off the nexus.
//!
//! Invariants:
//! * [`Ownership::check`] fails permanently once the proof expires, based on the clock alone.
//! * The driver defends the disk only while [`Arbiter::feed`] is called within the self-stop age.
//! * A host runs one arbiter per nexus. A second one fails with the PID of the first. One with
//!   another lock directory withdraws when it finds the first one defending the disk.
//! * Every queue is bounded, and nothing that a self-stop depends on waits for a disk or a file.
//! * The design is crash-only: to the disk, dropping an [`Arbiter`] looks like a crash. Use
//!   [`Arbiter::release`] to stop cleanly.
//!
//! ```no_run
//! use quorum_arbiter::arbiter::{Arbiter, Settings, Stage, StartError};
//! use scsi::reservations::Reservations;
//!
//! fn run(path: Box<dyn Reservations>, settings: Settings) -> Result<(), StartError> {
//!     let arbiter = Arbiter::start(vec![path], settings)?;
//!     for notice in arbiter.notices() {
//!         arbiter.feed(); // in production, only after the service's health check
//!         if let Some(ownership) = arbiter.ownership()
//!             && ownership.stage() == Stage::Owner
//!             && ownership.check().is_ok()
//!         {
//!             // the disk is ours, until ownership.proved_until()
//!         }
//!         println!("{}", notice.what);
//!     }
//!     Ok(())
//! }
//! ```

mod alarm;
mod change_watch;
mod driver;
mod guarded;
mod lineage_file;
mod lock;
mod log_paths;
mod log_reader;
mod lost_write_file;
mod names;
mod notice;
mod notice_text;
mod on_disk;
mod orders;
mod ownership;
mod path;
mod path_watcher;
mod requests;
mod self_stop;
mod serial_worker;
mod serials;
mod stall;
mod term_facts;
mod uevents;
mod urgent;
mod watchdog_feeder;

pub use crate::host::{WatchdogError, WatchdogOptions, now, runtime_dir, state_dir};
pub(crate) use change_watch::ChangeWatch;
pub use guarded::Consent;
pub use lock::{LockError, lock_nexuses};
pub(crate) use lock::{NexusLocks, has_lock_files};
pub(crate) use log_paths::LogPaths;
pub use log_reader::QuorumLog;
pub use names::file_name as host_file_name;
pub use notice::{ArbiterEvent, Notice, Notices};
pub(crate) use on_disk::{Preparation, start_on_disk};
pub use ownership::{Fenced, Ownership, Stage};
pub use serials::SerialNotice;
pub use stall::Stall;
pub use urgent::{Scheduling, make_thread_urgent};

use crate::host::realtime::STACK_BYTES;
use crate::host::watchdog;
use crate::lun::Lun;
use crate::setup::DeviceStack;
use alarm::Alarm;
use driver::{Driver, Inbox};
use lineage_file::LineageFile;
use log_reader::{ClaimedIncarnation, LogReader};
use path::Path;
use quorum_protocol::arbitration::{
    Config, Control, KeyMarks, PathId, PathTraits, Setup, StopMarks, Stopped, check_times,
};
use requests::Requests;
use scsi::disk::Disk;
use scsi::reservation::Key;
use scsi::reservations::{Companion, Reservations};
use self_stop::SharedTerm;
use serial_worker::SerialWorker;
use serials::Serials;
use stall::StallWatch;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::channel;
use std::sync::{Arc, PoisonError};
use std::thread::JoinHandle;
use watchdog_feeder::WatchdogFeeder;

/// The configuration of an arbiter.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The state machine's configuration: protocol, cluster, node, timings and policy.
    pub config: Config,
    /// The disk's WWID, used to name the lock files and the file of key serial numbers.
    pub wwid: String,
    /// The names of the nexuses to lock, at least one. A nexus must have the same name however it
    /// is accessed (`scsi::disk::Path::lock_names`).
    pub nexuses: Vec<String>,
    /// The directory for the serials. It must be persistent, and not on the arbitrated disk. See
    /// [`state_dir`].
    pub state_dir: PathBuf,
    /// The directory for the locks. See [`runtime_dir`].
    pub runtime_dir: PathBuf,
    /// The watchdog to arm while the disk is held.
    pub watchdog: Option<WatchdogOptions>,
}

/// Why an arbiter did not start. Nothing was changed on the disk.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A nexus could not be locked, usually because another arbiter on this host has it.
    #[error(transparent)]
    Lock(#[from] LockError),
    /// The watchdog is incompatible with the timings.
    #[error("watchdog: {0}")]
    Watchdog(#[from] WatchdogError),
    /// A thread or a file descriptor could not be created. With the kind `InvalidInput`: the
    /// settings or the disk are unsafe, for example because the disk is mounted.
    #[error("cannot start: {0}")]
    Host(#[from] std::io::Error),
}

/// A running arbiter.
#[derive(Debug)]
pub struct Arbiter {
    requests: Arc<Requests>,
    alarm: Arc<Alarm>,
    term: Arc<SharedTerm>,
    notices: Notices,
    watchdog: Option<WatchdogFeeder>,
    claimed: ClaimedIncarnation,
    locks: Arc<NexusLocks>,
    scheduling: Scheduling,
    log_paths: Arc<LogPaths>,
    has_kept_closed: Arc<AtomicBool>,
    changes: ChangeWatch,
    driver: Option<JoinHandle<Option<Stopped>>>,
    timer: Option<JoinHandle<()>>,
}

/// Options for how a cluster's arbiter contends.
#[derive(Clone, Copy, Debug)]
pub struct ContendOptions {
    /// Whether to wait once for [`Arbiter::start_contending`] before contending.
    pub in_line: bool,
    /// Whether to wait for [`Arbiter::permit`] each time before taking the disk. Needed if the disk
    /// belongs to a set of quorum disks.
    pub asks_first: bool,
    /// The flags encoded in the first reservation key. Use [`Arbiter::set_marks`] for later keys.
    pub marks: Option<KeyMarks>,
    /// The priority of the arbiter's threads.
    pub scheduling: Scheduling,
    /// Whether a term may resume, with a new [`Ownership`], after its proof has expired. The caller
    /// must freeze its work meanwhile, and limit that with [`Arbiter::end_term`].
    pub outlasts_pauses: bool,
    /// Whether [`Arbiter::release`] leaves a disk reserved that was reserved when this node took
    /// it. [`Arbiter::has_kept_disk_closed`] says whether it has.
    pub keeps_disk_closed: bool,
    /// Whether a challenger that gives up lets the owner know, which takes up to one round.
    pub announces_withdrawal: bool,
    /// What to do about stop marks. See also [`Arbiter::allow_stop_mark`].
    pub stop_marks: StopMarks,
}

impl Default for ContendOptions {
    fn default() -> Self {
        Self {
            in_line: false,
            asks_first: false,
            marks: None,
            scheduling: Scheduling::default(),
            outlasts_pauses: false,
            keeps_disk_closed: true,
            announces_withdrawal: false,
            stop_marks: StopMarks::Ignored,
        }
    }
}

/// What is known about the host's use of a disk before an arbiter starts.
#[derive(Debug)]
struct HostFacts {
    traits: PathTraits,
    /// Whether the host may still have writes from an earlier term.
    has_old_writes: bool,
    /// See [`Setup::former_keys`].
    former_keys: Vec<Key>,
    /// See [`Setup::rehearses_changes`].
    rehearses_changes: bool,
    /// The locks that were taken before the disk was opened.
    locks: Option<NexusLocks>,
}

impl Arbiter {
    /// Starts contending for a disk. All `paths` must lead to the same logical unit.
    ///
    /// Prefer [`Self::start_on_disk`], which knows the disk. This call only refuses to register
    /// while a device with the WWID in `settings` is in use on this host.
    ///
    /// Starting locks the memory of the whole process for good, if the host permits that.
    ///
    /// If an earlier arbiter of this process still holds a nexus lock, this call waits for up to
    /// one command timeout.
    ///
    /// # Errors
    /// See [`StartError`].
    ///
    /// # Panics
    /// Panics if `settings` specifies a different number of paths, or no nexus.
    pub fn start(
        paths: Vec<Box<dyn Reservations>>,
        settings: Settings,
    ) -> Result<Self, StartError> {
        let host = HostFacts {
            traits: PathTraits {
                may_grow: false,
                confuses_sessions: false,
                may_hide_paths: true,
            },
            has_old_writes: DeviceStack::of_wwid(&settings.wwid).find_writer().is_some(),
            former_keys: Vec::new(),
            rehearses_changes: false,
            locks: None,
        };
        Self::launch(
            paths,
            None,
            settings,
            ContendOptions::default(),
            host,
            || Ok(()),
        )
    }

    /// Starts contending on every path of `disk`, including those that a multipath map gains later.
    /// The number of paths and their nexuses come from `disk`, so `settings` need not have them.
    ///
    /// Like `qctl arbitrate`, this refuses a disk that is in use on this host, that belongs to
    /// other cluster software, or whose name has led to another disk before.
    ///
    /// `log` is the unit that [`Lun::on_disk`] made from this disk, or a part of it. If the log
    /// shows that the last owner handed the disk over ([`Self::park`]), the arbiter takes the disk
    /// without waiting. After a power loss, the log shows whether this node is still the owner
    /// ([`Self::record_log_claim`]). When the unit loses a write, the arbiter also fences that
    /// path, so that the log can be claimed again on another.
    ///
    /// # Errors
    /// See [`StartError`].
    pub fn start_on_disk(
        disk: Disk,
        log: Option<&Lun>,
        settings: Settings,
    ) -> Result<Self, StartError> {
        Self::start_with_consent(disk, log, settings, &Consent::default())
    }

    /// Starts the arbiter, unless `check` fails. That runs once the nexuses are locked.
    fn launch(
        paths: Vec<Box<dyn Reservations>>,
        log: Option<Box<dyn QuorumLog>>,
        settings: Settings,
        contend: ContendOptions,
        host: HostFacts,
        check: impl FnOnce() -> std::io::Result<()>,
    ) -> Result<Self, StartError> {
        let lineage_path = LineageFile::path(&settings);
        let mut config = settings.config;
        config.policy.has_log = log.is_some();
        assert_eq!(
            paths.len(),
            usize::from(config.paths),
            "path count must match the config"
        );
        assert!(
            !settings.nexuses.is_empty(),
            "at least one nexus must be locked to exclude a second arbiter"
        );
        let (node, cluster) = (config.node, config.cluster);
        let times = config.times;
        if settings.watchdog.is_some() {
            watchdog::check_timeout_fits(&times)?;
        }
        check_times(&config)
            .map_err(|why| std::io::Error::new(std::io::ErrorKind::InvalidInput, why))?;
        // Each path's thread holds all nexus locks, so a nexus stays locked until its last command
        // has returned.
        let locks =
            (host.locks).unwrap_or_else(|| NexusLocks::new(&settings.runtime_dir, &settings.wwid));
        if !locks.are_of(&settings.runtime_dir, &settings.wwid) {
            return Err(std::io::Error::other("the name now leads to another disk").into());
        }
        let locks = Arc::new(locks);
        locks.take(
            &settings.nexuses,
            now() + times.command_bound + times.lateness,
        )?;
        let lineage_file = LineageFile::open(lineage_path)?;
        check()?;

        let notices = Notices::new();
        let alarm = Arc::new(Alarm::new()?);
        let log_paths = Arc::new(LogPaths::new(Arc::clone(&alarm)));
        let term = Arc::new(SharedTerm::new()?);
        let requests = Arc::new(Requests::default());
        let watchdog = settings
            .watchdog
            .map(|options| WatchdogFeeder::start(options, times, notices.clone()))
            .transpose()?;
        let scheduling = contend.scheduling;
        let thread_setup = path::thread_setup_hook(&locks, scheduling);
        let memory = scheduling.apply_to_process();
        memory.unwrap_or_else(|refused| notices.emit(refused));

        let (results_in, results) = channel();
        let (serials_in, serials) = channel();
        let paths = (0..config.paths)
            .zip(paths)
            .map(|(id, verbs)| {
                let (results, alarm, setup) = (
                    results_in.clone(),
                    Arc::clone(&alarm),
                    Arc::clone(&thread_setup),
                );
                Path::start(PathId(id), verbs, setup, results, alarm)
            })
            .collect::<Result<Vec<_>, _>>()?;
        let store = Serials::new(&settings.state_dir, cluster, node, &settings.wwid);
        let serial_worker = SerialWorker::start(
            store,
            (cluster, node),
            serials_in,
            notices.clone(),
            Arc::clone(&alarm),
        )?;
        let claimed = ClaimedIncarnation::default();
        let log_reader = log
            .map(|log| {
                LogReader::start(
                    log,
                    node,
                    Arc::clone(&claimed),
                    results_in.clone(),
                    Arc::clone(&alarm),
                )
            })
            .transpose()?;
        let timer = self_stop::start(
            Arc::clone(&term),
            notices.clone(),
            Arc::clone(&alarm),
            scheduling,
        )?;
        let (control, machine) = Control::new(Setup {
            config,
            path_traits: host.traits,
            lineage: Some(lineage_file.stored.clone()),
            has_old_writes: host.has_old_writes,
            stands_in_line: contend.in_line,
            asks_first: contend.asks_first,
            marks: contend.marks,
            outlasts_pauses: contend.outlasts_pauses,
            keeps_disk_closed: contend.keeps_disk_closed,
            announces_withdrawal: contend.announces_withdrawal,
            stop_marks: contend.stop_marks,
            former_keys: host.former_keys,
            rehearses_changes: host.rehearses_changes,
        });
        let has_kept_closed = Arc::new(AtomicBool::new(false));
        let changes = ChangeWatch::new(control.change_evidence(), Arc::clone(&term));
        let driver = Driver {
            control,
            machine,
            paths,
            log_paths: Arc::clone(&log_paths),
            thread_setup,
            serial_worker,
            lineage_file,
            log_reader,
            inbox: Inbox {
                results,
                results_in,
                serials,
            },
            alarm: Arc::clone(&alarm),
            requests: Arc::clone(&requests),
            term: Arc::clone(&term),
            notices: notices.clone(),
            watchdog: watchdog.clone(),
            stalls: StallWatch::new(times.lateness),
            has_kept_closed: Arc::clone(&has_kept_closed),
            changes: changes.clone(),
        };
        let mut arbiter = Self {
            requests,
            alarm,
            term,
            notices,
            watchdog,
            claimed,
            locks,
            scheduling,
            log_paths,
            has_kept_closed,
            changes,
            driver: None,
            timer: Some(timer),
        };
        arbiter.driver = Some(spawn(driver, scheduling)?);
        Ok(arbiter)
    }

    /// Returns the stream of notices, which closes when the arbiter stops.
    #[must_use]
    pub fn notices(&self) -> Notices {
        self.notices.clone()
    }

    /// Returns the ownership of the latest term, or `None` before the first term. If that term has
    /// ended, the returned ownership is fenced.
    #[must_use]
    pub fn ownership(&self) -> Option<Ownership> {
        self.term.latest_ownership()
    }

    /// Signals that the service is healthy and that the arbiter should keep defending the disk.
    /// Never blocks or wakes a thread. It only stores a timestamp, which the next reservation check
    /// reads.
    pub fn feed(&self) {
        self.requests.record_healthy(now());
    }

    /// Gives up the disk, or stops contending. Never blocks; a notice reports completion. All
    /// writers must have stopped first, because this call revokes ownership immediately.
    ///
    /// A disk that this node found free is released. One that it found reserved stays so, because
    /// the earlier owner may still have writes queued. The next node takes it as usual, and the
    /// last notice is a release that is not confirmed.
    pub fn release(&self) {
        if let Some(ownership) = self.term.latest_ownership() {
            ownership.revoke();
        }
        self.requests.release.store(true, Ordering::Release);
        self.alarm.ring();
    }

    /// Like [`Self::release`], but frees the disk in any case. **It then admits every host,**
    /// including one that has lost it with writes still queued.
    pub fn release_and_open(&self) {
        self.allow_opening();
        self.release();
    }

    /// Records the incarnation number with which the service claimed the quorum log. After a power
    /// loss, the arbiter retakes the disk only if the log still shows this number.
    pub fn record_log_claim(&self, incarnation: u64) {
        let mut claimed = self.claimed.lock().unwrap_or_else(PoisonError::into_inner);
        *claimed = Some(incarnation);
    }

    /// Makes a contender check now, rather than at its next turn, whether the log marks the disk as
    /// parked. Call this when another node reports that it has parked the disk. A false report is
    /// harmless, because only the log is trusted. Never blocks.
    ///
    /// An additional call when the owner begins to park lets this node register in the meantime.
    pub fn notify_handover(&self) {
        self.requests.handed_over.store(true, Ordering::Release);
        self.alarm.ring();
    }

    /// Lets an arbiter with [`ContendOptions::in_line`] start contending. Never blocks.
    pub fn start_contending(&self) {
        self.requests.may_take.store(true, Ordering::Release);
        self.alarm.ring();
    }

    /// Allows an arbiter that [is ready](quorum_protocol::arbitration::Event::is_ready) to take the
    /// disk. Never blocks.
    pub fn permit(&self) {
        self.requests.permit.store(true, Ordering::Release);
        self.alarm.ring();
    }

    /// Sets whether this node's future reservation keys advertise that the node is connected to a
    /// network. Never blocks.
    pub fn set_network_connected(&self, is_reached: bool) {
        let (now, no_more) = if is_reached {
            (&self.requests.is_reached, &self.requests.is_unreached)
        } else {
            (&self.requests.is_unreached, &self.requests.is_reached)
        };
        no_more.store(false, Ordering::Release);
        now.store(true, Ordering::Release);
    }

    /// Sets the flags encoded in this node's future reservation keys. Never blocks.
    pub fn set_marks(&self, marks: KeyMarks) {
        let before = self.requests.marks.swap(marks.to_bits(), Ordering::AcqRel);
        self.requests.has_marks.store(true, Ordering::Release);
        if before != marks.to_bits() {
            self.alarm.ring();
        }
    }

    /// Reports that the kernel saw a reset of the disk. In SCSI-2 mode, an owner reserves the disk
    /// again at once, and a challenger starts its wait over. Never blocks.
    pub fn disk_was_reset(&self) {
        self.requests.disk_was_reset.store(true, Ordering::Release);
        self.alarm.ring();
    }

    /// Subscribes to the kernel's reset events for `device` (`HOST:CHANNEL:TARGET:LUN`), for the
    /// arbiter's lifetime.
    ///
    /// In SCSI-2 mode, a reset leaves the disk unreserved until the owner reserves it again. The
    /// disk reports the reset as a unit attention on this host's next command. That command usually
    /// does not come from the arbiter.
    ///
    /// # Errors
    /// Fails if the kernel's events cannot be received.
    pub fn watch_for_resets(&self, device: &str) -> std::io::Result<()> {
        uevents::listen_for_resets(
            device,
            Arc::downgrade(&self.requests),
            Arc::clone(&self.alarm),
        )
    }

    /// Hands the disk over. Call this after writing the hand-over marker to the log
    /// ([`crate::log::park`]), even if that write failed. The arbiter stops and leaves the disk
    /// reserved for the node that reads the marker. Never blocks; a notice reports completion.
    pub fn park(&self) {
        if let Some(ownership) = self.term.latest_ownership() {
            ownership.revoke();
        }
        self.requests.park.store(true, Ordering::Release);
        self.alarm.ring();
    }

    /// Disarms the watchdog after a loss of the disk. Call this only once the guarded workload has
    /// stopped.
    pub fn disarm_watchdog(&self) {
        self.watchdog.iter().for_each(WatchdogFeeder::disarm);
    }

    /// Returns descriptors of the nexus locks. Pass them to processes that depend on this node
    /// owning the disk.
    ///
    /// A nexus lock is released when its last descriptor is closed. A child process that holds a
    /// descriptor therefore blocks this host's next arbiter until the child exits, even if this
    /// process is killed. The descriptors are closed on exec, so clear FD_CLOEXEC to let a child
    /// inherit them.
    ///
    /// # Errors
    /// Fails if no file descriptor is available.
    pub fn lock_descriptors(&self) -> std::io::Result<Vec<OwnedFd>> {
        self.locks.descriptors()
    }

    /// Returns a setup hook for other I/O threads that use this arbiter's nexuses, such as the
    /// log's threads ([`crate::lun::Lun::attach_companion`]). The hook gives a thread real-time priority.
    /// It also holds the nexus locks until the thread's last command returns, even after this
    /// arbiter has stopped.
    #[must_use]
    pub fn companion(&self) -> Companion {
        path::thread_setup_hook(&self.locks, self.scheduling)
    }

    /// Waits for the arbiter to stop and returns the reason, or `None` if the driver panicked.
    #[must_use]
    pub fn join(mut self) -> Option<Stopped> {
        let driver = self.driver.take()?;
        driver.join().ok().flatten()
    }
}

/// Behaves like a crash: stops defending at once and leaves the disk as it is.
impl Drop for Arbiter {
    fn drop(&mut self) {
        self.requests.abandon.store(true, Ordering::Release);
        self.alarm.ring();
        if let Some(driver) = self.driver.take() {
            // The thread has exited, whether or not it panicked.
            let _ended = driver.join();
        }
        self.term.end();
        if let Some(timer) = self.timer.take() {
            let _ended = timer.join();
        }
    }
}

fn spawn(driver: Driver, scheduling: Scheduling) -> std::io::Result<JoinHandle<Option<Stopped>>> {
    std::thread::Builder::new()
        .name(String::from("arbiter"))
        .stack_size(STACK_BYTES)
        .spawn(move || {
            let urgent = scheduling.apply_to_thread();
            urgent.unwrap_or_else(|refused| driver.notices.emit(refused));
            driver.run()
        })
}
