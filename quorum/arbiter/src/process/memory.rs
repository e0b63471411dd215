#![expect(unsafe_code, reason = "locks ranges of this process's address space")]
//! Keeps a process independent of the system disk.
//!
//! Code is loaded in advance, because the code that freezes a group has usually never run. All
//! processes of one program share those pages. Private memory is locked only once it is touched,
//! so unused stack and heap cost nothing.

use crate::host::realtime::lock_memory;
use nix::errno::Errno;
use nix::sys::mman::{MapFlags, ProtFlags, mmap};
use std::fs::File;
use std::io;
use std::num::NonZeroUsize;
use std::ops::Range;
use std::sync::OnceLock;

/// The files to load.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Code {
    /// The program and its libraries.
    All,
    /// Only the libraries, for a child whose parent has locked the same program. An update may have
    /// replaced the libraries since the parent started.
    Libraries,
}

static OUTCOME: OnceLock<Result<(), String>> = OnceLock::new();

/// Loads `code` and locks this process's memory, if the host allows it. Later calls do nothing.
pub fn lock(code: Code) {
    OUTCOME.get_or_init(|| {
        lock_memory().map_err(|denied| denied.why)?;
        load(code).map_err(|why| format!("cannot load the program: {why}"))
    });
}

/// Returns why [`lock`] has failed, if it has.
pub fn denial() -> Option<String> {
    OUTCOME.get()?.clone().err()
}

/// Keeps the first page of a file in memory until this process exits.
pub(crate) fn lock_first_page(file: &File) -> nix::Result<()> {
    let (length, flags) = (NonZeroUsize::MIN, MapFlags::MAP_SHARED);
    // SAFETY: the kernel chooses an unused address, and the mapping is never accessed.
    let page = unsafe { mmap(None, length, ProtFlags::PROT_READ, flags, file, 0) }?;
    let start = page.addr().get();
    lock_range(&(start..start + length.get()))
}

fn load(code: Code) -> io::Result<()> {
    let maps = std::fs::read("/proc/self/maps")?;
    let maps = String::from_utf8_lossy(&maps);
    let mappings: Vec<_> = maps.lines().filter_map(FileMapping::parse).collect();
    let in_program = (load as *const ()).addr();
    let wanted = mappings.iter().filter(|one| {
        one.permissions.contains('x') && (code == Code::All || !one.range.contains(&in_program))
    });
    let files: Vec<_> = wanted.map(|one| one.file).collect();
    for one in &mappings {
        if files.contains(&one.file) && one.permissions.starts_with('r') {
            lock_range(&one.range)?;
        }
    }
    Ok(())
}

fn lock_range(range: &Range<usize>) -> nix::Result<()> {
    // SAFETY: the call changes no contents, and the kernel checks the range.
    let result = unsafe { libc::mlock(std::ptr::without_provenance(range.start), range.len()) };
    Errno::result(result).map(drop)
}

/// A line of `/proc/self/maps` that maps a file.
struct FileMapping<'a> {
    range: Range<usize>,
    permissions: &'a str,
    /// The device and the inode.
    file: (&'a str, &'a str),
}

impl<'a> FileMapping<'a> {
    fn parse(line: &'a str) -> Option<Self> {
        let mut fields = line.split(' ');
        let (start, end) = fields.next()?.split_once('-')?;
        let address = |text| usize::from_str_radix(text, 16).ok();
        Some(Self {
            range: address(start)?..address(end)?,
            permissions: fields.next()?,
            file: (fields.nth(1)?, fields.next().filter(|inode| *inode != "0")?),
        })
    }
}
