//! Standby support for a third-party resource type. Runs the program's actions `current`, `create`,
//! `follow`, `demote`, `await` and `lost`.

use super::{Program, status};
use crate::kinds::standby::{
    CopyObservation, Peer, Progress, Promotion, Site, Source, Stand, Standby, awaited,
    shared_directory,
};
use crate::kinds::{Outcome, Place, Trouble};
use quorum_core::copies::{self, Data, Link};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The reply to `current`.
#[derive(Deserialize)]
pub(super) struct Described {
    data: Content,
    role: Stand,
    /// Whether the copy has any write.
    #[serde(default)]
    used: Option<bool>,
    #[serde(default)]
    percent: Option<f32>,
    #[serde(default)]
    others: BTreeMap<String, Other>,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Content {
    Empty,
    Partial,
    Whole,
    Failed,
}

/// Another copy, as its primary sees it.
#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Other {
    Absent,
    Behind,
    Near,
    Current,
}

pub(super) fn new_standby(place: Place) -> Result<Box<dyn Standby>, Trouble> {
    Ok(Box::new(Program::new(place)?))
}

impl Program {
    /// Runs an action with additional input fields.
    fn run_action_with_input(
        &mut self,
        action: &str,
        site: &Site,
        more: Value,
        report: &mut dyn FnMut(&str),
    ) -> Outcome {
        self.set_extra_input(site, more);
        self.run_action(action, false, report)
    }

    fn set_extra_input(&mut self, site: &Site, more: Value) {
        self.more = more.as_object().cloned().unwrap_or_default();
        let peers: Vec<Value> = site.peers.iter().map(peer_json).collect();
        self.more.insert("peers".into(), peers.into());
    }
}

fn peer_json(peer: &Peer) -> Value {
    json!({ "node": peer.name, "addresses": peer.addresses })
}

impl Standby for Program {
    fn inspect(&mut self, site: &Site) -> Result<CopyObservation, Trouble> {
        self.set_extra_input(site, Value::Null);
        self.description()?;
        let answer = self.call("current", false, &mut |_progress| {})?;
        let missing = || {
            Trouble(format!(
                "{} current: \"copy\" is missing from the output",
                self.command[0]
            ))
        };
        let copy = self
            .require_success("current", answer)?
            .copy
            .ok_or_else(missing)?;
        let data = match copy.data {
            Content::Empty => Data::Empty,
            Content::Partial => Data::Partial,
            Content::Whole => Data::Whole,
            Content::Failed => Data::Failed,
        };
        let mut sight = CopyObservation::new(data, copy.role);
        sight.content = copy.used.map(|is_used| match is_used {
            true => copies::Content::Opaque,
            false => copies::Content::Unused,
        });
        let reached = |percent: f32| (0..=1000).rfind(|part| f32::from(*part) <= percent * 10.0);
        sight.filled = copy.percent.and_then(reached);
        // The stored list includes every copy that writes may wait for, because it is updated
        // before the `await` action and after the `lost` action.
        let (awaited, confirmed) = awaited::read(shared_directory(&self.place)?);
        let others = copy.others.keys().chain(&awaited);
        for node in others.filter(|_| copy.role == Stand::Primary) {
            let other = copy.others.get(node).copied().unwrap_or(Other::Absent);
            let link = match (awaited.contains(node), other) {
                (true, _) if !confirmed => Link::Lost,
                (true, Other::Absent) => Link::Lost,
                (true, Other::Current) => Link::Current,
                (true, Other::Behind | Other::Near) => Link::Awaited,
                (false, Other::Absent | Other::Behind) => Link::Apart,
                (false, Other::Near | Other::Current) => Link::Ready,
            };
            sight.links.insert(node.clone(), link);
        }
        Ok(sight)
    }

    fn create(&mut self, site: &Site, progress: &mut Progress<'_>) -> Outcome {
        self.run_action_with_input("create", site, Value::Null, &mut |text| {
            drop(progress(text, None));
        })
    }

    fn follow(&mut self, site: &Site, source: &Source<'_>, progress: &mut Progress<'_>) -> Outcome {
        let more = json!({ "primary": peer_json(source.peer), "anew": source.may_have_diverged });
        self.run_action_with_input("follow", site, more, &mut |text| drop(progress(text, None)))
    }

    fn part(&mut self, site: &Site) -> Outcome {
        self.run_action_with_input("demote", site, Value::Null, &mut |_progress| {})
    }

    fn wait_for(&mut self, site: &Site, nodes: &BTreeSet<String>) -> Outcome {
        let folder = shared_directory(&self.place)?.to_owned();
        let (before, _) = awaited::read(&folder);
        awaited::write_note(&folder, &(&before | nodes), false)?;
        for (action, which) in [("await", nodes - &before), ("lost", &before - nodes)] {
            if !which.is_empty() {
                let more = json!({ "nodes": which, "awaited": nodes });
                self.run_action_with_input(action, site, more, &mut |_progress| {})?;
            }
        }
        awaited::write_note(&folder, nodes, true)
    }

    fn prepare(&mut self, _: &Site, _: &Promotion<'_>) -> Outcome {
        awaited::write_note(shared_directory(&self.place)?, &BTreeSet::new(), true)
    }

    fn retire(&mut self, site: &Site) -> Outcome {
        self.set_extra_input(site, Value::Null);
        let answer = self.call("demote", false, &mut |_progress| {})?;
        match answer.status {
            status::EXIT_UNKNOWN_ACTION => Ok(()),
            _ => self.require_success("demote", answer).map(drop),
        }
    }

    fn interval(&self) -> Duration {
        Duration::from_millis(250)
    }
}
