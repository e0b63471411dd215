//! Maps keys to the objects that they belong to.

use crate::database::Key;

/// An object of the database.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) enum Object {
    /// The cluster-wide settings.
    Cluster,
    /// A node, by its name.
    Node(String),
    /// A group, with its resources.
    Group(String),
    /// A network.
    Network(String),
    /// A user-defined resource type.
    Type(String),
    /// The record of a data disk.
    DataDisk(String),
    /// The roll.
    Roll,
    /// An object without a view, such as an alert.
    Other,
}

impl Object {
    /// Returns the object that `key` belongs to, or `None` if the key is a parent of several
    /// objects.
    pub(crate) fn of(key: &Key) -> Option<Self> {
        let mut names = key.names();
        let (objects, name) = (names.next()?, names.next());
        let variant: fn(String) -> Self = match objects {
            "cluster" => return Some(Self::Cluster),
            super::roll::ROOT => return Some(Self::Roll),
            "nodes" => Self::Node,
            "groups" => Self::Group,
            "networks" => Self::Network,
            "types" => Self::Type,
            super::data_disks::ROOT => Self::DataDisk,
            _ => return Some(Self::Other),
        };
        name.map(|name| variant(name.to_owned()))
    }

    /// Returns the parent key of all the object's values, or `None` if the object has no view.
    pub(crate) fn key_prefix(&self) -> Option<String> {
        let (objects, name) = match self {
            Self::Cluster => return Some("cluster".to_owned()),
            Self::Node(name) => ("nodes", name),
            Self::Group(name) => ("groups", name),
            Self::Network(name) => ("networks", name),
            Self::Type(name) => ("types", name),
            Self::DataDisk(name) => (super::data_disks::ROOT, name),
            Self::Roll => return Some(super::roll::ROOT.to_owned()),
            Self::Other => return None,
        };
        Some(format!("{objects}/{name}"))
    }
}
