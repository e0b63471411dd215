//! Keeps programs that were written against earlier releases working.

use crate::requests::{AccessRequirement, May};

/// Declares the hidden aliases of one module: the names that its items had in version 0.1.2.
macro_rules! aliases {
    (requests) => {
        #[doc(hidden)]
        pub use AccessRequirement as Need;
    };
}
pub(crate) use aliases;

#[doc(hidden)]
impl AccessRequirement {
    pub const fn may(self) -> May {
        self.lowest_permission()
    }
}
