//! `qctl bench cluster`: measures a group's downtime as a client sees it, in a temporary cluster of
//! three simulated machines on this host.
//!
//! | module | contents |
//! |---|---|
//! | [`nodes`] | the temporary cluster, driven by an operator's commands |
//! | [`echo`] | the group's service and its client |
//! | [`given_disk`] | the plan for the user's disk, and erasing it afterwards |
//! | [`cleanup`] | removes the cluster, even if the benchmark is killed |

mod cleanup;
mod echo;
mod given_disk;
mod nodes;

use clap::ValueEnum;
use echo::Client;
use nodes::Nodes;
use qctl_toolkit::bench::conditions::{Conditions, Rules};
use qctl_toolkit::bench::events::{BenchStarted, Check, Outcome, Run};
use qctl_toolkit::bench::series::Series;
use qctl_toolkit::bench::test_disk::TestDisk;
use qctl_toolkit::bench::{cycle_offset_of_run, finish, report};
use qctl_toolkit::common::clock::ms;
use qctl_toolkit::common::exit::{self, Exit, Failure};
use qctl_toolkit::common::interrupt::Interrupts;
use qctl_toolkit::common::named::ProfileArg;
use qctl_toolkit::common::timer_probe::TimerProbe;
use qctl_toolkit::common::{self, Context};
use qctl_toolkit::contest::served::{EMULATED_DISK_NOTE, ServedTarget};
use qctl_toolkit::contest::temp_dir::TempDir;
use qctl_toolkit::disk::plan::Consent;
use quorum_core::arbitration::Mode;
use quorum_core::times::Times;
use std::path::PathBuf;
use std::time::Duration;

const NODE_COUNT: u8 = 3;
/// The nodes' names. Elsewhere, a node is an index into this list.
const NODES: [&str; NODE_COUNT as usize] = ["a", "b", "c"];
const GROUP: &str = "echo";
const MODE: Mode = Mode::Persistent;

/// How long the cluster is left alone before and after each run.
const QUIET_TIME: Duration = Duration::from_millis(100);

const METHOD_NOTE: &str = "all nodes ran on this host with their own files in memory, and the client asked every millisecond: \
    add your service's start time and your network's latency";

/// `qctl bench cluster`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Creates a temporary cluster of three nodes on this host, with one group. A
client sends the group's service a request every millisecond. The downtime
lasts from the old node's last reply to the new node's first.

Needs no root, and does not affect a cluster that this host belongs to. DISK
must be blank and unused. It is blank again afterwards, also after Ctrl-C.

Examples:
  qctl bench cluster --html cluster.html
      on an emulated disk, with a page of plots
  qctl bench cluster --cause move --runs 100
  qctl bench cluster iscsi://192.0.2.1/iqn.2026-01.com.example:q/0 --yes

Exits with 36 if the group ran on two nodes at once or moved unexpectedly, and
with 33 if a step timed out.")]
pub(crate) struct Args {
    /// The quorum disk; give three names if a name stands for a single nexus (/dev/...)
    #[arg(value_name = "DISK")]
    disks: Vec<String>,
    /// Number of runs for each cause
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    runs: u32,
    /// Why the group changes its node; may be repeated. By default, all causes are measured
    #[arg(long, value_enum)]
    cause: Vec<Cause>,
    /// The timing profile: classic, medium, default or fast
    #[arg(long, default_value = "default")]
    profile: ProfileArg,
    /// Continue even if the target loses reservations on power loss
    #[arg(long)]
    accept_no_aptpl: bool,
    /// Write an HTML page with plots to this file
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
    /// Run as the group's service
    #[arg(long, value_name = "PORT", hide = true)]
    echo: Option<u16>,
    /// Remove the temporary cluster in this directory when standard input ends
    #[arg(long, value_name = "DIR", hide = true)]
    guard: Option<PathBuf>,
    #[command(flatten)]
    consent: Consent,
}

