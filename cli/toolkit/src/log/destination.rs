//! Inspects a file or disk before a new log overwrites it. Determines what it contains, what uses
//! it, and which confirmation the operator must give.
//!
//! Invariants:
//! * A destination that is in use on this host is never overwritten, regardless of the options.
//! * Any content, recognised or not, is overwritten only with `--yes`. A disk of other cluster
//!   software also needs `--accept-shared-content`, because nothing shows whether it is in use.
//! * A device stays exclusively claimed from the check onwards, so that it cannot be mounted in
//!   between.

use super::json::{self, Device, Place};
use super::location::{self, Location};
use super::prefix::Prefix;
use super::{failure, unit};
use crate::common::Context;
use crate::common::exit::{Exit, Failure};
use crate::common::output::{ERROR_STYLE, HEADING_STYLE, Report, WARNING_STYLE};
use crate::common::words::quoted;
use crate::disk::freeing::CHECKS;
use crate::disk::opening;
use crate::disk::plan::{self, Consent};
use crate::disk::superblock::cluster_suffix;
use nix::sys::statfs::{self, FsType, Statfs};
use qlog::storage::FileStorage;
use qlog::{Format, Storage};
use quorum_arbiter::block::content;
use quorum_arbiter::disk::classify::{Content, Contents, first_data};
use quorum_arbiter::lun::Lun;
use schemars::JsonSchema;
use scsi::disk::{has_typed_prefix, partition_mappings};
use scsi::linux::{BlockDevice, Roots, block_device, loop_devices_on};
use serde::Serialize;
use serde_json::{Value, json};
use std::fs::{File, OpenOptions, TryLockError};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::{FileTypeExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// The statfs(2) magic numbers of copy-on-write file systems, followed by the magic number of
/// tmpfs, which is volatile.
const COPY_ON_WRITE_FS_MAGICS: [(i64, &str); 4] = [
    (0x9123_683e, "btrfs"),
    (0x2fc1_2fc1, "zfs"),
    (0xca45_1a4e, "bcachefs"),
    (0x794c_7630, "overlayfs"),
];
const TMPFS_MAGIC: i64 = 0x0102_1994;

/// Number of attempts to lock a device. The attempts span 5 s, which is longer than any probe of
/// the device takes.
const LOCK_TRIES: u32 = 50;
const LOCK_RETRY_DELAY: Duration = Duration::from_millis(100);

/// The requested size and layout of a log.
#[derive(clap::Args, Clone, Debug, Default)]
pub struct Wish {
    /// The size of the log, with its unit (64MiB, 1GiB); by default, the whole of an existing
    /// device or file
    #[arg(long, value_name = "SIZE", value_parser = crate::common::args::parse_size)]
    pub size: Option<u64>,
    /// Number of segments in the ring, 4 to 16
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(4..=16))]
    pub segments: Option<u32>,
    /// The size of a segment, with its unit
    #[arg(long, value_name = "SIZE", value_parser = crate::common::args::parse_size)]
    pub segment_size: Option<u64>,
    /// With --yes, also overwrite a disk of other cluster software, such as SBD or sanlock
    #[arg(long)]
    pub accept_shared_content: bool,
    /// Maps a disk's size to the number of bytes that are searched for data. By default, all are.
    #[arg(skip)]
    pub searched_bytes: Option<fn(u64) -> u64>,
    /// Whether `size` may be less than the size of a device.
    #[arg(skip)]
    pub may_leave_room: bool,
}

/// A description of what would be overwritten.
#[derive(Clone, Debug)]
pub(super) struct Plan {
    verb: &'static str,
    pub(super) place: Location,
    exists: bool,
    device: Option<BlockDevice>,
    pub(super) format: Format,
    /// The existing content.
    pub(super) found: Vec<String>,
    /// The content of other cluster software, unless the operator has accepted its loss.
    shared: Option<Content>,
    refusals: Vec<String>,
    pub(super) remarks: Vec<String>,
    token: String,
    dry_run: bool,
}

/// A destination that has been approved for writing.
pub struct Destination {
    pub(super) plan: Plan,
    /// The exclusively opened device, which cannot be mounted while these files are open.
    claim: Vec<File>,
    /// The disk, if it is written through the block layer.
    unit: Option<Lun>,
}

