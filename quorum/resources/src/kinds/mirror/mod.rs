//! `mirror`: a volume that DRBD 8.4 keeps on two nodes, as the block device `/dev/drbdN`.
//!
//! | file | what it does |
//! |---|---|
//! | `declaration` | what the rest of the program knows of this type |
//! | `settings` | the parameters |
//! | `state` | what the kernel reports |
//! | `device` | the calls of `drbdsetup` and `drbdmeta`, and the handlers that the kernel calls |
//! | `copy` | the standby part |
//! | `attempts` | when failing connections are a fault |
//! | `volume` | what is on a volume before a mirror is made there |
//!
//! Invariants:
//! * a primary that loses its peer suspends its writes until the file `alone` exists, and the
//!   service makes that file only after an entry without the peer;
//! * no process learns the result of a suspended write after the group has left the node;
//! * two current copies stay connected over a move or a restart, and the entry of that start keeps
//!   both;
//! * `primary --force` is used only for a copy that an operator has chosen;
//! * every disconnect is forced, because a polite one makes DRBD call a current copy outdated.

mod attempts;
mod connection;
mod copy;
mod declaration;
mod device;
mod settings;
mod state;
mod volume;

pub(super) use declaration::DECLARATION;
pub(super) use volume::query_drbd_resource;

use super::standby::{gate, shared_directory};
use super::{Kind, Outcome, Place, Trouble};
use device::Device;
use settings::Settings;
use state::LocalDiskState;
use std::time::{Duration, Instant};

/// udev opens a device for a moment after each change.
const DEVICE_CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Creates a mirror resource from its parameters.
///
/// # Errors
/// Fails if the parameters are invalid.
pub(super) fn new(place: Place) -> Result<Box<dyn Kind>, Trouble> {
    let settings = Settings::new(&place)?;
    Ok(Box::new(Mirror { place, settings }))
}

struct Mirror {
    place: Place,
    settings: Settings,
}

impl Mirror {
    fn device(&self) -> Result<Device, Trouble> {
        Ok(Device::new(&self.settings, shared_directory(&self.place)?))
    }
}

impl Kind for Mirror {
    fn fits(&mut self) -> Outcome {
        volume::check_usable(&self.settings)
    }

    fn start(&mut self, _report: &mut dyn FnMut(&str)) -> Outcome {
        let device = self.device()?;
        let is_outdated = device.state()?.disk == LocalDiskState::Outdated;
        let promoted =
            device.promote(is_outdated && gate::is_forced(shared_directory(&self.place)?));
        // No resource that uses the mirror has started, so nothing was written.
        if promoted.is_err() {
            gate::record_never_started(shared_directory(&self.place)?)?;
        }
        promoted
    }

    fn check(&mut self, _thorough: bool) -> Outcome {
        let state = self.device()?.state()?;
        if !state.is_primary {
            return Err(Trouble("DRBD is no longer primary".into()));
        }
        if state.disk != LocalDiskState::Whole && !state.is_in_sync {
            return Err(Trouble(
                "its disk has failed, and no other copy is connected".into(),
            ));
        }
        Ok(())
    }

    fn stop(&mut self, _report: &mut dyn FnMut(&str)) -> Outcome {
        let (device, began) = (self.device()?, Instant::now());
        loop {
            match device.demote() {
                Err(_) if began.elapsed() < DEVICE_CLOSE_TIMEOUT => {
                    std::thread::sleep(Duration::from_millis(100));
                }
                outcome => return outcome,
            }
        }
    }

    fn clear(&mut self) -> Outcome {
        self.device()?.demote()
    }
}
