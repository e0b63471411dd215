//! `qctl cluster disk list`, `add`, `remove`, `replace` and `spare`: manages the set of quorum
//! disks while the cluster runs.
//!
//! The command writes nothing until every member has seen the new disks. It then creates an empty
//! log on each new disk and requests the new set. The owner takes the disks, copies its log to them
//! and changes the set, even if the command has exited by then.

use super::disk::{
    PEER_QUERY_TIMEOUT, create_empty_logs, ensure_visible_to_members, read_membership_record,
    wwid_of,
};
use super::lost_owners::{LostOwners, OldWrites};
use crate::client::host::Host;
use crate::status::quorum_disks::{display_name, summary, write_disk_lines};
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure, Outcome};
use qctl_toolkit::common::output::{ERROR_STYLE, HEALTHY_STYLE, Report};
use qctl_toolkit::disk::plan::{Consent, OVERWRITE_HELP};
use quorum_api::documents::{DiskSet, SetDisk, Status};
use quorum_api::requests::{NewDisk, SeeDisk, WantDisks};
use quorum_core::views;
use quorum_service::membership::founding::is_wwid;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use std::io::{self, Write};
use std::time::{Duration, Instant};

/// The subcommands for the disk set.
#[derive(clap::Subcommand, Debug)]
pub(crate) enum Verb {
    /// List the quorum disks, and which of them respond
    List {
        #[command(flatten)]
        host: Host,
    },
    /// Add two disks, or four: a set has 1, 3 or 5
    #[command(after_help = "\
Examples:
  qctl cluster disk add /dev/mapper/q2 /dev/mapper/q3")]
    Add {
        /// The new disks, as this host names them; or spares
        #[arg(value_name = "DISK", required = true)]
        disks: Vec<String>,
        #[command(flatten)]
        terms: Terms,
    },
    /// Remove two disks, or four; or a spare
    Remove {
        /// The disks, by their listed or world-wide names
        #[arg(value_name = "DISK", required = true)]
        disks: Vec<String>,
        #[command(flatten)]
        terms: Terms,
    },
    /// Replace a disk, even a dead one
    #[command(after_help = "\
Examples:
  qctl cluster disk replace /dev/mapper/q2 /dev/mapper/q4")]
    Replace {
        /// The old disk, by its listed or world-wide name
        #[arg(value_name = "OLD")]
        old: String,
        /// The new disk, as this host names it; or a spare
        #[arg(value_name = "NEW")]
        new: String,
        #[command(flatten)]
        terms: Terms,
    },
    /// Move from shared disks to disks that the nodes and witnesses host
    Hosted(super::hosted::Args),
    /// Add a spare, which replaces a disk that has not responded for a minute
    Spare {
        /// The disk, as this host names it
        #[arg(value_name = "DISK")]
        disk: String,
        #[command(flatten)]
        terms: Terms,
    },
}

/// The options shared by all changes to the quorum disks.
#[derive(clap::Args, Debug)]
#[command(mut_arg("yes", |yes| yes.help(OVERWRITE_HELP)))]
pub(crate) struct Terms {
    /// How long to wait for the change to complete
    #[arg(long, value_name = "DURATION", default_value = "2m", value_parser = qctl_toolkit::common::args::parse_positive_duration)]
    pub(crate) wait: Duration,
    /// Accept a new quorum disk that forgets its reservation in a power loss
    #[arg(long)]
    pub(crate) accept_no_aptpl: bool,
    /// Accept a new quorum disk that cannot abort a lost node's writes, which may damage the log
    #[arg(long)]
    pub(crate) accept_no_barrier: bool,
    /// With --yes, also overwrite a disk of other cluster software, such as SBD or sanlock
    #[arg(long)]
    pub(crate) accept_shared_content: bool,
    #[command(flatten)]
    pub(super) old_writes: OldWrites,
    /// A reason to record in the log
    #[arg(long, value_name = "TEXT")]
    pub(crate) reason: Option<String>,
    #[command(flatten)]
    pub(crate) consent: Consent,
    #[command(flatten)]
    pub(crate) host: Host,
}

/// The desired quorum disks and spares.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct DesiredSet {
    pub(crate) disks: Vec<NewDisk>,
    pub(crate) spares: Vec<NewDisk>,
}

