//! Changes of the database as sentences: "root@a stopped web".
//!
//! The log records what changed, not which command changed it. This module therefore infers the
//! verb from the changed keys. It prints no parameter, and only the harmless part of a setting.

use quorum_core::change::ADMISSION_REASON;
use quorum_core::database::{Effect, Value};
use quorum_core::secret;
use quorum_core::views::split_instance_name;
use quorum_core::views::{FieldWriter, form_of};
use std::collections::BTreeMap;

/// A sentence names at most this many objects, resources or settings.
const NAMES_PER_SENTENCE_MAX: usize = 4;

/// The changes below one object: the rest of each key, and its new value unless it was deleted.
struct Changes<'a>(Vec<(Vec<&'a str>, Option<&'a Value>)>);

/// Returns the sentence for a change. `who` is `user@node` for an operator, and otherwise names a
/// component of the cluster.
pub(crate) fn describe_change(who: &str, reason: &str, effects: &[Effect]) -> String {
    let operator = who.rsplit_once('@');
    if operator.is_none() && !reason.is_empty() {
        return reason.to_owned();
    }
    let (user, from) = operator.unwrap_or((who, ""));
    let objects = group_by_object(effects);
    let is_admitted = |changes: &Changes<'_>| changes.new_value_of("fingerprint").is_some();
    let admitted = objects.get(&("nodes", user)).is_some_and(is_admitted);
    if admitted && (reason == ADMISSION_REASON) {
        return format!("{user} joined the cluster from {from}");
    }
    let actions =
        crate::roll::events::describe(effects).unwrap_or_else(|| describe_actions(&objects));
    let mut sentence = format!("{who} {actions}");
    if !reason.is_empty() {
        sentence += &format!(": {reason}");
    }
    sentence
}

type Objects<'a> = BTreeMap<(&'a str, &'a str), Changes<'a>>;

fn group_by_object(effects: &[Effect]) -> Objects<'_> {
    let mut objects = Objects::new();
    for effect in effects.iter().filter(|effect| !effect.concerns_history()) {
        let (key, value) = match effect {
            Effect::Set(key, value) => (key, Some(value)),
            Effect::Delete(key) => (key, None),
        };
        let mut names = key.names();
        let kind = names.next().unwrap_or_default();
        let name = if kind == "cluster" {
            None
        } else {
            names.next()
        };
        let object = objects.entry((kind, name.unwrap_or_default()));
        let changes = object.or_insert_with(|| Changes(Vec::new()));
        changes.0.push((names.collect(), value));
    }
    objects.remove(&(secret::ROOT, secret::LAST_REMOVAL));
    // Changes to instances are a mere consequence if anything else has changed.
    let is_instance =
        |(kind, name): &(&str, &str)| *kind == "groups" && split_instance_name(name).is_some();
    if !objects.keys().all(is_instance) {
        objects.retain(|object, _| !is_instance(object));
    }
    objects
}

fn describe_actions(objects: &Objects<'_>) -> String {
    if let Some(level) = objects
        .get(&("cluster", ""))
        .and_then(|one| one.new_value_of("level"))
    {
        return format!("raised the cluster's protocol level to {level}");
    }
    let nodes = objects.iter().filter(|((kind, _), _)| *kind == "nodes");
    let old = nodes.clone().find(|(_, changes)| changes.deletes_object());
    let new = nodes
        .clone()
        .find(|(_, one)| one.new_value_of("number").is_some());
    if let (Some(((_, old), _)), Some(((_, new), _))) = (old, new) {
        return format!("renamed {old} to {new}");
    }
    let mut groups = objects.iter().filter(|((kind, _), _)| *kind == "groups");
    let old = groups.clone().find(|(_, one)| one.deletes_object());
    // Only a rename writes the last node of one group while it deletes another.
    let new = groups.find(|(_, one)| one.new_value_of("last").is_some());
    if let (Some(((_, old), _)), Some(((_, new), _))) = (old, new) {
        return format!("renamed {old} to {new}");
    }
    // List nodes first, because changes to nodes cause changes to groups.
    let others = objects.iter().filter(|((kind, _), _)| *kind != "nodes");
    let actions = nodes.chain(others).map(|(&(kind, name), changes)| {
        let action = match kind {
            "cluster" => Some(changes.describe_cluster()),
            "nodes" => changes
                .describe_node(name)
                .or_else(|| changes.describe_watchdog(name)),
            "groups" => changes.describe_group(name),
            "access" => Some("changed the HTTPS access settings".to_owned()),
            "tokens" if changes.deletes_object() => Some(format!("revoked token {name}")),
            "tokens" if changes.new_value_of("sha256").is_none() => {
                Some(format!("changed token {name}"))
            }
            "tokens" => Some(format!("granted token {name}")),
            secret::ROOT if changes.deletes_object() => Some(format!("removed secret {name}")),
            secret::ROOT => Some(format!("set secret {name}")),
            "apps" => Some(format!("changed apps/{name}")),
            "networks" if changes.new_value_of("prefix").is_some() => {
                Some(format!("added network {name}"))
            }
            _ => None,
        };
        action.unwrap_or_else(|| changes.describe_settings(kind, name))
    });
    format_list(actions.collect())
}

