#![expect(unsafe_code, reason = "the watchdog device is configured with ioctls")]
//! The hardware watchdog. It resets this machine if the disk's owner neither renews its proof of
//! ownership nor stops.
//!
//! ```text
//!   take the disk ─► open ─► set and read back the timeout ─► pet after every clean round
//!                 ─► write 'V' and close once everything has stopped
//! ```
//!
//! Invariants:
//! * The watchdog fires before another node can own the disk. It is rejected unless timeout ≤
//!   self-stop age + stop time − the length of a round.
//! * The defender requests a pet only after a clean round. The pet happens only if the watchdog
//!   would still fire in time, because a round may take longer than normal.
//! * Closing the device without 'V', as a crash does, deliberately leaves it armed. A driver that
//!   stops its timer on any close is rejected, because it gives no protection after a crash.

pub mod calls;
mod ipmi;

use nix::errno::Errno;
use quorum_protocol::Instant;
use quorum_protocol::times::Times;
use std::fs::{File, OpenOptions};
use std::io::Write;
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The ioctls of `linux/watchdog.h`.
mod ioctl {
    /// `struct watchdog_info`.
    #[repr(C)]
    #[derive(Clone, Copy, Debug, Default)]
    pub(crate) struct Info {
        pub(super) options: u32,
        firmware_version: u32,
        pub(super) identity: [u8; 32],
    }

    nix::ioctl_read!(get_support, b'W', 0, Info);
    nix::ioctl_read!(set_options, b'W', 4, libc::c_int);
    nix::ioctl_readwrite!(set_timeout, b'W', 6, libc::c_int);
    nix::ioctl_read!(get_timeout, b'W', 7, libc::c_int);
}

/// WDIOF_MAGICCLOSE: the driver stops the timer only after a 'V'.
const MAGIC_CLOSE: u32 = 0x0100;

/// The configuration of a watchdog.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WatchdogOptions {
    /// The watchdog device.
    pub path: PathBuf,
    /// Whether to accept a watchdog that cannot be disarmed.
    pub accept_no_way_out: bool,
}

/// Why a watchdog cannot be used. It is not armed, unless the message says otherwise.
#[derive(Debug, thiserror::Error)]
pub enum WatchdogError {
    /// No valid watchdog timeout exists. The timeout must be a whole number of seconds between a
    /// healthy owner's pet interval and `budget`.
    #[error(
        "no watchdog timeout fits: it must be a whole number of seconds, above {longest_gap:?} (the longest normal keepalive interval) and at most {budget:?} (after which another node can own the disk); use a slower profile"
    )]
    NoRoom {
        /// The longest interval between two pets in normal operation.
        longest_gap: Duration,
        /// The time from petting the watchdog until another node may own the disk.
        budget: Duration,
    },
    /// Another process has the device open.
    #[error("the device is already in use, possibly by {who}")]
    Busy {
        /// The programs that typically use the device.
        who: &'static str,
    },
    /// Once armed, the watchdog would be impossible to disarm (nowayout).
    #[error(
        "nowayout is set, so an armed watchdog resets this machine even after a clean \
         stop; use --watchdog-nowayout-ok to accept this"
    )]
    NoWayOut,
    /// Opening, configuring or petting the device failed.
    #[error("{doing}: {source}")]
    Device {
        /// The operation that failed.
        doing: &'static str,
        /// The underlying I/O error.
        source: std::io::Error,
    },
    /// The device chose an unsuitable timeout instead of the requested one.
    #[error(
        "requested a timeout of {asked} s, but the device chose {took} s, which is too \
         long; the watchdog has been disarmed"
    )]
    OtherTimeout {
        /// The requested timeout, in seconds.
        asked: libc::c_int,
        /// The actual timeout, in seconds.
        took: libc::c_int,
    },
}

/// An armed watchdog.
#[derive(Debug)]
pub(crate) struct Watchdog {
    device: File,
    /// The timeout that was read back.
    pub(crate) timeout: Duration,
    /// Whether the watchdog cannot be disarmed (nowayout).
    pub(crate) no_way_out: bool,
}

impl Watchdog {
    /// Arms the watchdog, which then fires unless it is petted or disarmed.
    ///
    /// # Errors
    /// See [`WatchdogError`].
    pub(crate) fn arm(options: &WatchdogOptions, times: &Times) -> Result<Self, WatchdogError> {
        let seconds = timeout_seconds(times)?;
        let no_way_out = has_no_way_out(&options.path);
        if no_way_out && !options.accept_no_way_out {
            return Err(WatchdogError::NoWayOut);
        }
        let device = open(&options.path)?;
        let mut watchdog = Self {
            device,
            timeout: Duration::ZERO,
            no_way_out,
        };
        if let Err(error) = watchdog.read_magic_close().and_then(require_magic_close) {
            watchdog.disarm()?;
            return Err(error);
        }
        let took = watchdog.set_timeout(seconds);
        match took {
            // A shorter timeout is safe for the disk, but the watchdog must not fire while the
            // owner is healthy.
            Ok(took) if took <= seconds && timeout_fits(took, times) => {
                watchdog.timeout = whole_seconds(took);
                let checked = calls::check_settings(&watchdog.device, took.unsigned_abs())
                    .map_err(device_error("the device is unfit"));
                match checked.and_then(|()| watchdog.pet()) {
                    Ok(()) => Ok(watchdog),
                    // Closing without disarming would let the watchdog reset this machine, even
                    // though it owns no disk.
                    Err(error) => {
                        watchdog.disarm()?;
                        Err(error)
                    }
                }
            }
            Ok(took) => {
                watchdog.disarm()?;
                Err(WatchdogError::OtherTimeout {
                    asked: seconds,
                    took,
                })
            }
            Err(error) => {
                watchdog.disarm()?;
                Err(error)
            }
        }
    }

