//! The requests that a node's service accepts, one type for each. `qctl` and the service share
//! these types, and other programs may use them too.
//!
//! ```text
//!   MoveGroup { group: "web", to: "b" } ──► POST /groups/web/move { "to": "b" } ──► Changed { … }
//! ```
//!
//! Fields named in the request's path are sent there. The other fields form the body, or the query
//! of a read-only request. [`AdminClient`](crate::admin::AdminClient) sends the requests. Released
//! field names never change, because older and newer programs talk to each other.

mod access;
mod cluster;
mod config;
mod copies;
mod groups;
mod history;
mod networks;
mod nodes;
pub mod openapi;
mod plans;
mod power;
mod profile;
mod read_requests;
mod reload;
mod resources;
mod rights;
mod roll;
mod routes;
#[cfg(feature = "cluster")]
mod seat;
mod secrets;
mod support;
mod versions;
mod watchdog;
mod witnesses;

pub use access::{
    Access, Caller, CloseAccess, GetAccess, GetDescription, Grant, GrantAccess, Listening, LogIn,
    LogOut, May, OpenAccess, RevokeAccess, WhoAmI,
};
pub use cluster::{
    AcceptNoAptpl, CancelQueued, Cancelled, ForgetCluster, Forgotten, GiveUpDisks, GivenUp,
    GoAlone, HoldCluster, Invitation, Invite, NewDisk, ReturnToCluster, Returned, StartCluster,
    StopCluster, UnholdCluster, WantDisk, WantDisks, WentAlone,
};
pub use config::{CompareAndSet, DeleteConfig, GetConfig, SetConfig, WatchConfig};
pub use copies::{DataCopy, GetCopies, RefillCopy, RestoreGroup, StartGroupFrom};
pub use groups::{
    AdoptGuest, CreateGroup, DeleteGroup, ForgetDisk, HoldGroup, MoveDisplacing, MoveGroup,
    ReleaseGroup, RenameGroup, RestartGroup, SetGroup, StartGroup, StopGroup, StopWithDependents,
    UnholdGroup,
};
pub use history::{GetHistory, GroupHistory, History, Outage, OutagePhase};
pub use networks::{AddNetwork, RemoveNetwork, ResolveAddress, ResolvedAddress, SetNetwork};
pub use nodes::{ClearNode, EvictNode, LeaveNode, PauseDisplacing, PauseNode, ResumeNode, SetNode};
pub use plans::{
    Act, Action, ApplyStep, ChangePlan, CheckStep, Checked, ConfigFile, ConfigPlan, DRY_RUN,
    Difference, ExportConfig, Op, PlanConfig, PlannedValue, Revised,
};
pub use power::{AddPower, FenceMode, FenceNode, GetPower, NodePower, PowerDevice, RemovePower};
pub use profile::{ProfileChange, SetProfile};
pub use read_requests::{
    GetCheck, GetEvents, GetMetrics, GetNetworks, GetPulse, GetStatus, GetWaiting, PlanDiskFails,
    PlanNetworkFails, PlanNodeFails, SeeDisk, Waits,
};
pub use reload::{ReloadGroup, Reloaded};
pub use resources::{
    AddResource, ClearResource, FollowFiles, NewResource, RedefineGuest, RemoveResource,
    SetResource, StartResource, StopResource, UnfollowFiles,
};
pub use rights::AccessRequirement;
pub use roll::{
    CancelRoll, GetRoll, HaltRoll, RetryRoll, RollNode, RollState, RollStatus, SkipInRoll,
    StartRoll,
};
pub use routes::Route;
pub use routes::match_path;
pub(crate) use routes::placeholder_name;
#[cfg(feature = "cluster")]
pub use seat::{FindPeer, FoundPeer, Reseat, Taken};
pub use secrets::{GetSecrets, RemoveSecret, SecretInfo, SecretList, SetSecret};
pub use support::{
    AlertTest, DestroyCluster, Destruction, FailedOutput, GetOutput, GetReport, SupportReport,
    TestAlerts,
};
pub use versions::{GetVersions, UpgradeCluster};
pub use watchdog::{
    GetWatchdogs, NodeWatchdog, RemoveWatchdog, SetWatchdog, TestWatchdog, Watchdogs,
};
pub use witnesses::{GetHostedDisks, HostedDisk, HostedDisks, InviteWitness};

