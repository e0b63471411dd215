//! `qctl cluster create`: creates a cluster from one machine and its quorum disk.

use super::disk::{no_wwid_error, wwid_of};
use super::log::{RemainingSpace, approve_new_disk, make_log};
use super::{disk_set, profile};
use crate::client::host::Host;
use crate::node::admission::founding_failure;
use crate::node::listen::ListenArgs;
use crate::node::local_seat::{
    self, LEAVE_HINT, MembershipState, already_member_error, disk_has_wwid,
};
use crate::node::service;
use crate::status::quorum_disks::{display_name, write_warning};
use crate::witness;
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure};
use qctl_toolkit::common::named::ProfileArg;
use qctl_toolkit::common::output::{HEALTHY_STYLE, Report};
use qctl_toolkit::common::words::quoted;
use qctl_toolkit::disk::admission::Requirements;
use qctl_toolkit::disk::opening::{open, reject_missing_disk};
use qctl_toolkit::disk::plan::{Consent, OVERWRITE_HELP};
use quorum_api::admin::possible_name;
use quorum_api::documents::Status;
use quorum_api::requests::NewDisk;
use quorum_arbiter::setup::WWID_CURE;
use quorum_core::arbitration::Mode;
use quorum_core::level::Level;
use quorum_net::hosted::DiskName;
use quorum_net::seat::Seat;
use quorum_service::membership::founding::{
    Founding, FoundingError, LocalNode, LogOnDisk, profile_in_force,
};
use quorum_service::membership::leaving::has_left_cluster;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::{self, Write};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// Timeout for taking ownership of a free disk.
const OWNERSHIP_TIMEOUT: Duration = Duration::from_secs(60);

/// `qctl cluster create`.
#[derive(clap::Args, Debug)]
#[command(mut_arg("yes", |yes| yes.help(OVERWRITE_HELP)))]
pub(crate) struct Args {
    /// The cluster's name
    name: String,
    /// The shared disk; repeat for a set of three or five. Every node must see them
    ///
    /// Without this option no shared disk is used: each node hosts a small quorum disk in a file.
    #[arg(long = "disk", value_name = "DISK")]
    disks: Vec<String>,
    #[command(flatten)]
    listen: ListenArgs,
    /// The timing profile: fast, default, medium or classic. `qctl cluster set` changes it later
    #[arg(long, value_name = "NAME", default_value = "default")]
    profile: ProfileArg,
    /// The arbitration protocol: pr, or scsi2 for a disk without persistent reservations
    #[arg(long, default_value = "pr", value_parser = qctl_toolkit::common::args::parse_mode)]
    mode: Mode,
    /// Accept a new quorum disk that forgets its reservation in a power loss
    #[arg(long, requires = "disks")]
    accept_no_aptpl: bool,
    /// Accept a new quorum disk that cannot abort a lost node's writes, which may damage the log
    #[arg(long, requires = "disks")]
    accept_no_barrier: bool,
    /// With --yes, also overwrite a disk of other cluster software, such as SBD or sanlock
    #[arg(long, requires = "disks")]
    accept_shared_content: bool,
    /// Start at this protocol level instead of the newest, so that qctl 0.1.6 can join
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(i64::from(Level::OLDEST.number())..=i64::from(Level::NEWEST.number())))]
    level: Option<u32>,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    host: Host,
}

