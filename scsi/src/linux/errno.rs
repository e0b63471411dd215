//! Formatting of OS errors.

use nix::errno::Errno;

/// Returns the error's `strerror` text and its symbolic name.
pub(super) fn describe(error: Errno) -> String {
    format!("{} ({error:?})", error.desc())
}