/// Why the group changes its node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
enum Cause {
    /// A planned move
    Move,
    /// The group's node is killed, and another node owns the quorum disk
    Member,
    /// The group's node is killed, and it owned the quorum disk
    Owner,
}

impl Cause {
    const fn name(self) -> &'static str {
        match self {
            Self::Move => "planned move",
            Self::Member => "member killed",
            Self::Owner => "owner killed",
        }
    }
}

impl common::Run for Args {
    /// Runs the benchmark.
    fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let given = self.disks.first().map(String::as_str);
        if let Some(port) = self.echo {
            return echo::serve(port);
        }
        if let Some(dir) = &self.guard {
            return cleanup::run_guard(dir, given, context);
        }
        if given.is_none() && self.consent.dry_run {
            return Err(Failure::usage(
                "--dry-run needs a DISK: the emulated disk is temporary, so it has no plan",
                "specify a disk, or omit --dry-run",
            ));
        }
        report::ensure_writable(self.html.as_deref())?;
        let interrupts = Interrupts::catch_with_hangup(context.global.json);
        interrupts.arm();
        let dir = TempDir::in_memory(cleanup::DIR_PURPOSE)?;
        let served = given.is_none().then(|| ServedTarget::start(dir.path()));
        let served = served.transpose()?;
        let names = match &served {
            Some(target) => {
                context.global.chap_file = None;
                vec![target.url().to_owned()]
            }
            None => self
                .disks
                .iter()
                .map(|name| qctl_toolkit::disk::opening::absolute_name(name))
                .collect(),
        };
        let disk = TestDisk::open(&names, NODES.len(), context)?;
        context.global.initiator = Some(disk.initiator_of(0));
        if given.is_some() && !given_disk::approve(&self, &disk, &interrupts, context)? {
            return Ok(Exit::Done);
        }

        let to_erase = given.map(|_| disk.name());
        let _guard = cleanup::Guard::start(dir.path(), to_erase, context)?;
        let nodes = Nodes::new(dir.path(), &disk, &self.times(), &interrupts, context);
        let measured = self.measure(nodes, &disk);
        let removed = cleanup::remove_cluster(dir.path(), to_erase, context);
        context.output.progress("");
        let result = measured.and_then(|outcome| finish(&outcome, self.html.as_deref(), context));
        if let (Err(first), Err(_)) = (&result, &removed) {
            context.output.message(&first.message);
        }
        removed.map_err(|failure| failure.outcome(exit::Outcome::Done))?;
        result
    }
}

impl Args {
    fn times(&self) -> Times {
        self.profile.0.times(MODE)
    }

    fn measure(&self, mut nodes: Nodes<'_>, disk: &TestDisk) -> Result<Outcome, Failure> {
        let (profile, times) = (self.profile.0.name(), self.times());
        let rules = Rules::of(MODE.name(), profile, NODE_COUNT, &times);
        let mut conditions =
            Conditions::now(disk.name(), disk.way.name(), &disk.identity, Some(rules));
        nodes.context.output.event(&BenchStarted {
            bench: "cluster",
            conditions: &conditions,
        })?;
        let client = Client::start()?;
        nodes.create_cluster(disk, profile, self.accept_no_aptpl)?;
        nodes.create_group(client.port)?;
        let first = nodes.wait_for("the service's first reply", |_| client.last_node())?;
        let mut bench = Bench {
            nodes,
            client,
            times,
            probe: TimerProbe::start(),
            route: vec![first],
            check: Check::new("the group ran on one node at a time, and moved only when expected"),
        };
        let mut series = Vec::new();
        for cause in Cause::value_variants() {
            if self.cause.is_empty() || self.cause.contains(cause) {
                series.push(bench.measure(*cause, self.runs)?);
            }
        }
        series.push(Series::timer_delays(&bench.probe));
        conditions.record_final_load();
        let mut remarks = vec![METHOD_NOTE.to_owned()];
        remarks.extend(self.disks.is_empty().then(|| EMULATED_DISK_NOTE.to_owned()));
        Ok(Outcome {
            bench: "cluster".to_owned(),
            conditions,
            series,
            timeline: None,
            checks: vec![bench.check],
            peers: Vec::new(),
            remarks,
        })
    }
}

