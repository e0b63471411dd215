//! A disk that a verb works with: opened by name, read with every attention told, each command bounded.
//!
//! Invariants:
//! * paths that do not work stand behind those that do, and are told in the remarks;
//! * a state is read over the first path that answers, and says over which;
//! * attentions that a read drained are never dropped: they are in what is returned.

use super::opening;
use super::own::{self, Own};
use super::turn::{self, Turn};
use crate::exit::Failure;
use crate::{Context, Global, output, words};
use scsi::disk::{Disk, Identity, Options, Purpose, Way};
use scsi::reservation::{
    Answer, Attention, Capabilities, Exchange, NexusId, PersistentState, Refusal, Registration,
    Reply, Verb,
};
use std::time::Duration;

/// The disk of a verb, and how long one command may take.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct DiskArg {
    /// The disk: /dev/sdX, /dev/sgN, /dev/disk/by-id/..., /dev/mapper/..., /dev/nvmeXnY, or
    /// emu:FILE?nexus=NAME
    #[arg(value_name = "DISK")]
    pub(crate) disk: String,
    /// How long one command may take
    #[arg(long, value_name = "DURATION", default_value = "10s",
          value_parser = crate::args::positive_duration)]
    pub(crate) timeout: Duration,
    /// How commands travel, where the disk leaves a choice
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

/// How commands travel.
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
    const fn way(self) -> Way {
        match self {
            Self::SgIo => Way::SgIo,
            Self::IocPr => Way::IocPr,
            Self::Nvme => Way::Nvme,
        }
    }
}

/// An attention, and the path that met it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Met {
    /// The name of the path.
    pub(crate) path: String,
    /// What it met.
    pub(crate) attention: Attention,
}

/// An open disk.
pub(crate) struct Session {
    /// It.
    pub(crate) disk: Disk,
    bound: Duration,
    /// How many paths work: the first ones.
    working: usize,
    /// Attentions that were met when the paths were tried, until a read tells of them.
    earlier: Vec<Met>,
    /// Held as long as the disk is open, and given up after it is closed.
    _turn: Option<Turn>,
    /// `--trace`: say what is sent before it is sent, for it may never come back.
    trace: bool,
}

/// The persistent-reservation state, and how it was read.
#[derive(Clone, Debug)]
pub(crate) struct Reading {
    /// What the disk says.
    pub(crate) state: PersistentState,
    /// For each registration, in the disk's order: is it one of this host's paths?
    pub(crate) own: Vec<Own>,
    /// The names of this host's paths, for [`Own::Path`].
    pub(crate) paths: Vec<String>,
    /// The nexus of each of those paths, if it is known.
    nexuses: Vec<Option<NexusId>>,
    /// Attentions that were drained on the way.
    pub(crate) met: Vec<Met>,
}

impl Reading {
    /// Every registration, and whose it is.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (&Registration, Own)> {
        self.state
            .registrations
            .iter()
            .zip(self.own.iter().copied())
    }

    /// The registrations that count for this path: its own, and those it shares with other paths.
    pub(crate) fn covering(&self, path: usize) -> impl Iterator<Item = &Registration> {
        let nexus = self.nexuses[path].as_ref();
        let covering = self.entries().filter(move |(entry, own)| {
            *own == Own::Path(path) || nexus.is_some_and(|ours| own::is_shared_with(entry, ours))
        });
        covering.map(|(entry, _)| entry)
    }
}

/// Which disk something is about.
#[derive(Clone, Debug)]
pub(crate) struct About {
    /// The name that the user gave.
    pub(crate) name: String,
    /// What it is.
    pub(crate) identity: Identity,
}

impl Session {
    /// Opens the disk, for one verb that nothing comes back to.
    pub(crate) fn open(arg: &DiskArg, context: &Context) -> Result<Self, Failure> {
        Self::open_for(Purpose::Verb, None, arg, &context.global)
    }

    /// As [`Self::open`], over iSCSI by another initiator than this host is.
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

    /// The disk, as a program names it: as a verb would with no other option.
    pub(crate) const fn options_of(disk: String, timeout: Duration) -> DiskArg {
        DiskArg {
            disk,
            timeout,
            via: None,
        }
    }

    /// Opens the disk for a verb that makes none.
    pub(crate) fn open_existing(arg: &DiskArg, context: &Context) -> Result<Self, Failure> {
        opening::refuse_missing(&arg.disk)?;
        Self::open(arg, context)
    }

