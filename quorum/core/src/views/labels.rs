//! Node labels, such as `rack:r1`. In a list of nodes, a label stands for all nodes that have it.
//!
//! The database stores such a list as it was typed. [`Views`] replaces the labels with node names
//! when it reads the list, and reads it again when a node's labels change. Other code therefore
//! deals only with names.

use super::{Group, Node, Object, Views, check_name};
use crate::SharedMap;
use std::collections::BTreeSet;

/// Maximum number of labels per node.
const LABELS_MAX: usize = 32;

type Nodes = SharedMap<String, Node>;

/// Returns whether an entry in a list of nodes is a label. A name never contains a colon.
#[must_use]
pub fn is_label(entry: &str) -> bool {
    entry.contains(':')
}

/// Returns whether `only` permits `name`. An empty list permits all nodes.
pub(crate) fn allows_node(only: &[String], name: &str) -> bool {
    only.is_empty() || only.iter().any(|one| one == name)
}

/// Validates a label and returns its key. An error is phrased to follow the setting's name.
pub(super) fn check_label(label: &str) -> Result<&str, String> {
    let Some((key, value)) = label.split_once(':') else {
        return Err(format!(
            "contains {label:?}, which is not a label such as rack:r1"
        ));
    };
    check_name(key).map_err(|why| format!("contains a label whose key {why}"))?;
    check_name(value).map_err(|why| format!("contains a label whose value {why}"))?;
    Ok(key)
}

/// Validates the labels of one node.
pub(super) fn check_labels(labels: &[String]) -> Result<(), String> {
    if labels.len() > LABELS_MAX {
        return Err(format!("has more than {LABELS_MAX} entries"));
    }
    let mut keys = BTreeSet::new();
    for label in labels {
        let key = check_label(label)?;
        if !keys.insert(key) {
            return Err(format!(
                "has two values for {key}; a node can have only one"
            ));
        }
    }
    Ok(())
}

impl Node {
    /// Returns the value of the node's label with this key.
    #[must_use]
    pub fn label(&self, key: &str) -> Option<&str> {
        let mut labels = self.labels.iter();
        labels.find_map(|label| label.strip_prefix(key)?.strip_prefix(':'))
    }
}

impl Views {
    /// Replaces each label with the names of its nodes, and drops duplicates.
    ///
    /// A label that no node has is kept, like an unknown name. A restriction to that label then
    /// matches no node, whereas an empty list would allow all.
    #[must_use]
    pub fn resolve_nodes(&self, entries: &[String]) -> Vec<String> {
        resolve(&self.nodes, entries)
    }

    /// Returns the objects to read again because a node among `changed` has other labels than
    /// `before`.
    pub(crate) fn affected_by_labels(
        &self,
        before: &Self,
        changed: &BTreeSet<Object>,
    ) -> BTreeSet<Object> {
        let is_relabelled = |object: &Object| matches!(object, Object::Node(name) if self.labels_of(name) != before.labels_of(name));
        if !changed.iter().any(is_relabelled) {
            return BTreeSet::new();
        }
        let groups = before
            .groups
            .values()
            .chain(before.parents.values())
            .filter(|group| group.uses_labels());
        let groups = groups.map(|group| Object::Group(group.name.clone()));
        groups
            .chain(before.types.keys().cloned().map(Object::Type))
            .collect()
    }

    fn labels_of(&self, node: &str) -> &[String] {
        self.nodes.get(node).map_or(&[], |node| &node.labels)
    }
}

/// What a group remembers of its labels once they are replaced with names.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct LabelUse {
    /// For each preferred node, the index of the entry of `prefer` that selected it.
    preference_ranks: Vec<usize>,
    /// Whether `only` contains a label.
    in_only: bool,
}

impl Group {
    /// Replaces the labels in the group's lists of nodes. In `prefer` and `async`, a label selects
    /// only nodes that may run the group.
    pub(super) fn with_resolved_labels(mut self, nodes: &Nodes) -> Self {
        let has_label = |list: &Vec<String>| list.iter().any(|entry| is_label(entry));
        let lists = [&self.only, &self.prefer, &self.replication.asynchronous];
        if !lists.into_iter().any(has_label) {
            return self;
        }
        let in_only = has_label(&self.only);
        self.only = resolve(nodes, &self.only);
        let asynchronous = expand(nodes, &self.replication.asynchronous, &self.only);
        self.replication.asynchronous = asynchronous.map(|(_, name)| name).collect();
        let (preference_ranks, prefer) = expand(nodes, &self.prefer, &self.only)
            .filter(|(_, name)| !is_label(name))
            .unzip();
        self.prefer = prefer;
        self.label_use = Some(LabelUse {
            preference_ranks,
            in_only,
        });
        self
    }

    pub(crate) const fn uses_labels(&self) -> bool {
        self.label_use.is_some()
    }

    pub(crate) fn is_restricted_by_label(&self) -> bool {
        self.label_use.as_ref().is_some_and(|labels| labels.in_only)
    }

    /// Returns the node's rank in `prefer`, where lower is better. The nodes of one label rank
    /// equally, and unlisted nodes rank last.
    pub(crate) fn preference_rank(&self, node: &str) -> usize {
        let Some(index) = self.prefer.iter().position(|name| name == node) else {
            return usize::MAX;
        };
        let labels = self.label_use.as_ref();
        let rank = labels.and_then(|labels| labels.preference_ranks.get(index));
        rank.copied().unwrap_or(index)
    }

    /// Returns the preferred nodes that have the best rank.
    pub(crate) fn first_choices(&self) -> impl Iterator<Item = &str> {
        let best = self.prefer.first().map(|name| self.preference_rank(name));
        let names = self.prefer.iter().map(String::as_str);
        names.take_while(move |name| Some(self.preference_rank(name)) == best)
    }
}

pub(super) fn resolve(nodes: &Nodes, entries: &[String]) -> Vec<String> {
    expand(nodes, entries, &[]).map(|(_, name)| name).collect()
}

/// Yields each selected node once, with the index of the first entry that selects it. Labels
/// select among `only`, unless that is empty.
fn expand<'a>(
    nodes: &'a Nodes,
    entries: &'a [String],
    only: &'a [String],
) -> impl Iterator<Item = (usize, String)> {
    let mut listed = BTreeSet::new();
    let selected = entries.iter().enumerate().flat_map(move |(index, entry)| {
        let mut names: Vec<&String> = nodes
            .values()
            .filter(|node| node.labels.contains(entry))
            .map(|node| &node.name)
            .filter(|name| only.is_empty() || only.contains(name))
            .collect();
        if names.is_empty() {
            names.push(entry);
        }
        names.into_iter().map(move |name| (index, name.clone()))
    });
    selected.filter(move |(_, name)| listed.insert(name.clone()))
}
