//! Turns an inspection of a group's copies into the report for the other nodes.

use super::{Replica, one_line};
use crate::groups::copies::report::Keys;
use crate::groups::copies::resource_copy::ResourceCopy;
use crate::groups::copies::worker_input::WorkerInput;
use quorum_core::copies::{Content, Data, Inspection, MissingMarkReason, MoveLosses, Phase, Role};
use quorum_resources::kinds::standby::{CopyObservation, gate};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// Interval between updates of the reported lags. Updates are rate-limited because each one goes to
/// all nodes.
const LAG_REPORT_INTERVAL: Duration = Duration::from_secs(1);

impl Replica {
    pub(super) fn report_roles(&mut self, input: &WorkerInput, copies: &[Inspection]) {
        let (own, report) = (input.own_assignment(), &mut self.link.report);
        let keys = |is_meant: fn(&Inspection) -> bool| {
            let meant = self
                .parts
                .iter()
                .zip(copies)
                .filter(|(_, copy)| is_meant(copy));
            let key = |(part, copy): (&ResourceCopy, &Inspection)| {
                Some((copy.resource.clone(), gate::key(&part.dir, own.as_ref()?)?))
            };
            Keys(meant.filter_map(key).collect())
        };
        report.keys = keys(Inspection::is_open);
        report.closed_keys = keys(|copy| copy.phase == Phase::Closed);
        report.leads = own.clone().filter(|_| !report.keys.0.is_empty());
        report.closed = own.filter(|_| !report.closed_keys.0.is_empty());
        let history = |copy: &Inspection| {
            let mut lineage = copy
                .lineage
                .clone()
                .filter(|_| copy.look.role == Role::Primary)?;
            // Omit the position, which changes constantly. Standbys need only the list of primary
            // starts.
            lineage.position = 0;
            Some((copy.resource.clone(), lineage.to_string()))
        };
        report.lineages = copies.iter().filter_map(history).collect();
        let looks = || copies.iter().map(|copy| &copy.look);
        let follows = input.assignment();
        let follows = follows.filter(|_| looks().all(|look| look.role == Role::Follows(follows)));
        report.follows = follows.map(|at| at.to_string());
        report.has_looked = true;
        report.has_data = looks().any(|look| look.data == Data::Whole);
        report.is_whole = looks().all(|look| look.data == Data::Whole);
        report.is_partial = looks().any(|look| matches!(look.data, Data::Empty | Data::Partial));
        report.doing = None;
    }

    pub(super) fn report_contents(
        &mut self,
        input: &WorkerInput,
        copies: &[Inspection],
        observations: &[CopyObservation],
    ) {
        let contents = self.link.report.contents.get_or_insert_default();
        let record = input.duty.record.as_ref();
        contents.leading.clear();
        if record.is_some_and(|record| record.accepted.is_some()) {
            contents.initial.clear();
        }
        for (copy, observation) in copies.iter().zip(observations) {
            let content = observation.content.clone().unwrap_or(Content::Opaque);
            if copy.is_open() {
                contents
                    .leading
                    .insert(copy.resource.clone(), content.into());
            } else if record.is_none()
                && (copy.phase == Phase::Steady || input.own_assignment().is_none())
            {
                contents
                    .initial
                    .insert(copy.resource.clone(), content.into());
            }
        }
    }

