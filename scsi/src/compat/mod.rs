//! Keeps programs that were written against earlier releases working.

mod forward;
mod methods;
pub(crate) mod texts;

/// Declares the hidden aliases of one module: the names that its items had in version 0.1.2.
macro_rules! aliases {
    (disk) => {
        #[doc(hidden)]
        pub use AccessMethod as Way;
    };
    (emulated) => {
        #[doc(hidden)]
        pub use snapshot_unit as look;
    };
    (iscsi::chap) => {
        #[doc(hidden)]
        pub use constant_time_eq as same;
    };
    (iscsi::initiator::session) => {
        #[doc(hidden)]
        pub use ProtocolViolation as Broken;
    };
    (iscsi::negotiation) => {
        #[doc(hidden)]
        pub use {
            DigestPreference as DigestWish, Preferences as Wishes, apply_target_replies as conclude,
        };
    };
    (iscsi::text) => {
        #[doc(hidden)]
        pub use TextAssembler as Gather;
    };
}
pub(crate) use aliases;
