//! The event for each step of an episode.

use crate::base::event_text::new_event;
use crate::base::journal::NewJournalEvent;
use quorum_core::alarms::{Cause, Notice, Step, Symptom};
use quorum_core::conditions::{Kind, Severity};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// Maximum number of conditions that one part of a text spells out.
const SPELLED_MAX: usize = 3;

/// Maximum number of subjects in `of`, and of conditions in each list of the details.
const LISTED_MAX: usize = 16;

pub(super) fn event(notice: &Notice, me: &str) -> NewJournalEvent {
    let Notice {
        cause,
        began,
        ended,
        remaining,
    } = notice;
    let mut of = BTreeSet::from_iter(began.iter().chain(ended).map(|one| one.subject.as_str()));
    of.remove("");
    let of: Vec<&str> = ["cluster"].into_iter().chain(of).take(LISTED_MAX).collect();
    let mut event = new_event(notice.step().event(), &of, text(notice, me));
    event.details.insert("cause".into(), cause.name().into());
    if let Some(worst) = began.iter().chain(remaining).map(severity).max() {
        event.details.insert("severity".into(), worst.name().into());
    }
    for (name, list) in [("began", began), ("ended", ended), ("remaining", remaining)] {
        let list = list.iter().take(LISTED_MAX);
        let list = list.map(|one| json!({ "kind": one.kind, "subject": one.subject }));
        event.details.insert(name.into(), list.collect::<Value>());
    }
    event
}

const fn severity(symptom: &Symptom) -> Severity {
    if symptom.is_down {
        Severity::Down
    } else {
        Severity::Degraded
    }
}

fn text(notice: &Notice, me: &str) -> String {
    if notice.cause == Cause::Blackout && notice.step() == Step::Began {
        let first = spell(&notice.began);
        return format!("the cluster is back after an outage: {first}. Run qctl history");
    }
    // The text of the beginning names machines and groups, which may still be missing.
    if notice.cause == Cause::Quorum && notice.step() == Step::Ended {
        return format!("Resolved: {me} has a quorum");
    }
    let is_down = notice.began.iter().any(|one| one.is_down);
    let has_worsened = notice.began.is_empty() && notice.ended.is_empty();
    let mut resolved = notice.ended.clone();
    resolved.retain(|one| !has_become_outage(notice, one));
    let lists = [
        (if is_down { "DOWN" } else { "Degraded" }, &notice.began),
        ("Resolved", &resolved),
        (
            if has_worsened { "DOWN" } else { "Still" },
            &notice.remaining,
        ),
    ];
    let mut parts: Vec<String> = lists
        .into_iter()
        .filter(|(_, list)| !list.is_empty())
        .map(|(word, list)| format!("{word}: {}", spell(list)))
        .collect();
    if notice.step() != Step::Ended {
        parts.push(format!("Run qctl status on {me}"));
    }
    parts.join(". ")
}

/// Returns whether a resource's fault has ended only because its whole group is down now.
fn has_become_outage(notice: &Notice, ended: &Symptom) -> bool {
    let is_among =
        |one: &Symptom, kinds: [Kind; 2]| kinds.iter().any(|kind| kind.name() == one.kind);
    let mut present = notice.began.iter().chain(&notice.remaining);
    is_among(ended, [Kind::CheckFailing, Kind::ResourceFailed])
        && present.any(|one| {
            one.subject == ended.subject && is_among(one, [Kind::GroupDown, Kind::InstanceDown])
        })
}

fn spell(symptoms: &[Symptom]) -> String {
    let spelled = symptoms.iter().take(SPELLED_MAX);
    let text = Vec::from_iter(spelled.map(|one| one.text.as_str())).join("; ");
    if symptoms.len() > SPELLED_MAX {
        text + "; and more"
    } else {
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_check_is_not_resolved_by_an_outage_of_its_group() {
        let symptom = |kind: Kind, group: &str| Symptom {
            kind: kind.name().to_owned(),
            subject: group.to_owned(),
            object: String::new(),
            machine: None,
            is_down: kind == Kind::GroupDown,
            is_planned: false,
            text: format!("{group} {}", kind.name()),
        };
        let notice = Notice {
            cause: Cause::Groups,
            began: vec![symptom(Kind::GroupDown, "web")],
            ended: vec![
                symptom(Kind::CheckFailing, "web"),
                symptom(Kind::CheckFailing, "db"),
            ],
            remaining: Vec::new(),
        };
        let expected = "DOWN: web group-down. Resolved: db check-failing. Run qctl status on a";
        assert_eq!(text(&notice, "a"), expected);
    }

    #[test]
    fn a_regained_quorum_does_not_claim_that_all_nodes_are_back() {
        let symptom = Symptom {
            kind: "no-owner".to_owned(),
            subject: String::new(),
            object: String::new(),
            machine: None,
            is_down: true,
            is_planned: false,
            text: "b is offline; c is offline".to_owned(),
        };
        let notice = Notice {
            cause: Cause::Quorum,
            began: Vec::new(),
            ended: vec![symptom],
            remaining: Vec::new(),
        };
        assert_eq!(text(&notice, "a"), "Resolved: a has a quorum");
    }
}
