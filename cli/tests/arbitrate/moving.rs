//! Tests `qctl log move` and `log activate` with real contenders. `qlog` tries every cut point.

use super::retime::{Operator, lead, stop};
use super::world::World;
use crate::shown::CliFixture;
use qlog::storage::{FileStorage, MemoryStorage};
use serde_json::json;
use std::sync::Arc;

const TIMES: &str = "--profile=medium";
const MOVE: &str = "log move emu:disk?nexus=n2 new --node 2";

fn option_for(world: &World, file: &str) -> String {
    format!("--log={}", world.file(file).display())
}

#[track_caller]
fn assert_contender_is_refused(world: &World, log: &str, words: &str) {
    let mut qctl = world.start(3, &[log, TIMES, "--again"], &["true"]);
    let (code, error) = qctl.wait_for_exit();
    let printed = format!("{error} {:?}", qctl.seen);
    assert_eq!(code, Some(113), "{printed}");
    assert!(printed.contains(words), "{printed}");
}

#[test]
#[ignore = "slow"]
fn log_is_moved_only_from_a_stopped_owner_and_the_old_one_is_refused() {
    let world = World::new();
    let operator = Operator(&world);
    operator.create_log("");
    let (owner, old_epoch) = lead(&world, 1, &["--log=disk", TIMES]);
    operator.assert_refuses(MOVE, 107, "will never accept an owner again");
    let (plan, code) = operator.document(&format!("{MOVE} --dry-run"));
    assert_eq!((code, &plan["verb"]), (0, &json!("move")), "{plan:#}");
    let confirmed = format!("{MOVE} --size 4MiB --yes");
    operator.assert_refuses(&confirmed, 24, "a contender is still running");
    assert!(!world.file("new").exists());

    stop(owner);
    assert_eq!(operator.document(&confirmed).0["progress"], "moved");
    assert!(operator.is_disk_reserved());
    assert_contender_is_refused(&world, "--log=disk", "retired");
    let (_owner, epoch) = lead(&world, 1, &[&option_for(&world, "new"), TIMES]);
    assert!(epoch > old_epoch);
    assert_eq!(operator.document(&confirmed).0["progress"], "unchanged");
    operator.assert_refuses(&confirmed.replace("new", "other"), 113, "retired");
    operator.assert_refuses(
        "log retime emu:disk?nexus=n2 --profile fast",
        113,
        "retired",
    );
    assert!(
        operator
            .run("log show emu:disk?nexus=n2")
            .contains("retired")
    );
    operator.assert_refuses("log salvage emu:disk?nexus=n2 other", 107, "was moved");
    let (history, _) = operator.document("log history new");
    assert_eq!(history["terms"].as_array().unwrap().len(), 2, "{history:#}");
}

#[test]
#[ignore = "slow"]
fn interrupted_move_is_finished_without_overwriting_the_copy() {
    let world = World::new();
    let operator = Operator(&world);
    assert_eq!(
        operator.code(&format!("log create old --size 1MiB {TIMES}")),
        0
    );
    stop(lead(&world, 1, &[&option_for(&world, "old"), TIMES]).0);
    // The copy is kept as it was when the old log was retired.
    let old = Arc::new(FileStorage::open_for_writing(&world.file("old")).unwrap());
    let new = Arc::new(MemoryStorage::new(1 << 20, 4096));
    let (kept, target) = (Arc::clone(&new), world.file("new"));
    let proof = move || {
        if qlog::peek(&kept).is_err() {
            std::fs::write(&target, kept.image()).unwrap();
        }
    };
    let claim = qlog::Claim::new(
        qlog::Owner { node: 1, key: 1 },
        qlog::Fencing::Proved(Arc::new(Hook(proof))),
    );
    let format = qlog::Format::for_region(1 << 20, 4096).unwrap();
    qlog::maintenance::move_log(&old, &new, format, claim, &mut |_| {}).unwrap();
    drop(old);

    assert_contender_is_refused(&world, &option_for(&world, "new"), "run it again");
    let line = "log move old new --disk emu:disk?nexus=n1 --node 1";
    operator.assert_refuses(line, 107, "finishing the interrupted move");
    let (report, code) = operator.document(&format!("{line} --yes"));
    assert_eq!(
        (code, &report["progress"]),
        (0, &json!("moved")),
        "{report:#}"
    );
    assert_eq!(report["id"], qlog::peek(&new).unwrap().id.to_string());
    lead(&world, 2, &[&option_for(&world, "new"), TIMES]);
}

/// A proof that calls a function before each write.
struct Hook<F>(F);

impl<F: Fn() + Send + Sync> qlog::Proof for Hook<F> {
    fn check(&self) -> Result<(), String> {
        self.0();
        Ok(())
    }
}

#[test]
fn log_is_not_copied_onto_itself_under_another_name() {
    let world = World::new();
    let operator = Operator(&world);
    operator.create_log(TIMES);
    for verb in ["move --node 2", "salvage"] {
        let line = format!("log {verb} emu:disk?nexus=n2 emu:disk?nexus=other --yes");
        operator.assert_refuses(&line, 1, "specify another destination");
    }
}

#[test]
fn salvaged_copy_gets_an_owner_only_after_its_activation() {
    let world = World::new();
    let operator = Operator(&world);
    operator.create_log(TIMES);
    assert_eq!(operator.code("log salvage emu:disk?nexus=n2 copy"), 0);
    let log = option_for(&world, "copy");
    assert_contender_is_refused(&world, &log, "--source-is-gone");
    assert_eq!(operator.code("log activate copy"), 1);
    let activate = || operator.document("log activate copy --source-is-gone").0;
    assert_eq!(activate()["changed"], true);
    let _owner = lead(&world, 1, &[&log, TIMES]);
    assert_eq!(activate()["changed"], false);
}

#[test]
fn store_is_moved_under_the_lock_of_its_file() {
    let world = World::new();
    let operator = Operator(&world);
    assert_eq!(
        operator.code("log create old --size 1MiB --cluster qlog::Store"),
        0
    );
    let (line, user) = (
        "log move old new --size 2MiB --yes",
        FileStorage::open_for_writing(&world.file("old")),
    );
    operator.assert_refuses(line, 2, "another process is writing");
    drop(user);
    assert_eq!(operator.code(line), 0);
    let opens = |name| qlog::peek(&FileStorage::open(&world.file(name)).unwrap()).is_ok();
    assert_eq!(["old", "new"].map(opens), [false, true]);
}
