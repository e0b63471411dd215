//! `qctl arbitrate`: takes the disk, defends it, and runs a command while this node owns it.
//!
//! * [`setup`]: turns the arguments into settings for the disk, the protocol and the node.
//! * [`elect`], [`options`]: `qctl elect`, and the options that both commands have.
//! * [`node_number`]: the default of `--node`.
//! * [`session`]: one attempt, as a tenant of the loop in [`quorum_arbiter::term`].
//! * [`again`], [`signals`]: the next attempt after a loss (`--again`), and what prevents it.
//! * [`address`], [`health`]: the command's floating address and its health check.
//! * [`quorum_log`]: the log that the owner claims and parks in (`--log`).
//! * [`log_placement`]: refusing a log that other nodes cannot share.
//! * [`other_times`], [`retime`]: refusing a log with other times, and `qctl log retime`.
//! * [`erasing`]: the advice for a disk with the signature of other cluster software.
//! * [`events`]: the name, fields and message of every event.
//! * [`event_text`]: converts the arbiter's notices to those events.
//! * [`record`], [`timeline`], [`printer`]: timestamped events, printed as JSON or text on a
//!   separate thread.
//! * [`repeats`]: the lines that the text leaves out.
//! * [`live_status`]: the current state, for metrics and other local programs.
//! * [`systemd`]: notifications to the service manager.

mod address;
mod again;
pub(crate) mod elect;
mod erasing;
mod event_text;
mod events;
mod eviction;
mod health;
mod live_status;
mod log_placement;
mod log_verifier;
mod node_number;
mod option_check;
mod options;
mod other_times;
mod outcome;
mod phrases;
mod printer;
mod quorum_log;
pub(crate) mod record;
mod repeats;
pub(crate) mod retime;
mod session;
pub(crate) mod setup;
mod signals;
mod standby_thread;
mod systemd;
pub(crate) mod timeline;
pub(crate) mod units;

use crate::common::exit::{Exit, Failure};
use crate::common::{Context, program};
use crate::disk::times::DEFAULT_CLUSTER_NAME;
use crate::metrics;
use again::Attempt;
use live_status::LiveStatus;
use options::{DiskConsents, EventOptions, IdentityOptions, TimesOptions};
use other_times::Contender;
use quorum_arbiter::disk::exclusion::Exclusion;
use quorum_arbiter::process::memory;
use quorum_arbiter::site::mount::Mount;
use quorum_protocol::arbitration::Config;
use setup::ModeArg;
use signals::Signals;
use std::ffi::OsString;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use systemd::ServiceManager;

/// `qctl arbitrate`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Examples:
  qctl arbitrate /dev/disk/by-id/wwn-0x5000c500a1b2c3d4
      take the disk and keep it until Ctrl-C
  qctl arbitrate --again /dev/sdb -- /usr/local/bin/db-server
      run a server on whichever node owns the disk
  qctl arbitrate --again --address 10.0.0.50/24 --check db-ping /dev/sdb -- db
      the same, with an address that follows the server, and a health check
  qctl arbitrate --again --freeze-for 90s /dev/sdb -- db-server
      the same, and keep its process while the array pauses
  qctl arbitrate --again --log disk /dev/sdb -- db-server
      the same, with a log on the disk, so the next node does not have to wait
  qctl arbitrate --wait=30s --profile fast 'emu:/tmp/q?nexus=a' -- sleep 60
      try it on an emulated disk

CMD runs in its own process group, with QCTL_DISK, QCTL_KEY and, with --log,
QCTL_EPOCH in its environment. On a terminal, CMD runs in the foreground: ^C
goes to CMD instead of qctl, and ^Z is ignored because an owner must keep
running. CMD and its descendants exit with qctl, even if qctl is killed. If the
disk is lost, they receive TERM, then KILL after the grace period, before
another node can become the owner.

When CMD exits, a disk that this node found free is released. A disk that it
found reserved stays so, against an earlier owner's queued writes, and the next
node takes it as usual. With --log, the disk is parked. A waiting node checks
for a parked disk ten times per defend interval, and immediately on SIGUSR1.

