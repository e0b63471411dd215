//! The standby part of a type: what each node does with its copy of a replicated resource.
//!
//! ```text
//!   service ──► Standby     look, create, follow, part, wait_for, open    on every node with a copy
//!      │ gate
//!   worker ───► Kind        start (promote), check, stop (demote)         on the node that has the group
//! ```
//!
//! A [`Standby`] only acts; [`quorum_core::copies::Steward`] decides. It runs outside the group, so it
//! is not frozen with it, and it keeps its state in files, so the service can restart at any time.

pub(super) mod awaited;
pub(crate) mod files;
pub(crate) mod gate;
pub(super) mod tool;

use super::{Outcome, Place, Trouble, mirror, ocf, postgresql, program};
use quorum_core::copies::{Data, Lineage, Link, Mark};
use quorum_core::views::Resource;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// A node with a copy.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Peer {
    pub(crate) name: String,
    pub(crate) number: u8,
    /// The addresses at which the cluster reaches it.
    pub(crate) addresses: Vec<IpAddr>,
    /// It is heard, and is not leaving.
    pub(crate) is_present: bool,
    /// It reports that all its copies follow the present primary.
    pub(crate) is_following: bool,
    /// Writes never wait for it.
    pub(crate) is_asynchronous: bool,
    /// What its copies have reported, by their resources.
    pub(crate) facts: BTreeMap<String, Facts>,
}

/// What a copy lets the other copies of its resource know. The values may be secret.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct Facts(BTreeMap<String, String>);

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

    /// Its address in this network, or its first one.
    pub(super) fn address(
        &self,
        network: Option<quorum_core::views::Prefix>,
    ) -> Result<IpAddr, Trouble> {
        let mut all = self.addresses.iter().copied();
        let found = all.find(|address| network.is_none_or(|network| network.has(*address)));
        found.ok_or_else(|| {
            let network = network.map(|network| format!(" in {network}"));
            let (name, network) = (&self.name, network.unwrap_or_default());
            Trouble(format!("the cluster knows no address of {name}{network}"))
        })
    }
}

/// A group, and the nodes with its copies.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Site {
    pub(crate) group: String,
    /// The node that has the group.
    pub(crate) holder: Option<String>,
    /// The group has run.
    pub(crate) has_record: bool,
    /// This node's copies are current, and the primary is open.
    pub(crate) is_confirmed: bool,
    /// No node runs a program of a lower protocol level than 3.
    pub(crate) has_level_three: bool,
    /// The group is from before that level, and keeps the defaults that it had then.
    pub(crate) keeps_earlier_defaults: bool,
    /// No write is acknowledged that only one copy has.
    pub(crate) is_strict: bool,
    pub(crate) me: Peer,
    /// The others, those with current copies first.
    pub(crate) peers: Vec<Peer>,
}

impl Site {
    /// The other node that has the group.
    pub(crate) fn primary(&self) -> Option<&Peer> {
        let holder = self.holder.as_ref()?;
        self.peers.iter().find(|peer| peer.name == *holder)
    }
}

/// A start of this node's copy as the primary.
#[derive(Debug)]
pub(crate) struct Promotion<'a> {
    /// The copies that its writes wait for.
    pub(crate) awaited: &'a BTreeSet<String>,
    /// An operator has chosen this copy.
    pub(crate) is_forced: bool,
    /// The operator has put a backup in its place.
    pub(crate) is_restored: bool,
    /// A name that no other start has.
    pub(crate) name: u64,
    /// The mark in the record.
    pub(crate) mark: Option<&'a Mark>,
}

/// The primary that a copy is to follow.
#[derive(Debug)]
pub(crate) struct Source<'a> {
    pub(crate) peer: &'a Peer,
    /// The password that it has made for its standbys.
    pub(crate) key: &'a str,
    /// An operator has accepted a loss since this copy last followed, so their histories may differ
    /// in ways that they cannot detect.
    pub(crate) anew: bool,
    /// Nothing of this copy may be kept: the primary was restored, or an operator has asked for
    /// that.
    pub(crate) is_void: bool,
    /// Its history, unless its type or its program keeps none.
    pub(crate) lineage: Option<&'a Lineage>,
}

/// What a copy does.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Stand {
    #[default]
    Apart,
    Standby,
    Primary,
}

/// How this node's copy is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Sight {
    pub(crate) data: Data,
    pub(crate) stand: Stand,
    /// Of a primary, and of a copy that stays connected between two primaries: the other copies.
    pub(crate) links: BTreeMap<String, Link>,
    /// Of a standby that is being filled: how far it is, in thousandths.
    pub(crate) filled: Option<u16>,
    /// Its history.
    pub(crate) lineage: Option<Lineage>,
    pub(crate) timeline: Option<u32>,
    /// It has been running since it followed an open primary as a current copy.
    pub(crate) is_vouched: bool,
    /// Of a primary: how far each other copy has replayed, and how many bytes that is behind.
    pub(crate) replayed: BTreeMap<String, (u64, u64)>,
    /// Of a primary whose writes wait for only some of the awaited copies: for how many.
    pub(crate) acks: Option<usize>,
    /// Why it is not to be called current, whatever the record says.
    pub(crate) flaw: Option<String>,
    /// What makes the group unhealthy.
    pub(crate) faults: Vec<String>,
    /// What else an operator should know.
    pub(crate) warnings: Vec<String>,
    pub(crate) facts: Facts,
}

impl Sight {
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
            faults: Vec::new(),
            warnings: Vec::new(),
            facts: Facts::default(),
        }
    }
}

/// Hears what a long action is doing, and how far it is in thousandths. An error ends the action.
pub(crate) type Progress<'a> = dyn FnMut(&str, Option<u16>) -> Outcome + 'a;

