//! Checks changes to replicated groups for problems that are known to the nodes but not to the
//! owner.

use crate::groups::copies::Replication;
use crate::queries::preflight::planned_resources::{Prospect, ProspectSeen};
use crate::runtime::Context;
use quorum_api::admin::Problem;
use quorum_core::Instant;
use quorum_core::change::{Verb, code};
use quorum_core::level::Level;
use quorum_core::views::Resource;
use quorum_resources::kinds::standby::Survey;
use std::collections::BTreeSet;
use std::time::Duration;

/// A node reports a change of its copy within this time.
const REPORT_DELAY_MAX: Duration = Duration::from_secs(3);
const CHECK_TIMED_OUT_MESSAGE: &str =
    "timed out waiting for every node to check the location of its copy";

impl Replication {
    /// Refuses new copies while a member lacks support for replication, or a node that would keep a
    /// copy is offline.
    pub(crate) fn may_replicate(
        &self,
        cx: &Context,
        prospects: &[Prospect],
        only: &[String],
    ) -> Result<(), Problem> {
        if !prospects.iter().any(Prospect::makes_copies) {
            return Ok(());
        }
        let members = cx.members();
        // From level 2 on, a member without a report has only just joined.
        let may_be_old = !cx.node.views().cluster.has_level(Level::TWO);
        if may_be_old
            && let Some(old) = members.iter().find(|node| !self.reports.contains_key(node))
        {
            let name = cx.name_of(*old);
            let what = format!("{name} has not confirmed that its qctl can replicate data");
            let next = format!(
                "upgrade qctl on {name}; if that node has only just started, repeat the command instead"
            );
            return Err(Problem::new(code::REFUSED, what, next));
        }
        let mut nodes = cx.node.views().nodes.values().filter(|node| {
            let is_allowed = only.is_empty() || only.contains(&node.name);
            is_allowed && !node.evicted && node.number != cx.me
        });
        match nodes.find(|node| !members.contains(&node.number)) {
            Some(node) => {
                let name = &node.name;
                let what =
                    format!("{name} is offline, so the location of its copy cannot be checked");
                let next = format!("start {name}, or select other nodes with --only");
                Err(Problem::new(code::REFUSED, what, next))
            }
            None => Ok(()),
        }
    }

    /// Returns whether the change is blocked only by a possibly outdated report about a copy. This
    /// happens when a script requests a restore right after putting the backup in place.
    pub(crate) fn needs_newer_report(&self, cx: &Context, verb: &Verb, since: Instant) -> bool {
        self.may_use_copy(cx, verb).is_err()
            && quorum_arbiter::host::now() < since + REPORT_DELAY_MAX
    }

    /// Rejects a change that would start from a copy that its node reports as incomplete, or that
    /// would overwrite unrelated data.
    pub(crate) fn may_use_copy(&self, cx: &Context, verb: &Verb) -> Result<(), Problem> {
        let report = |group: &str, node: &str| {
            let number = cx.node.views().nodes.get(node)?.number;
            self.report(number, group)
        };
        if let Verb::StartGroupFrom { group, node, .. } | Verb::RestoreGroup { group, node, .. } =
            verb
            && report(group, node).is_some_and(|report| report.is_partial)
        {
            let what = format!("the copy of {group} on {node} is empty or incomplete");
            let next = "restore a full backup there, or bring back a node with a complete copy: qctl status";
            return Err(Problem::new(code::REFUSED, what, next));
        }
        if let Verb::RefillCopy { group, node, .. } = verb
            && report(group, node).is_some_and(|report| report.is_foreign)
        {
            let what = format!(
                "the data on {node} is unrelated to the data of {group}, and will not be overwritten"
            );
            let next = format!("if that data is no longer needed, empty its directory on {node}");
            return Err(Problem::new(code::REFUSED, what, next));
        }
        if let Verb::RefillCopy { group, node, .. } = verb
            && let Some(why) = report(group, node).and_then(|one| one.refill_obstacle.as_ref())
        {
            let what = format!("the copy of {group} on {node} was left unchanged: {why}");
            return Err(Problem::new(
                code::REFUSED,
                what,
                "fix that, and repeat the command",
            ));
        }
        Ok(())
    }
}

