//! The conditions reported with every result: the target, the kernel, the load and the timings.

use crate::common::schema::{ModeName, ProfileName};
use quorum_protocol::times::Times;
use schemars::JsonSchema;
use scsi::disk::Identity;
use serde::{Deserialize, Serialize};

/// The conditions under which a benchmark ran.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Conditions {
    /// The disk, as the user named it.
    pub(super) disk: String,
    /// The transport to the disk.
    #[schemars(extend("enum" = ["sg_io", "ioc_pr", "nvme", "emulated", "iscsi"]))]
    pub way: String,
    /// The target's vendor.
    pub(super) vendor: Option<String>,
    /// The target's model.
    pub(super) model: Option<String>,
    /// The target's revision.
    pub(super) revision: Option<String>,
    /// The disk's world-wide name.
    pub(super) wwid: Option<String>,
    /// The version of `qctl`.
    pub(super) qctl: String,
    /// The kernel's release.
    pub(super) kernel: String,
    /// The second machine, with `--with`.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub(super) other_host: Option<OtherHost>,
    /// How many CPUs this process may use.
    #[schemars(range(min = 1))]
    pub(super) cpus: usize,
    /// The load averages over 1, 5 and 15 minutes at the start.
    #[schemars(inner(range(min = 0)))]
    pub(super) load_start: [f64; 3],
    /// The load averages over 1, 5 and 15 minutes at the end.
    #[schemars(inner(range(min = 0)))]
    pub(super) load_end: [f64; 3],
    /// The arbitration parameters, or null if the benchmark has no contenders.
    pub(super) contest: Option<Rules>,
}

/// The machine that ran the second contender.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, JsonSchema)]
pub(super) struct OtherHost {
    /// The ssh destination.
    pub(super) name: String,
    /// The disk's name on that machine.
    pub(super) disk: String,
    /// Its version of `qctl`.
    qctl: String,
    /// Its kernel's release.
    kernel: String,
    /// How many CPUs `qctl` may use there.
    #[schemars(range(min = 1))]
    cpus: usize,
    /// Its load averages over 1, 5 and 15 minutes at the start.
    #[schemars(inner(range(min = 0)))]
    load_start: [f64; 3],
}

impl OtherHost {
    pub(super) fn new(name: &str, there: Conditions) -> Self {
        Self {
            name: name.to_owned(),
            disk: there.disk,
            qctl: there.qctl,
            kernel: there.kernel,
            cpus: there.cpus,
            load_start: there.load_start,
        }
    }
}

/// The contenders' arbitration parameters.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Rules {
    /// `pr` or `scsi2`.
    #[schemars(with = "ModeName")]
    pub(super) mode: String,
    /// The profile's name.
    #[schemars(with = "ProfileName")]
    pub profile: String,
    /// Number of contenders.
    #[schemars(range(min = 1))]
    pub(super) contenders: u8,
    /// The interval between the owner's reservation checks (timing parameter d).
    #[schemars(range(min = 0))]
    pub(super) defend_interval_ms: f64,
    /// The challenge wait (timing parameter w).
    #[schemars(range(min = 0))]
    pub(super) challenge_wait_ms: f64,
    /// The time from holding the disk (`Held`) to becoming its owner (`Owner`). This is timing
    /// parameter g.
    #[schemars(range(min = 0))]
    pub(super) settle_ms: f64,
    /// A run counts as late if this host's timers are delayed by more than this (timing parameter
    /// j).
    #[schemars(range(min = 0))]
    pub(super) lateness_ms: f64,
    /// The upper bound on the time from the loss of an owner to the next `Owner` event, as computed
    /// by the timing solver.
    #[schemars(range(min = 0))]
    pub(super) takeover_at_most_ms: f64,
}

impl Rules {
    /// Builds the parameters from `times`.
    pub fn of(mode: &str, profile: &str, contenders: u8, times: &Times) -> Self {
        let ms = crate::common::clock::ms;
        Self {
            mode: mode.to_owned(),
            profile: profile.to_owned(),
            contenders,
            defend_interval_ms: ms(times.defend_interval),
            challenge_wait_ms: ms(times.challenge_wait),
            settle_ms: ms(times.settle),
            lateness_ms: ms(times.lateness),
            takeover_at_most_ms: ms(times.takeover_at_most(u32::from(contenders) - 1)),
        }
    }
}

impl Conditions {
    /// Captures the current conditions.
    pub fn now(disk: &str, way: &str, identity: &Identity, contest: Option<Rules>) -> Self {
        let load = load_averages();
        Self {
            disk: disk.to_owned(),
            way: way.to_owned(),
            vendor: identity.vendor.clone(),
            model: identity.model.clone(),
            revision: identity.revision.clone(),
            wwid: identity.wwid.clone(),
            qctl: env!("CARGO_PKG_VERSION").to_owned(),
            kernel: quorum_host::proc::kernel_release(),
            other_host: None,
            cpus: std::thread::available_parallelism().map_or(1, usize::from),
            load_start: load,
            load_end: load,
            contest,
        }
    }

    /// Records the load at the end of the benchmark.
    pub fn record_final_load(&mut self) {
        self.load_end = load_averages();
    }

    /// Describes the conditions in one line.
    pub(super) fn describe(&self) -> String {
        let name = |part: &Option<String>| part.clone().unwrap_or_default().trim().to_owned();
        let contest = self.contest.as_ref().map_or_else(String::new, |rules| {
            format!(
                ", {} contenders, mode {}, profile {}",
                rules.contenders, rules.mode, rules.profile
            )
        });
        let other = self.other_host.as_ref().map_or_else(String::new, |host| {
            format!(
                "; with {}: Linux {}, {} CPUs",
                host.name, host.kernel, host.cpus
            )
        });
        format!(
            "{} ({} {} via {}){contest}; Linux {}, {} CPUs{other}",
            self.disk,
            name(&self.vendor),
            name(&self.model),
            self.way,
            self.kernel,
            self.cpus
        )
    }
}

/// Returns the load averages over 1, 5 and 15 minutes.
fn load_averages() -> [f64; 3] {
    let text = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
    let mut words = text.split(' ').map(|word| word.parse().unwrap_or(0.0));
    std::array::from_fn(|_| words.next().unwrap_or(0.0))
}