/// One copy of one resource. Every action may be repeated.
pub(crate) trait Standby {
    /// How it is. An error means that nothing can be concluded now.
    fn look(&mut self, site: &Site) -> Result<Sight, Trouble>;

    /// Whether its primary can run without admitting clients, until [`Self::open`].
    fn starts_closed(&self) -> bool {
        false
    }

    /// The next look has to read the data itself. If the resource `is_wanted` here, whatever
    /// somebody else runs on that data is ended.
    fn refresh(&mut self, _is_wanted: bool) -> Outcome {
        Ok(())
    }

    /// Makes the first data of a new resource.
    fn create(&mut self, site: &Site, progress: &mut Progress<'_>) -> Outcome;

    /// Makes it a standby of that primary.
    fn follow(&mut self, site: &Site, source: &Source<'_>, progress: &mut Progress<'_>) -> Outcome;

    /// Makes it a standby of that primary as it is, or keeps it one.
    fn continue_with(&mut self, _site: &Site, _source: &Source<'_>) -> Outcome {
        Ok(())
    }

    /// Drops its connections, so that it confirms no more writes, and ends a primary that is left.
    fn part(&mut self, site: &Site) -> Outcome;

    /// Makes writes wait for exactly these copies. Nothing of it may take effect after it returns.
    fn wait_for(&mut self, site: &Site, nodes: &BTreeSet<String>) -> Outcome;

    /// Makes writes wait for any so many of these copies, or for all if the type cannot do that.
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

    /// Its primary has just stopped for a move. It may get ready for [`Self::continue_with`], but
    /// has to stay apart and keep all its data.
    fn warm_up(&mut self, _site: &Site) -> Outcome {
        Ok(())
    }

    /// No node has the group, so a copy that is apart need not keep running.
    fn rest(&mut self) -> Outcome {
        Ok(())
    }

    /// Called while it is the rightful primary and nothing else is to be done.
    fn tend(&mut self, _site: &Site) -> Outcome {
        Ok(())
    }

    /// This node no longer keeps a copy. The data stays.
    fn retire(&mut self, site: &Site) -> Outcome {
        self.part(site)
    }

    /// The time between two looks at a primary.
    fn interval(&self) -> Duration {
        Duration::from_millis(100)
    }
}

/// What a node has in the place of a copy that does not exist yet.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Survey {
    /// Why no copy can be made there.
    pub(crate) refusal: Option<String>,
    /// The size of its volume, which has to be the same on all nodes.
    pub(crate) bytes: Option<u64>,
    /// Which data is there already. All nodes that have any must have the same.
    pub(crate) holds: Option<String>,
    /// If the data of one node is to be kept: whether it is this node.
    pub(crate) is_source: Option<bool>,
}

/// Whether each node of its group keeps a copy of this resource.
pub(crate) fn is_replicated(kind: &str, parameters: &BTreeMap<String, String>) -> bool {
    Resource::replicates(kind, parameters.get(Resource::STANDBYS).map(String::as_str))
}

/// Takes the parameter `standbys` away from those of a type of others, and returns its value.
pub(super) fn take_choice(parameters: &mut BTreeMap<String, String>) -> bool {
    // A type may have had a parameter of this name before, with other values.
    let is_chosen = parameters
        .get(Resource::STANDBYS)
        .is_some_and(|value| value == "yes");
    if is_chosen {
        parameters.remove(Resource::STANDBYS);
    }
    is_chosen
}

/// The standby part of a replicated resource. `notes` is a folder of its own that outlasts a reboot.
pub(crate) fn open(place: Place, notes: PathBuf) -> Result<Box<dyn Standby>, Trouble> {
    match place.kind.as_str() {
        "mirror" => mirror::standby(place, notes),
        "postgresql" => postgresql::standby(place, notes),
        "program" => program::standby(place),
        _ => ocf::standby(place, &notes),
    }
}

/// Looks at the place of a new copy, and changes nothing there.
pub(crate) fn survey(place: &Place) -> Survey {
    let found = match place.kind.as_str() {
        "mirror" => mirror::survey(place),
        "postgresql" => postgresql::survey(place),
        _ => Ok(Survey::default()),
    };
    found.unwrap_or_else(|Trouble(why)| Survey {
        refusal: Some(why),
        ..Survey::default()
    })
}

/// The folder that the service and the worker of a replicated resource share until the next boot.
pub(super) fn folder(place: &Place) -> Result<&Path, Trouble> {
    let missing = || Trouble("the service of this node does not keep copies: upgrade it".into());
    place.folder.as_deref().ok_or_else(missing)
}

/// The parameter of this name, read as a `T`.
pub(super) fn parameter<T: std::str::FromStr>(
    place: &Place,
    name: &str,
    example: &str,
) -> Result<Option<T>, Trouble> {
    let parse = |text: &String| {
        let wrong = |_| {
            Trouble(format!(
                "{name} is {text:?}; an example is {name}={example}"
            ))
        };
        text.parse().map_err(wrong)
    };
    place.parameters.get(name).map(parse).transpose()
}

/// Refuses parameters that the table of types does not list.
pub(super) fn check_names(place: &Place) -> Outcome {
    let known = super::about(&place.kind)?.parameters.iter();
    let known: Vec<&str> = known.map(|one| one.name).collect();
    let mut given = place.parameters.keys();
    match given.find(|name| !known.contains(&name.as_str())) {
        Some(name) => Err(Trouble(format!(
            "{} has no parameter {name:?}; there are {}",
            place.kind,
            known.join(", ")
        ))),
        None => Ok(()),
    }
}