    /// Restarts the watchdog's timer.
    pub(crate) fn pet(&mut self) -> Result<(), WatchdogError> {
        self.device
            .write_all(b"1")
            .map_err(device_error("failed to send a keepalive"))
    }

    /// Returns whether the watchdog, if petted at `at`, would still fire before another node may
    /// own the disk.
    ///
    /// The timeout chosen when arming assumes that a reservation check takes a normal time. This
    /// method covers slower checks.
    pub(crate) fn may_be_petted(&self, at: Instant, proved_until: Instant, times: &Times) -> bool {
        at + self.timeout <= proved_until + times.stop_time
    }

    /// Disarms the watchdog with the magic close, which has no effect under nowayout.
    pub(crate) fn disarm(mut self) -> Result<(), WatchdogError> {
        self.device
            .write_all(b"V")
            .map_err(device_error("failed to disarm the device"))
    }

    /// Returns whether the timer keeps running when the device is closed.
    fn read_magic_close(&self) -> Result<bool, WatchdogError> {
        let found = calls::identify(&self.device);
        let (_, has_it) =
            found.map_err(device_error("failed to query the device's capabilities"))?;
        Ok(has_it)
    }

    fn set_timeout(&self, seconds: libc::c_int) -> Result<libc::c_int, WatchdogError> {
        let fd = self.device.as_raw_fd();
        let mut set = seconds;
        // SAFETY: the descriptor is open, and the kernel reads and writes one int at this live
        // address.
        unsafe { ioctl::set_timeout(fd, &raw mut set) }
            .map_err(|errno| device_error("failed to set the timeout")(errno.into()))?;
        let mut took = 0;
        // SAFETY: the descriptor is open, and the kernel writes one int to this live address.
        unsafe { ioctl::get_timeout(fd, &raw mut took) }
            .map_err(|errno| device_error("failed to read back the timeout")(errno.into()))?;
        Ok(took)
    }
}

/// Returns whether a driver has magic close. `ipmi_watchdog` has it, but advertises no flags.
fn has_magic_close(identity: &str, options: u32) -> bool {
    options & MAGIC_CLOSE != 0 || identity == ipmi::IDENTITY
}

fn require_magic_close(has_it: bool) -> Result<(), WatchdogError> {
    if has_it {
        return Ok(());
    }
    let why = "its driver stops the timer whenever the device is closed, even if qctl crashes \
        (no WDIOF_MAGICCLOSE)";
    Err(device_error("cannot use the device")(
        std::io::Error::other(why),
    ))
}

fn device_error(doing: &'static str) -> impl Fn(std::io::Error) -> WatchdogError {
    move |source| WatchdogError::Device { doing, source }
}

fn open(path: &Path) -> Result<File, WatchdogError> {
    OpenOptions::new().write(true).open(path).map_err(|source| {
        if source.raw_os_error() == Some(Errno::EBUSY as i32) {
            let who = "systemd (RuntimeWatchdogSec=), watchdogd, wdmd, sbd or another arbiter";
            WatchdogError::Busy { who }
        } else {
            device_error("cannot open the device")(source)
        }
    })
}

/// Checks that some watchdog timeout is compatible with `times`.
///
/// # Errors
/// Returns [`WatchdogError::NoRoom`] if none is.
pub(crate) fn check_timeout_fits(times: &Times) -> Result<(), WatchdogError> {
    timeout_seconds(times).map(drop)
}

/// Returns the longest timeout that `times` allows, in whole seconds.
fn timeout_seconds(times: &Times) -> Result<libc::c_int, WatchdogError> {
    let seconds =
        libc::c_int::try_from(time_from_pet_to_stop(times).as_secs()).unwrap_or(libc::c_int::MAX);
    if seconds > 0 && timeout_fits(seconds, times) {
        return Ok(seconds);
    }
    Err(WatchdogError::NoRoom {
        longest_gap: longest_pet_interval(times),
        budget: time_from_pet_to_stop(times),
    })
}

fn timeout_fits(seconds: libc::c_int, times: &Times) -> bool {
    let timeout = whole_seconds(seconds);
    timeout > longest_pet_interval(times) && timeout <= time_from_pet_to_stop(times)
}

