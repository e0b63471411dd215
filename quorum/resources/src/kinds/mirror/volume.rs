//! Inspects a volume's contents to decide whether it can hold a new mirror.

use super::settings::Settings;
use super::state::{self, LocalDiskState};
use crate::kinds::description::{Description, RequiredFile};
use crate::kinds::standby::{Survey, files, is_listened_on, tool};
use crate::kinds::{Outcome, Place, Trouble};
use nix::fcntl::{PosixFadviseAdvice, posix_fadvise};
use quorum_arbiter::block::content::{self, WINDOW_BYTES};
use quorum_host::in_use;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::FileTypeExt;
use std::path::Path;

/// Block size, in bytes. DRBD's metadata begins at the volume's last whole block.
const BLOCK_BYTES: u64 = 4096;
/// Offset of the magic number, which has one value after a clean detach and another otherwise.
const MAGIC_OFFSET: usize = 60;
const MAGICS: [&[u8]; 2] = [b"\x83\x74\x02\x6b", b"\x83\x74\x02\x6c"];
/// Minimum volume size. On a smaller volume, DRBD's metadata leaves no room for data.
const BYTES_MIN: u64 = 4 << 20;

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Content {
    Nothing,
    /// The metadata of DRBD 8.
    Mirror,
    Other(String),
}

pub(super) fn detect_content(volume: &Path) -> Result<Content, Trouble> {
    read_content_and_size(volume)
        .map(|(content, _)| content)
        .map_err(files::error_with_path(volume))
}

fn read_content_and_size(volume: &Path) -> io::Result<(Content, u64)> {
    let mut file = File::open(volume)?;
    // DRBD's writes bypass the page cache.
    posix_fadvise(&file, 0, 0, PosixFadviseAdvice::POSIX_FADV_DONTNEED)?;
    let bytes = file.seek(SeekFrom::End(0))?;
    let mut part = |from, length| {
        let mut part = Vec::new();
        file.seek(SeekFrom::Start(from))?;
        (&mut file).take(length).read_to_end(&mut part)?;
        io::Result::Ok(part)
    };
    let last = part(
        (bytes / BLOCK_BYTES).saturating_sub(1) * BLOCK_BYTES,
        BLOCK_BYTES,
    )?;
    let magic = last.get(MAGIC_OFFSET..MAGIC_OFFSET + 4);
    if magic.is_some_and(|magic| MAGICS.contains(&magic)) {
        return Ok((Content::Mirror, bytes));
    }
    let window = (WINDOW_BYTES as u64).min(bytes);
    let found = content::describe_content(&part(0, window)?, &part(bytes - window, window)?, bytes);
    if found.is_empty() {
        return Ok((Content::Nothing, bytes));
    }
    Ok((Content::Other(found.join(" and ")), bytes))
}

/// Returns the size of a volume in bytes.
pub(super) fn size_in_bytes(volume: &Path) -> Option<u64> {
    File::open(volume).ok()?.seek(SeekFrom::End(0)).ok()
}

fn check_unused(volume: &Path) -> Outcome {
    match in_use::describe_claimant(volume, 1).map_err(files::error_with_path(volume))? {
        Some(by) => Err(Trouble(format!("{} is in use: {by}", volume.display()))),
        None => Ok(()),
    }
}

/// Refuses a volume that is in use or holds anything.
pub(super) fn check_empty(volume: &Path) -> Outcome {
    let name = volume.display();
    check_unused(volume)?;
    match detect_content(volume)? {
        Content::Nothing => Ok(()),
        Content::Mirror => Err(Trouble(format!(
            "{name} is part of another DRBD mirror. To take over a running mirror, use \
             --mirror drbd:NAME:/MOUNT. To keep the data of a deleted group, use --from NODE"
        ))),
        Content::Other(what) => Err(Trouble(format!(
            "{name} contains {what}. If the data is no longer needed, erase it with: \
             blkdiscard --zeroout --force {name}"
        ))),
    }
}

