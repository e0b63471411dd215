//! Disks of other software: how they are named, and which commands leave them alone.

use super::world::World;
use crate::shown::CliFixture as _;
use qlog::Storage as _;
use quorum_arbiter::lun::Lun;
use std::time::Duration;

const MIB: u64 = 1 << 20;
const LOCKSPACE: &[u8] = b"\x10\x20\x21\x12";

impl World {
    /// Creates the disk `q` with these bytes at these offsets.
    fn with_content(pieces: &[(u64, &[u8])]) -> Self {
        let world = Self::new();
        let name = format!("emu:{}/q?nexus=maker&size=16M", world.directory().display());
        let mut disk = scsi::disk::open(&name, &Default::default()).unwrap();
        let storage = Lun::on_disk(&mut disk, Duration::from_secs(60))
            .unwrap()
            .unfenced();
        for (offset, bytes) in pieces {
            let (start, mut block) = (offset / 4096 * 4096, [0; 4096]);
            storage.read_at(start, &mut block).unwrap();
            block[usize::try_from(offset - start).unwrap()..][..bytes.len()].copy_from_slice(bytes);
            storage.write_at(start, &block).unwrap();
        }
        storage.flush().unwrap();
        world
    }

    #[track_caller]
    fn assert_prints(&self, line: &str, code: i32, words: &str) {
        let page = self.run(line);
        assert!(
            page.contains(words) && page.ends_with(&format!("[{code}]\n")),
            "{line}: {page}"
        );
    }
}

const ARBITRATE: &str = "arbitrate --host-files . emu:q?nexus=a";

#[test]
#[ignore = "slow"]
fn content_of_other_clusters_is_named_and_refused() {
    let vmfs_in_gpt = [
        (512, &b"EFI PART"[..]),
        (512 + 72, &[2, 0, 0, 0, 0, 0, 0, 0, 128, 0, 0, 0, 128]),
        (1024 + 128, b"any type"),
        (1024 + 128 + 32, &[0, 8]),
        (2 * MIB, b"\x0d\xd0\x01\xc0"),
    ];
    let asm_in_logical_partition = [
        (450, &[5, 0, 0, 0, 0, 8][..]),
        (510, b"\x55\xaa"),
        (MIB + 450, &[0x83, 0, 0, 0, 63]),
        (MIB + 510, b"\x55\xaa"),
        (MIB + 63 * 512 + 32, b"ORCLDISK"),
    ];
    for (pieces, what) in [
        (&vmfs_in_gpt[..], "a VMFS volume in partition 2"),
        (
            &asm_in_logical_partition,
            "an Oracle ASM disk in partition 5",
        ),
        (&[(0, &b"SBD_SBD_"[..])], "an SBD device"),
        (&[(0, &b"SFEX"[..])], "an sfex lock disk"),
        (&[(2 * MIB, LOCKSPACE)], "a sanlock lockspace"),
        (
            &[(512, &b"LABELONE"[..]), (5000, b"lock_type = \"dlm\"")],
            "shared through dlm",
        ),
    ] {
        let world = World::with_content(pieces);
        world.assert_prints(&format!("{ARBITRATE} -- true"), 113, what);
        world.assert_prints(&format!("{ARBITRATE} --log disk -- true"), 113, what);
        world.assert_prints("log create emu:q?nexus=a --yes", 107, what);
        world.assert_prints("disk check emu:q?nexus=a", 36, what);
        assert_eq!(world.state("q"), "none:");
        world.run_pr("register emu:q?nexus=a --key 0xa");
        for verb in ["show", "list --reservations", "pr status"] {
            world.assert_prints(&format!("disk {verb} emu:q?nexus=a"), 0, what);
        }
        for verb in ["pr reserve --type we", "scsi2 reserve"] {
            world.assert_prints(&format!("disk {verb} emu:q?nexus=a"), 113, what);
        }
        assert_eq!(world.state("q"), "none: a=0xa");
        world.run_pr("reserve --type we emu:q?nexus=a --accept-shared-content");
    }
}

#[test]
fn plain_file_systems_and_accepted_content_are_arbitrated() {
    for (magic, option) in [(&b"XFSB"[..], ""), (b"SBD_SBD_", "--accept-shared-content")] {
        let world = World::with_content(&[(0, magic), (MIB, LOCKSPACE)]);
        let page = world.run(&format!("{ARBITRATE} {option} -- true"));
        assert!(page.contains("waiting"), "{page}");
    }
}

/// Returns the command with which the refusal of `disk` ends.
fn erasing_command(world: &World, disk: &str) -> String {
    let (refusal, code) = world.document(&format!("arbitrate --host-files . {disk}"));
    assert_eq!(code, 113);
    let next = refusal["error"]["next"].as_str().unwrap();
    next.lines().last().unwrap().replace('\'', "")
}

#[test]
fn advice_for_an_old_signature_erases_it() {
    let leases = [0, 1, 2, 4, 8].map(|at| (at * MIB, LOCKSPACE));
    for pieces in [&[(0, &b"SBD_SBD_"[..])][..], &leases] {
        let world = World::with_content(pieces);
        let command = erasing_command(&world, "emu:q?nexus=a");
        assert_eq!(world.code(command.strip_prefix("qctl ").unwrap()), 0);
        let page = world.run(&format!("{ARBITRATE} -- true"));
        assert!(page.contains("waiting"), "{page}");
    }
}

