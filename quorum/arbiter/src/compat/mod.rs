//! Keeps programs that were written against earlier releases working.

#[path = "../../../../scsi/src/compat/forward.rs"]
mod forward;
mod methods;

/// Declares the hidden aliases of one module: the names that its items had in version 0.1.2.
macro_rules! aliases {
    (arbiter) => {
        #[doc(hidden)]
        pub use ArbiterEvent as Happening;
    };
    (block::partitions) => {
        #[doc(hidden)]
        pub use {data_partition_device as rest_of, find_log_range as log_of};
    };
    (keeper) => {
        #[doc(hidden)]
        pub use {
            CommandUpdate as Fate, DEADLINE_EXPIRED_ERRNO as UNPROVED, DeadlineAction as AtTheEnd,
            KeeperArgs as Charge, SpawnedChild as Own, SupervisedCommand as Kept,
            catch_sigterm as hear_term,
        };
    };
    (keeper::pre_exec) => {
        #[doc(hidden)]
        pub use catch_sigterm as hear_term;
    };
    (log) => {
        #[doc(hidden)]
        pub use ExpectedCluster as Wanted;
    };
}
pub(crate) use aliases;
