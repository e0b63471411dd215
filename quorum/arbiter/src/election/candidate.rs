//! A node with validated settings, which opens the disk anew for each term and to observe.

use super::callbacks::Callbacks;
use super::events::{Events, Level};
use super::log_format::{self, Contents};
use super::own_term::OwnTerm;
use super::stopwatch::Stopwatch;
use super::term::Message;
use super::{Builder, Error, ErrorKind};
use crate::arbiter::{Arbiter, ContendOptions, QuorumLog, Settings};
use crate::host::epoch_file::EpochFile;
use crate::log::ExpectedCluster;
use crate::lun::{Lun, LunReader};
use crate::setup;
use crate::setup::{ExpectedDisk, Guards, KnownDisks, LocalUse, SessionLocks, SharedContent};
use qlog::OpenError;
use quorum_protocol::arbitration::{Config, KeyParts, Mode, NodeNumber, StopMarks};
use quorum_protocol::times::Times;
use scsi::disk::{Disk, Purpose, preview_arbiter};
use scsi::reservation::Key;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::Sender;
use std::sync::{Arc, Mutex};
use std::time::Duration;

pub(super) struct Candidate {
    pub(super) options: Builder,
    /// The name in the log and behind the keys. Its prefix keeps a cluster of the same name out.
    pub(super) label: String,
    pub(super) settings: Settings,
    pub(super) epochs: EpochFile,
    pub(super) events: Events,
    pub(super) latest_term: Mutex<Option<Sender<Message>>>,
    pub(super) own_term: OwnTerm,
    /// The value that the next claim of the log publishes.
    pub(super) advertised: Mutex<Vec<u8>>,
    pub(super) callbacks: Callbacks,
    pub(super) follower_stopwatch: Arc<Stopwatch>,
    pub(super) fetcher_stopwatch: Arc<Stopwatch>,
    /// Whether the last attempt to lead gave the disk up because its replay was slow.
    pub(super) is_retrying_replay: AtomicBool,
    has_seen_log: AtomicBool,
    known_disks: KnownDisks,
}

impl Candidate {
    pub(super) fn new(options: Builder) -> Result<Self, Error> {
        let label = format!("election:{}", options.name);
        let (node, times) = (NodeNumber(options.node), options.times.clone()?);
        let mut config = Config::new(Mode::Persistent, &label, node, times);
        config.policy.wait = true;
        config.policy.accept_no_aptpl = options.accepts_no_aptpl;
        config.policy.accept_no_barrier = options.accepts_no_barrier;
        // A session for arbitration would end that of a leader on this host.
        let mut disk = open(&options, Purpose::Verb)?;
        let known_disks = KnownDisks {
            state_dir: setup::state_dir_of(options.simulated_host.as_deref()),
            cluster: label.clone(),
            accepted: options.accepted_wwid.clone(),
        };
        guards(ExpectedDisk::Any, &known_disks)
            .check(&disk)
            .and_then(|()| options.shared_content.check(&mut disk))
            .map_err(Error::from_setup)?;
        let settings = setup::settings(&disk, config, options.simulated_host.as_deref());
        let follower_stopwatch = Stopwatch::new(options.health_timeout);
        let settings = settings.map_err(Error::from_setup)?;
        let epochs = EpochFile::of(&disk, &label, &settings, options.simulated_host.is_some());
        let candidate = Self {
            settings,
            events: Events::start(&options)?,
            latest_term: Mutex::default(),
            own_term: OwnTerm::default(),
            advertised: Mutex::new(options.advertised.clone()),
            callbacks: Callbacks::new(),
            fetcher_stopwatch: follower_stopwatch.sibling(),
            follower_stopwatch,
            is_retrying_replay: AtomicBool::new(false),
            has_seen_log: AtomicBool::new(epochs.highest().is_some()),
            epochs,
            known_disks,
            label,
            options,
        };
        candidate.check_contents(&lun_of(&mut disk, setup::OPEN_TIMEOUT)?)?;
        if disk.identity.wwid.is_none() {
            let warning = setup::no_wwid_warning(&disk);
            candidate.events.emit(Level::Warning, warning);
        }
        Ok(candidate)
    }

    pub(super) const fn times(&self) -> &Times {
        &self.settings.config.times
    }

