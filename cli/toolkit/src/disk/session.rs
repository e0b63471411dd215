//! A disk that is open for one qctl command. Applies a timeout to each operation and records every
//! unit attention.
//!
//! Invariants:
//! * Failed paths are ordered after working ones, and are reported in the remarks.
//! * The state is read over the first path that responds.
//! * Attentions that a read drained are never dropped. They are returned with their path.

use super::{nexus_lock, opening};
use crate::common::exit::Failure;
use crate::common::{Context, Global, output, words};
use scsi::disk::{AccessMethod, Disk, Identity, Options, Purpose};
use scsi::host::session_lock::SessionLock;
use scsi::procedures::own::Attribution;
use scsi::procedures::write_probe::{SessionMatch, match_session};
use scsi::procedures::{busy, is_path_failure, own};
use scsi::reservation::{
    Answer, Attention, Capabilities, Exchange, Key, NexusId, PersistentState, Registration, Reply,
    Verb,
};
use std::time::Duration;

/// The disk argument, and the timeout for each command.
#[derive(clap::Args, Clone, Debug)]
pub struct DiskArg {
    /// The disk: /dev/sdX, /dev/sgN, /dev/disk/by-id/..., /dev/mapper/..., /dev/nvmeXnY, or
    /// emu:FILE?nexus=NAME
    #[arg(value_name = "DISK")]
    pub(crate) disk: String,
    /// How long one command may take
    #[arg(long, value_name = "DURATION", default_value = "10s",
          value_parser = crate::common::args::parse_positive_duration)]
    pub(crate) timeout: Duration,
    /// The interface used to send commands, if the disk supports several
    #[arg(long, value_name = "WAY")]
    pub(crate) via: Option<Via>,
}

impl DiskArg {
    fn options(&self, purpose: Purpose) -> Options<'static> {
        Options {
            bound: self.timeout,
            purpose,
            via: self.via.map(Via::way),
            ..Options::default()
        }
    }
}

/// An interface for sending commands to a disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub(crate) enum Via {
    /// SCSI commands by SG_IO
    SgIo,
    /// The kernel's IOC_PR calls
    IocPr,
    /// NVMe commands by passthrough
    Nvme,
}

impl Via {
    const fn way(self) -> AccessMethod {
        match self {
            Self::SgIo => AccessMethod::SgIo,
            Self::IocPr => AccessMethod::IocPr,
            Self::Nvme => AccessMethod::Nvme,
        }
    }
}

/// A unit attention and the path that received it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct PathAttention {
    /// The name of the path.
    pub(crate) path: String,
    /// The attention.
    pub(crate) attention: Attention,
}

/// An open disk.
pub struct Session {
    /// The underlying disk.
    pub disk: Disk,
    timeout: Duration,
    /// Number of working paths, which come first in the list.
    working: usize,
    /// Whether the paths have been probed. Until then, all count as working.
    is_probed: bool,
    /// Whether a command is repeated while the disk is busy or in transition.
    is_patient: bool,
    /// Unit attentions that were drained while probing the paths. The next read of the disk's state
    /// reports them.
    pending_attentions: Vec<PathAttention>,
    /// The nexus lock, released only after the disk is closed.
    _nexus_lock: Option<SessionLock>,
    /// Whether `--trace` is set. Commands are logged before they are sent, because they may never
    /// return.
    trace: bool,
}

/// The persistent-reservation state, and how it was read.
#[derive(Clone, Debug)]
pub struct Reading {
    /// The state that the disk reported.
    pub state: PersistentState,
    /// For each registration, in the disk's order, whether it belongs to a path of this host.
    pub(crate) own: Vec<Attribution>,
    /// The names of this host's paths, for [`Attribution::Path`].
    pub(crate) paths: Vec<String>,
    /// The key of an earlier session that an unregistered path has replaced.
    pub(crate) earlier_key: Option<Key>,
    /// The paths whose registration may be that of an earlier session.
    pub(crate) unconfirmed: Vec<usize>,
    /// The nexus of each entry in `paths`, unless it is unknown or matches only earlier sessions.
    nexuses: Vec<Option<NexusId>>,
    /// The attentions that the read drained.
    pub(crate) attentions: Vec<PathAttention>,
}

impl Reading {
    /// Returns each registration with the nexus that it belongs to.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (&Registration, Attribution)> {
        self.state
            .registrations
            .iter()
            .zip(self.own.iter().copied())
    }

    /// Returns the registrations that cover `path`: its own, and those it shares with other paths.
    pub(crate) fn registrations_covering(
        &self,
        path: usize,
    ) -> impl Iterator<Item = &Registration> {
        let nexus = self.nexuses[path].as_ref();
        let covering = self
            .entries()
            .filter(move |(entry, own)| own::covers(entry, *own, path, nexus));
        covering.map(|(entry, _)| entry)
    }
}

