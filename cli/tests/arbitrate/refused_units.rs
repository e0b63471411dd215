//! `qctl check-units`, which the packages run, with a stand-in for `systemctl show`.

use super::world::World;
use crate::lateness::retry_if_late;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

impl World {
    /// Enables a unit that runs `line` and has the further `properties`.
    fn enable(&self, unit: &str, line: &str, properties: &str) {
        std::fs::create_dir_all(self.file("units/disk.device.wants")).unwrap();
        std::fs::write(self.file(&format!("units/disk.device.wants/{unit}")), "").unwrap();
        let shown = format!(
            "ExecStart={{ path=x ; argv[]={line} ; ignore_errors=no ; pid=0 }}\n{properties}\n\
             Id={unit}\n\n"
        );
        std::fs::write(self.file(unit), shown).unwrap();
    }

    /// Returns the exit code and the warning about each unit.
    fn check_units(&self) -> (Option<i32>, Vec<String>) {
        let systemctl = self.file("systemctl");
        std::fs::write(&systemctl, "#!/bin/sh\nshift 4\nexec /bin/cat \"$@\"\n").unwrap();
        std::fs::set_permissions(systemctl, std::fs::Permissions::from_mode(0o755)).unwrap();
        let output = Command::new(env!("CARGO_BIN_EXE_qctl"))
            .args(["check-units", "units"])
            .current_dir(self.directory())
            .env("PATH", self.directory())
            .output()
            .unwrap();
        let printed = String::from_utf8(output.stderr).unwrap();
        let warnings = printed.split("qctl: warning: ").skip(1).map(str::to_owned);
        (output.status.code(), warnings.collect())
    }
}

#[test]
fn only_refused_units_are_named_and_the_owner_is_not_disturbed() {
    retry_if_late(|| {
        let world = World::new();
        let mut owner = world.start(1, &[], &[]);
        owner.until("owner");
        let disk = world.disk(1);
        let run = format!("/usr/bin/qctl arbitrate --again $ARGS {disk} -- $COMMAND");
        let options = |options: &str| format!("Environment=\"ARGS={options}\" COMMAND=true");
        let only_scsi2 = "'--fault=opcode 5e: sense 05/20/00'";
        world.enable("fine@1.service", &run, &options("--node 1"));
        let chosen = options(&format!("--mode scsi2 {only_scsi2}"));
        world.enable("chosen.service", &run, &chosen);
        world.enable("other.service", "/bin/echo arbitrate --unknown", "");
        assert_eq!(world.check_units(), (Some(0), Vec::new()));

        let file = world.file("defaults");
        std::fs::write(&file, "# Options\nARGS=\"--then date\"\n").unwrap();
        let from_file = format!("EnvironmentFiles={} (ignore_errors=no)", file.display());
        let missing = world.file("missing").display().to_string();
        let mount = format!("--mount /dev/null:{}", world.directory().display());
        let refused = [
            ("a.service", options(only_scsi2), "--mode scsi2"),
            ("b@1.service", options("") + "\n" + &from_file, "--then"),
            (
                "c.service",
                format!("Environment=COMMAND={missing}"),
                &missing,
            ),
            ("d.service", options(&mount), "--accept-unfenced-mount"),
        ];
        for (unit, properties, _) in &refused {
            world.enable(unit, &run, properties);
        }
        let (code, warnings) = world.check_units();
        assert_eq!(
            (code, warnings.len()),
            (Some(36), refused.len()),
            "{warnings:#?}"
        );
        for (warning, (unit, _, reason)) in warnings.iter().zip(refused) {
            assert!(
                warning.starts_with(unit) && warning.contains(reason),
                "{warning}"
            );
        }
        assert_eq!((owner.count("stopped"), world.registrations()), (0, 1));
    });
}
