//! Reads the header of an encrypted volume. `cryptsetup luksDump` could repair it, which writes.

use std::fs::File;
use std::os::unix::fs::FileExt;

/// Returns the device for the agent's parameter, which may be a UUID.
pub(super) fn device(name: &str) -> String {
    if name.starts_with('/') {
        return name.to_owned();
    }
    format!("/dev/disk/by-uuid/{name}")
}

/// Returns advice if each start spends seconds on deriving a key.
pub(super) fn advice(device: &str) -> Option<String> {
    const JSON_OFFSET: u64 = 4 << 10;
    let mut bytes = vec![0; 12 << 10];
    File::open(device)
        .ok()?
        .read_exact_at(&mut bytes, JSON_OFFSET)
        .ok()?;
    is_first_slot_slow(bytes.split(|byte| *byte == 0).next()?)?.then(|| {
        format!(
            "the first key slot of {device} uses Argon2, which delays each start; give the cluster \
             a random key with `cryptsetup luksAddKey --pbkdf pbkdf2`, and prefer its slot with \
             `cryptsetup config --priority prefer`"
        )
    })
}

fn is_first_slot_slow(json: &[u8]) -> Option<bool> {
    let header: serde_json::Value = serde_json::from_slice(json).ok()?;
    let slots = header["keyslots"].as_object()?.values();
    let first =
        slots.min_by_key(|slot| std::cmp::Reverse(slot["priority"].as_u64().unwrap_or(1)))?;
    Some(first["kdf"]["type"].as_str()?.starts_with("argon2"))
}

#[cfg(test)]
mod tests {
    #[test]
    fn preferred_slot_is_tried_first() {
        let header = r#"{"keyslots":{"0":{"kdf":{"type":"argon2id"}},
            "1":{"kdf":{"type":"pbkdf2"},"priority":N}}}"#;
        let is_slow =
            |priority| super::is_first_slot_slow(header.replace('N', priority).as_bytes());
        assert_eq!(
            ["1", "2", "?"].map(is_slow),
            [Some(true), Some(false), None]
        );
    }
}
