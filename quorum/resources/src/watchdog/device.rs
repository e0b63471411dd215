//! An open watchdog device. Dropping it leaves the timer running.
//!
//! A simulated host can only use `emu:FILE`. That file resets nothing. It holds the time at
//! which a device would reset the host, in milliseconds on CLOCK_BOOTTIME, or zero if disarmed.
//! Pets fail while the file is read-only.

use super::protocol::{Probe, Settings};
use quorum_arbiter::host::{host_files, now, watchdog_calls as calls};
use quorum_core::watchdog::{TIMEOUT_MAX_S, TIMEOUT_MIN_S};
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{FileExt, FileTypeExt, MetadataExt};
use std::path::Path;
use std::time::Duration;

const EMULATED_PREFIX: &str = "emu:";

/// The major and minor number of `/dev/watchdog`, which is not in the sysfs class `watchdog`.
const LEGACY_NUMBER: (u32, u32) = (10, 130);

pub(super) struct Device {
    pub(super) file: File,
    /// The timeout of an emulated device in seconds, or `None` for a real one.
    emulated_timeout_s: Option<u32>,
}

impl Device {
    /// Opens the device, which arms and pets it.
    pub(super) fn open(settings: &Settings) -> io::Result<Self> {
        let file = match settings.device.strip_prefix(EMULATED_PREFIX) {
            Some(path) if host_files().is_some() => {
                let file = File::options().write(true).open(path)?;
                file.try_lock().map_err(|_| io::ErrorKind::ResourceBusy)?;
                file
            }
            None if host_files().is_some() => {
                return Err(io::Error::other(
                    "a simulated host must not reset the real one; use --device emu:FILE",
                ));
            }
            None if is_watchdog(&settings.device)? => {
                File::options().write(true).open(&settings.device)?
            }
            Some(_) | None => return Err(io::Error::other("it is not a watchdog device")),
        };
        Ok(Self::from_file(file, settings))
    }

    /// Wraps a device that is already open, without petting it.
    pub(super) fn from_file(file: File, settings: &Settings) -> Self {
        let is_emulated = settings.device.starts_with(EMULATED_PREFIX);
        Self {
            file,
            emulated_timeout_s: is_emulated.then_some(settings.timeout_s),
        }
    }

    /// Sets the timeout, which also pets the device.
    pub(super) fn set_timeout(&self, seconds: u32) -> io::Result<()> {
        // Some drivers have a fixed timeout, and refuse even that value.
        if self.emulated_timeout_s.is_none() && calls::timeout(&self.file)? != seconds {
            calls::set_timeout(&self.file, seconds)?;
        }
        self.pet()
    }

    /// Reads and validates the device's properties, without petting it.
    pub(super) fn probe(&self, has_descriptor_store: bool) -> io::Result<Probe> {
        let ((driver, has_magic_close), timeout_s) = match self.emulated_timeout_s {
            Some(seconds) => (("emulated".to_owned(), true), seconds),
            None => (calls::identify(&self.file)?, calls::timeout(&self.file)?),
        };
        if !has_magic_close {
            return Err(io::Error::other(
                "its driver lacks magic close, so a crash of the watchdog keeper would disarm it",
            ));
        }
        if !(TIMEOUT_MIN_S..=TIMEOUT_MAX_S).contains(&timeout_s) {
            return Err(io::Error::other(format!(
                "its driver chose a timeout of {timeout_s} s"
            )));
        }
        if self.emulated_timeout_s.is_none() {
            calls::check_settings(&self.file, timeout_s)?;
        }
        let is_virtual = self.emulated_timeout_s.is_none() && is_virtual_machine();
        Ok(Probe {
            driver,
            timeout_s,
            is_virtual,
            has_descriptor_store,
        })
    }

    pub(super) fn pet(&self) -> io::Result<()> {
        match self.emulated_timeout_s {
            Some(_) if self.file.metadata()?.permissions().readonly() => {
                Err(io::Error::from_raw_os_error(libc::EIO))
            }
            Some(seconds) => {
                self.write_expiry(now().elapsed_since_zero() + Duration::from_secs(seconds.into()))
            }
            None => (&self.file).write_all(b"1"),
        }
    }

