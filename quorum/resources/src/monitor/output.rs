//! Saves the last output of a command that failed.
//!
//! ```text
//!   command ──pipe──► monitor thread ──► the monitor's standard error (the journal)
//!                           └─ on exit ──► output/GROUP/RESOURCE next to the socket
//! ```
//!
//! Invariants:
//! * only the command's own thread waits for a slow journal, never a keeper or the monitor's loop;
//! * only the monitor's user can read the files, since output may contain secrets;
//! * a command that was ready and was asked to stop has not failed, and leaves the file unchanged.

use nix::errno::Errno;
use quorum_host::files::publish_with;
use std::fs::DirBuilder;
use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Number of trailing bytes that are kept.
pub const TAIL_BYTES: usize = 4096;

/// A small stack, because a monitor has one relay thread for each command.
const STACK_BYTES: usize = 128 * 1024;

/// Returns the directory for the output of failed commands. Monitors share it if their sockets are
/// in the same directory.
pub fn directory(socket: &Path) -> PathBuf {
    socket.with_file_name("output")
}

/// Returns a resource's output file, or `None` for names that could escape the directory.
pub fn file(directory: &Path, group: &str, resource: &str) -> Option<PathBuf> {
    let is_plain = |name: &str| !name.is_empty() && !name.starts_with('.') && !name.contains('/');
    (is_plain(group) && is_plain(resource)).then(|| directory.join(group).join(resource))
}

/// The output of one running command.
pub(super) struct Capture {
    is_end_expected: Arc<AtomicBool>,
}

impl Capture {
    /// Starts capturing, and returns the descriptor to which the command must write.
    pub(super) fn start(file: PathBuf) -> io::Result<(Self, OwnedFd)> {
        let (reader, writer) = io::pipe()?;
        let is_end_expected = Arc::<AtomicBool>::default();
        let expected = Arc::clone(&is_end_expected);
        let thread = std::thread::Builder::new().name("output".into());
        thread.stack_size(STACK_BYTES).spawn(move || {
            let tail = relay(reader, write_to_stderr);
            if !expected.load(Ordering::Acquire) {
                // Ignore errors, since the journal has the full output.
                drop(save(&file, &tail));
            }
        })?;
        Ok((Self { is_end_expected }, writer.into()))
    }

    /// Records that the command was asked to stop, so that its exit is not a failure.
    pub(super) fn mark_exit_expected(&self) {
        self.is_end_expected.store(true, Ordering::Release);
    }
}

/// Forwards all input, and returns its tail.
fn relay(from: impl Read, mut to: impl FnMut(&[u8])) -> Vec<u8> {
    // Unlike a zeroed array, this buffer occupies locked memory only as far as it is used.
    let (mut tail, mut from) = (Vec::new(), BufReader::with_capacity(16 * 1024, from));
    loop {
        match from.fill_buf() {
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Ok([]) | Err(_) => return tail,
            Ok(chunk) => {
                let count = chunk.len();
                to(chunk);
                tail.extend_from_slice(&chunk[count.saturating_sub(TAIL_BYTES)..]);
                from.consume(count);
                tail.drain(..tail.len().saturating_sub(TAIL_BYTES));
            }
        }
    }
}

/// Writes to standard error without locking `Stderr`, because the monitor's other threads share
/// that lock.
fn write_to_stderr(mut bytes: &[u8]) {
    while !bytes.is_empty() {
        match nix::unistd::write(io::stderr(), bytes) {
            Err(Errno::EINTR) => {}
            Ok(0) | Err(_) => return,
            Ok(count) => bytes = &bytes[count..],
        }
    }
}

/// Replaces an output file, which only this user can read.
pub fn save(file: &Path, tail: &[u8]) -> io::Result<()> {
    let Some(group) = file.parent() else {
        return Ok(());
    };
    let mut builder = DirBuilder::new();
    builder.recursive(true).mode(0o700).create(group)?;
    publish_with(file, 0o600, |new| new.write_all(tail))
}

#[cfg(test)]
mod tests {
    use super::{TAIL_BYTES, file, relay};
    use std::path::Path;

    #[test]
    fn relay_forwards_everything_and_keeps_the_tail() {
        let printed: Vec<u8> = (0..=u8::MAX).cycle().take(100_001).collect();
        let mut passed = Vec::new();
        let tail = relay(&printed[..], |bytes| passed.extend_from_slice(bytes));
        assert_eq!(passed, printed);
        assert_eq!(tail, printed[printed.len() - TAIL_BYTES..]);
    }

    #[test]
    fn names_cannot_escape_the_directory() {
        for (group, resource) in [("..", "x"), ("web", "a/b"), ("", "x"), ("web", ".x")] {
            assert_eq!(file(Path::new("/run"), group, resource), None);
        }
    }
}
