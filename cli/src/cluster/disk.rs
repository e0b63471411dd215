//! `qctl cluster disk`: moves a running cluster to another quorum disk.
//!
//! Nothing is written until every member has seen the new disk. The command then creates an empty
//! log on it and requests the move. The owner takes the new disk and ends the old disk's log with a
//! record that points to the new one. It then continues on the new disk, and the other nodes
//! follow.

use super::disk_set::{self, DesiredSet, Terms};
use super::log::{RemainingSpace, approve_new_disk, make_log};
use super::lost_owners::LostOwners;
use crate::client::host::Host;
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure, Outcome};
use qctl_toolkit::common::output::{HEALTHY_STYLE, Report};
use qctl_toolkit::common::words::quoted;
use qctl_toolkit::disk::admission::Requirements;
use quorum_api::documents::Status;
use quorum_api::requests::{AcceptNoAptpl, GetCheck, NewDisk, SeeDisk, SetConfig, WantDisk};
use quorum_arbiter::setup::WWID_CURE;
use quorum_core::level::Level;
use quorum_net::seat::Seat;
use quorum_service::membership::founding::{LogLabel, profile_in_force, profile_of};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use std::io::{self, Write};
use std::time::{Duration, Instant};

/// Timeout for a query to all members. Members that do not reply in time are named in the result.
pub(super) const PEER_QUERY_TIMEOUT: Duration = Duration::from_secs(20);

/// `qctl cluster disk`.
#[derive(clap::Args, Debug)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
#[command(after_help = "\
Examples:
  qctl cluster disk list
  qctl cluster disk add /dev/mapper/q2 /dev/mapper/q3
      with three disks, the cluster survives the loss of any one
  qctl cluster disk replace /dev/mapper/q2 /dev/mapper/q4
  qctl cluster disk hosted
      do without shared disks: the nodes and a witness host them
  qctl cluster disk /dev/disk/by-id/wwn-0x6001405abc99
      use only this disk, which must be visible to every node
  qctl cluster disk /dev/disk/by-id/wwn-0x6001405abc12
      specify the current disk to cancel a pending change

Groups keep running. Any data on a new disk is lost; the other disks keep their
data. Groups with files on the quorum disk need another disk first.
If the only disk or a majority has failed: qctl cluster recover --disk")]
pub(super) struct Args {
    #[command(subcommand)]
    verb: Option<disk_set::Verb>,
    /// The disk to use as the only quorum disk, as this host names it
    #[arg(value_name = "DISK", required = true)]
    disk: Option<String>,
    #[command(flatten)]
    terms: Terms,
}

impl Args {
    pub(super) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        match self.verb {
            Some(verb) => verb.run(context),
            None => {
                let (disk, terms) = (self.disk.unwrap_or_default(), self.terms);
                Move { disk, terms }.run(context)
            }
        }
    }
}

/// A move to a single quorum disk.
struct Move {
    disk: String,
    terms: Terms,
}

impl Move {
    /// Replaces the cluster's set of quorum disks with this single disk.
    fn shrink_to_single_disk(self, context: &mut Context, status: Status) -> Result<Exit, Failure> {
        let set = disk_set::current_disk_set(&status);
        let disk = disk_set::resolve_disk_name(context, &set, &self.disk)?;
        let consent = &self.terms.consent;
        if set.list.len() > 1 && !consent.yes && !consent.dry_run {
            // The same --yes also consents to erasing a new disk.
            let is_new = set.list.iter().all(|one| one.wwid != disk.wwid);
            let erasure = if is_new {
                " The move also erases all data on that disk."
            } else {
                ""
            };
            let message = format!(
                "the cluster has {} quorum disks. If {} were the only one, losing it would prevent \
                 all failovers.{erasure} Nothing was changed",
                set.list.len(),
                self.disk
            );
            let next = "rerun the command with --yes; to replace one disk: qctl cluster disk replace OLD NEW";
            return Err(Failure::new(Exit::Unsafe, message, next));
        }
        let wwid = disk.wwid.clone();
        let desired = DesiredSet {
            disks: vec![disk],
            spares: Vec::new(),
        };
        if let Some(changed) = disk_set::change(context, &self.terms, &status, desired)? {
            context.output.report(&Moved {
                cluster: status.cluster,
                disk: self.disk,
                wwid,
                before: status.disk.name,
                changed,
            })?;
        }
        Ok(Exit::Done)
    }

