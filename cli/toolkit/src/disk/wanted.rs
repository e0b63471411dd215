//! Finds the disk that another host has asked this host's agent for.

use super::list;
use crate::common::exit::{Exit, Failure};
use scsi::disk::{Identity, has_name};

/// What a request has in place of the WWID of a disk without one.
pub(crate) const NO_WWID: &str = "none";

/// Returns `name`, or else the names of the disks with this WWID. There is at least one.
pub(crate) fn find(name: Option<&str>, wwid: &str) -> Result<Vec<String>, Failure> {
    if let Some(name) = name {
        return Ok(vec![name.to_owned()]);
    }
    let disks = list::whole_disks().into_iter();
    let found = disks.filter(|disk| has_name(&disk.identity, wwid));
    let names = Vec::from_iter(found.map(|disk| disk.name));
    if names.is_empty() {
        return Err(not_seen(format!("no disk has the WWID {wwid}")));
    }
    Ok(names)
}

/// Checks that the disk that was opened as `name` has the WWID `wanted`.
pub(crate) fn verify(name: &str, identity: &Identity, wanted: &str) -> Result<(), Failure> {
    let wwid = identity.wwid.as_deref().unwrap_or(NO_WWID);
    if wwid == wanted || has_name(identity, wanted) {
        return Ok(());
    }
    Err(not_seen(format!(
        "{name} is not the same disk: its WWID is {wwid}, not {wanted}"
    )))
}

fn not_seen(message: String) -> Failure {
    let next = "run `qctl disk list` on that host, and select one of its disks with --second";
    Failure::new(Exit::NoSuch, message, next)
}
