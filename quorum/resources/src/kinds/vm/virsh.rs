//! Sends requests to libvirt through `virsh`.

use super::xml::Element;
use crate::kinds::subprocess::{Activity, Subprocess, TimeoutAction};
use crate::kinds::{Outcome, Place, Trouble};
use std::ffi::OsStr;
use std::time::Duration;

/// The URI of libvirt on this host.
pub(super) const LOCAL_URI: &str = "qemu:///system";
/// Timeout of an ordinary request.
pub(super) const REPLY_TIMEOUT: Duration = Duration::from_secs(20);
/// Maximum output in bytes. The largest replies are a definition and a host's capabilities.
const OUTPUT_MAX: usize = 1 << 20;
/// Keepalive options that treat libvirt as dead after eight seconds without a reply. A guest may be
/// paused for that long.
const KEEPALIVE: [&str; 4] = ["--keepalive-interval", "2", "--keepalive-count", "3"];
/// The file from which a command reads its input.
pub(super) const STDIN_PATH: &str = "/dev/stdin";

/// Runs `virsh` for one guest.
#[derive(Clone)]
pub(super) struct Virsh {
    place: Place,
    guest: String,
}

impl Virsh {
    pub(super) fn new(place: &Place, guest: &str) -> Self {
        Self {
            place: place.clone(),
            guest: guest.to_owned(),
        }
    }

    /// Runs `virsh`, and returns its output or libvirt's error.
    pub(super) fn run(
        &self,
        uri: &str,
        words: &[&str],
        input: &str,
        within: Duration,
    ) -> Result<String, Trouble> {
        let mut subprocess = Subprocess::new(OsStr::new("virsh"), &self.place, within);
        subprocess
            .command()
            .args(["--quiet", "--connect", uri])
            .args(KEEPALIVE)
            .args(words);
        let mut output = Vec::new();
        let ended = subprocess.with_input(input.into()).run(&mut |activity| {
            if let Activity::Output(words) = activity {
                output.extend_from_slice(words);
            }
            if output.len() > OUTPUT_MAX {
                return Err(Trouble(format!(
                    "the output of virsh exceeds {OUTPUT_MAX} bytes"
                )));
            }
            Ok(TimeoutAction::Keep)
        })?;
        if ended.status != 0 {
            return Err(Trouble(extract_libvirt_error(&ended.errors, ended.status)));
        }
        Ok(String::from_utf8_lossy(&output).into_owned())
    }

    /// Runs a command for the guest on this host.
    pub(super) fn run_on_guest(&self, command: &str, more: &[&str]) -> Result<String, Trouble> {
        self.run_on_guest_within(command, more, REPLY_TIMEOUT)
    }

    pub(super) fn run_on_guest_within(
        &self,
        command: &str,
        more: &[&str],
        within: Duration,
    ) -> Result<String, Trouble> {
        let words = [&[command, "--domain", &self.guest], more].concat();
        self.run(LOCAL_URI, &words, "", within)
    }

    /// Waits until libvirt has cleaned up after an earlier process of the guest.
    ///
    /// After it has deleted the status file, libvirt still runs its `release` hook with the old
    /// guest locked. A boot, a migration or a definition that waits for this lock then fails with
    /// "is already being removed". A lookup waits for the same lock, and its failure is harmless.
    pub(super) fn await_cleanup(&self) {
        let _no_guest = self.run_on_guest("domstate", &[]);
    }

    /// Checks that the hypervisor at `uri` has the machine type of this domain.
    pub(super) fn check_machine_type(&self, uri: &str, domain: &Element) -> Outcome {
        let words = [
            vec!["domcapabilities"],
            hypervisor_options(domain, "--emulatorbin"),
        ]
        .concat();
        self.run(uri, &words, "", REPLY_TIMEOUT).map(drop)
    }

    /// Checks that the hypervisor at `uri` supports the domain's machine type and CPU.
    pub(super) fn check_cpu_support(&self, uri: &str, domain: &Element) -> Outcome {
        let Some(cpu) = domain.at("cpu").filter(|_| can_compare_cpus(domain)) else {
            return self.check_machine_type(uri, domain);
        };
        let command = vec!["hypervisor-cpu-compare", STDIN_PATH, "--error"];
        let words = [command, hypervisor_options(domain, "--emulator")].concat();
        self.run(uri, &words, &cpu.to_string(), REPLY_TIMEOUT)
            .map(drop)
    }

    /// The path of a volume, or its name on a server.
    pub(super) fn volume_path(&self, pool: &str, volume: &str) -> Result<String, Trouble> {
        let words = ["vol-path", "--pool", pool, "--vol", volume];
        let path = self
            .run(LOCAL_URI, &words, "", REPLY_TIMEOUT)
            .map_err(|why| {
                Trouble(format!(
                    "libvirt on this node has no volume {volume} in the pool {pool}: {why}"
                ))
            })?;
        Ok(path.trim().to_owned())
    }

    /// Returns the names of the guest's snapshots in libvirt.
    pub(super) fn snapshots(&self) -> Result<Vec<String>, Trouble> {
        let list = self.run_on_guest("snapshot-list", &["--name"])?;
        let names = list.lines().filter(|line| !line.is_empty());
        Ok(names.map(str::to_owned).collect())
    }

    /// Extracts a number from the output of `domjobinfo --rawstats`.
    pub(super) fn job_statistic(stats: &str, name: &str) -> Option<u64> {
        let mut lines = stats.lines().filter_map(|line| line.split_once(':'));
        lines.find(|(one, _)| *one == name)?.1.trim().parse().ok()
    }
}

/// Returns whether libvirt can compare CPUs of this domain's architecture. If it cannot, a CPU
/// mismatch shows only when the guest starts or migrates.
pub(super) fn can_compare_cpus(domain: &Element) -> bool {
    let arch = domain
        .get_at("os/type", "arch")
        .unwrap_or(std::env::consts::ARCH);
    ["x86_64", "i686", "ppc64", "powerpc64", "s390"]
        .iter()
        .any(|known| arch.starts_with(known))
}

/// The options that choose the hypervisor of this domain.
fn hypervisor_options<'a>(domain: &'a Element, emulator_option: &'a str) -> Vec<&'a str> {
    let options = [
        ("--virttype", domain.get("type")),
        ("--arch", domain.get_at("os/type", "arch")),
        ("--machine", domain.get_at("os/type", "machine")),
        (emulator_option, domain.text_at("devices/emulator")),
    ];
    let given = options
        .into_iter()
        .filter_map(|(option, value)| Some([option, value?]));
    given.flatten().collect()
}

/// Extracts libvirt's own error message. The line before it only repeats the command.
fn extract_libvirt_error(errors: &str, status: i32) -> String {
    let last = errors.rsplit("\nerror: ").next().unwrap_or(errors);
    let words: Vec<&str> = last
        .trim_start_matches("error: ")
        .split_whitespace()
        .collect();
    if words.is_empty() {
        return format!("virsh exited with status {status}");
    }
    words.join(" ")
}
