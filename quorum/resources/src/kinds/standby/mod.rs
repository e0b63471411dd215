//! Standby support for resource types: how each node maintains its copy of a replicated resource.
//!
//! ```text
//!   service ──► Standby  inspect, create, follow, part, wait_for, open  (every node with a copy)
//!      │ gate
//!   worker ───► Kind     start (promote), check, stop (demote)          (the group's node)
//! ```
//!
//! A [`Standby`] only carries out actions; [`quorum_core::copies::ReplicaController`] decides which
//! ones. The standby part runs outside the group, so it is not frozen with the group. It keeps its
//! state in files, so the service can restart at any time.

pub(super) mod awaited;
pub mod files;
pub mod gate;
pub(super) mod tool;

use super::table::declaration_of;
use super::{Outcome, Place, Trouble};
use quorum_core::copies::{Content, Data, Lineage, Link, Mark, MoveLosses};
use quorum_core::views::Resource;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// A node with a copy.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Peer {
    /// The node's name.
    pub name: String,
    /// The node's number.
    pub number: u8,
    /// The addresses at which the cluster reaches the node.
    pub addresses: Vec<IpAddr>,
    /// The node is reachable and is not leaving.
    pub is_present: bool,
    /// Whether the node reports that all its copies replicate from the current primary.
    pub is_following: bool,
    /// Writes never wait for this node.
    pub is_asynchronous: bool,
    /// The key-value pairs that the node's copies have published, by resource.
    pub facts: BTreeMap<String, Facts>,
}

/// Key-value pairs that a copy publishes to the other copies of its resource. The values may be
/// secret.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Facts(BTreeMap<String, String>);

impl Facts {
    pub(super) fn set(&mut self, name: &str, value: String) {
        self.0.insert(name.to_owned(), value);
    }

    pub(super) fn extend(&mut self, more: &Self) {
        self.0.extend(more.0.clone());
    }
}

impl std::fmt::Debug for Facts {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

impl Peer {
    pub(super) fn fact(&self, resource: &str, name: &str) -> Option<&str> {
        self.facts.get(resource)?.0.get(name).map(String::as_str)
    }

    /// Returns the node's address in `network`, or its first address if `network` is `None`.
    pub(super) fn address(
        &self,
        network: Option<quorum_core::views::Prefix>,
    ) -> Result<IpAddr, Trouble> {
        let mut all = self.addresses.iter().copied();
        let found = all.find(|address| network.is_none_or(|network| network.has(*address)));
        found.ok_or_else(|| {
            let network = network.map(|network| format!(" in {network}"));
            let (name, network) = (&self.name, network.unwrap_or_default());
            Trouble(format!("node {name} has no known address{network}"))
        })
    }
}

/// A group, and the nodes with its copies.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Site {
    /// The group's name.
    pub group: String,
    /// The node that has the group.
    pub holder: Option<String>,
    /// The group has run.
    pub has_record: bool,
    /// Whether this node's copies are current and the primary is open to clients.
    pub is_confirmed: bool,
    /// The protocol level at which the group first ran. It keeps the defaults of that level.
    pub first_level: u32,
    /// A write is never acknowledged while only one copy has it.
    pub is_strict: bool,
    /// The secret with which the copies authenticate each other, from protocol level 7 on.
    pub secret: Option<PeerSecret>,
    /// The only addresses, besides loopback, on which each resource listens by default. A resource
    /// without an entry listens on all.
    pub listen_on: BTreeMap<String, ListenAddresses>,
    /// This node.
    pub me: Peer,
    /// The other nodes, those with current copies first.
    pub peers: Vec<Peer>,
}

/// A password that all nodes with a copy know, and that is never printed.
#[derive(Clone, PartialEq, Eq)]
pub struct PeerSecret(pub String);

impl std::fmt::Debug for PeerSecret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("PeerSecret")
    }
}

