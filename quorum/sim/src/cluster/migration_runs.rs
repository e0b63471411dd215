//! Random runs of a cluster that starts from the data of an earlier protocol level, and whose
//! owners crash while they migrate it.

use super::initial_log::{GROUPS, apply_effects, apply_verb, database};
use super::plan::heal_and_check;
use super::random_runs::play;
use super::{Report, World};
use quorum_core::change::{NewResource, Setting, Verb};
use quorum_core::data_disks::asks_for_format;
use quorum_core::database::{Database, Effect, Key, Value};
use quorum_core::level::{FINGERPRINT_PREFIX, Level};
use quorum_disk_sim::rng::Rng;
use std::time::Duration;

/// The number of stopped groups with file systems, and of file systems in each. Together they need
/// more than one record.
const STOPPED: (usize, usize) = (5, 60);

/// The number of owners that are killed in one run.
const CRASHES: u32 = 3;

/// Simulates the cluster generated from `seed`, which also selects a level from 1 to 5.
#[must_use]
pub fn run_with_migration(seed: u64) -> Report {
    let level = Level::new(u32::try_from(seed % 5).unwrap_or(0) + 1);
    let log = |nodes| {
        let mut log = database(nodes, &GROUPS, Level::OLDEST);
        add_used_file_systems(&mut log, level);
        lower_level(&mut log, level);
        log
    };
    play(Rng(seed), log, |world, rng| {
        // Without lost writes, the checkers have no excuse for a missing change.
        world.keeps_writes = true;
        let before = world.truth.database.clone();
        for _ in 0..CRASHES {
            world.crash_migrating_owner(rng);
        }
        heal_and_check(world);
        world.check_migration(&before);
    })
}

/// Rewrites a new database as a program of `level` would have stored it.
pub(super) fn lower_level(database: &mut Database, level: Level) {
    let mut effects = vec![set("cluster/level", i64::from(level.number()))];
    let nodes = database.views().nodes.values();
    for node in nodes.filter(|_| level == Level::default()) {
        let plain = node.fingerprint.clone().unwrap_or_default();
        effects.push(set(&format!("nodes/{}/fingerprint", node.name), plain));
    }
    apply_effects(database, effects);
}

/// Adds stopped groups that have run, with the record of their mounts if `level` has one.
fn add_used_file_systems(database: &mut Database, level: Level) {
    for group in (0..STOPPED.0).map(|number| format!("old{number}")) {
        let resources = Vec::from_iter((0..STOPPED.1).map(|number| NewResource {
            name: format!("disk{number}"),
            kind: "filesystem".into(),
            settings: vec![
                Setting::new("device", format!("/dev/{group}-{number}")),
                Setting::new("at", format!("/srv/{group}/{number}")),
                Setting::new("format", "ext4"),
            ],
        }));
        let mut effects = vec![
            set(&format!("groups/{group}/wanted"), false),
            set(&format!("groups/{group}/last"), "a"),
        ];
        for one in resources.iter().filter(|_| level >= Level::new(5)) {
            effects.push(set(
                &format!("groups/{group}/resources/{}/mounted", one.name),
                true,
            ));
        }
        let settings = Vec::new();
        apply_verb(
            database,
            Verb::CreateGroup {
                group,
                settings,
                resources,
            },
        );
        apply_effects(database, effects);
    }
}

fn set(key: &str, value: impl Into<Value>) -> Effect {
    Effect::Set(key.parse::<Key>().expect("a valid key"), value.into())
}

impl World {
    /// Waits for a new epoch in the log, kills its owner within a few writes, and restarts it.
    fn crash_migrating_owner(&mut self, rng: &mut Rng) {
        let (epoch, end) = (
            self.truth.database.position().epoch,
            self.now + self.times.lease * 8,
        );
        while self.truth.database.position().epoch == epoch && self.now < end {
            self.run(Duration::from_micros(200));
        }
        self.run(Duration::from_micros(rng.below(4000)));
        let Some(owner) = self.owner() else {
            return;
        };
        self.inject_fault("fault: crash", |world| world.kill(owner));
        if self.truth.database.views().needs_migration() {
            self.count("crash before the end of the migration");
        }
        self.run(self.times.lease);
        self.restart(rng, owner);
    }

    fn check_migration(&mut self, before: &Database) {
        let after = self.truth.database.clone();
        let views = after.views();
        let mut resources = views
            .groups
            .values()
            .flat_map(|group| group.resources.values());
        let is_hidden = |name: &String| {
            let stored = after.get(&format!("nodes/{name}/fingerprint"));
            stored
                .and_then(Value::text)
                .is_some_and(|text| text.starts_with(FINGERPRINT_PREFIX))
        };
        let has_changed = |(key, value): &(&Key, &Value)| {
            key.as_str().starts_with("groups/old") && after.get(key.as_str()) != Some(value)
        };
        let problem = if views.cluster.level != Level::OLDEST.number() {
            "has not reached its level"
        } else if resources.any(|one| asks_for_format(one) && !one.was_mounted) {
            "lets a used file system be formatted again"
        } else if !views.nodes.keys().all(is_hidden) {
            "lets a program of level 1 find its key"
        } else if before.below("groups").any(|entry| has_changed(&entry)) {
            "has lost a value"
        } else {
            return;
        };
        self.checkers
            .record_violation(self.now, format!("the migration {problem}"));
    }
}
