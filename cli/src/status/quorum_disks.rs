//! Shows the quorum disks, and warns if one machine hosts the only one that votes.

use crate::client::host::{Host, QUERY_TIMEOUT};
use qctl_toolkit::common::output::{ERROR_STYLE, Report};
use qctl_toolkit::common::screen::Screen;
use qctl_toolkit::common::table::{Column, Table, styled};
use quorum_api::documents::{DiskSet, Status};
use quorum_api::requests::{GetHostedDisks, HostedDisks};
use quorum_net::hosted::DiskName;
use serde_json::Value;
use std::io::{self, Write};

/// The command line that adds a witness to a cluster.
pub(crate) const INVITE_COMMAND: &str =
    "qctl cluster invite --witness | ssh THIRD qctl witness join";

/// Returns a disk's display name. For a disk that a node or witness hosts, the name omits the
/// addresses and the key.
pub(crate) fn display_name(disk: &str) -> &str {
    let hosted = DiskName::parse(disk).and(disk.split_once('@'));
    hosted.map_or(disk, |(machine, _)| machine)
}

/// Writes a warning that `host` has the cluster's only voting quorum disk.
pub(crate) fn write_warning(
    page: &mut dyn Write,
    heading: &'static str,
    host: &str,
) -> io::Result<()> {
    write_warning_with(page, heading, host, false)
}

fn write_warning_with(
    page: &mut dyn Write,
    heading: &'static str,
    host: &str,
    has_witness: bool,
) -> io::Result<()> {
    let mut table = Table::section(heading, &[]);
    let warning = format!(
        "the disk on {host} is the only voting quorum disk: if {host} fails, no other node can \
         take over"
    );
    table.row(&[&warning]);
    if !has_witness {
        table.row(&[&format!("with two nodes, add a witness: {INVITE_COMMAND}")]);
    }
    table.write_for(Screen::of_stdout(), page)
}

/// Returns the machine that hosts the cluster's only voting quorum disk, if there is one. Earlier
/// versions of the service do not support node-hosted disks.
pub(crate) fn sole_voter(host: &Host) -> Option<String> {
    host.ask(&GetHostedDisks {}, QUERY_TIMEOUT)
        .ok()?
        .decides_alone
}

/// A report, followed by a warning if one machine hosts the cluster's only voting quorum disk.
pub(crate) struct WithVoterWarning<R>(R, Option<HostedDisks>);

impl<R> WithVoterWarning<R> {
    /// Wraps `page`. `disk` is one of the quorum disks. Unless `disk` is a shared disk, asks the
    /// service whether one machine hosts the only voting disk.
    pub(crate) fn new(page: R, host: &Host, disk: &str) -> Self {
        let ask = |_| host.ask(&GetHostedDisks {}, QUERY_TIMEOUT).ok();
        Self(page, DiskName::parse(disk).and_then(ask))
    }
}

impl<R: Report> Report for WithVoterWarning<R> {
    fn schema(&self) -> &'static str {
        self.0.schema()
    }

    fn json(&self) -> Value {
        self.0.json()
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        self.0.text(page)?;
        let mut disks = self.1.iter().flat_map(|hosted| &hosted.disks);
        let has_witness = disks.any(|disk| disk.is_witness);
        let alone = self.1.as_ref().and_then(|one| one.decides_alone.as_deref());
        alone.map_or(Ok(()), |host| {
            write_warning_with(page, "NOTE", host, has_witness)
        })
    }
}

/// Writes the section of `qctl status` about the quorum disks and their owner.
pub(super) fn write_section(
    status: &Status,
    screen: Screen,
    page: &mut dyn Write,
) -> io::Result<()> {
    let (heading, disks) = match &status.disks {
        Some(set) => ("DISKS", summary(set)),
        None => ("DISK", display_name(&status.disk.name).to_owned()),
    };
    let owner = match (&status.owner, status.disk.proof_age_ms) {
        (Some(owner), Some(age)) => format!("held by {owner}, confirmed {age} ms ago"),
        (Some(owner), None) => format!("held by {owner}"),
        (None, _) => styled(ERROR_STYLE, "no known owner"),
    };
    let mut table = Table::section(heading, &[]);
    table.row(&[&format!("{disks}   {owner}")]);
    table.write_paragraph(screen, page)?;
    status
        .disks
        .as_ref()
        .map_or(Ok(()), |set| write_disk_lines(set, page))
}

/// Writes one line per disk, indented to follow a heading.
pub(crate) fn write_disk_lines(set: &DiskSet, page: &mut dyn Write) -> io::Result<()> {
    let mut table = Table::section("", &[Column::FIT.gap(3)]);
    for disk in &set.list {
        let state = match disk.state.as_str() {
            "not-responding" => styled(ERROR_STYLE, "does not respond"),
            "damaged" => styled(ERROR_STYLE, "has a damaged log"),
            "catching-up" => "being added".to_owned(),
            other => other.to_owned(),
        };
        let role = match (
            disk.counts && !disk.wanted,
            disk.spare && disk.state != "spare",
        ) {
            (true, _) => ", being removed",
            (false, true) => " (spare)",
            (false, false) => "",
        };
        table.row(&[&display_name(&disk.disk), &format!("{state}{role}")]);
    }
    table.write_for(Screen::of_stdout(), page)
}

/// Describes how many disks there are and how many may fail.
pub(crate) fn summary(set: &DiskSet) -> String {
    let all = set.list.iter().filter(|one| one.counts).count();
    let may_fail = match set.may_fail {
        0 => "none".to_owned(),
        more => format!("any {more}"),
    };
    match all {
        1 => "1 disk, no redundancy".to_owned(),
        all => format!("{all} disks, {} needed, {may_fail} can be lost", set.needed),
    }
}