/// Where a server is reached.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ListenAddresses {
    /// The addresses of this node.
    pub node: Vec<IpAddr>,
    /// The group's addresses, which a node has only while it runs the primary.
    pub group: Vec<IpAddr>,
}

impl Site {
    /// Returns the peer to which the group is assigned, if any.
    pub fn primary(&self) -> Option<&Peer> {
        let holder = self.holder.as_ref()?;
        self.peers.iter().find(|peer| peer.name == *holder)
    }
}

/// A start of this node's copy as the primary.
#[derive(Debug)]
pub struct Promotion<'a> {
    /// The copies that the primary's writes wait for.
    pub awaited: &'a BTreeSet<String>,
    /// An operator has chosen this copy.
    pub is_forced: bool,
    /// The operator has replaced this copy with a backup.
    pub is_restored: bool,
    /// A unique identifier of this start.
    pub name: u64,
    /// The recorded mark: a point in the data's history that every current copy contains.
    pub mark: Option<&'a Mark>,
}

/// The primary that a copy is to follow.
#[derive(Debug)]
pub struct Source<'a> {
    /// The node that runs the primary.
    pub peer: &'a Peer,
    /// The password that the primary has created for its standbys.
    pub key: &'a str,
    /// Whether an operator has accepted data loss since this copy last replicated from a primary.
    /// If so, the copy's history may differ undetectably from the primary's.
    pub may_have_diverged: bool,
    /// All of this copy's data must be discarded, because the primary was restored or an operator
    /// requested it.
    pub is_void: bool,
    /// The primary's history. `None` if its resource type or qctl version does not record a
    /// history.
    pub lineage: Option<&'a Lineage>,
}

/// The role of a copy.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Stand {
    /// The copy is neither a primary nor a standby.
    #[default]
    Apart,
    /// The copy follows a primary.
    Standby,
    /// The copy is the one that takes writes.
    Primary,
}

/// The observed state of this node's copy.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CopyObservation {
    /// The state of the copy's data.
    pub data: Data,
    /// The copy's role.
    pub stand: Stand,
    /// The links to the other copies. Reported by a primary, or by a copy that stays connected
    /// while the primary changes.
    pub links: BTreeMap<String, Link>,
    /// The progress of copying data to a standby, in thousandths.
    pub filled: Option<u16>,
    /// The copy's history.
    pub lineage: Option<Lineage>,
    /// The copy's timeline, if its type has timelines.
    pub timeline: Option<u32>,
    /// Whether this copy has run without interruption since it was a current standby of a primary
    /// that was open to clients.
    pub is_vouched: bool,
    /// For a primary, each other copy's replay position and its lag in bytes.
    pub replayed: BTreeMap<String, (u64, u64)>,
    /// How many synchronous copies must acknowledge a write, or `None` if all must.
    pub acks: Option<usize>,
    /// Why the copy must not count as current, even if the cluster records it as current.
    pub flaw: Option<String>,
    /// Whether the type recognises the data as a backup.
    pub is_backup: bool,
    /// What the copy holds if it is whole, or `None` if its type cannot find that out.
    pub content: Option<Content>,
    /// Whether the primary's writes are known to wait for the copies that they should wait for.
    pub is_wait_in_force: bool,
    /// What clients would miss if this copy served them. The copy stays current.
    pub cannot_serve: Vec<String>,
    /// Whether `cannot_serve` lacks the result of a recent check.
    pub is_unchecked: bool,
    /// Why the copy cannot be filled anew.
    pub refill_obstacle: Option<String>,
    /// For a primary, what a move would lose.
    pub move_losses: MoveLosses,
    /// For a primary that is about to open, what only its predecessor had, as noun phrases.
    pub lost: Vec<String>,
    /// Problems that make the group unhealthy.
    pub faults: Vec<String>,
    /// Other warnings for the operator.
    pub warnings: Vec<String>,
    /// The values that this copy publishes to the other copies.
    pub facts: Facts,
}