impl Destination {
    /// Inspects the destination and checks the operator's confirmation. Returns `None` after a dry
    /// run.
    pub fn prepare(
        verb: &'static str,
        path: &Path,
        sizing: &Wish,
        consent: &Consent,
        context: &mut Context,
    ) -> Result<Option<Self>, Failure> {
        Self::prepare_with_remark(verb, path, sizing, consent, None, context)
    }

    /// Like [`Self::prepare`], but adds the caller's `remark` to the plan.
    pub(super) fn prepare_with_remark(
        verb: &'static str,
        path: &Path,
        sizing: &Wish,
        consent: &Consent,
        remark: Option<String>,
        context: &mut Context,
    ) -> Result<Option<Self>, Failure> {
        let (mut plan, claim, unit) = if unit::is_unit_name(path) {
            let (plan, lun) = inspect_unit(verb, path, sizing, context)?;
            (plan, Vec::new(), Some(lun))
        } else {
            let (plan, claim) = inspect_path(verb, path, sizing)?;
            let paths = plan
                .place
                .is_device
                .then(|| unit::open_paths_of_map(path, context));
            (plan, claim, paths.flatten())
        };
        plan.remarks.extend(remark);
        Ok(confirm(plan, consent, context)?.map(|plan| Self { plan, claim, unit }))
    }

    /// Opens the destination for writing, creating it if necessary.
    pub(super) fn open(&self) -> Result<Arc<dyn Storage>, Failure> {
        let (whole, format) = (self.open_whole()?, self.plan.format);
        if !leaves_room(whole.region_bytes(), &format) {
            return Ok(whole);
        }
        match Prefix::prepare(whole, format.region_bytes) {
            Ok(prefix) => Ok(Arc::new(prefix)),
            Err(error) => Err(failure::from_io(&self.plan.place.path, "write it", &error)),
        }
    }

    fn open_whole(&self) -> Result<Arc<dyn Storage>, Failure> {
        if let Some(lun) = &self.unit {
            return Ok(Arc::new(lun.unfenced()));
        }
        let (path, bytes) = (&self.plan.place.path, self.plan.place.bytes);
        let opened = if self.plan.exists {
            self.resize(bytes)
                .and_then(|()| FileStorage::open_for_writing(path))
        } else {
            FileStorage::create(path, bytes)
        };
        match opened {
            Ok(storage) => Ok(Arc::new(storage)),
            Err(error) => {
                let failure = failure::from_io(path, "open it for writing", &error);
                self.abandon();
                Err(failure)
            }
        }
    }

    /// Removes the destination file after a failure, if this command created the file.
    pub(super) fn abandon(&self) {
        if !self.plan.exists {
            // The file may not have been created yet.
            drop(std::fs::remove_file(&self.plan.place.path));
        }
    }

    /// Returns the cleanup action to run if a signal interrupts the log's creation. The action
    /// removes a newly created file and describes what is left behind.
    pub(super) fn undo_action(&self) -> impl FnOnce() -> String + Send + 'static {
        let (path, exists) = (self.plan.place.path.clone(), self.plan.exists);
        move || {
            if exists {
                return format!(
                    "{} was partly overwritten and does not contain a log",
                    path.display()
                );
            }
            match std::fs::remove_file(&path) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    format!(
                        "{} holds no log, and cannot be removed: {error}",
                        path.display()
                    )
                }
                Ok(()) | Err(_) => format!("the incomplete file {} was removed", path.display()),
            }
        }
    }

    fn resize(&self, bytes: u64) -> io::Result<()> {
        let place = &self.plan.place;
        if place.is_device || std::fs::metadata(&place.path)?.len() == bytes {
            return Ok(());
        }
        OpenOptions::new()
            .write(true)
            .open(&place.path)?
            .set_len(bytes)
    }
}

impl Drop for Destination {
    fn drop(&mut self) {
        self.claim.clear();
    }
}

/// Returns whether a log of this format ends before the end of a device of `bytes`.
pub(super) fn leaves_room(bytes: u64, format: &Format) -> bool {
    bytes.saturating_sub(format.region_bytes) >= u64::from(format.block_bytes)
}

