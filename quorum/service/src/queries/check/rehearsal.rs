//! Rehearses a takeover at once: each member on its paths, while the owner times a reservation
//! change. Lists what stays unproven.

use super::Finding;
use super::findings::Comparison;
use super::self_check::micros;
use super::warnings::warning;
use crate::base::Context;
use crate::base::conditions::reported::takeover::Fault;
use crate::base::conditions::reported::{Describe, NodeFault, slow_disk};
use crate::disks::driver::ChangeTimer;
use crate::disks::hosting::votes::rehearsed_disks;
use crate::disks::standby::StandbySession;
use crate::disks::{Disks, Finder, name_in_set};
use quorum_arbiter::disk::disk_fit::{Fit, describe_change};
use quorum_arbiter::host::now;
use quorum_arbiter::process::threads;
use quorum_core::Instant;
use quorum_core::arbitration::Mode;
use quorum_core::arbitration::rehearsal::{
    CHANGE_GAP, FAILURES_TO_CONFIRM, Outcome, Reason, Rehearsal, Step,
};
use quorum_core::disks::Doubt;
use quorum_core::membership::Role;
use quorum_core::times::{Profile, Times};
use quorum_core::views::DiskPlace;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::mpsc::{Sender, channel};
use std::time::Duration;

/// Timeout for all rehearsals, within the time that a node has for its reply.
const TIMEOUT: Duration = Duration::from_secs(4);

/// Interval at which the owner's measurement is read.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Pause before a failed pass is repeated, so that one stall does not fail them all.
const REPEAT_PAUSE: Duration = Duration::from_millis(400);

/// One node's result for one disk.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Rehearsed {
    /// The disk's short name, unless it is the cluster's only one.
    name: Option<String>,
    pub(super) fault: Option<Fault>,
    /// Whether the node has rehearsed as a member, without a failure.
    has_passed: bool,
    /// The time of the owner's last reservation change, in microseconds.
    change_us: Option<u64>,
    /// Whether a later change has timed out or been refused, but too few to count.
    has_timed_out: bool,
    /// The steps without a result, each with the reason.
    unproven: BTreeSet<(String, String)>,
}

/// One disk's rehearsal, whose last result before the deadline counts.
struct Job {
    wwid: String,
    name: Option<String>,
    times: Times,
    until: Instant,
    results: Sender<Rehearsed>,
}

/// Starts the rehearsals of this node on threads. The returned function waits for the results.
pub(super) fn start(cx: &Context, disks: &Disks) -> impl FnOnce() -> Vec<Rehearsed> + use<> {
    let (until, mut running) = (now() + TIMEOUT, Vec::new());
    let mut spawn = |wwid: &str, work: Box<dyn FnOnce(&Job) + Send>| {
        let (results, inbox) = channel();
        let job = Job {
            wwid: wwid.to_owned(),
            name: name_in_set(cx, wwid).map(str::to_owned),
            times: cx.times.arbitration,
            until,
            results,
        };
        running.push((
            job.unproven("the takeover", "it did not finish in time"),
            inbox,
        ));
        drop(threads::spawn("rehearsal", move || work(&job)));
    };
    if disks.seat.mode == Mode::Persistent {
        let timers = disks.holds_any().then(|| disks.change_timers(cx));
        for (wwid, timer) in timers.unwrap_or_default() {
            spawn(&wwid, Box::new(move |job| job.time_change(&timer)));
        }
        if matches!(cx.node.role(now()), Role::Member { .. })
            && cx.node.views().uses_disk(&cx.seat.own_name)
            && !disks.holds_any()
        {
            for place in rehearsed_disks(cx) {
                let (wwid, finder) = (place.wwid.clone(), disks.finder(cx));
                spawn(&wwid, Box::new(move |job| job.rehearse(&finder, &place)));
            }
        }
    }
    move || {
        let results = running.into_iter().map(|(unfinished, inbox)| {
            let next = || inbox.recv_timeout(until.saturating_since(now())).ok();
            std::iter::from_fn(next).last().unwrap_or(unfinished)
        });
        results.collect()
    }
}

impl Job {
    fn result(&self, doubt: Option<Doubt>) -> Rehearsed {
        let (wwid, name) = (&self.wwid, self.name.as_deref());
        Rehearsed {
            name: self.name.clone(),
            fault: doubt.map(|doubt| Fault::new(wwid, name, &self.times, &doubt)),
            ..Rehearsed::default()
        }
    }

