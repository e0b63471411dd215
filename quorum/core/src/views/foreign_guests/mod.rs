//! What the database stores about the guests that run outside the cluster's control.

mod departure;

pub use departure::{Origin, is_departure_logged, missing_from};

use super::data_disks::NodeId;
use super::{Edit, Group, Views, key};
use crate::database::Value;
use crate::wire;
use minicbor::{Decode, Encode};
use std::collections::BTreeSet;

/// The group's field that stores its [`Record`].
pub(crate) const FIELD: &str = "foreign_guests";
pub(crate) const RECORD_BYTES_MAX: usize = 128 * 1024;

/// An image that a foreign guest writes instead of the one in the definition.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Encode, Decode)]
pub struct Image {
    /// The disk's target, such as `vda`.
    #[n(0)]
    pub target: String,
    /// The path, or the name in a pool or on a server.
    #[n(1)]
    pub name: String,
    /// The source and the format, in libvirt's XML.
    #[n(2)]
    pub xml: String,
    /// Whether the file belongs to a backup, and so never has newer data. Only its name is known.
    #[n(3)]
    pub is_backup: bool,
}

/// The process of a foreign guest.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Encode, Decode)]
pub struct Process {
    /// The process ID.
    #[n(0)]
    pub id: i32,
    /// The images in which it differs from the definition.
    #[n(1)]
    pub images: BTreeSet<Image>,
    /// Why it cannot be adopted.
    #[n(2)]
    pub objection: Option<String>,
}

/// A foreign guest that has not been seen to end.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub(crate) struct Sighting {
    #[n(0)]
    pub(crate) node: NodeId,
    /// The node's name at its last report.
    #[n(1)]
    pub(crate) node_name: String,
    #[n(2)]
    pub(crate) resource: String,
    #[n(3)]
    pub(crate) process: Process,
    /// Whether an operator has told the cluster to take the process over.
    #[n(4)]
    pub(crate) is_adopted: bool,
}

impl Sighting {
    pub(crate) fn name<'a>(&'a self, views: &'a Views) -> &'a str {
        self.node
            .find(views)
            .map_or(&self.node_name, |node| &node.name)
    }
}

/// What the database stores about the foreign guests of one group.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Encode, Decode)]
pub(crate) struct Record {
    #[n(0)]
    pub(crate) sightings: Vec<Sighting>,
    /// The images of the guests that have ended, each with its resource.
    #[n(1)]
    pub(crate) images: BTreeSet<(String, Image)>,
    #[n(2)]
    departures: Vec<departure::Departure>,
}

impl Record {
    pub(crate) fn of(group: &Group) -> Self {
        group.foreign.as_deref().cloned().unwrap_or_default()
    }

    pub(crate) fn end(&mut self, has_ended: impl Fn(&Sighting) -> bool) {
        for one in self.sightings.extract_if(.., |one| has_ended(one)) {
            for image in one.process.images {
                self.images.insert((one.resource.clone(), image));
            }
        }
    }

    pub(crate) fn write(&self, edit: &mut Edit<'_>, group: &str) -> Result<(), String> {
        let (key, bytes) = (key(&["groups", group, FIELD]), wire::to_bytes(self));
        if bytes.len() > RECORD_BYTES_MAX {
            return Err(format!("too many guests of {group} were started by hand"));
        }
        if *self == Self::default() {
            edit.delete(key);
        } else {
            edit.set(key, Value::Bytes(bytes));
        }
        Ok(())
    }
}

impl Group {
    pub(crate) fn has_foreign_guest(&self) -> bool {
        self.sightings().next().is_some() || missing_from(self).is_some()
    }

    pub(crate) fn sightings(&self) -> impl Iterator<Item = &Sighting> {
        self.foreign.iter().flat_map(|record| &record.sightings)
    }
}