    pub(super) fn expected_log(&self) -> ExpectedCluster<'_> {
        ExpectedCluster {
            name: &self.label,
            times: Some(self.times()),
        }
    }

    /// Accepts only this election's log, or a blank disk on which it may be created.
    pub(super) fn check_contents(&self, lun: &Lun) -> Result<Contents, Error> {
        let had_log = self.has_seen_log.load(Ordering::SeqCst);
        let contents = log_format::inspect(lun, self.expected_log(), self.options.log_bytes)?;
        if let Contents::OwnLog(epoch) = contents {
            self.remember_log();
            if let Err(warning) = self.epochs.raise_to(epoch) {
                self.events.emit(Level::Warning, warning);
            }
        } else if had_log {
            return Err(self.lost_log());
        } else if !self.options.creates_log {
            let why = format!("{} is blank", self.options.disk);
            return Err(Error::new(ErrorKind::NoLog, why).advise_each(
                "if it is the right disk, use `Builder::create_log_if_blank`",
                "if it is the right disk, add --create-log",
            ));
        }
        Ok(contents)
    }

    pub(super) fn lost_log(&self) -> Error {
        let why = format!("{} has lost its log, and is blank", self.options.disk);
        Error::new(ErrorKind::NoLog, why).advise(
            "restore the disk, or begin with an empty state: `qctl log create DISK --cluster \
             election:NAME`",
        )
    }

    /// Forbids a new log from now on, because it would repeat states and fencing numbers.
    pub(super) fn remember_log(&self) {
        self.has_seen_log.store(true, Ordering::SeqCst);
    }

    /// Repeats the checks, because the disk may have changed, and starts to contend.
    pub(super) fn start_arbiter(
        &self,
        log: impl FnOnce(LunReader) -> Box<dyn QuorumLog>,
    ) -> Result<(Arbiter, Lun, Contents), Error> {
        let transport = |purpose| open(&self.options, purpose);
        let sessions = self.lock_sessions()?;
        let mut checked = guards(self.expected_disk(), &self.known_disks).open(
            sessions,
            transport,
            Error::from_setup,
        )?;
        for remark in &checked.disk().remarks {
            self.events.emit(Level::Info, remark);
        }
        let (mut ready, warnings) = checked.drain().map_err(Error::from_setup)?;
        for warning in warnings {
            self.events.emit(Level::Warning, warning);
        }
        (ready.check_enforcement(&self.settings.config)).map_err(Error::from_setup)?;
        let lun = lun_of(ready.disk(), self.times().command_bound)?;
        let contents = self.check_contents(&lun)?;
        let contend = ContendOptions {
            in_line: false,
            asks_first: false,
            marks: None,
            scheduling: self.options.scheduling,
            outlasts_pauses: false,
            keeps_disk_closed: true,
            announces_withdrawal: true,
            stop_marks: StopMarks::Ignored,
        };
        let (reader, mut settings) = (log(lun.reader()), self.settings.clone());
        settings.wwid = setup::name_in_files(ready.disk(), &settings.runtime_dir);
        let arbiter = ready.contend(Some(&lun), Some(reader), settings, contend);
        Ok((arbiter.map_err(Error::from_start)?, lun, contents))
    }

    fn lock_sessions(&self) -> Result<SessionLocks, Error> {
        let options = self.options.access.options(Purpose::Arbitrate);
        let preview = preview_arbiter(&self.options.disk, &options);
        let Some(preview) = preview.map_err(Error::unavailable)? else {
            return Ok(SessionLocks::NOT_NEEDED);
        };
        let checked = self.expected_disk().check(&preview.disk);
        checked
            .and_then(|()| SessionLocks::take(&preview, &self.settings.runtime_dir))
            .map_err(Error::from_setup)
    }

    /// Reads who leads until `is_done`, which also sets the pace. The leader is the holder of the
    /// reservation, from its claim of the log until it parks.
    pub(super) fn poll_leader(
        &self,
        mut is_done: impl FnMut(Option<u8>) -> bool,
    ) -> Result<(), Error> {
        let mut disk = self.open_again()?;
        let reader = lun_of(&mut disk, setup::OPEN_TIMEOUT)?.reader();
        loop {
            let state = scsi::procedures::read_state(&mut disk.paths, setup::OPEN_TIMEOUT)
                .map_err(|why| Error::unavailable(format!("cannot read the reservation: {why}")))?;
            let claimant = match qlog::peek(&reader) {
                Ok(root) if root.parked.is_none() => Key::new(root.owner.key),
                Ok(_) | Err(OpenError::NotALog) => None,
                Err(error) => return Err(Error::from_read(error)),
            };
            let holder = state.reservation.and_then(|held| held.key);
            let key = holder.filter(|_| holder == claimant);
            let leader = key.and_then(|key| self.node_of(key));
            if is_done(leader.filter(|node| self.may_lead(*node, None))) {
                return Ok(());
            }
        }
    }

    /// Returns `false` if the disk names this node as the leader, although it does not lead.
    pub(super) fn may_lead(&self, node: u8, term: Option<u64>) -> bool {
        node != self.options.node || !self.own_term.rules_out(term)
    }

    pub(super) fn open_reader(&self) -> Result<LunReader, Error> {
        Ok(lun_of(&mut self.open_again()?, self.times().command_bound)?.reader())
    }

    pub(super) fn open_again(&self) -> Result<Disk, Error> {
        let disk = open(&self.options, Purpose::Verb)?;
        self.expected_disk()
            .check(&disk)
            .map_err(Error::from_setup)?;
        Ok(disk)
    }

    /// Returns the node that a key belongs to, if it is one of this election.
    pub(super) fn node_of(&self, key: Key) -> Option<u8> {
        let parts = KeyParts::decode(key)?;
        (parts.cluster == self.settings.config.cluster).then_some(parts.node.0)
    }

    fn expected_disk(&self) -> ExpectedDisk<'_> {
        ExpectedDisk::UniqueName(&self.settings.wwid)
    }
}

const fn guards<'a>(expected: ExpectedDisk<'a>, known_disks: &'a KnownDisks) -> Guards<'a> {
    Guards {
        expected,
        known_disks: Some(known_disks),
        local_use: LocalUse::Refused { to_mount: None },
        // `Candidate::new` has searched this disk. Doing so for each term would delay a failover.
        shared_content: SharedContent::Unchecked,
    }
}

fn open(options: &Builder, purpose: Purpose) -> Result<Disk, Error> {
    let opened = (options.open_disk)(&options.disk, &options.access.options(purpose));
    opened.map_err(|error| {
        if matches!(error, scsi::disk::OpenError::BadName { .. }) {
            return Error::new(ErrorKind::InvalidInput, error).advise_each(
                "see `Election::builder`, `Builder::access` and `Builder::with_env`",
                "qctl disk list   (the disks of this host)",
            );
        }
        Error::unavailable(error)
    })
}

fn lun_of(disk: &mut Disk, timeout: Duration) -> Result<Lun, Error> {
    Lun::on_disk(disk, timeout).map_err(|error| {
        if error.kind() == io::ErrorKind::Unsupported {
            return Error::new(ErrorKind::Unsupported, error).advise("run `qctl disk check`");
        }
        Error::unavailable(error)
    })
}
