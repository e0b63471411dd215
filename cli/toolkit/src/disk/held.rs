//! `qctl disk held`: lists the shared disks that this machine holds or contends for, and the nodes
//! that wait for them.
//!
//! This command opens no disk and sends nothing to one. The data comes from this host's arbiters.

use super::json;
use crate::common::Context;
use crate::common::exit::{Exit, Failure};
use crate::common::output::{
    DETAIL_STYLE, HEADING_STYLE, HEALTHY_STYLE, Output, Report, WARNING_STYLE,
};
use quorum_arbiter::host::node_files::Places;
use quorum_arbiter::host::presence;
use quorum_arbiter::host::presence::Presence;
use quorum_arbiter::rehearsal::Takeover;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

/// Returns the quorum disk that the cluster service at a socket owns.
pub(crate) type AskService = fn(&Path, &mut Output) -> Option<Presence>;

/// The host whose files are read.
#[derive(clap::Args, Clone, Debug)]
pub(super) struct Host {
    /// Simulate a host whose directories are below this one
    #[arg(long, value_name = "DIR", hide = true)]
    host_files: Option<PathBuf>,
}

impl Host {
    /// Returns the lock directory of this host's arbiters.
    pub(super) fn runtime_dir(&self) -> PathBuf {
        let simulated = self.host_files.as_ref().map(|dir| dir.join("run"));
        simulated.unwrap_or_else(quorum_arbiter::host::confined_runtime_dir)
    }

    fn service_places(&self) -> Places {
        let dir = self
            .host_files
            .clone()
            .or_else(quorum_arbiter::host::host_files);
        dir.as_deref().map_or_else(Places::of_host, Places::under)
    }
}

/// `qctl disk held`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Lists every `qctl arbitrate` process on this machine, the cluster service, and
programs that use quorum::election. Exits with 36 if none of them holds a disk.

Examples:
  qctl disk held
  qctl --json disk held | jq -r '.disks[] | select(.state == \"owner\") | .disk'
  qctl disk hand-over DISK --to 2    hands a disk over to node 2")]
pub(crate) struct Args {
    #[command(flatten)]
    host: Host,
}

impl Args {
    /// Prints the disks.
    pub(crate) fn run(
        self,
        ask_service: AskService,
        context: &mut Context,
    ) -> Result<Exit, Failure> {
        let mut disks = Vec::new();
        for (program, by) in [
            (presence::Program::Arbitrate, Program::Arbitrate),
            (presence::Program::Election, Program::Election),
        ] {
            let found = presence::list(&self.host.runtime_dir(), program).into_iter();
            disks.extend(found.map(|presence| HeldDiskEntry { presence, by }));
        }
        let owned = ask_service(&self.host.service_places().socket(), &mut context.output);
        disks.extend(owned.map(|presence| HeldDiskEntry {
            presence,
            by: Program::Service,
        }));
        let holds = disks.iter().any(|held| held.presence.holds_disk());
        context.output.report(&List { disks })?;
        Ok(if holds { Exit::Done } else { Exit::No })
    }
}

struct HeldDiskEntry {
    presence: Presence,
    by: Program,
}

/// The program that arbitrates.
#[derive(Clone, Copy, Serialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
enum Program {
    Arbitrate,
    Service,
    Election,
}

struct List {
    disks: Vec<HeldDiskEntry>,
}

/// The shared disks that this machine holds or contends for.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Document<'a> {
    disks: Vec<HeldDisk<'a>>,
}

