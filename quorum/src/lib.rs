//! Leader election, a durable state and failover, for processes that share a disk.
//!
//! Start with [`Election`](election::Election) and [`Leader`](election::Leader), and test with
//! [`testing::Disk`].
#![cfg_attr(feature = "cluster", doc = "For a whole cluster, start with [`Node`].")]
//! Most programs need none of the other modules.
//!
#![doc = include_str!("../README.md")]

#[cfg(feature = "cluster")]
pub use node::Node;
#[cfg(feature = "client")]
#[doc(inline)]
pub use quorum_api::client;
#[doc(inline)]
pub use quorum_arbiter::{election, lun, testing};

/// The arbiter takes a shared disk, and defends it for as long as the application feeds the
/// arbiter. It also reports when its proof of ownership expires.
///
/// [`quorum_arbiter::arbiter`] explains the design.
pub mod arbiter {
    pub use quorum_arbiter::arbiter::{
        Arbiter, ArbiterEvent, Consent, Fenced, LockError, Notice, Notices, Ownership, QuorumLog,
        SerialNotice, Settings, Stage, Stall, StartError, WatchdogError, WatchdogOptions,
        make_thread_urgent, now, runtime_dir, state_dir,
    };
}

/// The owner's access to a quorum disk's log. The owner claims the log after the barrier, resumes
/// it only after a successful reservation check, and parks it at a hand-over.
///
/// [`quorum_arbiter::log`] explains the design.
pub mod log {
    pub use quorum_arbiter::log::{Claimed, ExpectedCluster, LogError, ParkError, claim, park};
}

/// A whole cluster node in your own binary, with your own resource types and without `qctl`.
///
/// Begin with [`Program`](node::Program). [`quorum_service::embedded`] explains the design.
#[cfg(feature = "cluster")]
pub mod node {
    pub use quorum_api::documents::Node as Member;
    pub use quorum_resources::kinds::{Kind, Outcome, Place, Trouble};
    pub use quorum_service::embedded::{
        Builder, Error, ErrorKind, MemberWatch, Node, Profile, Program, Watch,
    };
    pub use quorum_service::membership::founding::LocalNode;
}

/// The cluster service: its requests, its client, and how to run it in your own process.
#[cfg(feature = "client")]
pub mod service {
    #[doc(inline)]
    pub use quorum_api::{documents, requests};

    /// The client of a node's administration interface, which is HTTP and JSON on a Unix socket.
    pub mod admin {
        pub use quorum_api::admin::{
            AdminClient, AdminError, Consent, Lines, Outcome, Premise, Problem, Reading,
        };
    }

    /// How a machine becomes a node: it founds a cluster, joins one, or recovers its own cluster
    /// after the log was lost.
    #[cfg(feature = "cluster")]
    pub mod founding {
        pub use quorum_service::membership::founding::{
            DiskError, Founding, FoundingError, LocalNode, LogLabel, LogOnDisk, Overwrite,
            Recovery, join, prepare_disk, request_admission,
        };
    }

    /// The invitation that [`founding::join`] needs.
    #[cfg(feature = "cluster")]
    pub mod invite {
        pub use quorum_net::invite::{Token, TokenError};
    }

    /// The service of one node, in your own process.
    #[cfg(feature = "cluster")]
    pub mod node {
        pub use quorum_arbiter::host::node_files::Places;
        pub use quorum_net::seat::Seat;
        pub use quorum_service::base::ServeError;
        pub use quorum_service::membership::joining::Admission;
        pub use quorum_service::runtime::{Service, Stopper};
    }
}