impl Verb {
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let (terms, out, new, is_spare) = match self {
            Self::List { host } => {
                let set = SetReport::of(host.status()?, None);
                context.output.report(&set)?;
                return Ok(Exit::Done);
            }
            Self::Hosted(args) => return args.run(context),
            Self::Add { disks, terms } => (terms, Vec::new(), disks, false),
            Self::Remove { disks, terms } => (terms, disks, Vec::new(), false),
            Self::Replace { old, new, terms } => (terms, vec![old], vec![new], false),
            Self::Spare { disk, terms } => (terms, Vec::new(), vec![disk], true),
        };
        terms.host.use_iscsi_login(context);
        let status = terms.host.status()?;
        let set = current_disk_set(&status);
        let mut desired = DesiredSet::of(&set);
        for name in &new {
            let disk = resolve_disk_name(context, &set, name)?;
            let has = |disks: &[NewDisk]| disks.iter().any(|one| one.wwid == disk.wwid);
            if is_spare && has(&desired.disks) {
                let message = format!("{name} is one of the quorum disks, so it cannot be a spare");
                return Err(Failure::new(
                    Exit::Unsafe,
                    message,
                    "qctl cluster disk list",
                ));
            }
            if is_spare && !has(&desired.spares) {
                desired.spares.push(disk);
            } else if !is_spare && !has(&desired.disks) {
                desired.spares.retain(|spare| spare.wwid != disk.wwid);
                desired.disks.push(disk);
            }
        }
        // If the command is repeated, the old disks are already gone and nothing changes.
        let is_repeated = !new.is_empty() && desired == DesiredSet::of(&set);
        for name in &out {
            match resolve_disk_name(context, &set, name) {
                Ok(disk) => desired.remove(&disk.wwid),
                Err(_) if is_repeated => {}
                Err(_) => {
                    let message = format!("{name} is not one of the quorum disks");
                    return Err(Failure::new(
                        Exit::NoSuch,
                        message,
                        "qctl cluster disk list",
                    ));
                }
            }
        }
        let Some(changed) = change(context, &terms, &status, desired)? else {
            return Ok(Exit::Done);
        };
        let set = SetReport::of(terms.host.status()?, Some(changed));
        context.output.report(&set)?;
        Ok(Exit::Done)
    }
}

impl DesiredSet {
    /// Returns the current set of quorum disks, with any pending change applied. Omits the log
    /// locations, because the service knows them.
    pub(crate) fn of(set: &DiskSet) -> Self {
        let select = |is: fn(&SetDisk) -> bool| {
            set.list
                .iter()
                .filter(|one| is(one))
                .map(new_disk_from_member)
                .collect()
        };
        Self {
            disks: select(|one| one.wanted),
            spares: select(|one| one.spare && !one.wanted),
        }
    }

    fn remove(&mut self, wwid: &str) {
        self.disks.retain(|disk| disk.wwid != wwid);
        self.spares.retain(|disk| disk.wwid != wwid);
    }

    /// Returns whether both sets have the same disks in the same roles.
    fn has_same_disks(&self, other: &Self) -> bool {
        let wwids = |disks: &[NewDisk]| {
            let wwids = disks.iter().map(|disk| disk.wwid.clone());
            wwids.collect::<std::collections::BTreeSet<_>>()
        };
        wwids(&self.disks) == wwids(&other.disks) && wwids(&self.spares) == wwids(&other.spares)
    }
}

fn new_disk_from_member(disk: &SetDisk) -> NewDisk {
    NewDisk {
        wwid: disk.wwid.clone(),
        name: disk.disk.clone(),
        log_bytes: None,
    }
}

/// Returns the cluster's disk set, treating a single disk as a set of one.
pub(crate) fn current_disk_set(status: &Status) -> DiskSet {
    let responds = status.owner.is_some();
    let single = || SetDisk {
        disk: status.disk.name.clone(),
        wwid: status.disk.wwid.clone(),
        state: if responds {
            "current"
        } else {
            "not-responding"
        }
        .to_owned(),
        counts: true,
        wanted: true,
        spare: false,
    };
    status.disks.clone().unwrap_or_else(|| DiskSet {
        needed: 1,
        may_fail: 0,
        changing: false,
        list: vec![single()],
    })
}

