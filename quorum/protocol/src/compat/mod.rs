//! Keeps programs that were written against earlier releases working.

#[path = "../../../../scsi/src/compat/forward.rs"]
mod forward;
mod methods;
pub mod outputs;

/// Declares the hidden aliases of one module: the names that its items had in version 0.1.2.
macro_rules! aliases {
    (times) => {
        #[doc(hidden)]
        pub use check_measurements as admit;
    };
}
pub(crate) use aliases;
