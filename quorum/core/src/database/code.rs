//! The exit codes of refusals.

/// The request is invalid.
pub const USAGE: u8 = 1;
/// The condition of the request does not hold.
pub(crate) const NO: u8 = 36;
/// There is no such object.
pub const NO_SUCH: u8 = 105;
/// The request is not allowed now, or requires `--yes`.
pub const REFUSED: u8 = 107;
