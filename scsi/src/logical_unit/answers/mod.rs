//! Responses in which the unit describes itself, one file per kind.

pub(super) mod capacity;
pub(super) mod inquiry;
pub(super) mod luns;
pub(super) mod mode;
pub(super) mod opcodes;
pub(super) mod persistent_in;