fn inspect_path(
    verb: &'static str,
    path: &Path,
    sizing: &Wish,
) -> Result<(Plan, Vec<File>), Failure> {
    let metadata = match std::fs::metadata(path) {
        Ok(metadata) => Some(metadata),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            opening::refuse_new_device(path)?;
            None
        }
        Err(error) => return Err(failure::from_io(path, "access it", &error)),
    };
    let is_device = metadata
        .as_ref()
        .is_some_and(|metadata| metadata.file_type().is_block_device());
    if let Some(metadata) = &metadata
        && !is_device
        && !metadata.is_file()
    {
        return Err(Failure::usage(
            format!("{} is neither a file nor a block device", path.display()),
            "specify a file to create, or a block device",
        ));
    }
    let device = is_device
        .then(|| block_device(path, &Roots::default()))
        .flatten();
    let mut refusals = describe_local_uses(path, is_device, device.as_ref());
    let mut claim = Vec::new();
    if is_device {
        match claim_device(path) {
            Ok(files) => claim = files,
            Err(error) if error.kind() == io::ErrorKind::ResourceBusy => {
                if refusals.is_empty() {
                    refusals.push(
                        "this device is in use on this host: the kernel denied exclusive access"
                            .to_owned(),
                    );
                }
            }
            Err(error) => return Err(failure::from_io(path, "open it for writing", &error)),
        }
    }
    let (existing_bytes, mut found, probe) = if metadata.is_some() {
        probe_contents(path, is_device)
            .map_err(|error| failure::from_io(path, "read it", &error))?
    } else {
        (0, Vec::new(), 0)
    };
    let bytes = choose_log_size(path, is_device, existing_bytes, sizing)?;
    if !is_device {
        check_free_space(path, bytes.saturating_sub(existing_bytes))?;
    }
    let place = Location {
        path: path.to_owned(),
        is_device,
        is_unit: false,
        bytes: if is_device { existing_bytes } else { bytes },
        offset: 0,
    };
    let format = choose_log_format(path, bytes, device_block_size(path, is_device), sizing)?;
    let shared = if is_device {
        let storage =
            FileStorage::open(path).map_err(|error| failure::from_io(path, "read it", &error))?;
        add_inner_contents(&mut found, &storage, sizing)
    } else {
        None
    };
    let token = confirmation_token(existing_bytes, probe, path, &found);
    let plan = Plan {
        verb,
        place,
        exists: metadata.is_some(),
        device,
        format,
        found,
        shared,
        refusals,
        // A device's data is not on the file system that holds its node.
        remarks: if is_device { Vec::new() } else { remarks(path) },
        token,
        dry_run: false,
    };
    Ok((plan, claim))
}

/// Inspects a disk that qctl opens in user space. Treats every registrant as a possible owner of
/// the disk.
fn inspect_unit(
    verb: &'static str,
    path: &Path,
    sizing: &Wish,
    context: &Context,
) -> Result<(Plan, Lun), Failure> {
    let unit::OpenLun { lun, registered } = unit::open(path, context)?;
    let reader = lun.reader();
    let existing_bytes = reader.region_bytes();
    let bytes = choose_log_size(path, true, existing_bytes, sizing)?;
    let window = (content::WINDOW_BYTES as u64).next_multiple_of(u64::from(reader.block_bytes()));
    let read = |from: u64| -> Result<Vec<u8>, Failure> {
        let count = usize::try_from(window.min(existing_bytes)).unwrap_or_default();
        let mut bytes = vec![0; count];
        let read = reader.read_at(from, &mut bytes);
        read.map_err(|error| failure::from_io(path, "read it", &error))?;
        Ok(bytes)
    };
    let (head, tail) = (read(0)?, read(existing_bytes.saturating_sub(window))?);
    let mut found = identify_contents(
        &head,
        &tail,
        existing_bytes,
        describe_log(Arc::new(reader.clone())),
    );
    let shared = add_inner_contents(&mut found, &reader, sizing);
    let probe = plan::fnv1a(&head) ^ plan::fnv1a(&tail);
    let plan = Plan {
        verb,
        place: Location {
            path: path.to_owned(),
            is_device: false,
            is_unit: true,
            bytes: existing_bytes,
            offset: 0,
        },
        exists: true,
        device: None,
        format: choose_log_format(path, bytes, reader.block_bytes(), sizing)?,
        token: confirmation_token(existing_bytes, probe, path, &found),
        found,
        shared,
        refusals: registered,
        remarks: Vec::new(),
        dry_run: false,
    };
    Ok((plan, lun))
}

