//! Compares the machines' qctl versions with each other and with the cluster's protocol level.

use quorum_api::documents::{MachineVersion, VersionNote, Versions};
use quorum_api::extensible::Fields;
use quorum_core::level::Level;
use std::collections::BTreeMap;

/// A note lists at most this many names.
const NAMES_MAX: usize = 6;

pub(super) fn summarize_versions(level: Level, machines: Vec<MachineVersion>) -> Versions {
    let mixed = mixed_versions_note(&machines);
    let is_behind = level < Level::NEWEST;
    let obstacle = upgrade_blocker_note(&machines);
    let upgrade_pending = is_behind && obstacle.is_none();
    let pending = (is_behind && (upgrade_pending || mixed.is_none())).then(|| {
        VersionNote::from(Fields::<VersionNote> {
            text: format!(
                "the cluster is still at protocol level {level}, without the features of level {}",
                Level::NEWEST
            ),
            next: "qctl cluster upgrade".to_owned(),
        })
    });
    Versions::from(Fields::<Versions> {
        level: level.number(),
        newest_level: Level::NEWEST.number(),
        mixed: mixed.is_some(),
        upgrade_pending,
        notes: [mixed, pending, old_monitors_note(&machines)]
            .into_iter()
            .flatten()
            .collect(),
        machines,
    })
}

/// Returns a message about the first machine that blocks the upgrade to the newest protocol level.
pub(super) fn upgrade_blocker_note(machines: &[MachineVersion]) -> Option<VersionNote> {
    machines.iter().find_map(|machine| {
        let name = &machine.name;
        if !machine.reachable {
            let remove = if machine.is_witness {
                format!("qctl witness remove {name}")
            } else {
                format!("qctl cluster invite --replaces {name}, or qctl node evict {name}")
            };
            return Some(VersionNote::from(Fields::<VersionNote> {
                text: format!("{name} is unreachable, so its version is unknown"),
                next: format!(
                    "start {name}. If other nodes miss it too, and it is gone for good: {remove}"
                ),
            }));
        }
        (machine.level < Some(Level::NEWEST.number())).then(|| {
            VersionNote::from(Fields::<VersionNote> {
                text: format!("{name} still runs qctl {}", machine.label()),
                next: format!(
                    "install qctl {} on {name}, and restart its service",
                    env!("CARGO_PKG_VERSION")
                ),
            })
        })
    })
}

fn mixed_versions_note(machines: &[MachineVersion]) -> Option<VersionNote> {
    let is_known = |one: &&MachineVersion| one.version.is_some() || one.level == Some(1);
    let mut by_version: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for machine in machines.iter().filter(is_known) {
        let names = by_version.entry(machine.label()).or_default();
        names.push(&machine.name);
    }
    let parts = by_version.iter();
    let parts = parts.map(|(version, names)| format!("{version} on {}", format_names(names)));
    (by_version.len() > 1).then(|| {
        VersionNote::from(Fields::<VersionNote> {
            text: format!("mixed versions: {}", parts.collect::<Vec<_>>().join("; ")),
            next: "install the newest version on every machine, and restart its service".to_owned(),
        })
    })
}

fn old_monitors_note(machines: &[MachineVersion]) -> Option<VersionNote> {
    let groups = machines.iter().flat_map(|one| &one.old_monitor_groups);
    let groups: Vec<&str> = groups.map(String::as_str).collect();
    let first = groups.first()?;
    let verb = if groups.len() == 1 { "runs" } else { "run" };
    Some(VersionNote::from(Fields::<VersionNote> {
        text: format!(
            "{} still {verb} under the monitor of a previously installed qctl",
            format_names(&groups)
        ),
        next: format!("when convenient, move or restart each group: qctl group restart {first}"),
    }))
}

fn format_names(names: &[&str]) -> String {
    match names.split_at_checked(NAMES_MAX) {
        Some((shown, rest)) if !rest.is_empty() => {
            format!("{} and {} more", shown.join(", "), rest.len())
        }
        Some(_) | None => names.join(", "),
    }
}

#[cfg(test)]
mod tests {
    use super::{Level, MachineVersion, summarize_versions, upgrade_blocker_note};

    fn new(name: &str, commit: &str) -> MachineVersion {
        let mut machine = old_machine(name);
        machine.version = Some("0.1.4".to_owned());
        machine.commit = Some(commit.to_owned());
        machine.level = Some(Level::NEWEST.number());
        machine
    }

    fn old_machine(name: &str) -> MachineVersion {
        let mut machine = MachineVersion::default();
        machine.name = name.to_owned();
        machine.reachable = true;
        machine.level = Some(1);
        machine
    }

    #[test]
    fn an_old_witness_makes_versions_mixed_and_blocks_the_upgrade() {
        let mut witness = old_machine("pi");
        witness.is_witness = true;

        let versions =
            summarize_versions(Level::OLDEST, vec![new("a", "1f"), new("b", "1f"), witness]);
        assert!(versions.mixed && !versions.upgrade_pending);
        let [note] = &versions.notes[..] else {
            panic!("{versions:?}")
        };
        let expected = "mixed versions: 0.1.2 or older on pi; 0.1.4 (1f) on a, b";
        assert_eq!(note.text, expected);
        let obstacle = upgrade_blocker_note(&versions.machines).unwrap();
        assert_eq!(obstacle.text, "pi still runs qctl 0.1.2 or older");
    }

    #[test]
    fn two_commits_of_one_version_are_mixed() {
        assert!(summarize_versions(Level::NEWEST, vec![new("a", "1f"), new("b", "2e")]).mixed);
    }

    #[test]
    fn unreachable_machine_blocks_the_upgrade_without_mixing_versions() {
        let mut unreachable = MachineVersion::default();
        unreachable.name = "b".to_owned();

        let versions = summarize_versions(Level::OLDEST, vec![new("a", "1f"), unreachable]);
        assert!(!versions.mixed && !versions.upgrade_pending);
        let obstacle = upgrade_blocker_note(&versions.machines).unwrap();
        assert!(obstacle.next.ends_with("qctl node evict b"));
    }
}
