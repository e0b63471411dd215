//! Probes each path of a disk, separately from the handles that use it.
//!
//! | path | evidence |
//! |---|---|
//! | iSCSI portal | commands in a session of its own, which stays open |
//! | SCSI device, alone or in a map | commands by SG_IO, and the kernel's device and ALUA states |
//! | NVMe controller | the kernel's controller and ANA states |
//!
//! Invariant: a path has at most one probe in flight, and counts as lost while that is overdue.

use super::attempt::{Attempt, Progress};
use super::{OpenError, Options};
use crate::device::attentions::drain_command;
use crate::device::{Data, Device, DeviceError};
use crate::iscsi::initiator::{Url, portal_probes};
use crate::linux::{Roots, path_states};
use crate::reservation::Unsent;
use crate::wire::cdb::Command;
use crate::wire::sense::key;
use crate::wire::status::Status;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// Length of the mandatory part of the standard INQUIRY data.
const INQUIRY_BYTES: u16 = 36;

/// The state of one path.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PathState {
    /// The path responds, and nothing indicates that it refuses I/O.
    Active,
    /// The array keeps the port in reserve.
    Standby,
    /// The port is changing its role.
    Transitioning,
    /// The port responds, but has no access to the disk.
    Unavailable,
    /// The path does not work, for this reason.
    Lost(String),
}

/// Whether a probe may clear unit attentions.
///
/// Every command that reveals a port's ALUA state clears them. A separate session is no protection,
/// because LIO queues them for each initiator name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Attentions {
    /// Only INQUIRY is sent.
    Keep,
    /// TEST UNIT READY is sent only to a port that was unavailable at its last probe.
    KeepOnUsablePaths,
    /// TEST UNIT READY is sent on every path.
    MayClear,
}

/// A path that exists now.
pub(crate) struct Listed {
    pub(crate) name: String,
    /// The state according to the kernel.
    pub(crate) state: PathState,
    /// A handle that opens on first use, with the timeout for its commands.
    pub(crate) device: Option<(Box<dyn Device>, Duration)>,
}

/// Probes the paths of one disk.
pub struct PathProbe {
    list: Box<dyn Fn() -> Vec<Listed> + Send>,
    has_fixed_paths: bool,
    overdue: BTreeMap<String, Attempt<PathState>>,
    last: BTreeMap<String, PathState>,
}

impl PathProbe {
    /// Returns whether `name` is a device node, or a URL with several portals.
    #[must_use]
    pub fn supports(name: &str) -> bool {
        Url::parse(name).map_or_else(
            |_| std::path::Path::new(name).exists(),
            |url| url.portals.len() > 1,
        )
    }

    /// Prepares to probe the paths from `name` to the disk `wwid`, without sending anything.
    ///
    /// # Errors
    /// [`OpenError`], if the options do not suffice for a login.
    pub fn new(name: &str, wwid: &str, options: &Options<'_>) -> Result<Self, OpenError> {
        let is_url = Url::parse(name).is_ok();
        let list: Box<dyn Fn() -> Vec<Listed> + Send> = if is_url {
            let (portals, bound) = (portal_probes(name, wwid, options)?, options.bound);
            Box::new(move || {
                let listed = portals.iter().map(|(portal, device)| Listed {
                    name: portal.to_string(),
                    state: PathState::Active,
                    device: Some((Box::new(device.clone()), bound)),
                });
                listed.collect()
            })
        } else {
            let (name, wwid) = (name.to_owned(), wwid.to_owned());
            Box::new(move || path_states::list(&name, &wwid, &Roots::default()))
        };
        Ok(Self {
            list,
            has_fixed_paths: is_url,
            overdue: BTreeMap::new(),
            last: BTreeMap::new(),
        })
    }

    /// Returns whether the disk's name lists its paths. Otherwise a lost path may disappear.
    #[must_use]
    pub const fn has_fixed_paths(&self) -> bool {
        self.has_fixed_paths
    }

    /// Probes all paths in parallel for at most `wait`, and returns their states by name.
    #[expect(clippy::disallowed_methods, reason = "probing takes real time")]
    pub fn run(&mut self, attentions: Attentions, wait: Duration) -> BTreeMap<String, PathState> {
        let (began, mut overdue) = (Instant::now(), std::mem::take(&mut self.overdue));
        let (mut states, mut running) = (BTreeMap::new(), Vec::new());
        for Listed {
            name,
            state,
            device,
        } in (self.list)()
        {
            let Some((mut device, bound)) = device else {
                states.insert(name, state);
                continue;
            };
            let asks_port = match attentions {
                Attentions::Keep => false,
                Attentions::KeepOnUsablePaths => {
                    self.last.get(&name) == Some(&PathState::Unavailable)
                }
                Attentions::MayClear => true,
            };
            let attempt = match overdue.remove(&name).map(|one| one.finish(began)) {
                Some(Progress::Running(attempt)) => attempt,
                Some(Progress::Done(_)) | None => Attempt::start(&name, move |_| {
                    let found = probe(&mut *device, asks_port, bound);
                    Ok(found.map_or_else(lost, |found| found.unwrap_or(state)))
                }),
            };
            running.push((name, attempt));
        }
        for (name, attempt) in running {
            let state = match attempt.finish(began + wait) {
                Progress::Done(state) => {
                    state.unwrap_or_else(|why| PathState::Lost(why.to_string()))
                }
                Progress::Running(attempt) => {
                    self.overdue.insert(name.clone(), attempt);
                    lost(DeviceError::TimedOut)
                }
            };
            states.insert(name, state);
        }
        self.last.clone_from(&states);
        states
    }
}

fn lost(error: DeviceError) -> PathState {
    PathState::Lost(match error {
        DeviceError::TimedOut => "it does not respond".to_owned(),
        DeviceError::Transport(why) | DeviceError::NotSent(Unsent::NoPath(why)) => why,
        DeviceError::NotSent(why) => why.to_string(),
    })
}

/// Returns the state that the path's responses reveal, if any.
fn probe(
    device: &mut dyn Device,
    asks_port: bool,
    bound: Duration,
) -> Result<Option<PathState>, DeviceError> {
    let inquiry = Command::Inquiry {
        vpd: None,
        allocation_length: INQUIRY_BYTES,
    };
    let mut data = [0; INQUIRY_BYTES as usize];
    let done = device.execute(&inquiry.cdb(), Data::In(&mut data), bound)?;
    if done.status != Status::GOOD {
        return Ok(Some(PathState::Lost(format!(
            "INQUIRY returns {}",
            done.status
        ))));
    }
    // The PERIPHERAL QUALIFIER is set at an unavailable port, and for a LUN that is not mapped.
    if data[0] >> 5 != 0 {
        return Ok(Some(PathState::Unavailable));
    }
    if !asks_port {
        return Ok(None);
    }
    let done = drain_command(|| device.execute(&Command::TestUnitReady.cdb(), Data::None, bound))?;
    let Some(sense) = done.sense else {
        return Ok((done.status == Status::GOOD).then_some(PathState::Active));
    };
    Ok(Some(match (sense.key, sense.asc, sense.ascq) {
        (key::UNIT_ATTENTION, ..) => return Ok(None),
        (key::NOT_READY, 0x04, 0x0a) => PathState::Transitioning,
        (key::NOT_READY, 0x04, 0x0b) => PathState::Standby,
        (key::NOT_READY, 0x04, 0x0c) => PathState::Unavailable,
        _ => PathState::Lost(sense.describe()),
    }))
}
