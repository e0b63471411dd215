//! Missing, invalid and damaged logs each give a clear message, a next step and the right exit
//! code.

use super::world::World;
use crate::shown::CliFixture as _;
use insta::assert_snapshot;
use std::os::unix::fs::PermissionsExt;

const VERBS: [&str; 5] = [
    "show q",
    "verify q",
    "dump q",
    "checkpoint q",
    "salvage q new",
];

#[test]
fn missing_file_is_reported() {
    assert_snapshot!(World::new().run("log show q"), @r"
    error: q: cannot access it: No such file or directory
      next: check the path; `qctl log create` creates a log in an existing directory
    [105]
    ");
    for verb in VERBS {
        assert_eq!(World::new().code(&format!("log {verb}")), 105, "{verb}");
    }
}

#[test]
fn file_without_a_log_is_reported() {
    let world = World::new();
    for content in [
        vec![],
        b"letters".to_vec(),
        vec![0; 1 << 20],
        vec![0xa5; 1 << 20],
    ] {
        std::fs::write(world.path("q"), &content).unwrap();
        for verb in VERBS {
            let (error, code) = world.document(&format!("log {verb}"));
            assert_eq!(
                (code, &error["error"]["outcome"]),
                (105, &"none".into()),
                "{verb}"
            );
        }
        assert!(!world.path("new").exists());
    }
    assert_snapshot!(world.run("log show q"), @r"
    error: q: no log here: no superblock was found
      next: check the path; `qctl log create` creates a log
    [105]
    ");
    assert_snapshot!(world.run("log show ."), @r"
    error: .: cannot open it: neither a file nor a block device
      next: specify a file or a block device
    [1]
    ");
}

#[test]
fn a_fifo_is_refused_without_waiting_for_its_other_end() {
    let world = World::new();
    nix::unistd::mkfifo(&world.path("q"), nix::sys::stat::Mode::S_IRWXU).unwrap();
    let error = qlog::storage::FileStorage::open(&world.path("q")).unwrap_err();
    assert_eq!(error.to_string(), "neither a file nor a block device");
}

#[test]
fn truncated_log_is_reported() {
    let world = World::with_used_log();
    let bytes = std::fs::read(world.path("q")).unwrap();
    std::fs::write(world.path("q"), &bytes[..700_000 / 4096 * 4096]).unwrap();
    let printed = world.run("log show q");
    assert!(
        printed.contains("the region was truncated to 696320 bytes, but the log needs 1048576"),
        "{printed}"
    );
    assert!(printed.ends_with("[3]\n"), "{printed}");
    assert_eq!(world.document("log verify q").1, 36);
    assert_eq!(world.document("log salvage q new").1, 3);
    // A length that is not a multiple of the block size.
    std::fs::write(world.path("q"), &bytes[..700_001]).unwrap();
    for verb in ["show q", "verify q"] {
        assert!(
            [3, 36].contains(&world.document(&format!("log {verb}")).1),
            "{verb}"
        );
    }
}

/// Applies `change` to the given superblock copies. Then recomputes their checksums, which cover
/// everything from byte 16 on.
fn alter_superblocks(world: &World, copies: &[u64], change: impl Fn(&mut [u8])) {
    let mut bytes = std::fs::read(world.path("q")).unwrap();
    let id = [0_u8; 16];
    for &offset in copies {
        let at = usize::try_from(offset).unwrap();
        let place = &mut bytes[at..at + 4096];
        change(place);
        // A superblock's checksum is seeded with a zero log id, generation 0 and the superblock's
        // offset.
        let mut seeded = id.to_vec();
        seeded.extend_from_slice(&0_u64.to_le_bytes());
        seeded.extend_from_slice(&offset.to_le_bytes());
        seeded.extend_from_slice(&place[16..]);
        let (ieee, castagnoli) = (crc(0xEDB8_8320, &seeded), crc(0x82F6_3B78, &seeded));
        place[8..12].copy_from_slice(&ieee.to_le_bytes());
        place[12..16].copy_from_slice(&castagnoli.to_le_bytes());
    }
    std::fs::write(world.path("q"), bytes).unwrap();
}

/// Computes a reflected 32-bit CRC, bit by bit.
fn crc(polynomial: u32, bytes: &[u8]) -> u32 {
    !bytes.iter().fold(u32::MAX, |crc, byte| {
        (0..8).fold(crc ^ u32::from(*byte), |crc, _| {
            (crc >> 1) ^ if crc & 1 == 1 { polynomial } else { 0 }
        })
    })
}

fn current_superblock_offsets(world: &World) -> Vec<u64> {
    let (shown, _) = world.document("log show q");
    let copies = shown["superblocks"].as_array().unwrap().iter();
    copies
        .filter(|copy| copy["counts"] == true)
        .map(|copy| copy["offset"].as_u64().unwrap())
        .collect()
}

#[test]
fn newer_format_is_refused() {
    let world = World::with_log();
    alter_superblocks(&world, &current_superblock_offsets(&world), |place| {
        place[16] = 2;
    });
    assert_snapshot!(world.run("log show q"), @r"
    error: q: unsupported format 2 with features 0x0: this program does not know it; use a newer version
      next: use the version of qctl that this cluster runs
    [9]
    ");
    for verb in VERBS {
        assert_eq!(world.document(&format!("log {verb}")).1, 9, "{verb}");
    }
}

#[test]
fn concurrent_owners_are_detected() {
    let world = World::with_used_log();
    let copies = current_superblock_offsets(&world);
    // Give the second copy a different owner, and leave the rest unchanged.
    alter_superblocks(&world, &copies[1..], |place| {
        let node = place
            .windows(4)
            .position(|word| word == 2_u32.to_le_bytes());
        let key = place
            .windows(8)
            .position(|word| word == 0xa7_u64.to_le_bytes())
            .unwrap();
        assert!(node.is_some());
        place[key] = 0xb8;
    });
    let printed = world.run("log show q");
    assert!(
        printed.contains("two superblocks of epoch 2 differ: two owners wrote concurrently"),
        "{printed}"
    );
    assert!(printed.ends_with("[3]\n"), "{printed}");
    let (verified, code) = world.document("log verify q");
    assert_eq!(
        (code, &verified["refused"]["kind"]),
        (36, &"two-owners".into())
    );
    assert_eq!(world.document("log dump q").1, 3);
    assert_eq!(world.document("log salvage q new").1, 3);
}

#[test]
fn log_without_an_intact_superblock_is_corrupt() {
    let world = World::with_log();
    for offset in current_superblock_offsets(&world) {
        world.damage(offset + 100, 1);
    }
    assert_snapshot!(world.run("log verify q"), @r"
    q  a file of 1 MiB
    good        14 superblock locations
    superblock slot 0 bank 1 copy 0: corrupt: this copy is damaged, and no other copy is usable (bytes 4096..8192); restore the log from a backup
    superblock slot 0 bank 1 copy 1: corrupt: this copy is damaged, and no other copy is usable (bytes 1019904..1024000); restore the log from a backup
    opens       no: every superblock is damaged (remnants found in 2 locations); restore the log from a backup
    verdict     corrupt
    [36]
    ");
    assert_eq!(world.document("log show q").1, 3);
}

#[test]
fn read_only_file_can_be_inspected() {
    let world = World::with_used_log();
    let only_read = std::fs::Permissions::from_mode(0o400);
    std::fs::set_permissions(world.path("q"), only_read).unwrap();
    for verb in [
        "show q",
        "verify q",
        "dump q",
        "checkpoint q",
        "salvage q new",
    ] {
        assert_eq!(world.code(&format!("log {verb}")), 0, "{verb}");
    }
}

#[test]
fn missing_permission_is_reported() {
    if !nix::unistd::geteuid().is_root() {
        return test_support::skip("it needs root to become another user");
    }
    let world = World::with_used_log();
    let nobody = 65534;
    let run = |arguments: &str| {
        let program = format!("{}/qctl", world.directory().display());
        // Let another process copy the executable. A file cannot be executed while this process, or
        // a freshly forked child, has it open for writing.
        let mut copy = std::process::Command::new("cp");
        let copied = copy.args([env!("CARGO_BIN_EXE_qctl"), &program]).status();
        assert!(copied.unwrap().success());
        let open = std::fs::Permissions::from_mode(0o755);
        std::fs::set_permissions(world.directory(), open).unwrap();
        let mut command = std::process::Command::new(program);
        std::os::unix::process::CommandExt::uid(&mut command, nobody);
        command
            .args(arguments.split(' '))
            .current_dir(world.directory());
        world.show(&command.output().unwrap())
    };
    assert_snapshot!(run("log show q"), @r"
    error: q: cannot open it: Permission denied
      next: run the command as root, or as a member of the group that owns the file or device
    [15]
    ");
    assert_snapshot!(run("log create new --size 1MiB"), @r"
    error: new: cannot open it for writing: Permission denied
      next: run the command as root, or as a member of the group that owns the file or device
    [15]
    ");
}

#[test]
fn invalid_arguments_are_rejected() {
    let world = World::with_log();
    assert_snapshot!(world.run("log dump q --from 3 --to 2"), @r"
    error: --from 3 is greater than --to 2
      next: give the smaller number to --from
    [1]
    ");
    assert_eq!(world.code("log dump q --from x"), 1);
    assert_eq!(
        world.code("log checkpoint q --object x"),
        1,
        "--object wants --out"
    );
    assert_eq!(world.code("log show"), 1);
    assert_eq!(world.code("log"), 1);
}
