//! `qctl elect`: lets a command in any language take part in an [`Election`].
//!
//! ```text
//!   command ◄──JSON lines──► socket ──► requests ──► store ──► Election<KeyValues> ──► disk
//!      ▲                                   │                        │ won, proved, lost
//!      └─kills── keeper ◄──deadlines── session ◄──orders── lead ◄───┘
//! ```
//!
//! The election drives the term. [`lead`] only decides what the command and its keeper are told.

mod lead;
pub(crate) mod protocol;
mod requests;
mod session;
mod socket;
mod store;
mod tasks;

use super::node_number::DefaultNode;
use super::options::{DiskConsents, EventOptions, IdentityOptions, TimesOptions};
use super::printer::Printer;
use super::session::{block_signals, cannot_start_error};
use super::setup::{self, refusal};
use super::systemd::ServiceManager;
use crate::common::args::{parse_duration, parse_positive_duration, parse_size};
use crate::common::exit::{Exit, Failure};
use crate::common::output::Output;
use crate::common::{Context, clock, program};
use crate::disk::opening::open_by;
use lead::Lead;
use quorum_arbiter::arbiter::host_file_name;
use quorum_arbiter::election::{Access, Builder, Election, Error, ErrorKind};
use quorum_arbiter::host::host_files;
use quorum_arbiter::keeper::guard::Guard;
use quorum_arbiter::keeper::{DeadlineAction, Job, NO_DEADLINE, SupervisedCommand};
use quorum_arbiter::process::{memory, threads};
use quorum_arbiter::setup::{ExpectedDisk, OPEN_TIMEOUT};
use quorum_arbiter::site::{CommandCgroup, Site};
use quorum_protocol::arbitration::Mode;
use scsi::disk::{Options, open_promptly};
use scsi::host::lock_file::{self, Sharing};
use session::{Input, Session};
use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream;
use std::rc::Rc;
use std::sync::mpsc::{Sender, channel};
use std::time::Duration;
use tasks::Tasks;

/// How long the election defends the disk for a loop that hangs. The keeper acts long before.
const FEED_TIMEOUT: Duration = Duration::from_secs(10);

/// How long the command of a `qctl` that was killed may take to exit.
const LOCK_TIMEOUT: Duration = Duration::from_secs(2);

/// `qctl elect`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Examples:
  qctl elect --create-log /dev/mapper/quorum -- python3 scheduler.py
      run this on every host; one of the programs leads at a time
  qctl elect --create-log 'emu:/tmp/election?nexus=a' -- python3 counter.py
      try it on an emulated disk, and again with nexus=b

