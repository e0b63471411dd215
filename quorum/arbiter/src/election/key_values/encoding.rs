//! The bytes of records and snapshots, which `qlog/FORMAT.md` specifies. Every later version must
//! be able to read them.

use super::{Change, Condition, Entry, KeyValues};

const RECORD_MAGIC: [u8; 2] = *b"KV";
const SNAPSHOT_MAGIC: [u8; 4] = *b"KVS1";

const PUT: u8 = 1;
const DELETE: u8 = 2;

const ALWAYS: u8 = 0;
const IF_REVISION: u8 = 1;
const IF_VALUE: u8 = 2;

pub(super) fn encode_change(change: &Change) -> Vec<u8> {
    let mut bytes = Vec::from(RECORD_MAGIC);
    bytes.push(if change.value.is_some() { PUT } else { DELETE });
    push_text(&mut bytes, &change.key);
    if let Some(value) = &change.value {
        push_text(&mut bytes, value);
    }
    match &change.condition {
        Condition::Always => bytes.push(ALWAYS),
        Condition::Revision(revision) => {
            bytes.push(IF_REVISION);
            bytes.extend(revision.to_le_bytes());
        }
        Condition::Value(value) => {
            bytes.push(IF_VALUE);
            push_text(&mut bytes, value);
        }
    }
    bytes
}

pub(super) fn decode_change(record: &[u8]) -> Option<Change> {
    let mut rest = Reader(record.strip_prefix(&RECORD_MAGIC)?);
    let ([operation], key) = (rest.bytes::<1>()?, rest.text()?);
    let value = match operation {
        PUT => Some(rest.text()?),
        DELETE => None,
        _ => return None,
    };
    let condition = match rest.bytes::<1>()? {
        [ALWAYS] => Condition::Always,
        [IF_REVISION] => Condition::Revision(rest.number()?),
        [IF_VALUE] => Condition::Value(rest.text()?),
        _ => return None,
    };
    rest.0.is_empty().then_some(Change {
        key,
        value,
        condition,
    })
}

pub(super) fn encode_snapshot(state: &KeyValues) -> Vec<u8> {
    let mut bytes = Vec::from(SNAPSHOT_MAGIC);
    bytes.extend(state.revision.to_le_bytes());
    for (key, entry) in &state.entries {
        push_text(&mut bytes, key);
        push_text(&mut bytes, &entry.value);
        bytes.extend(entry.revision.to_le_bytes());
    }
    bytes
}

pub(super) fn decode_snapshot(snapshot: &[u8]) -> Option<KeyValues> {
    let mut rest = Reader(snapshot.strip_prefix(&SNAPSHOT_MAGIC)?);
    let mut state = KeyValues {
        revision: rest.number()?,
        ..KeyValues::default()
    };
    while !rest.0.is_empty() {
        let (key, value, revision) = (rest.text()?, rest.text()?, rest.number()?);
        let last = state.entries.last_key_value();
        if last.is_some_and(|(last, _)| *last >= key) || !(1..=state.revision).contains(&revision) {
            return None;
        }
        state.entries.insert(key, Entry { value, revision });
    }
    Some(state)
}

fn push_text(bytes: &mut Vec<u8>, text: &str) {
    // A longer text exceeds the log's limit for a record, whatever length it claims.
    bytes.extend(u32::try_from(text.len()).unwrap_or(u32::MAX).to_le_bytes());
    bytes.extend(text.as_bytes());
}

/// The bytes that have not been decoded yet.
struct Reader<'a>(&'a [u8]);

impl Reader<'_> {
    fn bytes<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.0.split_off(..N)?.try_into().ok()
    }

    fn number(&mut self) -> Option<u64> {
        self.bytes().map(u64::from_le_bytes)
    }

    fn text(&mut self) -> Option<String> {
        let length = usize::try_from(u32::from_le_bytes(self.bytes()?)).ok()?;
        Some(str::from_utf8(self.0.split_off(..length)?).ok()?.to_owned())
    }
}