/// The name and identity of a disk, for reports.
#[derive(Clone, Debug)]
pub(crate) struct DiskInfo {
    /// The name that the user gave.
    pub(crate) name: String,
    /// The disk's identity.
    pub(crate) identity: Identity,
}

impl Session {
    /// Opens the disk for a single command, with a nexus that no later command needs to reuse.
    pub fn open(arg: &DiskArg, context: &Context) -> Result<Self, Failure> {
        Self::open_for(Purpose::Verb, None, arg, &context.global)
    }

    /// Like [`Self::open`], but uses a different iSCSI initiator name.
    pub(crate) fn open_as(
        initiator: String,
        arg: &DiskArg,
        context: &Context,
    ) -> Result<Self, Failure> {
        let global = Global {
            initiator: Some(initiator),
            ..context.global.clone()
        };
        Self::open_for(Purpose::Verb, None, arg, &global)
    }

    /// Builds a disk argument with default options, for callers that have no command line.
    pub const fn disk_arg(disk: String, timeout: Duration) -> DiskArg {
        DiskArg {
            disk,
            timeout,
            via: None,
        }
    }

    /// Opens the disk without creating a missing emulated disk.
    pub(crate) fn open_existing(arg: &DiskArg, context: &Context) -> Result<Self, Failure> {
        opening::reject_missing_disk(&arg.disk)?;
        Self::open(arg, context)
    }

    /// Opens the disk to inspect its registrations. The nexus that [`Self::open_to_change`] uses is
    /// treated as this host's.
    pub(crate) fn open_to_inspect(arg: &DiskArg, context: &Context) -> Result<Self, Failure> {
        opening::reject_missing_disk(&arg.disk)?;
        Self::open_for(Purpose::Look, None, arg, &context.global)
    }

    /// Opens the disk to change registrations and reservations. Always uses the same nexus, so that
    /// later qctl commands find their own registration. Over iSCSI, a second session of this nexus
    /// would terminate the first, so a lock allows only one session at a time.
    pub(crate) fn open_to_change(arg: &DiskArg, context: &Context) -> Result<Self, Failure> {
        let lock = nexus_lock::take_if_needed(&[&arg.disk], arg.timeout)?;
        Self::open_for(Purpose::Change, lock, arg, &context.global)
    }

    /// Like [`Self::open_to_inspect`], but does not detect how this host uses the disk. Intended
    /// for listing many disks.
    pub(super) fn open_to_list(arg: &DiskArg, global: &Global) -> Result<Self, Failure> {
        opening::reject_missing_disk(&arg.disk)?;
        let disk = opening::open_without_usages(&arg.disk, global, &arg.options(Purpose::Look))?;
        Ok(Self::of(disk, Purpose::Look, None, arg, global))
    }

    /// Opens the disk for `purpose`. A caller that already holds the nexus lock passes `None`.
    pub(crate) fn open_for(
        purpose: Purpose,
        lock: Option<SessionLock>,
        arg: &DiskArg,
        global: &Global,
    ) -> Result<Self, Failure> {
        let disk = opening::open(&arg.disk, global, &arg.options(purpose))?;
        Ok(Self::of(disk, purpose, lock, arg, global))
    }

    fn of(
        disk: Disk,
        purpose: Purpose,
        lock: Option<SessionLock>,
        arg: &DiskArg,
        global: &Global,
    ) -> Self {
        // Probing a path drains its unit attentions. A read-only command must not do that on a
        // nexus that it shares with the rest of this host. Our own iSCSI session is private, so
        // probing it is safe.
        let may_try = purpose == Purpose::Change || disk.paths[0].way == AccessMethod::Iscsi;
        let mut session = Self {
            working: disk.paths.len(),
            is_probed: false,
            is_patient: false,
            pending_attentions: Vec::new(),
            disk,
            _nexus_lock: lock,
            timeout: arg.timeout,
            trace: global.trace,
        };
        if may_try {
            session.probe_paths();
        }
        session
    }

