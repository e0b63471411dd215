//! The test fixture: a disk, the hosts' files, and `qctl arbitrate` processes whose events a test
//! reads.

use crate::folder::Folder;
use crate::lateness::retry_timing_option;
pub(crate) use crate::running::{RunningProcess, WAIT_TIMEOUT, until};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// An emulated disk and the files of the hosts that share it.
pub(crate) struct World(Folder);

impl World {
    pub(crate) fn new() -> Self {
        Self(Folder::for_quorum_disks())
    }

    pub(crate) fn directory(&self) -> &Path {
        &self.0.0
    }

    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.0.file(name)
    }

    pub(crate) fn disk(&self, node: u8) -> String {
        format!("emu:{}?nexus=n{node}", self.file("disk").display())
    }

    /// Builds the command `qctl --json arbitrate OPTIONS DISK` for `node`.
    pub(crate) fn qctl(&self, node: u8, options: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_qctl"));
        command
            .args(["--json", "arbitrate", &format!("--node={node}")])
            .args(options)
            .args(retry_timing_option(options))
            .arg("--host-files")
            .arg(self.directory())
            .arg(self.disk(node))
            .env_remove("NOTIFY_SOCKET")
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        command
    }

    pub(crate) fn start(&self, node: u8, options: &[&str], command: &[&str]) -> RunningProcess {
        let mut qctl = self.qctl(node, options);
        if !command.is_empty() {
            qctl.arg("--").args(command);
        }
        RunningProcess::spawn(qctl)
    }

    /// Returns the number of registrations, as seen from an unrelated nexus.
    pub(crate) fn registrations(&self) -> usize {
        let name = format!("emu:{}?nexus=stranger", self.file("disk").display());
        let unit = scsi::emulated::snapshot_unit(&name, WAIT_TIMEOUT).unwrap();
        unit.persistent_state().registrations.len()
    }

    /// Waits for a process to write a number to the file `name`, and returns it.
    pub(crate) fn wait_for_number_in_file(&self, name: &str) -> i32 {
        let file = self.file(name);
        until("a process to say who it is", || {
            std::fs::read_to_string(&file).ok()?.trim().parse().ok()
        })
    }
}

/// Waits until the process is gone or is a zombie.
pub(crate) fn until_dead(pid: i32) {
    crate::running::until_safe("a process to die", || {
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
        let state = stat.rsplit_once(") ").map(|(_, rest)| rest.as_bytes()[0]);
        matches!(state, None | Some(b'Z' | b'X'))
    });
}

pub(crate) fn is_alive(pid: i32) -> bool {
    Path::new(&format!("/proc/{pid}")).exists()
}

/// Uses another nexus to clear the owner's registration. Retries if the owner removes that nexus's
/// key first.
pub(crate) fn depose_owner(world: &World) {
    const EXIT_UNIT_ATTENTION: i32 = 6;
    const EXIT_RESERVATION_CONFLICT: i32 = 24;
    /// The owner has removed the key before `register` could read it back.
    const EXIT_UNCONFIRMED: i32 = 112;
    let stranger = format!("emu:{}?nexus=stranger", world.file("disk").display());
    until("a CLEAR between two rounds of the defence", || {
        for verb in [
            &["register", "--key=0x77"][..],
            &["clear", "--key=0x77", "--yes"],
        ] {
            let pr = Command::new(env!("CARGO_BIN_EXE_qctl"))
                .args(["disk", "pr"])
                .args(verb)
                .arg(&stranger)
                .output()
                .unwrap();
            if matches!(
                (verb[0], pr.status.code()),
                (_, Some(EXIT_UNIT_ATTENTION | EXIT_RESERVATION_CONFLICT))
                    | ("register", Some(EXIT_UNCONFIRMED))
            ) {
                return None;
            }
            assert!(pr.status.success(), "{verb:?}: {pr:?}");
        }
        Some(())
    });
}