    pub(super) fn report_health(
        &mut self,
        input: &WorkerInput,
        copies: &[Inspection],
        observations: Vec<CopyObservation>,
    ) {
        self.link.record_fill_progress(
            observations
                .iter()
                .filter_map(|observation| observation.filled)
                .min(),
        );
        let (record, report) = (input.duty.record.as_ref(), &mut self.link.report);
        let lack = |copy: &Inspection| {
            let lineage = copy
                .lineage
                .as_ref()
                .filter(|_| copy.look.role != Role::Primary)?;
            lineage.lacks(record?.marks.get(&copy.resource)?)
        };
        let is_named = record.is_some_and(|record| record.is_current_on(&input.duty.me));
        let mut lacks = copies.iter().filter_map(lack);
        let lack = lacks.find(|lack| is_named || *lack == MissingMarkReason::OtherData);
        report.is_foreign = lack == Some(MissingMarkReason::OtherData);
        let flaw = observations
            .iter()
            .find_map(|observation| observation.flaw.as_deref());
        report.is_restored = copies.iter().any(Inspection::is_restored);
        let mut waiting = copies.iter().filter(|_| !report.is_foreign);
        report.at_stake = waiting.find_map(|copy| what_is_at_stake(input, copy));
        let choice = report.at_stake.as_ref();
        report.flaw = (choice.map(|stake| describe_choice(input, stake)))
            .or(flaw.map(one_line))
            .or(lack.map(describe_lack))
            .or_else(|| copies.iter().find_map(|copy| why_held(input, copy)));
        let lines = |of: fn(&CopyObservation) -> &Vec<String>| {
            observations
                .iter()
                .flat_map(of)
                .map(|text| one_line(text))
                .collect::<Vec<String>>()
        };
        report.faults = lines(|observation| &observation.cannot_serve);
        report.is_unchecked = observations.iter().any(|one| one.is_unchecked);
        report.cannot_serve = report.faults.first().cloned();
        report
            .faults
            .extend(lines(|observation| &observation.faults));
        report.refill_obstacle = observations
            .iter()
            .find_map(|one| one.refill_obstacle.clone());
        report.warnings = lines(|observation| &observation.warnings);
        report.lost = lines(|observation| &observation.lost);
        // A primary that is stopping or restarting cannot be inspected, but keeps what it had.
        let is_open = copies.iter().all(Inspection::is_open)
            && input.duty.assignment.iter().any(|one| !one.released);
        if is_open || input.site.primary().is_some() {
            report.move_losses = MoveLosses::default();
        }
        for losses in observations.iter().map(|one| one.move_losses.clone()) {
            let all = &mut report.move_losses;
            all.unlogged = losses.unlogged.or(all.unlogged.take());
            all.slots
                .extend(losses.slots.into_iter().filter(|_| is_open));
            all.has_slots |= losses.has_slots;
        }
        report.timeline = observations
            .iter()
            .find_map(|observation| observation.timeline);
        let mut lags = BTreeMap::new();
        for (node, (_, lag)) in observations
            .iter()
            .flat_map(|observation| &observation.replayed)
        {
            *lags.entry(node.clone()).or_default() += *lag;
        }
        let is_due = self
            .lags_at
            .is_none_or(|at| at.elapsed() > LAG_REPORT_INTERVAL);
        if is_due || !lags.keys().eq(report.lags.keys()) {
            (report.lags, self.lags_at) = (lags, Some(Instant::now()));
        }
        let facts = copies.iter().zip(observations);
        report.facts = facts
            .map(|(copy, observation)| (copy.resource.clone(), observation.facts))
            .collect();
    }
}

/// Returns the node with the open primary, if the copy does not follow it.
fn unfollowed_primary<'a>(input: &'a WorkerInput, copy: &Inspection) -> Option<&'a str> {
    let is_apart = copy.look.role == Role::Apart && input.keys.0.contains_key(&copy.resource);
    Some(&input.site.primary().filter(|_| is_apart)?.name)
}

fn why_held(input: &WorkerInput, copy: &Inspection) -> Option<String> {
    unfollowed_primary(input, copy).filter(|_| copy.circumstances.is_held)?;
    let group = &input.duty.group;
    Some(format!(
        "it is not started during a hold; run: qctl group unhold {group}"
    ))
}

/// Describes what the copy may have and the primary may lack, if it waits for a refill.
fn what_is_at_stake(input: &WorkerInput, copy: &Inspection) -> Option<String> {
    let primary = unfollowed_primary(input, copy)?;
    let doubt = copy.doubt(&input.duty)?;
    let both = copy.lineage.as_ref().zip(input.lineage(&copy.resource));
    let extra = both.and_then(|(own, theirs)| own.position.checked_sub(own.shared_with(&theirs)?));
    let amount = extra.filter(|bytes| *bytes > 0);
    let amount = amount.map(|bytes| format!(" ({} kB of log)", bytes.div_ceil(1000)));
    Some(format!(
        "may have writes that {primary} lacks{}, because {doubt}",
        amount.unwrap_or_default()
    ))
}

fn describe_lack(lack: MissingMarkReason) -> String {
    match lack == MissingMarkReason::OtherData {
        true => format!("the copy {lack}, and was left unchanged; empty it if it is not needed"),
        false => format!("the copy {lack}"),
    }
}

fn describe_choice(input: &WorkerInput, stake: &str) -> String {
    let (group, me) = (&input.duty.group, &input.duty.me);
    format!(
        "it {stake}, and was left unchanged. To discard it: qctl group refill {group} --on {me}. To \
         use it instead, stop {group} and run: qctl group start {group} --from {me}"
    )
}