    /// Requests the move to the new quorum disk and waits for it to complete.
    fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let until = Instant::now() + self.terms.wait;
        self.terms.host.use_iscsi_login(context);
        let status = self.terms.host.status()?;
        if status.disks.is_some() {
            return self.shrink_to_single_disk(context, status);
        }
        if status.owner.is_none() {
            let message = "cannot switch quorum disks while the current disk has no owner";
            let next = "qctl events   (shows the cause); if the disk has failed: qctl cluster recover --disk";
            return Err(Failure::new(Exit::NotReady, message, next));
        }
        let known = self.terms.host.config("cluster")?;
        let keys = ["cluster/disk", "cluster/next_disk"];
        let wwid = wwid_of(context, &self.disk, |name| {
            keys.iter()
                .any(|key| known.get(*key).is_some_and(|value| value == name))
        })?;
        let is = |key: &str| known.get(key).is_some_and(|value| *value == wwid);
        let (is_current, is_next) = (is("cluster/disk"), is("cluster/next_disk"));
        let mut changed = !is_current;
        if !is_current {
            let lost = LostOwners::find(context, &self.terms.host, &status);
            lost.allow_release(context, &self.terms.old_writes)?;
        }
        let outcome = |disk, wwid, changed| Moved {
            cluster: status.cluster,
            disk,
            wwid,
            before: status.disk.name,
            changed,
        };
        if self.terms.consent.dry_run && is_next {
            let message = format!("the cluster is already moving to {}", self.disk);
            let next = "qctl events --of disk   (shows the progress)";
            return Err(Failure::new(Exit::NotReady, message, next));
        }
        if self.terms.consent.dry_run && is_current {
            context.output.report(&outcome(self.disk, wwid, false))?;
            return Ok(Exit::Done);
        }
        if !is_current && !is_next {
            ensure_visible_to_members(context, &self.terms.host, &self.disk, &wwid)?;
        }
        if is_current || !is_next {
            // Send the request even if the cluster already uses this disk, because the request
            // cancels any pending move to another disk.
            let mut disk = NewDisk {
                wwid: wwid.clone(),
                name: qctl_toolkit::disk::opening::absolute_name(&self.disk),
                log_bytes: None,
            };
            if !is_current {
                create_empty_logs(context, &self.terms, &mut [&mut disk])?;
            }
            if self.terms.consent.dry_run {
                return Ok(Exit::Done);
            }
            let reason = self.terms.reason.as_deref().unwrap_or("quorum disk change");
            let asked = self
                .terms
                .host
                .change(&WantDisk { disk }, reason, self.terms.wait)?;
            changed |= asked.changed;
        }
        wait_until_all_moved(context, &self.terms.host, &wwid, until)?;
        context.output.report(&outcome(self.disk, wwid, changed))?;
        Ok(Exit::Done)
    }
}

/// Returns whether this is the full or the short name of a hosted disk.
fn is_hosted(disk: &str) -> bool {
    disk.starts_with("node:") || disk.starts_with("witness:")
}

