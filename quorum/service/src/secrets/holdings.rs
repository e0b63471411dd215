//! This node's values in memory, and which nodes lack which secrets.

use super::store;
use crate::base::Context;
use crate::base::client::Ask;
use crate::base::secrets::{Holdings, SecretValue};
use quorum_api::extensible::Fields;
use quorum_api::requests::{SecretInfo, SecretList};
use quorum_arbiter::host::node_files::Places;
use quorum_core::ids::NodeNumber;
use quorum_core::secret::{self, SecretId, SecretUse};
use quorum_core::verdict::{ClusterDetails, Condition};
use quorum_core::views::Subset;
use std::collections::{BTreeMap, BTreeSet};

impl Holdings {
    pub(crate) fn load(places: &Places, cluster: &str) -> Self {
        let mut holdings = Self::default();
        for (id, value) in store::load(places, cluster) {
            holdings.insert(id, value);
        }
        holdings
    }

    pub(super) fn insert(&mut self, id: SecretId, value: SecretValue) {
        self.exchange.on_stored(id.clone());
        self.values.insert(id, value);
    }
}

/// Returns the current value of a secret, or a message for the operator.
pub(crate) fn read(cx: &Context, name: &str) -> Result<SecretValue, String> {
    let id = SecretId::current(cx.node.replica().database(), name);
    let id = id.ok_or_else(|| secret::unknown_secret_text(name).text)?;
    let value = cx.secrets.values.get(&id).cloned();
    value.ok_or_else(|| format!("the current value of the secret {name} is missing"))
}

/// Returns the names of the online nodes that lack the current value of a secret.
pub(crate) fn nodes_lacking(cx: &Context, name: &str) -> Vec<String> {
    let id = SecretId::current(cx.node.replica().database(), name);
    online_names(cx, |node| id.as_ref().is_none_or(|id| !has(cx, node, id)))
}

pub(super) fn has(cx: &Context, node: NodeNumber, id: &SecretId) -> bool {
    if node == cx.me {
        cx.secrets.values.contains_key(id)
    } else {
        cx.secrets.exchange.peer_has(node, id)
    }
}

/// Returns the other nodes that may receive secrets: the members that are not being evicted.
pub(super) fn recipients(cx: &Context) -> BTreeSet<NodeNumber> {
    let members = cx.members();
    let nodes = cx.node.views().nodes.values().filter(|node| !node.evicted);
    nodes
        .map(|node| node.number)
        .filter(|node| members.contains(node))
        .collect()
}

fn online_names(cx: &Context, is_selected: impl Fn(NodeNumber) -> bool) -> Vec<String> {
    let mut nodes = recipients(cx);
    nodes.insert(cx.me);
    nodes.retain(|node| is_selected(*node));
    nodes.into_iter().map(|node| cx.name_of(node)).collect()
}

pub(super) fn unfit_groups(cx: &Context) -> BTreeMap<String, String> {
    let mut unfit = BTreeMap::new();
    if SecretId::all_current(cx.node.replica().database()).all(|id| has(cx, cx.me, &id)) {
        return unfit;
    }
    for group in cx.node.views().groups_in(Subset::WithSecrets) {
        for resource in group.resources.values().filter(|one| one.wanted) {
            if let Some(why) = SecretUse::of(resource).find_map(|one| read(cx, one.secret).err()) {
                unfit.insert(group.name.clone(), format!("{}: {why}", resource.name));
            }
        }
    }
    unfit
}

/// Returns a condition for each secret that an online node lacks.
pub(crate) fn conditions(cx: &Context) -> impl Iterator<Item = Condition> {
    let online = recipients(cx).len() + 1;
    SecretId::all_current(cx.node.replica().database()).filter_map(move |id| {
        let (secret, nodes) = (id.name().to_owned(), nodes_lacking(cx, id.name()));
        let details = match nodes.len() {
            0 => return None,
            count if count == online => ClusterDetails::SecretLost { secret },
            _ => ClusterDetails::SecretMissing { secret, nodes },
        };
        Some(details.into_condition())
    })
}

/// Replies with the list of secrets.
pub(crate) fn show(cx: &Context, ask: Ask) {
    let database = cx.node.replica().database().reader_snapshot();
    let describe = |id: SecretId| {
        SecretInfo::from(Fields::<SecretInfo> {
            name: id.name().to_owned(),
            stored_on: online_names(cx, |node| has(cx, node, &id)),
            missing_on: nodes_lacking(cx, id.name()),
            used_by: Vec::new(),
        })
    };
    let mut secrets: Vec<SecretInfo> = SecretId::all_current(&database).map(describe).collect();
    ask.reply.answer_in_background(move || {
        for one in &mut secrets {
            one.used_by = secret::users(&database, &one.name);
        }
        SecretList::from(Fields::<SecretList> { secrets })
    });
}
