//! Keeps programs that were written against earlier releases working, and converts between
//! typed values and the released forms that cannot grow.
//!
//! Only this module knows how a fact is spelled in those forms. Nodes of every version read the
//! spellings, so none of them may change.

#[path = "../../../../scsi/src/compat/forward.rs"]
mod forward;
pub(crate) mod history;
mod methods;
mod network_map;
mod node;
pub mod outputs;
pub(crate) mod planner;
pub(crate) mod pseudo_groups;
pub(crate) mod reach;
pub(crate) mod reasons;
pub(crate) mod remarks;
pub(crate) mod reports;
pub(crate) mod seen;
pub(crate) mod states;

/// Declares the hidden aliases of one module: the names that its items had in version 0.1.2.
macro_rules! aliases {
    (change) => {
        #[doc(hidden)]
        pub use DecodeChangeError as NotAChange;
    };
    (copies) => {
        #[doc(hidden)]
        pub use {
            LocalCopyState as Look, RemoteDataPresence as Others, ReplicaController as Steward,
            ReplicationContext as Duty,
        };
    };
    (database) => {
        #[doc(hidden)]
        pub use {
            ApplyError as Misfit, ParseKeyError as NotAKey, ReplyLookup as Known,
            RequestIdentity as Asked, TransactionPayload as What,
        };
    };
    (disks::manager) => {
        #[doc(hidden)]
        pub use {
            DiskManager as Custody, InitialState as Brought, LogUpdate as LogNews,
            SlotEvent as News, SlotTransition as Turn,
        };
    };
    (disks::selection) => {
        #[doc(hidden)]
        pub use NodeView as Sight;
    };
    (ids) => {
        #[doc(hidden)]
        pub use {Incarnation as Life, ParseIdError as NotAnId};
    };
    (membership) => {
        #[doc(hidden)]
        pub use {
            AnnouncedState as Says, DatagramError as Misread, DiskStatusUpdate as DiskNews,
            HeartbeatId as Heard, LeaseTable as Book, PeerView as Seen,
        };
    };
    (migration) => {
        #[doc(hidden)]
        pub use {MIGRATION_ID_PARAMETER as CONTINUES, ObservedStep as StepSeen};
    };
    (node) => {
        #[doc(hidden)]
        pub use {DecodeMessageError as NotAMessage, NodeSnapshot as Picture};
    };
    (placement) => {
        #[doc(hidden)]
        pub use {
            GroupForecast as Fate, ObservedFailure as FailureSeen, ObservedGroup as GroupSeen,
            ObservedNode as NodeSeen, failover_forecast as if_its_node_fails,
            is_leaving_node as leaves, next_disk_owner as disk_goes_to,
            next_disk_owner_with as disk_goes_to_with, quarantined_nodes as avoided,
            used_capacity as taken,
        };
    };
    (resource) => {
        #[doc(hidden)]
        pub use LocalAssignments as Named;
    };
    (tenancy) => {
        #[doc(hidden)]
        pub use {
            crate::disks::{hosted, manager as custody, moving, recovery, selection as disks},
            DiskAccessRight as Right, TermHistory as Past, TermLogIndex as Written,
        };
    };
    (update) => {
        #[doc(hidden)]
        pub use {
            ContradictionNotice as Contradicts, DatabaseReplica as Copy,
            InvalidRequestReason as Wrong, LeaseExpiries as Book, ReplicaMismatch as Unlike,
            ReplicationMessage as Parcel, SetAsideReplica as Aside,
        };
    };
    (views) => {
        #[doc(hidden)]
        pub use FieldWriter as By;
    };
}
pub(crate) use aliases;