    /// Probes each path and moves the failed paths to the end of the list. Probing also drains unit
    /// attentions that would make a change fail.
    pub(super) fn probe_paths(&mut self) {
        if std::mem::replace(&mut self.is_probed, true) || self.disk.paths.len() == 1 {
            return;
        }
        let mut failures = Vec::new();
        for path in 0..self.disk.paths.len() {
            let answer = self.probe(path);
            failures.push(is_path_failure(&answer).then(|| {
                let failure = Failure::from_answer(&Verb::TestUnitReady, &answer, self.name());
                failure.map_or_else(String::new, |failure| failure.message)
            }));
        }
        if failures.iter().all(Option::is_some) {
            return;
        }
        let (mut working, mut others) = (Vec::new(), Vec::new());
        for (path, failure) in std::mem::take(&mut self.disk.paths)
            .into_iter()
            .zip(failures)
        {
            match failure {
                None => working.push(path),
                Some(why) => {
                    let remark = format!("the path {} does not work: {why}", path.name);
                    self.disk.remarks.push(remark);
                    others.push(path);
                }
            }
        }
        self.working = working.len();
        working.append(&mut others);
        self.disk.paths = working;
    }

    /// Makes sure that the first path can read blocks, if any can. Leaves the unit attentions of the
    /// other paths alone unless the first has failed.
    pub fn start_with_working_path(&mut self) {
        if !self.is_probed && self.disk.paths.len() > 1 && is_path_failure(&self.probe(0)) {
            self.probe_paths();
        }
    }

    /// Sends TEST UNIT READY, and keeps the drained unit attentions for the next read.
    fn probe(&mut self, path: usize) -> Answer {
        let exchange = self.perform(path, &Verb::TestUnitReady);
        let mut attentions = std::mem::take(&mut self.pending_attentions);
        self.collect_attentions(path, &exchange, &mut attentions);
        self.pending_attentions = attentions;
        exchange.answer
    }

    /// Returns whether the paths pass on any SCSI command, not only those that a log needs.
    pub(crate) fn speaks_scsi(&self) -> bool {
        match self.disk.paths[0].way {
            AccessMethod::SgIo | AccessMethod::Emulated | AccessMethod::Iscsi => true,
            AccessMethod::IocPr | AccessMethod::Nvme => false,
        }
    }

    /// Returns the indices of the working paths.
    pub(crate) fn working_paths(&self) -> std::ops::Range<usize> {
        0..self.working
    }

    /// Returns whether this host has a path that does not work or could not be opened.
    pub(crate) fn lacks_paths(&self) -> bool {
        self.working < self.disk.paths.len() || !self.disk.unopened_paths.is_empty()
    }

    /// Returns whether `path` may be unregistered even though a registration matches it. The
    /// registration could belong to a session from before a reboot.
    pub(crate) fn may_be_unregistered(&self, reading: &Reading, path: usize) -> bool {
        let mut entries = reading.registrations_covering(path).peekable();
        entries.peek().is_some()
            && entries.all(|entry| own::may_be_earlier_session(&self.disk.paths[path], entry))
    }

    /// Adds the unit attentions that an earlier session of this command drained. The next read of
    /// the disk's state reports them.
    pub(super) fn carry_over_attentions(&mut self, attentions: Vec<PathAttention>) {
        self.pending_attentions.splice(0..0, attentions);
    }

    /// Returns the disk's name as the user gave it.
    pub fn name(&self) -> &str {
        &self.disk.name
    }

    /// Returns the timeout for one command.
    pub(crate) fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Returns the disk's name and identity.
    pub(crate) fn disk_info(&self) -> DiskInfo {
        DiskInfo {
            name: self.disk.name.clone(),
            identity: self.disk.identity.clone(),
        }
    }

    /// Performs one operation over one path. The caller must report any unit attentions in the
    /// result.
    pub(crate) fn perform(&mut self, path: usize, verb: &Verb) -> Exchange {
        let path = &mut self.disk.paths[path];
        if self.trace {
            output::trace(&format!("{}: -> {}", path.name, words::describe_verb(verb)));
        }
        if self.is_patient {
            return busy::perform(&mut path.reservations, verb, self.timeout, true, || true);
        }
        path.reservations.perform(verb, self.timeout)
    }

    /// Repeats each later command within its timeout while the disk is busy or in transition, as an
    /// arbiter does.
    pub(super) const fn repeat_transient_answers(&mut self) {
        self.is_patient = true;
    }

    /// Performs a read operation over the first path that responds.
    pub(crate) fn perform_read(
        &mut self,
        verb: &Verb,
    ) -> Result<(Reply, Vec<PathAttention>), Failure> {
        let mut attentions = std::mem::take(&mut self.pending_attentions);
        let mut failure = None;
        for index in 0..self.disk.paths.len() {
            let exchange = self.perform(index, verb);
            self.collect_attentions(index, &exchange, &mut attentions);
            match exchange.answer {
                Answer::Done(reply) => return Ok((reply, attentions)),
                answer @ (Answer::Conflict { .. }
                | Answer::Attention(_)
                | Answer::Refused(_)
                | Answer::Unsupported
                | Answer::OutcomeUnknown(_)
                | Answer::NotSent(_)) => {
                    failure = Failure::from_answer(verb, &answer, self.name());
                    // Try the next path only after a path failure. If the disk itself refused the
                    // command, it would refuse it on the next path too.
                    if !is_path_failure(&answer) {
                        break;
                    }
                }
            }
        }
        Err(failure.unwrap_or_else(|| no_paths_error(self.name())))
    }

