//! Listens for the kernel's disk reset events.
//!
//! After a reset, only this host's first command receives the unit attention. However, the SCSI
//! layer also broadcasts each such unit attention as a device change
//! (`SDEV_UA=POWER_ON_RESET_OCCURRED`).

use super::alarm::Alarm;
use super::requests::Requests;
use crate::host::realtime::{STACK_BYTES, make_thread_urgent, throttle_if_busy};
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::{NetlinkAddr, SockProtocol, recvfrom};
use quorum_host::netlink;
use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

/// The multicast group of the kernel's own events. udev repeats them on another group.
const KERNEL_GROUP: u32 = 1;
/// Receive buffer size in bytes. Every message fits, because the kernel limits an event's variables
/// to 2 KiB.
const MESSAGE_MAX: usize = 8192;
/// Interval at which the thread checks whether its arbiter still exists, in milliseconds.
const POLL_TIMEOUT_MS: u16 = 1000;

/// Starts a thread that notifies the driver of each reset of `device` (`HOST:CHANNEL:TARGET:LUN`),
/// for the arbiter's lifetime.
///
/// # Errors
/// Fails if the socket or the thread cannot be created.
pub(super) fn listen_for_resets(
    device: &str,
    requests: Weak<Requests>,
    alarm: Arc<Alarm>,
) -> io::Result<()> {
    let socket = netlink::listen(SockProtocol::NetlinkKObjectUEvent, KERNEL_GROUP)?;
    let device = device.to_owned();
    std::thread::Builder::new()
        .name(String::from("resets"))
        .stack_size(STACK_BYTES)
        .spawn(move || {
            // Ignore a failure to raise the priority. The driver thread reports that failure for
            // all threads.
            let _reported_by_driver = make_thread_urgent();
            while let Some(requests) = requests.upgrade() {
                if poll_for_reset(&socket, &device) {
                    requests.disk_was_reset.store(true, Ordering::Release);
                    alarm.ring();
                }
                // A device rescan can produce ten thousand messages at once.
                throttle_if_busy();
            }
        })?;
    Ok(())
}

/// Waits briefly for a message, and returns whether it may indicate a reset of `device`.
fn poll_for_reset(socket: &OwnedFd, device: &str) -> bool {
    let mut waited_for = [PollFd::new(socket.as_fd(), PollFlags::POLLIN)];
    // After a signal or a timeout, the caller retries.
    let _ready = poll(&mut waited_for, PollTimeout::from(POLL_TIMEOUT_MS));
    let mut message = [0; MESSAGE_MAX];
    match recvfrom::<NetlinkAddr>(socket.as_raw_fd(), &mut message) {
        // Only the kernel has this address.
        Ok((length, Some(sender))) if sender.pid() == 0 => {
            is_reset_event(&message[..length], device)
        }
        // Messages were lost, and one of them may have been a reset.
        Err(Errno::ENOBUFS) => true,
        Ok(_) | Err(_) => false,
    }
}

/// Returns whether a uevent reports a reset of `device`. A uevent is a header followed by
/// NUL-terminated `NAME=VALUE` variables.
fn is_reset_event(message: &[u8], device: &str) -> bool {
    let mut variables = message.split(|byte| *byte == 0);
    let is_device = |path: &[u8]| {
        let name = path.rsplit(|byte| *byte == b'/').next();
        name == Some(device.as_bytes())
    };
    let of_device = |variable: &[u8]| variable.strip_prefix(b"DEVPATH=").is_some_and(is_device);
    variables.clone().any(of_device)
        && variables.any(|variable| variable == b"SDEV_UA=POWER_ON_RESET_OCCURRED")
}

#[cfg(test)]
mod tests {
    use super::is_reset_event;

    #[test]
    fn only_a_reset_of_the_given_device_matches() {
        let message = |path: &str, what: &str| {
            let text = format!(
                "change@{path}\0ACTION=change\0DEVPATH={path}\0SUBSYSTEM=scsi\0{what}\0SEQNUM=7\0"
            );
            text.into_bytes()
        };
        let path = "/devices/pci0000:00/host2/target2:0:0/2:0:0:1";
        let reset = "SDEV_UA=POWER_ON_RESET_OCCURRED";
        assert!(is_reset_event(&message(path, reset), "2:0:0:1"));
        assert!(!is_reset_event(&message(path, reset), "2:0:0:0"));
        assert!(!is_reset_event(&message(path, reset), "0:0:1"));
        let other = "SDEV_UA=INQUIRY_DATA_HAS_CHANGED";
        assert!(!is_reset_event(&message(path, other), "2:0:0:1"));
        assert!(!is_reset_event(b"", "2:0:0:1"));
    }
}
