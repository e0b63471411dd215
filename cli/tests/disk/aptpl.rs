//! APTPL applies to the whole disk. `register` switches it on, and every other REGISTER preserves
//! the setting, unless the user overrides that.

use super::world::World;
use crate::shown::CliFixture as _;

impl World {
    pub(crate) fn has_aptpl(&self, disk: &str) -> bool {
        let (document, _) = self.document(&format!("disk pr capabilities emu:{disk}?nexus=x"));
        document["capabilities"]["aptpl_active"].as_bool().unwrap()
    }
}

const MOVE_TO_C_OPTIONS: &str =
    "--to iqn.2026-01.invalid.emulated:c,i,0x800000000001 --target-port 1";

#[test]
fn every_other_verb_that_registers_keeps_aptpl() {
    for was_on in [true, false] {
        let option = if was_on { "" } else { "--no-aptpl" };
        let world = World::after_commands(&[
            &format!("disk pr register emu:q?nexus=a --key 0xa {option}"),
            "disk pr reserve emu:q?nexus=a --type we",
        ]);
        for line in [
            "pr register emu:q?nexus=b --key 0xb",
            "pr register emu:q?nexus=b --key 0xb1 --replace",
            "pr register emu:q?nexus=b --key 0xb2 --ignore-existing",
            "pr register emu:q?nexus=old --key 0xb2",
            "pr repair emu:q?nexus=b --own-key --yes",
            "pr unregister emu:q?nexus=b",
            &format!("pr move emu:q?nexus=a {MOVE_TO_C_OPTIONS} --new-key 0xc --yes"),
            // A key left behind by a disk check that was killed.
            "pr register emu:q?nexus=d --key 0x5143484500000001",
            "check emu:q?nexus=e --cleanup",
        ] {
            let option = if line.contains(" register ") {
                option
            } else {
                ""
            };
            assert_eq!(world.code(&format!("disk {line} {option}")), 0, "{line}");
            assert_eq!(world.has_aptpl("q"), was_on, "{line}");
        }
    }
}

#[test]
fn an_existing_key_switches_aptpl_on_and_off() {
    let world = World::after_commands(&["disk pr register emu:q?nexus=a --key 0xa --no-aptpl"]);
    for verb in ["register --key 0xa", "repair --yes"] {
        world.run_pr(&format!("{verb} emu:q?nexus=a --aptpl"));
        assert!(world.has_aptpl("q"), "{verb}");
        let again = world.run_pr(&format!("{verb} emu:q?nexus=a --aptpl"));
        assert_eq!(again["commands"].as_array().unwrap().len(), 0, "{verb}");
        let off = world.run_pr(&format!("{verb} emu:q?nexus=a --no-aptpl"));
        assert!(!world.has_aptpl("q"), "{verb}");
        assert!(off["remarks"].to_string().contains("off for all hosts"));
    }
}

#[test]
fn an_existing_key_switches_aptpl_on_where_nexuses_are_not_reported() {
    let world = World::after_commands(&["disk pr register emu:q?nexus=a --key 0xa --no-aptpl"]);
    let mut register = world.qctl("disk pr register emu:q?nexus=a --key 0xa");
    register.args(["--fault", "opcode 5e/03: sense 05/24/00"]);
    let output = register.output().unwrap();
    assert!(output.status.success(), "{}", world.show(&output));
    assert!(world.has_aptpl("q"));
}

#[test]
fn a_target_that_keeps_aptpl_against_the_request_is_reported() {
    let world = World::after_commands(&["disk pr register emu:q?nexus=a --key 0xa --aptpl"]);
    let mut register = world.qctl("disk pr register emu:q?nexus=a --key 0xa --no-aptpl");
    let output = register
        .args(["--fault", "REGISTER: lie"])
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(112), "{}", world.show(&output));
}

#[test]
fn a_disk_without_aptpl_needs_consent() {
    let world = World::new();
    let register = "disk pr register emu:q?nexus=a&behaviour=tgt --key 0xa";
    let (refusal, code) = world.document(register);
    assert_eq!(code, 9);
    assert!(
        refusal["error"]["next"]
            .to_string()
            .contains("--accept-no-aptpl")
    );
    assert_eq!(world.state("q"), "none:");
    for consent in ["--accept-no-aptpl", "--no-aptpl"] {
        assert_eq!(world.code(&format!("{register} {consent}")), 0, "{consent}");
    }
}
