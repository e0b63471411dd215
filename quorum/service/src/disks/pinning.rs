//! Ties the disk name in this node's membership record to the WWID that the cluster has recorded.
//!
//! Version 0.1.4 accepted a copy of a single quorum disk, and an upgrade must not stop a cluster
//! that runs on one. So a node insists on the WWID only once it has seen it under that name.
//! Until then, and on a disk without a WWID, it insists on the cluster's log.

use super::Disks;
use super::driver::recognition::{DiskRecord, ProbeError};
use super::slots::OpenSlot;
use crate::base::Context;
use quorum_arbiter::process::threads;
use quorum_core::ids::Position;
use quorum_net::files;
use std::cell::RefCell;
use std::path::Path;

/// The file in the state directory that holds the pinned WWID, as text.
const FILE: &str = "disk-wwid";

/// Maximum size of a valid file.
const BYTES_MAX: u64 = 4096;

pub(super) struct PinnedWwid(RefCell<Vec<u8>>);

impl PinnedWwid {
    pub(super) fn read(state_dir: &Path) -> Self {
        let bytes = files::read(&state_dir.join(FILE), BYTES_MAX);
        Self(RefCell::new(bytes.ok().flatten().unwrap_or_default()))
    }

    fn is(&self, wwid: &str) -> bool {
        self.0.borrow().as_slice() == wwid.as_bytes()
    }
}

impl Disks {
    /// Notes that `name` has led to the disk `wwid` on this host.
    fn on_disk_seen(&self, cx: &Context, name: &str, wwid: &str) {
        let is_own = name == cx.seat.disk && recorded_wwid(cx) == Some(wwid);
        if !is_own || self.is_released || self.pinned.is(wwid) {
            return;
        }
        let (file, bytes) = (self.seat.state_dir.join(FILE), wwid.as_bytes().to_vec());
        self.pinned.0.borrow_mut().clone_from(&bytes);
        // If the write fails, the next run of the service pins the disk again.
        let _detached = threads::spawn("disk-wwid", move || files::replace(&file, 0o644, &bytes));
        for one in self.slots.values() {
            self.expect_pinned_disk(cx, one);
        }
    }

    /// Notes the lasting failure of a member's probe of its disk.
    pub(crate) fn on_probe_failed(&self, cx: &Context, why: &ProbeError) {
        if why.shows_a_copy {
            self.copies.set(&cx.seat.disk, true);
        }
    }

    /// Notes that a member's probe has found the quorum disk itself under `name`.
    pub(crate) fn on_probe_passed(&self, cx: &Context, name: &str, wwid: &str) {
        self.copies.set(name, false);
        self.on_disk_seen(cx, name, wwid);
    }

    /// Notes the disks that the arbiters have opened.
    pub(super) fn pin_open_disk(&self, cx: &Context) {
        for one in self.slots.values() {
            if one.ownership.is_some() {
                self.copies.set(&one.name, false);
            }
            if let Some(wwid) = one.contender.wwid() {
                self.on_disk_seen(cx, &one.name, &wwid);
            }
        }
    }

    /// Makes the slot of the membership record's disk reject any other disk.
    pub(super) fn expect_pinned_disk(&self, cx: &Context, slot: &OpenSlot) {
        if slot.name != cx.seat.disk {
            return;
        }
        if let Some(wwid) = recorded_wwid(cx).filter(|wwid| self.pinned.is(wwid)) {
            return slot.contender.expect_disk(wwid);
        }
        // A node that has run without the disk is ahead of its log.
        let position = if cx.seat.returns || cx.seat.without_disk {
            Position::START
        } else {
            cx.node.replica().position()
        };
        let name = recorded_name(cx).map(str::to_owned);
        slot.contender.recognise_by(DiskRecord {
            name,
            position,
            is_copy: self.copies.has(&slot.name),
        });
    }
}

/// Returns the cluster's name for the disk in this node's membership record, if it is known.
fn recorded_name(cx: &Context) -> Option<&str> {
    let cluster = &cx.node.views().cluster;
    // The record has a WWID only once this node has followed the cluster to another disk.
    let has_first_disk = cluster.came_to.is_none() && cluster.disks.is_none();
    let first = cluster.disk.as_deref().filter(|_| has_first_disk);
    cx.seat.wwid.as_deref().or(first)
}

/// Returns the WWID of the shared disk in this node's membership record, if it is known.
fn recorded_wwid(cx: &Context) -> Option<&str> {
    let wwid = recorded_name(cx)?;
    // A disk without a WWID is recorded under one host's name for it.
    let (form, _) = wwid.split_once('.')?;
    ["naa", "eui", "t10", "uuid", "iqn", "nvme"]
        .contains(&form)
        .then_some(wwid)
}
