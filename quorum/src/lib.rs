//! Leader election, a durable state and failover, for processes that share a disk.
//!
//! Start with [`Election`](election::Election) and [`Leader`](election::Leader), and test with
//! [`testing::Disk`].
#![cfg_attr(feature = "cluster", doc = "For a whole cluster, start with [`Node`].")]
//! Most programs need none of the other modules.
//!
#![doc = include_str!("../README.md")]

mod compat;

/// The arbiter takes a shared disk, and defends it for as long as the application feeds the
/// arbiter. It also reports when its proof of ownership expires.
///
/// [`quorum_arbiter::arbiter`] explains the design.
pub mod arbiter {
    #[doc(hidden)]
    pub use quorum_arbiter::arbiter::internal;
    pub use quorum_arbiter::arbiter::{
        Arbiter, ArbiterEvent, Consent, Fenced, LockError, Notice, Notices, Ownership, QuorumLog,
        SerialNotice, Settings, Stage, Stall, StartError, WatchdogError, WatchdogOptions,
        make_thread_urgent, now, runtime_dir, state_dir,
    };
    crate::compat::aliases!(arbiter);
}

/// Inspects this host's block devices: their content and their users.
///
/// [`quorum_arbiter::block`] explains the design.
pub mod block {
    #[doc(inline)]
    pub use quorum_arbiter::block::content;
    #[doc(inline)]
    pub use quorum_arbiter::block::mounts;
    #[cfg(feature = "cluster")]
    #[doc(inline)]
    pub use quorum_arbiter::block::partitions;

    /// Detects whether a block device still has a live file system, regardless of where it is
    /// mounted. Also finds what keeps the device busy.
    pub mod in_use {
        pub use quorum_arbiter::block::in_use::{
            describe_claimant, describe_device_users, is_claimed, processes,
        };
        crate::compat::aliases!(block::in_use);
    }
}

#[cfg(feature = "client")]
#[doc(inline)]
pub use quorum_api::client;

#[doc(inline)]
pub use quorum_arbiter::{election, testing};

/// The operating system facilities that an arbiter and a cluster node need.
///
/// [`quorum_arbiter::host`] explains the design.
pub mod host {
    #[doc(hidden)]
    pub use crate::arbiter::make_thread_urgent;
    pub use quorum_arbiter::host::{
        WatchdogError, WatchdogOptions, confined_runtime_dir, host_files, now, runtime_dir,
        state_dir,
    };
}

/// Supervises commands and their descendants, and stops or freezes them at a deadline without
/// outside help.
///
/// [`quorum_arbiter::keeper`] explains the design.
pub mod keeper {
    #[cfg(feature = "cluster")]
    #[doc(hidden)]
    pub use crate::monitor;
    pub use quorum_arbiter::keeper::{
        Cgroup, CommandUpdate, DEADLINE_EXPIRED_ERRNO, DeadlineAction, Freezing, Job, KeeperArgs,
        ROLE, Report, SpawnedChild, SupervisedCommand, begin_session, catch_sigterm,
        default_sigchld, die_with_parent, keep, unblock_signals,
    };
    crate::compat::aliases!(keeper);
}

/// The built-in resource types: addresses, file systems, units, agents.
///
/// [`quorum_resources::kinds`] explains the design.
#[cfg(feature = "cluster")]
pub mod kinds {
    #[doc(hidden)]
    pub use quorum_resources::kinds::compat::mirror;
    #[doc(hidden)]
    pub use quorum_resources::kinds::compat::postgresql;
    #[doc(inline)]
    pub use quorum_resources::kinds::description;
    #[doc(hidden)]
    pub use quorum_resources::kinds::filesystem;
    #[doc(hidden)]
    pub use quorum_resources::kinds::handed_on;
    #[doc(hidden)]
    pub use quorum_resources::kinds::ocf;
    #[doc(hidden)]
    pub use quorum_resources::kinds::probe;
    #[doc(inline)]
    pub use quorum_resources::kinds::program;
    pub use quorum_resources::kinds::{
        CANNOT_RUN_HERE, COMMAND, CheckTrigger, Kind, Outcome, ParameterInfo, Place,
        ResourceTypeInfo, Trouble, argv, check, kinds, look_up_type, notifies, open,
    };

    #[doc(hidden)]
    pub mod unit {
        pub use quorum_resources::kinds::unit::{
            adopt, exists, is_enabled, new, release, stop_stray_service,
        };
        crate::compat::aliases!(kinds::unit);
    }

    #[doc(hidden)]
    pub mod vm {
        pub use quorum_resources::kinds::vm::{
            Definition, HandOver, MOVED_LIVE, check_change, disable_autostart, enable_autostart,
            has_autostart, needs_waiver, new, parts_pending_reboot, read_local_definition,
        };
        crate::compat::aliases!(kinds::vm);
    }

