//! The socket on which a group reports its progress in the sd_notify format: `READY=1`, `STATUS=…`.

use crate::kinds::worker::{TEXT_MAX, WHY};
use std::fs::remove_file;
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};

/// Maximum number of messages read at a time, so that one group cannot delay the others for long.
const READS_MAX: usize = 64;

/// Maximum bytes read from one message.
const BYTES_MAX: usize = 4096;

/// One group's notify socket. Its directory is private, so other users cannot send to it.
#[derive(Debug)]
pub(super) struct Ear {
    socket: UnixDatagram,
    path: PathBuf,
}

/// A message from a group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Said {
    /// The group is ready.
    Ready,
    /// A progress message.
    Status(String),
    /// The reason for a failure.
    Why(String),
}

impl Ear {
    pub(super) fn open(path: PathBuf) -> io::Result<Self> {
        let _of_an_earlier_monitor = remove_file(&path);
        let socket = UnixDatagram::bind(&path)?;
        socket.set_nonblocking(true)?;
        Ok(Self { socket, path })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the pending notifications.
    pub(super) fn hear(&self) -> Vec<Said> {
        let mut bytes = [0; BYTES_MAX];
        let mut heard = Vec::new();
        for _ in 0..READS_MAX {
            let Ok(count) = self.socket.recv(&mut bytes) else {
                break;
            };
            let text = String::from_utf8_lossy(&bytes[..count]);
            heard.extend(text.lines().filter_map(read));
        }
        heard
    }
}

impl AsFd for Ear {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

impl Drop for Ear {
    fn drop(&mut self) {
        let _gone = remove_file(&self.path);
    }
}

fn read(line: &str) -> Option<Said> {
    let plain = |text: &str| {
        let plain = text.chars().filter(|c| !c.is_control());
        plain.take(TEXT_MAX).collect::<String>()
    };
    if line == "READY=1" {
        return Some(Said::Ready);
    }
    let status = line
        .strip_prefix("STATUS=")
        .map(|text| Said::Status(plain(text)));
    status.or_else(|| line.strip_prefix(WHY).map(|text| Said::Why(plain(text))))
}

#[cfg(test)]
mod tests {
    use super::{Said, read};

    #[test]
    fn what_is_not_understood_is_not_heard() {
        assert_eq!(read("READY=1"), Some(Said::Ready));
        assert_eq!(read("STATUS=a\u{7}b"), Some(Said::Status("ab".into())));
        for other in ["READY=0", "WATCHDOG=1", "", "MAINPID=1"] {
            assert_eq!(read(other), None);
        }
    }
}
