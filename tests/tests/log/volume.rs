//! A temporary file system on a loop device.

use nix::sched::{CloneFlags, unshare};
use std::path::{Path, PathBuf};
use std::process::Command;
use test_support::Scratch;

/// The file system type.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    Ext4,
    /// NTFS, served by the user-space process ntfs-3g.
    Ntfs,
}

/// A file system mounted inside a per-test directory.
pub(crate) struct Volume {
    dir: Scratch,
    node: String,
    kind: Kind,
}

/// Runs a program to completion.
pub(crate) fn run(program: &str, arguments: &[&str]) -> Result<String, String> {
    let output = Command::new(program)
        .args(arguments)
        .output()
        .map_err(|error| format!("{program}: {error}"))?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned());
    }
    let stderr = String::from_utf8_lossy(&output.stderr).trim().to_owned();
    Err(format!("{program} {}: {stderr}", arguments.join(" ")))
}

impl Volume {
    /// Creates and mounts a volume that only this thread and its children can see.
    pub(crate) fn new(kind: Kind) -> Result<Self, String> {
        if !nix::unistd::geteuid().is_root() {
            return Err("a loop device and a mount need root".to_owned());
        }
        // Use a private mount namespace. Otherwise, any namespace created on the host during the
        // test would keep a copy of the mount, and mounting the device again would return the old,
        // failed file system.
        unshare(CloneFlags::CLONE_NEWNS).map_err(|error| format!("unshare: {error}"))?;
        run("mount", &["--make-rprivate", "/"])?;
        let dir = Scratch::dir();
        let image = dir.join("image");
        std::fs::File::create(&image)
            .and_then(|file| file.set_len(32 << 20))
            .unwrap();
        let image = image.display().to_string();
        let node = run("losetup", &["--find", "--show", &image])?;
        let volume = Self { dir, node, kind };
        std::fs::create_dir_all(volume.root()).unwrap();
        match kind {
            Kind::Ext4 => run("mkfs.ext4", &["-q", "-F", &volume.node])?,
            Kind::Ntfs => run("mkntfs", &["-q", "-Q", "-F", &volume.node])?,
        };
        volume.mount()?;
        Ok(volume)
    }

    /// Returns the mount point.
    pub(crate) fn root(&self) -> PathBuf {
        self.dir.join("root")
    }

    /// Returns a directory outside the volume.
    pub(crate) fn outside_dir(&self) -> &Path {
        &self.dir
    }

    pub(crate) fn mount(&self) -> Result<(), String> {
        let root = self.root().display().to_string();
        match self.kind {
            Kind::Ext4 => run("mount", &["-t", "ext4", &self.node, &root])?,
            Kind::Ntfs => run("ntfs-3g", &[&self.node, &root])?,
        };
        Ok(())
    }

    pub(crate) fn unmount(&self) -> Result<(), String> {
        run("umount", &[&self.root().display().to_string()]).map(|_| ())
    }

    /// Fills the volume completely.
    pub(crate) fn fill(&self) {
        let block = vec![0x5a; 1 << 16];
        let mut file = std::fs::File::create(self.root().join("rest")).unwrap();
        while std::io::Write::write_all(&mut file, &block).is_ok() {}
        drop(file.sync_all());
        assert!(
            std::fs::write(self.root().join("more"), &block).is_err(),
            "it is full"
        );
    }

    /// Kills the ntfs-3g process that serves the volume.
    pub(crate) fn kill_server(&self) -> Result<(), String> {
        // Match on the device argument, which is unique to this test.
        for entry in std::fs::read_dir("/proc").map_err(|error| error.to_string())? {
            let Ok(entry) = entry else { continue };
            let line = std::fs::read(entry.path().join("cmdline")).unwrap_or_default();
            let words: Vec<&[u8]> = line.split(|byte| *byte == 0).collect();
            if words
                .first()
                .is_some_and(|program| program.ends_with(b"ntfs-3g"))
                && words.get(1) == Some(&self.node.as_bytes())
            {
                let number = entry.file_name().to_string_lossy().parse::<i32>();
                let process = nix::unistd::Pid::from_raw(number.map_err(|e| e.to_string())?);
                return nix::sys::signal::kill(process, nix::sys::signal::Signal::SIGKILL)
                    .map_err(|error| error.to_string());
            }
        }
        Err(format!("no ntfs-3g serves {}", self.node))
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        // Ignore errors, since the setup may be incomplete.
        drop(run("umount", &["-l", &self.root().display().to_string()]));
        drop(run("losetup", &["--detach", &self.node]));
    }
}
