//! The settings with which a host would activate a group's volume itself.

use super::TestDir;
use quorum_core::data_disks::Source;
use quorum_resources::kinds::{BrokenRule, broken_rules};
use std::fs;
use std::os::unix::fs::symlink;
use std::path::PathBuf;

fn path(host: &TestDir, name: &str) -> PathBuf {
    let path = host.path().join(name);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    path
}

fn write(host: &TestDir, name: &str, text: &str) {
    fs::write(path(host, name), text).unwrap();
}

#[test]
fn crypttab_entry_is_found_by_any_name_of_the_device() {
    let host = TestDir::new();
    write(&host, "dev/dm-3", "");
    symlink("../../dm-3", path(&host, "dev/disk/by-uuid/1-2")).unwrap();
    symlink("../dm-3", path(&host, "dev/mapper/lun")).unwrap();
    for (entry, is_opened) in [
        ("db /dev/other none", true),
        ("old UUID=\"1-2\" /etc/key luks\r\n", true),
        ("old\t/dev/dm-3", true),
        ("db UUID=1-2 none luks,noauto", false),
        ("# db UUID=1-2", false),
        ("root UUID=3-4 none luks", false),
    ] {
        write(&host, "etc/crypttab", entry);
        for device in ["/dev/mapper/lun", "1-2"] {
            let broken = broken_rules(host.path(), &Source::Crypt(device.into(), "db".into()));
            assert_eq!(broken.len(), usize::from(is_opened), "{entry}, {device}");
        }
    }
}

#[test]
fn array_must_be_neither_listed_nor_assembled_automatically() {
    let host = TestDir::new();
    let line = "ARRAY /dev/md0 UUID=0000000a:00000002:00000003:00000004\n";
    write(&host, "own.conf", line);
    let source = Source::Array(
        path(&host, "own.conf").display().to_string(),
        "/dev/md0".into(),
    );
    let check = |text: &str| {
        write(&host, "etc/mdadm/mdadm.conf", text);
        broken_rules(host.path(), &source)
    };
    for text in [
        "",
        "#AUTO -all",
        "AUTO +1.x -all",
        "AUTO homehost -all",
        "AUTO +all\nAUTO -all",
    ] {
        assert!(
            matches!(check(text)[..], [BrokenRule::AutoAssembly { .. }]),
            "{text}"
        );
    }
    let ignored = line.replace("/dev/md0", "<ignore>");
    for text in [
        "AUTO -all\nARRAY /dev/md1 UUID=1:2:3:4",
        "aut +imsm # root\n\n  -all",
        &ignored,
    ] {
        assert_eq!(check(text), [], "{text}");
    }
    write(
        &host,
        "etc/mdadm/mdadm.conf.d/db.conf",
        &line.to_uppercase(),
    );
    let file = "/etc/mdadm/mdadm.conf.d/db.conf".to_owned();
    assert_eq!(check("AUTO -all"), [BrokenRule::ArrayListed { file }]);
}

#[test]
fn pool_must_not_be_imported_at_boot() {
    let host = TestDir::new();
    let check = |pool: &str| broken_rules(host.path(), &Source::Pool(pool.into()));
    assert_eq!(check("tank"), [BrokenRule::NoHostId]);
    write(&host, "etc/hostid", "1234");
    write(
        &host,
        "etc/zfs/zpool.cache",
        // As OpenZFS 2.1 writes it on x86.
        "\x20\0\0\0\x05\0\0\0\x01\0\0\0\x09\0\0\0name\0\0\0\0tank2\0\0\0",
    );
    assert_eq!(check("tank"), []);
    assert!(matches!(
        check("tank2")[..],
        [BrokenRule::PoolCached { .. }]
    ));

    let link = "etc/systemd/system/zfs-import.target.wants/zfs-import-scan.service";
    symlink("unit", path(&host, link)).unwrap();
    write(&host, "proc/spl/kstat/zfs/tank/state", "SUSPENDED\n");
    assert_eq!(
        check("tank"),
        [BrokenRule::PoolSuspended, BrokenRule::ImportScan]
    );
}
