//! Refuses a `--log` that the next owner would not find, or that endangers a file system.

use super::quorum_log::LogLocation;
use super::{Args, setup};
use crate::common::exit::Failure;
use crate::common::words::quoted;
use nix::sys::statfs::{FsType, statfs};
use quorum_arbiter::site::mount::protection::lies_on_disk;
use scsi::disk::{AccessMethod, Disk};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The statfs(2) magic numbers of file systems that several hosts can mount at once.
const SHARED_FS_MAGICS: [i64; 13] = [
    0x6969,      // NFS
    0x517b,      // SMB
    0xff53_4d42, // CIFS
    0xfe53_4d42, // SMB2
    0x00c3_6400, // CephFS
    0x0116_1970, // GFS2
    0x7461_636f, // OCFS2
    0x0102_1997, // 9P
    0x0bd0_0bd0, // Lustre
    0x4750_4653, // GPFS
    0x1983_0326, // BeeGFS
    0xa501_fcf5, // VxFS
    0x6163_6673, // ACFS
];

/// FUSE is shared as GlusterFS or virtiofs, and local if it has a block device, as NTFS does.
const FUSE_MAGIC: i64 = 0x6573_5546;

/// Checks the place of the log. Simulated hosts, and the nodes of an emulated disk, share files.
pub(super) fn check(args: &Args, disk: &Disk, is_simulated_host: bool) -> Result<(), Failure> {
    let is_emulated = (disk.paths.iter()).all(|path| path.way == AccessMethod::Emulated);
    match (&args.log, &args.mount) {
        (Some(LogLocation::Disk), Some(mount))
            if lies_on_disk(mount.source(), &setup::site(args, disk)?) =>
        {
            Err(Failure::usage(
                "--log disk cannot share its disk with the file system of --mount, which could get \
                 I/O errors when a path fails during a write to the log",
                "put the log in a file on that file system: --log DIR/quorum.log",
            ))
        }
        (Some(LogLocation::Path(path)), mount)
            if !is_emulated
                && !is_simulated_host
                && !mount
                    .as_ref()
                    .is_some_and(|it| is_below(path, it.directory()))
                && is_local_file(path) =>
        {
            Err(Failure::usage(
                format!(
                    "--log: {} is on a file system of this host alone, so the next owner would \
                     have another log, and QCTL_EPOCH could repeat or fall",
                    path.display()
                ),
                "use --log disk, a partition of the disk, or a file below the directory of --mount",
            ))
        }
        (Some(_) | None, _) => Ok(()),
    }
}

/// Returns how to create the log, if it is a file on the file system of `--mount`. That is mounted
/// only while a command runs.
pub(super) fn creation_hint(args: &Args) -> Option<String> {
    let (Some(LogLocation::Path(path)), Some(mount)) = (&args.log, &args.mount) else {
        return None;
    };
    is_below(path, mount.directory()).then(|| {
        format!(
            "run the same qctl arbitrate once without --log, and with this command: -- qctl log \
             create {} --size 64MiB --cluster {}",
            quoted(path.display()),
            quoted(&args.cluster)
        )
    })
}

fn is_below(path: &Path, directory: &Path) -> bool {
    resolve(path).starts_with(resolve(directory))
}

/// Resolves the links in the part of `path` that exists.
fn resolve(path: &Path) -> PathBuf {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let resolved = |known: &Path| {
        Some(
            known
                .canonicalize()
                .ok()?
                .join(path.strip_prefix(known).ok()?),
        )
    };
    path.ancestors()
        .find_map(resolved)
        .unwrap_or_else(|| path.clone())
}

fn is_local_file(path: &Path) -> bool {
    let (Ok(file), Ok(about)) = (path.metadata(), statfs(path)) else {
        // Opening the log reports this.
        return false;
    };
    let is = |magic: i64| about.filesystem_type() == FsType(magic);
    let is_remote_fuse = is(FUSE_MAGIC) && libc::major(file.dev()) == 0;
    file.is_file() && !is_remote_fuse && !SHARED_FS_MAGICS.into_iter().any(is)
}

#[cfg(test)]
mod tests {
    use super::*;
    use test_support::Scratch;

    #[derive(clap::Parser)]
    struct Line {
        #[command(flatten)]
        args: Args,
    }

    #[test]
    fn local_file_serves_only_below_the_mount_or_beside_an_emulated_disk() {
        let root = Scratch::dir();
        std::fs::write(root.join("log"), "").unwrap();
        let (dir, options) = (root.display(), scsi::disk::Options::default());
        let mut disk = scsi::disk::open(&format!("emu:{dir}/q?nexus=a"), &options).unwrap();
        let accepts = |disk: &Disk, mount: &str| {
            let line = format!("arbitrate DISK --log {dir}/log {mount}");
            let line = <Line as clap::Parser>::parse_from(line.split_whitespace());
            check(&line.args, disk, false).is_ok()
        };
        assert!(accepts(&disk, ""));
        disk.paths[0].way = AccessMethod::SgIo;
        assert!(!accepts(&disk, ""));
        assert!(!accepts(&disk, "--mount /dev/data:/srv/q"));
        assert!(accepts(&disk, &format!("--mount /dev/data:{dir}")));
    }

    #[test]
    fn file_is_below_a_mount_point_whatever_links_lead_there() {
        let root = Scratch::vacant();
        let (point, link) = (root.join("mnt"), root.join("link"));
        std::fs::create_dir_all(&point).unwrap();
        std::os::unix::fs::symlink(&point, &link).unwrap();
        assert!(is_below(&link.join("new/quorum.log"), &point));
        assert!(is_below(&point.join("quorum.log"), &link));
        assert!(!is_below(&root.join("mnt2/quorum.log"), &point));
        assert!(!is_below(&point.join("../quorum.log"), &point));
    }
}
