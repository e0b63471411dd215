//! `qctl disk list`: lists this host's disks that can have reservations, and the privileges that
//! this process lacks for each operation. Reads sysfs, which needs no privileges.
//!
//! No disk is opened and no command is sent, except with `--reservations` or `--portal`.

mod privileges;
pub(crate) mod reservations;

use super::session::DiskInfo;
use super::{json, view};
use crate::common::Context;
use crate::common::exit::{Exit, Failure};
use crate::common::output::{
    DETAIL_STYLE, ERROR_STYLE, HEADING_STYLE, HEALTHY_STYLE, Report, WARNING_STYLE,
};
use nix::unistd::AccessFlags;
use privileges::Privileges;
use schemars::JsonSchema;
use scsi::disk::{Identity, Usage};
use scsi::host::names::StableNames;
use scsi::linux::{Listed, ListedKind, Roots};
use scsi::reservation::ResetScope;
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::io::{self, Write};
use std::path::Path;
use std::time::Duration;

/// `qctl disk list`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
--reservations asks all disks in parallel, and a multipath map in place of its
paths. Disks that are slow to answer are printed last. If a disk cannot be read,
the command exits with that error's code after printing the others.

Examples:
  qctl disk list
  qctl disk list --reservations
  qctl disk list --portal 192.0.2.7
  qctl --json disk list | jq -r '.disks[] | select(.uses == []) | .name'")]
pub(crate) struct Args {
    /// Ask each disk who holds it
    #[arg(long, group = "asks")]
    reservations: bool,
    /// List the disks of an iSCSI portal's targets instead, each with its URL and its holder
    #[arg(
        long,
        value_name = "[USER@]HOST[:PORT]",
        group = "asks",
        conflicts_with = "disks"
    )]
    portal: Option<String>,
    /// With --reservations: ask these disks instead of all disks of this host
    #[arg(value_name = "DISK", requires = "reservations")]
    disks: Vec<String>,
    /// How long one command may take
    #[arg(long, value_name = "DURATION", default_value = "10s", requires = "asks",
          value_parser = crate::common::args::parse_positive_duration)]
    timeout: Duration,
}

/// One disk of this host.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    /// The device node, such as `/dev/sdb`.
    pub(crate) name: String,
    stable_name: Option<String>,
    /// The SCSI generic node, such as `/dev/sg2`.
    generic: Option<String>,
    /// The disk's identity.
    identity: Identity,
    kind: ListedKind,
    /// The paths, if the disk is a multipath map.
    paths: Vec<String>,
    /// The uses of the disk on this host.
    pub(crate) uses: Vec<Usage>,
    /// This process's access to the disk.
    access: Access,
}

/// The permitted access to a device node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Access {
    /// No access.
    None,
    /// Read-only access.
    Read,
    /// Read and write access.
    Write,
}

#[derive(Serialize, JsonSchema)]
#[serde(remote = "ListedKind", rename_all = "kebab-case")]
enum KindName {
    Scsi,
    Nvme,
    Multipath,
}

impl Args {
    /// Prints the disks.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        if self.reservations || self.portal.is_some() {
            let names = match &self.portal {
                Some(portal) => disks_of_portal(portal, self.timeout, context)?,
                None => self.disks,
            };
            let named = names.into_iter().map(|name| DiskInfo {
                name,
                identity: Identity::default(),
            });
            let mut disks: Vec<DiskInfo> = named.collect();
            if disks.is_empty() {
                disks = whole_disks();
            }
            return reservations::print(&disks, self.timeout, context);
        }
        let disks = disks();
        let privileges = Privileges::of_this_process();
        context.output.report(&List { disks, privileges })?;
        Ok(Exit::Done)
    }
}

/// Returns the URLs of a portal's disks, of which there is at least one.
fn disks_of_portal(
    portal: &str,
    bound: Duration,
    context: &Context,
) -> Result<Vec<String>, Failure> {
    let options = scsi::disk::Options {
        bound,
        ..Default::default()
    };
    let url = format!("iscsi://{}", portal.trim_start_matches("iscsi://"));
    let urls = super::opening::open_by(
        &url,
        &context.global,
        &options,
        scsi::iscsi::initiator::discover,
    )?;
    if urls.is_empty() {
        return Err(Failure::new(
            Exit::NoSuch,
            format!("{url} offers no disk to this host"),
            "map a LUN to this host's initiator name on the target",
        ));
    }
    Ok(urls)
}

/// Returns this host's disks under their kernel names.
fn disks() -> Vec<Entry> {
    let listed = scsi::linux::list(&Roots::default());
    let names = StableNames::read(Path::new("/dev"));
    listed
        .into_iter()
        .map(|disk| Entry::of(disk, &names))
        .collect()
}

/// Returns this host's disks, except those that are paths of a multipath map.
pub(crate) fn whole_disks() -> Vec<DiskInfo> {
    let listed = scsi::linux::list(&Roots::default());
    let paths: BTreeSet<String> = listed.iter().flat_map(|disk| disk.paths.clone()).collect();
    let whole = listed
        .into_iter()
        .filter(|disk| !paths.contains(&disk.node));
    let about = |disk: Listed| DiskInfo {
        name: disk.node,
        identity: disk.identity,
    };
    whole.map(about).collect()
}

