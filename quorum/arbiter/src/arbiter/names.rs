//! Builds file names from the names of disks, clusters and nexuses.
//!
//! Different lists of names never share a file name, barring a 64-bit hash collision between
//! truncated names. A file name has no slash, no leading dot, and at most 200 bytes.

use scsi::hash::fnv1a64;

/// Maximum length of a file name before it is truncated and hashed. NAME_MAX is 255, and a suffix
/// may follow.
const FILE_NAME_MAX: usize = 180;

/// The length to which a longer name is truncated, before a tilde and its hash.
const KEPT_BYTES: usize = FILE_NAME_MAX - 17;

/// Joins `kind` and `names`, escaping all bytes of the names except letters, digits, `-` and `_` as
/// `%xx`.
#[must_use]
pub fn file_name(kind: &str, names: &[&str]) -> String {
    let mut escaped = String::from(kind);
    for name in names {
        escaped.push('+');
        for byte in name.bytes() {
            if byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_' {
                escaped.push(char::from(byte));
            } else {
                escaped.push_str(&format!("%{byte:02x}"));
            }
        }
    }
    if escaped.len() <= FILE_NAME_MAX {
        return escaped;
    }
    let hash = fnv1a64(escaped.as_bytes());
    escaped.truncate(KEPT_BYTES);
    format!("{escaped}~{hash:016x}")
}

/// Returns the beginning of all file names of this kind that have `first` and further names.
pub(super) fn common_prefix(kind: &str, first: &str) -> String {
    let mut prefix = file_name(kind, &[first, ""]);
    prefix.truncate(KEPT_BYTES);
    prefix
}

#[cfg(test)]
mod tests {
    use super::file_name;

    #[test]
    fn names_stay_readable_and_distinct() {
        assert_eq!(file_name("lock", &["naa.50", "a/b"]), "lock+naa%2e50+a%2fb");
        assert_ne!(file_name("k", &["a", "bc"]), file_name("k", &["ab", "c"]));
        assert_ne!(file_name("k", &["a+b"]), file_name("k", &["a", "b"]));
    }

    #[test]
    fn long_names_are_truncated_and_stay_distinct() {
        let long = "x".repeat(300);
        let one = file_name("k", &[&long, "1"]);
        let two = file_name("k", &[&long, "2"]);
        assert_ne!(one, two);
        assert!(one.len() <= 200);
    }
}