impl CopyObservation {
    pub(super) fn new(data: Data, stand: Stand) -> Self {
        Self {
            data,
            stand,
            links: BTreeMap::new(),
            filled: None,
            lineage: None,
            timeline: None,
            is_vouched: false,
            replayed: BTreeMap::new(),
            acks: None,
            flaw: None,
            is_backup: false,
            content: None,
            is_wait_in_force: false,
            cannot_serve: Vec::new(),
            is_unchecked: false,
            refill_obstacle: None,
            move_losses: MoveLosses::default(),
            lost: Vec::new(),
            faults: Vec::new(),
            warnings: Vec::new(),
            facts: Facts::default(),
        }
    }
}

/// Receives a long action's current step and its progress in thousandths. Returning an error aborts
/// the action.
pub type Progress<'a> = dyn FnMut(&str, Option<u16>) -> Outcome + 'a;

/// One copy of one resource. Every action may be repeated.
pub trait Standby {
    /// Returns the copy's state. An error means that the state is currently unknown.
    fn inspect(&mut self, site: &Site) -> Result<CopyObservation, Trouble>;

    /// Returns whether the primary can start with clients blocked. [`Self::open`] unblocks them.
    fn starts_closed(&self) -> bool {
        false
    }

    /// Makes the next inspection read the data instead of a cache. `is_wanted` means that the
    /// resource should run on this node. In that case, also stops any foreign process that uses the
    /// data.
    fn refresh(&mut self, _is_wanted: bool) -> Outcome {
        Ok(())
    }

    /// Creates the initial data of a new resource.
    fn create(&mut self, site: &Site, progress: &mut Progress<'_>) -> Outcome;

    /// Makes the copy a standby of `source`.
    fn follow(&mut self, site: &Site, source: &Source<'_>, progress: &mut Progress<'_>) -> Outcome;

    /// Ensures that the copy is a standby of the source, keeping its existing data.
    fn continue_with(&mut self, _site: &Site, _source: &Source<'_>) -> Outcome {
        Ok(())
    }

    /// Disconnects the copy so that it acknowledges no more writes, and stops any leftover primary.
    fn part(&mut self, site: &Site) -> Outcome;

    /// Makes writes wait for exactly these copies. The change must be complete when this returns.
    fn wait_for(&mut self, site: &Site, nodes: &BTreeSet<String>) -> Outcome;

    /// Makes each write wait for `acks` of the given copies. If the resource type does not support
    /// that, writes wait for all of them.
    fn wait_for_any(&mut self, site: &Site, nodes: &BTreeSet<String>, _acks: usize) -> Outcome {
        self.wait_for(site, nodes)
    }

    /// Prepares a promotion.
    fn prepare(&mut self, site: &Site, promotion: &Promotion<'_>) -> Outcome {
        self.wait_for(site, promotion.awaited)
    }

    /// Lets clients reach a closed primary.
    fn open(&mut self, _site: &Site) -> Outcome {
        Ok(())
    }

    /// Called when this node's primary has just stopped for a move. The copy may prepare for
    /// [`Self::continue_with`], but must stay disconnected and keep all its data.
    fn warm_up(&mut self, _site: &Site) -> Outcome {
        Ok(())
    }

    /// Called when the group is not assigned to any node. A disconnected copy can then stop
    /// running.
    fn rest(&mut self) -> Outcome {
        Ok(())
    }

    /// Called while the copy is the legitimate primary and no other action is due.
    fn tend(&mut self, _site: &Site) -> Outcome {
        Ok(())
    }

    /// Stops maintaining a copy on this node. The data is kept.
    fn retire(&mut self, site: &Site) -> Outcome {
        self.part(site)
    }

    /// Returns the interval between inspections of a primary.
    fn interval(&self) -> Duration {
        Duration::from_millis(100)
    }
}

/// What a node found at the location of a planned copy.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Survey {
    /// Why no copy can be created there.
    pub refusal: Option<String>,
    /// The volume's size in bytes, which must be the same on all nodes.
    pub bytes: Option<u64>,
    /// Identifies the existing data, if any. This value must be the same on all nodes that have
    /// data.
    pub holds: Option<String>,
    /// Whether this is the node whose data will be kept, or `None` if no node's data is to be kept.
    pub is_source: Option<bool>,
    /// Whether this node has data that the source would overwrite without a comparison.
    pub is_overwritten: bool,
}