    /// Opens the disk to look at who is registered: this host is whoever [`Self::open_to_change`] makes of it.
    pub(crate) fn open_to_look(arg: &DiskArg, context: &Context) -> Result<Self, Failure> {
        opening::refuse_missing(&arg.disk)?;
        Self::open_for(Purpose::Look, None, arg, &context.global)
    }

    /// Opens the disk to change registrations and reservations: always as the same nexus, so that the next verb finds its
    /// own. Over iSCSI a second session of this nexus would end the first: such verbs take turns.
    pub(crate) fn open_to_change(arg: &DiskArg, context: &Context) -> Result<Self, Failure> {
        let turn = turn::take_if_needed(&arg.disk, arg.timeout)?;
        Self::open_for(Purpose::Change, turn, arg, &context.global)
    }

    /// Like [`Self::open_to_look`], for one of many disks: the uses of the disk are not looked up.
    pub(super) fn open_to_list(arg: &DiskArg, global: &Global) -> Result<Self, Failure> {
        opening::refuse_missing(&arg.disk)?;
        let disk = opening::open_without_usages(&arg.disk, global, &arg.options(Purpose::Look))?;
        Ok(Self::of(disk, Purpose::Look, None, arg, global))
    }

    /// Opens the disk for this purpose. A caller that holds the turn itself passes none.
    pub(super) fn open_for(
        purpose: Purpose,
        turn: Option<Turn>,
        arg: &DiskArg,
        global: &Global,
    ) -> Result<Self, Failure> {
        let disk = opening::open(&arg.disk, global, &arg.options(purpose))?;
        Ok(Self::of(disk, purpose, turn, arg, global))
    }

    fn of(
        disk: Disk,
        purpose: Purpose,
        turn: Option<Turn>,
        arg: &DiskArg,
        global: &Global,
    ) -> Self {
        // Who looks leaves the attentions of this host's own nexuses alone; over iSCSI a session is nobody else's.
        let may_try = purpose == Purpose::Change || disk.paths[0].way == Way::Iscsi;
        let mut session = Self {
            working: disk.paths.len(),
            earlier: Vec::new(),
            disk,
            _turn: turn,
            bound: arg.timeout,
            trace: global.trace,
        };
        if may_try && session.disk.paths.len() > 1 {
            session.try_paths();
        }
        session
    }

