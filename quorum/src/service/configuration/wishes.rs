//! The desired state that a file defines for each object of one cluster.
//!
//! A file leaves some things unchanged: secrets that it only names, whether a group runs (unless
//! the file says so), and node addresses, since a wrong one would cut the node off.

use super::{Configuration, Object, objects_in};
use quorum_core::change::configured;
use quorum_core::database::{Database, Key, Value};
use std::collections::BTreeMap;
use std::net::SocketAddr;

/// A file's desired state, completed from the database.
#[derive(Debug, Default)]
pub(super) struct Wishes {
    /// The desired configuration of each object that differs.
    pub(super) changed: BTreeMap<String, Object>,
    /// The keys of the objects to remove.
    pub(super) removed: Vec<String>,
    /// Nodes that have yet to join.
    pub(super) invite: Vec<String>,
    /// The keys of secrets that have yet to be set.
    pub(super) secrets: Vec<String>,
    pub(super) remarks: Vec<String>,
}

impl Wishes {
    pub(super) fn of(file: &Configuration, database: &Database) -> Self {
        let mut wishes = Self::default();
        for (key, object) in &file.objects {
            let present = configured(database, key).into_iter();
            let present: Present<'_> = present.map(|(key, value)| (key.as_str(), value)).collect();
            let mut wish = Object {
                values: object.values.clone(),
                ..Object::default()
            };
            if let Some(node) = key.strip_prefix("nodes/") {
                let known = database.views().nodes.get(node);
                if known.is_none_or(|known| known.evicted) {
                    wishes.invite.push(node.to_owned());
                    continue;
                }
                wishes.keep_addresses(node, &mut wish, &present);
            } else if key.starts_with("groups/") {
                wishes.keep_wanted(key, &mut wish, &present);
            } else if let Some(value) = present.get(key.as_str())
                && wish.values.get(key).and_then(Value::text) == Some(&value.to_string())
            {
                // Unchanged: a file stores every application value as text.
                continue;
            }
            for secret in &object.secrets {
                wishes.keep_secret(secret, &mut wish, &present);
            }
            let values = wish.values.iter().map(|(key, value)| (key.as_str(), value));
            if !values.eq(present.iter().map(|(key, value)| (*key, *value))) {
                wishes.changed.insert(key.clone(), wish);
            }
        }
        wishes.remove_others(file, database);
        wishes
    }

    fn keep_addresses(&mut self, node: &str, wish: &mut Object, present: &Present<'_>) {
        let key = format!("nodes/{node}/addresses");
        let listed = wish.values.remove(&key);
        let Some(present) = present.get(key.as_str()).copied() else {
            return;
        };
        if let Some(listed) = listed.filter(|listed| listed != present) {
            self.remarks.push(format!(
                "{node} keeps its address {present}. To change it: qctl node set {node} address={listed}"
            ));
        }
        wish.values.insert(key, present.clone());
    }

    fn keep_wanted(&mut self, group: &str, wish: &mut Object, present: &Present<'_>) {
        let resources = wish.resources(group);
        let resources = resources.map(|name| format!("{group}/resources/{name}"));
        for above in resources.chain([group.to_owned()]).collect::<Vec<_>>() {
            let key = format!("{above}/wanted");
            let present = present.get(key.as_str()).and_then(|value| value.flag());
            let listed = wish.values.remove(&key).and_then(|value| value.flag());
            if listed.is_none() && present == Some(false) {
                let name = above.trim_start_matches("groups/");
                let name = name.replacen("/resources/", ".", 1);
                self.remarks.push(format!(
                    "{name} stays stopped, because the file does not say wanted = true"
                ));
            }
            let wanted = listed.or(present).unwrap_or(true);
            // A resource that runs needs no such key.
            if above == group || !wanted || present == Some(true) {
                wish.values.insert(key, Value::Flag(wanted));
            }
        }
    }

    fn keep_secret(&mut self, key: &str, wish: &mut Object, present: &Present<'_>) {
        if wish.values.contains_key(key) {
            return;
        }
        if let Some(value) = present.get(key) {
            wish.values.insert(key.to_owned(), (*value).clone());
            return;
        }
        self.secrets.push(key.to_owned());
        // Keep the resource stopped, since a service without its password may admit any client.
        let names: Vec<&str> = key.split('/').collect();
        if let ["groups", group, "resources", resource, "parameters", _] = names[..] {
            let above = format!("groups/{group}/resources/{resource}");
            let wanted = format!("{above}/wanted");
            let is_new = !present.contains_key(format!("{above}/kind").as_str());
            let is_stopped = present.get(wanted.as_str()) == Some(&&Value::Flag(false));
            if (is_new || is_stopped) && wish.values.insert(wanted, false.into()).is_none() {
                self.remarks.push(format!(
                    "{group}.{resource} is stopped until its secrets are set. Then: qctl resource start {group}.{resource}"
                ));
            }
        }
    }

    fn remove_others(&mut self, file: &Configuration, database: &Database) {
        let views = database.views();
        let name = &views.cluster.name;
        let is_ours = file.cluster.as_ref().is_none_or(|cluster| cluster == name);
        if let Some(other) = file.cluster.as_ref().filter(|_| !is_ours) {
            self.remarks.push(format!(
                "the file describes the cluster {other:?} and this is {name}, so what it does not list stays"
            ));
        }
        let prefixes = file.section("networks").filter_map(|(name, network)| {
            let prefix = network.values.get(&format!("networks/{name}/prefix"))?;
            prefix.text()?.parse().ok()
        });
        let prefixes: Vec<quorum_core::views::Prefix> = prefixes.collect();
        let addresses = views.nodes.values().flat_map(|node| &node.addresses);
        let addresses = addresses.filter_map(|address| address.parse().ok());
        let addresses: Vec<SocketAddr> = addresses.collect();
        let prunes = file.prune && is_ours;
        for object in objects_in(database) {
            let goes = match object.split_once('/') {
                _ if file.objects.contains_key(&object) => false,
                Some(("nodes", node)) => {
                    if prunes {
                        self.remarks.push(format!(
                            "the file does not list the node {node}, which stays. To remove it: qctl node evict {node}"
                        ));
                    }
                    false
                }
                // Remove a network that the file lists under another name. Do not prune one in
                // which a node has an address, since it would be rediscovered at once.
                Some(("networks", network)) => views.networks.get(network).is_some_and(|network| {
                    let is_used = addresses.iter().any(|one| network.prefix.has(one.ip()));
                    prefixes.contains(&network.prefix) || prunes && !is_used
                }),
                Some(_) | None => prunes,
            };
            if goes {
                self.removed.push(object);
            }
        }
        // Remove an application key after its children, which would otherwise have to be rewritten.
        self.removed.sort_by(|one, other| {
            let is_app = |key: &str| Key::is_an_applications(key);
            (is_app(one), other).cmp(&(is_app(other), one))
        });
    }
}

/// The configuration of one object in the database.
type Present<'a> = BTreeMap<&'a str, &'a Value>;
