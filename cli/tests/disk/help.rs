//! Help, completions, manual pages and usage errors.

use super::world::World;
use crate::shown::CliFixture as _;
use insta::assert_snapshot;

#[test]
fn help_lists_commands_and_examples() {
    let world = World::new();
    assert_snapshot!(world.run("disk -h"), @r"
    Inspect a shared disk, reserve it, reset it

    Usage: qctl disk [OPTIONS] <COMMAND>

    Commands:
      list       List this host's disks, and what this process may do with them
      show       Show a disk's identity, registrations and reservation
      status     Show whether a disk's owner is alive, and which hosts wait for the disk
      check      Check whether a disk is suitable as a quorum disk (read-only by default)
      watch      Print changes to a disk's reservations as they happen
      held       List the disks that this machine holds, and the nodes that wait for them
      hand-over  Hand a disk that this machine holds to another node
      pr         Persistent reservations (SCSI-3, NVMe)
      scsi2      SCSI-2 reservations
      reserve    Short for `scsi2 reserve`
      release    Short for `scsi2 release`
      reset      Reset the logical unit, target, bus or host adapter (dangerous)
      help       Print this message or the help of the given subcommand(s)

    Options:
      -h, --help     Print help (see more with '--help')
      -V, --version  Print version

    Global options:
          --json              Print JSON: one document, or one line for each event
          --trace             Print every command that is sent, its data, status and time, to stderr
          --color <WHEN>      Colours in text [default: auto] [possible values: auto, always, never]
          --initiator <IQN>   The name of this iSCSI initiator, for iscsi://… disks [env:
                              QCTL_INITIATOR=]
          --chap-file <FILE>  The file with CHAP names and secrets, for iscsi://… disks (its format:
                              `qctl target serve --help`) [env: QCTL_CHAP_FILE=]
          --ssh <HOST>        Ask the cluster node HOST (or USER@HOST) through ssh

    Specify a disk by its device path: /dev/sdX, /dev/sgN, /dev/disk/by-id/...,
    /dev/mapper/NAME or /dev/nvmeXnY. To try the commands without a real disk, use
    an emulated one: emu:FILE?nexus=NAME.

    Examples:
      qctl disk list                              list this host's disks
      qctl disk show 'emu:/tmp/quorum?nexus=a'    show the keys and the reservation
      qctl disk pr register 'emu:/tmp/quorum?nexus=a' --key 0xa
      qctl disk watch /dev/sdb                    watch for changes
    [0]
    ");
    assert_snapshot!(world.run("disk pr preempt -h"), @r"
    Remove another host's registrations, and take over its reservation (dangerous)

    Usage: qctl disk pr preempt [OPTIONS] <DISK>...

    Arguments:
      <DISK>...  One or more disks: /dev/sdX, /dev/sgN, /dev/disk/by-id/..., /dev/mapper/...,
                 /dev/nvmeXnY, iscsi://..., or emu:FILE?nexus=NAME

    Options:
          --timeout <DURATION>  How long one command may take [default: 10s]
          --via <WAY>           The interface used to send commands, if the disk supports several
                                [possible values: sg-io, ioc-pr, nvme]
          --victim <KEY>        The registrations to remove: a key, or `holder`
          --own-key             Allow this host's own key as the victim, and make it the default for
                                --victim
          --no-abort            Send PREEMPT instead of PREEMPT AND ABORT
          --type <TYPE>         The type to hold if the victim is the holder (default: the current type)
                                [possible values: we, ea, we-ro, ea-ro, we-ar, ea-ar]
          --key <KEY>           This host's key (default: the one that the disk reports)
      -h, --help                Print help (see more with '--help')
      -V, --version             Print version

    Consent:
          --yes            Carry out the plan; without this, it is printed and nothing is changed
          --if <TOKEN>     Only if the disk has not changed since the plan that printed this token
          --wwid <PREFIX>  Only if the disk's WWID starts with PREFIX; needed with --yes on /dev/sdX and
                           /dev/sgN names
          --dry-run        Print the plan and exit with 0; sends only reads

    Global options:
          --json              Print JSON: one document, or one line for each event
          --trace             Print every command that is sent, its data, status and time, to stderr
          --color <WHEN>      Colours in text [default: auto] [possible values: auto, always, never]
          --initiator <IQN>   The name of this iSCSI initiator, for iscsi://… disks [env:
                              QCTL_INITIATOR=]
          --chap-file <FILE>  The file with CHAP names and secrets, for iscsi://… disks (its format:
                              `qctl target serve --help`) [env: QCTL_CHAP_FILE=]
          --ssh <HOST>        Ask the cluster node HOST (or USER@HOST) through ssh

    This host must be registered. Preempting the holder takes over its reservation;
    preempting any other key only removes its registrations. The victim's queued
    commands are also aborted, unless --no-abort is given.

    An All Registrants reservation has no single holder. In that case --victim
    holder (or 0x0) removes all other registrants and takes the reservation in one
    step.

    --own-key preempts this host's own key. That removes it from dead paths and old
    sessions, or changes the type without a gap. The working paths are registered
    again.

    Examples:
      qctl disk pr preempt DISK --victim 0x1a2b
          prints what would happen, and a token
      qctl disk pr preempt DISK --victim 0x1a2b --yes --if TOKEN
      qctl disk pr preempt DISK --victim nexus:iqn.2026-01.example:node2 \
          --no-abort --dry-run
      qctl disk pr preempt DISK --victim holder
      qctl disk pr preempt DISK --own-key --type ea-ro
    [0]
    ");
}