Exit status:
  0    stopped cleanly
  24   another node holds the disk
  36   CMD was stopped because --check, its address or its mount kept failing
  106  this node was the owner and lost the disk
  107  nothing was started because the disk is in use on this host (mounted
       here or in a container, used for swap, or held), or does not protect
       the device of --mount, or because --address is in use or unusable
  112  the disk was not released because the --mount file system could not be
       unmounted, or is still mounted in a container
  113  the disk belongs to another cluster
With CMD, exits with CMD's status (128 + n for signal n), unless the disk was
lost (106) or never owned (24).")]
pub(crate) struct Args {
    /// The disk: /dev/sdX, /dev/sgN, /dev/disk/by-id/..., /dev/mapper/..., /dev/nvmeXnY, or
    /// emu:FILE?nexus=NAME
    disk: String,
    /// The protocol. With scsi2, CMD runs twice if two hosts share a nexus or differ in their
    /// timings, and the disk admits any host's writes after each stop and during each challenge
    #[arg(long, value_enum, default_value = "pr")]
    mode: ModeArg,
    #[command(flatten)]
    times: TimesOptions,
    /// The cluster's name. Nodes with different names or timings treat each other as foreign
    #[arg(long, value_name = "NAME", default_value = DEFAULT_CLUSTER_NAME)]
    cluster: String,
    #[command(flatten)]
    identity: IdentityOptions,
    /// Keep contending while another node holds the disk, for at most DURATION if given
    #[arg(long, value_name = "DURATION", num_args = 0..=1, require_equals = true,
          value_parser = crate::common::args::parse_positive_duration)]
    wait: Option<Option<Duration>>,
    /// Contend again after losing or handing over the disk, and while it is unreachable or in use.
    /// Implies --wait. Ends when CMD exits on its own
    #[arg(long, requires = "command", overrides_with = "again")]
    again: bool,
    /// While ownership is unconfirmed, freeze CMD for at most this long instead of stopping it. CMD
    /// continues only if no other node has held the disk. It gets no terminal, and no TERM after a
    /// loss. Use it on every node
    #[arg(long, value_name = "DURATION", requires = "command", conflicts_with = "watchdog",
          value_parser = crate::common::args::parse_positive_duration)]
    freeze_for: Option<Duration>,
    /// Take the disk only if it has no holder. A node that has stopped may still be the holder
    #[arg(long)]
    no_preempt: bool,
    /// PREEMPT instead of PREEMPT AND ABORT, for targets that hang in the latter
    #[arg(long)]
    no_abort: bool,
    #[command(flatten)]
    consents: DiskConsents,
    /// Remove the registrations of another cluster, and take its disk unless qctl defends it
    #[arg(long)]
    evict_foreign: bool,
    #[command(flatten)]
    holder_times: crate::disk::holder_times::HolderTimes,
    /// The quorum log: `disk` for a log on the disk itself, or a file or block device (see
    /// `qctl log create`). The owner claims the next epoch before CMD starts. A clean stop parks
    /// the disk instead of releasing it: the disk stays held, and the next node takes it
    /// immediately
    #[arg(long, value_name = "WHERE")]
    log: Option<quorum_log::LogLocation>,
    /// Mount this file system after winning the disk and before CMD starts, and unmount it after
    /// CMD exits. DEVICE is the disk, or a partition or volume on it. The log may be a file in it;
    /// a clean stop then does not park the disk, because no other node could read the mark
    #[arg(long, value_name = "DEVICE:DIR")]
    mount: Option<Mount>,
    /// Mount a device that the reservation does not protect. A node that has lost the disk can then
    /// still write to the file system, and destroy the next owner's data
    #[arg(long, requires = "mount")]
    accept_unfenced_mount: bool,
    #[command(flatten)]
    floating: address::AddressArgs,
    #[command(flatten)]
    health: health::CheckArgs,
    /// Time between TERM and KILL when CMD is stopped. Capped by the timings when the disk is lost
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = crate::common::args::parse_duration)]
    grace: Duration,
    /// Arm this watchdog while the disk is held: it resets the machine if qctl neither proves
    /// ownership nor stops
    #[arg(long, value_name = "PATH")]
    watchdog: Option<PathBuf>,
    /// Use the watchdog even if it cannot be disarmed again
    #[arg(long, requires = "watchdog")]
    watchdog_nowayout_ok: bool,
    /// Keep locks and serials in this directory, to simulate a separate host (locally emulated
    /// disks only)
    #[arg(long, value_name = "DIR", hide = true)]
    host_files: Option<PathBuf>,
    /// Only check the options against this host and the disk, for `qctl check-units`
    #[arg(long, hide = true)]
    check_options: bool,
    #[command(flatten)]
    events: EventOptions,
    /// Serve Prometheus metrics on this address and port, or on this local port
    #[arg(long, value_name = "ADDRESS")]
    metrics: Option<metrics::Address>,
    /// Run CMD even if it hands its work to a daemon, as `docker run` and `systemctl start` do.
    /// That work keeps running while another node takes over
    #[arg(long, requires = "command")]
    accept_unfenced_command: bool,
    /// Run this command while this node owns the disk
    #[arg(last = true, value_name = "CMD")]
    command: Vec<OsString>,
}