    fn unproven(&self, step: &str, why: &str) -> Rehearsed {
        Rehearsed {
            unproven: [(step.to_owned(), why.to_owned())].into(),
            ..self.result(None)
        }
    }

    /// Repeats a pass that fails, as far as the time allows.
    fn rehearse(&self, finder: &Finder, place: &DiskPlace) {
        let mut session = StandbySession::default();
        for tries in 1..=FAILURES_TO_CONFIRM {
            let (began, mut rehearsal) = (now(), Rehearsal::new(Mode::Persistent));
            let pass = session
                .check(finder, place)
                .map_err(|why| why.text)
                .and_then(|name| session.rehearse((finder, place), &name, rehearsal.stand_ins()));
            let pass = match pass {
                Ok(pass) => pass,
                // Another finding reports a disk that does not open.
                Err(why) => return drop(self.results.send(self.unproven("the takeover", &why))),
            };
            let took = now().saturating_since(began);
            (0..FAILURES_TO_CONFIRM).for_each(|_| rehearsal.record(now(), pass.clone()));
            let mut result = self.result(Doubt::of_member(&rehearsal, now()));
            result.has_passed = result.fault.is_none();
            result.unproven.extend(pass.into_iter().filter_map(|one| {
                let Outcome::Unproven(why) = one.outcome else {
                    return None;
                };
                Some((one.step.to_string(), why.to_string()))
            }));
            let is_last = result.has_passed
                || tries == FAILURES_TO_CONFIRM
                || now() + REPEAT_PAUSE + took > self.until;
            if self.results.send(result).is_err() || is_last {
                return;
            }
            std::thread::sleep(REPEAT_PAUSE);
        }
    }

