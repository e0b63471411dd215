//! OS services used by both the initiator and the target: random bytes and the secrets file.
//! Sockets are handled elsewhere.

use super::keyring::{FILE_BYTES_MAX, Keyring};
use std::fs::File;
use std::io::{self, Read as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

/// Random bytes from the kernel, for challenges and session identifiers.
///
/// # Errors
/// When /dev/urandom cannot be read.
pub(super) fn random<const N: usize>() -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(bytes)
}

/// Reads a file of CHAP names and secrets. Rejects a file that is accessible to anyone but its
/// owner, because the secrets would be exposed.
///
/// # Errors
/// Returns a description of the problem, which never includes a secret.
pub fn read_keyring(path: &Path) -> Result<Keyring, String> {
    let name = path.display();
    // Opening a FIFO would wait for its other end.
    if path.metadata().is_ok_and(|metadata| !metadata.is_file()) {
        return Err(format!("{name} is not a regular file"));
    }
    let file = File::open(path).map_err(|error| format!("{name}: {error}"))?;
    let metadata = file
        .metadata()
        .map_err(|error| format!("{name}: {error}"))?;
    if metadata.permissions().mode() & 0o077 != 0 {
        return Err(format!(
            "{name} contains secrets but is accessible to other users; run chmod 600 {name}"
        ));
    }
    let mut bytes = Vec::new();
    file.take(FILE_BYTES_MAX + 1)
        .read_to_end(&mut bytes)
        .map_err(|error| format!("{name}: {error}"))?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(format!("{name}: longer than {FILE_BYTES_MAX} bytes"));
    }
    Keyring::parse_bytes(&bytes).map_err(|error| format!("{name}, {error}"))
}
