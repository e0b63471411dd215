//! The state of a DRBD device, from `/proc/drbd`. Reading it starts no process and never waits for
//! I/O.

use crate::kinds::Trouble;
use crate::kinds::standby::{files, tool};
use std::path::Path;

/// The local disk of a device.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum LocalDiskState {
    #[default]
    Detached,
    /// The disk is being detached.
    Failing,
    /// The disk is being attached, or is negotiating with its peer.
    Changing,
    Inconsistent,
    Outdated,
    /// `Consistent` or `UpToDate`. Only the cluster's record of current copies shows whether the
    /// data is current.
    Whole,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct State {
    pub(super) is_primary: bool,
    pub(super) is_peer_primary: bool,
    pub(super) disk: LocalDiskState,
    /// The device is connected or connecting.
    pub(super) has_network: bool,
    /// Both sides have accepted the connection.
    pub(super) is_connected: bool,
    /// The peer is connected and has every write.
    pub(super) is_in_sync: bool,
    pub(super) is_sync_target: bool,
    pub(super) is_suspended: bool,
    pub(super) out_of_sync_kib: u64,
    /// A counter that grows as requests to the local disk complete. `None` if no requests are
    /// pending.
    pub(super) disk_progress: Option<u64>,
}

/// Returns the state of `minor`, if it exists. Loads the kernel module if necessary.
pub(super) fn read_device_state(minor: u16) -> Result<Option<State>, Trouble> {
    let read = || files::read(Path::new("/proc/drbd"));
    let text = match read() {
        Some(text) => text,
        None => {
            let loaded = tool::run_short(tool::command("modprobe").arg("drbd"));
            loaded.map_err(|why| Trouble(format!("cannot load the DRBD kernel module: {why}")))?;
            read().unwrap_or_default()
        }
    };
    parse(&text, minor)
}

/// Returns the problem, if any, with the helper that the kernel calls when a peer is lost.
pub(super) fn helper_fault() -> Option<String> {
    const HELPER_PARAMETER_PATH: &str = "/sys/module/drbd/parameters/usermode_helper";
    let text = files::read(Path::new(HELPER_PARAMETER_PATH))?;
    // The kernel appends one newline. A second newline, such as the one that `echo` writes, is part
    // of the helper's name.
    let name = text.strip_suffix('\n').unwrap_or(&text);
    let helper = Path::new(name);
    (!helper.ends_with("drbdadm") || !helper.exists()).then(|| {
        format!(
            "DRBD's usermode_helper is {}, so writes would hang after a node failure; run \
             `printf /sbin/drbdadm >{HELPER_PARAMETER_PATH}` and correct the setting in /etc/modprobe.d",
            name.escape_debug()
        )
    })
}

fn parse(text: &str, minor: u16) -> Result<Option<State>, Trouble> {
    if !text.starts_with("version: 8.4.") {
        let found = text.lines().next().unwrap_or("no version");
        return Err(Trouble(format!(
            "a mirror needs DRBD 8.4, which comes with Linux; the loaded module has {found}"
        )));
    }
    let begin = format!("{minor}: ");
    let mut lines = text.lines().map(str::trim_start);
    let Some(line) = lines.find_map(|line| line.strip_prefix(&begin)) else {
        return Ok(None);
    };
    let connection = field(line, "cs:");
    if connection == "Unconfigured" {
        return Ok(Some(State::default()));
    }
    let pair = |name| field(line, name).split_once('/').unwrap_or_default();
    let ((role, peer_role), (disk, peer_disk)) = (pair("ro:"), pair("ds:"));
    let flags = line.split_whitespace().next_back().unwrap_or_default();
    let counts = lines.next().unwrap_or_default();
    let count = |name| field(counts, name).parse::<u64>().unwrap_or_default();
    let completed = ["dw:", "dr:", "al:", "bm:"].map(count).into_iter();
    Ok(Some(State {
        is_primary: role == "Primary",
        is_peer_primary: peer_role == "Primary",
        disk: match disk {
            "Diskless" => LocalDiskState::Detached,
            "Failed" => LocalDiskState::Failing,
            "Inconsistent" => LocalDiskState::Inconsistent,
            "Outdated" => LocalDiskState::Outdated,
            "Consistent" | "UpToDate" => LocalDiskState::Whole,
            _ => LocalDiskState::Changing,
        },
        has_network: connection != "StandAlone",
        is_connected: ["Primary", "Secondary"].contains(&peer_role),
        is_in_sync: ["Connected", "VerifyS", "VerifyT"].contains(&connection)
            && peer_disk == "UpToDate",
        is_sync_target: ["SyncTarget", "PausedSyncT"].contains(&connection),
        is_suspended: flags.starts_with('s'),
        out_of_sync_kib: count("oos:"),
        disk_progress: (count("lo:") > 0).then(|| completed.fold(0, u64::wrapping_add)),
    }))
}

fn field<'a>(line: &'a str, name: &str) -> &'a str {
    let mut words = line.split_whitespace();
    let found = words.find_map(|word| word.strip_prefix(name));
    found.unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::{LocalDiskState, State, parse};

    const SAMPLE_PROC_DRBD: &str = "version: 8.4.11 (api:1/proto:86-101)
srcversion: 0
 1: cs:Unconfigured
10: cs:SyncTarget ro:Secondary/Primary ds:Inconsistent/UpToDate C r-----
    ns:0 nr:8 dw:8 dr:0 al:8 bm:0 lo:1 pe:0 ua:0 ap:0 ep:1 wo:f oos:4096
100: cs:WFConnection ro:Primary/Unknown ds:UpToDate/DUnknown C s---d-
    ns:0 nr:0 dw:0 dr:0 al:8 bm:0 lo:0 pe:0 ua:0 ap:0 ep:1 wo:f oos:0
";

    #[test]
    fn each_minor_is_read_from_its_own_lines() {
        let state = |minor| parse(SAMPLE_PROC_DRBD, minor).unwrap();
        assert_eq!((state(0), state(1)), (None, Some(State::default())));
        let target = state(10).unwrap();
        assert!(target.is_sync_target && !target.is_in_sync && target.is_peer_primary);
        assert_eq!(
            (target.disk, target.out_of_sync_kib),
            (LocalDiskState::Inconsistent, 4096)
        );
        let waiting = state(100).unwrap();
        assert_eq!(
            (target.disk_progress, waiting.disk_progress),
            (Some(16), None)
        );
        assert!(target.is_connected && !waiting.is_connected);
        assert!(waiting.is_primary && waiting.is_suspended && waiting.has_network);
        assert!(
            parse("version: 9.3.3 (api:2)\n", 1)
                .unwrap_err()
                .0
                .contains("9.3.3")
        );
    }
}