/// Returns the disk's world-wide name, which the nodes need to identify it. Of several names,
/// prefers one that `is_known`, because the disk may have gained a better one since.
pub(super) fn wwid_of(
    context: &Context,
    disk: &str,
    is_known: impl Fn(&str) -> bool,
) -> Result<String, Failure> {
    if is_hosted(disk) {
        let message = format!("{disk} names a hosted disk that is not in the cluster's set");
        let next = "to move from shared disks to hosted ones: qctl cluster disk hosted";
        return Err(Failure::new(Exit::NoSuch, message, next));
    }
    qctl_toolkit::disk::opening::reject_missing_disk(disk)?;
    let options = scsi::disk::Options::default();
    let found = qctl_toolkit::disk::opening::open(disk, &context.global, &options)?;
    let mut names = found.identity.wwid.iter().chain(&found.identity.names);
    let name = names.clone().find(|name| is_known(name));
    let name = name.or_else(|| names.next()).cloned();
    name.ok_or_else(|| no_wwid_error(disk, AMONG_OTHERS))
}

/// Why a disk without a WWID can neither be part of a set nor follow another disk.
pub(super) const AMONG_OTHERS: &str =
    "its log cannot distinguish it from the cluster's other disks";

/// Refuses a disk without a WWID. `why` says why its log cannot identify it.
pub(super) fn no_wwid_error(disk: &str, why: &str) -> Failure {
    Failure::new(
        Exit::Unsafe,
        format!("{disk} reports no world-wide name (WWID), and {why}. Nothing was changed"),
        format!("{WWID_CURE}, or choose another disk: qctl disk list"),
    )
}

pub(super) fn ensure_visible_to_members(
    context: &mut Context,
    host: &Host,
    name: &str,
    wwid: &str,
) -> Result<(), Failure> {
    context
        .output
        .progress("checking that every node can see the disk");
    let disk = SeeDisk {
        wwid: wwid.to_owned(),
        name: qctl_toolkit::disk::opening::absolute_name(name),
        ..SeeDisk::default()
    };
    let unseen = host.ask(&disk, PEER_QUERY_TIMEOUT);
    context.output.progress("");
    let unseen = unseen?;
    let Some((node, why)) = unseen.first_key_value() else {
        return Ok(());
    };
    let nodes: Vec<&str> = unseen.keys().map(String::as_str).collect();
    Err(Failure::new(
        Exit::Unsafe,
        format!(
            "{} did not find {name}: {why}. Nothing was changed",
            nodes.join(" and ")
        ),
        format!("qctl disk list   (on {node}); attach the disk if it is missing, then try again"),
    ))
}

/// Stores `--accept-no-barrier`. Below level 7, the cluster asks for it after its upgrade.
fn record_barrier_consent(terms: &Terms) -> Result<(), Failure> {
    let known = terms.host.config("cluster")?;
    let level = known.get("cluster/level").and_then(|one| one.parse().ok());
    if level.map(Level::new) < Some(Level::SEVEN) {
        return Ok(());
    }
    let entries = [("cluster/accept_no_barrier".to_owned(), "yes".to_owned())].into();
    let reason = terms.reason.as_deref().unwrap_or("--accept-no-barrier");
    let changed = terms
        .host
        .change(&SetConfig { entries }, reason, terms.wait);
    changed.map(drop)
}

/// Tests all the disks, then creates an empty log on each and fills in its byte range. A dry run
/// only prints the plans.
pub(super) fn create_empty_logs(
    context: &mut Context,
    terms: &Terms,
    disks: &mut [&mut NewDisk],
) -> Result<(), Failure> {
    if disks.is_empty() {
        return Ok(());
    }
    let Terms { host, consent, .. } = terms;
    let seat = read_membership_record(host)?;
    let (Some(id), Some(mode), Some(profile)) = (seat.id(), seat.mode(), profile_of(&seat)) else {
        unreachable!("a seat is checked when it is read")
    };
    let needs = Requirements {
        mode,
        accept_no_aptpl: terms.accept_no_aptpl,
        accept_no_barrier: terms.accept_no_barrier,
        holds_log: true,
    };
    let mut admitted = Vec::new();
    for NewDisk { name, .. } in disks.iter() {
        admitted.extend(approve_new_disk(
            "cluster disk",
            name,
            needs,
            consent,
            terms.accept_shared_content,
            context,
        )?);
    }
    if consent.dry_run {
        return Ok(());
    }
    let in_force = profile_in_force(&host.places().state, &seat).unwrap_or(profile);
    for NewDisk { name, .. } in disks.iter() {
        let command = "qctl cluster set profile=";
        super::profile::check_changes((in_force, mode), name, command, context)?;
    }
    for disk in admitted.into_iter().filter(|disk| disk.lacks_aptpl) {
        let reason = terms.reason.as_deref().unwrap_or("--accept-no-aptpl");
        host.change(&AcceptNoAptpl::new(disk.wwid), reason, terms.wait)?;
    }
    if terms.accept_no_barrier {
        record_barrier_consent(terms)?;
    }
    let label = LogLabel {
        cluster: seat.name,
        id,
        times: profile.times(mode),
    };
    for disk in disks {
        disk.log_bytes = make_log(&disk.name, &label, RemainingSpace::Erase, context)?.bytes;
    }
    Ok(())
}