#[test]
fn every_verb_of_disk_has_examples() {
    let world = World::new();
    for verb in [
        "list",
        "show",
        "check",
        "watch",
        "pr",
        "scsi2",
        "reserve",
        "release",
        "reset",
        "pr keys",
        "pr holder",
        "pr status",
        "pr capabilities",
        "pr audit",
        "pr register",
        "pr unregister",
        "pr reserve",
        "pr release",
        "pr clear",
        "pr preempt",
        "pr move",
        "pr replace-lost",
        "pr repair",
        "pr session",
        "scsi2 reserve",
        "scsi2 release",
    ] {
        let text = world.run(&format!("disk {verb} --help"));
        assert!(text.contains("Examples:\n  qctl disk "), "{verb}: {text}");
        assert!(text.ends_with("[0]\n"), "{verb}");
    }
}

#[test]
fn usage_errors_exit_with_1_instead_of_2() {
    let world = World::new();
    assert_snapshot!(world.run("disk pr register emu:q?nexus=a"), @r#"
    error: the following required arguments were not provided:
      --key <KEY>

    Usage: qctl disk pr register --key <KEY> <DISK>...

    For more information, try '--help'.
    [1]
    "#);
    assert_snapshot!(world.json("disk pr register emu:q?nexus=a"), @r#"
    {
      "schema": "error/1",
      "error": {
        "code": 1,
        "outcome": "none",
        "message": "the following required arguments were not provided:\n  --key <KEY>",
        "next": "Usage: qctl disk pr register --key <KEY> <DISK>...\n\nFor more information, try '--help'."
      }
    }
    [1]
    "#);
    assert_snapshot!(world.run("disk reset emu:q?nexus=a --lun --bus"), @r#"
    error: the argument '--lun' cannot be used with '--bus'

    Usage: qctl disk reset <--lun|--target|--bus|--host> <DISK>

    For more information, try '--help'.
    [1]
    "#);
}

#[test]
fn completions_and_pages_are_printed() {
    let world = World::new();
    for shell in ["bash", "zsh", "fish"] {
        assert!(
            world
                .run(&format!("completions {shell}"))
                .contains("preempt"),
            "{shell}"
        );
    }
    let page = world.run("man");
    assert!(page.contains(".SH \"EXIT STATUS\"") || page.contains(".SH EXIT STATUS"));
    assert_eq!(world.code("man pages"), 0);
    let pages = std::fs::read_dir(world.directory().join("pages"))
        .unwrap()
        .count();
    assert!(pages > 20, "{pages}");
    let main = std::fs::read_to_string(world.directory().join("pages/qctl.1")).unwrap();
    assert!(main.contains("sg_persist"));
}

#[test]
fn a_closed_pipe_is_no_error() {
    let world = World::new();
    let mut child = world
        .qctl("schema disk-show")
        .stdout(std::process::Stdio::piped())
        .stderr(std::process::Stdio::piped())
        .spawn()
        .unwrap();
    drop(child.stdout.take());
    let output = child.wait_with_output().unwrap();
    assert_eq!(output.status.code(), Some(0));
    assert_eq!(output.stderr, b"");
}

#[test]
fn options_of_other_tools_get_their_equivalents() {
    let world = World::new();
    for (typed, advice) in [
        ("disk pr --read-keys d", "qctl disk pr keys DISK"),
        ("-k d", "qctl disk pr keys DISK"),
        ("disk -ir d", "qctl disk pr holder DISK"),
        ("disk pr --out d", "qctl disk pr --help"),
        ("disk pr register d -S 1", "use --key"),
        ("disk pr preempt d --param-sark=1", "--victim with preempt"),
        ("disk pr reserve d -T5", "we-ro (5)"),
        ("disk pr register d --key 0x1 -Z", "use --aptpl"),
        ("sg_persist -o -C -K 1 d", "qctl disk pr clear DISK\n"),
        ("sg_reset --target d", "qctl disk reset d --target"),
    ] {
        let text = world.run(typed);
        assert!(
            text.contains(advice) && text.ends_with("[1]\n"),
            "{typed}: {text}"
        );
    }
    for typed in [
        "log show d -k",
        "disk pr register d -key",
        "disk pr keys d --colour",
    ] {
        let text = world.run(typed);
        assert!(
            text.contains("Usage:") && !text.contains("sg_persist"),
            "{typed}: {text}"
        );
    }
}

#[test]
fn commands_suggested_for_sg_persist_parse() {
    let world = World::new();
    for letter in "krscGIRLCPAMz".chars() {
        let (document, _) = world.document(&format!("disk pr -{letter}"));
        let next = document["error"]["next"].as_str().unwrap();
        let line = next
            .strip_prefix("qctl ")
            .unwrap()
            .replace("DISK", "emu:q?nexus=a");
        let text = world.run(&line.replace("KEY", "0x1").replace("TYPE", "we"));
        assert!(!text.contains("try '--help'"), "{next}: {text}");
    }
}