fn confirmation_token(existing_bytes: u64, probe: u32, path: &Path, found: &[String]) -> String {
    let sum = plan::fnv1a(format!("{probe:08x}|{}|{found:?}", path.display()).as_bytes());
    format!("l{existing_bytes}-{sum:08x}")
}

/// Describes each use of the destination on this host.
fn describe_local_uses(path: &Path, is_device: bool, device: Option<&BlockDevice>) -> Vec<String> {
    let roots = Roots::default();
    if is_device {
        let usages = device.map(|device| device.usages.iter()).into_iter();
        return usages
            .flatten()
            .map(|usage| format!("this device is in use on this host: {usage}"))
            .collect();
    }
    loop_devices_on(path, &roots)
        .iter()
        .map(|node| format!("this file is in use on this host: it is the backing file of {node}"))
        .collect()
}

/// Claims a device, or the mappings of its partitions, which have claimed the device themselves.
fn claim_device(path: &Path) -> io::Result<Vec<File>> {
    let mappings = partition_mappings(path, &Roots::default());
    if mappings.is_empty() {
        return Ok(vec![open_exclusive(path)?]);
    }
    let claim = |node: &String| open_exclusive(node.as_ref());
    mappings.iter().map(claim).collect()
}

/// Opens a device exclusively, so that nothing else, such as a file system, can claim it. Also
/// takes the lock that udev holds while probing a device. This keeps udev from probing during the
/// overwrite.
fn open_exclusive(path: &Path) -> io::Result<File> {
    let device = OpenOptions::new()
        .read(true)
        .write(true)
        .custom_flags(libc::O_EXCL | libc::O_CLOEXEC)
        .open(path)?;
    for _ in 0..LOCK_TRIES {
        match device.try_lock() {
            Err(TryLockError::WouldBlock) => std::thread::sleep(LOCK_RETRY_DELAY),
            Err(TryLockError::Error(error)) => return Err(error),
            Ok(()) => return Ok(device),
        }
    }
    Err(io::ErrorKind::WouldBlock.into())
}

/// Returns the destination's size, its recognised content, and a checksum of the inspected bytes.
fn probe_contents(path: &Path, is_device: bool) -> io::Result<(u64, Vec<String>, u32)> {
    let mut file = File::open(path)?;
    let existing_bytes = file.seek(SeekFrom::End(0))?;
    let window = content::WINDOW_BYTES as u64;
    let mut read = |from: u64, count: u64| -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        file.seek(SeekFrom::Start(from))?;
        (&mut file).take(count).read_to_end(&mut bytes)?;
        Ok(bytes)
    };
    let head = read(0, window)?;
    let tail = read(existing_bytes.saturating_sub(window), window)?;
    let log = FileStorage::open(path)
        .ok()
        .and_then(|storage| describe_log(Arc::new(storage)));
    let mut found = identify_contents(&head, &tail, existing_bytes, log);
    if found.is_empty() && !is_device && existing_bytes > 0 {
        found.push("a file, which begins and ends with zeros".to_owned());
    }
    Ok((
        existing_bytes,
        found,
        plan::fnv1a(&head) ^ plan::fnv1a(&tail),
    ))
}

/// Identifies a destination's content from its first and last bytes. `existing_bytes` is the
/// destination's size.
fn identify_contents(
    head: &[u8],
    tail: &[u8],
    existing_bytes: u64,
    log: Option<String>,
) -> Vec<String> {
    let mut found: Vec<String> = content::describe_content(head, tail, existing_bytes)
        .into_iter()
        .map(str::to_owned)
        .collect();
    if let Some(log) = log {
        let of_log = [
            content::QUORUM_LOG,
            content::QUORUM_LOG_COPY,
            content::UNKNOWN,
        ];
        found.retain(|what| !of_log.contains(&what.as_str()));
        found.push(log);
    }
    found
}