fn format_list(mut parts: Vec<String>) -> String {
    if parts.len() > NAMES_PER_SENTENCE_MAX {
        let more = parts.len() - NAMES_PER_SENTENCE_MAX;
        parts.truncate(NAMES_PER_SENTENCE_MAX);
        parts.push(format!("and {more} more"));
    }
    parts.join(", ")
}

impl Changes<'_> {
    fn new_value_of(&self, field: &str) -> Option<&Value> {
        let mut all = self.0.iter();
        all.find_map(|(names, value)| value.filter(|_| names[..] == [field]))
    }

    fn deletes(&self, field: &str) -> bool {
        let mut all = self.0.iter();
        all.any(|(names, value)| value.is_none() && names[..] == [field])
    }

    fn deletes_object(&self) -> bool {
        self.0.iter().any(|(names, _)| names.is_empty())
    }

    fn describe_cluster(&self) -> String {
        let settings = ["promise_s", "tolerate_s", "retry", "accept_no_barrier"].into_iter();
        let settings =
            settings.filter_map(|name| Some(format!("{name}={}", self.new_value_of(name)?)));
        let settings = Vec::from_iter(settings);
        if self.new_value_of("stopped").is_some() {
            "stopped the cluster".to_owned()
        } else if self.deletes("stopped") {
            "started the cluster".to_owned()
        } else if !settings.is_empty() {
            format!("set {} for the cluster", settings.join(" "))
        } else if let Some(disks) = self.new_value_of("no_aptpl_disks") {
            format!("accepted quorum disks without APTPL: {disks}")
        } else if let Some(node) = self.new_value_of("disk_to") {
            format!("handed the quorum disk to {node}")
        } else if let Some(disk) = self.new_value_of("next_disk_name") {
            format!("chose {disk} as the next quorum disk")
        } else {
            "changed the cluster".to_owned()
        }
    }

    fn describe_node(&self, name: &str) -> Option<String> {
        Some(if self.new_value_of("evicted").is_some() {
            format!("evicted {name}")
        } else if self.new_value_of("leaving").is_some() {
            format!("asked {name} to leave the cluster")
        } else if self.new_value_of("paused").is_some() {
            format!("paused {name}")
        } else if self.deletes("paused") || self.deletes("leaving") {
            format!("resumed {name}")
        } else if self.new_value_of("power").is_some() || self.deletes("power") {
            format!("changed the power devices of {name}")
        } else if self.new_value_of("off_confirmed").is_some() {
            format!("confirmed that {name} is off")
        } else if self.new_value_of("off_test").is_some() {
            format!("asked for a fencing test of {name}")
        } else if self.new_value_of("off_demand").is_some() {
            format!("asked for {name} to be switched off")
        } else if self.deletes("losses") {
            format!("cleared the failure history of {name}")
        } else {
            return None;
        })
    }

    fn describe_watchdog(&self, node: &str) -> Option<String> {
        let failure = self
            .new_value_of("watchdog_problem")
            .or_else(|| self.new_value_of("watchdog_test_failure"));
        Some(if self.deletes("watchdog") {
            format!("removed the watchdog of {node}")
        } else if let Some(why) = failure {
            format!("cannot use its watchdog: {why}")
        } else if let Some(ms) = self.new_value_of("watchdog_reset_ms") {
            format!("passed the watchdog test: it was reset after {ms} ms")
        } else if self.new_value_of("watchdog_test").is_some() {
            format!("began a test that lets the watchdog reset {node}")
        } else {
            format!(
                "checked its {} watchdog",
                self.new_value_of("watchdog_kind")?
            )
        })
    }

    fn describe_group(&self, name: &str) -> Option<String> {
        if self.new_value_of("restored").is_some() {
            return Some(format!("restored {name} from a backup"));
        }
        if self.new_value_of("refills").is_some() {
            return Some(format!("requested a rebuild of a standby of {name}"));
        }
        if self.new_value_of("accepted").is_some() {
            return Some(format!(
                "accepted data loss and started {name} from one of its copies"
            ));
        }
        let resources = self.resources();
        let is_new = |one: &Changes<'_>| one.new_value_of("kind").is_some();
        let wanted = self.new_value_of("wanted").and_then(Value::flag);
        let verb = if self.deletes_object() || self.new_value_of("deleting").is_some() {
            "deleted"
        } else if wanted.is_some() && resources.values().any(is_new) {
            "created"
        } else if wanted == Some(false) {
            "stopped"
        } else if !resources.is_empty() {
            let actions = resources.iter();
            let actions = actions.map(|(one, how)| format!("{} {name}.{one}", how.resource_verb()));
            return Some(format_list(actions.collect()));
        } else if self.new_value_of("foreign_guests").is_some() || self.deletes("foreign_guests") {
            "adopted or released a manually started guest of"
        } else if wanted == Some(true) || self.deletes("failed") {
            "started"
        } else if self.new_value_of("hold").is_some() {
            "put a hold on"
        } else if self.deletes("hold") {
            "released the hold on"
        } else if self.new_value_of("freed").is_some() {
            "confirmed that the assigned node no longer runs"
        } else if self.new_value_of("restart").is_some()
            || self.new_value_of("target").is_some()
                && self.new_value_of("target") == self.new_value_of("back")
        {
            "restarted"
        } else if let Some(node) = self.new_value_of("target") {
            return Some(format!("moved {name} to {node}"));
        } else if self.new_value_of("released").is_some() {
            "moved"
        } else {
            return None;
        };
        Some(format!("{verb} {name}"))
    }

    fn resources(&self) -> BTreeMap<&str, Changes<'_>> {
        let mut resources: BTreeMap<&str, Changes<'_>> = BTreeMap::new();
        for (names, value) in &self.0 {
            if let ["resources", resource, rest @ ..] = &names[..] {
                let changes = resources.entry(resource).or_insert(Changes(Vec::new()));
                changes.0.push((rest.to_vec(), *value));
            }
        }
        resources
    }

    fn resource_verb(&self) -> &'static str {
        if self.new_value_of("kind").is_some() {
            "added"
        } else if self.deletes_object() {
            "removed"
        } else if self.new_value_of("wanted").is_some() {
            "stopped"
        } else if self.deletes("wanted") {
            "started"
        } else if self.new_value_of("cleared").is_some() && self.0.len() == 1 {
            "cleared"
        } else {
            "changed"
        }
    }

    /// Describes a change to any kind of object by listing the user settings that it changes.
    fn describe_settings(&self, kind: &str, name: &str) -> String {
        let object = format!("{} {name}", kind.trim_end_matches('s'));
        if self.deletes_object() {
            return format!("removed {object}");
        }
        let settings = self.0.iter().filter_map(|(names, value)| {
            let [field] = names[..] else {
                return Some(names.join("/"));
            };
            let declared = form_of(&format!("{kind}/{name}/{field}"));
            let declared = declared.filter(|one| one.by == FieldWriter::People)?;
            let Some(value) = value else {
                return Some(format!("{field}=(default)"));
            };
            let concealed = declared.form.content().conceal_value(value, "…");
            Some(format!("{field}={}", concealed.as_ref().unwrap_or(value)))
        });
        let settings: Vec<String> = settings.collect();
        if settings.is_empty() {
            return format!("changed {object}");
        }
        format!("set {} for {object}", format_list(settings))
    }
}

