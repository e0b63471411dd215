//! `qctl witness`: a third machine that hosts a small quorum disk and runs nothing else.

pub(crate) mod leave;

use crate::client::change::Change;
use crate::client::host::{Host, QUERY_TIMEOUT};
use crate::node::admission::{
    KeyChange, admission_notice, founding_failure, is_refused_as, read_token,
};
use crate::node::listen::{ListenArgs, format_addresses};
use crate::status::quorum_disks::{INVITE_COMMAND, write_warning};
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure};
use qctl_toolkit::common::interrupt::Interrupts;
use qctl_toolkit::common::output::{ERROR_STYLE, HEADING_STYLE, HEALTHY_STYLE, Report, SlowNotice};
use qctl_toolkit::common::table::{Column, Table, styled};
use qctl_toolkit::disk::plan::Consent;
use quorum_api::requests::{DeleteConfig, GetHostedDisks, HostedDisks};
use quorum_arbiter::process::memory;
use quorum_arbiter::process::process_name::own_program;
use quorum_core::database::RefusalKind;
use quorum_net::listen::is_missing;
use quorum_service::base::ServeError;
use quorum_service::membership::founding::{
    Founding, FoundingError, LogOnDisk, Recovery, present_key,
};
use quorum_service::membership::witness;
use quorum_service::membership::witness::{Witness, WitnessSeat, WitnessStatus};
use schemars::JsonSchema;
use scsi::host::files::{Readers, append_for};
use serde::Serialize;
use serde_json::{Value, json};
use std::io::{self, Write};
use std::net::{SocketAddr, TcpListener};
use std::os::unix::process::CommandExt;
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

/// Timeout for joining the cluster. Admitting a witness changes the database, so it may have to
/// wait until the cluster has a new owner.
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);

/// How long to wait for a witness to format its disk and for a node to contact the witness. This is
/// long enough even if the disk is on a memory card.
const CONTACT_TIMEOUT: Duration = Duration::from_secs(60);

/// How long the witness's disk may take to become a voting quorum disk, after a node first contacts
/// the witness.
const VOTE_TIMEOUT: Duration = Duration::from_secs(20);

/// Transports whose disks are usually visible to other machines too.
const SHARED_TRANSPORTS: [&str; 5] = ["iscsi", "fc", "sas", "tcp", "rdma"];

const UNIT: &str = "qctl-witness.service";

/// `qctl witness`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
A witness lets two nodes without a shared disk survive the loss of either one.
It is any third Linux machine with 64 MiB of disk space.

Examples:
  qctl cluster invite --witness | ssh pi qctl witness join
  qctl witness list           on a node
  qctl witness status         on the witness")]
pub(crate) struct Args {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(clap::Subcommand, Debug)]
enum Verb {
    /// Make this machine a witness of the cluster whose token is on standard input
    Join {
        #[command(flatten)]
        listen: ListenArgs,
        #[command(flatten)]
        host: Host,
    },
    /// Make this machine stop being a witness, and delete its quorum disk
    Leave(leave::Args),
    /// Serve this witness's quorum disk; systemd runs this
    Serve {
        #[command(flatten)]
        host: Host,
    },
    /// Show this witness and the nodes that reach it; exits with 36 on a problem
    Status {
        #[command(flatten)]
        host: Host,
    },
    /// On a node: list the witnesses and nodes that host a quorum disk
    List {
        #[command(flatten)]
        host: Host,
    },
    /// On a node: stop using a witness
    Remove {
        /// The witness
        name: String,
        #[command(flatten)]
        change: Change,
    },
}

impl Args {
    /// Runs the subcommand.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        match self.verb {
            Verb::Join { listen, host } => join(context, &listen, &host),
            Verb::Leave(args) => args.run(context),
            Verb::Serve { host } => serve(context, &host),
            Verb::Status { host } => {
                let status = status(&host)?;
                let is_healthy = status.problems.is_empty();
                context.output.report(&WitnessStatusReport(status))?;
                Ok(if is_healthy { Exit::Done } else { Exit::No })
            }
            Verb::List { host } => {
                let disks = host.ask(&GetHostedDisks {}, QUERY_TIMEOUT)?;
                context.output.report(&HostedDiskList(disks))?;
                Ok(Exit::Done)
            }
            Verb::Remove { name, change } => {
                let disks = change.host.ask(&GetHostedDisks {}, QUERY_TIMEOUT)?.disks;
                if !disks.iter().any(|one| one.is_witness && one.host == name) {
                    let message = format!("witness {name} does not exist");
                    return Err(Failure::new(Exit::NoSuch, message, "qctl witness list"));
                }
                let key = format!("witnesses/{name}/disk");
                change.submit_and_print(context, &DeleteConfig { key })
            }
        }
    }
}