use crate::documents::{
    Changed, Check, Event, Metrics, Network, Plan, Pulse, Seen, Status, Versions,
};
use routes::SchemaOf;
use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Names of settings, with their values. An empty value stands for the default.
pub type Settings = BTreeMap<String, String>;

/// The name of the group that holds the cluster's address.
pub const CLUSTER_ADDRESS_GROUP: &str = "cluster";

/// A request's HTTP method and kind of response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Method {
    /// GET: one document.
    Get,
    /// GET: a stream with one document per line.
    Stream,
    /// POST: a request that may change something, and that only operators may send.
    Post,
}

/// A request to a node's service.
pub trait Request: Serialize + DeserializeOwned {
    /// How the request is sent.
    const METHOD: Method;
    /// The request's path. A name in braces is replaced by the field of that name.
    const PATH: &'static str;
    /// The type of the response.
    type Answer: DeserializeOwned;
}

/// Returns whether a request with this method and path changes nothing, whatever becomes of it.
#[must_use]
pub fn is_read(is_post: bool, path: &str) -> bool {
    let plans = [PlanConfig::PATH, ResolveAddress::PATH, CheckStep::PATH];
    !is_post || path.starts_with(DRY_RUN) || plans.contains(&path)
}

/// The options that every change to the cluster accepts.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Terms {
    /// Applies the change only if the database is at this position. A change that needs a
    /// confirmation also accepts the `state-` token from its dry run.
    #[serde(rename = "if")]
    pub only_at: Option<String>,
    /// The reason to record in the log.
    pub reason: String,
    /// Responds as soon as the change is in the log, without waiting for it to take effect.
    pub at_once: bool,
    /// A name under which the sender can query what the change is waiting for ([`GetWaiting`]).
    pub waiter: String,
}

