//! Running without the quorum disk, on an operator's confirmation.
//!
//! If the disk does not respond and no other node is reachable, one machine may run all groups. An
//! emulated disk in its state directory substitutes for the quorum disk, and receives the machine's
//! replica of the database. This mode ends automatically when the real disk responds.
//!
//! Invariant: in this mode, the proof of disk ownership dates from the last probe that the quorum
//! disk did not answer. If the disk returns and another node takes it, that node counts leases from
//! then on. Groups therefore stop on this node before they start on the other node. This node
//! cannot know whether another machine can still reach the disk. The operator's confirmation covers
//! that case.

use crate::base::client::Ask;
use crate::base::schedule::{Topics, Wait};
use crate::base::{Context, Event, EventSender, clock, event_text};
use crate::disks::{Disks, driver as disk};
use quorum_api::admin::Problem;
use quorum_api::exit::Exit;
use quorum_arbiter::host::now;
use quorum_arbiter::process::threads;
use quorum_core::Instant;
use quorum_core::arbitration::Mode;
use quorum_core::change::code;
use quorum_core::membership::Role;
use quorum_core::verdict::{Condition, DiskDetails};
use quorum_core::{Step, advice};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

/// Exit code for a temporary failure.
const EXIT_TRY_AGAIN: u8 = Exit::NotReady.code();

/// Timeout of each command that creates the substitute disk. The local disk may be busy.
const CREATE_TIMEOUT: Duration = Duration::from_secs(10);

/// The file name of the substitute disk.
const SUBSTITUTE_DISK_FILE: &str = "instead-of-the-disk";

/// The state of probing an unresponsive quorum disk.
#[derive(Debug, Default)]
pub(super) struct DiskOutage {
    /// Keeps the probe thread running until dropped.
    probe_guard: Option<Arc<()>>,
    /// The request that waits for the result of the first probe.
    pending: Option<Ask>,
    /// The real quorum disk.
    seat: Option<disk::Seat>,
}

impl DiskOutage {
    pub(super) fn condition(&self) -> Option<Condition> {
        let seat = self.seat.as_ref().filter(|_| self.pending.is_none())?;
        let disk = seat.disk.clone();
        Some(DiskDetails::RunsWithout { disk }.about(&seat.disk))
    }
}

/// The body of the request.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Wish {
    yes: bool,
}

/// The name of the emulated disk.
pub(super) fn substitute_disk(state: &Path) -> String {
    format!("emu:{}?nexus=qctl", substitute_disk_path(state).display())
}

fn substitute_disk_path(state: &Path) -> PathBuf {
    state.join(SUBSTITUTE_DISK_FILE)
}

/// Probes the disk until it responds.
fn probe_until_responsive(seat: &disk::Seat, wanted: &Weak<()>, inbox: &EventSender) {
    let (every, timeout) = (seat.times.defend_interval, seat.times.self_stop / 3);
    while wanted.strong_count() > 0 {
        let asked = now();
        let answers = disk::check_disk_responds(seat, timeout).is_ok();
        let took = now().saturating_since(asked);
        // If this host stalled during the probe, the missing response proves nothing.
        let is_conclusive = took <= timeout * 2;
        if (answers || is_conclusive)
            && inbox
                .send(Event::QuorumDiskProbed { asked, answers })
                .is_err()
        {
            return;
        }
        if answers {
            return;
        }
        std::thread::sleep(every.saturating_sub(took).max(Duration::from_millis(20)));
    }
}

impl Disks {
    /// Handles a request to run without the quorum disk.
    pub(crate) fn run_without_disk(&mut self, cx: &Context, ask: Ask) {
        if cx.seat.without_disk {
            return ask.reply.answer(BTreeMap::from([("changed", false)]));
        }
        let request: Option<Wish> = match ask.body() {
            Ok(request) => request,
            Err(problem) => return ask.reply.fail(problem),
        };
        if let Some(problem) = self.without_disk_refusal(cx, request.unwrap_or_default().yes) {
            return ask.reply.fail(problem);
        }
        self.outage.pending = Some(ask);
        self.start_quorum_disk_probe(cx);
    }

