//! Harnesses for an election of keys and values: the socket of `qctl elect`, and the log's contents.

use quorum_arbiter::election::{KeyValues, State};
use serde_json::Value;

/// Fuzzes one line of the socket. A reply must have the request's `id`, which only an error may omit.
pub fn elect_request(data: &[u8]) -> bool {
    let sent = serde_json::from_slice::<Value>(data).unwrap_or_default();
    let echoed = qctl_toolkit::echoed_id(data);
    match &echoed {
        Ok(id) => assert_eq!(*id, sent["id"]),
        Err(id) => assert!(id.is_null() || *id == sent["id"]),
    }
    echoed.is_ok()
}

/// Fuzzes a snapshot and a record. A rejected record must change nothing, and every state must
/// survive a checkpoint.
pub fn election_keys(data: &[u8]) -> bool {
    let restored = KeyValues::restore(data).ok();
    let before = restored.clone().unwrap_or_default();
    let mut state = before.clone();
    let is_applied = state.apply(data).is_ok();
    assert_eq!(state == before, !is_applied);
    assert_eq!(KeyValues::restore(&state.snapshot()).ok(), Some(state));
    is_applied || restored.is_some()
}
