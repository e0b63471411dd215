//! The facts that stored transactions record only in their reasons.

/// The reason of a transaction that admits an invited machine.
pub const ADMISSION_REASON: &str = "invited";

/// Returns whether a transaction with this reason was requested by a joiner.
#[must_use]
pub fn is_admission(reason: &str) -> bool {
    reason == ADMISSION_REASON
}
