//! Runs our iSCSI target on the host for one guest, to test it with third-party initiators.
//!
//! ```text
//!   guest: open-iscsi ── virtio-net ── QEMU user network, 10.0.2.2 ──► 127.0.0.1 ┐
//!   guest: sd ── virtio-scsi ── scsi-block ── QEMU's iSCSI driver ───────────────┤
//!                                                           qctl target serve ◄──┘
//! ```
//!
//! The target listens on two ports, because open-iscsi treats a second session to the same address
//! and port as a duplicate.

use anyhow::{Context as _, Result};
use quorum_arbiter::keeper::die_with_parent;
use serde_json::Value;
use std::fmt::Write as _;
use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};

/// The target's name.
const TARGET_NAME: &str = "iqn.2026-01.lab:ours";

/// A target process, which is killed on drop.
#[derive(Debug)]
pub(crate) struct HostTarget {
    process: Child,
    qctl: PathBuf,
    file: PathBuf,
    portals: Vec<String>,
}

impl HostTarget {
    /// Starts the target on a new file in this directory.
    pub(crate) fn start(qctl: &Path, dir: &Path) -> Result<Self> {
        static NEXT_TARGET_NUMBER: AtomicU64 = AtomicU64::new(0);
        let serial = NEXT_TARGET_NUMBER.fetch_add(1, Ordering::Relaxed);
        let file = dir.join(format!("served-{}-{serial}", std::process::id()));
        let any = ["127.0.0.1:0", "127.0.0.1:0"].map(str::to_owned);
        let mut served = Self {
            process: spawn_target(qctl, &file, &any)?,
            qctl: qctl.to_owned(),
            file,
            portals: Vec::new(),
        };
        served.portals = served.wait_for_portals()?;
        Ok(served)
    }

    /// Kills the target and restarts it on the same ports. Only its files survive.
    pub(crate) fn power_cycle(&mut self) -> Result<()> {
        self.process.kill()?;
        self.process.wait()?;
        self.process = spawn_target(&self.qctl, &self.file, &self.portals)?;
        self.wait_for_portals().map(drop)
    }

    /// Waits until the target is listening, and returns its portals.
    fn wait_for_portals(&mut self) -> Result<Vec<String>> {
        let mut line = String::new();
        let stdout = self.process.stdout.take().context("it was asked for")?;
        BufReader::new(stdout).read_line(&mut line)?;
        let listening: Value = serde_json::from_str(&line).context("our target does not listen")?;
        let url = listening["url"].as_str().context("it tells no URL")?;
        let portals = url.trim_start_matches("iscsi://").split('/').next();
        let portals = portals.unwrap_or_default().split(',');
        Ok(portals.map(str::to_owned).collect())
    }

    /// Returns the target's URL for nodes outside the guest.
    pub(crate) fn url(&self) -> String {
        format!("iscsi://{}/{TARGET_NAME}/0", self.portals[0])
    }

    /// Returns the directory for the files of nodes that run outside the guest. Each test case has
    /// its own directory, which isolates its nodes from those of other cases.
    pub(crate) fn host_files_dir(&self) -> PathBuf {
        self.file.with_extension("host")
    }

    /// Writes directly to the backing file, bypassing reservations.
    pub(crate) fn write(&self, offset: u64, byte: u8, length: u32) -> Result<()> {
        let file = std::fs::OpenOptions::new().write(true).open(&self.file)?;
        Ok(file.write_all_at(&vec![byte; length as usize], offset)?)
    }

    /// Returns the QEMU arguments for a network, and for one disk per initiator.
    pub(crate) fn qemu_args(&self, drives: &[String]) -> Vec<String> {
        let mut args = vec![
            "-netdev".to_owned(),
            "user,id=net".to_owned(),
            "-device".to_owned(),
            // No ROM, since the guest does not boot from the network.
            "virtio-net-pci,netdev=net,romfile=".to_owned(),
            "-device".to_owned(),
            "virtio-scsi-pci,id=scsi".to_owned(),
        ];
        let portal = &self.portals[0];
        for (index, name) in drives.iter().enumerate() {
            args.extend([
                "-blockdev".to_owned(),
                format!(
                    "driver=iscsi,node-name=drive{index},transport=tcp,portal={portal},target={TARGET_NAME},lun=0,\
                     initiator-name={name},cache.direct=on"
                ),
                "-device".to_owned(),
                format!("scsi-block,drive=drive{index},bus=scsi.0,share-rw=on"),
            ]);
        }
        args
    }

    /// Returns the start of the guest's setup script: variables with the target's name and ports.
    pub(crate) fn setup_script_prologue(&self) -> String {
        let mut text = format!("target={TARGET_NAME}\n");
        for (index, portal) in self.portals.iter().enumerate() {
            let port = portal.rsplit(':').next().unwrap_or_default();
            // Writing to a string cannot fail.
            let _ = writeln!(text, "port{}={port}", index + 1);
        }
        text
    }
}

fn spawn_target(qctl: &Path, file: &Path, portals: &[String]) -> Result<Child> {
    let mut command = Command::new(qctl);
    command
        .args([
            "--json",
            "target",
            "serve",
            "--size=64MiB",
            "--iqn",
            TARGET_NAME,
        ])
        .args(portals.iter().map(|portal| format!("--listen={portal}")))
        // Give the disk the same serial number in all guests, so that anything a guest kernel has
        // cached under that number stays valid.
        .args(["--serial=LAB0002", "--file"])
        .arg(file)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null());
    die_with_parent(&mut command);
    command.spawn().context("start qctl target serve")
}

impl Drop for HostTarget {
    fn drop(&mut self) {
        let _gone = self.process.kill();
        let _ended = self.process.wait();
        let _best_effort = std::fs::remove_file(&self.file);
        for extension in ["aptpl", "serial"] {
            let _may_not_exist = std::fs::remove_file(self.file.with_extension(extension));
        }
        let _may_not_exist = std::fs::remove_dir_all(self.host_files_dir());
    }
}
