//! Checks that the shipped systemd units support their intended uses.

use std::path::Path;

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
