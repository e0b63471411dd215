//! Changes the set of quorum disks.
//!
//! Operators only record the desired set. The owner applies it with two records of its own: see
//! [`manager`](crate::disks::manager). The first request converts the cluster's single disk into
//! a set of one, after which earlier versions no longer find a quorum disk in the database.

use super::code;
use super::validator::{Validated, Validator, refuse};
use crate::database::{Database, Effect};
use crate::ids::DiskSince;
use crate::views::{DISK_KEYS, DiskPlace, DiskSet, Edit, form_of, key};

impl Validator<'_> {
    pub(super) fn request_disk_set(
        &self,
        disks: &[DiskPlace],
        spares: &[DiskPlace],
        single: &DiskPlace,
    ) -> Validated {
        check_disks_and_spares(disks, spares)?;
        let cluster = &self.views().cluster;
        let named = cluster
            .disks
            .as_ref()
            .map_or_else(|| vec![single], DiskSet::all);
        if disks.iter().chain(spares).any(DiskPlace::is_hosted)
            && !named.into_iter().any(DiskPlace::is_hosted)
        {
            // An older program decides only at its start whether it hosts a disk.
        }
        let mut edit = self.edit();
        let mut set = match &cluster.disks {
            Some(set) => set.clone(),
            None if spares.is_empty() && are_same(disks, std::slice::from_ref(single)) => {
                return Ok(self.cancel_disk_move());
            }
            None => self.convert_to_disk_set(single, &mut edit)?,
        };
        // A known disk keeps its log location, regardless of what the caller specifies.
        let known = |disk: &DiskPlace| set.place(&disk.wwid).unwrap_or(disk).clone();
        let (disks, spares): (Vec<_>, Vec<_>) = (
            disks.iter().map(known).collect(),
            spares.iter().map(known).collect(),
        );
        set.wanted.clear();
        if !are_same(&disks, set.target_voters()) {
            set.wanted = disks;
        }
        set.spares = spares;
        let mut silent = std::mem::take(&mut set.silent);
        silent.retain(|wwid| set.place(wwid).is_some());
        set.silent = silent;
        set.write(&mut edit);
        Ok(edit.into_effects())
    }

    /// Records the hosted disk of `node` as lost if `fingerprint` is a new key, because each key has
    /// its own disk. A new owner needs seconds to notice, and the cluster would look redundant.
    pub(super) fn mark_former_disk_lost(&self, edit: &mut Edit<'_>, node: &str, fingerprint: &str) {
        let views = self.views();
        let (Some(set), Some(node)) = (&views.cluster.disks, views.nodes.get(node)) else {
            return;
        };
        let Some(former) = node
            .fingerprint
            .as_deref()
            .filter(|&key| key != fingerprint)
        else {
            return;
        };
        let mut marked = set.clone();
        for disk in set.all() {
            if disk.host_fingerprint() == Some(former) && set.responds(&disk.wwid) {
                marked.silent.push(disk.wwid.clone());
            }
        }
        marked.write(edit);
    }

    /// Converts the single quorum disk into a set of one.
    fn convert_to_disk_set(&self, single: &DiskPlace, edit: &mut Edit<'_>) -> Validated<DiskSet> {
        let cluster = &self.views().cluster;
        check_disks_and_spares(std::slice::from_ref(single), &[])?;
        if cluster.mode.as_deref() == Some("scsi2") {
            let text = "SCSI-2 mode supports only one quorum disk, because challenging a disk's owner temporarily lets every node access that disk";
            return Err(refuse(code::REFUSED, text));
        }
        if cluster.next_disk.is_some() || cluster.disk.as_ref() != Some(&single.wwid) {
            let text = "the cluster is moving to another quorum disk: try again when the move has finished";
            return Err(refuse(code::REFUSED, text));
        }
        self.check_no_groups_on_quorum_disk()?;
        let [name, from, end] = DISK_KEYS;
        edit.set(key(&["cluster", "disk"]), DiskSet::NO_SINGLE_DISK);
        edit.set(key(&["cluster", name]), DiskSet::NO_SINGLE_DISK);
        edit.delete(key(&["cluster", from]));
        edit.delete(key(&["cluster", end]));
        // In earlier versions, the keys edited above showed that the quorum disk had been changed.
        // Store that fact explicitly.
        if cluster.disk_since != DiskSince::default() {
            for effect in cluster.disk_since.effects() {
                if let Effect::Set(key, value) = effect {
                    edit.set(key, value);
                }
            }
        }
        Ok(DiskSet::of(vec![single.clone()]))
    }

    /// Refuses a group that would keep its files on one of several quorum disks.
    pub(super) fn check_not_on_disk_set(name: &str, after: &Database) -> Validated<()> {
        let views = after.views();
        let group = views.groups.get(name);
        if views.cluster.disks.is_none() || group.is_none_or(|group| !group.is_on_quorum_disk()) {
            return Ok(());
        }
        let text = format!(
            "the cluster has a set of quorum disks, any of which may be lost or replaced: give {name} a disk of its own"
        );
        Err(refuse(code::REFUSED, text))
    }
}

fn are_same(these: &[DiskPlace], those: &[DiskPlace]) -> bool {
    let has = |disk: &DiskPlace| those.iter().any(|other| other.wwid == disk.wwid);
    these.len() == those.len() && these.iter().all(has)
}

fn check_disks_and_spares(disks: &[DiskPlace], spares: &[DiskPlace]) -> Validated<()> {
    if !DiskSet::SIZES.contains(&disks.len()) {
        let text = format!(
            "that would make {} quorum disks. A set must have 1, 3 or 5, because an even number \
             tolerates no more failures than one disk fewer",
            disks.len()
        );
        return Err(refuse(code::REFUSED, text));
    }
    if spares.len() > DiskSet::SPARES_MAX {
        let text = format!("a cluster can have at most {} spares", DiskSet::SPARES_MAX);
        return Err(refuse(code::REFUSED, text));
    }
    let all = || disks.iter().chain(spares);
    for (index, disk) in all().enumerate() {
        for (field, text) in [
            ("cluster/disk", &disk.wwid),
            ("cluster/disk_name", &disk.name),
        ] {
            let form = form_of(field).expect("the key is known").form;
            let fits = form.check(&text.as_str().into());
            fits.map_err(|why| refuse(code::USAGE, format!("the name of the disk {why}")))?;
        }
        let is_empty = disk.log_bytes.is_some_and(|(from, end)| from >= end);
        if is_empty || disk.wwid.is_empty() || disk.wwid == DiskSet::NO_SINGLE_DISK {
            let text = format!("{} has no world-wide name or no log", disk.name);
            return Err(refuse(code::USAGE, text));
        }
        if let Some(twin) = all().take(index).find(|other| other.wwid == disk.wwid) {
            let text = format!("{} and {} are the same disk", twin.name, disk.name);
            return Err(refuse(code::REFUSED, text));
        }
    }
    Ok(())
}