#[test]
fn a_signature_among_the_records_of_a_log_is_only_data() {
    let world = World::with_content(&[(0, b"QLOG-SB\0"), (65_536, b"\x01\x16\x19\x70")]);
    let page = world.run("disk pr status emu:q?nexus=a");
    assert!(
        page.contains("a quorum log") && !page.contains("GFS2"),
        "{page}"
    );
}

#[test]
fn partition_tables_that_loop_or_point_nowhere_are_harmless() {
    let world = World::with_content(&[
        (450, &[5]),
        (466, &[5]),
        (510, b"\x55\xaaEFI PART"),
        (512 + 72, &[0xff; 12]),
        (512 + 84, &[128]),
    ]);
    world.assert_prints("disk show emu:q?nexus=a", 0, "a GUID partition table");
}

#[test]
fn log_create_finds_data_anywhere_and_fits_its_segments() {
    let world = World::with_content(&[(7 * MIB + 99, b"x")]);
    world.assert_prints("log create emu:q?nexus=a", 107, "7 MiB from its start");
    let create = "log create new --size 64MiB --segments 16 --dry-run";
    world.assert_prints(create, 0, "2 MiB");
    world.assert_prints(&format!("{create} --segment-size 4MiB"), 1, "leave no room");
    nix::unistd::mkfifo(
        &world.directory().join("fifo"),
        nix::sys::stat::Mode::S_IRWXU,
    )
    .unwrap();
    world.assert_prints("log show fifo", 1, "neither a file nor a block device");
}

#[test]
fn keys_are_named_by_their_format() {
    for (key, guess) in [
        (0x666e_0001, "fence_scsi"),
        (0xfe00_0000_0000_0001, "fence_qctl"),
        (0x1000_0000_0005_0007, "lvmpersist, host 7"),
        (
            u64::from_be_bytes(*b"VFDEED0A"),
            "Veritas, node 10 of cluster 57069",
        ),
        (u64::from_be_bytes(*b"BPGR0001"), "Veritas, node 1"),
    ] {
        let world =
            World::after_commands(&[&format!("disk pr register emu:q?nexus=a --key {key:#x}")]);
        world.assert_prints(
            "disk pr status emu:q?nexus=b",
            0,
            &format!("looks like {guess}\n"),
        );
        world.assert_prints(
            "disk list --reservations emu:q?nexus=b",
            0,
            "keys look like",
        );
    }
}

#[test]
fn a_scsi2_reservation_is_reported_and_only_its_holder_releases_it() {
    for behaviour in ["tgt", "standard"] {
        let world =
            World::after_commands(&[&format!("disk reserve emu:q?nexus=a&behaviour={behaviour}")]);
        world.assert_prints(
            "disk list --reservations emu:q?nexus=b",
            0,
            "SCSI-2 reservation",
        );
        assert_eq!(world.code("disk pr holder emu:q?nexus=b"), 24);
        world.assert_prints(
            "disk release emu:q?nexus=b",
            24,
            "still has a SCSI-2 reservation",
        );
        assert_eq!(world.code("disk release emu:q?nexus=a"), 0);
    }
}

#[test]
fn a_groups_data_disk_is_neither_released_nor_cleared_by_mistake() {
    let world = World::after_commands(&[
        "disk pr register emu:q?nexus=a --key 0xa812345600000007",
        "disk pr reserve emu:q?nexus=a --type we-ro",
    ]);
    world.assert_prints("disk release emu:q?nexus=a", 24, "qctl disk pr release");
    let clear = "disk pr clear emu:q?nexus=b --unregistered --wait 1ms --yes";
    world.assert_prints(clear, 107, "--group-is-down");
    assert_eq!(world.state("q"), "we-ro: a=0xa812345600000007*");
    assert_eq!(world.code(&format!("{clear} --group-is-down")), 0);
    assert_eq!(world.state("q"), "none:");
}

#[test]
fn several_disks_are_checked_in_one_table() {
    let world = World::with_content(&[(0, b"SBD_SBD_")]);
    world.run_pr("register emu:other?nexus=a --key 0xa");
    let check = "disk check emu:q?nexus=a emu:other?nexus=a";
    world.assert_prints(check, 36, "not-shared");
    let (table, code) = world.document(&format!("{check} emu:missing?nexus=a"));
    assert_eq!(table["disks"][0]["check"]["verdict"], "unfit");
    assert_eq!(
        table["disks"][1]["check"]["disk"]["name"],
        "emu:other?nexus=a"
    );
    assert!(code != 0 && table["disks"][2]["code"] == code, "{table:#}");
}

#[test]
fn undeclared_scsi2_reservations_are_tested() {
    for (fault, answer) in [("", "passed"), ("; RESERVE: lie", "failed")] {
        let world = World::new();
        let mut check =
            world.qctl("--json disk check emu:q?nexus=a --destructive --second emu:q?nexus=b");
        check.arg(format!(
            "--fault=PR-IN: sense 05/20/00; opcode a3: sense 05/20/00{fault}"
        ));
        let report: serde_json::Value =
            serde_json::from_slice(&check.output().unwrap().stdout).unwrap();
        let point = |name| {
            &report["points"]
                .as_array()
                .unwrap()
                .iter()
                .find(|point| point["name"] == name)
                .unwrap()["answer"]
        };
        assert_eq!(point("spc2-excludes"), answer);
        assert_eq!(point("reservations") == "failed", answer == "failed");
    }
}
