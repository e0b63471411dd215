//! Waits for the exit of this machine's service.
//!
//! The service closes its Unix socket first. It then closes its ports, writes the rest of its
//! replica and releases its disks, and systemd counts it as active until the process has ended. So
//! a service that no longer responds cannot be replaced yet.

use super::listen::check_can_listen;
use super::service::is_running;
use crate::client::host::Host;
use crate::client::remote;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::{getsockopt, sockopt::PeerCredentials};
use quorum_net::listen::is_missing;
use quorum_net::seat::Seat;
use rustix::process::{Pid, PidfdFlags, pidfd_open};
use std::net::SocketAddr;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::{Duration, Instant};

/// Time within which a service exits once it has been asked to.
pub(super) const EXIT_TIMEOUT: Duration = Duration::from_secs(10);

const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// What a running service holds. Of a service on another machine, only its socket is known.
#[derive(Default)]
pub(crate) struct ServiceExit {
    /// Missing if the service runs in another PID namespace, or the kernel is older than 5.3.
    process: Option<OwnedFd>,
    listen: Vec<SocketAddr>,
}

impl ServiceExit {
    /// Identifies the service. Call this before the request that makes it exit.
    pub(crate) fn watch(host: &Host) -> Self {
        if remote::destination().is_some() {
            return Self::default();
        }
        let places = host.places();
        let seat = Seat::read(&places.state).ok().flatten();
        Self {
            process: listening_process(&places.socket()),
            listen: seat.map(|seat| seat.listen).unwrap_or_default(),
        }
    }

    /// Waits until the service has exited. This gives up after a timeout, because a dead disk can
    /// keep a process from ending. The next step then reports whatever the service still holds.
    pub(crate) fn wait(&self, host: &Host) {
        wait_until(|| !is_running(host));
        wait_until(|| self.has_released_all());
    }

    fn has_released_all(&self) -> bool {
        let present = self.listen.iter().filter(|one| !is_missing(**one));
        self.process.as_ref().is_none_or(has_ended) && check_can_listen(present).is_ok()
    }
}

fn wait_until(is_done: impl Fn() -> bool) {
    let until = Instant::now() + EXIT_TIMEOUT;
    while !is_done() && Instant::now() < until {
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Returns a pidfd of the process that listens on `socket`.
fn listening_process(socket: &Path) -> Option<OwnedFd> {
    let stream = UnixStream::connect(socket).ok()?;
    let peer = getsockopt(&stream, PeerCredentials).ok()?;
    pidfd_open(Pid::from_raw(peer.pid())?, PidfdFlags::empty()).ok()
}

fn has_ended(process: &OwnedFd) -> bool {
    let mut watched = [PollFd::new(process.as_fd(), PollFlags::POLLIN)];
    poll(&mut watched, PollTimeout::ZERO) == Ok(1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use qctl_toolkit::contest::temp_dir::TempDir;
    use std::net::UdpSocket;
    use std::os::unix::net::UnixListener;
    use std::process::{Command, Stdio};

    #[test]
    fn a_process_counts_until_it_has_ended() {
        let mut child = Command::new("cat").stdin(Stdio::piped()).spawn().unwrap();
        let exit = ServiceExit {
            process: Some(pidfd_open(Pid::from_child(&child), PidfdFlags::empty()).unwrap()),
            listen: Vec::new(),
        };
        assert!(!exit.has_released_all());
        // This closes the input of the child.
        child.wait().unwrap();
        assert!(exit.has_released_all());
    }

    #[test]
    fn an_open_port_counts_if_the_process_is_unknown() {
        let port = UdpSocket::bind("127.0.0.1:0").unwrap();
        let exit = ServiceExit {
            process: None,
            listen: vec![port.local_addr().unwrap()],
        };
        assert!(!exit.has_released_all());
    }

    #[test]
    fn the_process_is_found_through_its_socket() {
        let dir = TempDir::new("service-exit").ok().unwrap();
        let socket = dir.path().join("socket");
        assert!(listening_process(&socket).is_none());
        let _listener = UnixListener::bind(&socket).unwrap();
        assert!(!has_ended(&listening_process(&socket).unwrap()));
    }
}
