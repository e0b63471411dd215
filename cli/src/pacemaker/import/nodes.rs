//! Translates nodes. Their attributes become labels.

use super::capacity::utilization;
use super::cib::{Cib, Element, id, parse_flag, parse_score};
use super::cluster::RULE_OMISSION_REASON;
use super::credentials::may_hold_credential;
use super::draft::{Draft, Node};
use quorum_core::views::is_password_name;
use quorum_core::views::{NODES_MAX, check_name};

pub(super) fn translate<'a>(cib: &Cib<'a>, draft: &mut Draft, element: Element<'a>) {
    let uname = element.attribute("uname").unwrap_or_else(|| id(element));
    if matches!(element.attribute("type"), Some("remote" | "ping")) {
        return draft.omit(uname, "only full cluster nodes are translated");
    }
    if draft.node_named(uname).is_some() {
        return;
    }
    if draft.nodes.len() == NODES_MAX {
        return draft.omit(uname, format!("a cluster has at most {NODES_MAX} nodes"));
    }
    let name = draft.unique_name("node", uname);
    if name != uname {
        let reason = format!("this name cannot be used, so the node is renamed to {name}");
        draft.omit(uname, reason);
    }
    draft.file.add_node(&name);
    let mut node = Node {
        uname: uname.to_owned(),
        name,
        score: element.attribute("score").and_then(parse_score),
        capacity: utilization(cib, Some(element)),
        ..Node::default()
    };
    let attributes = cib.attributes(Some(element), "instance_attributes");
    for set in attributes.unread {
        draft.omit(set, RULE_OMISSION_REASON);
    }
    for (attribute, value) in attributes.pairs {
        match label(&node.name, attribute, value) {
            Ok(label) => node.labels.extend(label),
            Err(reason) => draft.omit(uname, reason),
        }
        node.attributes.insert(attribute.into(), value.into());
    }
    for (attribute, value) in [
        ("#uname", uname),
        ("#id", id(element)),
        ("#kind", "cluster"),
    ] {
        node.attributes.insert(attribute.into(), value.into());
    }
    let key = format!("nodes/{}/labels", node.name);
    if !node.labels.is_empty() && !draft.set(uname, &key, node.labels.clone().into()) {
        node.labels.clear();
    }
    draft.nodes.push(node);
}

/// Returns the label for a node attribute, or `None` if the attribute needs no translation.
fn label(node: &str, attribute: &str, value: &str) -> Result<Option<String>, String> {
    match attribute {
        "standby" | "maintenance" if parse_flag(value) != Some(true) => Ok(None),
        "standby" => Err(format!(
            "standby is not part of a qctl configuration; before you apply the file, run: qctl \
             node pause {node}"
        )),
        "maintenance" => Err(format!(
            "maintenance mode is not part of a qctl configuration; before you apply the file, \
             run: qctl node pause {node} --keep"
        )),
        // Agents store their promotion scores under this prefix.
        _ if attribute.starts_with("master-") => Ok(None),
        _ if is_password_name(attribute)
            || may_hold_credential(attribute, value)
            || check_name(attribute).and(check_name(value)).is_err() =>
        {
            Err(format!("the attribute {attribute} cannot be a label"))
        }
        _ => Ok(Some(format!("{attribute}:{value}"))),
    }
}
