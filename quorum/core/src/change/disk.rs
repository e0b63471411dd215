//! Moves the cluster to another quorum disk.
//!
//! ```text
//!   WantDisk ──► the owner takes the disk ──► MoveToDisk: the last valid record on the old disk
//! ```
//!
//! Invariant: exactly one disk is authoritative at any time, and a log's last record identifies
//! that disk. If the database in a log names another disk, that log is retired. A new disk is not
//! in use until a log names it.

use super::code;
use super::validator::{Validated, Validator, format_name_list, refuse};
use crate::database::{Effect, Transaction, TransactionPayload};
use crate::ids::Position;
use crate::views::{DISK_KEYS, DISK_SINCE_KEYS, DiskPlace, Edit, NEXT_DISK_KEYS, Subset, key};
use quorum_advice::{Step, advice};

impl Validator<'_> {
    pub(super) fn request_disk_move(&self, disk: &DiskPlace) -> Validated {
        let cluster = &self.views().cluster;
        if let Some(set) = &cluster.disks {
            let known = set.place(&disk.wwid).unwrap_or(disk);
            return self.request_disk_set(std::slice::from_ref(known), &[], disk);
        }
        if cluster.disk.as_ref() == Some(&disk.wwid) {
            return Ok(self.cancel_disk_move());
        }
        if cluster.mode.as_deref() == Some("scsi2") {
            let text = advice!(
                "in SCSI-2 mode only the owner can read the disk, so an offline node could not \
                 find the new disk later. Stop every node, then run: {}",
                Step::recover_cluster_on("NEW")
            );
            return Err(refuse(code::REFUSED, text));
        }
        self.check_no_groups_on_quorum_disk()?;
        let mut edit = self.edit();
        write_disk_place(&mut edit, "next_disk", NEXT_DISK_KEYS, disk)?;
        if cluster.next_disk.as_ref() != Some(disk) {
            edit.set(
                key(&["cluster", "next_disk_since"]),
                self.position.to_string(),
            );
        }
        Ok(edit.into_effects())
    }

    /// Returns an error if any group stores its files on the quorum disk.
    pub(super) fn check_no_groups_on_quorum_disk(&self) -> Validated<()> {
        let on_disk = self.views().groups_in(Subset::OnQuorumDisk);
        let on_disk: Vec<&str> = on_disk.map(|group| group.name.as_str()).collect();
        if on_disk.is_empty() {
            return Ok(());
        }
        let text = format!(
            "the files of {} are on the current quorum disk and would be left behind. Move them to \
             another disk first",
            format_name_list(on_disk)
        );
        Err(refuse(code::REFUSED, text))
    }

    pub(super) fn cancel_disk_move(&self) -> Vec<Effect> {
        let mut edit = self.edit();
        clear_next_disk(&mut edit);
        edit.into_effects()
    }

    pub(super) fn move_to_disk(&self, wwid: &str, since: Position) -> Validated {
        let cluster = &self.views().cluster;
        if cluster.disk.as_deref() == Some(wwid) {
            return Ok(Vec::new());
        }
        let next = cluster.next_disk.as_ref();
        let next = next.filter(|next| next.wwid == wwid && cluster.next_disk_since == Some(since));
        let Some(next) = next else {
            let text = format!("the move to quorum disk {wwid} is no longer requested");
            return Err(refuse(code::REFUSED, text));
        };
        let mut edit = self.edit();
        write_disk_place(&mut edit, "disk", DISK_KEYS, next)?;
        let [position, _] = DISK_SINCE_KEYS;
        edit.set(key(&["cluster", position]), self.position.to_string());
        clear_next_disk(&mut edit);
        Ok(edit.into_effects())
    }
}

fn clear_next_disk(edit: &mut Edit<'_>) {
    for name in ["next_disk", "next_disk_since"]
        .iter()
        .chain(&NEXT_DISK_KEYS)
    {
        edit.delete(key(&["cluster", name]));
    }
}

fn write_disk_place(
    edit: &mut Edit<'_>,
    wwid: &str,
    rest: [&str; 3],
    disk: &DiskPlace,
) -> Validated<()> {
    let [name, from, end] = rest;
    for (field, text) in [(wwid, &disk.wwid), (name, &disk.name)] {
        let key = key(&["cluster", field]);
        let form = crate::views::form_of(key.as_str())
            .expect("the key is known")
            .form;
        let value = form.parse(text);
        edit.set(
            key,
            value.map_err(|why| refuse(code::USAGE, format!("the name of the disk {why}")))?,
        );
    }
    let bytes = disk.log_bytes.and_then(|(from, end)| {
        let (from, end) = (i64::try_from(from).ok()?, i64::try_from(end).ok()?);
        (from < end).then_some((from, end))
    });
    let (from, end) = (key(&["cluster", from]), key(&["cluster", end]));
    match bytes {
        Some((first, last)) => {
            edit.set(from, first);
            edit.set(end, last);
        }
        None => {
            edit.delete(from);
            edit.delete(end);
        }
    }
    Ok(())
}

impl Transaction {
    /// Returns the disk that this change moves the cluster to. Such a change must be the last one
    /// written to the old disk.
    #[must_use]
    pub fn moves_to_disk(&self) -> Option<&str> {
        let TransactionPayload::Change(effects) = &self.what else {
            return None;
        };
        effects.iter().find_map(|effect| match effect {
            Effect::Set(key, value) if key.as_str() == "cluster/disk" => value.text(),
            Effect::Set(..) | Effect::Delete(_) => None,
        })
    }
}
