//! The ready state, and its bytes as `qlog/FORMAT.md` specifies them.

use super::{block_on, ok};
use quorum::election::{Change, Conflict, KeyValues, Rejection, State};
use quorum::testing::Disk;

const SNAPSHOT: &[u8] = b"KVS1\x03\0\0\0\0\0\0\0\x01\0\0\0k\x02\0\0\0\xc3\xbc\x02\0\0\0\0\0\0\0";

fn records() -> [(Change, &'static [u8]); 3] {
    [
        (
            Change::put("k", "v").if_value(None),
            b"KV\x01\x01\0\0\0k\x01\0\0\0v\x01\0\0\0\0\0\0\0\0",
        ),
        (
            Change::put("k", "ü").if_value(Some("v")),
            b"KV\x01\x01\0\0\0k\x02\0\0\0\xc3\xbc\x02\x01\0\0\0v",
        ),
        (Change::delete("x"), b"KV\x02\x01\0\0\0x\0"),
    ]
}

#[test]
fn records_and_snapshots_have_the_specified_bytes() {
    let mut state = KeyValues::default();
    for (change, bytes) in records() {
        assert_eq!(Vec::from(change), bytes);
        state.apply(bytes).unwrap();
    }
    assert_eq!(state.snapshot(), SNAPSHOT);
    assert_eq!(KeyValues::restore(SNAPSHOT).unwrap(), state);
}

#[test]
fn cut_or_extended_bytes_are_rejected_without_a_change() {
    let mut state = KeyValues::default();
    for (_, bytes) in records() {
        let before = state.clone();
        assert!((0..bytes.len()).all(|end| state.apply(&bytes[..end]).is_err()));
        assert!(state.apply(&[bytes, b"\0"].concat()).is_err());
        assert_eq!(state, before);
        state.apply(bytes).unwrap();
    }
    assert!((13..SNAPSHOT.len()).all(|end| KeyValues::restore(&SNAPSHOT[..end]).is_err()));
    assert!(KeyValues::restore(&[SNAPSHOT, &SNAPSHOT[12..]].concat()).is_err());
}

#[test]
fn commit_reports_what_a_conflict_has_found() {
    let disk = Disk::new().unwrap();
    let leader = ok(disk.election(1).open::<KeyValues>().unwrap().campaign());
    let commit = |change: Change| block_on(leader.commit(change, KeyValues::revision));
    assert_eq!(commit(Change::put("k", "v")).unwrap(), 1);
    let error = commit(Change::delete("k").if_revision(2)).unwrap_err();
    let found = Conflict::of(&error).unwrap().found.clone().unwrap();
    assert_eq!((found.value.as_str(), found.revision), ("v", 1));
    let error = commit(Change::put("", "v")).unwrap_err();
    assert_eq!(error.rejection(), Some(Rejection::ByState));
    assert_eq!(Conflict::of(&error), None);
}
