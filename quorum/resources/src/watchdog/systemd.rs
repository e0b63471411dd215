//! The watchdog keeper's use of systemd: its unit, the descriptor store, and what could delay a reset.

use nix::sys::socket::{ControlMessage, MsgFlags, UnixAddr, sendmsg};
use quorum_arbiter::keeper::SpawnedChild;
use quorum_host::systemd::{self, is_installed, is_running, systemctl};
use scsi::host::files::{create_dirs, write_public};
use std::fs::File;
use std::io::{self, IoSlice, PipeWriter};
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::process::Command;

const UNIT: &str = "qctl-watchdog.service";

/// The runtime directory that the unit serves.
const UNIT_RUN_DIR: &str = "/run/qctl";

/// Returns the command that starts the keeper's unit, if that unit is installed for `run_dir`.
pub(super) fn start_command(run_dir: &Path) -> Option<Command> {
    let has_unit = run_dir == Path::new(UNIT_RUN_DIR) && is_running() && is_installed(UNIT);
    has_unit.then(|| systemd::command(&["start", "--no-block", UNIT]))
}

/// Makes systemd keep the device open, and pass it to the next keeper if this one dies.
pub(super) fn store_descriptor(device: &File) -> io::Result<()> {
    let descriptors = [device.as_raw_fd()];
    notify(
        "FDSTORE=1\nFDNAME=device\nFDPOLL=0",
        &[ControlMessage::ScmRights(&descriptors)],
    )
}

pub(super) fn remove_descriptor() -> io::Result<()> {
    notify("FDSTOREREMOVE=1\nFDNAME=device", &[])
}

fn notify(text: &str, control: &[ControlMessage<'_>]) -> io::Result<()> {
    let path = std::env::var("NOTIFY_SOCKET").map_err(io::Error::other)?;
    let address = match path.strip_prefix('@') {
        Some(name) => UnixAddr::new_abstract(name.as_bytes()),
        None => UnixAddr::new(path.as_str()),
    }?;
    let (socket, text) = (UnixDatagram::unbound()?, [IoSlice::new(text.as_bytes())]);
    sendmsg(
        socket.as_raw_fd(),
        &text,
        control,
        MsgFlags::empty(),
        Some(&address),
    )?;
    Ok(())
}

/// Keeps the host from sleeping until the returned pipe is closed. Sleep would stop the watchdog.
pub(super) fn inhibit_sleep() -> io::Result<PipeWriter> {
    let (reader, writer) = io::pipe()?;
    let mut command = Command::new("systemd-inhibit");
    command.args([
        "--what=sleep",
        "--who=qctl",
        "--why=The watchdog is armed",
        "cat",
    ]);
    let mut child = SpawnedChild::start(command.env_remove("NOTIFY_SOCKET").stdin(reader))?;
    std::thread::Builder::new().spawn(move || child.wait())?;
    Ok(writer)
}

/// Keeps systemd from taking over the watchdog at a reboot, until the next boot. It would raise the
/// timeout to minutes, which is longer than the other nodes wait.
pub(super) fn disable_reboot_watchdog() -> io::Result<()> {
    if !has_reboot_watchdog() {
        return Ok(());
    }
    let directory = Path::new("/run/systemd/system.conf.d");
    create_dirs(directory)?;
    write_public(
        directory.join("zz-qctl.conf"),
        "[Manager]\nRebootWatchdogSec=off\n",
    )?;
    systemctl(&["daemon-reload"]).map(drop)
}

/// Returns whether systemd takes over the watchdog at a reboot, with its own long timeout.
#[must_use]
pub fn has_reboot_watchdog() -> bool {
    let show = ["show", "--value", "--property=RebootWatchdogUSec"];
    is_running() && systemctl(&show).is_ok_and(|shown| !matches!(shown.trim(), "" | "0"))
}
