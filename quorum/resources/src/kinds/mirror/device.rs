//! Controls one DRBD device: runs the DRBD tools, and provides the handlers that the kernel calls.
//!
//! The resource's directory holds these files:
//! * `drbd.conf`: marks the device as the cluster's, and has the handlers for the kernel's calls of
//!   `drbdadm`;
//! * `leads`: this node may be primary, so `fence-peer` waits for a reply;
//! * `alone`: that reply, which means that the record does not name the peer;
//! * `link`: the two addresses of the connection.

use super::connection::Connection;
use super::settings::{Settings, needs_no_quoting};
use super::state::{self, LocalDiskState, State};
use crate::kinds::standby::{PeerSecret, files, tool};
use crate::kinds::{Outcome, Trouble};
use nix::sys::signal::{Signal, kill};
use quorum_host::in_use;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Where `drbdadm` looks up the configuration of a device.
const DRBD_REGISTRY_DIR: &str = "/var/run/drbd";
/// DRBD's disk options. When the peer is lost, writes wait for the `fence-peer` handler. A disk
/// failure is recorded before DRBD detaches the disk. DRBD's default synchronisation rate is only a
/// few MB/s, or 250 kB/s under load.
const DISK_OPTIONS: [&str; 4] = [
    "--fencing=resource-and-stonith",
    "--on-io-error=call-local-io-error",
    "--c-fill-target=2048",
    "--c-min-rate=8192",
];
const DETACH_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Debug)]
pub(super) struct Device {
    pub(super) settings: Settings,
    directory: PathBuf,
}

impl Device {
    pub(super) fn new(settings: &Settings, folder: &Path) -> Self {
        Self {
            settings: settings.clone(),
            directory: folder.to_owned(),
        }
    }

    fn file(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }

    /// Returns whether the cluster has configured this DRBD minor number since the last boot.
    pub(super) fn is_ours(&self) -> bool {
        self.file("drbd.conf").exists()
    }

    /// Returns the device's state. A missing device counts as diskless.
    pub(super) fn state(&self) -> Result<State, Trouble> {
        Ok(state::read_device_state(self.settings.minor)?.unwrap_or_default())
    }

    fn run_drbdsetup(&self, arguments: &[&str]) -> Outcome {
        tool::run_short(tool::command("drbdsetup").args(arguments)).map(drop)
    }

    fn run_drbdsetup_on_minor(&self, verb: &str, more: &[&str]) -> Outcome {
        let minor = self.settings.minor.to_string();
        self.run_drbdsetup(&[&[verb, &minor], more].concat())
    }

    /// Changes the metadata of a volume that is not attached.
    pub(super) fn run_drbdmeta(&self, arguments: &[&str]) -> Outcome {
        let mut command = tool::command("drbdmeta");
        command.args(["--force", &self.settings.minor.to_string(), "v08"]);
        command
            .arg(&self.settings.volume)
            .arg("internal")
            .args(arguments);
        // The bitmap of a large volume takes minutes to write.
        tool::run(&mut command, &mut |_| Ok(())).map(drop)
    }

    /// Attaches the volume without connecting to the peer. An I/O error is recorded in the file
    /// `failed`.
    pub(super) fn bring_up(&self, me: IpAddr, failed: &Path) -> Outcome {
        let Settings { name, minor, .. } = &self.settings;
        let config = self.file("drbd.conf");
        files::put(&config, &self.config(me, failed)?)?;
        files::create_directory(Path::new(DRBD_REGISTRY_DIR))?;
        for link in self.registry_paths() {
            files::remove(&link)?;
            std::os::unix::fs::symlink(&config, &link).map_err(files::error_with_path(&link))?;
        }
        if state::read_device_state(*minor)?.is_none() {
            self.run_drbdsetup(&["new-resource", name])?;
            self.run_drbdsetup(&["new-minor", name, &minor.to_string(), "0"])?;
        }
        self.run_drbdmeta(&["apply-al"])?;
        let volume = self.settings.volume.to_string_lossy();
        let disks = [&volume, &volume, "internal"];
        self.run_drbdsetup_on_minor("attach", &[&disks[..], &DISK_OPTIONS].concat())?;
        self.record_metadata_location();
        Ok(())
    }

    /// Makes DRBD record the metadata's location for [`Self::move_metadata_to_end`].
    pub(super) fn record_metadata_location(&self) {
        let _best_effort = self.run_drbdsetup_on_minor("check-resize", &[]);
    }

    /// Moves the metadata to the end of a detached volume that has grown.
    pub(super) fn move_metadata_to_end(&self) {
        let _has_none = self.run_drbdmeta(&["check-resize"]);
    }

    /// Grows the device to the space available on both volumes.
    pub(super) fn resize(&self) -> Outcome {
        self.run_drbdsetup_on_minor("resize", &[])
            .inspect(|()| self.record_metadata_location())
    }

