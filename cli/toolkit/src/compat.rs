//! Recovers the facts that a released type carries only as text.
//!
//! No other module of the toolkit matches on our own sentences.

/// Returns whether an item from `describe_content` is a quorum log.
pub(crate) fn is_quorum_log(content: &str) -> bool {
    content.starts_with("a quorum log")
}

/// Returns whether an item from `recognise` is an LVM physical volume.
pub(crate) fn is_physical_volume(content: &str) -> bool {
    content == "an LVM physical volume"
}

/// Returns whether a line of `--trace` shows TEST UNIT READY.
pub(crate) fn traces_test_unit_ready(line: &str) -> bool {
    line.contains(": cdb 00 ")
}
