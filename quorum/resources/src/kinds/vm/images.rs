//! Checks image files before a boot, for locks and for newer data in other files.
//!
//! A host can lose power after a snapshot is taken but before the cluster records it. The guest's
//! last writes are then in a file that the definition does not name. Booting from the old image
//! would lose them.

use super::briefing::Briefing;
use super::definition::Definition;
use super::running::target_of;
use super::storage::{self, Access, Medium, Storage};
use super::xml::Element;
use crate::kinds::Trouble;
use nix::fcntl::{AT_FDCWD, FcntlArg, fcntl};
use nix::sys::stat::{UtimensatFlags, utimensat};
use nix::sys::time::TimeSpec;
use quorum_host::pinned::Pinned;
use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::{File, canonicalize, metadata, read_dir};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

const QCOW_MAGIC: &[u8; 4] = b"QFI\xfb";
/// The limit of the qcow2 format.
const BACKING_NAME_MAX: usize = 1023;
/// The byte offsets at which a lock keeps other writers out of an image. virtlockd uses the first.
/// QEMU uses the other two, for write access and for exclusive write access.
const LOCK_OFFSETS: [libc::off_t; 3] = [0, 101, 201];
/// Maximum depth to which a chain of overlays is followed.
const CHAIN_MAX: usize = 16;

/// A file that may hold more recent data for a disk than the image named in the definition.
struct NewerImage {
    file: PathBuf,
    /// A `<mirror>` or `<backingStore>` that names the file.
    holder: Element,
    /// The file's relation to the image, for messages.
    relation: &'static str,
}

/// Opens a regular file. A user must not make root open a device or wait for a FIFO.
fn open_image(path: &Path) -> Option<File> {
    Pinned::open_through_any_link(path)
        .ok()?
        .read_regular()
        .ok()
}

/// Returns the backing file of `overlay`, if it is a qcow2 overlay.
fn backing_file(overlay: &Path) -> Option<PathBuf> {
    let file = open_image(overlay)?;
    let mut header = [0; 20];
    file.read_exact_at(&mut header, 0).ok()?;
    let fields = header.strip_prefix(QCOW_MAGIC)?;
    let offset = u64::from_be_bytes(fields[4..12].try_into().ok()?);
    let length = usize::try_from(u32::from_be_bytes(fields[12..].try_into().ok()?)).ok()?;
    if offset == 0 || length > BACKING_NAME_MAX {
        return None;
    }
    let mut name = vec![0; length];
    file.read_exact_at(&mut name, offset).ok()?;
    canonicalize(overlay.parent()?.join(OsStr::from_bytes(&name))).ok()
}

fn written_at(file: &Path) -> Option<SystemTime> {
    let found = metadata(file).ok().filter(std::fs::Metadata::is_file)?;
    found.modified().ok()
}

/// The file that a disk writes.
pub(super) fn image_of(disk: &Element) -> Option<String> {
    let image = storage::of_disk(disk).into_iter().next()?;
    (image.medium == Medium::File && image.access == Access::Exclusive).then_some(image.name)
}

/// Finds the overlays of `image` in `directories`, each with its distance in the backing chain.
fn overlays(image: &Path, directories: &BTreeSet<PathBuf>) -> Vec<(usize, PathBuf)> {
    let Ok(image) = canonicalize(image) else {
        return Vec::new();
    };
    let entries = directories.iter().flat_map(read_dir).flatten().flatten();
    let files = entries.map(|entry| entry.path());
    // Skip files that are older than the image. Most files in these directories are the images of
    // other guests.
    let since = written_at(&image);
    let files = files.filter(|file| written_at(file) >= since);
    let found = files.filter_map(|file| {
        let chain = std::iter::successors(backing_file(&file), |one| backing_file(one));
        let distance = chain.take(CHAIN_MAX).position(|one| one == image)?;
        Some((distance, file))
    });
    found.collect()
}