macro_rules! routes {
    ($($(#[$only:meta])? $method:ident $path:literal $need:ident $request:ident => $answer:ty;)*) => {
        $($(#[$only])? impl Request for $request {
            const METHOD: Method = Method::$method;
            const PATH: &'static str = $path;
            type Answer = $answer;
        })*

        /// One variant for each type of request. When a request is added, the service does not
        /// compile until it handles that request.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum Kind {
            $($(#[$only])? #[doc = concat!("`", $path, "`")] $request,)*
        }

        /// An action that is generic over the type of a request.
        pub trait Visitor {
            /// Acts on a request of type `R`, and returns whether that succeeded.
            fn visit<R: Request>(self) -> bool;
        }

        impl Kind {
            /// Calls the visitor with this kind's type.
            pub fn visit(self, visitor: impl Visitor) -> bool {
                match self {
                    $($(#[$only])? Self::$request => visitor.visit::<$request>(),)*
                }
            }
        }

        /// Every request of the interface.
        pub const ROUTES: &[Route] = &[$($(#[$only])? Route {
            method: Method::$method,
            path: $path,
            name: stringify!($request),
            need: AccessRequirement::$need,
            kind: Kind::$request,
            request: SchemaOf::<$request>::inline,
            answer: SchemaOf::<$answer>::reference,
        },)*];
    };
}

// The columns are: method, path, required permission, request type and response type.
routes! {
    Get    "/status"                                Look         GetStatus        => Status;
    Get    "/pulse"                                 Look         GetPulse         => Pulse;
    Get    "/networks"                              Look         GetNetworks      => Vec<Network>;
    Get    "/copies"                                Look         GetCopies        => Vec<DataCopy>;
    Get    "/versions"                              Look         GetVersions      => Versions;
    Get    "/watchdogs"                             Look         GetWatchdogs     => Watchdogs;
    Get    "/check"                                 Look         GetCheck         => Check;
    Get    "/metrics"                               Look         GetMetrics       => Metrics;
    Get    "/waiting"                               Look         GetWaiting       => Waits;
    Get    "/disk"                                  Administer   SeeDisk          => BTreeMap<String, String>;
    Get    "/hosted-disks"                          Look         GetHostedDisks   => HostedDisks;
    Get    "/plan/node-fails/{node}"                Look         PlanNodeFails    => Plan;
    Get    "/plan/network-fails/{network}"          Look         PlanNetworkFails => Plan;
    Get    "/plan/disk-fails"                       Look         PlanDiskFails    => Plan;
    Get    "/history"                               Look         GetHistory       => History;
    Stream "/events"                                Look         GetEvents        => Event;

    Get    "/config"                                Look         GetConfig        => BTreeMap<String, String>;
    Stream "/config/watch"                          Look         WatchConfig      => Seen;
    Post   "/config"                                Administer   SetConfig        => Changed;
    Post   "/config/delete"                         Administer   DeleteConfig     => Changed;
    Get    "/config/export"                         Administer   ExportConfig     => ConfigFile;
    Post   "/config/plan"                           Administer   PlanConfig       => ConfigPlan;
    Post   "/config/resolve"                        Administer   ResolveAddress   => ResolvedAddress;
    Post   "/config/check"                          Administer   CheckStep        => Checked;
    Post   "/config/apply"                          Administer   ApplyStep        => Changed;

    Post   "/groups/{group}"                        Administer   CreateGroup      => Changed;
    Post   "/groups/{group}/start"                  OperateGroup StartGroup       => Changed;
    Post   "/groups/{group}/start-from"             Administer   StartGroupFrom   => Changed;
    Post   "/groups/{group}/restore"                Administer   RestoreGroup     => Changed;
    Post   "/groups/{group}/refill"                 Administer   RefillCopy       => Changed;
    Post   "/groups/{group}/stop"                   OperateGroup StopGroup        => Changed;
    Post   "/groups/{group}/restart"                OperateGroup RestartGroup     => Changed;
    Post   "/groups/{group}/reload"                 OperateGroup ReloadGroup      => Reloaded;
    Post   "/groups/{group}/move"                   OperateGroup MoveGroup        => Changed;
    Post   "/groups/{group}/stop-all"               Operate      StopWithDependents => Changed;
    Post   "/groups/{group}/move-displacing"        Operate      MoveDisplacing   => Changed;
    Post   "/groups/{group}/set"                    Administer   SetGroup         => Changed;
    Post   "/groups/{group}/hold"                   OperateGroup HoldGroup        => Changed;
    Post   "/groups/{group}/unhold"                 OperateGroup UnholdGroup      => Changed;
    Post   "/groups/{group}/rename"                 Administer   RenameGroup      => Changed;
    Post   "/groups/{group}/delete"                 Administer   DeleteGroup      => Changed;
    Post   "/groups/{group}/release"                Administer   ReleaseGroup     => Changed;

    Post   "/resources/{group}/{resource}/add"      Administer   AddResource      => Changed;
    Post   "/resources/{group}/{resource}/set"      Administer   SetResource      => Changed;
    Post   "/resources/{group}/{resource}/redefine" Administer   RedefineGuest    => Changed;
    Post   "/resources/{group}/{resource}/remove"   Administer   RemoveResource   => Changed;
    Post   "/resources/{group}/{resource}/start"    OperateGroup StartResource    => Changed;
    Post   "/resources/{group}/{resource}/stop"     OperateGroup StopResource     => Changed;
    Post   "/resources/{group}/{resource}/clear"    OperateGroup ClearResource    => Changed;
    Post   "/resources/{group}/{resource}/follow"   Administer   FollowFiles      => Changed;
    Post   "/resources/{group}/{resource}/unfollow" Administer   UnfollowFiles    => Changed;

    Post   "/nodes/{node}/set"                      Administer   SetNode          => Changed;
    Post   "/nodes/{node}/watchdog/set"             Administer   SetWatchdog      => Changed;
    Post   "/nodes/{node}/watchdog/test"            Administer   TestWatchdog     => Changed;
    Post   "/nodes/{node}/watchdog/remove"          Administer   RemoveWatchdog   => Changed;
    Post   "/nodes/{node}/pause"                    Operate      PauseNode        => Changed;
    Post   "/nodes/{node}/pause-displacing"         Operate      PauseDisplacing  => Changed;
    Post   "/nodes/{node}/resume"                   Operate      ResumeNode       => Changed;
    Post   "/nodes/{node}/leave"                    Administer   LeaveNode        => Changed;
    Post   "/nodes/{node}/evict"                    Administer   EvictNode        => Changed;
    Post   "/nodes/{node}/clear"                    Operate      ClearNode        => Changed;

    Get    "/roll"                                  Look         GetRoll          => RollStatus;
    Post   "/roll/start"                            Administer   StartRoll        => Changed;
    Post   "/roll/halt"                             Administer   HaltRoll         => Changed;
    Post   "/roll/retry"                            Administer   RetryRoll        => Changed;
    Post   "/roll/skip"                             Administer   SkipInRoll       => Changed;
    Post   "/roll/cancel"                           Administer   CancelRoll       => Changed;

    Get    "/power"                                 Administer   GetPower         => Vec<NodePower>;
    Post   "/nodes/{node}/power/add"                Administer   AddPower         => Changed;
    Post   "/nodes/{node}/power/remove"             Administer   RemovePower      => Changed;
    Post   "/nodes/{node}/fence"                    Administer   FenceNode        => Changed;

    Get    "/output"                                Administer   GetOutput        => Vec<FailedOutput>;
    Get    "/report"                                Administer   GetReport        => SupportReport;
    Post   "/alerts/test"                           Administer   TestAlerts       => Vec<AlertTest>;
    Post   "/cluster/destroy"                       Administer   DestroyCluster   => Destruction;

    Get    "/secrets"                               Administer   GetSecrets       => SecretList;
    Post   "/secrets/{name}/set"                    Administer   SetSecret        => Changed;
    Post   "/secrets/{name}/remove"                 Administer   RemoveSecret     => Changed;

    Post   "/networks/{network}/add"                Administer   AddNetwork       => Changed;
    Post   "/networks/{network}/set"                Administer   SetNetwork       => Changed;
    Post   "/networks/{network}/remove"             Administer   RemoveNetwork    => Changed;

    Post   "/cluster/start"                         Operate      StartCluster     => Changed;
    Post   "/cluster/stop"                          Operate      StopCluster      => Changed;
    Post   "/cluster/hold"                          Operate      HoldCluster      => Changed;
    Post   "/cluster/unhold"                        Operate      UnholdCluster    => Changed;
    Post   "/cluster/upgrade"                       Administer   UpgradeCluster   => Changed;
    Post   "/cluster/disk"                          Administer   WantDisk         => Changed;
    Post   "/cluster/disks"                         Administer   WantDisks        => Changed;
    Post   "/cluster/give-up"                       Administer   GiveUpDisks      => GivenUp;
    Post   "/cluster/invite"                        Administer   Invite           => Invitation;
    Post   "/cluster/invite-witness"                Administer   InviteWitness    => Invitation;
    Post   "/cluster/forget"                        Administer   ForgetCluster    => Forgotten;
    Post   "/cluster/return"                        Administer   ReturnToCluster  => Returned;
    Post   "/cluster/alone"                         Administer   GoAlone          => WentAlone;
    #[cfg(feature = "cluster")]
    Post   "/cluster/seat"                          Administer   Reseat           => Taken;

    Get    "/openapi.json"                          Look         GetDescription   => serde_json::Value;
    Get    "/whoami"                                Look         WhoAmI           => Caller;
    Post   "/login"                                 Look         LogIn            => Caller;
    Post   "/logout"                                Look         LogOut           => Caller;
    Get    "/access"                                Administer   GetAccess        => Access;
    Post   "/access/open"                           Administer   OpenAccess       => Changed;
    Post   "/access/close"                          Administer   CloseAccess      => Changed;
    Post   "/tokens/{name}/grant"                   Administer   GrantAccess      => Changed;
    Post   "/tokens/{name}/revoke"                  Administer   RevokeAccess     => Changed;

    Post   "/groups/{group}/forget-disk"            Administer   ForgetDisk       => Changed;
    Post   "/cluster/cancel"                        Administer   CancelQueued     => Cancelled;
    Post   "/cluster/accept-no-aptpl"               Administer   AcceptNoAptpl    => Changed;
    Post   "/groups/{group}/adopt"                  Administer   AdoptGuest       => Changed;
    Post   "/config/compare-and-set"                Administer   CompareAndSet    => Changed;
    Post   "/cluster/profile"                       Administer   SetProfile       => ProfileChange;
    #[cfg(feature = "cluster")]
    Post   "/cluster/peer"                          Administer   FindPeer         => FoundPeer;
}