    /// A resource's worker: a process in the group that starts the resource, checks it
    /// periodically, and stops it.
    pub mod worker {
        pub use quorum_resources::kinds::worker::{ROLE, work};
    }

    #[doc(hidden)]
    pub mod address {
        pub use quorum_resources::kinds::address::new;
    }
    crate::compat::aliases!(kinds);
}

/// The owner's access to a quorum disk's log. The owner claims the log after the barrier, resumes
/// it only after a successful reservation check, and parks it at a hand-over.
///
/// [`quorum_arbiter::log`] explains the design.
pub mod log {
    pub use quorum_arbiter::log::{Claimed, ExpectedCluster, LogError, ParkError, claim, park};
    crate::compat::aliases!(log);
}

#[doc(inline)]
pub use quorum_arbiter::lun;

#[doc(hidden)]
#[cfg(feature = "cluster")]
pub mod monitor {
    pub use quorum_resources::monitor::{
        Client, ClientError, Monitor, MonitorUpdate, Program, ROLE, Refusal, Settings, Start,
        State, Status, end_everything, has_groups_systemd_unit, siblings,
    };
    crate::compat::aliases!(monitor);
}

#[cfg(feature = "cluster")]
pub use node::Node;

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

/// The parts of the cluster service around its decision logic: authentication, communication
/// between nodes, storage and request handling.
#[cfg(feature = "client")]
pub mod service {
    #[doc(inline)]
    pub use quorum_api::documents;
    #[cfg(feature = "cluster")]
    #[doc(inline)]
    pub use quorum_net::identity;
    #[cfg(feature = "cluster")]
    #[doc(inline)]
    pub use quorum_net::invite;

    /// The administration interface: HTTP/1 and JSON on a Unix socket, for `qctl` and other local
    /// programs.
    pub mod admin {
        pub use quorum_api::admin::{
            AdminClient, AdminError, Lines, Outcome, Problem, Reading, check_name, possible_name,
        };
        #[cfg(feature = "cluster")]
        pub use quorum_service::http::{
            AdminServer, AdminSettings, AdminStartError, Ask, Envelope, Gone, LineWriter, Reply,
            RequesterIdentity, Verb, new_token, token_hash,
        };
        #[cfg(feature = "cluster")]
        crate::compat::aliases!(service::admin);
    }

    #[doc(hidden)]
    #[cfg(feature = "cluster")]
    pub mod comms {
        pub use quorum_net::comms::{
            Beat, BeatEvent, Beats, CommsError, InvitedJoiner, JoinError, NotSent, Outgoing, PORT,
            Peer, Peers, RecordEvent, Records, SameKey, join, with_record_ports,
        };
        crate::compat::aliases!(service::comms);
    }

    #[doc(hidden)]
    #[cfg(feature = "cluster")]
    pub mod configuration {
        pub use quorum_service::requests::configuration::{
            Configuration, FILE_BYTES_MAX, OfflineCluster, PlacedGroup, PlanningState, SECTIONS,
            ValidationErrors, is_secret, keys_of, verb_of,
        };
        crate::compat::aliases!(service::configuration);
    }

    #[doc(hidden)]
    #[cfg(feature = "cluster")]
    pub mod console {
        pub use quorum_service::http::console::{
            Asset, CONTENT_POLICY, Gateway, GatewaySettings, HEADERS, LINK_LIFE, asset,
        };
    }

    /// A node's driver for one quorum disk: contends for it, holds it, and claims and writes its
    /// log.
    #[cfg(feature = "cluster")]
    pub mod disk {
        pub use quorum_service::disks::driver::{
            Claim, Contender, DiskUpdate, Ended, InitialState, Seat, Writer,
        };
        crate::compat::aliases!(service::disk);
    }

    #[doc(hidden)]
    #[cfg(feature = "cluster")]
    pub mod events {
        pub use quorum_service::base::journal::{Event, Journal, NewJournalEvent, Reader};
        crate::compat::aliases!(service::events);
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

    #[doc(hidden)]
    #[cfg(feature = "cluster")]
    pub mod hosted {
        pub use quorum_net::hosted::{DiskName, HostKind};

        /// A witness: a machine that hosts a quorum disk for a cluster and has no other role in it.
        pub mod witness {
            pub use quorum_service::membership::witness::{
                Witness, WitnessSeat, WitnessStatus, folders, join, status,
            };
        }
    }

