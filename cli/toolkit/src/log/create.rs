//! `qctl log create`: creates a log in a new file or on a device. Every block is written once, so
//! that no later write runs out of space.

use super::destination::{Destination, Plan, Wish};
use super::json::{Device, Format, Place};
use super::location::Location;
use super::progress::Bar;
use super::{failure, view};
use crate::common::Context;
use crate::common::exit::{Exit, Failure};
use crate::common::interrupt::UndoOnSignal;
use crate::common::named::ProfileArg;
use crate::common::output::{HEALTHY_STYLE, Report};
use crate::disk::audit;
use crate::disk::plan::{Consent, OVERWRITE_HELP};
use crate::disk::session::DiskInfo;
use crate::disk::superblock::cluster_suffix;
use crate::disk::times::DEFAULT_CLUSTER_NAME;
use qlog::{Cluster, LogId};
use quorum_protocol::arbitration::Mode;
use quorum_protocol::times::{Demand, Times};
use schemars::JsonSchema;
use scsi::disk::Identity;
use serde::Serialize;
use serde_json::{Value, json};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Maximum length of a cluster's name, in bytes.
const NAME_MAX: usize = 64;

/// `qctl log create`.
#[derive(clap::Args, Debug)]
#[command(mut_arg("yes", |yes| yes.help(OVERWRITE_HELP)))]
#[command(after_help = "\
Every block is zeroed and flushed before the log is created. `qctl log move`
resizes it. Without --segments and --segment-size, half of the space is used for
a ring of eight segments, and the rest holds checkpoints and objects.

A destination that contains data (a file system, a partition table, a member of
LVM, md, ZFS or LUKS, another log, or unrecognised data) is overwritten only
with --yes. A destination that is in use on this host (mounted, used as swap,
held by another device, or backing a loop device) is never overwritten. A disk
of other cluster software also needs --accept-shared-content. The epochs of the
new log continue above those of a log that it overwrites.

Examples:
  qctl log create /var/lib/quorum.log --size 64MiB --cluster alpha
  qctl log create /dev/disk/by-id/wwn-0x5000c500a1b2c3d4-part1 --cluster alpha
  qctl log create iscsi://192.0.2.7/iqn.2026-01.org.example:quorum/0 \\
      --cluster alpha
  qctl log create old.log --dry-run")]
pub(crate) struct Args {
    /// The file to create, a block device, or a unit: iscsi://..., emu:FILE?nexus=NAME
    #[arg(value_name = "PLACE")]
    path: PathBuf,
    #[command(flatten)]
    wish: Wish,
    /// The name of the log's cluster, at most 64 bytes; "" allows any cluster
    #[arg(long, value_name = "NAME", default_value = DEFAULT_CLUSTER_NAME, value_parser = parse_cluster_name)]
    cluster: String,
    /// The cluster's timing profile, as in `qctl arbitrate`. An arbiter with different timings
    /// refuses the log, and `qctl log retime` changes them. By default, any timings are allowed
    #[arg(long, value_name = "NAME")]
    profile: Option<ProfileArg>,
    /// Derive the timings from this takeover time instead of a profile
    #[arg(long, value_name = "DURATION", conflicts_with = "profile", value_parser = crate::common::args::parse_positive_duration)]
    takeover: Option<Duration>,
    /// The protocol that the timings are for: pr or scsi2
    #[arg(long, default_value = "pr", value_parser = crate::common::named::mode_parser())]
    mode: Mode,
    #[command(flatten)]
    consent: Consent,
}

pub(super) fn parse_cluster_name(text: &str) -> Result<String, String> {
    if text.len() > NAME_MAX {
        return Err(format!(
            "a cluster name must be at most {NAME_MAX} bytes long"
        ));
    }
    Ok(text.to_owned())
}

impl Args {
    /// Creates the log.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let signals = UndoOnSignal::catch(context.output.is_json());
        // Reject impossible timings before anything is created.
        let times = self.times()?.map_or_else(Vec::new, Times::to_bytes);
        let prepared =
            Destination::prepare("create", &self.path, &self.wish, &self.consent, context)?;
        let Some(destination) = prepared else {
            return Ok(Exit::Done);
        };
        for remark in &destination.plan.remarks {
            context.output.message(&format!("warning: {remark}"));
        }
        signals.set_undo(destination.undo_action());
        let storage = destination.open()?;
        let format = destination.plan.format;
        let bar = Bar::new(context, "writing", format.region_bytes);
        let cluster = Cluster {
            name: self.cluster.clone(),
            times,
        };
        let made = qlog::maintenance::recreate(&storage, format, cluster, &mut |done| {
            bar.set_progress(done, format.region_bytes);
        });
        drop(bar);
        let id = made.map_err(|error| {
            destination.abandon();
            failure::from_create(&self.path, &error)
        })?;
        signals.clear_undo();
        let plan = destination.plan.clone();
        let created = CreateReport {
            audit: log_audit_event(&plan, "log create", json!({ "id": id.to_string() })),
            plan,
            cluster: self.cluster,
            id,
        };
        context.output.report(&created)?;
        Ok(Exit::Done)
    }
}

impl Args {
    fn times(&self) -> Result<Option<Times>, Failure> {
        match (self.takeover, self.profile) {
            (Some(takeover), _) => {
                crate::disk::times::solve(&Demand::for_takeover(self.mode, takeover)).map(Some)
            }
            (None, profile) => Ok(profile.map(|profile| profile.0.times(self.mode))),
        }
    }
}

/// Logs and returns the audit event for a newly created log.
pub(super) fn log_audit_event(plan: &Plan, verb: &str, after: Value) -> audit::Event {
    send_audit_event(&plan.place, plan.wwid(), verb, json!(plan.found), after)
}

/// Logs and returns the audit event for a change of an existing log.
pub(super) fn log_change_event(
    place: &Location,
    verb: &str,
    before: Value,
    after: Value,
) -> audit::Event {
    send_audit_event(place, None, verb, before, after)
}

fn send_audit_event(
    place: &Location,
    wwid: Option<String>,
    verb: &str,
    before: Value,
    after: Value,
) -> audit::Event {
    let about = DiskInfo {
        name: place.path.display().to_string(),
        identity: Identity {
            wwid,
            ..Identity::default()
        },
    };
    audit::Event::now(&about, verb, "done", before, after)
        .send_to_system_log(Path::new(audit::SYSTEM_LOG))
}

/// The report for a newly created log.
struct CreateReport {
    plan: Plan,
    cluster: String,
    id: LogId,
    audit: audit::Event,
}

/// A newly created log.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Document<'a> {
    place: Place,
    device: Option<Device>,
    id: String,
    cluster: &'a str,
    format: Format,
    remarks: &'a [String],
    audit: audit::Summary,
}

impl Report for CreateReport {
    fn schema(&self) -> &'static str {
        "log-create"
    }

    fn json(&self) -> Value {
        let document = Document {
            place: Place::from(&self.plan.place),
            device: self.plan.device(),
            id: self.id.to_string(),
            cluster: &self.cluster,
            format: self.plan.format.into(),
            remarks: &self.plan.remarks,
            audit: self.audit.summary(),
        };
        json!(document)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        let place = &self.plan.place;
        writeln!(
            page,
            "{HEALTHY_STYLE}made{HEALTHY_STYLE:#}        {}, {}: a log{}",
            place.path.display(),
            place.describe(),
            cluster_suffix(&self.cluster)
        )?;
        writeln!(page, "id          {}", self.id)?;
        view::write_log_format(page, &self.plan.format)
    }
}