/// Refuses a configuration file that would overwrite a copy because of a mirror's `from`. An export
/// keeps that parameter, although the other node may have had the newer data since.
pub(crate) fn stored_consent_refusal(reported: &[(String, Vec<ProspectSeen>)]) -> Option<Problem> {
    reported.iter().find_map(|(node, all)| {
        let mut surveys = all.iter().filter_map(ProspectSeen::survey);
        let (name, _) = surveys.find(|(_, survey)| survey.is_overwritten)?;
        let what = format!(
            "{name}: the parameter from would overwrite the volume on {node}, which may have the \
             newer data. Nothing was written"
        );
        let next = "create this group with qctl group create --mirror … --from NODE --yes, give \
            the file the same from, and apply it again";
        Some(Problem::new(code::REFUSED, what, next))
    })
}

/// Returns the error to use if a change creates copies and some node has not checked their
/// locations.
pub(crate) fn missing_reply_refusal(verb: &Verb) -> Option<Problem> {
    let resources = if let Verb::CreateGroup { resources, .. } = verb {
        resources.as_slice()
    } else if let Verb::AddResource { resource, .. } = verb {
        std::slice::from_ref(resource)
    } else {
        return None;
    };
    let new = resources
        .iter()
        .find(|one| Resource::replicates(&one.kind, None))?;
    let what = format!(
        "{}: {CHECK_TIMED_OUT_MESSAGE}. Nothing was written",
        new.name
    );
    Some(Problem::new(code::REFUSED, what, "repeat the command"))
}

/// Returns why new copies cannot be created, based on what the nodes found at their locations.
pub(crate) fn location_refusal(
    reported: &[(String, Vec<ProspectSeen>)],
    all_have_answered: bool,
) -> Option<Problem> {
    let all = reported.iter().flat_map(|(node, all)| {
        let surveys = all.iter().filter_map(ProspectSeen::survey);
        surveys.map(move |(name, survey)| (name, node.as_str(), survey))
    });
    let names: BTreeSet<&str> = all.clone().map(|(name, ..)| name).collect();
    names.into_iter().find_map(|name| {
        let found = all.clone().filter(|(one, ..)| *one == name);
        let found: Vec<(&str, &Survey)> = found.map(|(_, node, survey)| (node, survey)).collect();
        let unanswered = || {
            (!all_have_answered).then(|| (CHECK_TIMED_OUT_MESSAGE.to_owned(), "repeat the command"))
        };
        let (why, next) = find_location_obstacle(&found, all_have_answered).or_else(unanswered)?;
        let what = format!("{name}: {why}. Nothing was written");
        Some(Problem::new(code::REFUSED, what, next))
    })
}

fn find_location_obstacle(
    found: &[(&str, &Survey)],
    all_replied: bool,
) -> Option<(String, &'static str)> {
    let each = |of: &dyn Fn(&Survey) -> Option<String>| {
        let found = found
            .iter()
            .filter_map(|(node, survey)| Some((*node, of(survey)?)));
        let (nodes, values): (Vec<&str>, Vec<String>) = found.unzip();
        let lines = nodes
            .iter()
            .zip(&values)
            .map(|(node, value)| format!("{node}: {value}"));
        let text = lines.collect::<Vec<_>>().join("; ");
        (BTreeSet::from_iter(values).len(), text)
    };
    if let (1.., text) = each(&|survey| survey.refusal.clone()) {
        return Some((text, "fix that, and repeat the command"));
    }
    if all_replied
        && found
            .iter()
            .all(|(_, survey)| survey.is_source == Some(false))
    {
        let why = "--from must name one of the mirror's nodes".to_owned();
        return Some((why, "specify the node whose data you want to keep"));
    }
    if let (2.., text) = each(&|survey| survey.bytes.map(|bytes| format!("{bytes} bytes"))) {
        let why = format!("the volumes have different sizes ({text})");
        return Some((
            why,
            "resize the volumes to the same size, and repeat the command",
        ));
    }
    if let (2.., text) = each(&|survey| survey.holds.clone()) {
        let why = format!("the nodes have different data ({text})");
        return Some((
            why,
            "empty the directory on every node except the one whose data you want to keep",
        ));
    }
    None
}
