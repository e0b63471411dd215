//! Formats a disk and its reservation state as text, consistently for all subcommands.

use super::session::DiskInfo;
use crate::common::output::{DETAIL_STYLE, HEADING_STYLE, WARNING_STYLE};
use bytesize::ByteSize;
use quorum_arbiter::disk::classify::KeyFormat;
use scsi::disk::Identity;
use scsi::procedures::own::Attribution;
use scsi::reservation::{NexusId, Registration, Reservation};
use scsi::session::{PathAttention, Reading};
use std::io::{self, Write};

/// Writes the disk's name and identity as a heading.
pub(crate) fn write_disk_heading(page: &mut dyn Write, about: &DiskInfo) -> io::Result<()> {
    writeln!(
        page,
        "{HEADING_STYLE}{}{HEADING_STYLE:#}  {}",
        about.name,
        identity_line(&about.identity)
    )
}

/// Formats the vendor, model, serial number and WWID, which distinguish a disk from others.
pub(crate) fn identity_line(identity: &Identity) -> String {
    let text = |part: &Option<String>| part.clone().unwrap_or_else(|| "?".to_owned());
    format!(
        "{} {}  serial {}  wwid {}",
        text(&identity.vendor),
        text(&identity.model),
        text(&identity.serial),
        text(&identity.wwid)
    )
}

/// Formats the disk's size, both with a unit and in blocks.
pub(crate) fn describe_size(identity: &Identity) -> String {
    let (Some(bytes), Some(count), Some(block)) = (
        identity.size_bytes(),
        identity.block_count,
        identity.block_bytes,
    ) else {
        return "unknown".to_owned();
    };
    format!("{} ({count} blocks of {block} bytes)", ByteSize(bytes))
}

/// Writes the reservation state as text.
pub(crate) fn write_reservation_state(page: &mut dyn Write, reading: &Reading) -> io::Result<()> {
    let state = &reading.state;
    writeln!(page, "generation  {}", state.generation)?;
    writeln!(
        page,
        "reservation {}",
        describe_reservation(state.reservation.as_ref())
    )?;
    if state.registrations.is_empty() {
        return writeln!(page, "registered  none");
    }
    writeln!(
        page,
        "registered  {}",
        format_count(state.registrations.len(), "nexus", "nexuses")
    )?;
    for (entry, own) in state.registrations.iter().zip(&reading.own) {
        writeln!(page, "  {}", describe_registration(entry, *own, reading))?;
    }
    Ok(())
}

/// Describes a registration in one line.
fn describe_registration(entry: &Registration, own: Attribution, reading: &Reading) -> String {
    let nexus = describe_nexus(entry);
    let whose = match own {
        Attribution::Path(index) => {
            format!(
                "  {HEADING_STYLE}this host, {}{HEADING_STYLE:#}",
                reading.paths[index]
            )
        }
        Attribution::Other => String::new(),
        Attribution::Unknown => format!("  {DETAIL_STYLE}unknown host{DETAIL_STYLE:#}"),
    };
    let holder = match entry.holder {
        Some(true) => format!("  {WARNING_STYLE}holder{WARNING_STYLE:#}"),
        Some(false) | None => String::new(),
    };
    let ports = if entry.all_target_ports {
        "  through all target ports"
    } else {
        ""
    };
    let owner = KeyFormat::of(entry.key).map_or_else(String::new, |owner| format!("  {owner}"));
    format!(
        "{:18}  {nexus}{ports}{holder}{whose}{owner}",
        entry.key.to_string()
    )
}

/// Describes the nexus of a registration.
pub(crate) fn describe_nexus(entry: &Registration) -> String {
    entry
        .nexus
        .as_ref()
        .map_or_else(|| "unknown nexus".to_owned(), NexusId::to_string)
}

pub(crate) fn describe_reservation(reservation: Option<&Reservation>) -> String {
    match reservation {
        None => "none".to_owned(),
        Some(Reservation { key: None, kind }) => {
            format!("{} ({kind}), held by every registrant", kind.full_name())
        }
        Some(Reservation {
            key: Some(key),
            kind,
        }) => format!("{} ({kind}), held by {key}", kind.full_name()),
    }
}

/// Writes one line for each attention.
pub(crate) fn write_attentions(page: &mut dyn Write, observed: &[PathAttention]) -> io::Result<()> {
    for PathAttention { path, attention } in observed {
        writeln!(
            page,
            "attention   {:02X}/{:02X} on {path}: {}",
            attention.asc,
            attention.ascq,
            attention.describe()
        )?;
    }
    Ok(())
}

/// Formats a count with the matching noun: `1 nexus`, `2 nexuses`.
pub(crate) fn format_count(number: usize, one: &str, many: &str) -> String {
    format!("{number} {}", if number == 1 { one } else { many })
}