/// Prepares the quorum disk for a cluster created without `--disk`. Shared disks are listed for the
/// user, but never chosen automatically.
pub(crate) fn prepare_first_disk(
    context: &mut Context,
    founding: &Founding,
    consent: &Consent,
) -> Result<LogOnDisk, Failure> {
    if consent.dry_run || consent.token.is_some() || consent.wwid.is_some() {
        let message = "--dry-run, --if and --wwid apply to a shared disk, but none was specified";
        return Err(Failure::usage(
            message,
            "omit these options, or add --disk DISK",
        ));
    }
    let disks = scsi::linux::list(&scsi::linux::Roots::default());
    let shared = disks.iter().filter(|disk| {
        let is_path = disks.iter().any(|map| map.paths.contains(&disk.node));
        let transport = disk.identity.transport.as_deref().unwrap_or_default();
        let is_remote = !disk.paths.is_empty() || SHARED_TRANSPORTS.contains(&transport);
        is_remote && !is_path && disk.usages.is_empty()
    });
    let shared: Vec<&str> = shared.map(|disk| disk.node.as_str()).take(8).collect();
    if !shared.is_empty() {
        context.output.message(&format!(
            "found disks that may be shared; they are used only if you specify them with --disk: {}",
            shared.join(", ")
        ));
    }
    founding
        .prepare_own_disk()
        .map_err(|why| founding_failure(&why))
}

/// Prepares this node's own disk for a recovery. Requires `--yes`, because only the operator can
/// know that the other nodes are off.
pub(crate) fn prepare_recovery_disk(
    recovery: &Recovery,
    consent: &Consent,
) -> Result<LogOnDisk, Failure> {
    if !consent.yes {
        let vouches = consent.vouches.as_deref().unwrap_or_default();
        let message = format!("this node's disk would become the only quorum disk: {vouches}");
        return Err(Failure::new(
            Exit::Unsafe,
            message,
            "rerun the command with --yes",
        ));
    }
    recovery
        .prepare_own_disk()
        .map_err(|why| founding_failure(&why))
}

fn seat(host: &Host) -> Result<Option<WitnessSeat>, Failure> {
    WitnessSeat::read(&host.places()).map_err(|why| {
        Failure::new(
            Exit::CannotOpen,
            why.to_string(),
            "restore or remove the file",
        )
    })
}

fn no_witness_error() -> Failure {
    Failure::new(
        Exit::NotReady,
        "this machine is not a witness",
        INVITE_COMMAND,
    )
}

fn status(host: &Host) -> Result<WitnessStatus, Failure> {
    let why = match witness::status(&host.places()) {
        Ok(status) => return Ok(status),
        Err(why) => why,
    };
    let seat = seat(host)?.ok_or_else(no_witness_error)?;
    if seat.listen.iter().copied().all(is_missing) {
        let message = format!(
            "the witness of {} is not running, and this machine no longer has its address {}",
            seat.cluster,
            format_addresses(&seat.listen)
        );
        let next = format!(
            "restore the address and run systemctl start {UNIT}; or run on a node: qctl cluster \
             invite --witness | ssh {} qctl witness join --address NEW",
            seat.name
        );
        return Err(Failure::new(Exit::NotReady, message, next));
    }
    let message = format!("the witness of {} is not running: {why}", seat.cluster);
    let next = format!("systemctl start {UNIT}");
    Err(Failure::new(Exit::NotReady, message, next))
}

fn serve(context: &mut Context, host: &Host) -> Result<Exit, Failure> {
    let report = |text| {
        let _best_effort = writeln!(io::stderr(), "{text}");
    };
    let interrupts = Interrupts::catch(context.output.is_json());
    memory::lock(memory::Code::All);
    let witness = Witness::open(&host.places(), report).map_err(|why| {
        if matches!(why, ServeError::NoCluster) {
            return no_witness_error();
        }
        let next = format!("fix the problem, or join again: {INVITE_COMMAND}");
        Failure::new(Exit::CannotOpen, why.to_string(), next)
    })?;
    interrupts.arm();
    context.output.message("serving");
    let _not_under_systemd = sd_notify::notify(&[sd_notify::NotifyState::Ready]);
    let witness = std::sync::Arc::new(witness);
    let served = witness.clone();
    std::thread::spawn(move || served.run());
    while !interrupts.is_interrupted() {
        interrupts.wait(Duration::from_hours(1));
    }
    // A second signal ends the process at once.
    interrupts.disarm();
    witness.announce_stop();
    Ok(Exit::Done)
}