impl Args {
    /// Creates the cluster and starts this machine's service.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        self.listen.check()?;
        self.check_disks(context)?;
        let mut former = None;
        if let Some(seat) = local_seat::read_seat(&self.host)? {
            self.refuse_other_cluster(&seat)?;
            match local_seat::membership_state(context, &self.host, &seat)? {
                MembershipState::Member(status) => {
                    return self.confirm_existing(context, &seat, *status);
                }
                MembershipState::Removed(was) => former = Some(was),
                MembershipState::Isolated(why) => return Err(why),
            }
        }
        let created = self.create(context);
        if let Some(former) = former {
            former.restore_or_forget(context);
        }
        created
    }

    /// Checks that multiple disks are distinct and form a valid set, before any of them is written.
    fn check_disks(&self, context: &Context) -> Result<(), Failure> {
        if self.disks.len() <= 1 {
            return Ok(());
        }
        disk_set::check_size(self.disks.len())?;
        if self.mode == Mode::Spc2 {
            let message = "SCSI-2 mode supports only one quorum disk, because challenging a disk's owner temporarily lets every node access that disk";
            return Err(Failure::usage(message, "specify only one --disk"));
        }
        let mut names = BTreeMap::new();
        for disk in &self.disks {
            if let Some(twin) = names.insert(wwid_of(context, disk, |_| false)?, disk) {
                let message = format!("{twin} and {disk} are the same disk");
                return Err(Failure::new(Exit::Unsafe, message, "qctl disk list"));
            }
        }
        Ok(())
    }

    /// Fails if this machine belongs to a different cluster. Does not start a stopped service just
    /// to report the error.
    fn refuse_other_cluster(&self, seat: &Seat) -> Result<(), Failure> {
        if seat.name == self.name || service::is_running(&self.host) {
            return Ok(());
        }
        let is_out = has_left_cluster(&self.host.places(), seat);
        if is_out.map_err(|why| local_seat::unreadable_seat_error(&why))? {
            return Ok(());
        }
        let next = "qctl cluster start; if this node was evicted, rerun this command afterwards";
        Err(already_member_error(&seat.name, "", next))
    }

    /// Handles a machine that is already a node. Succeeds if its cluster matches the arguments.
    fn confirm_existing(
        self,
        context: &mut Context,
        seat: &Seat,
        status: Status,
    ) -> Result<Exit, Failure> {
        let cluster = &seat.name;
        if *cluster != self.name {
            return Err(already_member_error(cluster, "", LEAVE_HINT));
        }
        if let Some(differs) = self.listen.difference_from_seat(&status.seen_by, seat)? {
            return Err(already_member_error(
                cluster,
                &differs.detail,
                &differs.next,
            ));
        }
        let (mode, profile) = (self.mode.name(), self.profile.0.name());
        let present = profile_in_force(&self.host.places().state, seat).map(|one| one.name());
        // The command that created the cluster stays valid after a change of the profile.
        if mode != seat.mode || profile != seat.profile && Some(profile) != present {
            let but = format!(
                ", with --mode {} and --profile {}, which this command cannot change",
                seat.mode,
                present.unwrap_or(&seat.profile)
            );
            let change = format!("qctl cluster set profile={profile}");
            let next = if mode == seat.mode {
                &change
            } else {
                LEAVE_HINT
            };
            return Err(already_member_error(cluster, &but, next));
        }
        let set = disk_set::current_disk_set(&status);
        let has = |disk: &String| {
            let mut list = set.list.iter();
            *disk == seat.disk
                || list.any(|one| one.disk == *disk || disk_has_wwid(context, disk, &one.wwid))
        };
        if let Some(other) = self.disks.iter().find(|disk| !has(disk)) {
            let but = format!(", on the quorum disk {}", seat.disk);
            let next = match self.disks.len() {
                1 => format!("qctl cluster disk {}", quoted(other)),
                _ => "qctl cluster disk list; then add or replace disks".to_owned(),
            };
            return Err(already_member_error(cluster, &but, &next));
        }
        context.output.report(&Created {
            cluster: self.name,
            id: seat.cluster.clone(),
            node: status.seen_by,
            disk: if self.disks.is_empty() {
                seat.disk.clone()
            } else {
                self.disks.join(", ")
            },
            wwid: status.disk.wwid,
            profile,
            changed: false,
        })?;
        Ok(Exit::Done)
    }

    /// Refuses a disk without a WWID where the log cannot identify it, and warns otherwise.
    fn check_identity(&self, disk: &str, context: &mut Context) -> Result<(), Failure> {
        let options = scsi::disk::Options::default();
        let opened = reject_missing_disk(disk).and_then(|()| open(disk, &context.global, &options));
        // The admission test reports a disk that does not open.
        if !opened.is_ok_and(|opened| opened.identity.wwid.is_none()) {
            return Ok(());
        }
        if self.mode == Mode::Spc2 {
            let why = "under SCSI-2 the other nodes cannot read the log that would identify it";
            return Err(no_wwid_error(disk, why));
        }
        context.output.message(&format!(
            "warning: {disk} has no WWID, so the nodes identify it by the cluster's log, and it \
             must stay the only quorum disk. To avoid that, first {WWID_CURE}"
        ));
        Ok(())
    }

    /// Tests all disks before any of them is written. Returns `false` after a dry run.
    fn approve_disks(
        &self,
        founding: &mut Founding,
        context: &mut Context,
    ) -> Result<bool, Failure> {
        let needs = Requirements {
            mode: self.mode,
            accept_no_aptpl: self.accept_no_aptpl,
            accept_no_barrier: self.accept_no_barrier,
            holds_log: true,
        };
        if self.accept_no_barrier {
            founding.accept_no_barrier();
        }
        let mut approved = true;
        for disk in &self.disks {
            self.check_identity(disk, context)?;
            let admitted = approve_new_disk(
                "cluster create",
                disk,
                needs,
                &self.consent,
                self.accept_shared_content,
                context,
            )?;
            profile::warn_if_too_fast(self.profile.0, self.mode, disk, context);
            if admitted.is_some() {
                let command = "repeat the command with --profile ";
                profile::check_changes((self.profile.0, self.mode), disk, command, context)?;
            }
            approved &= admitted.is_some();
            if let Some(disk) = admitted.filter(|disk| disk.lacks_aptpl) {
                let accepted = founding.accept_no_aptpl(disk.wwid);
                accepted.map_err(|why| Failure::usage(why.to_string(), "omit --level"))?;
            }
        }
        Ok(approved)
    }

    fn create(self, context: &mut Context) -> Result<Exit, Failure> {
        let node = local_node(
            context,
            self.listen.name()?,
            self.listen.host_addresses(&[])?,
        );
        let failed = |why: FoundingError| {
            if let FoundingError::Invalid(text) = why {
                let next = format!("use a simple name, such as {}", possible_name(&self.name));
                return Failure::usage(text, next);
            }
            founding_failure(&why)
        };
        let places = self.host.places();
        let level = self.level.map_or(Level::NEWEST, Level::new);
        let founding = Founding::new(&places, &self.name, self.mode, self.profile.0, node);
        let mut founding = founding.map_err(failed)?.at_level(level);
        if !self.approve_disks(&mut founding, context)? {
            return Ok(Exit::Done);
        }
        let mut logs = Vec::new();
        if self.disks.is_empty() {
            logs.push(witness::prepare_first_disk(
                context,
                &founding,
                &self.consent,
            )?);
        }
        for disk in &self.disks {
            logs.push(make_log(
                disk,
                founding.label(),
                RemainingSpace::Erase,
                context,
            )?);
        }
        let log = logs[0].clone();
        let seat = founding.write_files(&log).map_err(failed)?;
        service::ensure_service_running(&self.host)?;
        wait_for_owner(context, &self.host)?;
        if logs.len() > 1 {
            add_disks(context, &self.host, logs)?;
        }
        let created = Created {
            cluster: seat.name,
            id: seat.cluster,
            node: seat.own_name,
            disk: if self.disks.len() > 1 {
                self.disks.join(", ")
            } else {
                log.disk
            },
            wwid: log.wwid,
            profile: self.profile.0.name(),
            changed: true,
        };
        context.output.report(&created)?;
        Ok(Exit::Done)
    }
}

