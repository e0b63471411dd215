//! One node of a benchmark, on the host that runs it: its contender process and its network link.

use super::proxy::Proxy;
use super::test_disk::{CLUSTER, TestDisk};
use crate::common::clock;
use crate::common::exit::{Exit, Failure};
use crate::contest::contender::{Contender, ContenderConfig, Ending};
use crate::contest::{ContestMessage, pause};
use crate::disk::admission::Requirements;
use nix::sys::signal::Signal;
use quorum_protocol::arbitration::Mode;
use serde::{Deserialize, Serialize};
use std::io;
use std::sync::mpsc::SyncSender;
use std::time::Duration;

/// The next step if a network link cannot be cut.
pub(super) const SKIP_CUT_OFF: &str = "skip those runs: --cause killed --cause stopped";

/// The options shared by all contenders.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct ContenderOptions {
    pub(super) scsi2: bool,
    pub(super) profile: String,
    /// The value of `--log`.
    pub(super) log: Option<String>,
    pub(super) no_abort: bool,
    pub(super) accept_no_aptpl: bool,
    /// The pause of the disk that the contenders should outlast.
    #[serde(default)]
    pub(super) pause: Option<Duration>,
}

impl ContenderOptions {
    pub(super) const fn mode(&self) -> Mode {
        if self.scsi2 {
            Mode::Spc2
        } else {
            Mode::Persistent
        }
    }

    /// Returns what these contenders require of the disk.
    pub(super) fn requirements(&self) -> Requirements {
        Requirements {
            mode: self.mode(),
            accept_no_aptpl: self.accept_no_aptpl,
            accept_no_barrier: false,
            holds_log: self.log.as_deref() == Some("disk"),
        }
    }

    fn arguments(&self) -> Vec<String> {
        let arguments = [
            self.log.as_ref().map(|log| format!("--log={log}")),
            self.no_abort.then(|| "--no-abort".to_owned()),
            self.accept_no_aptpl.then(|| "--accept-no-aptpl".to_owned()),
        ];
        let freezing = self.pause.into_iter().flat_map(pause::arguments);
        arguments.into_iter().flatten().chain(freezing).collect()
    }
}

/// What a benchmark does to a node.
#[derive(Serialize, Deserialize)]
pub(super) enum Action {
    /// Nothing; only the time of the action is needed.
    ReadClock,
    Start(Launch),
    Terminate,
    Kill,
    Suspend,
    Resume,
    /// Blocks the network link until the next start.
    Cut,
    /// Ends a cut, and delivers what it has held back.
    Uncut,
}

/// How a contender is started.
#[derive(Serialize, Deserialize)]
pub(super) struct Launch {
    pub(super) options: ContenderOptions,
    pub(super) incarnation: u32,
    pub(super) trace: bool,
    /// Whether it reaches the disk through a link that can be cut.
    pub(super) proxied: bool,
}

/// A node on this host. Dropping it kills its process.
pub(super) struct LocalNode {
    number: u8,
    inbox: SyncSender<ContestMessage>,
    contender: Option<Contender>,
    proxy: Option<Proxy>,
}

impl LocalNode {
    pub(super) const fn new(number: u8, inbox: SyncSender<ContestMessage>) -> Self {
        Self {
            number,
            inbox,
            contender: None,
            proxy: None,
        }
    }

    /// Performs an action, and returns the time just before it.
    pub(super) fn perform(&mut self, action: &Action, site: &TestDisk) -> Result<u64, Failure> {
        let at_ns = clock::now().monotonic_ns;
        match action {
            Action::ReadClock => {}
            Action::Start(launch) => self.start(launch, site)?,
            Action::Terminate => self.signal(Signal::SIGTERM),
            Action::Kill => self.signal(Signal::SIGKILL),
            Action::Suspend => self.signal(Signal::SIGSTOP),
            Action::Resume => self.signal(Signal::SIGCONT),
            Action::Uncut => self.proxy.iter().for_each(Proxy::resume),
            Action::Cut => self.proxy.iter().for_each(Proxy::cut),
        }
        Ok(at_ns)
    }

    pub(super) fn signal(&self, signal: Signal) {
        if let Some(contender) = &self.contender {
            contender.signal(signal);
        }
    }

    pub(super) fn pid(&self) -> Option<u32> {
        self.contender.as_ref().map(Contender::pid)
    }

    /// Collects a process whose output has closed.
    pub(super) fn reap(&mut self) -> Ending {
        let contender = self.contender.take();
        contender.map(Contender::into_ending).unwrap_or_default()
    }

    fn start(&mut self, launch: &Launch, site: &TestDisk) -> Result<(), Failure> {
        let name = site.name_of(self.number);
        if let Some(proxy) = &self.proxy {
            proxy.heal();
        } else if launch.proxied {
            self.proxy = Some(Proxy::start(name).map_err(|error| proxy_error(&error))?);
        }
        let proxy = self.proxy.as_ref().filter(|_| launch.proxied);
        let files = site.host_files_dir(self.number);
        let config = ContenderConfig {
            node: self.number,
            disk: proxy.map_or(name, Proxy::url),
            initiator: &site.initiator_of(self.number),
            chap_file: site.chap_file(),
            profile: &launch.options.profile,
            mode: launch.options.mode().name(),
            cluster: CLUSTER,
            host_files: files.as_deref(),
            options: &launch.options.arguments(),
            trace: launch.trace,
        };
        let started = Contender::start(&config, launch.incarnation, &self.inbox);
        self.contender = Some(started.map_err(|error| {
            Failure::new(
                Exit::CannotOpen,
                format!("a contender could not be started: {error}"),
                "check the resource limits of this process (ulimit -a)",
            )
        })?);
        Ok(())
    }
}

fn proxy_error(error: &io::Error) -> Failure {
    Failure::new(
        Exit::CannotOpen,
        format!("cannot open a proxy port for the network failure runs: {error}"),
        SKIP_CUT_OFF,
    )
}