    /// Returns the generation identifiers of an attached device, oldest first, without their role
    /// bits.
    pub(super) fn generations(&self) -> Result<Vec<u64>, Trouble> {
        let minor = self.settings.minor.to_string();
        let text = tool::run_short(tool::command("drbdsetup").args(["get-gi", &minor]))?;
        let numbers = text.trim().split(':').take(4);
        let numbers = numbers.map(|number| u64::from_str_radix(number, 16).ok());
        let numbers: Option<Vec<u64>> = numbers.collect();
        let numbers = numbers
            .ok_or_else(|| Trouble(format!("unexpected output from drbdsetup get-gi: {text:?}")))?;
        let names = numbers.into_iter().rev().map(|number| number & !1);
        Ok(names.filter(|name| *name != 0).collect())
    }

    /// The kernel identifies the device by resource name when it calls `fence-peer`, and by minor
    /// number when it calls other handlers.
    fn registry_paths(&self) -> [PathBuf; 2] {
        let Settings { name, minor, .. } = &self.settings;
        [format!("minor-{minor}"), format!("resource-{name}")]
            .map(|what| Path::new(DRBD_REGISTRY_DIR).join(format!("drbd-{what}.conf")))
    }

    /// `drbdadm` reads only the handlers from this configuration, but requires every resource to
    /// list two hosts. It recognises this host by its address; the other address is never used.
    fn config(&self, me: IpAddr, failed: &Path) -> Result<String, Trouble> {
        let (folder, failed) = (self.directory.to_string_lossy(), failed.to_string_lossy());
        if !needs_no_quoting(&folder) || !needs_no_quoting(&failed) {
            let why =
                format!("the path {folder} contains characters that DRBD handlers do not support");
            return Err(Trouble(why));
        }
        let Settings {
            name,
            minor,
            volume,
            port,
            ..
        } = &self.settings;
        let volume = volume.display();
        let family = if me.is_ipv4() { "ipv4" } else { "ipv6" };
        let me = SocketAddr::new(me, *port);
        Ok(format!(
            r#"global {{ usage-count no; }}
resource {name} {{
    device minor {minor}; disk "{volume}"; meta-disk internal;
    handlers {{
        fence-peer "while test -e {folder}/leads; do test -e {folder}/alone && exit 7; sleep 0.05; done; exit 1";
        local-io-error "echo >{failed}; sync {failed} $(dirname {failed})";
    }}
    floating {family} {me};
    floating ipv4 192.0.2.255:1;
}}
"#
        ))
    }

    /// Removes the device. Its data stays.
    pub(super) fn bring_down(&self) -> Outcome {
        if state::read_device_state(self.settings.minor)?.is_some() {
            self.force_disconnect()?;
            self.run_drbdsetup(&["down", &self.settings.name])?;
        }
        for link in self.registry_paths() {
            files::remove(&link)?;
        }
        files::remove(&self.file("drbd.conf"))
    }

    fn endpoint(&self, address: IpAddr) -> String {
        let family = if address.is_ipv4() { "ipv4" } else { "ipv6" };
        format!("{family}:{}", SocketAddr::new(address, self.settings.port))
    }

    /// Returns whether the last connection was made to `peer`.
    pub(super) fn is_linked_to(&self, peer: IpAddr) -> bool {
        let link = files::read(&self.file("link")).unwrap_or_default();
        link.split(' ').nth(1) == Some(&self.endpoint(peer))
    }

    /// Starts connecting. If both copies have changed, the standby discards its own changes.
    pub(super) fn connect(
        &self,
        (me, peer): (IpAddr, IpAddr),
        secret: Option<&PeerSecret>,
        is_standby: bool,
    ) -> Outcome {
        let link = format!("{} {}", self.endpoint(me), self.endpoint(peer));
        files::put(&self.file("link"), &link)?;
        let [me, peer] = [me, peer].map(|one| SocketAddr::new(one, self.settings.port));
        (Connection { me, peer }.open(&self.settings.name, secret, is_standby))
            .map_err(|why| Trouble(format!("DRBD cannot connect {me} to {peer}: {why}")))
    }

    /// Sets the secret of the configured connection, without interrupting it.
    pub(super) fn set_secret(&self, secret: &PeerSecret) -> Outcome {
        let link = files::read(&self.file("link")).unwrap_or_default();
        let mut ends = (link.split(' ')).filter_map(|end| end.split_once(':')?.1.parse().ok());
        let Some((me, peer)) = ends.next().zip(ends.next()) else {
            return Err(Trouble("the cluster has not connected this mirror".into()));
        };
        (Connection { me, peer }.set_secret(secret))
            .map_err(|why| Trouble(format!("DRBD refuses its shared secret: {why}")))
    }