/// Checks that this node has the DRBD tools and the volume.
pub(super) fn check_usable(settings: &Settings) -> Outcome {
    let need = |file: &str| RequiredFile {
        file: file.to_owned(),
        from: "the package drbd-utils".to_owned(),
    };
    let description = Description {
        needs: vec![need("drbdsetup")],
        ..Description::default()
    };
    description.check_required_files()?;
    let volume = &settings.volume;
    match volume.metadata() {
        Ok(found) if found.file_type().is_block_device() => Ok(()),
        Ok(_) => Err(Trouble(format!(
            "{} is not a block device",
            volume.display()
        ))),
        Err(error) => Err(files::error_with_path(volume)(error)),
    }
}

pub(super) fn survey(place: &Place) -> Result<Survey, Trouble> {
    let settings = Settings::new(place)?;
    check_usable(&settings)?;
    let Settings {
        name,
        minor,
        volume,
        port,
        ..
    } = &settings;
    let state = state::read_device_state(*minor)?;
    if settings.is_adopted {
        let found = query_drbd_resource(name)?;
        if Path::new(&found.volume) != volume || found.minor != *minor {
            let ExistingDrbdResource { volume, minor } = found;
            return Err(Trouble(format!(
                "on this node, {name} is /dev/drbd{minor}, backed by {volume}"
            )));
        }
        let is_settled = state.is_some_and(|state| {
            let is_idle = !state.is_primary && !state.is_peer_primary;
            is_idle && state.is_in_sync && state.disk == LocalDiskState::Whole
        });
        return match is_settled {
            true => Ok(Survey::default()),
            false => Err(Trouble(format!(
                "{name} must be connected, up to date and secondary on both nodes; check with: \
                 drbdadm status {name}"
            ))),
        };
    }
    let is_source = settings.from.as_ref().map(|from| *from == place.node);
    match (is_source, detect_content(volume)?) {
        (Some(_), Content::Mirror) => check_unused(volume)?,
        (Some(true), Content::Nothing | Content::Other(_)) => {
            let why = format!(
                "{} contains no data from an earlier mirror",
                volume.display()
            );
            return Err(Trouble(why));
        }
        (Some(false) | None, _) => check_empty(volume)?,
    }
    if state.is_some() {
        let why = format!("/dev/drbd{minor} already exists; choose another minor number");
        return Err(Trouble(why));
    }
    if is_listened_on(*port) {
        let why = format!("TCP port {port} is in use: choose another port");
        return Err(Trouble(why));
    }
    let (_, bytes) = read_content_and_size(volume).map_err(files::error_with_path(volume))?;
    if bytes < BYTES_MIN {
        let why = format!("{} is too small ({bytes} bytes)", volume.display());
        return Err(Trouble(why));
    }
    Ok(Survey {
        bytes: Some(bytes),
        is_source,
        is_overwritten: is_source == Some(false) && detect_content(volume)? == Content::Mirror,
        ..Survey::default()
    })
}

/// A DRBD resource that is configured on this host.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ExistingDrbdResource {
    /// The backing volume.
    pub volume: String,
    /// The device's minor number.
    pub minor: u16,
}

/// Queries `drbdadm` about the resource `name`.
///
/// # Errors
/// Fails if the resource does not exist, or has several volumes or external metadata.
pub(crate) fn query_drbd_resource(name: &str) -> Result<ExistingDrbdResource, Trouble> {
    quorum_core::views::check_name(name)
        .map_err(|why| Trouble(format!("the name of the DRBD resource {why}")))?;
    let ask = |what| tool::run_short(tool::command("drbdadm").args([what, name]));
    let (volume, minor) = (ask("sh-ll-dev")?, ask("sh-minor")?.trim().parse());
    match (minor, ask("sh-md-idx")?.trim()) {
        (Ok(minor), "internal" | "flex-internal") => Ok(ExistingDrbdResource {
            volume: volume.trim().to_owned(),
            minor,
        }),
        _ => Err(Trouble(format!(
            "cannot take over {name}: the resource must have exactly one volume, with internal metadata"
        ))),
    }
}