    /// Stops the timer. If that fails, as under `nowayout`, the caller must go on petting.
    pub(super) fn disarm(&self) -> io::Result<()> {
        if self.emulated_timeout_s.is_some() {
            return self.write_expiry(Duration::ZERO);
        }
        calls::stop(&self.file)?;
        // The magic character only keeps older drivers from logging an unexpected close.
        let _stopped_already = (&self.file).write_all(b"V");
        Ok(())
    }

    fn write_expiry(&self, at: Duration) -> io::Result<()> {
        self.file
            .write_all_at(format!("{:020}\n", at.as_millis()).as_bytes(), 0)
    }
}

/// Checks that a disarmed device still exists, and that no other program has armed it. This does
/// not arm the device.
pub(super) fn check_available(settings: &Settings) -> io::Result<()> {
    let is_armed = if let Some(path) = settings.device.strip_prefix(EMULATED_PREFIX) {
        let expiry = fs::read_to_string(path)?;
        expiry.trim().parse::<u64>().is_ok_and(|ms| ms > 0)
    } else {
        let number = fs::metadata(&settings.device)?.rdev();
        let state = match (libc::major(number), libc::minor(number)) {
            // Older drivers, such as IPMI's, take this number without being `watchdog0`.
            LEGACY_NUMBER => "/sys/class/misc/watchdog/device/watchdog/watchdog0/state".to_owned(),
            (major, minor) => format!("/sys/dev/char/{major}:{minor}/state"),
        };
        fs::read_to_string(state).is_ok_and(|state| state.trim() == "active")
    };
    if is_armed {
        return Err(io::ErrorKind::ResourceBusy.into());
    }
    Ok(())
}

/// Checks the type of a device without opening it. A pet written to a disk would damage its data.
fn is_watchdog(path: &str) -> io::Result<bool> {
    let metadata = fs::metadata(path)?;
    let (major, minor) = (libc::major(metadata.rdev()), libc::minor(metadata.rdev()));
    let class = fs::read_link(format!("/sys/dev/char/{major}:{minor}/subsystem"));
    Ok(metadata.file_type().is_char_device()
        && ((major, minor) == LEGACY_NUMBER
            || class.is_ok_and(|class| class.ends_with("watchdog"))))
}

fn is_virtual_machine() -> bool {
    let read = |path| fs::read_to_string(path).unwrap_or_default();
    // Only x86 has the processor flag.
    let product = read("/sys/class/dmi/id/sys_vendor") + &read("/sys/class/dmi/id/product_name");
    read("/proc/cpuinfo")
        .split_whitespace()
        .any(|flag| flag == "hypervisor")
        || Path::new("/sys/hypervisor/type").exists()
        || ["QEMU", "KVM", "VMware", "Virtual", "Amazon EC2", "Google"]
            .iter()
            .any(|name| product.contains(name))
}

/// Explains to an operator why the device cannot be armed.
pub(super) fn describe_failure(settings: &Settings, error: &io::Error) -> String {
    let Settings { device, timeout_s } = settings;
    let why = if error.kind() == io::ErrorKind::ResourceBusy {
        "is in use by another program, such as sbd, watchdogd or systemd (turn off \
         RuntimeWatchdogSec=, and use --always instead)"
    } else if error.kind() == io::ErrorKind::NotFound {
        "does not exist; its driver may not be loaded"
    } else {
        return format!("cannot arm {device} with a timeout of {timeout_s} s: {error}");
    };
    let found = fs::read_dir("/sys/class/watchdog")
        .into_iter()
        .flatten()
        .flatten();
    let mut others: Vec<String> = found
        .map(|one| format!("/dev/{}", one.file_name().display()))
        .collect();
    // `/dev/watchdog` is another name for `/dev/watchdog0`.
    others.retain(|other| other != device && *other != format!("{device}0"));
    others.sort();
    if others.is_empty() {
        return format!("{device} {why}");
    }
    format!(
        "{device} {why}; --device can also name {}",
        others.join(", ")
    )
}

#[cfg(test)]
mod tests {
    use super::is_watchdog;
    use test_support::Scratch;

    #[test]
    fn a_plain_file_is_not_a_watchdog() {
        let path = Scratch::vacant();
        std::fs::write(&path, "").unwrap();
        let result = is_watchdog(path.to_str().unwrap());
        assert!(!result.unwrap());
    }
}