/// Returns whether each node of the group keeps a copy of this resource.
pub fn is_replicated(kind: &str, parameters: &BTreeMap<String, String>) -> bool {
    Resource::replicates(kind, parameters.get(Resource::STANDBYS).map(String::as_str))
}

/// Removes `standbys=yes` from a third-party type's parameters, and returns whether it was set.
pub fn take_standbys_flag(parameters: &mut BTreeMap<String, String>) -> bool {
    // An existing third-party type may already have its own `standbys` parameter, with different
    // values.
    let is_chosen = parameters
        .get(Resource::STANDBYS)
        .is_some_and(|value| value == "yes");
    if is_chosen {
        parameters.remove(Resource::STANDBYS);
    }
    is_chosen
}

/// Creates the standby implementation of a replicated resource. `notes` is its private state
/// directory, which survives a reboot.
pub fn open(place: Place, notes: PathBuf) -> Result<Box<dyn Standby>, Trouble> {
    let new = declaration_of(&place.kind).and_then(|about| about.hooks.standby);
    let missing = || Trouble(format!("a resource of type {} has no standby", place.kind));
    new.ok_or_else(missing)?(place, notes)
}

/// Inspects the location of a new copy without changing anything.
pub fn survey(place: &Place) -> Survey {
    let inspect = declaration_of(&place.kind).and_then(|about| about.hooks.survey);
    let found = inspect.map_or_else(|| Ok(Survey::default()), |inspect| inspect(place));
    found.unwrap_or_else(|Trouble(why)| Survey {
        refusal: Some(why),
        ..Survey::default()
    })
}

/// Returns the directory that the service and a replicated resource's worker share until the next
/// boot.
pub(super) fn shared_directory(place: &Place) -> Result<&Path, Trouble> {
    let missing = || {
        Trouble(
            "the cluster service on this node does not support replicated data: upgrade it".into(),
        )
    };
    place.folder.as_deref().ok_or_else(missing)
}

/// Returns whether a program on this node listens on a TCP port.
pub(super) fn is_listened_on(port: u16) -> bool {
    let bound = std::net::TcpListener::bind((std::net::Ipv4Addr::UNSPECIFIED, port));
    bound.is_err_and(|error| error.kind() == std::io::ErrorKind::AddrInUse)
}

/// Parses the parameter `name` as a `T`.
pub(super) fn parameter<T: std::str::FromStr>(
    place: &Place,
    name: &str,
    example: &str,
) -> Result<Option<T>, Trouble> {
    let parse = |text: &String| {
        let wrong = |_| {
            Trouble(format!(
                "invalid value {text:?} for {name}; example: {name}={example}"
            ))
        };
        text.parse().map_err(wrong)
    };
    place.parameters.get(name).map(parse).transpose()
}

/// Rejects parameters that the resource type does not declare.
pub(super) fn check_names(place: &Place) -> Outcome {
    let known = super::look_up_type(&place.kind)?.parameters.iter();
    let known: Vec<&str> = known.map(|one| one.name).collect();
    let mut given = place.parameters.keys();
    match given.find(|name| !known.contains(&name.as_str())) {
        Some(name) => Err(Trouble(format!(
            "unknown {} parameter {name:?}; {}",
            place.kind,
            super::spelling::advice(&place.kind, name, &known)
        ))),
        None => Ok(()),
    }
}