/// Returns the files that may hold more recent data than this disk's image. The most likely
/// candidate comes last.
fn find_newer_images(
    disk: &Element,
    image: &Path,
    directories: &BTreeSet<PathBuf>,
    briefing: &Briefing,
) -> Vec<NewerImage> {
    let mut found = overlays(image, directories);
    found.retain(|(_, file)| {
        let mut backups = briefing.backups.iter().flat_map(canonicalize);
        !canonicalize(file).is_ok_and(|file| backups.any(|backup| backup == file))
    });
    found.sort();
    let overlays = found.into_iter().map(|(_, file)| {
        let mut holder = Element::new("backingStore", &[("type", "file")]);
        holder
            .child_mut("source")
            .set("file", Some(&file.to_string_lossy()));
        holder.child_mut("format").set("type", Some("qcow2"));
        let relation = "its overlay";
        NewerImage {
            file,
            holder,
            relation,
        }
    });
    let named = |holder: &Element, relation| {
        let file = storage::source_of(holder)?.1.into();
        let holder = holder.clone();
        Some(NewerImage {
            file,
            holder,
            relation,
        })
    };
    // The guest writes a backing file only after a block commit.
    let backing =
        storage::backing_stores_of(disk).filter_map(|store| named(store, "its backing file"));
    let backing = backing.filter(|one| written_at(&one.file) > written_at(image));
    // The guest may have switched to the destination of a block job. If the destination is a
    // device, it has no modification time to compare.
    let job = disk
        .at("mirror")
        .and_then(|mirror| named(mirror, "the destination of its block job"));
    let job = job.filter(|one| match written_at(&one.file) {
        Some(at) => Some(at) >= written_at(image),
        None => one.holder.get("type") != Some("file"),
    });
    let foreign = briefing.foreign_images.iter();
    let foreign = foreign
        .filter(|(target, _)| target == target_of(disk))
        .filter_map(|(_, xml)| {
            named(
                &Element::parse(xml).ok()?,
                "that of a guest that ran by hand",
            )
        })
        .filter(|one| one.file != image);
    // The times of a file that the guest only reads, or shares, say nothing about its data.
    let is_written = image_of(disk).is_some() || disk.has("mirror");
    let later = backing.chain(overlays).chain(job).filter(|_| is_written);
    later.chain(foreign).collect()
}

/// Returns how `boot_from` names an image. A name in a pool or on a server gets a leading slash.
pub(super) fn choice_for(image: impl AsRef<Path>) -> PathBuf {
    Path::new("/").join(image)
}

/// Returns the definition with which the guest may boot. `chosen` lists the images that the
/// operator has named.
///
/// # Errors
/// Fails if a disk has newer data elsewhere, and the operator has not chosen.
pub(super) fn definition_for_boot(
    definition: &Definition,
    chosen: &[String],
    briefing: &Briefing,
    resource: &str,
) -> Result<Definition, Trouble> {
    let files = definition
        .storage
        .iter()
        .filter(|one| one.medium == Medium::File);
    let files = files.map(|one| &one.name).chain(chosen);
    let directories = files.filter_map(|file| Some(Path::new(file).parent()?.to_owned()));
    let directories: BTreeSet<PathBuf> = directories.collect();
    let mut unused: Vec<&String> = chosen.iter().collect();
    let mut is_chosen = |file: &Path| {
        let file = choice_for(file);
        unused.retain(|one| Path::new(one) != file);
        chosen.iter().any(|one| Path::new(one) == file)
    };
    let mut domain = definition.domain.clone();
    let devices = domain.child_mut("devices").children.iter_mut();
    for disk in devices.filter(|one| one.name == "disk") {
        let Some((medium, image)) = storage::source_of(disk) else {
            continue;
        };
        if !storage::of_disk(disk).iter().any(Storage::is_written) && !disk.has("mirror") {
            continue;
        }
        if is_chosen(Path::new(&image)) {
            mark_newest(&image);
            continue;
        }
        let none = BTreeSet::new();
        let directories = if medium == Medium::File {
            &directories
        } else {
            &none
        };
        let found = find_newer_images(disk, Path::new(&image), directories, briefing);
        if let Some(one) = found.iter().find(|one| is_chosen(&one.file)) {
            switch_disk_image(disk, &one.holder);
            mark_newest(&one.file.to_string_lossy());
        } else if let Some(NewerImage { file, relation, .. }) = found.last() {
            let (file, image) = (choice_for(file), choice_for(&image));
            let (file, image) = (file.display(), image.display());
            // Both choices come first, because a long message is cut off.
            return Err(Trouble(format!(
                "an image may be older than {relation}: qctl resource set {resource} \
                 boot_from={file} (boot_from={image} discards its writes). A backup, a template \
                 or an unfinished copy is incomplete"
            )));
        }
    }
    match unused.first() {
        Some(file) => Err(Trouble(format!(
            "boot_from names {file}, which is neither an image of the guest nor a newer overlay of one: \
             qctl resource set {resource} boot_from="
        ))),
        None => Definition::from_domain(domain),
    }
}