    /// Waits for a measurement that is as recent as the rate of changes allows.
    fn time_change(&self, timer: &ChangeTimer) {
        let asked = now();
        let is_recent = |at: Option<Instant>| at.is_some_and(|at| asked < at + CHANGE_GAP);
        if !timer
            .evidence()
            .is_some_and(|one| is_recent(one.measured_at()))
        {
            timer.request();
        }
        while let Some(changes) = timer.evidence().filter(|_| now() < self.until) {
            let mut result = self.result(Doubt::of_owner(&changes, now()));
            result.has_timed_out = changes.is_confirming();
            let mut is_last = is_recent(changes.measured_at()) && !changes.is_confirming();
            match changes.outcome(now()) {
                Outcome::Proven { took } => result.change_us = Some(micros(took)),
                Outcome::Failed(_) => is_last |= changes.has_cost_round(),
                Outcome::Unproven(why) => {
                    is_last |= why != Reason::NoEvidence;
                    result
                        .unproven
                        .insert((Step::Change.to_string(), why.to_string()));
                }
            }
            if self.results.send(result).is_err() || is_last {
                return;
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}

impl Comparison<'_> {
    /// Returns a finding for each failure, one for what has passed, and one for what is unproven.
    pub(super) fn rehearsal_findings(&self) -> Vec<Finding> {
        let mut findings = Vec::from_iter(
            self.rehearsals()
                .filter_map(|(node, one)| one.objection(node, &self.times.arbitration)),
        );
        let passed = self.replies.iter().filter(|(_, reply)| {
            let results = &reply.self_check.rehearsals;
            !results.is_empty() && results.iter().all(|one| one.has_passed)
        });
        let passed = Vec::from_iter(passed.map(|(node, _)| node.as_str())).join(", ");
        let change = self.rehearsals().filter_map(|(_, one)| one.change_us).max();
        let parts = [
            (!passed.is_empty()).then(|| format!("a takeover was rehearsed on {passed}")),
            change.map(|us| format!("a reservation change takes {} ms", us.div_ceil(1000))),
        ];
        let text = Vec::from_iter(parts.into_iter().flatten()).join("; ");
        findings.extend((findings.is_empty() && !passed.is_empty()).then(|| remark(text)));
        findings.extend(
            (self.views.nodes.len() > 1)
                .then(|| self.unproven_steps())
                .into_iter()
                .flatten(),
        );
        findings
    }

    /// Returns whether a rehearsal has failed, or has found reservation changes slow.
    pub(super) fn has_rehearsal_objection(&self) -> bool {
        let times = &self.times.arbitration;
        self.rehearsals()
            .any(|(node, one)| one.objection(node, times).is_some())
    }

    /// Returns whether a measured reservation change is too slow for the profile `fast`.
    pub(super) fn has_change_too_slow_for_fast(&self) -> bool {
        let fast = Profile::Fast.times(self.times.mode);
        self.rehearsals()
            .filter_map(|(_, one)| one.change_us)
            .any(|us| Fit::of(&fast, Duration::from_micros(us)) == Fit::TooSlow)
    }

    /// Returns the cure if the rehearsal of `node` has failed for the cause with this name.
    pub(super) fn rehearsed_cure(&self, node: &str, cause: &str) -> Option<String> {
        let results = self.replies.get(node)?.self_check.rehearsals.iter();
        let mut faults = results.filter_map(|one| one.fault.as_ref());
        let fault = faults.find(|fault| fault.has_cause(cause))?;
        Some(fault.next_step(node))
    }

    /// Returns whether the self-check of `node` has found this fault too, or has a newer
    /// measurement of the same reservation change.
    pub(super) fn has_rehearsed(&self, node: &str, fault: &NodeFault) -> bool {
        let NodeFault::Takeover(fault) = fault else {
            return false;
        };
        let mut own = self.rehearsals().filter(|(name, _)| *name == node);
        own.any(|(_, one)| {
            one.fault.as_ref().is_some_and(|found| found.is_same(fault))
                || (one.change_us.is_some() && fault.is_change_on(one.name.as_deref()))
        })
    }

    fn rehearsals(&self) -> impl Iterator<Item = (&str, &Rehearsed)> {
        self.replies.iter().flat_map(|(node, reply)| {
            let results = reply.self_check.rehearsals.iter();
            results.map(move |one| (node.as_str(), one))
        })
    }

    /// Returns one finding for the steps that no node rehearses, and one for each further reason.
    fn unproven_steps(&self) -> Vec<Finding> {
        let mut by_reason: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for (step, why) in Rehearsal::unrehearsed(self.times.mode) {
            by_reason
                .entry(why.to_string())
                .or_default()
                .push(step.to_string());
        }
        let never = by_reason
            .iter()
            .map(|(why, steps)| format!("{} ({why})", steps.join(", ")));
        let mut texts = vec![format!("unproven: {}", Vec::from_iter(never).join("; "))];
        let mut nodes: BTreeMap<_, Vec<&str>> = BTreeMap::new();
        for (node, one) in self.rehearsals() {
            for (step, why) in &one.unproven {
                nodes.entry((&one.name, step, why)).or_default().push(node);
            }
        }
        texts.extend(nodes.into_iter().map(|((disk, step, why), nodes)| {
            let disk = disk.as_ref().map(|name| format!(" for {name}"));
            let (nodes, disk) = (nodes.join(", "), disk.unwrap_or_default());
            format!("unproven on {nodes}{disk}: {step} ({why})")
        }));
        if self.has_owner && self.times.mode == Mode::Persistent {
            let silent = self.replies.iter().filter(|(node, reply)| {
                reply.self_check.rehearsals.is_empty() && self.views.uses_disk(node)
            });
            let why = "the node has sent no result";
            texts.extend(
                silent.map(|(node, _)| format!("unproven on {node}: the takeover ({why})")),
            );
        }
        texts.into_iter().map(remark).collect()
    }
}

impl Rehearsed {
    /// Returns the failure, or a warning about changes that are close to one.
    fn objection(&self, node: &str, times: &Times) -> Option<Finding> {
        if let Some(fault) = &self.fault {
            return Some(Finding {
                good: false,
                next: Some(fault.next_step(node)),
                ..remark(fault.describe(node))
            });
        }
        let name = self.name.as_ref().map(|name| format!(" {name}"));
        let disk = format!("on {node}, the quorum disk{}", name.unwrap_or_default());
        if self.has_timed_out {
            let text = format!("{disk} has refused the last reservation change, or was too slow");
            let next = "qctl status   (shows within a minute whether that lasts)";
            return Some(warning("disk", text, next.to_owned()));
        }
        let took = Duration::from_micros(self.change_us?);
        (Fit::of(times, took) == Fit::TooSlow).then(|| {
            let text = format!("{disk} {}", describe_change(times, took));
            warning("disk", text, slow_disk::advice(times, took))
        })
    }
}

fn remark(text: String) -> Finding {
    Finding {
        about: "disk".to_owned(),
        good: true,
        text,
        next: None,
    }
}
