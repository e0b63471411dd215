//! A harness for the migration of a database below the oldest level that still runs.

use quorum_core::database::{Database, Effect, Value};
use quorum_core::level_migration::next_record;

/// No input has more file systems than fit into one record, and the level needs another.
const RECORDS_MAX: usize = 2;

/// The length of every fingerprint that a release has stored: SHA-256 in hexadecimal.
const FINGERPRINT_BYTES: usize = 64;

/// Fuzzes the migration of a database that is written as lines of `KEY=JSON`. It must end, change
/// only the keys that it is meant to, and leave the same nodes and groups.
pub fn level_migration(data: &[u8]) -> bool {
    let text = String::from_utf8_lossy(data);
    let old = Database::new().with(&Vec::from_iter(text.lines().filter_map(effect_of)));
    let mut fingerprints = old
        .views()
        .nodes
        .values()
        .flat_map(|node| &node.fingerprint);
    if fingerprints.any(|text| text.len() > FINGERPRINT_BYTES) {
        return false;
    }
    let mut new = old.clone();
    for _ in 0..RECORDS_MAX {
        new = new.with(&next_record(&new).unwrap_or_default());
    }
    assert_eq!(next_record(&new), None);
    for (key, value) in old.below("") {
        let is_migrated = matches!(
            key.names().last(),
            Some("level" | "fingerprint" | "mounted")
        );
        assert!(is_migrated || new.get(key.as_str()) == Some(value), "{key}");
    }
    let (before, after) = (old.views(), new.views());
    assert_eq!(before.nodes, after.nodes);
    assert!(before.groups.keys().eq(after.groups.keys()));
    before.needs_migration()
}

fn effect_of(line: &str) -> Option<Effect> {
    let (key, json) = line.split_once('=')?;
    let value = (serde_json::from_str(json).map(Value::Text))
        .or_else(|_| serde_json::from_str(json).map(Value::Number))
        .or_else(|_| serde_json::from_str(json).map(Value::Flag))
        .or_else(|_| serde_json::from_str(json).map(Value::List));
    Some(Effect::Set(key.parse().ok()?, value.ok()?))
}