/// Adds the remaining disks. A cluster is created on its first disk and then extended like any
/// running cluster.
fn add_disks(context: &mut Context, host: &Host, logs: Vec<LogOnDisk>) -> Result<(), Failure> {
    let disks = logs.into_iter().map(|log| NewDisk {
        wwid: log.wwid,
        name: log.disk,
        log_bytes: log.bytes,
    });
    let desired = disk_set::DesiredSet {
        disks: disks.collect(),
        spares: Vec::new(),
    };
    let reason = "initial quorum disks";
    disk_set::request_set(host, &host.status()?, desired, reason, OWNERSHIP_TIMEOUT)?;
    disk_set::wait_for_set(context, host, Instant::now() + OWNERSHIP_TIMEOUT)
}

/// Describes this machine as a node, with the iSCSI credentials from the global options.
pub(crate) fn local_node(context: &Context, name: String, listen: Vec<SocketAddr>) -> LocalNode {
    let mut node = LocalNode::new(name, listen);
    node.initiator.clone_from(&context.global.initiator);
    node.chap_file.clone_from(&context.global.chap_file);
    node
}

pub(crate) fn wait_for_owner(context: &mut Context, host: &Host) -> Result<(), Failure> {
    let until = Instant::now() + OWNERSHIP_TIMEOUT;
    loop {
        // The service is briefly unresponsive while it restarts as a new incarnation.
        let status = host.status();
        if matches!(&status, Ok(status) if status.owner.is_some()) {
            host.wait_for_catch_up();
            context.output.progress("");
            return Ok(());
        }
        if Instant::now() >= until {
            status?;
            return Err(Failure::new(
                Exit::TimedOut,
                "the cluster exists, but this node does not own the quorum disk yet",
                "qctl events   (shows the cause)",
            ));
        }
        context
            .output
            .progress("waiting for this node to take the quorum disk");
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// A newly created cluster.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Created {
    /// The cluster's name.
    cluster: String,
    /// The cluster's unique identifier.
    #[schemars(pattern("^[0-9a-f]{32}$"))]
    id: String,
    /// Its first node.
    node: String,
    /// The quorum disk, as the user named it.
    disk: String,
    /// The disk's world-wide name.
    wwid: String,
    /// The timing profile.
    profile: &'static str,
    /// False if nothing had to change.
    changed: bool,
}

impl Report for Created {
    fn schema(&self) -> &'static str {
        "cluster-create"
    }

    fn json(&self) -> Value {
        json!(self)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        let Self {
            cluster,
            node,
            disk,
            changed,
            ..
        } = self;
        let is_hosted = DiskName::parse(disk).is_some();
        let disk = display_name(disk);
        if !changed {
            return writeln!(
                page,
                "{HEALTHY_STYLE}unchanged{HEALTHY_STYLE:#} cluster {cluster} with the node {node}, on {disk}"
            );
        }
        writeln!(
            page,
            "{HEALTHY_STYLE}created{HEALTHY_STYLE:#}   cluster {cluster} with the node {node}, on {disk}"
        )?;
        writeln!(page, "profile   {}", self.profile)?;
        writeln!(
            page,
            "next      qctl cluster invite | ssh OTHER qctl cluster join"
        )?;
        if is_hosted {
            write_warning(page, "note", node)?;
        }
        Ok(())
    }
}
