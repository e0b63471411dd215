//! Userland packages: the guests' tools, and the decompressors that the host needs.
//!
//! All packages, including the libraries, come from Debian 12 regardless of the host. The
//! decompressors need not be installed on the host, because they run through the dynamic loader
//! from those packages.

use super::elf;
use super::vmlinux::Compression;
use crate::packages::Suite;
use crate::paths::Paths;
use anyhow::{Context as _, Result, bail, ensure};
use std::collections::BTreeMap;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The packages that provide the tools and their libraries.
const PACKAGES: [&str; 45] = [
    "busybox-static",
    "sg3-utils",
    "libsgutils2-1.46-2",
    "open-iscsi",
    "libopeniscsiusr",
    "libisns0",
    "libkmod2",
    "libmount1",
    "libblkid1",
    "libssl3",
    "libdbus-1-3",
    "libsystemd0",
    "libcap2",
    "libgcrypt20",
    "libgpg-error0",
    "dmsetup",
    "libdevmapper1.02.1",
    "libselinux1",
    "libudev1",
    "libpcre2-8-0",
    "util-linux",
    "libsmartcols1",
    "e2fsprogs",
    "libext2fs2",
    "libcom-err2",
    "libss2",
    "xfsprogs",
    "libinih1",
    "btrfs-progs",
    "ntfs-3g",
    "libntfs-3g89",
    "multipath-tools",
    "libaio1",
    "liburcu8",
    "nvme-cli",
    "libnvme1",
    "libjson-c5",
    "libuuid1",
    "zlib1g",
    "xz-utils",
    "zstd",
    "liblzma5",
    "libzstd1",
    "liblz4-1",
    "libc6",
];

/// The C++ runtime packages that the zstd package depends on.
const CXX_RUNTIME_PACKAGES: [&str; 2] = ["libstdc++6", "libgcc-s1"];

/// Programs that every guest has.
const PROGRAMS: [&str; 23] = [
    "sg_persist",
    "sg_raw",
    "sg_reset",
    "sg_turs",
    "sg_inq",
    "sg_requests",
    "sg_readcap",
    "sg_luns",
    "sg_opcodes",
    "sg_vpd",
    "sg_compare_and_write",
    "iscsistart",
    "iscsid",
    "partx",
    "mkfs.ext4",
    "e2fsck",
    "mkfs.xfs",
    "mkfs.btrfs",
    "mkntfs",
    "ntfsfix",
    "dmsetup",
    "nvme",
    "mpathpersist",
];

/// The plugins that mpathpersist loads at run time, as paths relative to `/lib`.
const PLUGINS: [&str; 2] = ["multipath/libchecktur.so", "multipath/libprioconst.so"];

const LIBRARY_DIRS: [&str; 3] = ["lib/x86_64-linux-gnu", "usr/lib/x86_64-linux-gnu", "lib"];
const PROGRAM_DIRS: [&str; 4] = ["usr/bin", "usr/sbin", "bin", "sbin"];

/// The unpacked userland.
#[derive(Debug)]
pub(crate) struct Tools {
    dirs: Vec<PathBuf>,
    /// Notes on fallbacks, for the final report.
    pub(crate) remarks: Vec<String>,
}

impl Tools {
    pub(crate) fn get(paths: &Paths) -> Result<Self> {
        let suite = Suite::open(paths, "bookworm")?;
        let packages: Vec<&str> = PACKAGES
            .iter()
            .chain(&CXX_RUNTIME_PACKAGES)
            .copied()
            .collect();
        Ok(Self {
            dirs: suite.unpack(&packages)?,
            remarks: suite.remarks,
        })
    }

    /// The busybox that is the guest's shell.
    pub(crate) fn busybox(&self) -> Result<PathBuf> {
        self.program("busybox")
    }

    /// Returns the guest's programs and their libraries, as a map from guest path to host path.
    pub(crate) fn guest_files(&self) -> Result<BTreeMap<String, PathBuf>> {
        let mut files = BTreeMap::new();
        for name in PROGRAMS {
            let program = self.program(name)?;
            self.add_libraries(&program, &mut files)?;
            files.insert(format!("usr/bin/{name}"), program);
        }
        for name in PLUGINS {
            let plugin = self
                .library(name)
                .with_context(|| format!("no package has {name}"))?;
            files.insert(format!("lib/{name}"), plugin);
        }
        Ok(files)
    }

    /// Returns a copy that also searches these package directories for libraries.
    pub(super) fn with_dirs(&self, dirs: &[PathBuf]) -> Self {
        Self {
            dirs: self.dirs.iter().chain(dirs).cloned().collect(),
            remarks: Vec::new(),
        }
    }

    pub(super) fn add_libraries(
        &self,
        elf_file: &Path,
        files: &mut BTreeMap<String, PathBuf>,
    ) -> Result<()> {
        for name in elf::needed_libraries(&std::fs::read(elf_file)?) {
            // An ELF file gives a full path for its dynamic loader, but only file names for its
            // libraries.
            let (inside, name) = match name.strip_prefix('/') {
                Some(path) => (path.to_owned(), path.rsplit('/').next().unwrap_or(path)),
                None => (format!("usr/lib/x86_64-linux-gnu/{name}"), name.as_str()),
            };
            if files.contains_key(&inside) {
                continue;
            }
            let library = self.library(name).with_context(|| {
                format!("{} needs {name}, which no package has", elf_file.display())
            })?;
            files.insert(inside, library.clone());
            self.add_libraries(&library, files)?;
        }
        Ok(())
    }

    pub(crate) fn decompress(&self, packing: Compression, bytes: &[u8]) -> Result<Vec<u8>> {
        let program = self.program(match packing {
            Compression::Xz => "xz",
            Compression::Zstd => "zstd",
        })?;
        let loader = self
            .library("ld-linux-x86-64.so.2")
            .context("libc6 has no loader")?;
        let library_path: Vec<String> = self
            .dirs
            .iter()
            .flat_map(|dir| LIBRARY_DIRS.map(|name| dir.join(name)))
            .filter(|dir| dir.is_dir())
            .map(|dir| dir.display().to_string())
            .collect();
        let mut child = Command::new(loader)
            .args(["--library-path", &library_path.join(":")])
            .arg(&program)
            .args(["-d", "-c", "-q"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .with_context(|| format!("run {}", program.display()))?;
        let mut input = child.stdin.take().context("no pipe")?;
        let output = std::thread::scope(|scope| {
            // Ignore write errors. A write fails only if the child has failed, and the child
            // reports its own failure.
            scope.spawn(move || drop(input.write_all(bytes)));
            child.wait_with_output()
        })?;
        ensure!(
            output.status.success(),
            "{} ended with {}",
            program.display(),
            output.status
        );
        Ok(output.stdout)
    }

    fn program(&self, name: &str) -> Result<PathBuf> {
        for dir in &self.dirs {
            for inside in PROGRAM_DIRS {
                let file = dir.join(inside).join(name);
                if file.is_file() {
                    return Ok(file);
                }
            }
        }
        bail!("no package of the lab has the program {name}")
    }

    fn library(&self, name: &str) -> Option<PathBuf> {
        self.dirs
            .iter()
            .flat_map(|dir| LIBRARY_DIRS.map(|inside| dir.join(inside).join(name)))
            .find(|file| file.is_file())
    }
}
