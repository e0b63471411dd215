//! The standby part of a type: what each node does with its copy of a replicated resource.
//!
//! ```text
//!   service ──► Standby     look, create, follow, part, wait_for          on every node with a copy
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
use quorum_core::copies::{Data, Link};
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
}

impl Peer {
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

/// The nodes with copies.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Site {
    pub(crate) me: Peer,
    /// The others, those with current copies first.
    pub(crate) peers: Vec<Peer>,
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
    /// Of a primary: the other copies.
    pub(crate) links: BTreeMap<String, Link>,
    /// Of a standby that is being filled: how far it is, in thousandths.
    pub(crate) filled: Option<u16>,
}

impl Sight {
    pub(super) const fn new(data: Data, stand: Stand) -> Self {
        Self {
            data,
            stand,
            links: BTreeMap::new(),
            filled: None,
        }
    }
}

/// Hears what a long action is doing, and how far it is in thousandths. An error ends the action.
pub(crate) type Progress<'a> = dyn FnMut(&str, Option<u16>) -> Outcome + 'a;

/// One copy of one resource. Every action may be repeated.
pub(crate) trait Standby {
    /// How it is. An error means that nothing can be concluded now.
    fn look(&mut self, site: &Site) -> Result<Sight, Trouble>;

    /// Makes the first data of a new resource.
    fn create(&mut self, site: &Site, progress: &mut Progress<'_>) -> Outcome;

    /// Makes it a standby of that primary.
    fn follow(&mut self, site: &Site, source: &Source<'_>, progress: &mut Progress<'_>) -> Outcome;

    /// Drops its connections, so that it confirms no more writes, and ends a primary that is left.
    fn part(&mut self, site: &Site) -> Outcome;

    /// Makes writes wait for exactly these copies. Nothing of it may take effect after it returns.
    fn wait_for(&mut self, site: &Site, nodes: &BTreeSet<String>) -> Outcome;

    /// Prepares a promotion, after which writes wait for no other copy. `is_forced`: an operator
    /// has chosen this copy.
    fn prepare(&mut self, site: &Site, _is_forced: bool) -> Outcome {
        self.wait_for(site, &BTreeSet::new())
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
