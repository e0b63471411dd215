//! Represents a cluster's configuration as a TOML file, and plans changes to it.
//!
//! ```text
//!   database ──of──► Configuration ──to_string──► text
//!   text ──read──► Configuration ──Outlook::plan_file──► differences, actions, steps
//!   a change ──Outlook::plan_change──► differences, actions
//! ```
//!
//! Invariants:
//! * the table of fields in [`quorum_core::views`] decides which keys a file has, and checks their
//!   values;
//! * an export contains no state and no secret values, and planning it against the same database
//!   yields no step;
//! * before the first step is sent, all steps are validated as the owner will validate them.

mod actions;
mod checks;
mod desired_state;
mod differences;
mod host_names;
mod offline;
pub(crate) mod omissions;
mod pieces;
mod plan;
mod read;
mod steps;
mod validation_errors;
mod values;
mod write;

use crate::base::disclosure::{Reader, View};
pub use crate::http::FILE_BYTES_MAX;
pub use offline::{OfflineCluster, PlacedGroup};
pub use plan::PlanningState;
pub use steps::verb_of;
pub use validation_errors::ValidationErrors;

use quorum_core::change::configured;
use quorum_core::database::{Database, Value};
use quorum_core::views::{Field, FieldWriter, fields_of, holds_password};
use std::collections::{BTreeMap, BTreeSet};

/// The TOML tables that hold named objects, in export order.
pub const SECTIONS: [&str; 5] = ["nodes", "networks", "types", "alerts", "groups"];

/// The object whose settings are at the top of the file, outside any table.
const CLUSTER: &str = "cluster";

/// The contents of a configuration file.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Configuration {
    /// The name of the cluster that the file describes.
    cluster: Option<String>,
    /// Whether applying the configuration file removes objects that the file does not list.
    prune: bool,
    /// The objects by key, such as `groups/web`. Each application key is a separate object.
    objects: BTreeMap<String, Object>,
    /// The line number of each key and object, if the configuration was read from a file.
    lines: BTreeMap<String, usize>,
}

/// The settings of one object, by full key.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct Object {
    values: BTreeMap<String, Value>,
    /// The keys of secrets, whose values the configuration file omits.
    secrets: BTreeSet<String>,
}

/// Returns the keys that a file may set on the objects in a section, or on `resources`.
pub fn keys_of(objects: &str) -> impl Iterator<Item = &'static Field> + Clone + use<> {
    let fields = fields_of(objects).iter();
    fields.filter(|field| field.by != FieldWriter::Cluster)
}

impl Configuration {
    /// Exports the configuration from a database.
    #[must_use]
    pub fn of(database: &Database) -> Self {
        Self::as_seen(database, &Reader::Administrator.view_of(database))
    }

    pub(crate) fn as_seen(database: &Database, view: &View<'_>) -> Self {
        let views = database.views();
        let mut all = Self {
            cluster: Some(views.cluster.name.clone()).filter(|name| !name.is_empty()),
            prune: true,
            ..Self::default()
        };
        for key in objects_in(database) {
            let mut object = Object::default();
            for (key, value) in configured(database, &key) {
                let (value, key) = (view.show(key, value), key.to_string());
                if holds_password(&key) {
                    object.secrets.insert(key);
                } else if !(is_run_state_key(&key) && value.flag() == Some(true)) {
                    object.values.insert(key, value.into_owned());
                }
            }
            all.objects.insert(key, object);
        }
        // In a cluster that is being rebuilt, groups may refer to nodes that have not joined yet.
        let groups = views.configured_groups().filter(|group| !group.deleting);
        let named = groups.flat_map(|group| group.prefer.iter().chain(&group.only));
        let named = named.chain(views.types.values().flat_map(|kind| &kind.only));
        for node in named.filter(|entry| !quorum_core::views::is_label(entry)) {
            all.objects.entry(format!("nodes/{node}")).or_default();
        }
        all
    }

    /// Sets a full key, such as `groups/web/prefer`.
    ///
    /// # Errors
    /// Fails if the key or the value is not allowed in a file.
    pub fn set(&mut self, key: &str, value: Value) -> Result<(), String> {
        let field =
            quorum_core::views::form_of(key).filter(|field| field.by != FieldWriter::Cluster);
        let field = field.ok_or("is not a configuration key")?;
        field.form.check(&value)?;
        let depth = if key.starts_with("cluster/") { 1 } else { 2 };
        let object = self.add(&key.split('/').take(depth).collect::<Vec<_>>().join("/"));
        if holds_password(key) {
            object.secrets.insert(key.to_owned());
        } else {
            object.values.insert(key.to_owned(), value);
        }
        Ok(())
    }

    /// Lists a node, without any settings.
    pub fn add_node(&mut self, name: &str) {
        self.add(&format!("nodes/{name}"));
    }

    fn add(&mut self, object: &str) -> &mut Object {
        self.objects.entry(object.to_owned()).or_default()
    }

    /// The objects of a section, by their names.
    fn section<'a>(
        &'a self,
        section: &str,
    ) -> impl Iterator<Item = (&'a str, &'a Object)> + use<'a> {
        let above = format!("{section}/");
        let objects = self.objects.range(above.clone()..);
        objects.map_while(move |(key, object)| Some((key.strip_prefix(&above)?, object)))
    }

    /// Returns the line number of this key, or else of the nearest enclosing table.
    fn line(&self, mut key: &str) -> Option<usize> {
        loop {
            if let Some(line) = self.lines.get(key) {
                return Some(*line);
            }
            key = key.rsplit_once('/')?.0;
        }
    }
}

impl Object {
    fn list(&self, key: &str) -> &[String] {
        let list = self.values.get(key).and_then(Value::list);
        list.unwrap_or_default()
    }

    /// The names of the resources of the group with this key.
    fn resources<'a>(&'a self, group: &str) -> impl Iterator<Item = &'a str> + use<'a> {
        let above = format!("{group}/resources/");
        self.values.keys().filter_map(move |key| {
            let (name, rest) = key.strip_prefix(&above)?.split_once('/')?;
            (rest == "kind").then_some(name)
        })
    }

    /// The parameters of the resource or alert with this key.
    fn parameters<'a>(&'a self, of: &str) -> impl Iterator<Item = (&'a str, &'a Value)> + use<'a> {
        let above = format!("{of}/parameters/");
        let values = self.values.range(above.clone()..);
        values.map_while(move |(key, value)| Some((key.strip_prefix(&above)?, value)))
    }
}

/// The keys of the objects in a database, without evicted nodes and groups that are being deleted.
fn objects_in(database: &Database) -> Vec<String> {
    let mut objects = Vec::new();
    if !configured(database, CLUSTER).is_empty() {
        objects.push(CLUSTER.to_owned());
    }
    for section in SECTIONS {
        let all = database.names_below(section);
        let all = all.filter(|name| {
            section != "groups" || quorum_core::views::split_instance_name(name).is_none()
        });
        let all = all.map(|name| format!("{section}/{name}"));
        objects.extend(all.filter(|object| !is_being_removed(database, object)));
    }
    objects.extend(database.below("apps").map(|(key, _)| key.to_string()));
    objects
}

fn is_being_removed(database: &Database, object: &str) -> bool {
    let flag = |name| database.get(&format!("{object}/{name}"))?.flag();
    flag("deleting").or_else(|| flag("evicted")) == Some(true)
}

/// Returns whether this key controls whether a group or resource runs.
fn is_run_state_key(key: &str) -> bool {
    key.ends_with("/wanted")
        && quorum_core::views::form_of(key).is_some_and(|field| field.name == "wanted")
}
