//! Maps log errors to a message, a next step and an exit code.

use crate::common::exit::{Exit, Failure, Outcome};
use crate::common::words::quoted;
use qlog::{CreateError, Inactive, OpenError, SalvageError};
use std::io;
use std::path::Path;

/// The next step after an inconclusive read.
pub(crate) const READ_AGAIN_HINT: &str =
    "nothing was changed; check the disk's load, path and reservation, then repeat the command";

/// Converts an error from opening, reading or writing a file or device.
pub(super) fn from_io(path: &Path, what: &str, error: &io::Error) -> Failure {
    let message = format!("{}: cannot {what}: {error}", path.display());
    let (exit, next) = classify_io_error(error);
    Failure::new(exit, message, next)
}

#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "the remaining error kinds are defined by the system"
)]
fn classify_io_error(error: &io::Error) -> (Exit, &'static str) {
    match error.kind() {
        io::ErrorKind::NotFound => (
            Exit::NoSuch,
            "check the path; `qctl log create` creates a log in an existing directory",
        ),
        io::ErrorKind::PermissionDenied => (
            Exit::CannotOpen,
            "run the command as root, or as a member of the group that owns the file or device",
        ),
        io::ErrorKind::WouldBlock => (
            Exit::NotReady,
            "another process is writing to this log; stop it first",
        ),
        io::ErrorKind::ResourceBusy => (
            Exit::NotReady,
            "the device is in use on this host; stop using it first",
        ),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => (
            Exit::CannotOpen,
            "a log is preallocated so that later writes cannot run out of space; free up space, or \
             use a smaller --size",
        ),
        io::ErrorKind::ReadOnlyFilesystem => (
            Exit::CannotOpen,
            "remount the file system read-write, or specify another destination",
        ),
        io::ErrorKind::InvalidInput => (Exit::Usage, "specify a file or a block device"),
        _ => (
            Exit::CannotOpen,
            "check the path and the kernel log (dmesg)",
        ),
    }
}

/// Converts an error from opening a log.
pub(crate) fn from_open(path: &Path, error: &OpenError) -> Failure {
    let name = path.display();
    let (exit, next) = match error {
        _ if error.is_inconclusive() => (Exit::Unknown, READ_AGAIN_HINT.to_owned()),
        OpenError::NotALog => (
            Exit::NoSuch,
            "check the path; `qctl log create` creates a log".to_owned(),
        ),
        OpenError::NewerFormat { .. } => (
            Exit::Unsupported,
            "use the version of qctl that this cluster runs".to_owned(),
        ),
        OpenError::Inactive(why) => (Exit::Foreign, inactive_hint(&name.to_string(), *why)),
        OpenError::TwoOwners { .. } => (
            Exit::Medium,
            format!(
                "qctl log show {}   (shows which superblock copies differ); find out why fencing failed before you continue",
                quoted(&name)
            ),
        ),
        OpenError::Corrupt(_) => (
            Exit::Medium,
            format!(
                "qctl log verify {0}; qctl log salvage {0} NEW",
                quoted(&name)
            ),
        ),
        OpenError::Read { .. } | OpenError::NoSuperblock { .. } | OpenError::Region(_) => (
            Exit::Medium,
            format!(
                "qctl log show {}   (shows what is still readable)",
                quoted(&name)
            ),
        ),
    };
    Failure::new(exit, format!("{name}: {error}"), next)
}

/// Returns the next step for a log that accepts no owner.
pub(crate) fn inactive_hint(log: &str, why: Inactive) -> String {
    match why {
        Inactive::Retired { .. } => {
            "use the log that `qctl log move` has made; if that command was \
            interrupted, run it again"
                .to_owned()
        }
        Inactive::Copy => format!(
            "if `qctl log move` was interrupted, run it again; after a salvage, {}",
            activation_hint(log)
        ),
    }
}

/// Returns the next step after a salvage.
pub(super) fn activation_hint(copy: &str) -> String {
    format!(
        "once the old log is gone for good: qctl log activate {} --source-is-gone",
        quoted(copy)
    )
}

/// Returns whether `error` prevents showing any part of the log.
pub(super) fn leaves_nothing_to_show(error: &OpenError) -> bool {
    error.is_inconclusive() || matches!(error, OpenError::NotALog | OpenError::NewerFormat { .. })
}

/// Converts an error from creating a log.
pub fn from_create(path: &Path, error: &CreateError) -> Failure {
    let name = path.display();
    match error {
        CreateError::Format(_) | CreateError::Region(_) => Failure::usage(
            format!("{name}: {error}"),
            "correct --size, --segments or --segment-size",
        ),
        CreateError::Write { source, .. } => {
            let (exit, next) = classify_io_error(source);
            Failure::new(exit, format!("{name}: {error}"), next).outcome(Outcome::Unknown)
        }
    }
}

/// Converts an error that stopped a salvage before it had copied all the intact data.
pub(super) fn from_salvage(from: &Path, to: &Path, error: &SalvageError) -> Failure {
    match error {
        SalvageError::Source(error) => from_open(from, error),
        SalvageError::Create(error) => from_create(to, error),
        SalvageError::Reread(cause) => {
            let cause = cause.as_ref().map(|cause| format!(": {cause}"));
            Failure::new(
                Exit::CannotOpen,
                format!("{}: {error}{}", from.display(), cause.unwrap_or_default()),
                format!(
                    "{} is incomplete and cannot be activated; stop the old log's owner, if it has \
                     one, and copy it again",
                    to.display()
                ),
            )
            .outcome(Outcome::Done)
        }
        SalvageError::Open(_) | SalvageError::Claim(_) | SalvageError::Write(_) => Failure::new(
            Exit::CannotOpen,
            format!("{}: {error}", to.display()),
            "the old log is unchanged; use a larger --size or another destination for the new log",
        )
        .outcome(Outcome::Unknown),
    }
}
