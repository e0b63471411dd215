//! `audit`: checks that this host's paths are registered correctly.
//!
//! The findings are returned as values, so that `repair` can act on them.

use super::action::{Query, ReportAndExit};
use crate::common::exit::{Exit, Failure};
use crate::common::output::{HEALTHY_STYLE, Report, WARNING_STYLE};
use crate::disk::session::{DiskInfo, Session};
use crate::disk::{json, view};
use schemars::JsonSchema;
use scsi::procedures::own::Attribution;
use scsi::reservation::{Key, NexusId};
use scsi::session::Reading;
use scsi::wire::transport_id::TransportId;
use serde::Serialize;
use serde_json::{Value, json};
use std::io::{self, Write};

/// `qctl disk pr audit`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Exits with 0 if no problems are found, and with 36 otherwise.

Examples:
  qctl disk pr audit /dev/mapper/quorum")]
pub(super) struct Args {}

/// A problem with the registrations.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Finding {
    /// This path is unregistered while another path of this host is registered, so its I/O will
    /// fail.
    PathUnregistered {
        /// The path's index.
        path: usize,
    },
    /// This path's key differs from the host's key.
    PathDiffers {
        /// The path's index.
        path: usize,
        /// The path's current key.
        has: Key,
        /// The key of this host.
        wanted: Key,
    },
    /// This host's key is registered on a nexus that is not one of this host's paths.
    KeyElsewhere {
        /// The key.
        key: Key,
        /// The nexus.
        nexus: String,
        /// Whether the nexus is an earlier session of this initiator, from before a new login or a
        /// reboot.
        earlier_session: bool,
    },
    /// The disk does not report which nexus registered which key.
    UnknownRegistrants,
}

impl Query for Args {
    fn ask(&self, session: &mut Session) -> Result<ReportAndExit, Failure> {
        let reading = session.read()?;
        let findings = findings(session, &reading);
        let exit = if findings.is_empty() {
            Exit::Done
        } else {
            Exit::No
        };
        let report = AuditReport {
            about: session.disk_info(),
            paths: reading.paths.clone(),
            key: own_key(&reading),
            findings,
            reading,
        };
        Ok((Box::new(report), exit))
    }
}

/// Returns this host's key, taken from the path that holds the reservation, or else from the first
/// registered path, or else from an earlier session.
pub(super) fn own_key(reading: &Reading) -> Option<Key> {
    let mine = |(entry, own): (&scsi::reservation::Registration, Attribution)| match own {
        Attribution::Path(_) => Some((entry.key, entry.holder == Some(true))),
        Attribution::Other | Attribution::Unknown => None,
    };
    let keys: Vec<(Key, bool)> = reading.entries().filter_map(mine).collect();
    let holder = keys.iter().find(|(_, holds)| *holds);
    holder
        .or_else(|| keys.first())
        .map(|(key, _)| *key)
        .or(reading.earlier_key)
}

/// Returns all problems, first in path order and then in the order of the disk's registrations.
pub(super) fn findings(session: &Session, reading: &Reading) -> Vec<Finding> {
    if reading.own.contains(&Attribution::Unknown) {
        return vec![Finding::UnknownRegistrants];
    }
    let Some(key) = own_key(reading) else {
        return Vec::new();
    };
    let mut findings = Vec::new();
    for path in session.working_paths() {
        let has = reading
            .entries()
            .find(|(_, own)| *own == Attribution::Path(path))
            .map(|(entry, _)| entry.key);
        match has {
            Some(has) if has != key => findings.push(Finding::PathDiffers {
                path,
                has,
                wanted: key,
            }),
            None if reading.registrations_covering(path).next().is_none() => {
                findings.push(Finding::PathUnregistered { path });
            }
            Some(_) | None => {}
        }
    }
    let elsewhere = reading
        .entries()
        .filter(|(entry, own)| entry.key == key && *own == Attribution::Other);
    findings.extend(elsewhere.map(|(entry, _)| {
        Finding::KeyElsewhere {
            key,
            nexus: view::describe_nexus(entry),
            earlier_session: entry
                .nexus
                .as_ref()
                .is_some_and(|nexus| is_earlier_session(session, nexus)),
        }
    }));
    findings
}