    /// The service of one node: a thread that owns the pure `Node` and executes its outputs.
    #[cfg(feature = "cluster")]
    pub mod node {
        pub use quorum_api::documents::{
            Changed, Check, Disk, DiskSet, Fate, Finding, Group, Hold, Interface, Machine, Memory,
            Metrics, Network, Node as NodeStatus, Plan, Pulse, Resource, Room, Seen, SetDisk,
            Status,
        };
        pub use quorum_api::documents::{Condition, GroupFacts, ResourceFault};
        pub use quorum_api::documents::{DiskMetrics, GroupMetrics, NodeMetrics};
        pub use quorum_api::documents::{
            GroupFencing, Health, HealthState, ParentGroup, PlanWithFencing, StatusWithHealth,
        };
        pub use quorum_arbiter::host::node_files::Places;
        pub use quorum_net::seat::{Known, Seat};
        pub use quorum_service::base::ServeError;
        pub use quorum_service::disks::DiskNames;
        pub use quorum_service::membership::joining::{
            Admission, JoinRequest, OTHER_CLUSTER, RejoinRequest,
        };
        pub use quorum_service::membership::leaving::{
            SetAside, forget_if_left, has_left_cluster, set_aside,
        };
        pub use quorum_service::requests::secrets::is_secret;
        pub use quorum_service::runtime::{Service, Stopper};
        crate::compat::aliases!(service::node);
    }

    /// The requests that a node's service accepts, one type for each. `qctl` and the service share
    /// these types, and other programs may use them too.
    pub mod requests {
        pub use quorum_api::requests::GetHealth;
        #[doc(inline)]
        pub use quorum_api::requests::openapi;
        pub use quorum_api::requests::{
            AcceptNoAptpl, AccessDetails, AdoptGuest, CancelQueued, Cancelled, ForgetDisk,
            GetAccessDetails, ProfileChange, SetProfile,
        };
        pub use quorum_api::requests::{
            Access, AccessRequirement, Act, Action, AddNetwork, AddResource, AlertTest, ApplyStep,
            Caller, ChangePlan, CheckStep, Checked, ClearNode, ClearResource, CloseAccess,
            ConfigFile, ConfigPlan, CreateGroup, DRY_RUN, DataCopy, DeleteConfig, DeleteGroup,
            DestroyCluster, Destruction, Difference, EvictNode, ExportConfig, FailedOutput,
            FollowFiles, ForgetCluster, Forgotten, GetAccess, GetCheck, GetConfig, GetCopies,
            GetDescription, GetEvents, GetHostedDisks, GetMetrics, GetNetworks, GetOutput,
            GetPulse, GetReport, GetStatus, GetVersions, GetWaiting, GiveUpDisks, GivenUp, GoAlone,
            Grant, GrantAccess, HoldCluster, HoldGroup, HostedDisk, HostedDisks, Invitation,
            Invite, InviteWitness, LeaveNode, Listening, LogIn, LogOut, May, Method,
            MoveDisplacing, MoveGroup, NewDisk, NewResource, Op, OpenAccess, PauseDisplacing,
            PauseNode, PlanConfig, PlanDiskFails, PlanNetworkFails, PlanNodeFails, PlannedValue,
            ROUTES, RedefineGuest, RefillCopy, ReleaseGroup, RemoveNetwork, RemoveResource,
            RenameGroup, Request, ResolveAddress, ResolvedAddress, RestartGroup, RestoreGroup,
            ResumeNode, ReturnToCluster, Returned, Revised, RevokeAccess, Route, SeeDisk,
            SetConfig, SetGroup, SetNetwork, SetNode, SetResource, Settings, StartCluster,
            StartGroup, StartGroupFrom, StartResource, StopCluster, StopGroup, StopResource,
            StopWithDependents, SupportReport, Terms, TestAlerts, UnfollowFiles, UnholdCluster,
            UnholdGroup, UpgradeCluster, Waits, WantDisk, WantDisks, WatchConfig, WentAlone,
            WhoAmI,
        };
        pub use quorum_api::requests::{
            AddPower, FenceMode, FenceNode, GetPower, NodePower, PowerDevice, RemovePower,
        };
        pub use quorum_api::requests::{
            CancelRoll, GetRoll, HaltRoll, RetryRoll, RollNode, RollState, RollStatus, SkipInRoll,
            StartRoll,
        };
        pub use quorum_api::requests::{GetHistory, GroupHistory, History, Outage, OutagePhase};
        pub use quorum_api::requests::{
            GetSecrets, GetWatchdogs, NodeWatchdog, RemoveSecret, RemoveWatchdog, SecretInfo,
            SecretList, SetSecret, SetWatchdog, TestWatchdog, Watchdogs,
        };
        pub use quorum_api::requests::{ReloadGroup, Reloaded};
        #[cfg(feature = "cluster")]
        pub use quorum_api::requests::{Reseat, Taken};
        crate::compat::aliases!(service::requests);
    }

    #[doc(hidden)]
    #[cfg(feature = "cluster")]
    pub mod store {
        pub use quorum_service::base::store::{Store, StoreNotice, StoreWriter, Unusable, read};
        crate::compat::aliases!(service::store);
    }

    #[doc(hidden)]
    #[cfg(feature = "cluster")]
    pub mod version {
        pub use quorum_net::version::set_commit;
    }
}