/// Adds what lies between the ends of a disk. A disk counts as blank only once everything that will
/// be overwritten has been read. Returns any shared content that the operator has not accepted.
fn add_inner_contents(
    found: &mut Vec<String>,
    disk: &dyn Storage,
    sizing: &Wish,
) -> Option<Content> {
    let shared = Contents::of_storage(disk).shared();
    let described = shared.map(|content| content.to_string());
    found.extend(described.filter(|content| !found.contains(content)));
    if found.is_empty() {
        let size = sizing.size.unwrap_or_else(|| disk.region_bytes());
        let data = first_data(disk, sizing.searched_bytes.map_or(size, |of| of(size)));
        // Writing may repair a bad block, so --yes must remain possible.
        found
            .extend(data.unwrap_or_else(|why| Some(format!("blocks that cannot be read ({why})"))));
    }
    shared.filter(|_| !sizing.accept_shared_content)
}

/// Describes an existing log for the operator who is about to overwrite it.
fn describe_log(disk: Arc<dyn Storage>) -> Option<String> {
    let (storage, _) = location::log_region(disk);
    let log = qlog::inspect::inspect(&storage, &mut |_, _| {}).log?;
    Some(format!(
        "a quorum log{} of epoch {}, up to LSN {}",
        cluster_suffix(&log.cluster.name),
        log.epoch,
        log.next.map_or_else(
            || "unknown (it is damaged)".to_owned(),
            |next| (next.0 - 1).to_string()
        )
    ))
}

fn choose_log_size(
    path: &Path,
    is_device: bool,
    existing_bytes: u64,
    sizing: &Wish,
) -> Result<u64, Failure> {
    match sizing.size {
        None if existing_bytes > 0 => Ok(existing_bytes),
        None => Err(Failure::usage(
            format!("{}: a size is required for the new log", path.display()),
            "add a size, such as --size 64MiB",
        )),
        Some(size) if sizing.may_leave_room && size <= existing_bytes => Ok(size),
        Some(size) if sizing.may_leave_room && is_device => Err(Failure::usage(
            format!(
                "{} has only {}, but --size is {}",
                path.display(),
                location::format_bytes(existing_bytes),
                location::format_bytes(size)
            ),
            "omit --size to use the whole device, or choose a larger device",
        )),
        Some(size) if is_device && size != existing_bytes => Err(Failure::usage(
            format!(
                "the size of {} is {}, and a log must use the whole device",
                path.display(),
                location::format_bytes(existing_bytes)
            ),
            "omit --size, or create a partition of that size",
        )),
        Some(size) => Ok(size),
    }
}

/// Returns the device's block size, or 4096 for a file.
fn device_block_size(path: &Path, is_device: bool) -> u32 {
    let storage = is_device.then(|| FileStorage::open(path)).transpose();
    storage
        .ok()
        .flatten()
        .map_or(4096, |storage| storage.block_bytes())
}

fn choose_log_format(
    path: &Path,
    bytes: u64,
    block: u32,
    sizing: &Wish,
) -> Result<Format, Failure> {
    let refused = |error: qlog::FormatError| {
        Failure::usage(
            format!("{}: {error}", path.display()),
            "correct --size, --segments or --segment-size",
        )
    };
    let format = Format::for_region(bytes, block).map_err(refused)?;
    if sizing.segments.is_none() && sizing.segment_size.is_none() {
        return Ok(format);
    }
    let segments = sizing.segments.unwrap_or(format.segments);
    // If segments of the usual size do not fit, they share the space of the usual ring.
    let (usual, block) = (format.segment_bytes, u64::from(format.block_bytes));
    let segment_bytes = match sizing.segment_size {
        Some(bytes) => bytes,
        None if format.with_ring(segments, usual).is_ok() => usual,
        None => usual * u64::from(format.segments) / u64::from(segments) / block * block,
    };
    if segment_bytes.saturating_mul(segments.into()) >= bytes {
        let (each, all) = (
            location::format_bytes(segment_bytes),
            location::format_bytes(bytes),
        );
        let message = format!(
            "{}: {segments} segments of {each} leave no room for checkpoints in {all}",
            path.display()
        );
        return Err(Failure::usage(
            message,
            "correct --size, --segments or --segment-size",
        ));
    }
    format.with_ring(segments, segment_bytes).map_err(refused)
}

