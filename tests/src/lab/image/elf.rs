//! Lists an ELF file's shared libraries (`DT_NEEDED`) and interpreter.
//!
//! This module avoids `ldd`, because library names must resolve to the unpacked packages rather
//! than to the host's libraries. It parses only 64-bit little-endian ELF files, and treats other
//! files as having no dependencies.
//!
//! ```text
//! header:          program headers at 0x20, their size at 0x36, their number at 0x38
//! program header:  type 0, offset 8, virtual address 0x10, size in file 0x20
//!                  (types: LOAD 1, DYNAMIC 2, INTERP 3)
//! dynamic entry:   tag 0, value 8 (tags: NEEDED 1, STRTAB 5)
//! ```

const SEGMENT_LOAD: u32 = 1;
const SEGMENT_DYNAMIC: u32 = 2;
const SEGMENT_INTERPRETER: u32 = 3;
const TAG_NEEDED: u64 = 1;
const TAG_STRING_TABLE: u64 = 5;

/// A segment's type, file offset, virtual address and length.
struct Segment {
    kind: u32,
    offset: usize,
    address: u64,
    length: usize,
}

/// Returns the names of the shared libraries that a program needs, and the path of its dynamic
/// loader.
pub(crate) fn needed_libraries(elf: &[u8]) -> Vec<String> {
    parse(elf).unwrap_or_default()
}

fn parse(elf: &[u8]) -> Option<Vec<String>> {
    if !elf.starts_with(b"\x7fELF\x02\x01") {
        return None;
    }
    let segments = segments(elf)?;
    let mut names = Vec::new();
    for segment in segments
        .iter()
        .filter(|one| one.kind == SEGMENT_INTERPRETER)
    {
        names.push(string_at(elf, segment.offset)?);
    }
    for segment in segments.iter().filter(|one| one.kind == SEGMENT_DYNAMIC) {
        let entries = elf.get(segment.offset..segment.offset.checked_add(segment.length)?)?;
        let entry = |at: &[u8; 16]| Some((u64_at(at, 0)?, u64_at(at, 8)?));
        let strings = entries
            .as_chunks::<16>()
            .0
            .iter()
            .filter_map(entry)
            .find(|&(tag, _)| tag == TAG_STRING_TABLE)
            .and_then(|(_, address)| file_offset(&segments, address))?;
        for (tag, value) in entries.as_chunks::<16>().0.iter().filter_map(entry) {
            if tag == TAG_NEEDED {
                names.push(string_at(
                    elf,
                    strings.checked_add(usize::try_from(value).ok()?)?,
                )?);
            }
        }
    }
    Some(names)
}

fn segments(elf: &[u8]) -> Option<Vec<Segment>> {
    let table = usize::try_from(u64_at(elf, 0x20)?).ok()?;
    let size = usize::from(u16_at(elf, 0x36)?);
    let count = usize::from(u16_at(elf, 0x38)?);
    (0..count)
        .map(|index| {
            let header = elf.get(table.checked_add(index * size)?..)?;
            Some(Segment {
                kind: u32::from_le_bytes(header.get(..4)?.try_into().ok()?),
                offset: usize::try_from(u64_at(header, 0x08)?).ok()?,
                address: u64_at(header, 0x10)?,
                length: usize::try_from(u64_at(header, 0x20)?).ok()?,
            })
        })
        .collect()
}

/// Converts a virtual address to a file offset.
fn file_offset(segments: &[Segment], address: u64) -> Option<usize> {
    segments
        .iter()
        .filter(|segment| segment.kind == SEGMENT_LOAD)
        .find_map(|segment| {
            let within = usize::try_from(address.checked_sub(segment.address)?).ok()?;
            (within < segment.length).then_some(segment.offset + within)
        })
}

fn string_at(elf: &[u8], offset: usize) -> Option<String> {
    let rest = elf.get(offset..)?;
    let end = rest.iter().position(|&byte| byte == 0)?;
    Some(String::from_utf8_lossy(&rest[..end]).into_owned())
}

fn u16_at(bytes: &[u8], at: usize) -> Option<u16> {
    Some(u16::from_le_bytes(bytes.get(at..at + 2)?.try_into().ok()?))
}

fn u64_at(bytes: &[u8], at: usize) -> Option<u64> {
    Some(u64::from_le_bytes(bytes.get(at..at + 8)?.try_into().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn test_binary_needs_libc_and_a_loader() {
        let own = std::fs::read(std::env::current_exe().unwrap()).unwrap();
        let names = needed_libraries(&own);
        assert!(names.iter().any(|name| name == "libc.so.6"), "{names:?}");
        assert!(names.iter().any(|name| name.contains("/ld-")), "{names:?}");
    }

    #[test]
    fn truncated_or_non_elf_file_has_no_dependencies() {
        let own = std::fs::read(std::env::current_exe().unwrap()).unwrap();
        assert!(needed_libraries(b"#!/bin/sh").is_empty());
        assert!(needed_libraries(&own[..70]).is_empty());
    }
}