#[derive(Serialize, JsonSchema)]
struct HeldDisk<'a> {
    /// The disk, as it was named to its arbiter.
    disk: &'a str,
    wwid: &'a str,
    /// `held` if the disk refuses all other nodes, `owner` if the command may run, or `over` if the
    /// disk is being released.
    #[schemars(extend("enum" = ["contending", "held", "owner", "frozen", "over"]))]
    state: &'a str,
    /// When the state was entered, in RFC 3339 format.
    since: Option<&'a str>,
    cluster: &'a str,
    /// This machine's number in the cluster.
    node: u8,
    #[schemars(with = "Option<json::Key>")]
    key: Option<&'a str>,
    /// The nodes that have asked for the disk within the last minute, and have not stopped cleanly.
    #[schemars(inner(range(min = 1)))]
    waiting: &'a [u8],
    by: Program,
    #[schemars(range(min = 1))]
    pid: Option<i32>,
    /// Why `--freeze-for` does not protect the command at present, and what to do. Null if it
    /// does, or is not used.
    freeze_protection_off: Option<&'static str>,
    /// Whether this machine could take the disk over. Null unless the state is `contending`.
    #[schemars(extend("enum" = ["unknown", "ready", "would-fail", null]))]
    takeover: Option<&'static str>,
    /// That verdict in words, with the cause and the cure of a failure.
    takeover_words: Option<String>,
}

impl Report for List {
    fn schema(&self) -> &'static str {
        "disk-held"
    }

    fn json(&self) -> Value {
        let disks = self
            .disks
            .iter()
            .map(|HeldDiskEntry { presence, by }| HeldDisk {
                disk: &presence.disk,
                wwid: &presence.wwid,
                state: &presence.state,
                since: (!presence.since.is_empty()).then_some(&presence.since),
                cluster: &presence.cluster,
                node: presence.node,
                key: presence.key.as_deref(),
                waiting: &presence.waiting,
                by: *by,
                pid: (presence.pid > 0).then_some(presence.pid),
                freeze_protection_off: protection_warning(presence),
                takeover: presence.standby().map(Takeover::name),
                takeover_words: presence.standby().map(Takeover::to_string),
            });
        let document = Document {
            disks: disks.collect(),
        };
        json!(document)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        if self.disks.is_empty() {
            return writeln!(
                page,
                "no qctl process on this machine holds or is contending for a disk"
            );
        }
        for held in &self.disks {
            let presence = &held.presence;
            let paint = if presence.holds_disk() {
                HEALTHY_STYLE
            } else {
                DETAIL_STYLE
            };
            writeln!(page, "{HEADING_STYLE}{}{HEADING_STYLE:#}", presence.disk)?;
            write!(page, "state       {paint}{}{paint:#}", presence.state)?;
            if !presence.since.is_empty() {
                write!(page, " since {}", presence.since)?;
            }
            writeln!(page)?;
            let by = match presence.pid {
                0 => "the cluster service".to_owned(),
                pid => format!("process {pid}"),
            };
            let (node, cluster) = (presence.node, &presence.cluster);
            writeln!(page, "node        {node} of cluster {cluster}, {by}")?;
            if let Some(takeover) = presence.standby() {
                let paint = match takeover {
                    Takeover::Ready => HEALTHY_STYLE,
                    Takeover::Unknown | Takeover::WouldFail { .. } => WARNING_STYLE,
                };
                writeln!(page, "standby     {paint}{takeover}{paint:#}")?;
            }
            if !presence.waiting.is_empty() {
                writeln!(page, "waiting     {}", format_nodes(&presence.waiting))?;
            }
            if let Some(warning) = protection_warning(presence) {
                writeln!(
                    page,
                    "{WARNING_STYLE}warning{WARNING_STYLE:#}     {warning}"
                )?;
            }
        }
        Ok(())
    }
}

fn protection_warning(presence: &Presence) -> Option<&'static str> {
    presence.is_freezing_off.then(|| describe_protection(false))
}

/// Says whether `--freeze-for` protects the command, and otherwise why not and what to do.
pub(crate) const fn describe_protection(is_active: bool) -> &'static str {
    if is_active {
        return "--freeze-for protects the command from a pause of the disk";
    }
    "a pause of the disk would stop the command despite --freeze-for: a REGISTER on one path got \
     no response, so this node could not prove that no other has held the disk. Repair the path; \
     if the protection does not return then, make sure that another host is waiting for the disk, \
     and run `qctl disk hand-over DISK`"
}

/// Formats a list of node numbers.
pub(super) fn format_nodes(numbers: &[u8]) -> String {
    let names: Vec<String> = numbers.iter().map(|node| format!("node {node}")).collect();
    names.join(", ")
}
