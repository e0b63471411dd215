//! Keeps programs that were written against earlier releases working.

use crate::invite::{Invitations, Token};
use crate::seat::Seat;
use std::path::Path;

/// Declares the hidden aliases of one module: the names that its items had in version 0.1.2.
macro_rules! aliases {
    (comms) => {
        #[doc(hidden)]
        pub use {InvitedJoiner as Guest, with_record_ports as records_of};
    };
    (identity) => {
        #[doc(hidden)]
        pub use ParseFingerprintError as NotAFingerprint;
    };
}
pub(crate) use aliases;

#[doc(hidden)]
impl Invitations {
    pub fn replaces(&self, token: &Token, node: String) {
        self.set_node_to_replace(token, node);
    }
}

#[doc(hidden)]
impl Seat {
    pub fn note_move(dir: &Path, is_moved: bool) -> std::io::Result<()> {
        Self::set_address_changed(dir, is_moved)
    }
}
