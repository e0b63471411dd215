//! Refuses to create copies where that could overwrite data.

use crate::queries::preflight::planned_resources::ProspectSeen;
use quorum_api::admin::Problem;
use quorum_core::change::{Verb, code};
use quorum_core::views::Resource;
use quorum_resources::kinds::standby::Survey;
use std::collections::BTreeSet;

const CHECK_TIMED_OUT_MESSAGE: &str =
    "timed out waiting for every node to check the location of its copy";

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