fn join(context: &mut Context, listen: &ListenArgs, host: &Host) -> Result<Exit, Failure> {
    let (places, former) = (host.places(), seat(host)?);
    let name = match &former {
        Some(seat) if !listen.has_name() => seat.name.clone(),
        Some(_) | None => listen.name()?,
    };
    let addresses = match &former {
        Some(seat) if !listen.has_addresses() => seat.listen.clone(),
        Some(_) | None => listen.requested_addresses()?,
    };
    let runs = witness::status(&places).is_ok();
    if let Some(seat) = former.as_ref().filter(|it| runs && it.listen != addresses) {
        let message = format!(
            "this witness is running at {}",
            format_addresses(&seat.listen)
        );
        let next = format!("systemctl stop {UNIT}, then try again");
        return Err(Failure::new(Exit::Unsafe, message, next));
    }
    // An address that stays may belong to a network that is down.
    let may_be_missing = !addresses.iter().copied().all(is_missing);
    let is_awaited = |one: &SocketAddr| {
        let stays = former.as_ref().is_some_and(|it| it.listen.contains(one));
        stays && may_be_missing && is_missing(*one)
    };
    for address in addresses.iter().filter(|one| !runs && !is_awaited(one)) {
        let next = "specify a local address and a free port: --address 10.0.0.3:3343";
        if address.port() == 0 || address.ip().is_unspecified() {
            return Err(Failure::usage(format!("no node can reach {address}"), next));
        }
        TcpListener::bind(address).map_err(|why| {
            let message = format!("cannot listen on TCP {address}: {why}");
            Failure::new(Exit::CannotOpen, message, next)
        })?;
    }
    let token = read_token(context)?;
    context.output.progress("requesting to join the cluster");
    let notice = admission_notice(&token);
    let config = witness::folders(&places).config;
    let former_key = present_key(&config);
    let joined = witness::join(&places, &token, &name, &addresses, JOIN_TIMEOUT);
    drop(notice);
    context.output.progress("");
    let seat = joined.map_err(|why| {
        let mut failure = founding_failure(&why);
        if let Some(seat) = former
            .as_ref()
            .filter(|_| is_refused_as(&why, RefusalKind::OtherWitness))
        {
            failure.message = format!(
                "this machine is still a witness of another cluster, named {}",
                seat.cluster
            );
        } else if matches!(why, FoundingError::NotAdmitted(_)) && failure.exit == Exit::Unsafe {
            failure.next = format!("on a node: qctl witness list; {INVITE_COMMAND}");
        }
        failure
    })?;
    let key = KeyChange::since(former_key.as_deref(), &config);
    // A server ends when its key is replaced.
    let started = if runs && key == KeyChange::Kept {
        Ok(None)
    } else {
        start(host)
    };
    let started = started.map_err(|why| not_started_error(&why.to_string()))?;
    let status = wait_for_nodes(context, host, &seat, started);
    context.output.progress("");
    context.output.report(&JoinReport {
        changed: former.as_ref() != Some(&seat) || key != KeyChange::Kept,
        key,
        status: status?,
    })?;
    Ok(Exit::Done)
}

fn not_started_error(why: &str) -> Failure {
    let message = format!("the witness has joined, but its service failed to start: {why}");
    Failure::new(
        Exit::CannotOpen,
        message,
        "qctl witness serve   (to see why)",
    )
}

/// Starts the service and, under systemd, enables it at boot.
fn start(host: &Host) -> io::Result<Option<Child>> {
    if host.host_files.is_none() && quorum_host::systemd::is_running() {
        // systemd may not have noticed yet that an earlier server has ended.
        quorum_host::systemd::systemctl(&["enable", UNIT])?;
        quorum_host::systemd::systemctl(&["restart", UNIT])?;
        return Ok(None);
    }
    let log = witness::folders(&host.places()).state.join("service.log");
    let log = append_for(Readers::Owner, &log)?;
    let mut command = own_program();
    command.args(["witness", "serve"]);
    if let Some(dir) = &host.host_files {
        command.arg("--host-files").arg(std::path::absolute(dir)?);
    }
    command.current_dir("/").stdin(Stdio::null());
    command.stdout(log.try_clone()?).stderr(log);
    command.process_group(0).spawn().map(Some)
}