    /// Drops the connection as a cut cable would.
    pub(super) fn force_disconnect(&self) -> Outcome {
        let link = files::read(&self.file("link")).unwrap_or_default();
        let Some((me, peer)) = link.split_once(' ') else {
            return Ok(());
        };
        if !self.state()?.has_network {
            return Ok(());
        }
        let cut = self.run_drbdsetup(&["disconnect", me, peer, "--force"]);
        // The connection may have closed in the meantime.
        if self.state()?.has_network {
            cut
        } else {
            Ok(())
        }
    }

    /// Returns whether writes continue without the peer.
    pub(super) fn is_alone(&self) -> bool {
        self.file("alone").exists()
    }

    pub(super) fn set_alone(&self, is_alone: bool) -> Outcome {
        if is_alone {
            files::put(&self.file("alone"), "")
        } else {
            files::remove(&self.file("alone"))
        }
    }

    /// Makes `fence-peer` wait for a reply instead of failing at once.
    pub(super) fn mark_leading(&self) -> Outcome {
        files::put(&self.file("leads"), "")
    }

    pub(super) fn is_leading(&self) -> bool {
        self.file("leads").exists()
    }

    /// Makes `fence-peer` fail, so that suspended writes stay suspended.
    pub(super) fn clear_leading(&self) -> Outcome {
        self.set_alone(false)?;
        files::remove(&self.file("leads"))
    }

    pub(super) fn promote(&self, is_forced: bool) -> Outcome {
        self.run_drbdsetup_on_minor("primary", is_forced.then_some("--force").as_slice())
    }

    /// Makes the device secondary. Fails while it is open.
    pub(super) fn demote(&self) -> Outcome {
        if self.is_ours() && self.state()?.is_primary {
            self.run_drbdsetup_on_minor("secondary", &[])?;
        }
        self.clear_leading()
    }

    /// Fails all further I/O on a disconnected primary, so that the processes that use it can exit.
    pub(super) fn fail_io(&self) -> Outcome {
        if self.state()?.disk != LocalDiskState::Detached {
            self.run_drbdsetup_on_minor("detach", &["--force"])?;
        }
        // While the disk is still failing, `resume-io` would write a new generation to it.
        let began = Instant::now();
        while self.state()?.disk != LocalDiskState::Detached {
            if began.elapsed() > DETACH_TIMEOUT {
                return Err(Trouble(
                    "timed out waiting for DRBD to detach its disk".into(),
                ));
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        if self.state()?.is_suspended {
            kill_users(Path::new(&format!("/dev/drbd{}", self.settings.minor)))?;
            self.run_drbdsetup_on_minor("resume-io", &[])?;
        }
        Ok(())
    }

    /// Returns the size of the device in KiB.
    pub(super) fn size_in_kib(&self) -> Option<u64> {
        let path = format!("/sys/block/drbd{}/size", self.settings.minor);
        let sectors: u64 = files::read(Path::new(&path))?.trim().parse().ok()?;
        Some(sectors / 2)
    }
}

/// Kills the processes that use a device, also those outside the group. DRBD cannot fail a
/// suspended write that has reached the local disk, but a killed process never sees its success.
fn kill_users(device: &Path) -> Outcome {
    let mut users = in_use::processes(device).map_err(files::error_with_path(device))?;
    users.extend(in_use::processes_with_device_open(device));
    for process in users {
        let _has_exited = kill(process, Signal::SIGKILL);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::{Path, Signal, kill_users};
    use std::fs::{self, File};
    use std::os::unix::process::ExitStatusExt;
    use std::process::{Command, Stdio};
    use test_support::Scratch;

    #[test]
    #[expect(clippy::print_stderr, reason = "a skipped test says so")]
    fn only_the_users_of_the_device_are_killed() {
        let image = Scratch::vacant();
        fs::write(&image, [0; 4096]).unwrap();
        let mut losetup = Command::new("losetup");
        let said = losetup.args(["--find", "--show"]).arg(&image).output();
        let Some(said) = said.ok().filter(|said| said.status.success()) else {
            eprintln!("SKIPPED: this test needs root and a loop device");
            return;
        };
        let name = String::from_utf8(said.stdout).unwrap();
        let device = Path::new(name.trim());
        let hold = |file: &Path| {
            let mut cat = Command::new("cat");
            cat.stdin(Stdio::piped()).stdout(File::open(file).unwrap());
            cat.spawn().unwrap()
        };
        let mut holders = [hold(device), hold(&image)];
        let killed = kill_users(device);
        // Waiting closes the input of a survivor, which then exits.
        let signals = holders.each_mut().map(|one| one.wait().unwrap().signal());
        let detached = Command::new("losetup").arg("-d").arg(device).status();
        assert!(killed.is_ok() && detached.unwrap().success());
        assert_eq!(signals, [Some(Signal::SIGKILL as i32), None]);
    }
}
