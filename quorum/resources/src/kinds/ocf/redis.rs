//! Finds out from its files whether a Redis keeps its data on disk, and whether it has any.

use crate::kinds::standby::{Survey, files};
use crate::kinds::{Place, Trouble};
use quorum_core::copies::Content;
use std::fs::{self, File};
use std::io::{ErrorKind, Read};
use std::path::{Path, PathBuf};

/// The header of a snapshot is far shorter than this many bytes.
const HEADER_BYTES_MAX: u64 = 4096;
/// The opcodes of a header field and of the end of a snapshot.
const AUX_OPCODE: u8 = 0xfa;
const END_OPCODE: u8 = 0xff;

/// Returns the configuration file of the agent `redis`, or `None` for any other agent.
pub(super) fn config_file(place: &Place) -> Option<PathBuf> {
    let defaults = ["/etc/redis.conf", "/etc/redis/redis.conf"].map(PathBuf::from);
    let named = place.parameters.get("config").map(PathBuf::from);
    let file = named.or_else(|| defaults.into_iter().find(|file| file.exists()));
    file.filter(|_| place.kind == "ocf:heartbeat:redis")
}

/// Refuses a new resource whose data would not survive a move.
pub(super) fn survey(place: &Place) -> Result<Survey, Trouble> {
    let fault = config_file(place).and_then(|config| persistence_fault(&config));
    fault.map_or_else(|| Ok(Survey::default()), |why| Err(Trouble(why)))
}

/// Returns a fault if the server keeps its data only in memory, because the agent restarts a
/// standby to promote it.
pub(super) fn persistence_fault(config: &Path) -> Option<String> {
    is_volatile(&read_with_includes(config)?).then(|| {
        format!(
            "Redis would lose all data in a move or a failover: set appendonly yes or a save rule \
             in {}",
            config.display()
        )
    })
}

fn is_volatile(text: &str) -> bool {
    let is_logged = |value: &str| value.eq_ignore_ascii_case("yes");
    last_value(text, "save") == Some("") && !last_value(text, "appendonly").is_some_and(is_logged)
}

fn read_with_includes(config: &Path) -> Option<String> {
    let mut text = String::new();
    for line in files::read(config)?.lines() {
        let included = value_of(line, "include").and_then(|file| files::read(Path::new(file)));
        text.extend([included.as_deref().unwrap_or(line), "\n"]);
    }
    Some(text)
}

fn last_value<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    text.lines().rev().find_map(|line| value_of(line, name))
}

/// Returns what the server's files hold, or `None` if its configuration does not locate them.
pub(super) fn content(config: &Path) -> Option<Content> {
    let text = read_with_includes(config)?;
    let setting = |name: &str| last_value(&text, name);
    if setting("include").is_some() {
        // A pattern or a nested file was not read, and may name another directory.
        return Some(Content::Opaque);
    }
    let directory = Path::new(setting("dir").filter(|path| path.starts_with('/'))?);
    let path = |name: &str, default: &str| directory.join(setting(name).unwrap_or(default));
    let logs = fs::read_dir(path("appenddirname", "appendonlydir"));
    let logs = logs.into_iter().flatten().flatten().map(|one| one.path());
    let logs = logs.filter(|file| file.extension().is_none_or(|end| end != "manifest"));
    let mut all = logs.chain([
        path("dbfilename", "dump.rdb"),
        path("appendfilename", "appendonly.aof"),
    ]);
    Some(match all.any(|file| may_have_data(&file)) {
        true => Content::Opaque,
        false => Content::Unused,
    })
}

fn value_of<'a>(line: &'a str, name: &str) -> Option<&'a str> {
    let (found, value) = line.trim().split_once(char::is_whitespace)?;
    let value = value.trim().trim_matches(['"', '\'']);
    found.eq_ignore_ascii_case(name).then_some(value)
}

fn may_have_data(file: &Path) -> bool {
    let mut bytes = Vec::new();
    match File::open(file).and_then(|file| file.take(HEADER_BYTES_MAX).read_to_end(&mut bytes)) {
        Ok(0) => false,
        // A snapshot without keys has only its end mark and a checksum after the header.
        Ok(_) => !matches!(skip_header(&bytes), Some([END_OPCODE, sum @ ..]) if sum.len() == 8),
        Err(error) => error.kind() != ErrorKind::NotFound,
    }
}

fn skip_header(bytes: &[u8]) -> Option<&[u8]> {
    let mut rest = bytes.strip_prefix(b"REDIS")?.get(4..)?;
    while let [AUX_OPCODE, field @ ..] = rest {
        rest = skip_string(skip_string(field)?)?;
    }
    Some(rest)
}

/// Skips a short string, or an integer of 1, 2 or 4 bytes.
fn skip_string(bytes: &[u8]) -> Option<&[u8]> {
    let (first, rest) = bytes.split_first()?;
    let length: usize = match *first {
        0..0x40 => usize::from(*first),
        0xc0..=0xc2 => 1 << (first & 3),
        _ => return None,
    };
    rest.get(length..)
}

#[cfg(test)]
mod tests {
    use super::is_volatile;

    #[test]
    fn data_is_volatile_only_without_snapshots_and_without_a_log() {
        for (config, expected) in [
            ("dir /data", false),
            ("save \"\"", true),
            ("save 60 1\nSAVE ''\nappendonly no", true),
            ("save \"\"\nsave 60 1", false),
            ("save \"\"\nappendonly yes", false),
        ] {
            assert_eq!(is_volatile(config), expected, "{config}");
        }
    }
}