    fn without_disk_refusal(&self, cx: &Context, yes: bool) -> Option<Problem> {
        let at = now();
        let refuse = |what: String, next: &str| Some(Problem::new(code::REFUSED, what, next));
        if let Some(problem) = cx.recovery_refusal() {
            return Some(problem);
        }
        if cx.seat.mode() == Some(Mode::Spc2) {
            let what = "with SCSI-2, a disk reserved by another machine cannot be distinguished from \
                an unresponsive disk";
            return refuse(
                what.to_owned(),
                "qctl cluster recover --disk, with a different disk",
            );
        }
        if self.custody.single().is_none() {
            let what = "the cluster has a set of quorum disks, and no machine can run without a majority of them";
            return refuse(what.to_owned(), "qctl cluster recover --help");
        }
        if let Role::Owner { .. } | Role::Member { .. } = cx.node.role(at) {
            return refuse(
                "the quorum disk already has an owner".to_owned(),
                "qctl status",
            );
        }
        if !cx.node.uses_disk() {
            return refuse(
                "this machine has disk=no, so it cannot tell whether the quorum disk has failed"
                    .to_owned(),
                "run this on a node with the disk, or: qctl cluster recover --disk DISK",
            );
        }
        let reachable = cx.node.others().find(|other| other.heard);
        if let Some(other) = reachable {
            let name = cx.name_of(other.node);
            let what = format!("{name} is reachable, so the services would run there too");
            return refuse(
                what,
                "stop the service on that node (systemctl stop qctl), then repeat the command",
            );
        }
        if !yes {
            let what = "nothing would prevent another machine from running the same services and \
                writing to the same disks";
            let next = "make sure that all other machines in the cluster are off and will stay off, then add --yes";
            return refuse(what.to_owned(), next).map(Problem::needing_consent);
        }
        let times = &cx.times;
        // After this time, heartbeats from any live node would have arrived.
        let listened = at.saturating_since(cx.started)
            >= times.discovery + times.member_loss_timeout() * 2
            && cx.node.has_checked_unreachable_peers();
        (!listened || self.outage.pending.is_some()).then(|| {
            let what = "this machine is still checking which nodes are reachable";
            Problem::new(EXIT_TRY_AGAIN, what, "try again")
        })
    }

    /// Keeps probing the quorum disk while this machine runs without it.
    pub(super) fn ensure_quorum_disk_probe(&mut self, cx: &Context, wait: &mut Wait<'_>) {
        if cx.seat.without_disk && self.outage.probe_guard.is_none() {
            self.start_quorum_disk_probe(cx);
            // The host may have denied the thread.
            wait.until([now() + cx.times.heartbeat]);
        }
    }

    fn start_quorum_disk_probe(&mut self, cx: &Context) {
        let probe_guard = Arc::new(());
        let seat = self.own_disk(cx);
        let (wanted, inbox) = (Arc::downgrade(&probe_guard), cx.inbox_tx.clone());
        self.outage.probe_guard = Some(probe_guard);
        self.outage.seat = Some(seat.clone());
        let probe = move || probe_until_responsive(&seat, &wanted, &inbox);
        if let Err(why) = threads::spawn("disk-probe", probe) {
            self.outage.probe_guard = None;
            if let Some(ask) = self.outage.pending.take() {
                ask.reply
                    .fail(Problem::new(EXIT_TRY_AGAIN, why.to_string(), "try again"));
            }
        }
    }

    /// Handles the result of a probe of the quorum disk.
    pub(crate) fn on_quorum_disk_probe(&mut self, cx: &mut Context, asked: Instant, answers: bool) {
        cx.changed |= Topics::DISKS;
        if answers {
            return self.on_quorum_disk_return(cx);
        }
        self.custody.on_disk_unreachable(asked);
        if let Some(ask) = self.outage.pending.take() {
            match self.switch_to_substitute_disk(cx) {
                Ok(()) => ask.reply.answer(BTreeMap::from([("changed", true)])),
                Err(why) => {
                    self.outage = DiskOutage::default();
                    let next = "free up space there, then repeat the command";
                    ask.reply.fail(Problem::new(code::REFUSED, why, next));
                }
            }
        }
    }

    fn switch_to_substitute_disk(&mut self, cx: &mut Context) -> Result<(), String> {
        let path = substitute_disk_path(&cx.places.state);
        match std::fs::remove_file(&path) {
            Err(why) if why.kind() != std::io::ErrorKind::NotFound => {
                return Err(format!("{}: {why}", path.display()));
            }
            Ok(()) | Err(_) => {}
        }
        let seat = self.seat_at(&substitute_disk(&cx.places.state), None);
        disk::create_log(&seat, self.founding, CREATE_TIMEOUT)?;
        let slot = self.custody.continue_without_disk(&mut cx.node, clock());
        let slot = slot.ok_or("the cluster now uses a set of quorum disks")?;
        self.open_slot(cx, slot, seat, None)?;
        cx.seat.without_disk = true;
        self.write_seat(cx);
        let condition = self.outage.condition();
        let text = condition.map(|one| one.text()).unwrap_or_default();
        cx.journal.log_event(event_text::quorum_disk_event(text));
        Ok(())
    }

    /// Returns to normal operation. This machine contends for the quorum disk like any other node,
    /// and carries over the changes made while the disk was unavailable.
    fn on_quorum_disk_return(&mut self, cx: &mut Context) {
        let outage = std::mem::take(&mut self.outage);
        if let Some(ask) = outage.pending {
            let next = advice!("{}   (shows why the disk has no owner)", Step::events());
            let what =
                "the quorum disk is responding, so this machine will acquire it automatically";
            return ask.reply.fail(Problem::new(code::REFUSED, what, next));
        }
        if !cx.seat.without_disk {
            return;
        }
        (cx.seat.without_disk, cx.seat.returns) = (false, true);
        self.write_seat(cx);
        let text = "the quorum disk is responding again; this machine has stopped running without \
            it and is contending for it";
        cx.journal
            .log_event(event_text::quorum_disk_event(text.to_owned()));
        self.custody.on_disk_return(&mut cx.node, clock());
    }
}
