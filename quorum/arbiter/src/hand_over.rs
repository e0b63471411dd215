//! Hand-overs that an operator asks for with `qctl disk hand-over`.
//!
//! The command puts a request into the lock directory, where the owner's [presence
//! file](crate::host::presence) picks it up. A signal could not carry a node's number, and belongs
//! to the program that runs an election.
//!
//! Invariant: a request names one term by its key, so one that is left behind ends no other.

use crate::arbiter::host_file_name;
use crate::host::presence::Presence;
use quorum_host::files::DEFAULT_MODE;
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

/// Maximum size of a valid request.
const REQUEST_BYTES_MAX: u64 = 1024;

#[derive(Serialize, Deserialize)]
struct Request {
    key: Option<String>,
    successor: Option<u8>,
}

/// A request in the lock directory. Dropping it withdraws the request, unless it has been taken.
#[derive(Debug)]
pub struct RequestFile(PathBuf);

impl RequestFile {
    /// Asks `owner` to hand its disk over, to `successor` or to any node.
    ///
    /// # Errors
    /// Fails if this user cannot write to the lock directory.
    pub fn create(dir: &Path, owner: &Presence, successor: Option<u8>) -> io::Result<Self> {
        let path = request_path(dir, owner);
        let _left_by_an_earlier_command = std::fs::remove_file(&path);
        // The directory may be another user's, and this follows no link.
        let mut options = File::options();
        let mut file = options
            .write(true)
            .create_new(true)
            .mode(DEFAULT_MODE)
            .open(&path)?;
        let created = Self(path);
        file.set_permissions(PermissionsExt::from_mode(DEFAULT_MODE))?;
        let key = owner.key.clone();
        file.write_all(&serde_json::to_vec(&Request { key, successor })?)?;
        Ok(created)
    }
}

impl Drop for RequestFile {
    fn drop(&mut self) {
        let _taken = std::fs::remove_file(&self.0);
    }
}

fn request_path(dir: &Path, owner: &Presence) -> PathBuf {
    let node = owner.node.to_string();
    dir.join(host_file_name("hand-over", &[&owner.wwid, &node]))
}

/// Takes the request for the term of `owner`, if there is a complete one. Returns the successor
/// that it names.
pub(super) fn take_request(dir: &Path, owner: &Presence) -> Option<Successor> {
    let path = request_path(dir, owner);
    let file = File::open(&path).ok()?;
    let request: Request = serde_json::from_reader(file.take(REQUEST_BYTES_MAX)).ok()?;
    if request.key != owner.key {
        return None;
    }
    let _the_command_removes_it_too = std::fs::remove_file(path);
    Some(request.successor)
}

/// The node that should get a disk, or `None` for any.
pub type Successor = Option<u8>;

#[cfg(test)]
mod tests {
    use super::*;
    use test_support::Scratch;

    #[test]
    fn request_is_taken_once_and_only_by_the_term_that_it_names() {
        let dir = Scratch::dir();
        let term = |key: &str| Presence {
            key: Some(key.to_owned()),
            ..Presence::default()
        };
        let request = RequestFile::create(&dir, &term("0x1"), Some(3)).unwrap();
        assert_eq!(take_request(&dir, &term("0x2")), None);
        assert_eq!(take_request(&dir, &term("0x1")), Some(Some(3)));
        assert_eq!(take_request(&dir, &term("0x1")), None);
        drop(request);
        drop(RequestFile::create(&dir, &term("0x1"), None).unwrap());
        assert_eq!(take_request(&dir, &term("0x1")), None);
        std::fs::remove_dir(dir).unwrap();
    }
}
