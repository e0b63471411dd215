//! Detects the file system on a disk, and formats an empty disk.

use super::super::Trouble;
use quorum_host::content;
use quorum_host::driver::{self, Driver};
use quorum_host::process::children;
use std::io::{self, Read, Seek};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

/// Interval between progress reports.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum number of bytes read from the standard error of mkfs.
const STDERR_BYTES_MAX: u64 = 4096;

/// A file system type with which an empty disk can be formatted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Format {
    Ext4,
    Xfs,
    Btrfs,
    Ntfs,
}

/// The properties of a file system type.
struct FormatInfo {
    format: Format,
    word: &'static str,
    /// The description that [`content`] uses.
    content: &'static str,
    /// The mkfs command, with options that make it non-interactive.
    make: &'static [&'static str],
    package: &'static str,
}

const FORMATS: [FormatInfo; 4] = [
    FormatInfo {
        format: Format::Ext4,
        word: "ext4",
        content: "an ext2, ext3 or ext4 file system",
        make: &["mkfs.ext4", "-q", "-F"],
        package: "e2fsprogs",
    },
    FormatInfo {
        format: Format::Xfs,
        word: "xfs",
        content: "an XFS file system",
        make: &["mkfs.xfs", "-q"],
        package: "xfsprogs",
    },
    FormatInfo {
        format: Format::Btrfs,
        word: "btrfs",
        content: "a btrfs file system",
        make: &["mkfs.btrfs", "-q"],
        package: "btrfs-progs",
    },
    FormatInfo {
        format: Format::Ntfs,
        word: "ntfs",
        content: "an NTFS file system",
        make: &["mkfs.ntfs", "-q", "-Q", "-F"],
        package: "ntfs-3g",
    },
];

impl Format {
    pub(super) fn parse(word: &str) -> Result<Self, Trouble> {
        let known = FORMATS.iter().find(|about| about.word == word);
        known.map(|about| about.format).ok_or_else(|| {
            let words = FORMATS.map(|about| about.word).join(", ");
            Trouble(format!("unknown format {word:?}; valid formats: {words}"))
        })
    }

    fn info(self) -> &'static FormatInfo {
        let Some(about) = FORMATS.iter().find(|about| about.format == self) else {
            unreachable!("every format is in the table")
        };
        about
    }

    /// Returns the driver for this format, or an error if this node has none.
    pub(super) fn require_driver(self) -> Result<Driver, Trouble> {
        Driver::best_for(self.info().content).map_err(Trouble)
    }

    /// Formats the device, which must be empty.
    fn make_file_system(self, device: &Path, report: &mut dyn FnMut(&str)) -> Result<(), Trouble> {
        let FormatInfo {
            make,
            package,
            word,
            ..
        } = self.info();
        let (program, arguments) = (make[0], &make[1..]);
        let failed = |error: io::Error| {
            let next = if error.kind() == io::ErrorKind::NotFound {
                format!("; install {package} on every node")
            } else {
                String::new()
            };
            Trouble(format!("{program}: {error}{next}"))
        };
        let mut command = Command::new(program);
        command.args(arguments).arg(device).process_group(0);
        command.stdin(Stdio::null()).stdout(Stdio::null());
        let mut errors = children::memory_file(b"").map_err(failed)?;
        command.stderr(errors.try_clone().map_err(failed)?);
        // Formatting a large disk takes minutes. Report progress to show that the worker process is
        // alive.
        let progress = format!("formatting {} as {word}", device.display());
        report(&progress);
        let ended = children::watched::<Trouble>(&mut command, PROGRESS_INTERVAL, || {
            report(&progress);
            Ok(())
        });
        let ended = ended?.map_err(failed)?;
        if ended.success() {
            report("");
            return Ok(());
        }
        let mut stderr = String::new();
        errors.rewind().map_err(failed)?;
        let _best_effort = errors.take(STDERR_BYTES_MAX).read_to_string(&mut stderr);
        Err(Trouble(format!(
            "{program} {}: {ended}: {}",
            device.display(),
            stderr.trim()
        )))
    }
}

/// Returns the driver for the file system on `device`. An empty device is first formatted with
/// `format`, unless the resource has been mounted before.
pub(super) fn ensure_formatted(
    device: &Path,
    format: Option<Format>,
    was_mounted: bool,
    report: &mut dyn FnMut(&str),
) -> Result<Driver, Trouble> {
    let name = device.display();
    let mut found = detect_contents(device)?;
    if found.is_empty() && was_mounted {
        return Err(Trouble(format!(
            "{name} is empty, although this resource has been mounted before; check the LUN \
             mapping. To begin anew without the data, remove the resource and add it again"
        )));
    }
    if found.is_empty() {
        let Some(format) = format else {
            return Err(Trouble(format!(
                "{name} is empty; set format=ext4 (or xfs, btrfs, ntfs) to create a file system \
                 on the first start"
            )));
        };
        // Do not create a file system that this node cannot mount.
        format.require_driver()?;
        format.make_file_system(device, report)?;
        found = detect_contents(device)?;
    }
    let content = driver::first_supported_type(&found).ok_or_else(|| {
        Trouble(format!(
            "{name} contains {} but no mountable file system; nothing was changed. A new encrypted \
             volume reads as noise, so run mkfs on it yourself",
            found.join(" and ")
        ))
    })?;
    match format.map(Format::info) {
        Some(about) if about.content != content => Err(Trouble(format!(
            "{name} contains {content}, not {}; check that this is the right disk. Nothing was changed",
            about.word
        ))),
        Some(_) | None => Driver::best_for(content).map_err(Trouble),
    }
}

fn detect_contents(device: &Path) -> Result<Vec<&'static str>, Trouble> {
    content::read(device)
        .map_err(|error| Trouble(format!("cannot read {}: {error}", device.display())))
}