    /// Reads the registrations and the reservation.
    pub fn read(&mut self) -> Result<Reading, Failure> {
        match self.perform_read(&Verb::ReadState)? {
            (Reply::State(state), mut attentions) => {
                let (mut stale, mut unconfirmed) = (Vec::<usize>::new(), Vec::new());
                for index in self.working_paths() {
                    let (paths, mut drained) = (&mut self.disk.paths, Vec::new());
                    match match_session(paths, index, &state, self.timeout, &mut drained) {
                        SessionMatch::Confirmed => {}
                        SessionMatch::Stale => stale.push(index),
                        SessionMatch::Unknown => unconfirmed.push(index),
                    }
                    attentions.extend(drained.into_iter().map(|attention| PathAttention {
                        path: paths[index].name.clone(),
                        attention,
                    }));
                }
                let is_earlier = |entry: &&Registration| {
                    stale
                        .iter()
                        .any(|path| own::may_cover(&self.disk.paths[*path], entry))
                };
                let earlier_key = state
                    .registrations
                    .iter()
                    .find(is_earlier)
                    .map(|entry| entry.key);
                let own = own::attribute_except(&state, &self.disk.paths, &stale);
                let paths = self
                    .disk
                    .paths
                    .iter()
                    .map(|path| path.name.clone())
                    .collect();
                let nexuses = (self.disk.paths.iter().enumerate())
                    .map(|(index, path)| path.nexus.clone().filter(|_| !stale.contains(&index)));
                Ok(Reading {
                    state,
                    own,
                    paths,
                    earlier_key,
                    unconfirmed,
                    nexuses: nexuses.collect(),
                    attentions,
                })
            }
            (Reply::Good | Reply::Capabilities(_), _) => {
                unreachable!("ReadState is answered with a state")
            }
        }
    }

    /// Queries the disk's capabilities.
    pub(crate) fn capabilities(&mut self) -> Result<(Capabilities, Vec<PathAttention>), Failure> {
        match self.perform_read(&Verb::ReadCapabilities)? {
            (Reply::Capabilities(capabilities), attentions) => Ok((capabilities, attentions)),
            (Reply::Good | Reply::State(_), _) => {
                unreachable!("ReadCapabilities is answered with capabilities")
            }
        }
    }

    /// Appends the attentions from `exchange` to `attentions`.
    pub(crate) fn collect_attentions(
        &self,
        path: usize,
        exchange: &Exchange,
        attentions: &mut Vec<PathAttention>,
    ) {
        attentions.extend(exchange.attentions.iter().map(|&attention| PathAttention {
            path: self.disk.paths[path].name.clone(),
            attention,
        }));
    }
}

fn no_paths_error(name: &str) -> Failure {
    Failure::new(
        crate::common::exit::Exit::Transport,
        format!("{name} has no path"),
        "`qctl disk list` shows the available paths",
    )
}

/// Sessions for the tests of this crate.
#[cfg(test)]
pub(crate) mod sessions {
    use super::*;
    use std::path::{Path, PathBuf};

    /// Creates an empty directory for one test.
    pub(crate) fn create_test_dir(name: &str) -> PathBuf {
        let path = std::env::temp_dir().join(format!("qctl-{name}-{}", std::process::id()));
        drop(std::fs::remove_dir_all(&path));
        std::fs::create_dir_all(&path).unwrap();
        path
    }

    /// Opens one emulated disk through several nexuses.
    pub(crate) fn open_multipath_session(directory: &Path, nexuses: &[&str]) -> Session {
        let mut disks = nexuses.iter().map(|nexus| {
            let name = format!("emu:{}?nexus={nexus}", directory.join("q").display());
            scsi::disk::open(&name, &Options::default()).unwrap()
        });
        let mut disk = disks.next().unwrap();
        disk.paths.extend(disks.flat_map(|disk| disk.paths));
        Session {
            working: disk.paths.len(),
            is_probed: false,
            is_patient: false,
            pending_attentions: Vec::new(),
            disk,
            _nexus_lock: None,
            timeout: Duration::from_secs(60),
            trace: false,
        }
    }
}
