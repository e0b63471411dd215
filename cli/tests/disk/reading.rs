//! Read-only subcommands.

use super::world::World;
use crate::shown::CliFixture as _;
use insta::assert_snapshot;

fn two_registrants() -> World {
    World::after_commands(&[
        "disk pr register emu:q?nexus=a --key 0xa --aptpl",
        "disk pr register emu:q?nexus=b --key 0xa700010203000007",
        "disk pr reserve emu:q?nexus=b --type we-ro",
    ])
}

#[test]
fn read_only_commands_do_not_create_a_disk() {
    let world = World::new();
    for verb in [
        "disk show",
        "disk check",
        "disk watch",
        "disk pr keys",
        "disk pr holder",
        "disk pr status",
        "disk pr capabilities",
        "disk pr audit",
        "log show",
        "log verify",
    ] {
        let printed = world.run(&format!("{verb} emu:q?nexus=a"));
        assert!(
            printed.starts_with("error: emulated disk q does not exist"),
            "{verb}: {printed}"
        );
        assert!(printed.ends_with("[105]\n"), "{verb}: {printed}");
    }
    assert!(!world.directory().join("q").exists());
}

#[test]
fn show_explains_a_fresh_disk() {
    assert_snapshot!(World::with_disk().run("disk show emu:q?nexus=a"), @r"
    emu:q?nexus=a  QCTL EMULATED DISK  serial EMU-SERIAL  wwid naa.WWID
    size        64.0 MiB (131072 blocks of 512 bytes)
    path        emu:q?nexus=a  emulated  iqn.2026-01.invalid.emulated:a,i,0x800000000001>1
    in use      not on this host; unknown for other hosts
    note        emulated, behaviour standard: reservations apply only to processes on this host
    SPC-2       this path has access: either there is no SPC-2 reservation or this path holds it (the disk does not report which)
    generation  0
    reservation none
    registered  none
    capabilities with this access method
      persistent reservations                 yes
      types                                   we ea we-ro ea-ro we-ar ea-ar
      kept through power loss (APTPL)         yes, but not active: the last REGISTER did not ask for it
      READ FULL STATUS (nexus of each key)    yes
      PREEMPT AND ABORT                       yes
      ALL_TG_PT                               yes
      SPEC_I_PT                               yes
      REPLACE LOST RESERVATION                no
      SPC-2 RESERVE and RELEASE               yes
      compatible handling (CRH)               yes
      unit attentions                         yes
      CLEAR TASK SET                          not reported
      LUN reset                               not reported
      target reset                            not reported
      bus reset, host reset                   not reported, not reported
    [0]
    ");
}

#[test]
fn show_prints_the_command_that_frees_a_disk_on_request() {
    let shown = two_registrants().run("disk show emu:q?nexus=a --how-to-free");
    let command = "qctl disk pr clear 'emu:q?nexus=a' --unregistered --holder-times TIMES";
    assert!(
        shown.contains("make sure that") && shown.contains(command),
        "{shown}"
    );
}

#[test]
fn show_explains_who_is_registered_who_holds_and_what_a_preempt_would_do() {
    assert_snapshot!(two_registrants().run("disk show emu:q?nexus=a"), @r"
    emu:q?nexus=a  QCTL EMULATED DISK  serial EMU-SERIAL  wwid naa.WWID
    size        64.0 MiB (131072 blocks of 512 bytes)
    path        emu:q?nexus=a  emulated  iqn.2026-01.invalid.emulated:a,i,0x800000000001>1
    in use      not on this host; unknown for other hosts
    note        emulated, behaviour standard: reservations apply only to processes on this host
    SPC-2       this path has access: either there is no SPC-2 reservation or this path holds it (the disk does not report which)
    generation  2
    reservation Write Exclusive, Registrants Only (we-ro), held by 0xa700010203000007
    registered  2 nexuses
      0xa                 iqn.2026-01.invalid.emulated:a,i,0x800000000001>1  this host, emu:q?nexus=a
      0xa700010203000007  iqn.2026-01.invalid.emulated:b,i,0x800000000001>1  holder  looks like qctl, node 3 of cluster 000102, serial 7
    holder      node 3, which may be running; `qctl disk status 'emu:q?nexus=a'` looks for signs of that. If it has stopped, the next node takes the disk as usual
    to free it  for another use, follow the steps of `qctl disk show 'emu:q?nexus=a' --how-to-free`
    effect of PREEMPT AND ABORT on 0xa700010203000007
      0xa700010203000007 at iqn.2026-01.invalid.emulated:b,i,0x800000000001>1 loses its registration, and its queued commands are aborted
      0xa700010203000007 loses its Write Exclusive, Registrants Only reservation
    capabilities with this access method
      persistent reservations                 yes
      types                                   we ea we-ro ea-ro we-ar ea-ar
      kept through power loss (APTPL)         yes, and active now
      READ FULL STATUS (nexus of each key)    yes
      PREEMPT AND ABORT                       yes
      ALL_TG_PT                               yes
      SPEC_I_PT                               yes
      REPLACE LOST RESERVATION                no
      SPC-2 RESERVE and RELEASE               yes
      compatible handling (CRH)               yes
      unit attentions                         yes
      CLEAR TASK SET                          not reported
      LUN reset                               not reported
      target reset                            not reported
      bus reset, host reset                   not reported, not reported
    [0]
    ");
}

#[test]
fn show_prints_the_cluster_and_timings_of_the_log() {
    let world = World::after_commands(&["log create emu:q?nexus=a --cluster alpha --profile fast"]);
    let page = world.run("disk show emu:q?nexus=b");
    let log_lines: Vec<&str> = page
        .lines()
        .filter(|line| line.starts_with("log ") || line.starts_with("times "))
        .map(|line| {
            line.rsplit_once(" of cluster")
                .map_or(line, |(_id, rest)| rest)
        })
        .collect();
    assert_eq!(
        log_lines,
        [
            " \"alpha\"; not yet claimed",
            "times       profile fast in mode pr: reservation check every 100 ms, challenge wait 250 ms, self-stop after 245 ms, \
             settle time 50 ms",
        ]
    );
    let (document, code) = world.document("disk show emu:q?nexus=b");
    assert_eq!((code, &document["log"]["cluster"]), (0, &"alpha".into()));
    assert_eq!(document["log"]["times"]["profile"], "fast");
    assert_eq!(document["log"]["times"]["defend_interval_ms"], 100.0);
    // The values must match the output of `log show`, which reads the whole log.
    let (whole, _) = world.document("log show emu:q?nexus=b");
    assert_eq!(document["log"]["times"], whole["log"]["times"]);
    assert_eq!(document["log"]["id"], whole["log"]["id"]);
}

#[test]
fn show_prints_json() {
    assert_snapshot!(two_registrants().json("disk show emu:q?nexus=b"), @r#"
    {
      "schema": "disk-show/1",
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
      "paths": [
        {
          "name": "emu:q?nexus=b",
          "way": "emulated",
          "nexus": "iqn.2026-01.invalid.emulated:b,i,0x800000000001>1"
        }
      ],
      "uses": [],
      "remarks": [
        "emulated, behaviour standard: reservations apply only to processes on this host"
      ],
      "capabilities": {
        "spc2": true,
        "persistent": true,
        "types": [
          "we",
          "ea",
          "we-ro",
          "ea-ro",
          "we-ar",
          "ea-ar"
        ],
        "aptpl_capable": true,
        "aptpl_active": true,
        "all_target_ports": true,
        "specify_initiator_ports": true,
        "compatible_handling": true,
        "replace_lost": false,
        "full_status": true,
        "preempt_and_abort": true,
        "clear_task_set": null,
        "attentions": true,
        "resets": {
          "lun": null,
          "target": null,
          "bus": null,
          "host": null
        }
      },
      "state": {
        "generation": 2,
        "reservation": {
          "key": "0xa700010203000007",
          "type": "we-ro"
        },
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
            "key": "0xa700010203000007",
            "nexus": "iqn.2026-01.invalid.emulated:b,i,0x800000000001>1",
            "owner": "node 3 of cluster 000102, serial 7",
            "guessed_software": "qctl",
            "holder": true,
            "all_target_ports": false,
            "own": true,
            "path": "emu:q?nexus=b"
          }
        ],
        "spc2": "admitted"
      },
      "freeing": {
        "node": 3,
        "checks": [
          "qctl is stopped on every host and will not restart",
          "no host has the disk mounted or has writes queued for it (the sure way is to reboot each while the disk is still reserved)"
        ],
        "command": "qctl disk pr clear 'emu:q?nexus=b' --yes",
        "caution": null
      },
      "content": {
        "found": [],
        "unreadable": null
      },
      "log": null,
      "log_unknown": null,
      "preempts": [
        {
          "victim": "0xa",
          "effects": [
            "0xa at iqn.2026-01.invalid.emulated:a,i,0x800000000001>1 loses its registration, and its queued commands are aborted",
            "the reservation is unchanged: Write Exclusive, Registrants Only (we-ro), held by 0xa700010203000007; nothing is taken over"
          ]
        }
      ],
      "attentions": []
    }
    [0]
    "#);
}

#[test]
fn show_lists_the_missing_capabilities_of_an_old_unit() {
    let world = World::after_commands(&[
        "disk pr register emu:q?nexus=a&behaviour=tgt --key 0xa --accept-no-aptpl",
    ]);
    assert_snapshot!(world.run("disk show emu:q?nexus=a"), @r"
    emu:q?nexus=a  QCTL EMULATED DISK  serial EMU-SERIAL  wwid naa.WWID
    size        64.0 MiB (131072 blocks of 512 bytes)
    path        emu:q?nexus=a  emulated  iqn.2026-01.invalid.emulated:a,i,0x800000000001>1
    in use      not on this host; unknown for other hosts
    note        emulated, behaviour tgt: reservations apply only to processes on this host
    SPC-2       this path has access: either there is no SPC-2 reservation or this path holds it (the disk does not report which)
    generation  1
    reservation none
    registered  1 nexus
      0xa                 unknown nexus  unknown host
    effect of PREEMPT on 0xa
      0xa at unknown nexus loses its registration
      there is no reservation to take over
    capabilities with this access method
      persistent reservations                 yes
      types                                   we ea we-ro ea-ro we-ar ea-ar
      kept through power loss (APTPL)         no: reservations are lost if the target loses power
      READ FULL STATUS (nexus of each key)    no
      PREEMPT AND ABORT                       no
      ALL_TG_PT                               no
      SPEC_I_PT                               no
      REPLACE LOST RESERVATION                no
      SPC-2 RESERVE and RELEASE               yes
      compatible handling (CRH)               no
      unit attentions                         yes
      CLEAR TASK SET                          not reported
      LUN reset                               not reported
      target reset                            not reported
      bus reset, host reset                   not reported, not reported
    [0]
    ");
}

#[test]
fn keys_holder_and_status_print_the_state() {
    let world = two_registrants();
    assert_snapshot!(world.run("disk pr keys emu:q?nexus=a"), @r#"
    generation 2, 2 registrations
      0xa
      0xa700010203000007
    [0]
    "#);
    assert_snapshot!(world.run("disk pr holder emu:q?nexus=a"), @r#"
    Write Exclusive, Registrants Only (we-ro), held by 0xa700010203000007
    [0]
    "#);
    assert_snapshot!(world.run("disk pr status emu:q?nexus=a"), @r#"
    generation  2
    reservation Write Exclusive, Registrants Only (we-ro), held by 0xa700010203000007
    registered  2 nexuses
      0xa                 iqn.2026-01.invalid.emulated:a,i,0x800000000001>1  this host, emu:q?nexus=a
      0xa700010203000007  iqn.2026-01.invalid.emulated:b,i,0x800000000001>1  holder  looks like qctl, node 3 of cluster 000102, serial 7
    [0]
    "#);
    assert_snapshot!(world.json("disk pr keys emu:q?nexus=a"), @r#"
    {
      "schema": "disk-pr-keys/1",
      "disk": {
        "name": "emu:q?nexus=a",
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
      "generation": 2,
      "keys": [
        "0xa",
        "0xa700010203000007"
      ],
      "attentions": []
    }
    [0]
    "#);
    assert_snapshot!(world.json("disk pr holder emu:q?nexus=a"), @r#"
    {
      "schema": "disk-pr-holder/1",
      "disk": {
        "name": "emu:q?nexus=a",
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
      "generation": 2,
      "held": true,
      "reservation": {
        "key": "0xa700010203000007",
        "type": "we-ro"
      },
      "attentions": []
    }
    [0]
    "#);
}

#[test]
fn holder_exits_36_without_a_reservation() {
    let world = World::after_commands(&["disk pr register emu:q?nexus=a --key 0xa"]);
    assert_snapshot!(world.run("disk pr holder emu:q?nexus=a"), @r#"
    none
    [36]
    "#);
}

#[test]
fn unit_attentions_are_reported_once() {
    let world = two_registrants();
    assert_eq!(world.code("disk reset --lun emu:q?nexus=a --yes"), 0);
    assert_snapshot!(world.run("disk pr keys emu:q?nexus=b"), @r"
    attention   29/03 on emu:q?nexus=b: reset: any SPC-2 reservation was released
    generation 2, 2 registrations
      0xa
      0xa700010203000007
    [0]
    ");
    assert_snapshot!(world.run("disk pr keys emu:q?nexus=b"), @r#"
    generation 2, 2 registrations
      0xa
      0xa700010203000007
    [0]
    "#);
}

#[test]
fn audit_passes_on_a_healthy_disk() {
    assert_snapshot!(two_registrants().run("disk pr audit emu:q?nexus=b"), @r"
    emu:q?nexus=b  QCTL EMULATED DISK  serial EMU-SERIAL  wwid naa.WWID
    generation  2
    reservation Write Exclusive, Registrants Only (we-ro), held by 0xa700010203000007
    registered  2 nexuses
      0xa                 iqn.2026-01.invalid.emulated:a,i,0x800000000001>1
      0xa700010203000007  iqn.2026-01.invalid.emulated:b,i,0x800000000001>1  holder  this host, emu:q?nexus=b  looks like qctl, node 3 of cluster 000102, serial 7
    ok          each path of this host has 0xa700010203000007 registered
    [0]
    ");
}

#[test]
fn audit_finds_a_key_that_two_nodes_share() {
    let world = World::after_commands(&[
        "disk pr register emu:q?nexus=a --key 0xa",
        "disk pr register emu:q?nexus=b --key 0xa",
    ]);
    assert_snapshot!(world.run("disk pr audit emu:q?nexus=a"), @r#"
    emu:q?nexus=a  QCTL EMULATED DISK  serial EMU-SERIAL  wwid naa.WWID
    generation  2
    reservation none
    registered  2 nexuses
      0xa                 iqn.2026-01.invalid.emulated:a,i,0x800000000001>1  this host, emu:q?nexus=a
      0xa                 iqn.2026-01.invalid.emulated:b,i,0x800000000001>1
    finding     0xa is registered at iqn.2026-01.invalid.emulated:b,i,0x800000000001>1 too: two nodes share a key
    [36]
    "#);
}

#[test]
fn repair_has_nothing_to_do_where_every_path_is_registered() {
    let world = two_registrants();
    assert_snapshot!(world.run("disk pr repair emu:q?nexus=a --dry-run"), @r"
    emu:q?nexus=a  QCTL EMULATED DISK  serial EMU-SERIAL  wwid naa.WWID
    generation  2
    reservation Write Exclusive, Registrants Only (we-ro), held by 0xa700010203000007
    registered  2 nexuses
      0xa                 iqn.2026-01.invalid.emulated:a,i,0x800000000001>1  this host, emu:q?nexus=a
      0xa700010203000007  iqn.2026-01.invalid.emulated:b,i,0x800000000001>1  holder  looks like qctl, node 3 of cluster 000102, serial 7
    would send
    impact
      nothing is lost
    note        emulated, behaviour standard: reservations apply only to processes on this host
    note        every path of this host is registered correctly: nothing to send
    token       TOKEN
    [0]
    ");
    assert_eq!(world.code("disk pr repair emu:q?nexus=a --yes"), 0);
    assert_eq!(world.code("disk pr repair emu:q?nexus=c --yes"), 24);
}

#[test]
fn a_trace_shows_every_command_and_its_answer() {
    let world = two_registrants();
    let output = world.output("--trace disk pr keys emu:q?nexus=a");
    let trace = String::from_utf8(output.stderr).unwrap();
    let cdbs: Vec<&str> = trace
        .lines()
        .filter_map(|line| line.strip_prefix("emu:q?nexus=a: cdb "))
        .filter_map(|line| line.split(" (").next())
        .collect();
    assert_snapshot!(cdbs.join("\n"), @"5e 03 00 00 00 00 00 10 00 00 GOOD");
}

#[test]
fn list_needs_no_disk_and_no_privilege() {
    let (document, code) = World::new().document("disk list");
    assert_eq!(code, 0);
    assert_eq!(document["privileges"].as_array().unwrap().len(), 7);
    assert_eq!(document["privileges"][0]["missing"], serde_json::json!([]));
}