/// Returns whether `nexus` is another session of this host's iSCSI initiator.
fn is_earlier_session(session: &Session, nexus: &NexusId) -> bool {
    let NexusId::Scsi {
        initiator: TransportId::Iscsi { name: theirs, .. },
        ..
    } = nexus
    else {
        return false;
    };
    session.disk.paths.iter().any(|path| match &path.nexus {
        Some(NexusId::Scsi {
            initiator: TransportId::Iscsi { name, .. },
            ..
        }) => name.eq_ignore_ascii_case(theirs),
        Some(NexusId::Scsi { .. } | NexusId::Nvme { .. }) | None => false,
    })
}

impl Finding {
    const fn kind(&self) -> FindingKind {
        match self {
            Self::PathUnregistered { .. } => FindingKind::PathUnregistered,
            Self::PathDiffers { .. } => FindingKind::PathDiffers,
            Self::KeyElsewhere { .. } => FindingKind::KeyElsewhere,
            Self::UnknownRegistrants => FindingKind::CannotTell,
        }
    }

    /// Describes the finding for the user.
    pub(super) fn describe(&self, paths: &[String]) -> String {
        match self {
            Self::PathUnregistered { path } => format!(
                "{} is not registered, so writes on that path fail; `repair` registers it",
                paths[*path]
            ),
            Self::PathDiffers { path, has, wanted } => format!(
                "{} has key {has}, but this host's other path has {wanted}; `repair` replaces the key",
                paths[*path]
            ),
            Self::KeyElsewhere {
                key,
                nexus,
                earlier_session: true,
            } => format!(
                "{key} is registered at {nexus} too: an earlier session of this host (its ISID \
                 changed); `repair --own-key` removes it"
            ),
            Self::KeyElsewhere {
                key,
                nexus,
                earlier_session: false,
            } => format!("{key} is registered at {nexus} too: two nodes share a key"),
            Self::UnknownRegistrants => {
                "the disk or access method does not report which nexus registered which key"
                    .to_owned()
            }
        }
    }
}

struct AuditReport {
    about: DiskInfo,
    paths: Vec<String>,
    key: Option<Key>,
    findings: Vec<Finding>,
    reading: Reading,
}

/// Whether this host's paths are registered correctly.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Document<'a> {
    disk: json::Disk,
    paths: &'a [String],
    /// This host's key.
    key: Option<json::Key>,
    findings: Vec<DescribedFinding>,
    state: json::State,
    attentions: Vec<json::Attention>,
}

#[derive(Serialize, JsonSchema)]
struct DescribedFinding {
    finding: FindingKind,
    text: String,
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
enum FindingKind {
    PathUnregistered,
    PathDiffers,
    KeyElsewhere,
    CannotTell,
}

impl Report for AuditReport {
    fn schema(&self) -> &'static str {
        "disk-pr-audit"
    }

    fn json(&self) -> Value {
        let findings = self.findings.iter().map(|finding| DescribedFinding {
            finding: finding.kind(),
            text: finding.describe(&self.paths),
        });
        let document = Document {
            disk: (&self.about).into(),
            paths: &self.paths,
            key: self.key.map(Into::into),
            findings: findings.collect(),
            state: (&self.reading).into(),
            attentions: json::convert_all(&self.reading.attentions),
        };
        json!(document)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        view::write_disk_heading(page, &self.about)?;
        view::write_attentions(page, &self.reading.attentions)?;
        view::write_reservation_state(page, &self.reading)?;
        if self.findings.is_empty() {
            let verdict = match self.key {
                Some(key) if !self.reading.unconfirmed.is_empty() => format!(
                    "{key} is registered for each path of this host, or for an earlier session of \
                     it; only an active path to a reserved disk can tell which"
                ),
                Some(key) => format!("each path of this host has {key} registered"),
                None => "this host is not registered".to_owned(),
            };
            return writeln!(
                page,
                "{HEALTHY_STYLE}ok{HEALTHY_STYLE:#}          {verdict}"
            );
        }
        for finding in &self.findings {
            writeln!(
                page,
                "{WARNING_STYLE}finding{WARNING_STYLE:#}     {}",
                finding.describe(&self.paths)
            )?;
        }
        Ok(())
    }
}
