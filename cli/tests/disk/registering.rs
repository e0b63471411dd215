//! `register`, `unregister`, `move`.

use super::world::World;
use crate::shown::CliFixture as _;
use insta::assert_snapshot;
use serde_json::Value;

#[test]
fn register_reads_back_and_says_what_changed() {
    let world = World::new();
    assert_snapshot!(world.run("disk pr register emu:q?nexus=a --key 0xa --aptpl"), @r"
    emu:q?nexus=a  QCTL EMULATED DISK  serial EMU-SERIAL  wwid naa.WWID
    emu:q?nexus=a  PR REGISTER key 0 new 0xa APTPL: done
    note        emulated, behaviour standard: reservations apply only to processes on this host
    changed
      + 0xa  iqn.2026-01.invalid.emulated:a,i,0x800000000001>1
      generation 0 -> 1
    generation  1
    reservation none
    registered  1 nexus
      0xa                 iqn.2026-01.invalid.emulated:a,i,0x800000000001>1  this host, emu:q?nexus=a
    [0]
    ");
    assert_snapshot!(world.json("disk pr register emu:q?nexus=b --key 0xb"), @r#"
    {
      "schema": "disk-change/1",
      "disk": {
        "name": "emu:q?nexus=b",
        "vendor": "QCTL",
        "model": "EMULATED DISK",
        "revision": "0001",
        "serial": "EMU-SERIAL",
        "wwid": "naa.WWID",
        "transport": "emulated",
        "address": null,
        "block_count": 131072,
        "block_bytes": 512,
        "size_bytes": 67108864
      },
      "verb": "PR REGISTER",
      "outcome": "done",
      "commands": [
        {
          "path": "emu:q?nexus=b",
          "command": "PR REGISTER key 0 new 0xb APTPL",
          "performed": true
        }
      ],
      "remarks": [
        "emulated, behaviour standard: reservations apply only to processes on this host"
      ],
      "attentions": [],
      "before": {
        "generation": 1,
        "reservation": null,
        "registrations": [
          {
            "key": "0xa",
            "nexus": "iqn.2026-01.invalid.emulated:a,i,0x800000000001>1",
            "owner": null,
            "holder": false,
            "all_target_ports": false,
            "own": false,
            "path": null
          }
        ]
      },
      "after": {
        "generation": 2,
        "reservation": null,
        "registrations": [
          {
            "key": "0xa",
            "nexus": "iqn.2026-01.invalid.emulated:a,i,0x800000000001>1",
            "owner": null,
            "holder": false,
            "all_target_ports": false,
            "own": false,
            "path": null
          },
          {
            "key": "0xb",
            "nexus": "iqn.2026-01.invalid.emulated:b,i,0x800000000001>1",
            "owner": null,
            "holder": false,
            "all_target_ports": false,
            "own": true,
            "path": "emu:q?nexus=b"
          }
        ]
      },
      "audit": {
        "time": "TIME",
        "monotonic_ns": 0,
        "uid": 0,
        "logged": false
      }
    }
    [0]
    "#);
}

#[test]
fn registering_the_same_key_again_sends_nothing() {
    let world = World::after_commands(&["disk pr register emu:q?nexus=a --key 0xa"]);
    let (document, code) = world.document("disk pr register emu:q?nexus=a --key 0xa");
    assert_eq!(code, 0);
    assert_eq!(document["commands"], serde_json::json!([]));
    assert_eq!(document["audit"], Value::Null);
}

#[test]
fn changing_the_key_requires_replace() {
    let world = World::after_commands(&["disk pr register emu:q?nexus=a --key 0xa"]);
    assert_snapshot!(world.run("disk pr register emu:q?nexus=a --key 0xb"), @r"
    error: emu:q?nexus=a is already registered with key 0xa
      next: to replace the registered key, add --replace
    [24]
    ");
    assert_snapshot!(world.run("disk pr register emu:q?nexus=a --key 0xb --replace"), @r"
    emu:q?nexus=a  QCTL EMULATED DISK  serial EMU-SERIAL  wwid naa.WWID
    emu:q?nexus=a  PR REGISTER key 0xa new 0xb APTPL: done
    note        emulated, behaviour standard: reservations apply only to processes on this host
    changed
      - 0xa  iqn.2026-01.invalid.emulated:a,i,0x800000000001>1
      + 0xb  iqn.2026-01.invalid.emulated:a,i,0x800000000001>1
      generation 1 -> 2
    generation  2
    reservation none
    registered  1 nexus
      0xb                 iqn.2026-01.invalid.emulated:a,i,0x800000000001>1  this host, emu:q?nexus=a
    [0]
    ");
    assert_snapshot!(world.run("disk pr register emu:q?nexus=a --key 0xc --ignore-existing"), @r"
    emu:q?nexus=a  QCTL EMULATED DISK  serial EMU-SERIAL  wwid naa.WWID
    emu:q?nexus=a  PR REGISTER AND IGNORE EXISTING KEY new 0xc APTPL: done
    note        emulated, behaviour standard: reservations apply only to processes on this host
    changed
      - 0xb  iqn.2026-01.invalid.emulated:a,i,0x800000000001>1
      + 0xc  iqn.2026-01.invalid.emulated:a,i,0x800000000001>1
      generation 2 -> 3
    generation  3
    reservation none
    registered  1 nexus
      0xc                 iqn.2026-01.invalid.emulated:a,i,0x800000000001>1  this host, emu:q?nexus=a
    [0]
    ");
}

#[test]
fn unregister_takes_the_reservation_with_it() {
    let world = World::after_commands(&[
        "disk pr register emu:q?nexus=a --key 0xa",
        "disk pr reserve emu:q?nexus=a --type ea",
    ]);
    assert_snapshot!(world.run("disk pr unregister emu:q?nexus=a"), @r"
    emu:q?nexus=a  QCTL EMULATED DISK  serial EMU-SERIAL  wwid naa.WWID
    emu:q?nexus=a  PR REGISTER key 0xa new 0 APTPL: done
    note        emulated, behaviour standard: reservations apply only to processes on this host
    changed
      - 0xa  iqn.2026-01.invalid.emulated:a,i,0x800000000001>1
      reservation Exclusive Access (ea), held by 0xa -> none
      generation 1 -> 2
    generation  2
    reservation none
    registered  none
    [0]
    ");
    assert_snapshot!(world.run("disk pr unregister emu:q?nexus=a"), @r"
    error: this host is not registered on emu:q?nexus=a
      next: there is nothing to unregister
    [24]
    ");
}

#[test]
fn disk_without_full_status_requires_the_key_option() {
    let world = World::after_commands(&[
        "disk pr register emu:q?nexus=a&behaviour=tgt --key 0xa --accept-no-aptpl",
    ]);
    assert_snapshot!(world.run("disk pr unregister emu:q?nexus=a"), @r"
    error: emu:q?nexus=a does not report which nexus registered which key, so this host's key is unknown
      next: use --key to specify the key that this host registered
    [1]
    ");
    assert_snapshot!(world.run("disk pr reserve emu:q?nexus=a --type we --key 0xa"), @r"
    emu:q?nexus=a  QCTL EMULATED DISK  serial EMU-SERIAL  wwid naa.WWID
    emu:q?nexus=a  PR RESERVE key 0xa type we: done
    note        emulated, behaviour tgt: reservations apply only to processes on this host
    changed
      reservation none -> Write Exclusive (we), held by 0xa
    generation  1
    reservation Write Exclusive (we), held by 0xa
    registered  1 nexus
      0xa                 unknown nexus  unknown host
    [0]
    ");
    assert_snapshot!(world.run("disk pr unregister emu:q?nexus=a --key 0xa"), @r"
    emu:q?nexus=a  QCTL EMULATED DISK  serial EMU-SERIAL  wwid naa.WWID
    emu:q?nexus=a  PR REGISTER key 0xa new 0: done
    note        emulated, behaviour tgt: reservations apply only to processes on this host
    changed
      - 0xa  unknown nexus
      reservation Write Exclusive (we), held by 0xa -> none
      generation 1 -> 3
    generation  3
    reservation none
    registered  none
    [0]
    ");
}

#[test]
fn unsupported_option_is_refused_before_sending() {
    let world = World::new();
    assert_snapshot!(world.run("disk pr register emu:q?nexus=a&behaviour=tgt --key 0xa --aptpl"), @r"
    error: emu:q?nexus=a&behaviour=tgt does not support --aptpl (PTPL_C is 0)
      next: qctl disk pr capabilities 'emu:q?nexus=a&behaviour=tgt'   (shows what the disk supports)
    [9]
    ");
    assert_eq!(world.code("disk pr holder emu:q?nexus=a"), 36);
}

#[test]
fn silently_ignored_aptpl_is_reported() {
    let world = World::new();
    let mut command = world.qctl("--json --fault");
    // PTPL_A in REPORT CAPABILITIES reads 0, regardless of the response to REGISTER.
    command.args(["opcode 5e/02: clear 3/01", "disk", "pr", "register"]);
    command.args(["emu:q?nexus=a", "--key", "0xa", "--aptpl"]);
    let output = command.output().unwrap();
    let document: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(output.status.code(), Some(112), "{document:#}");
    assert_eq!(document["error"]["outcome"], "unknown");
    assert_eq!(
        document["error"]["message"],
        "the disk returned GOOD, but APTPL is not active (PTPL_A is 0): reservations are lost if the target loses power"
    );
    let next = document["error"]["next"].as_str().unwrap();
    assert!(next.contains("this target ignores APTPL"), "{next}");
    // The key was registered nevertheless, and the JSON document reports the registration.
    assert_eq!(document["commands"][0]["performed"], true, "{document:#}");
    let same = world.code("disk pr register emu:q?nexus=a --key 0xb --replace --aptpl");
    assert_eq!(same, 0, "the same of a target that keeps its word");
}

#[test]
fn the_holder_moves_its_reservation_to_another_nexus() {
    let world = World::after_commands(&[
        "disk pr register emu:q?nexus=a --key 0xa",
        "disk pr reserve emu:q?nexus=a --type we",
    ]);
    let to = "--to iqn.2026-01.invalid.emulated:b,i,0x800000000001 --target-port 1 --new-key 0xb";
    assert_snapshot!(world.run(&format!("disk pr move emu:q?nexus=a {to}")), @r"
    emu:q?nexus=a  QCTL EMULATED DISK  serial EMU-SERIAL  wwid naa.WWID
    generation  1
    reservation Write Exclusive (we), held by 0xa
    registered  1 nexus
      0xa                 iqn.2026-01.invalid.emulated:a,i,0x800000000001>1  holder  this host, emu:q?nexus=a
    would send
      emu:q?nexus=a  PR REGISTER AND MOVE key 0xa new 0xb to iqn.2026-01.invalid.emulated:b,i,0x800000000001>1 APTPL
    impact
      this host (0xa) loses the reservation: Write Exclusive (we), held by 0xa
    note        emulated, behaviour standard: reservations apply only to processes on this host
    token       TOKEN
    error: PR REGISTER AND MOVE was not sent: it is dangerous and requires --yes
      next: to proceed, repeat the command with: --yes --if TOKEN
    [107]
    ");
    assert_snapshot!(world.run(&format!("disk pr move emu:q?nexus=a {to} --unregister --yes")), @r"
    emu:q?nexus=a  QCTL EMULATED DISK  serial EMU-SERIAL  wwid naa.WWID
    emu:q?nexus=a  PR REGISTER AND MOVE key 0xa new 0xb to iqn.2026-01.invalid.emulated:b,i,0x800000000001>1 UNREG APTPL: done
    note        emulated, behaviour standard: reservations apply only to processes on this host
    changed
      - 0xa  iqn.2026-01.invalid.emulated:a,i,0x800000000001>1
      + 0xb  iqn.2026-01.invalid.emulated:b,i,0x800000000001>1
      reservation Write Exclusive (we), held by 0xa -> Write Exclusive (we), held by 0xb
      generation 1 -> 2
    generation  2
    reservation Write Exclusive (we), held by 0xb
    registered  1 nexus
      0xb                 iqn.2026-01.invalid.emulated:b,i,0x800000000001>1  holder
    [0]
    ");
    assert_snapshot!(world.run(&format!("disk pr move emu:q?nexus=a {to} --yes")), @r#"
    error: this host is not registered on emu:q?nexus=a
      next: qctl disk pr register 'emu:q?nexus=a' --key 0x...
    [24]
    "#);
}

#[test]
fn spec_initiator_registers_another_port_too() {
    let world = World::new();
    let other = "iqn.2026-01.invalid.emulated:b,i,0x800000000001";
    let line = format!("disk pr register emu:q?nexus=a --key 0xa --spec-initiator {other}");
    assert_snapshot!(world.run(&line), @r"
    emu:q?nexus=a  QCTL EMULATED DISK  serial EMU-SERIAL  wwid naa.WWID
    emu:q?nexus=a  PR REGISTER key 0 new 0xa APTPL SPEC_I_PT iqn.2026-01.invalid.emulated:b,i,0x800000000001: done
    note        emulated, behaviour standard: reservations apply only to processes on this host
    changed
      + 0xa  iqn.2026-01.invalid.emulated:a,i,0x800000000001>1
      + 0xa  iqn.2026-01.invalid.emulated:b,i,0x800000000001>1
      generation 0 -> 1
    generation  1
    reservation none
    registered  2 nexuses
      0xa                 iqn.2026-01.invalid.emulated:a,i,0x800000000001>1  this host, emu:q?nexus=a
      0xa                 iqn.2026-01.invalid.emulated:b,i,0x800000000001>1
    [0]
    ");
}