/// Returns the time from petting the watchdog until the owner must have stopped. The arbiter pets
/// the watchdog at the end of a reservation check, but the deadline counts from the start of that
/// check.
fn time_from_pet_to_stop(times: &Times) -> Duration {
    (times.self_stop + times.stop_time).saturating_sub(round_duration(times))
}

/// Returns the interval between two pets of the watchdog if one reservation check is lost.
fn longest_pet_interval(times: &Times) -> Duration {
    times.defend_interval * 2 + times.lateness + round_duration(times)
}

/// Returns the duration of a reservation check: one read plus the maximum number of key removals.
fn round_duration(times: &Times) -> Duration {
    times.round_trip * (1 + times.removable_keys)
}

fn whole_seconds(seconds: libc::c_int) -> Duration {
    Duration::from_secs(u64::from(seconds.unsigned_abs()))
}

/// Returns whether sysfs reports nowayout for the device. A missing device or attribute counts as
/// false.
fn has_no_way_out(path: &Path) -> bool {
    let Ok(metadata) = std::fs::metadata(path) else {
        return false;
    };
    let number = metadata.rdev();
    let settings = match (libc::major(number), libc::minor(number)) {
        // `/dev/watchdog`, the legacy alias of the first watchdog, is a misc device without its own
        // attributes.
        (10, 130) if ipmi::has_no_way_out() => return true,
        (10, 130) => String::from("/sys/class/watchdog/watchdog0/nowayout"),
        (major, minor) => format!("/sys/dev/char/{major}:{minor}/nowayout"),
    };
    std::fs::read_to_string(settings).is_ok_and(|text| text.trim() == "1")
}

#[cfg(test)]
mod tests {
    use super::{
        Watchdog, WatchdogError, WatchdogOptions, has_magic_close, longest_pet_interval,
        require_magic_close, time_from_pet_to_stop, timeout_fits, timeout_seconds,
    };
    use crate::host::now;
    use quorum_protocol::times::Times;
    use std::fs::File;
    use std::time::Duration;

    fn times(self_stop_ms: u64, stop_ms: u64) -> Times {
        let ms = Duration::from_millis;
        Times {
            defend_interval: ms(500),
            lateness: ms(100),
            round_trip: ms(10),
            command_bound: ms(400),
            removable_keys: 3,
            drift_ppm: 200,
            challenge_wait: ms(2 * self_stop_ms),
            self_stop: ms(self_stop_ms),
            stop_time: ms(stop_ms),
            settle: ms(0),
            reset_recovery: ms(0),
            rechallenge_interval: ms(100),
        }
    }

    #[test]
    fn timeout_lies_between_the_pet_interval_and_the_budget() {
        let times = times(2000, 1500);
        let seconds = timeout_seconds(&times).unwrap();
        assert_eq!(seconds, 3);
        assert!(Duration::from_secs(3) <= time_from_pet_to_stop(&times));
        assert!(Duration::from_secs(3) > longest_pet_interval(&times));
        assert!(!timeout_fits(4, &times));
        assert!(!timeout_fits(1, &times));
    }

    #[test]
    fn pet_is_skipped_if_the_watchdog_would_fire_too_late() {
        let watchdog = Watchdog {
            device: File::open("/dev/null").unwrap(),
            timeout: Duration::from_secs(3),
            no_way_out: false,
        };
        let times = times(2000, 1500);
        let ms = Duration::from_millis;
        let at = now();
        assert!(watchdog.may_be_petted(at, at + ms(1500), &times));
        assert!(!watchdog.may_be_petted(at, at + ms(1499), &times));
    }

    #[test]
    fn a_driver_that_a_crash_disarms_is_refused() {
        // The flags of softdog: settable timeout, keep-alive and magic close.
        assert!(require_magic_close(has_magic_close("softdog", 0x8180)).is_ok());
        let refused = require_magic_close(has_magic_close("other", 0x8080)).unwrap_err();
        assert!(
            refused.to_string().contains("WDIOF_MAGICCLOSE"),
            "{refused}"
        );
    }

    #[test]
    fn only_the_ipmi_driver_needs_no_flag() {
        assert!(has_magic_close("IPMI", 0));
        assert!(!has_magic_close("iTCO_wdt", 0));
    }

    #[test]
    fn device_that_reports_no_capabilities_is_not_armed() {
        let options = WatchdogOptions {
            path: "/dev/null".into(),
            accept_no_way_out: false,
        };
        let refused = Watchdog::arm(&options, &times(2000, 1500)).unwrap_err();
        assert!(
            refused.to_string().contains("the device's capabilities"),
            "{refused}"
        );
    }

    #[test]
    fn times_too_short_for_whole_seconds_are_refused() {
        let refused = timeout_seconds(&times(1300, 500)).unwrap_err();
        assert!(matches!(refused, WatchdogError::NoRoom { .. }), "{refused}");
    }
}
