//! Keeps programs that were written against earlier releases working.

/// Declares the hidden aliases of one module: the names that its items had in version 0.1.2.
macro_rules! aliases {
    (arbiter) => {
        #[doc(hidden)]
        pub use ArbiterEvent as Happening;
    };
    (block::in_use) => {
        #[doc(hidden)]
        pub use {describe_claimant as claimed, describe_device_users as keepers};
    };
    (keeper) => {
        #[doc(hidden)]
        pub use {
            CommandUpdate as Fate, DEADLINE_EXPIRED_ERRNO as UNPROVED, DeadlineAction as AtTheEnd,
            KeeperArgs as Charge, SpawnedChild as Own, SupervisedCommand as Kept,
            catch_sigterm as hear_term,
        };
    };
    (kinds) => {
        #[doc(hidden)]
        pub use {
            CheckTrigger as Ring, ParameterInfo as Detail, ResourceTypeInfo as About,
            look_up_type as about,
        };
    };
    (kinds::unit) => {
        #[doc(hidden)]
        pub use stop_stray_service as keep_off;
    };
    (kinds::vm) => {
        #[doc(hidden)]
        pub use read_local_definition as defined_here;
    };
    (log) => {
        #[doc(hidden)]
        pub use ExpectedCluster as Wanted;
    };
    (monitor) => {
        #[doc(hidden)]
        pub use {MonitorUpdate as News, has_groups_systemd_unit as has_home};
    };
    (service::admin) => {
        #[doc(hidden)]
        pub use RequesterIdentity as Who;
    };
    (service::comms) => {
        #[doc(hidden)]
        pub use {InvitedJoiner as Guest, with_record_ports as records_of};
    };
    (service::configuration) => {
        #[doc(hidden)]
        pub use {PlanningState as Outlook, ValidationErrors as Mistakes};
    };
    (service::disk) => {
        #[doc(hidden)]
        pub use {DiskUpdate as Told, InitialState as Brought};
    };
    (service::events) => {
        #[doc(hidden)]
        pub use NewJournalEvent as Happening;
    };
    (service::node) => {
        #[doc(hidden)]
        pub use has_left_cluster as is_out;
    };
    (service::requests) => {
        #[doc(hidden)]
        pub use AccessRequirement as Need;
    };
    (service::store) => {
        #[doc(hidden)]
        pub use StoreWriter as Keeper;
    };
}
pub(crate) use aliases;