impl Entry {
    fn of(disk: Listed, names: &StableNames) -> Self {
        let may = |flag| nix::unistd::access(Path::new(&disk.node), flag).is_ok();
        let access = match (may(AccessFlags::R_OK), may(AccessFlags::W_OK)) {
            (true, true) => Access::Write,
            (true, false) => Access::Read,
            (false, _) => Access::None,
        };
        Self {
            kind: disk.kind,
            stable_name: names.of(&disk.node).map(str::to_owned),
            name: disk.node,
            generic: disk.generic,
            identity: disk.identity,
            paths: disk.paths,
            uses: disk.usages,
            access,
        }
    }
}

/// Returns the distinct WWIDs of this host's disks.
pub(crate) fn wwids() -> Vec<String> {
    let mut wwids: Vec<String> = disks()
        .into_iter()
        .filter_map(|disk| disk.identity.wwid)
        .collect();
    wwids.sort();
    wwids.dedup();
    wwids
}

/// Returns the other disks visible to this host that a reset of `scope` would affect.
pub(crate) fn disks_affected_by_reset(identity: &Identity, scope: ResetScope) -> Vec<Entry> {
    let Some(here) = identity.address else {
        return Vec::new();
    };
    let reached = |entry: &Entry| {
        entry.identity.address.is_some_and(|there| {
            let target = (there.host, there.channel, there.target);
            there != here
                && match scope {
                    ResetScope::Lun => false,
                    ResetScope::Target => target == (here.host, here.channel, here.target),
                    ResetScope::Bus => (there.host, there.channel) == (here.host, here.channel),
                    ResetScope::Host => there.host == here.host,
                }
        })
    };
    disks().into_iter().filter(reached).collect()
}

struct List {
    disks: Vec<Entry>,
    privileges: Privileges,
}

/// The disks of this host that can have reservations.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Document<'a> {
    disks: Vec<ListedDisk<'a>>,
    privileges: Vec<privileges::Operation>,
}

#[derive(Serialize, JsonSchema)]
struct ListedDisk<'a> {
    #[serde(flatten)]
    disk: json::Disk,
    #[serde(with = "KindName")]
    kind: ListedKind,
    /// The name that means this disk on every host, if udev has made one.
    stable_name: Option<&'a str>,
    generic: Option<&'a str>,
    paths: &'a [String],
    /// What uses the disk on this host.
    uses: Vec<json::Use>,
    /// How this process may open the disk.
    access: Access,
}

impl Report for List {
    fn schema(&self) -> &'static str {
        "disk-list"
    }

    fn json(&self) -> Value {
        let disks = self.disks.iter().map(|entry| ListedDisk {
            disk: json::Disk::from(&DiskInfo {
                name: entry.name.clone(),
                identity: entry.identity.clone(),
            }),
            kind: entry.kind,
            stable_name: entry.stable_name.as_deref(),
            generic: entry.generic.as_deref(),
            paths: &entry.paths,
            uses: json::convert_all(&entry.uses),
            access: entry.access,
        });
        let document = Document {
            disks: disks.collect(),
            privileges: self.privileges.operations(),
        };
        json!(document)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        if self.disks.is_empty() {
            writeln!(
                page,
                "no disk on this host supports reservations (no SCSI, NVMe or multipath)"
            )?;
        }
        for disk in &self.disks {
            write_entry(page, disk)?;
        }
        self.privileges.text(page)
    }
}

fn write_entry(page: &mut dyn Write, disk: &Entry) -> io::Result<()> {
    let identity = &disk.identity;
    write!(page, "{HEADING_STYLE}{}{HEADING_STYLE:#}", disk.name)?;
    if let Some(generic) = &disk.generic {
        write!(page, " {generic}")?;
    }
    let size = identity.size_bytes().map_or_else(
        || "size unknown".to_owned(),
        |bytes| bytesize::ByteSize(bytes).to_string(),
    );
    write!(page, "  {size}")?;
    if let Some(transport) = &identity.transport {
        write!(page, "  {transport}")?;
    }
    if let Some(address) = &identity.address {
        write!(page, " {address}")?;
    }
    writeln!(page)?;
    writeln!(page, "  {}", view::identity_line(identity))?;
    if let Some(name) = &disk.stable_name {
        writeln!(page, "  stable name  {name}")?;
    }
    if !disk.paths.is_empty() {
        writeln!(page, "  paths  {}", disk.paths.join(" "))?;
    }
    for used in &disk.uses {
        writeln!(page, "  {WARNING_STYLE}in use{WARNING_STYLE:#}  {used}")?;
    }
    match disk.access {
        Access::None => writeln!(
            page,
            "  {ERROR_STYLE}not accessible{ERROR_STYLE:#} to this process"
        ),
        Access::Read => writeln!(page, "  {DETAIL_STYLE}read-only access{DETAIL_STYLE:#}"),
        Access::Write => writeln!(page, "  {HEALTHY_STYLE}read-write access{HEALTHY_STYLE:#}"),
    }
}
