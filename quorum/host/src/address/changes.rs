//! Netlink notifications about changes to this host's interfaces and addresses.

use crate::netlink;
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::{MsgFlags, SockProtocol, recv};
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::time::Duration;

/// `RTMGRP_LINK`, `RTMGRP_IPV4_IFADDR` and `RTMGRP_IPV6_IFADDR`.
const NETLINK_GROUPS: u32 = 0x1 | 0x10 | 0x100;

/// How long to wait for further netlink messages. A single change produces several messages.
const COALESCE_DELAY: Duration = Duration::from_millis(20);

/// A subscription to interface and address changes.
#[derive(Debug)]
pub struct Changes(OwnedFd);

impl Changes {
    /// Subscribes to all future changes.
    ///
    /// # Errors
    /// Fails if the netlink socket cannot be opened.
    pub fn listen() -> io::Result<Self> {
        netlink::listen(SockProtocol::NetlinkRoute, NETLINK_GROUPS).map(Self)
    }

    /// Waits up to `at_most` for a change, and returns whether there was one.
    pub fn wait(&self, at_most: Duration) -> bool {
        let mut waited_for = [PollFd::new(self.0.as_fd(), PollFlags::POLLIN)];
        let timeout = PollTimeout::try_from(at_most).unwrap_or(PollTimeout::MAX);
        if !matches!(poll(&mut waited_for, timeout), Ok(1..)) {
            return false;
        }
        std::thread::sleep(COALESCE_DELAY);
        self.drain()
    }

    /// Discards pending notifications, and returns whether there were any. Callers read the new
    /// state from the host.
    pub(super) fn drain(&self) -> bool {
        let mut message = [0; 4096];
        let mut changed = false;
        loop {
            match recv(self.0.as_raw_fd(), &mut message, MsgFlags::empty()) {
                // Lost notifications also indicate a change.
                Ok(_) | Err(Errno::ENOBUFS) => changed = true,
                Err(_) => return changed,
            }
        }
    }
}

impl AsFd for Changes {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

#[cfg(test)]
mod tests {
    use super::Changes;
    use nix::sched::{CloneFlags, unshare};
    use std::process::Command;
    use std::time::Duration;

    #[test]
    #[expect(clippy::print_stderr, reason = "whoever runs the tests has to know")]
    fn a_link_change_is_reported_exactly_once() {
        // The new namespace affects only this thread.
        let test = std::thread::spawn(|| {
            if let Err(why) = unshare(CloneFlags::CLONE_NEWNET) {
                eprintln!("SKIPPED: no network namespace of its own: {why}");
                return;
            }
            let changes = Changes::listen().unwrap();
            assert!(!changes.wait(Duration::ZERO));
            let up = Command::new("ip")
                .args(["link", "set", "lo", "up"])
                .status();
            assert!(up.unwrap().success());
            assert!(changes.wait(Duration::from_secs(60)));
            assert!(!changes.wait(Duration::ZERO), "it is told once");
        });
        test.join().unwrap();
    }
}
