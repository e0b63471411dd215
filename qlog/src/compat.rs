//! Keeps programs that were written against earlier releases working.

/// Declares the hidden aliases of one module: the names that its items had in version 0.1.2.
macro_rules! aliases {
    (crate) => {
        #[doc(hidden)]
        pub use prefetch_checkpoint as look_ahead;
    };
    (inspect) => {
        #[doc(hidden)]
        pub use ContentSelector as Which;
    };
    (storage) => {
        #[doc(hidden)]
        pub use DurabilityInfo as Probed;
    };
}
pub(crate) use aliases;