struct Bench<'a> {
    nodes: Nodes<'a>,
    client: Client,
    times: Times,
    probe: TimerProbe,
    /// The nodes that should have replied since the previous run, in order.
    route: Vec<usize>,
    check: Check,
}

impl Bench<'_> {
    fn measure(&mut self, cause: Cause, runs: u32) -> Result<Series, Failure> {
        let mut series = Series::new(format!("{}: downtime", cause.name()), "ms");
        for run in 1..=runs {
            let from = self.prepare(cause, run)?;
            let _before = self.probe.take_worst_delay();
            let to = match cause {
                Cause::Move => self.move_group(node_after(from))?,
                Cause::Member | Cause::Owner => self.fail_over(from)?,
            };
            let lateness = self.probe.take_worst_delay();
            let late = lateness > self.times.lateness;
            self.nodes.pause(QUIET_TIME)?;
            let replies = self.client.take_replies();
            let route = std::mem::replace(&mut self.route, vec![to]);
            self.check.record_run(replies.check_route(&route));
            let value = ms(replies.downtime);
            series.push(value, late);
            self.nodes.context.output.event(&Run {
                name: cause.name(),
                run: run as usize,
                of: runs as usize,
                value,
                unit: "ms",
                lateness_ms: ms(lateness),
                late,
            })?;
        }
        Ok(series)
    }

    /// Brings all nodes online and the group to a node that suits `cause`. Returns that node.
    fn prepare(&mut self, cause: Cause, run: u32) -> Result<usize, Failure> {
        let owner = self.nodes.restore()?;
        let current = self
            .nodes
            .wait_for("a reply", |_| self.client.last_node())?;
        let node = match cause {
            Cause::Owner if current != owner => self.move_group(owner)?,
            Cause::Member if current == owner => self.move_group(node_after(owner))?,
            Cause::Move | Cause::Member | Cause::Owner => current,
        };
        // Leases are renewed once in this interval, so spread the faults evenly over it.
        let offset = self.times.defend_interval.mul_f64(cycle_offset_of_run(run));
        self.nodes.pause(QUIET_TIME + offset)?;
        Ok(node)
    }

    fn move_group(&mut self, to: usize) -> Result<usize, Failure> {
        self.nodes
            .run(to, &["group", "move", GROUP, NODES[to]], None)?;
        self.wait_for_reply(|node| node == to)
    }

    fn fail_over(&mut self, from: usize) -> Result<usize, Failure> {
        self.nodes.kill(from);
        self.wait_for_reply(|node| node != from)
    }

    fn wait_for_reply(&mut self, is_expected: impl Fn(usize) -> bool) -> Result<usize, Failure> {
        let node = self
            .nodes
            .wait_for("a reply from the group's new node", |_| {
                self.client.last_node().filter(|node| is_expected(*node))
            })?;
        self.route.push(node);
        Ok(node)
    }
}

const fn node_after(node: usize) -> usize {
    (node + 1) % NODES.len()
}

fn fail_if_interrupted(interrupts: &Interrupts) -> Result<(), Failure> {
    if interrupts.is_interrupted() {
        let next = "run the same command again";
        return Err(Failure::new(Exit::Command(130), "interrupted", next));
    }
    Ok(())
}

/// Returns the error for a process or socket that this host does not provide.
fn start_error(what: &str, why: impl std::fmt::Display) -> Failure {
    Failure::new(
        Exit::CannotOpen,
        format!("cannot run {what}: {why}"),
        "check the limits in `ulimit -a`, and that the loopback interface is up",
    )
}
