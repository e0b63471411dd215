//! Encodes values for a cluster's log, files and messages.

use minicbor::Encode;

/// Encodes a value as CBOR.
///
/// # Panics
/// Never: writing to a vector cannot fail, and our encoders return no errors of their own.
#[must_use]
pub fn to_bytes<T: Encode<()>>(value: &T) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(INITIAL_CAPACITY);
    append(&mut bytes, value);
    bytes
}

/// Appends the encoding of `value` to `bytes`.
///
/// # Panics
/// Never; see [`to_bytes`].
pub(crate) fn append<T: Encode<()>>(bytes: &mut Vec<u8>, value: &T) {
    minicbor::encode(value, bytes).expect("writing to a Vec cannot fail");
}

/// Appends the header of a byte string that has `length` bytes.
///
/// # Panics
/// Never; see [`to_bytes`].
pub(crate) fn append_bytes_header(bytes: &mut Vec<u8>, length: usize) {
    minicbor::Encoder::new(bytes)
        .bytes_len(length as u64)
        .expect("writing to a Vec cannot fail");
}

/// Initial buffer size in bytes, enough for most records and messages.
const INITIAL_CAPACITY: usize = 512;