    /// Tries each path, so that none has an attention left that would answer in the place of a change, and puts those
    /// that do not work behind the others.
    fn try_paths(&mut self) {
        let mut failures = Vec::new();
        for path in 0..self.disk.paths.len() {
            let exchange = self.perform(path, &Verb::TestUnitReady);
            let mut met = std::mem::take(&mut self.earlier);
            self.note(path, &exchange, &mut met);
            self.earlier = met;
            let failed = is_of_the_path(&exchange.answer);
            failures.push(failed.then(|| {
                let failure =
                    Failure::of_answer(&Verb::TestUnitReady, &exchange.answer, self.name());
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

    /// The paths that work, by their indices.
    pub(crate) fn working(&self) -> std::ops::Range<usize> {
        0..self.working
    }

    /// Whether this host has a path that does not work or could not be opened.
    pub(crate) fn lacks_paths(&self) -> bool {
        // A path that could not be opened is only reported as a remark.
        let is_left_out = |remark: &String| remark.starts_with("a path was left out");
        self.working < self.disk.paths.len() || self.disk.remarks.iter().any(is_left_out)
    }

    /// Whether this path may be unregistered although a registration matches it, because that one
    /// may belong to its session from before a reboot.
    pub(crate) fn may_be_unregistered(&self, reading: &Reading, path: usize) -> bool {
        let mut entries = reading.covering(path).peekable();
        entries.peek().is_some()
            && entries.all(|entry| own::may_be_earlier_session(&self.disk.paths[path], entry))
    }

    /// Adds attentions that an earlier session of this command drained. The next read reports them.
    pub(super) fn carry_over(&mut self, met: Vec<Met>) {
        self.earlier.splice(0..0, met);
    }

    /// The name that the user gave.
    pub(crate) fn name(&self) -> &str {
        &self.disk.name
    }

    /// How long one command may take.
    pub(crate) fn bound(&self) -> Duration {
        self.bound
    }

    /// Which disk this is.
    pub(crate) fn about(&self) -> About {
        About {
            name: self.disk.name.clone(),
            identity: self.disk.identity.clone(),
        }
    }

    /// Performs one verb over one path. The attentions are the caller's to report.
    pub(crate) fn perform(&mut self, path: usize, verb: &Verb) -> Exchange {
        let path = &mut self.disk.paths[path];
        if self.trace {
            output::trace(&format!("{}: -> {}", path.name, words::verb(verb)));
        }
        path.reservations.perform(verb, self.bound)
    }

    /// Performs one verb that reads, over the first path that answers.
    pub(crate) fn ask(&mut self, verb: &Verb) -> Result<(Reply, Vec<Met>), Failure> {
        let mut met = std::mem::take(&mut self.earlier);
        let mut failure = None;
        for index in 0..self.disk.paths.len() {
            let exchange = self.perform(index, verb);
            self.note(index, &exchange, &mut met);
            match exchange.answer {
                Answer::Done(reply) => return Ok((reply, met)),
                answer @ (Answer::Conflict { .. }
                | Answer::Attention(_)
                | Answer::Refused(_)
                | Answer::Unsupported
                | Answer::OutcomeUnknown(_)
                | Answer::NotSent(_)) => {
                    failure = Failure::of_answer(verb, &answer, self.name());
                    // Another path may answer; a disk that refuses would refuse there too.
                    if !is_of_the_path(&answer) {
                        break;
                    }
                }
            }
        }
        Err(failure.unwrap_or_else(|| no_paths(self.name())))
    }

    /// Reads who is registered and who holds what.
    pub(crate) fn read(&mut self) -> Result<Reading, Failure> {
        match self.ask(&Verb::ReadState)? {
            (Reply::State(state), met) => {
                let own = own::of(&state, &self.disk.paths);
                let paths = self
                    .disk
                    .paths
                    .iter()
                    .map(|path| path.name.clone())
                    .collect();
                let nexuses = self.disk.paths.iter().map(|path| path.nexus.clone());
                Ok(Reading {
                    state,
                    own,
                    paths,
                    nexuses: nexuses.collect(),
                    met,
                })
            }
            (Reply::Good | Reply::Capabilities(_), _) => {
                unreachable!("ReadState is answered with a state")
            }
        }
    }

    /// Asks the disk what it can do.
    pub(crate) fn capabilities(&mut self) -> Result<(Capabilities, Vec<Met>), Failure> {
        match self.ask(&Verb::ReadCapabilities)? {
            (Reply::Capabilities(capabilities), met) => Ok((capabilities, met)),
            (Reply::Good | Reply::State(_), _) => {
                unreachable!("ReadCapabilities is answered with capabilities")
            }
        }
    }

    /// Notes the attentions that an exchange brought.
    pub(crate) fn note(&self, path: usize, exchange: &Exchange, met: &mut Vec<Met>) {
        met.extend(exchange.attentions.iter().map(|&attention| Met {
            path: self.disk.paths[path].name.clone(),
            attention,
        }));
    }
}

/// Does the answer speak of the path alone? A port in standby says "not ready, not accessible" (SPC-4 5.15.2.4.4).
fn is_of_the_path(answer: &Answer) -> bool {
    match answer {
        Answer::NotSent(_) | Answer::OutcomeUnknown(_) => true,
        Answer::Refused(Refusal::Sense(sense)) => {
            sense.key == 0x02 && sense.asc == 0x04 && (0x0a..=0x0c).contains(&sense.ascq)
        }
        Answer::Done(_)
        | Answer::Conflict { .. }
        | Answer::Attention(_)
        | Answer::Refused(_)
        | Answer::Unsupported => false,
    }
}

fn no_paths(name: &str) -> Failure {
    Failure::new(
        crate::exit::Exit::Transport,
        format!("{name} has no path"),
        "`qctl disk list` shows the paths that are there",
    )
}

/// Sessions for the tests of this crate.
#[cfg(test)]
pub(super) mod sessions {
    use super::*;
    use std::path::{Path, PathBuf};

    /// A directory of a test's own.
    pub(in crate::disk) fn directory(name: &str) -> PathBuf {
        let path = std::env::temp_dir().join(format!("qctl-{name}-{}", std::process::id()));
        drop(std::fs::remove_dir_all(&path));
        std::fs::create_dir_all(&path).unwrap();
        path
    }

    /// One emulated disk that this host sees through several nexuses.
    pub(in crate::disk) fn multipath(directory: &Path, nexuses: &[&str]) -> Session {
        let mut disks = nexuses.iter().map(|nexus| {
            let name = format!("emu:{}?nexus={nexus}", directory.join("q").display());
            scsi::disk::open(&name, &Options::default()).unwrap()
        });
        let mut disk = disks.next().unwrap();
        disk.paths.extend(disks.flat_map(|disk| disk.paths));
        Session {
            working: disk.paths.len(),
            earlier: Vec::new(),
            disk,
            _turn: None,
            bound: Duration::from_secs(60),
            trace: false,
        }
    }
}