/// Waits until a node has reached the witness. If the cluster has two or more nodes, also waits
/// until the witness's disk is a voter.
fn wait_for_nodes(
    context: &mut Context,
    host: &Host,
    seat: &WitnessSeat,
    mut started: Option<Child>,
) -> Result<WitnessStatus, Failure> {
    let (began, mut reached) = (Instant::now(), None);
    let mut notice = Some(SlowNotice::new(format!(
        "waiting for a node to connect; check that TCP {} is open for the nodes",
        format_addresses(&seat.listen)
    )));
    loop {
        if let Some(Ok(Some(ended))) = started.as_mut().map(Child::try_wait) {
            return Err(not_started_error(&ended.to_string()));
        }
        let status = witness::status(&host.places()).ok();
        match status.filter(|status| status.nodes.values().any(|is_reachable| *is_reachable)) {
            Some(status) => {
                drop(notice.take());
                let gets_vote = status.nodes.len() >= 2 && !status.on_shared_disks;
                let since = reached.get_or_insert_with(Instant::now);
                if status.votes || !gets_vote || since.elapsed() >= VOTE_TIMEOUT {
                    return Ok(status);
                }
                context
                    .output
                    .progress("waiting for the witness's disk to become a voting quorum disk");
            }
            None if began.elapsed() >= CONTACT_TIMEOUT => {
                let message = "this machine is a witness, but no node has reached it yet";
                let next = format!("open TCP {} for the nodes", format_addresses(&seat.listen));
                return Err(Failure::new(Exit::TimedOut, message, next));
            }
            None => context.output.progress("waiting for the nodes"),
        }
        std::thread::sleep(Duration::from_millis(50));
    }
}

const fn role(status: &WitnessStatus) -> &'static str {
    if status.votes {
        "its disk has a vote"
    } else if status.on_shared_disks {
        "its disk has no vote until you run, on a node: qctl cluster disk hosted"
    } else {
        "its disk has no vote at present"
    }
}

struct JoinReport {
    status: WitnessStatus,
    changed: bool,
    key: KeyChange,
}

/// A machine that has become a witness.
#[derive(Serialize, JsonSchema)]
pub(crate) struct JoinDocument<'a> {
    /// The cluster's name.
    cluster: &'a str,
    /// The witness's name.
    witness: &'a str,
    /// The name of its quorum disk.
    disk: &'a str,
    /// Whether the witness's disk is one of the voting quorum disks.
    votes: bool,
    /// False if the machine had already joined as this witness.
    changed: bool,
    /// What has happened to this machine's key.
    key: KeyChange,
}

impl Report for JoinReport {
    fn schema(&self) -> &'static str {
        "witness-join"
    }

    fn json(&self) -> Value {
        let document = JoinDocument {
            cluster: &self.status.cluster,
            witness: &self.status.witness,
            disk: &self.status.disk,
            votes: self.status.votes,
            changed: self.changed,
            key: self.key,
        };
        json!(document)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        let word = if self.changed { "joined" } else { "unchanged" };
        let (name, cluster) = (&self.status.witness, &self.status.cluster);
        let role = role(&self.status);
        writeln!(
            page,
            "{HEALTHY_STYLE}{word:<9}{HEALTHY_STYLE:#} {name} is a witness of {cluster}; {role}"
        )?;
        let renewal = format!("run qctl witness remove {name} on a node, and join again");
        self.key.write(page, &renewal)
    }
}

struct WitnessStatusReport(WitnessStatus);

impl Report for WitnessStatusReport {
    fn schema(&self) -> &'static str {
        "witness-status"
    }

    fn json(&self) -> Value {
        json!(self.0)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        let (name, cluster, role) = (&self.0.witness, &self.0.cluster, role(&self.0));
        writeln!(
            page,
            "{HEADING_STYLE}{name}{HEADING_STYLE:#}  witness of {cluster}; {role}"
        )?;
        for (node, _) in self
            .0
            .nodes
            .iter()
            .filter(|(_, is_reachable)| **is_reachable)
        {
            writeln!(
                page,
                "{HEALTHY_STYLE}ok{HEALTHY_STYLE:#}        {node} is in contact"
            )?;
        }
        for problem in &self.0.problems {
            writeln!(page, "{ERROR_STYLE}problem{ERROR_STYLE:#}   {problem}")?;
        }
        Ok(())
    }
}

struct HostedDiskList(HostedDisks);

impl Report for HostedDiskList {
    fn schema(&self) -> &'static str {
        "witness-list"
    }

    fn json(&self) -> Value {
        json!(self.0)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        let disks = &self.0.disks;
        if disks.is_empty() {
            return writeln!(page, "this cluster uses shared quorum disks only");
        }
        let mut table = Table::new(&[Column::FIT, Column::left(7), Column::left(6)]);
        for disk in disks {
            let kind = if disk.is_witness { "witness" } else { "node" };
            let state = match disk.responds {
                Some(true) => styled(HEALTHY_STYLE, "responds"),
                Some(false) => styled(ERROR_STYLE, "does not respond"),
                None => String::new(),
            };
            table.row(&[&disk.host, &kind, &disk.role, &state]);
        }
        table.write(page)?;
        if disks.iter().all(|disk| disk.is_witness) {
            writeln!(
                page,
                "note      shared disks vote; to use the witness: qctl cluster disk hosted"
            )?;
        }
        let alone = self.0.decides_alone.as_deref();
        alone.map_or(Ok(()), |host| write_warning(page, "note", host))
    }
}
