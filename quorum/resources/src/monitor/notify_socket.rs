//! The socket on which a group reports its progress in the sd_notify format: `READY=1`, `STATUS=…`.
//!
//! A launcher cannot send a message after a successful `exec`. It holds a FIFO open instead, which
//! `exec` closes. The command is ready if the FIFO closes and no failure was reported before that.

use crate::kinds::worker::{REASON_PREFIX, TEXT_MAX};
use nix::sys::stat::Mode;
use std::fs::{File, Permissions, remove_file, set_permissions};
use std::io::{self, Read};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};

/// Maximum number of messages read at a time, so that one group cannot delay the others for long.
const READS_MAX: usize = 64;

/// Maximum bytes read from one message.
const BYTES_MAX: usize = 4096;

/// A launcher's message that it is about to execute its command.
pub(crate) const EXECUTING: &[u8] = b"X_QCTL_EXECUTING=1";

/// Creates and opens a launcher's FIFO, next to its notify socket.
pub(crate) fn create_exec_fifo(socket: &Path) -> io::Result<File> {
    let path = exec_fifo_path(socket);
    let _stale = remove_file(&path);
    nix::unistd::mkfifo(&path, Mode::S_IRUSR | Mode::S_IWUSR)?;
    File::options().read(true).write(true).open(path)
}

fn exec_fifo_path(socket: &Path) -> PathBuf {
    let mut path = socket.as_os_str().to_owned();
    path.push("-exec");
    path.into()
}

/// One group's notify socket. Only root and the user of its command can send to it.
#[derive(Debug)]
pub(super) struct NotifySocket {
    socket: UnixDatagram,
    path: PathBuf,
    /// The launcher's FIFO, while the result of its `exec` is unknown.
    exec_fifo: Option<File>,
}

/// A message from a group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Notification {
    /// The group is ready.
    Ready,
    /// A progress message.
    Status(String),
    /// The reason for a failure.
    Failure(String),
}

impl NotifySocket {
    pub(super) fn open(path: PathBuf) -> io::Result<Self> {
        let _of_an_earlier_monitor = remove_file(&path);
        let socket = UnixDatagram::bind(&path)?;
        set_permissions(&path, Permissions::from_mode(0o600))?;
        socket.set_nonblocking(true)?;
        Ok(Self {
            socket,
            path,
            exec_fifo: None,
        })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the pending notifications.
    pub(super) fn receive(&mut self) -> Vec<Notification> {
        let mut received = self.read_messages();
        let is_closed = |mut fifo: &File| matches!(fifo.read(&mut [0]), Ok(0));
        if self.exec_fifo.as_ref().is_some_and(is_closed) {
            // A failure may have arrived since the first read.
            received.extend(self.read_messages());
            received.extend(self.exec_fifo.take().map(|_| Notification::Ready));
        }
        received
    }

    fn read_messages(&mut self) -> Vec<Notification> {
        let mut bytes = [0; BYTES_MAX];
        let mut received = Vec::new();
        for _ in 0..READS_MAX {
            let Ok(count) = self.socket.recv(&mut bytes) else {
                break;
            };
            if bytes[..count] == *EXECUTING {
                let mut options = File::options();
                options.read(true).custom_flags(libc::O_NONBLOCK);
                self.exec_fifo = options.open(exec_fifo_path(&self.path)).ok();
            } else if bytes[..count].starts_with(REASON_PREFIX.as_bytes()) {
                self.exec_fifo = None;
            }
            let text = String::from_utf8_lossy(&bytes[..count]);
            received.extend(text.lines().filter_map(parse_line));
        }
        received
    }
}

impl AsFd for NotifySocket {
    /// Returns the descriptor on which the next event arrives.
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.exec_fifo
            .as_ref()
            .map_or(self.socket.as_fd(), File::as_fd)
    }
}

impl Drop for NotifySocket {
    fn drop(&mut self) {
        let _gone = remove_file(&self.path);
        let _gone = remove_file(exec_fifo_path(&self.path));
    }
}

fn parse_line(line: &str) -> Option<Notification> {
    let plain = |text: &str| {
        let plain = text.chars().filter(|c| !c.is_control());
        plain.take(TEXT_MAX).collect::<String>()
    };
    if line == "READY=1" {
        return Some(Notification::Ready);
    }
    let status = line
        .strip_prefix("STATUS=")
        .map(|text| Notification::Status(plain(text)));
    status.or_else(|| {
        line.strip_prefix(REASON_PREFIX)
            .map(|text| Notification::Failure(plain(text)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use test_support::Scratch;

    #[test]
    fn a_launcher_is_ready_only_after_a_successful_exec() {
        let path = Scratch::vacant();
        for expected in [Notification::Ready, Notification::Failure("no".into())] {
            let mut socket = NotifySocket::open(path.clone()).unwrap();
            let launcher = UnixDatagram::unbound().unwrap();
            let fifo = create_exec_fifo(&path).unwrap();
            launcher.send_to(EXECUTING, &path).unwrap();
            assert_eq!(socket.receive(), []);
            if expected != Notification::Ready {
                launcher.send_to(b"X_QCTL_WHY=no", &path).unwrap();
            }
            drop(fifo);
            let event = nix::poll::PollFd::new(socket.as_fd(), nix::poll::PollFlags::POLLIN);
            assert_eq!(nix::poll::poll(&mut [event], 60_000_u16), Ok(1));
            assert_eq!(socket.receive(), [expected]);
            assert_eq!(socket.receive(), []);
        }
    }

    #[test]
    fn unknown_notifications_are_ignored() {
        assert_eq!(parse_line("READY=1"), Some(Notification::Ready));
        assert_eq!(
            parse_line("STATUS=a\u{7}b"),
            Some(Notification::Status("ab".into()))
        );
        for other in ["READY=0", "WATCHDOG=1", "", "MAINPID=1"] {
            assert_eq!(parse_line(other), None);
        }
    }
}
