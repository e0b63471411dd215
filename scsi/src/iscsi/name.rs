//! iSCSI names (RFC 7143 4.2.7).
//!
//! The standard allows only lower case and three punctuation marks, but products ignore that, and
//! some compare names byte by byte. A name is therefore sent as it was typed.

use crate::wire::transport_id::ISCSI_NAME_LENGTH_MAX;

/// The characters that separate the parts of a URL, of a port's name or of a login's text.
const SEPARATORS: &str = ",/?@%=";

/// Validates the type and characters of an iSCSI name, but not its naming authority.
///
/// # Errors
/// Returns a description of the problem.
pub fn check_name(name: &str) -> Result<(), String> {
    if !["iqn.", "eui.", "naa."]
        .iter()
        .any(|kind| name.starts_with(kind))
    {
        return Err(format!(
            "invalid iSCSI name {name:?}: must begin with iqn., eui. or naa."
        ));
    }
    check_sendable(name)
}

/// Validates only that a name fits into a URL and a login, as for a target that others have named.
pub(super) fn check_sendable(name: &str) -> Result<(), String> {
    if !(1..=ISCSI_NAME_LENGTH_MAX).contains(&name.len()) {
        return Err(format!(
            "an iSCSI name must have 1 to {ISCSI_NAME_LENGTH_MAX} bytes, but this one has {}",
            name.len()
        ));
    }
    let is_wrong =
        |one: &char| one.is_whitespace() || one.is_control() || SEPARATORS.contains(*one);
    match name.chars().find(is_wrong) {
        Some(letter) => Err(format!("invalid character {letter:?} in an iSCSI name")),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_has_a_type_and_no_separator() {
        for name in [
            "iqn.2026-01.org.example:disk-1",
            "naa.600140500000000a",
            "iqn.2000-01.com.example:NAS-1.Target-1.0a",
            "eui.02004567A425678D",
            "iqn.2026-01.org.example:node_1",
        ] {
            assert_eq!(check_name(name), Ok(()));
        }
        for wrong in ["", "disk", "iqn.a b", "iqn.a/b", "iqn.a\0", "iqn.a,i,0x1"] {
            assert!(check_name(wrong).is_err(), "{wrong}");
        }
        assert!(check_name(&format!("iqn.{}", "a".repeat(220))).is_err());
    }
}