pub(super) fn read_membership_record(host: &Host) -> Result<Seat, Failure> {
    let unreadable =
        |why: String| Failure::new(Exit::CannotOpen, why, "repeat the command with sudo");
    let seat = Seat::read(&host.places().state).map_err(|why| unreadable(why.to_string()))?;
    seat.ok_or_else(|| unreadable("this machine is not in a cluster".into()))
}

/// Waits until the owner, and then every live member, has switched to the new quorum disk.
fn wait_until_all_moved(
    context: &mut Context,
    host: &Host,
    wwid: &str,
    until: Instant,
) -> Result<(), Failure> {
    loop {
        let known = host.config("cluster")?;
        let waits_for = if known.get("cluster/disk").is_none_or(|disk| disk != wwid) {
            Some("the owner has not switched disks yet".to_owned())
        } else {
            let of = Some("members".to_owned());
            let check = host.ask(&GetCheck { of }, PEER_QUERY_TIMEOUT)?;
            let mut findings = check.findings.into_iter();
            findings
                .find(|finding| finding.about == "disk" && !finding.good)
                .map(|finding| finding.text)
        };
        let Some(waits_for) = waits_for else {
            context.output.progress("");
            return Ok(());
        };
        if Instant::now() >= until {
            context.output.progress("");
            let message =
                format!("timed out; the move to the new quorum disk is still pending: {waits_for}");
            let next =
                "qctl events --of disk   (shows the cause); rerun the command to keep waiting";
            return Err(Failure::new(Exit::TimedOut, message, next).outcome(Outcome::Done));
        }
        context.output.progress(&format!("waiting: {waits_for}"));
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// A cluster and the quorum disk that all its running members use.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Moved {
    cluster: String,
    /// The quorum disk, as the user named it.
    disk: String,
    wwid: String,
    /// The quorum disk when the command began, as this node names it.
    before: String,
    /// Whether a different disk was in use, or had been requested, before this command.
    changed: bool,
}

impl Report for Moved {
    fn schema(&self) -> &'static str {
        "cluster-disk"
    }

    fn json(&self) -> Value {
        json!(self)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        let Self {
            cluster,
            disk,
            before,
            changed,
            ..
        } = self;
        if !changed {
            return writeln!(
                page,
                "{HEALTHY_STYLE}unchanged{HEALTHY_STYLE:#}: {disk} is the quorum disk of {cluster}"
            );
        }
        writeln!(
            page,
            "{HEALTHY_STYLE}done{HEALTHY_STYLE:#}: {disk} is the quorum disk of {cluster}"
        )?;
        if before == disk || is_hosted(disk) {
            return Ok(());
        }
        if is_hosted(before) {
            return writeln!(
                page,
                "      hosted disks are no longer used; keep any witness until every offline node \
                 has\n      rejoined, then remove it: qctl witness remove NAME"
            );
        }
        writeln!(
            page,
            "      {before} is no longer used; keep it until every offline node has \
             rejoined,\n      or overwrite it: qctl log create {}",
            quoted(before)
        )
    }
}