fn switch_disk_image(disk: &mut Element, holder: &Element) {
    let replaced = ["source", "backingStore", "mirror"];
    disk.children
        .retain(|one| !replaced.contains(&one.name.as_str()));
    disk.children.extend(holder.at("source").cloned());
    disk.set("type", holder.get("type"));
    let format = holder.get_at("format", "type").unwrap_or("raw");
    disk.child_mut("driver").set("type", Some(format));
}

/// Updates an image's modification time so that it is newer than the overlays it replaced. QEMU
/// writes to an overlay when closing it. If the guest is idle, the overlay would therefore look
/// newer than the image.
pub(super) fn mark_newest(image: &str) {
    // Use the file server's clock for the timestamp. If the update fails, the next boot asks the
    // operator which image to use.
    let Ok(image) = Pinned::open(Path::new(image)) else {
        return;
    };
    let _best_effort = utimensat(
        AT_FDCWD,
        &image.path(),
        &TimeSpec::UTIME_NOW,
        &TimeSpec::UTIME_NOW,
        UtimensatFlags::FollowSymlink,
    );
}

/// Returns the first of the guest's exclusive images that is locked, by a process on any host.
pub(super) fn first_locked_image(definition: &Definition) -> Option<&str> {
    let written = definition.storage.iter();
    let mut files =
        written.filter(|one| one.access == Access::Exclusive && one.medium == Medium::File);
    let is_locked = |name: &str, byte| {
        let mut lock = libc::flock {
            l_type: libc::c_short::try_from(libc::F_WRLCK).ok()?,
            l_whence: 0,
            l_start: byte,
            l_len: 1,
            l_pid: 0,
        };
        fcntl(
            open_image(Path::new(name))?,
            FcntlArg::F_OFD_GETLK(&mut lock),
        )
        .ok()?;
        Some(i32::from(lock.l_type) != libc::F_UNLCK)
    };
    let found = files.find(|one| {
        LOCK_OFFSETS
            .iter()
            .any(|byte| is_locked(&one.name, *byte) == Some(true))
    });
    found.map(|one| one.name.as_str())
}

/// Returns whether a boot error means that an image is locked. QEMU does not translate its
/// messages, and virtlockd names the image by the SHA-256 of its path.
pub(super) fn is_lock_error(definition: &Definition, error: &str) -> bool {
    let mut images = definition.storage.iter().map(|one| {
        let sum = ring::digest::digest(&ring::digest::SHA256, one.name.as_bytes());
        data_encoding::HEXLOWER.encode(sum.as_ref())
    });
    error.contains("Is another process using the image") || images.any(|sum| error.contains(&sum))
}

#[cfg(test)]
mod tests;
