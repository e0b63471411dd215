//! Ends this host's use of a quorum disk that it has lost, so that it may register again.
//!
//! The arbiter refuses to register while the host has a [`Writer`], so safety does not depend on
//! this module. It needs neither an owner nor a network: it terminates the groups on the disk,
//! fails what multipath has queued, and shuts their file systems down. A stranger is only reported.

use crate::base::conditions::reported::contention::Fault;
use crate::base::node_faults::{NodeFault, Reporter};
use crate::base::schedule::{Part, ResultSender, Results, Topics, Wait};
use crate::base::{Context, clock, event_text};
use crate::disks::{Disks, wwid_of};
use quorum_arbiter::process::threads;
use quorum_arbiter::setup::{DeviceStack, Writer};
use quorum_core::Instant;
use quorum_core::data_disks::Disk;
use quorum_resources::kinds::{GroupMount, Store, fail_queued_writes};
use std::time::Duration;

const ROUND_INTERVAL: Duration = Duration::from_secs(2);

enum Finding {
    /// The description of a source of writes, if there is one.
    Writer(Option<String>),
    /// A group that still has a file system on the disk.
    Group(String),
    /// The result of listing the mounts, and of turning the queueing off or on.
    Outcome(Result<(), String>),
    /// The round has ended.
    Done,
}

#[derive(Default)]
pub(crate) struct OldWrites {
    next_round: Instant,
    is_running: bool,
    findings: Results<Finding>,
    last_error: Option<String>,
}

impl Part for OldWrites {
    type Uses<'a> = &'a Disks;

    fn handle(&mut self, cx: &mut Context, disks: Self::Uses<'_>, wait: &mut Wait<'_>) {
        for finding in self.findings.take(wait) {
            self.on_finding(cx, disks, finding);
        }
        if self.is_running {
            return;
        }
        if !cx.seat.disk.starts_with("/dev/") {
            cx.node_faults.set(Reporter::OldWrites, None);
            return wait.on(Topics::DISKS);
        }
        if !wait.is_due(&mut self.next_round, ROUND_INTERVAL) {
            return;
        }
        let lost = disks.is_shut_out(cx).then(|| Disk {
            wwid: wwid_of(&cx.seat, &cx.node.views().cluster),
            name: cx.seat.disk.clone(),
            is_in_sysfs: true,
        });
        let (store, findings) = (Store::of_quorum_disk(&cx.seat.name), self.findings.sender());
        let started = threads::spawn("old-writes", move || run_round(lost, &store, &findings));
        self.is_running = started.is_ok();
    }
}

impl OldWrites {
    fn on_finding(&mut self, cx: &mut Context, disks: &Disks, finding: Finding) {
        match finding {
            Finding::Done => self.is_running = false,
            Finding::Writer(writer) => {
                let fault = writer.map(|writer| NodeFault::Contention(Fault::OldWrites { writer }));
                cx.node_faults.set(Reporter::OldWrites, fault);
            }
            Finding::Group(group) => {
                if disks.is_shut_out(cx) && cx.node.on_writes_lost(clock(), &group) {
                    let text = format!("terminating {group}, because this node has lost its disk");
                    cx.journal.log_event(event_text::new_event(
                        "quorum-disk",
                        &["disk", &group],
                        text,
                    ));
                }
            }
            Finding::Outcome(result) => {
                let before = std::mem::replace(&mut self.last_error, result.err());
                if let Some(why) = self
                    .last_error
                    .clone()
                    .filter(|_| before != self.last_error)
                {
                    cx.journal.log_event(event_text::trouble_event("disk", why));
                }
            }
        }
    }
}

/// Works on the disk if it is `lost`. Restores the queueing once nothing is left to fail, also
/// after a restart of the service. The findings go first, because the other steps may block.
fn run_round(lost: Option<Disk>, store: &Store, findings: &ResultSender<Finding>) {
    let report = |finding| findings.send(finding);
    let stack = DeviceStack::on(lost.iter().map(|disk| disk.name.as_str()));
    let writer = stack.find_writer();
    let mounts = match writer {
        Some(_) => GroupMount::all_on(&Vec::from_iter(stack.nodes())),
        None => Ok(Vec::new()),
    };
    for mount in mounts.iter().flatten() {
        report(Finding::Group(mount.group.clone()));
    }
    report(Finding::Writer(writer.as_ref().map(Writer::to_string)));
    let unqueued = lost.filter(|_| writer.is_some());
    let result = fail_queued_writes(store, unqueued.as_slice());
    let listed = mounts.as_ref().map(drop).map_err(ToString::to_string);
    report(Finding::Outcome(
        listed.and(result.map_err(|why| why.to_string())),
    ));
    mounts.iter().flatten().for_each(GroupMount::shut_down);
    report(Finding::Done);
}