CMD starts at once, on every host. It exchanges lines of JSON with qctl on the
socket whose descriptor is in QCTL_ELECT_FD, and also gets QCTL_DISK and
QCTL_NODE. The shortest conversation is:

  CMD sends                    qctl sends
  {\"op\":\"campaign\"}            {\"event\":\"elected\",\"term\":7,...}
                               {\"event\":\"ping\",...}
  {\"op\":\"pong\"}
                               {\"event\":\"lost\",\"term\":7,...}
  {\"op\":\"resign\",\"term\":7}     {\"event\":\"done\",...}

CMD leads from `elected` until it sends `resign`. After `lost` it must stop its
work and resign within resign_within_ms (150 ms by default). Otherwise it is
killed before another node can lead, even if qctl hangs.

The other operations are withdraw, observe, candidates, get, list, watch, put,
delete, compare-and-set, settle and cancel. `qctl schema elect-request` and
`qctl schema elect-message` describe them, with their limits.

Exit status:
  105  the disk is blank; see --create-log
  106  CMD lost the lead, and was killed or exited without resigning
  107  the disk is in use, or holds something other than this election's log
Otherwise exits with CMD's status (128 + n for signal n).")]
pub(crate) struct Args {
    /// The disk, which nothing else may use: /dev/disk/by-id/..., /dev/mapper/..., iscsi://..., or
    /// emu:FILE?nexus=NAME
    disk: String,
    /// The election's name, which must be the same on every node
    #[arg(long, value_name = "NAME", default_value = "default")]
    name: String,
    /// Create the election's log if the disk is blank. Any number of nodes may have this option
    #[arg(long)]
    create_log: bool,
    /// The size of a new log, from 1MiB to 256MiB [default: 32MiB, for 5 MiB of keys and values]
    #[arg(long, value_name = "SIZE", requires = "create_log", value_parser = parse_size)]
    log_size: Option<u64>,
    #[command(flatten)]
    times: TimesOptions,
    #[command(flatten)]
    identity: IdentityOptions,
    /// End the lead of a CMD that has sent nothing for this long, although it was pinged
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = parse_positive_duration)]
    health_timeout: Duration,
    /// Send no pings. A CMD that hangs then keeps the lead, and no other node takes over
    #[arg(long, conflicts_with = "health_timeout")]
    accept_hung_leader: bool,
    /// Time between TERM and KILL when qctl is asked to stop. A leader keeps the lead meanwhile
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = parse_duration)]
    grace: Duration,
    #[command(flatten)]
    consents: DiskConsents,
    /// Run CMD even if it hands its work to a daemon, as `docker run` and `systemctl start` do.
    /// That work keeps running while another node leads
    #[arg(long)]
    accept_unfenced_command: bool,
    #[command(flatten)]
    events: EventOptions,
    /// The program that takes part in the election
    #[arg(last = true, required = true, value_name = "CMD")]
    command: Vec<OsString>,
}

impl Args {
    /// Runs the command until it exits.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        // The command's end comes first, because a POSIX shell names descriptors only up to 9.
        let (theirs, ours) = UnixStream::pair().map_err(cannot_start)?;
        let signals = block_signals()?;
        context.output.redirect_results(&self.events.destination)?;
        if !self.accept_unfenced_command {
            program::reject_delegation(&self.command)?;
        }
        program::check_program_runnable(&self.command)?;
        let times = self.times.resolve(Mode::Persistent)?;
        // The keeper relies on this process to keep the program in memory.
        memory::lock(memory::Code::All);

        let (sender, inbox) = channel();
        let manager = ServiceManager::from_env();
        let (site, node, lock, election) = manager.pinging(|| {
            let (site, node) = self.identify(context)?;
            setup::remove_leftovers(&site)?;
            let lock = lock_node(&site, node)?;
            let election = self.builder(node, context, sender.clone()).open();
            Ok::<_, Failure>((site, node, lock, election.map_err(|it| failure(&it))?))
        })?;

        let to_loop = sender.clone();
        let deliver = move |operation, reply| send(&to_loop, Input::Request(operation, reply));
        let outbox = socket::start(ours, deliver).map_err(cannot_start)?;
        let to_loop = sender.clone();
        let deliver = move |signal| to_loop.send(Input::Signal(signal)).is_ok();
        threads::spawn("signals", move || signals.forward(deliver)).map_err(cannot_start)?;
        let to_loop = sender.clone();
        let guard = Guard::start(None, move |text| send(&to_loop, Input::Remark(text)));
        let cgroup = CommandCgroup::prepare(&site);
        for text in cgroup.remarks {
            send(&sender, Input::Remark(text));
        }
        let job = self.job(node, theirs, &lock).map_err(cannot_start)?;
        let job = Guard::cover(guard.as_ref(), job.in_cgroup(cgroup.cgroup), None);
        let to_loop = sender.clone();
        let command = SupervisedCommand::start(job, move |it| send(&to_loop, Input::Command(it)));
        let command = command.map_err(cannot_start)?;

        let spare = Output::new(context.global.json, context.global.color);
        let time = self.events.time_column(clock::now().monotonic_ns);
        let mut printer = Printer::start(std::mem::replace(&mut context.output, spare), time);
        let health_timeout = (!self.accept_hung_leader).then_some(self.health_timeout);
        let session = Session {
            args: &self,
            node,
            times,
            election: Rc::new(election),
            command,
            outbox,
            tasks: Tasks::new(move |task| send(&sender, Input::Woken(task))),
            printer: &mut printer,
            manager,
            lead: Lead::new(times.stop_time, health_timeout),
            state: session::State::default(),
        };
        let result = session.run(&inbox);
        match printer.finish() {
            Some(output) => context.output = output,
            // The reader of the events is stalled, and would also block the report of a failure.
            None => std::process::exit(result.unwrap_or_else(|it| it.exit).code().into()),
        }
        result
    }

    /// Returns where this host keeps its records for the disk, and this node's number.
    fn identify(&self, context: &Context) -> Result<(Site, u8), Failure> {
        let options = Options {
            bound: OPEN_TIMEOUT,
            ..Options::default()
        };
        let disk = match setup::preview(&self.disk, context)? {
            Some(preview) => preview.disk,
            None => open_by(&self.disk, &context.global, &options, open_promptly)?,
        };
        if let Some(wwid) = &self.identity.wwid {
            ExpectedDisk::Wwid(wwid).check(&disk).map_err(refusal)?;
        }
        let host = host_files();
        let default = || DefaultNode::of(&disk, host.as_deref()).number.0;
        let node = self.identity.node.unwrap_or_else(default);
        Ok((setup::site_on(host.as_deref(), &disk)?, node))
    }

    fn builder(&self, node: u8, context: &Context, to_loop: Sender<Input>) -> Builder {
        let global = context.global.clone();
        let mut access = Access::from_env();
        if let Some(name) = &global.initiator {
            access = access.initiator(name);
        }
        if let Some(file) = &global.chap_file {
            access = access.chap_file(file);
        }
        let mut builder = Election::builder(&self.disk, &self.name, node)
            .with_env()
            .access(access)
            .real_time()
            .health_timeout(FEED_TIMEOUT)
            .open_disk_with(move |name, options| {
                // Only the options could be refused, and `identify` has checked those.
                open_by(name, &global, options, |name, it| {
                    Ok(open_promptly(name, it))
                })
                .unwrap_or_else(|_| open_promptly(name, options))
            })
            .on_event(move |event| {
                let level = if event.is_warning() { "warning: " } else { "" };
                send(&to_loop, Input::Remark(format!("{level}{event}")));
            });
        builder = match self.times.takeover {
            Some(limit) => builder.takeover(limit),
            None => builder.profile(self.times.profile.0),
        };
        if let Some(bytes) = self.log_size {
            builder = builder.log_bytes(bytes);
        }
        if let Some(wwid) = &self.identity.wwid {
            builder = builder.accept_wwid(wwid);
        }
        let consents = &self.consents;
        type Switch = fn(Builder) -> Builder;
        let switches: [(bool, Switch); _] = [
            (self.create_log, Builder::create_log_if_blank),
            (consents.accept_no_aptpl, Builder::accept_no_aptpl),
            (consents.accept_no_barrier, Builder::accept_no_barrier),
            (
                consents.accept_shared_content,
                Builder::accept_shared_content,
            ),
        ];
        let set = switches.into_iter().filter(|(is_set, _)| *is_set);
        set.fold(builder, |builder, (_, apply)| apply(builder))
    }

    /// Returns the command, which has no deadline until it leads.
    fn job(&self, node: u8, socket: UnixStream, lock: &File) -> io::Result<Job> {
        let environment = [
            ("QCTL_ELECT_FD", socket.as_raw_fd().to_string()),
            ("QCTL_DISK", self.disk.clone()),
            ("QCTL_NODE", node.to_string()),
        ];
        // The time in which to stop precedes the deadline.
        let kill = DeadlineAction::Stop {
            grace: Duration::ZERO,
        };
        let job = Job::new(self.command.clone(), NO_DEADLINE, kill).with(environment);
        Ok(job.holding(vec![socket.into(), lock.try_clone()?.into()]))
    }
}