/// Returns the file system that contains, or will contain, `path`.
fn file_system(path: &Path) -> Option<Statfs> {
    let dir: PathBuf = match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent.to_owned(),
        Some(_) | None => PathBuf::from("."),
    };
    let at = if path.exists() { path } else { &dir };
    statfs::statfs(at).ok()
}

/// Rejects a log that does not fit, before any block is written. A log allocates all its space at
/// once.
fn check_free_space(path: &Path, more: u64) -> Result<(), Failure> {
    // Skip the check if the free space is unknown. If the log does not fit, a later write fails
    // instead.
    let free = file_system(path).and_then(|about| {
        let block = u64::try_from(about.block_size()).ok()?;
        about.blocks_available().checked_mul(block)
    });
    match free {
        Some(free) if free < more => Err(Failure::new(
            Exit::CannotOpen,
            format!(
                "{}: the log needs {}, but the file system has only {free} bytes free",
                path.display(),
                location::format_bytes(more)
            ),
            "free up space, or use a smaller --size",
        )),
        Some(_) | None => Ok(()),
    }
}

fn remarks(path: &Path) -> Vec<String> {
    let Some(about) = file_system(path) else {
        return Vec::new();
    };
    let is = |number: i64| about.filesystem_type() == FsType(number);
    let mut remarks: Vec<String> = COPY_ON_WRITE_FS_MAGICS
        .iter()
        .filter(|(number, _)| is(*number))
        .map(|(_, name)| {
            format!(
                "{name} is copy-on-write, so space cannot be reserved for the log, and later writes \
                 can fail if the disk fills up"
            )
        })
        .collect();
    if is(TMPFS_MAGIC) {
        remarks.push("this log is on tmpfs and will be lost at the next reboot".to_owned());
    }
    remarks
}

/// Returns the plan if the overwrite may proceed, or `None` after printing the plan of a dry run.
/// Fails if the overwrite is refused.
fn confirm(
    mut plan: Plan,
    consent: &Consent,
    context: &mut Context,
) -> Result<Option<Plan>, Failure> {
    if let Some(prefix) = &consent.wwid {
        check_wwid(&plan, prefix)?;
    }
    if consent.dry_run {
        let remark = |content| format!("overwriting {content} needs --accept-shared-content");
        plan.remarks.extend(plan.shared.map(remark));
        context.output.report(&Plan {
            dry_run: true,
            ..plan
        })?;
        return Ok(None);
    }
    let refuse = |message: String, next: String, plan: Plan| {
        Err(Failure::new(Exit::Unsafe, message, next).with_report(plan))
    };
    let name = plan.place.path.display().to_string();
    if let Some(refusal) = plan.refusals.first() {
        let message = format!("refusing to write to {name}: {refusal}");
        let next = if plan.place.is_unit {
            let disk = quoted(&name);
            let [first, second] = CHECKS;
            format!(
                "no option overrides this; qctl disk show {disk}   (who registered the keys)\n\
                 to remove the keys, make sure that no other software uses the disk, that {first}, and that {second}; then run\n\
                 qctl disk pr clear {disk} --unregistered --yes\n\
                 if it asks for them, add the holder's --holder-times and --holder-cluster\n\
                 only if it refuses because this host holds the reservation:\n\
                 qctl disk pr clear {disk} --yes"
            )
        } else {
            "no option overrides this; stop using the destination first, or specify another"
                .to_owned()
        };
        return refuse(message, next, plan);
    }
    if let Some(content) = plan.shared {
        let message = format!(
            "{name} appears to carry {content}, which other hosts may be using; nothing was written"
        );
        let next = "choose another disk; if no host uses this content any more, repeat the command \
                    with --yes --accept-shared-content";
        return refuse(message, next.to_owned(), plan);
    }
    let wants_wwid =
        plan.place.is_device && plan::is_unstable_name(&name) && consent.wwid.is_none();
    let is_empty = plan.found.is_empty();
    if !consent.yes && (!is_empty || consent.vouches.is_some()) {
        let holds = || format!("{name} contains {}", plan.found.join(", "));
        let reasons = (consent.vouches.clone().into_iter()).chain((!is_empty).then(holds));
        let reasons: Vec<String> = reasons.collect();
        let message = format!("{}; nothing was written", reasons.join("; "));
        let wwid = if wants_wwid && !is_empty {
            " --wwid PREFIX"
        } else {
            ""
        };
        let what = if consent.vouches.is_some() {
            "once you have confirmed this"
        } else {
            "to overwrite it"
        };
        let next = format!(
            "{what}, repeat the command with: --yes --if {}{wwid}",
            plan.token
        );
        return refuse(message, next, plan);
    }
    if !is_empty && wants_wwid {
        let message = format!(
            "{name} may refer to a different disk after a reboot, so overwriting it requires --wwid \
             as well as --yes"
        );
        let next = "add --wwid with the beginning of the WWID above, or use a /dev/disk/by-id name"
            .to_owned();
        return refuse(message, next, plan);
    }
    match &consent.token {
        Some(token) if *token != plan.token => {
            let message = format!(
                "{name} has changed since the plan {token}: the token is now {}",
                plan.token
            );
            let next =
                "review the new plan above, then repeat the command with the new token".to_owned();
            refuse(message, next, plan)
        }
        Some(_) | None => Ok(Some(plan)),
    }
}