/// Resolves a disk name. Does not open a disk that is already in the quorum set, because that disk
/// may have failed.
pub(crate) fn resolve_disk_name(
    context: &Context,
    set: &DiskSet,
    name: &str,
) -> Result<NewDisk, Failure> {
    let mut list = set.list.iter();
    if let Some(disk) = list.find(|disk| {
        [
            disk.disk.as_str(),
            disk.wwid.as_str(),
            display_name(&disk.disk),
        ]
        .contains(&name)
    }) {
        return Ok(new_disk_from_member(disk));
    }
    Ok(NewDisk {
        wwid: wwid_of(context, name, |name| {
            set.list.iter().any(|one| one.wwid == name)
        })?,
        name: qctl_toolkit::disk::opening::absolute_name(name),
        log_bytes: None,
    })
}

/// Fails unless `disks` is a valid number of quorum disks.
pub(crate) fn check_size(disks: usize) -> Result<(), Failure> {
    if views::DiskSet::SIZES.contains(&disks) {
        return Ok(());
    }
    let message = format!(
        "cannot use {disks} quorum disks. Use 1, 3 or 5: an even number of disks tolerates no more failures than the odd number below it. Nothing was changed"
    );
    let next = "specify two disks at a time; to replace one: qctl cluster disk replace OLD NEW";
    Err(Failure::new(Exit::Unsafe, message, next))
}

/// Changes the set of quorum disks and waits for completion. Returns whether anything changed, or
/// `None` after a dry run.
pub(crate) fn change(
    context: &mut Context,
    terms: &Terms,
    status: &Status,
    mut desired: DesiredSet,
) -> Result<Option<bool>, Failure> {
    let (host, set) = (&terms.host, current_disk_set(status));
    let until = Instant::now() + terms.wait;
    check_size(desired.disks.len())?;
    let changes = !desired.has_same_disks(&DesiredSet::of(&set));
    if changes {
        ensure_ready(host, status)?;
        let kept = || desired.disks.iter().chain(&desired.spares);
        if let Some(disk) = kept().find(|disk| !is_wwid(&disk.wwid)) {
            let mut failure = super::disk::no_wwid_error(&disk.name, super::disk::AMONG_OTHERS);
            failure.next =
                "first move to a disk that has a WWID: qctl cluster disk DISK".to_owned();
            return Err(failure);
        }
        if set
            .list
            .iter()
            .any(|one| kept().all(|disk| disk.wwid != one.wwid))
        {
            LostOwners::find(context, host, status).allow_release(context, &terms.old_writes)?;
        }
        let is_new = |disk: &&mut NewDisk| set.list.iter().all(|one| one.wwid != disk.wwid);
        let all = desired.disks.iter_mut().chain(&mut desired.spares);
        let mut new: Vec<&mut NewDisk> = all.filter(is_new).collect();
        for disk in &new {
            ensure_visible_to_members(context, host, &disk.name, &disk.wwid)?;
        }
        create_empty_logs(context, terms, &mut new)?;
        if terms.consent.dry_run {
            if new.is_empty() {
                let names: Vec<&str> = desired.disks.iter().map(|one| one.name.as_str()).collect();
                let text = format!("would make these the quorum disks: {}", names.join(", "));
                context.output.message(&text);
            }
            return Ok(None);
        }
        let reason = terms.reason.as_deref().unwrap_or("quorum disk set change");
        request_set(host, status, desired, reason, terms.wait)?;
    }
    if !terms.consent.dry_run {
        wait_for_set(context, host, until)?;
    }
    Ok(Some(changes))
}

/// Sends the desired set of quorum disks to the owner. New disks must already have empty logs.
pub(crate) fn request_set(
    host: &Host,
    status: &Status,
    desired: DesiredSet,
    reason: &str,
    within: Duration,
) -> Result<(), Failure> {
    let request = set_request(host, status, desired)?;
    host.change(&request, reason, within).map(drop)
}

/// Builds the request for the desired set.
pub(super) fn set_request(
    host: &Host,
    status: &Status,
    desired: DesiredSet,
) -> Result<WantDisks, Failure> {
    // With a single quorum disk, only the node's membership record stores the log's location.
    let seat = status
        .disks
        .is_none()
        .then(|| read_membership_record(host))
        .transpose()?;
    let present = NewDisk {
        wwid: status.disk.wwid.clone(),
        name: status.disk.name.clone(),
        log_bytes: seat.and_then(|seat| seat.log_bytes),
    };
    let DesiredSet { disks, spares } = desired;
    Ok(WantDisks {
        disks,
        spares,
        present,
    })
}