#[cfg(test)]
mod tests {
    use super::describe_change;
    use quorum_core::database::{Effect, Value};

    /// `KEY=VALUE` sets, and a key alone deletes.
    fn parse_effects(changes: &str) -> Vec<Effect> {
        let effect = |change: &str| {
            let Some((key, value)) = change.split_once('=') else {
                return Effect::Delete(change.parse().expect("a key"));
            };
            let value = value.parse::<bool>().map_or(value.into(), Value::from);
            Effect::Set(key.parse().expect("a key"), value)
        };
        changes.split(' ').map(effect).collect()
    }

    #[test]
    fn the_verb_is_recovered_from_the_keys_and_no_parameter_is_repeated() {
        for (changes, action) in [
            (
                "groups/web/wanted=false groups/web/released=true",
                "stopped web",
            ),
            ("groups/web/target=b groups/web/back=a", "moved web to b"),
            ("groups/web/target=a groups/web/back=a", "restarted web"),
            ("groups/db", "deleted db"),
            (
                "groups/db/prefer=b groups/db/only",
                "set prefer=b, only=(default) for group db",
            ),
            (
                "groups/db/resources/server/parameters/password=x",
                "changed db.server",
            ),
            (
                "alerts/mail/parameters/password=x",
                "set parameters/password for alert mail",
            ),
            (
                "groups/web/target=b nodes/b/paused",
                "resumed b, moved web to b",
            ),
            ("nodes/c/number=2 nodes/b", "renamed b to c"),
            ("groups/shop/last=a groups/web", "renamed web to shop"),
            ("cluster/stopped=true", "stopped the cluster"),
        ] {
            let sentence = describe_change("root@a", "", &parse_effects(changes));
            assert_eq!(sentence, format!("root@a {action}"));
        }
    }

    #[test]
    fn reason_follows_an_operator_action_and_replaces_an_automatic_one() {
        let paused = parse_effects("nodes/b/paused=true");
        let sentence = describe_change("anna@a", "new kernel", &paused);
        assert_eq!(sentence, "anna@a paused b: new kernel");
        let sentence = describe_change("failover", "a was lost: web goes to b", &paused);
        assert_eq!(sentence, "a was lost: web goes to b");
    }
}