fn check_wwid(plan: &Plan, prefix: &str) -> Result<(), Failure> {
    let wwid = plan.device.as_ref().and_then(|device| device.wwid.clone());
    let name = plan.place.path.display();
    match wwid {
        Some(wwid) if has_typed_prefix(&wwid, prefix) => Ok(()),
        Some(wwid) => Err(Failure::new(
            Exit::Unsafe,
            format!("{name} is on the disk with the WWID {wwid}, not {prefix}..."),
            "`qctl disk list` shows which disk has which WWID",
        )),
        None => Err(Failure::new(
            Exit::Unsafe,
            format!("{name} does not report a WWID, so --wwid cannot be checked"),
            "use a persistent path and omit --wwid",
        )),
    }
}

impl Plan {
    pub(super) fn device(&self) -> Option<Device> {
        self.device.as_ref().map(Device::from)
    }

    pub(super) fn wwid(&self) -> Option<String> {
        self.device.as_ref()?.wwid.clone()
    }
}

/// What a command would overwrite. Includes `error` unless --dry-run was given.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Document<'a> {
    place: Place,
    device: Option<Device>,
    #[schemars(extend("enum" = [
        "create", "salvage", "move", "cluster create", "cluster disk", "cluster recover"
    ]))]
    verb: &'a str,
    dry_run: bool,
    /// The value for --if.
    token: &'a str,
    /// The existing content, which would be lost.
    found: &'a [String],
    /// The reasons why the command refuses to overwrite the destination. No option overrides them.
    refusals: &'a [String],
    remarks: &'a [String],
    format: json::Format,
}

impl Report for Plan {
    fn schema(&self) -> &'static str {
        "log-plan"
    }

    fn json(&self) -> Value {
        let document = Document {
            place: Place::from(&self.place),
            device: self.device(),
            verb: self.verb,
            dry_run: self.dry_run,
            token: &self.token,
            found: &self.found,
            refusals: &self.refusals,
            remarks: &self.remarks,
            format: self.format.into(),
        };
        json!(document)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        let kind = if self.exists {
            self.place.describe()
        } else {
            format!("a new file of {}", location::format_bytes(self.place.bytes))
        };
        writeln!(
            page,
            "{HEADING_STYLE}{}{HEADING_STYLE:#}  {kind}",
            self.place.path.display()
        )?;
        if let Some(device) = &self.device {
            let unknown = || "?".to_owned();
            writeln!(
                page,
                "disk        {} {}, WWID {}",
                device.vendor.clone().unwrap_or_else(unknown),
                device.model.clone().unwrap_or_else(unknown),
                device.wwid.clone().unwrap_or_else(unknown)
            )?;
        }
        for found in &self.found {
            writeln!(
                page,
                "{WARNING_STYLE}would be lost{WARNING_STYLE:#}  {found}"
            )?;
        }
        for refusal in &self.refusals {
            writeln!(page, "{ERROR_STYLE}refused{ERROR_STYLE:#}     {refusal}")?;
        }
        for remark in &self.remarks {
            writeln!(page, "note        {remark}")?;
        }
        super::view::write_log_format(page, &self.format)
    }
}
