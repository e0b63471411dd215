//! Keeps programs below level 6 from starting on a node that has a note about the timing profile.
//!
//! Such a program ignores the note, and would take over a group whose lease another node has
//! extended. The level in the log cannot stop it, because a change may begin without an owner. The
//! membership record therefore gets a sentence in place of the node's number. An older program
//! fails to parse it and quotes it in its error. Old monitors read only `disk`, and keep working.
//!
//! Invariant: the record is barred on disk before the note is, and for as long as the note exists.

use crate::files;
use crate::seat::Seat;
use quorum_arbiter::host::node_files::SEAT_FILE;
use serde_json::{Map, Value};
use std::io;
use std::path::Path;
use std::sync::{Mutex, PoisonError};

/// The note's file, in the state directory.
pub const NOTE_FILE: &str = "profile.json";
/// The maximum size of that file.
pub const NOTE_BYTES_MAX: u64 = 4096;

const NUMBER_KEY: &str = "node";
/// The key of the node's number in a barred record.
const BARRED_NUMBER_KEY: &str = "level6_node";
const SENTENCE: &str = "this node needs qctl 0.1.6 or later, because it has taken part in a change \
                        of the timing profile";

/// Keeps a write of the record from removing the barrier just before the first note appears.
static WRITING: Mutex<()> = Mutex::new(());

/// Bars the membership record in `dir`, if there is one, and then flushes the note.
///
/// # Errors
/// When the record cannot be read, or a file cannot be written.
pub fn write_note(dir: &Path, note: &[u8]) -> io::Result<()> {
    let _writing = WRITING.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(seat) = Seat::read(dir)? {
        files::replace(&dir.join(SEAT_FILE), 0o644, &encode_barred(&seat)?)?;
    }
    files::replace(&dir.join(NOTE_FILE), 0o644, note)
}

/// Writes the membership record, which is barred if its cluster has a note in `dir`.
pub(crate) fn write_seat(dir: &Path, seat: &Seat) -> io::Result<()> {
    let _writing = WRITING.lock().unwrap_or_else(PoisonError::into_inner);
    let bytes = if has_note(dir, &seat.cluster)? {
        encode_barred(seat)?
    } else {
        serde_json::to_vec_pretty(seat)?
    };
    files::replace(&dir.join(SEAT_FILE), 0o644, &bytes)
}

/// Parses a membership record, whether or not it is barred.
pub(crate) fn decode(bytes: &[u8]) -> serde_json::Result<Seat> {
    let mut keys: Map<String, Value> = serde_json::from_slice(bytes).unwrap_or_default();
    let Some(number) = keys.remove(BARRED_NUMBER_KEY) else {
        return serde_json::from_slice(bytes);
    };
    keys.insert(NUMBER_KEY.to_owned(), number);
    serde_json::from_value(Value::Object(keys))
}

fn encode_barred(seat: &Seat) -> serde_json::Result<Vec<u8>> {
    let mut record = serde_json::to_value(seat)?;
    record[BARRED_NUMBER_KEY] = seat.node.into();
    record[NUMBER_KEY] = SENTENCE.into();
    serde_json::to_vec_pretty(&record)
}

/// A damaged note counts, because it may belong to `cluster`.
fn has_note(dir: &Path, cluster: &str) -> io::Result<bool> {
    let Some(bytes) = files::read(&dir.join(NOTE_FILE), NOTE_BYTES_MAX)? else {
        return Ok(false);
    };
    let note: Value = serde_json::from_slice(&bytes).unwrap_or_default();
    Ok(note["cluster"].as_str().is_none_or(|id| id == cluster))
}

#[cfg(test)]
mod tests {
    use super::{NOTE_FILE, SEAT_FILE, Seat, write_note};
    use serde_json::json;
    use test_support::Scratch;

    #[test]
    fn an_older_program_cannot_read_the_seat_of_a_node_with_a_note() {
        let dir = Scratch::vacant();
        let seat = json!({ "cluster": "05".repeat(16), "name": "alpha", "node": 2, "own_name": "b",
            "disk": "/dev/sdb", "mode": "pr", "profile": "default", "listen": ["127.0.0.1:3343"] });
        let seat: Seat = serde_json::from_value(seat).unwrap();
        let note = json!({ "cluster": seat.cluster }).to_string();
        // Version 0.1.5 parses the file directly.
        let read_as_0_1_5 =
            || serde_json::from_slice::<Seat>(&std::fs::read(dir.join(SEAT_FILE)).unwrap());
        let assert_barred = || {
            let error = read_as_0_1_5().unwrap_err().to_string();
            assert!(error.contains("needs qctl 0.1.6 or later"), "{error}");
            assert_eq!(Seat::read(&dir).unwrap().as_ref(), Some(&seat));
        };
        seat.write(&dir).unwrap();
        assert_eq!(read_as_0_1_5().unwrap(), seat);

        // A directory makes the note's write fail, which shows that the barrier comes first.
        std::fs::create_dir(dir.join(NOTE_FILE)).unwrap();
        write_note(&dir, note.as_bytes()).unwrap_err();
        assert_barred();
        std::fs::remove_dir(dir.join(NOTE_FILE)).unwrap();

        for note in ["{ damaged", &note] {
            write_note(&dir, note.as_bytes()).unwrap();
            seat.write(&dir).unwrap();
            assert_barred();
        }

        let of_another_cluster = Seat {
            cluster: "06".repeat(16),
            ..seat.clone()
        };
        of_another_cluster.write(&dir).unwrap();
        assert_eq!(read_as_0_1_5().unwrap(), of_another_cluster);
    }
}