/// Takes the lock that the command inherits. A node does not wait for its own earlier term to
/// expire, so it must not contend while that term's command may live.
fn lock_node(site: &Site, node: u8) -> Result<File, Failure> {
    let name = host_file_name("elect", &[&site.wwid, &node.to_string()]);
    let path = site.runtime_dir.join(name);
    lock_file::take(&path, Sharing::Exclusive, LOCK_TIMEOUT).map_err(|error| {
        if error.kind() == io::ErrorKind::WouldBlock {
            let message = format!("node {node} of this election is running already: {error}");
            return Failure::new(Exit::Conflict, message, "stop those processes first");
        }
        Failure::new(
            Exit::CannotOpen,
            format!("cannot lock {}: {error}", path.display()),
            "run as root, or make that directory writable",
        )
    })
}

fn send(to_loop: &Sender<Input>, input: Input) {
    let _loop_is_over = to_loop.send(input);
}

fn cannot_start(error: io::Error) -> Failure {
    cannot_start_error(&error.to_string())
}

#[expect(clippy::wildcard_enum_match_arm, reason = "the enum is not exhaustive")]
fn failure(error: &Error) -> Failure {
    let exit = match error.kind() {
        ErrorKind::InvalidInput => Exit::Usage,
        ErrorKind::InUse => Exit::Unsafe,
        ErrorKind::NoLog => Exit::NoSuch,
        ErrorKind::Unsupported => Exit::Unsupported,
        ErrorKind::Unavailable => Exit::NotReady,
        _ => Exit::CannotOpen,
    };
    let (message, advice) = error.for_command_line();
    Failure::new(exit, message, advice.unwrap_or("qctl elect --help"))
}
