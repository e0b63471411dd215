//! Checks that the shipped systemd units support their intended uses.

use crate::folder::Folder;
use std::path::Path;
use std::process::Command;

fn unit(name: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("dist")
        .join(name);
    std::fs::read_to_string(path).unwrap()
}

fn settings(unit: &str) -> impl Iterator<Item = (&str, &str)> {
    let lines = unit.lines().filter(|line| !line.starts_with('#'));
    lines.filter_map(|line| line.split_once('='))
}

#[test]
fn unit_starts_even_if_the_disk_appears_late() {
    for name in ["qctl-arbitrate@.service", "qctl-run@.service"] {
        let unit = unit(name);
        let wanted_by = settings(&unit).find(|(setting, _)| *setting == "WantedBy");
        // The device must pull in the unit. A systemd target would wait only 90 s for the device,
        // and would never start the unit after that.
        assert!(wanted_by.unwrap().1.ends_with(".device"), "{name}");
    }
}

#[test]
fn unit_starts_if_the_disk_was_there_before_systemd_and_delays_no_boot() {
    for name in ["qctl-arbitrate@.service", "qctl-run@.service"] {
        let unit = unit(name);
        for needed in [
            ("WantedBy", "multi-user.target"),
            ("DefaultDependencies", "no"),
            ("Conflicts", "shutdown.target"),
        ] {
            assert!(
                settings(&unit).any(|one| one == needed),
                "{name}: {needed:?}"
            );
        }
    }
}

#[test]
fn run_unit_takes_any_disk_and_removes_an_address_that_is_left() {
    let unit = unit("qctl-run@.service");
    let has = |name, text| settings(&unit).any(|it| it.0 == name && it.1.contains(text));
    assert!(!has("Requires", ".device"));
    assert!(has("ExecStart", " ${QCTL_DISK} "));
    assert!(has("ExecStopPost", "arbitrate --clean-up"));
}

#[test]
fn run_unit_does_not_sandbox_the_service() {
    let unit = unit("qctl-run@.service");
    let restricts = |setting: &str| {
        ["Protect", "Private", "Restrict", "System", "Capability"]
            .iter()
            .any(|start| setting.starts_with(start))
            || ["DynamicUser", "User", "NoNewPrivileges"].contains(&setting)
    };
    let found = settings(&unit).find(|(setting, _)| restricts(setting));
    assert_eq!(found, None);
}

#[test]
fn units_stop_before_iscsi_and_multipath() {
    let names = [
        "qctl-arbitrate@.service",
        "qctl-run@.service",
        "qctl-shutdown.service",
    ];
    for name in names {
        let unit = unit(name);
        let after = settings(&unit).filter(|(setting, _)| *setting == "After");
        let after: Vec<&str> = after.flat_map(|(_, units)| units.split(' ')).collect();
        for disks in ["open-iscsi.service", "iscsi.service", "multipathd.service"] {
            assert!(after.contains(&disks), "{name}: {disks}");
        }
    }
}

#[test]
fn arbitrate_unit_shares_the_locks_but_takes_no_runtime_file() {
    let has_host = nix::unistd::geteuid().is_root()
        && Path::new("/lib/systemd/systemd").exists()
        && quorum_arbiter::keeper::Cgroup::root().unwrap().is_some();
    if !has_host {
        return test_support::skip("it needs root, cgroup2 and systemd");
    }
    let _namespace = test_support::lock_for_mount_namespace();
    let sources = Path::new(env!("CARGO_MANIFEST_DIR"));
    let folder = Folder::new();
    let [script, unit] = [
        "tests/arbitrate/shares-locks.sh",
        "dist/qctl-arbitrate@.service",
    ]
    .map(|file| {
        let copy = folder.file(file.rsplit('/').next().unwrap());
        std::fs::copy(sources.join(file), &copy).unwrap();
        copy
    });
    let ended = Command::new(sources.join("../quorum/tests/kinds_unit/host.sh"))
        .args([script.parent().unwrap(), &script, &unit])
        .output()
        .unwrap();
    let beside_root = "/run/qctl directory root\n/run/qctl/nexus+other regular file root\n\
                       /run/qctl/secret regular file root\nroot\nunit\nunit\n";
    assert_eq!(
        String::from_utf8_lossy(&ended.stdout),
        format!("{beside_root}{beside_root}unit\n"),
        "{}",
        String::from_utf8_lossy(&ended.stderr)
    );
    assert!(ended.status.success());
}