impl Args {
    /// Validates the command line before the disk is touched.
    fn validate(&self) -> Result<(), Failure> {
        if !self.accept_unfenced_command {
            program::reject_delegation(&self.command)?;
        }
        // The program may be on the file system of --mount, which is not mounted yet.
        if self.mount.is_some() {
            return program::reject_empty_command(&self.command);
        }
        if let Some(check) = &self.health.check {
            program::check_program_runnable(&[check.name.clone().into()])?;
        }
        program::check_program_runnable(&self.command)
    }

    /// Starts the metrics server, if requested, and returns a note with its URL.
    fn serve_metrics(&self, status: &Arc<LiveStatus>) -> Result<Option<String>, Failure> {
        let Some(address) = self.metrics else {
            return Ok(None);
        };
        let status = Arc::clone(status);
        let at = metrics::serve(address, move || status.metrics())?;
        Ok(Some(format!("metrics at http://{at}/metrics")))
    }

    /// Runs the arbitration to completion.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        if self.check_options {
            return option_check::run(&self, context);
        }
        if self.floating.clean_up {
            return address::clean_up(&self).map(|()| Exit::Done);
        }
        // Block signals first so that all threads inherit the mask. Opening a disk may start a
        // thread.
        let signals = Arc::new(session::block_signals()?);
        context.output.redirect_results(&self.events.destination)?;
        self.validate()?;
        if !self.command.is_empty() {
            // The keeper relies on this process to keep the program in memory.
            memory::lock(memory::Code::All);
        }
        let attempt = self.attempt(&signals, context);
        let attempt = attempt.unwrap_or_else(|failure| Attempt::not_started(failure, self.again));
        attempt.repeat(self.mount, &signals)
    }

    /// Contends for the disk, and runs at most one term.
    fn attempt(&self, signals: &Arc<Signals>, context: &mut Context) -> Result<Attempt, Failure> {
        let address = address::Address::of(self)?;
        if let Some(address) = &address {
            address::clean_up(self)?;
            address
                .rehearse()
                .map_err(|why| address::unusable_error(&why))?;
        }
        let status = Arc::new(LiveStatus::default());
        let metrics = self.serve_metrics(&status)?;
        let mut setup = ServiceManager::from_env().pinging(|| setup::setup(self, context))?;
        setup.remarks.extend(metrics);
        let proof = Arc::clone(&setup.exclusion);
        let config = setup.settings.config.clone();
        let ended = session::run(self, (setup, address), &status, signals, context);
        if proof.get() == Some(&Exclusion::Disproven) {
            return Ok(Attempt {
                result: Err(crate::disk::exclusion::refusal(&self.disk)),
                again_in: None,
                disk: None,
                sick_terms: 0,
            });
        }
        let mut ended = ended?;
        if let Some(contender) = self.contender(&config) {
            ended.result = (ended.result).map_err(|failure| contender.explain(failure, context));
        }
        Ok(ended)
    }

    /// Describes this node for a refusal of its times, if its log can be read without the disk.
    fn contender<'a>(&'a self, config: &'a Config) -> Option<Contender<'a>> {
        Some(Contender {
            disk: &self.disk,
            log: self.log.as_ref().filter(|_| self.mount.is_none())?,
            cluster: &self.cluster,
            config,
        })
    }
}
