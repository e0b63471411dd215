//! Tries a configuration file without a cluster, using the real validator and planner.
//!
//! The simulated cluster has the nodes that the file lists. It assumes that it has a quorum and a
//! large log, that every secret is set, that every copy is current, and that every start succeeds.

use super::{Configuration, PlanningState, ValidationErrors, verb_of};
use quorum_core::change::{Change, Revision, Verb, code, digest};
use quorum_core::database::limits::LARGE_LOG_BYTES;
use quorum_core::database::{Database, Effect, Refusal, Value};
use quorum_core::level::Level;
use quorum_core::placement::{Clock, Facts, NodeFacts, Votes, WhatIf};
use quorum_core::views::NODES_MAX;
use std::time::Duration;

/// A cluster that exists only in memory, and has not started any group yet.
#[derive(Clone, Debug)]
pub struct OfflineCluster {
    database: Database,
}

/// A group, or one instance of a group, that would run.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PlacedGroup {
    /// The group's name in the file.
    pub group: String,
    /// The node that would run it.
    pub node: String,
    /// The resources that would run.
    pub resources: Vec<String>,
}

impl OfflineCluster {
    /// Creates a cluster with the file's nodes, and applies the file to it.
    ///
    /// # Errors
    /// Returns the errors that `config apply` would report before it contacts any node.
    pub fn new(file: &Configuration) -> Result<Self, ValidationErrors> {
        if file.section("nodes").count() > NODES_MAX {
            let text = format!("a cluster can have at most {NODES_MAX} nodes");
            let code = code::USAGE;
            return Err(Refusal::new(code, text).into());
        }
        let level = i64::from(Level::NEWEST.number());
        let log_end = i64::try_from(LARGE_LOG_BYTES).unwrap_or(i64::MAX);
        let settings = [
            ("cluster/level", level),
            ("cluster/disk_from", 0),
            ("cluster/disk_end", log_end),
        ];
        let numbers = file.section("nodes").zip(1_i64..);
        let numbers = numbers.map(|((node, _), number)| (format!("nodes/{node}/number"), number));
        let effects: Vec<Effect> = numbers
            .chain(settings.map(|(key, number)| (key.to_owned(), number)))
            .filter_map(|(key, number)| Some(Effect::Set(key.parse().ok()?, number.into())))
            .collect();
        let mut cluster = Self {
            database: Database::new().with(&effects),
        };
        let state = PlanningState::new(&cluster.database, cluster.facts(None), Clock::default());
        for step in state.plan_file(&with_secrets_set(file))?.steps {
            cluster.change(verb_of(step))?;
        }
        Ok(cluster)
    }

    /// Validates a change and applies it.
    ///
    /// # Errors
    /// Returns the refusal that a real cluster would give. Nothing has changed then.
    pub fn change(&mut self, verb: Verb) -> Result<(), Refusal> {
        let state = PlanningState::new(&self.database, self.facts(None), Clock::default());
        let mut effects = state.evaluate(&Change::from(verb), &self.database)?;
        // No power device can be tested here, so each is assumed to pass.
        effects.retain(
            |one| !matches!(one, Effect::Set(key, _) if key.as_str().ends_with("/power_strict")),
        );
        self.database = self.database.with(&effects);
        Ok(())
    }

    /// Sets keys of objects, such as `groups/web`, in one change. The keys are relative to their
    /// object.
    ///
    /// # Errors
    /// Returns the refusal that a real cluster would give. Nothing has changed then.
    pub fn configure<'a>(
        &mut self,
        objects: impl IntoIterator<Item = (&'a str, &'a [(String, Value)])>,
    ) -> Result<(), Refusal> {
        let mut revisions: Vec<Revision> = Vec::new();
        for (object, values) in objects {
            let changes = (values.iter())
                .map(|(key, value)| (format!("{object}/{key}"), Some(value.clone())));
            match revisions.last_mut() {
                Some(last) if last.object == object => last.changes.extend(changes),
                Some(_) | None => revisions.push(Revision {
                    object: object.to_owned(),
                    seen: digest(&self.database, object),
                    changes: changes.collect(),
                }),
            }
        }
        let awaited = Vec::new();
        self.change(Verb::Configure { revisions, awaited })
    }

    /// Returns the names of the nodes.
    #[must_use]
    pub fn nodes(&self) -> Vec<String> {
        self.database.views().nodes.keys().cloned().collect()
    }

    /// Returns the names of the groups, without their instances.
    #[must_use]
    pub fn groups(&self) -> Vec<String> {
        let groups = self.database.views().configured_groups();
        let mut names: Vec<String> = groups.map(|group| group.name.clone()).collect();
        names.sort();
        names
    }

    /// Returns what would run if the cluster started with all nodes, or with only the node `alone`.
    #[must_use]
    pub fn place(&self, alone: Option<&str>) -> Vec<PlacedGroup> {
        let (seen, start) = (self.facts(alone), WhatIf::Change(Vec::new()));
        let fates = seen
            .forecast(&Votes::default(), &self.database, Clock::default(), &start)
            .fates;
        let placed = fates.into_iter().filter_map(|fate| {
            let group = self.database.views().groups.get(&fate.group)?;
            let resources = group.running_resources().into_iter();
            Some(PlacedGroup {
                group: group.configured_name().to_owned(),
                node: fate.to?,
                resources: resources.map(str::to_owned).collect(),
            })
        });
        placed.collect()
    }

    fn facts(&self, alone: Option<&str>) -> Facts {
        let mut seen = Facts::default();
        for name in self.nodes() {
            let member = alone.is_none_or(|alone| alone == name);
            if member && seen.owner.is_empty() {
                seen.owner.clone_from(&name);
            }
            let node = NodeFacts {
                member,
                up_for: Duration::MAX,
                end_is_over: !member,
                ..NodeFacts::default()
            };
            seen.nodes.insert(name, node);
        }
        seen
    }
}

/// Returns a copy of the file in which nothing waits for a secret.
fn with_secrets_set(file: &Configuration) -> Configuration {
    let mut file = file.clone();
    for object in file.objects.values_mut() {
        for key in std::mem::take(&mut object.secrets) {
            object.values.entry(key).or_insert_with(|| "secret".into());
        }
        (object.values).retain(|key, _| !key.ends_with("/use_secrets"));
    }
    file
}