/// Checks that the cluster can accept a change to its quorum disks. Runs before any disk is
/// written.
pub(super) fn ensure_ready(host: &Host, status: &Status) -> Result<(), Failure> {
    if status.owner.is_none() {
        let message = "cannot change the quorum disks while they have no owner";
        let next = "qctl events   (shows the cause); if a majority of the disks is permanently lost: \
            qctl cluster recover --help";
        return Err(Failure::new(Exit::NotReady, message, next));
    }
    if status.disks.is_some() {
        return Ok(());
    }
    if host
        .config("cluster/mode")?
        .values()
        .any(|mode| mode == "scsi2")
    {
        let message = "SCSI-2 mode supports only one quorum disk, because challenging a disk's owner temporarily lets every node access that disk";
        let next =
            "qctl disk check DISK   (shows whether the disk supports persistent reservations)";
        return Err(Failure::new(Exit::Unsafe, message, next));
    }
    let test = SeeDisk {
        wwid: views::DiskSet::NO_SINGLE_DISK.to_owned(),
        name: views::DiskSet::NO_SINGLE_DISK.to_owned(),
        ..SeeDisk::default()
    };
    let silent: Vec<String> = host.ask(&test, PEER_QUERY_TIMEOUT)?.into_keys().collect();
    if silent.is_empty() {
        return Ok(());
    }
    let message = format!(
        "{} did not answer. Nothing was changed",
        silent.join(" and ")
    );
    let next = "check qctl status, then try again";
    Err(Failure::new(Exit::Unsafe, message, next))
}

/// Waits until no change to the set of quorum disks is in progress.
pub(crate) fn wait_for_set(
    context: &mut Context,
    host: &Host,
    until: Instant,
) -> Result<(), Failure> {
    loop {
        let set = current_disk_set(&host.status()?);
        if !set.changing {
            context.output.progress("");
            return Ok(());
        }
        let lacking = set.list.iter().filter(|one| one.wanted && !one.counts);
        let lacking: Vec<&str> = lacking.map(|one| display_name(&one.disk)).collect();
        let waits_for = match lacking.as_slice() {
            [] => "the owner to switch to the new set of quorum disks".to_owned(),
            disks => format!("the owner to write its log to {}", disks.join(" and ")),
        };
        if Instant::now() >= until {
            context.output.progress("");
            let message = format!("timed out waiting for {waits_for}; the change is still pending");
            let next =
                "qctl events --of disk   (shows the cause); rerun the command to keep waiting";
            return Err(Failure::new(Exit::TimedOut, message, next).outcome(Outcome::Done));
        }
        context.output.progress(&format!("waiting for {waits_for}"));
        std::thread::sleep(Duration::from_millis(50));
    }
}

pub(super) struct SetReport {
    cluster: String,
    owner: Option<String>,
    disks: DiskSet,
    /// Whether the set of quorum disks changed, or `None` if the command only listed the disks.
    changed: Option<bool>,
}

impl SetReport {
    pub(super) fn of(status: Status, changed: Option<bool>) -> Self {
        Self {
            disks: current_disk_set(&status),
            cluster: status.cluster,
            owner: status.owner,
            changed,
        }
    }
}

/// The quorum disks of a cluster.
#[derive(Serialize, JsonSchema)]
pub(crate) struct SetDocument<'a> {
    cluster: &'a str,
    /// The node that holds the disks. If there is no owner, the document shows the last known
    /// state.
    owner: Option<&'a str>,
    /// The quorum disks. The owner must hold a majority of them.
    disks: &'a DiskSet,
    /// Whether this command changed the quorum disks.
    changed: bool,
}

impl Report for SetReport {
    fn schema(&self) -> &'static str {
        "cluster-disks"
    }

    fn json(&self) -> Value {
        let document = SetDocument {
            cluster: &self.cluster,
            owner: self.owner.as_deref(),
            disks: &self.disks,
            changed: self.changed.unwrap_or(false),
        };
        json!(document)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        let word = match self.changed {
            None => "DISKS",
            Some(true) => "done",
            Some(false) => "unchanged",
        };
        write!(
            page,
            "{HEALTHY_STYLE}{word:10}{HEALTHY_STYLE:#}{}",
            summary(&self.disks)
        )?;
        match &self.owner {
            Some(owner) => writeln!(page, "; held by {owner}"),
            None => writeln!(page, "; {ERROR_STYLE}no owner{ERROR_STYLE:#}"),
        }?;
        write_disk_lines(&self.disks, page)
    }
}
