//! Reads a text file as editors and shells save it: UTF-8, or UTF-16 as PowerShell's `>` writes it.

use super::exit::{Exit, Failure};
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// Reads a file, or standard input for `-`. Invalid UTF-8 becomes replacement characters, so that a
/// Latin-1 letter in a comment is harmless. The caller rejects replacement characters in values.
pub fn read(path: &Path, bytes_max: usize) -> Result<String, Failure> {
    let name = name(path);
    let mut bytes = Vec::new();
    // UTF-16 has twice the bytes.
    let limit = 2 * bytes_max as u64 + 3;
    let read = if path == Path::new("-") {
        io::stdin().take(limit).read_to_end(&mut bytes)
    } else {
        File::open(path).and_then(|file| file.take(limit).read_to_end(&mut bytes))
    };
    read.map_err(|why| {
        let message = format!("cannot read {name}: {why}");
        Failure::new(
            Exit::CannotOpen,
            message,
            "specify a file, or - for standard input",
        )
    })?;
    let text = decode_text(&bytes);
    if text.len() > bytes_max {
        let message = format!("{name} is larger than {bytes_max} bytes");
        return Err(Failure::usage(message, "check that it is the right file"));
    }
    if text.contains('\0') {
        let message = format!("{name} is not a text file");
        return Err(Failure::usage(message, "save it as text, in UTF-8"));
    }
    Ok(text)
}

/// Returns the name of the file for use in messages.
pub fn name(path: &Path) -> String {
    if path == Path::new("-") {
        return "standard input".to_owned();
    }
    path.display().to_string()
}

fn decode_text(bytes: &[u8]) -> String {
    let wide = |unit: fn([u8; 2]) -> u16| {
        let units: Vec<u16> = bytes.as_chunks().0.iter().copied().map(unit).collect();
        String::from_utf16_lossy(&units)
    };
    let text = match bytes {
        [0xff, 0xfe, ..] | [1..=0x7f, 0, ..] => wide(u16::from_le_bytes),
        [0xfe, 0xff, ..] | [0, 1..=0x7f, ..] => wide(u16::from_be_bytes),
        _ => String::from_utf8_lossy(bytes).into_owned(),
    };
    // `copy` on Windows ends a text with Ctrl-Z.
    let text = text
        .trim_start_matches('\u{feff}')
        .trim_end_matches('\u{1a}');
    text.to_owned()
}
