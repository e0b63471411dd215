//! Reads a text file as editors and shells save it: UTF-8, or UTF-16 as PowerShell's `>` writes it.

use super::exit::{Exit, Failure};
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// Reads a file, or standard input for `-`. The caller rejects U+FFFD in values, as
/// [`scsi::text::decode`] explains.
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
    let text = scsi::text::decode(&bytes).map_err(|why| {
        let message = format!("{name} is not a text file: {why}");
        Failure::usage(message, "save it as text, in UTF-8")
    })?;
    if text.len() > bytes_max || bytes.len() as u64 == limit {
        let message = format!("{name} is larger than {bytes_max} bytes");
        return Err(Failure::usage(message, "check that it is the right file"));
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
