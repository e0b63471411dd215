//! Changes to the cluster, its nodes and its networks.

use super::moves::group_key;
use super::validator::{
    Validated, Validator, apply_settings, check_new_name, format_name_list, refuse,
};
use super::{Setting, code};
use crate::database::{Refusal, RefusalKind};
use crate::ids::NodeNumber;
use crate::level::FINGERPRINT_PREFIX;
use crate::level::Level;
use crate::placement::{Obstacle, can_own, may_run};
use crate::views::{Edit, Group, Subset, fields_of, key};
use quorum_advice::{Step, advice};

impl Validator<'_> {
    pub(super) fn create_cluster(
        &self,
        [name, disk, mode, profile]: [&String; 4],
        node: &str,
        fingerprint: &str,
        addresses: &[String],
    ) -> Validated {
        check_new_name("cluster", name)?;
        if !self.views().cluster.name.is_empty() {
            let text = format!("cluster {} already exists", self.views().cluster.name);
            return Err(refuse(code::REFUSED, text));
        }
        let mut edit = self.edit();
        for (field, value) in [
            ("name", name),
            ("disk", disk),
            ("mode", mode),
            ("profile", profile),
        ] {
            self.set_parsed(&mut edit, &["cluster", field], value)?;
        }
        edit.set(
            key(&["cluster", "level"]),
            i64::from(Level::OLDEST.number()),
        );
        self.write_node(&mut edit, node, NodeNumber(1), fingerprint, addresses)?;
        Ok(edit.into_effects())
    }

    /// Parses `value` according to its field and sets it. Used for keys that have a dedicated
    /// command.
    pub(super) fn set_parsed(
        &self,
        edit: &mut Edit<'_>,
        names: &[&str],
        value: &str,
    ) -> Validated<()> {
        let key = key(names);
        let field = crate::views::form_of(key.as_str()).expect("only known keys are set");
        let value = field.form.parse(value);
        let value =
            value.map_err(|why| refuse(code::USAGE, format!("the {} {why}", field.name)))?;
        edit.set(key, value);
        Ok(())
    }

    fn write_node(
        &self,
        edit: &mut Edit<'_>,
        node: &str,
        number: NodeNumber,
        fingerprint: &str,
        addresses: &[String],
    ) -> Validated<()> {
        check_new_name("node", node)?;
        edit.set(key(&["nodes", node, "number"]), i64::from(number.0));
        let stored = format!("{FINGERPRINT_PREFIX}{fingerprint}");
        self.set_parsed(edit, &["nodes", node, "fingerprint"], &stored)?;
        self.mark_former_disk_lost(edit, node, fingerprint);
        self.set_parsed(edit, &["nodes", node, "addresses"], &addresses.join(","))
    }

    /// Sets or clears the cluster's `stopped` flag. While it is set, groups keep their desired
    /// state but do not run.
    pub(super) fn stop_cluster(&self, stop: bool) -> Vec<crate::database::Effect> {
        let mut edit = self.edit();
        let stopped = key(&["cluster", "stopped"]);
        if stop {
            edit.set(stopped, true);
        } else {
            edit.delete(stopped);
        }
        edit.into_effects()
    }

    fn check_key_is_unique(&self, name: &str, fingerprint: &str) -> Validated<()> {
        let mut others = self.views().nodes.values().filter(|node| node.name != name);
        let Some(duplicate) = others.find(|node| node.fingerprint.as_deref() == Some(fingerprint))
        else {
            return Ok(());
        };
        let text = format!(
            "this machine has the same key as node {} and may be a clone of it. Give this machine \
             its own key, or name it {}",
            duplicate.name, duplicate.name
        );
        Err(refuse(code::REFUSED, text))
    }

    /// Refuses a new machine or key for a node whose groups may still run with the old one.
    fn check_has_stopped(&self, name: &str) -> Validated<()> {
        if self.seen.is_certainly_stopped(name) {
            return Ok(());
        }
        let text =
            format!("the old {name} is online, or was a moment ago. Switch it off, and try again");
        Err(Refusal::of_kind(RefusalKind::LeaseNotExpired, text))
    }

    pub(super) fn renew_key(
        &self,
        name: &str,
        former: &str,
        fingerprint: &str,
        addresses: &[String],
    ) -> Validated {
        let views = self.views();
        let old = views.nodes.get(name);
        let Some(old) = old.filter(|old| old.fingerprint.as_deref() == Some(former)) else {
            return self.admit_node(name, fingerprint, addresses, false);
        };
        self.check_key_is_unique(name, fingerprint)?;
        let has_left =
            old.leaving && name != self.seen.owner && self.groups_on(name).next().is_none();
        if !has_left {
            self.check_has_stopped(name)?;
        }
        let mut edit = self.edit();
        edit.delete(key(&["nodes", name, "leaving"]));
        self.write_node(&mut edit, name, old.number, fingerprint, addresses)?;
        Ok(edit.into_effects())
    }

    pub(super) fn admit_node(
        &self,
        name: &str,
        fingerprint: &str,
        addresses: &[String],
        replaces: bool,
    ) -> Validated {
        check_new_name("node", name)?;
        self.check_key_is_unique(name, fingerprint)?;
        let nodes = self.views().nodes.values();
        let mut edit = self.edit();
        let Some(old) = self.views().nodes.get(name) else {
            let taken: Vec<NodeNumber> = nodes.map(|node| node.number).collect();
            let free = (1..=u8::MAX)
                .map(NodeNumber)
                .find(|number| !taken.contains(number));
            let free = free.ok_or_else(|| refuse(code::REFUSED, "all node numbers are in use"))?;
            self.write_node(&mut edit, name, free, fingerprint, addresses)?;
            edit.set(key(&["nodes", name, "admitted"]), self.position.to_string());
            return Ok(edit.into_effects());
        };
        if old.evicted && !replaces {
            let text = format!(
                "{name} was evicted a moment ago, and its last lease may still be valid: repeat the command in a few seconds"
            );
            return Err(Refusal::of_kind(RefusalKind::LeaseNotExpired, text));
        }
        if old.fingerprint.as_deref() != Some(fingerprint) || old.evicted {
            if !replaces {
                let text = advice!(
                    "node {name} already exists with a different key. To replace it with this \
                     machine: {}",
                    Step::invite_replacement(name)
                );
                return Err(refuse(code::REFUSED, text));
            }
            self.check_has_stopped(name)?;
            self.check_fenced(name)?;
            super::power::distrust_inherited_devices(&mut edit, old);
            self.forget_copies_on(&mut edit, name);
            super::watchdog::forget_results(&mut edit, name);
            self.skip_replaced_node(&mut edit, old);
            for state in ["evicted", "life", "losses"] {
                edit.delete(key(&["nodes", name, state]));
            }
        }
        // The node may have left earlier.
        edit.delete(key(&["nodes", name, "leaving"]));
        self.write_node(&mut edit, name, old.number, fingerprint, addresses)?;
        Ok(edit.into_effects())
    }

    /// Allows the guests that are leaving `node` to try every target again, even if an earlier
    /// migration to it failed. Otherwise those guests would stay on the node or be shut down.
    fn try_all_targets_again(&self, edit: &mut Edit<'_>, node: &str) {
        let mut nodes = self.views().nodes.get(node).into_iter();
        if nodes.any(|node| node.leaving) {
            return;
        }
        for group in self.groups_on(node) {
            if !group.stayed.is_empty() {
                edit.delete(group_key(group, "stayed"));
            }
        }
    }

    pub(super) fn pause(&self, name: &str, keep: bool) -> Validated {
        self.node(name)?;
        let leaves = |group: &&Group| !keep && !group.keeps_running && !group.held;
        for group in self.groups_on(name).filter(leaves) {
            self.check_move_loses_nothing(group)?;
        }
        let mut edit = self.edit();
        self.try_all_targets_again(&mut edit, name);
        edit.set(key(&["nodes", name, "paused"]), true);
        if keep {
            edit.set(key(&["nodes", name, "keep"]), true);
        } else {
            edit.delete(key(&["nodes", name, "keep"]));
        }
        if let Some(successor) = self.successor_of(name, keep) {
            self.request_handover(&mut edit, successor);
        }
        Ok(edit.into_effects())
    }

    /// Returns the node that gets the quorum disk when `name` is paused. Returns `None` if `name`
    /// is not the owner, a group on the disk must stay, or no other node can take over.
    fn successor_of(&self, name: &str, keep: bool) -> Option<&str> {
        let views = self.views();
        let on_disk = views
            .groups_in(Subset::OnQuorumDisk)
            .filter(|group| group.node().is_some());
        let stays = on_disk.clone().any(|group| keep || group.held);
        if self.seen.owner != name || stays {
            return None;
        }
        let candidates = views.nodes.values().filter(|node| {
            let may_own = node.admitted.is_none() && !node.evicted && !node.leaving;
            let is_able = node.name != name && can_own(views, self.seen, &node.name);
            let may_run = |group| may_run(self.database, self.seen, group, node);
            may_own && is_able && !node.is_withdrawn() && on_disk.clone().all(may_run)
        });
        let successor = candidates.min_by_key(|node| node.number)?;
        Some(&successor.name)
    }

    pub(super) fn resume(&self, name: &str, failback: bool) -> Validated {
        self.node(name)?;
        let mut edit = self.edit();
        for flag in ["paused", "keep", "leaving", "watchdog_test"] {
            edit.delete(key(&["nodes", name, flag]));
        }
        let mut effects = edit.into_effects();
        if !failback {
            return Ok(effects);
        }
        let resumed = self.database.with(&effects);
        let resumed = Validator::new(&resumed, self.seen, self.position);
        let away = self.views().groups.values().filter(|group| {
            let runs_elsewhere = group
                .assignment
                .as_ref()
                .is_some_and(|present| !present.released && present.node != name);
            let can_return = runs_elsewhere
                && group.wanted
                && !group.held
                && group.migration_copy_node().is_none();
            can_return && group.was_moved_from(name) && !group.is_on_quorum_disk()
        });
        let mut edit = self.edit();
        for group in away {
            // Do not stop a group that could not run on the resumed node.
            let obstacles = resumed.standing(group).obstacles;
            match obstacles.iter().find(|(node, _)| node == name) {
                None => self.move_or_migrate(&mut edit, group, name),
                // The planner releases the group once the node's instances have started.
                Some((_, Obstacle::InstanceNotOnline(_))) => {
                    edit.set(group_key(group, "target"), name);
                }
                Some(_) => {}
            }
        }
        effects.extend(edit.into_effects());
        Ok(effects)
    }

    pub(super) fn leave_cluster(&self, name: &str) -> Validated {
        self.node(name)?;
        let held = self.groups_on(name).filter(|group| group.held);
        let held: Vec<&Group> = held.collect();
        if let Some(first) = held.first() {
            let (_, next) = self.describe_hold(first);
            let text = advice!(
                "{name} has held groups that would stop with it: {}. To let them move: {}",
                format_name_list(held.iter().map(|group| &group.name)),
                next
            );
            return Err(refuse(code::REFUSED, text));
        }
        let mut edit = self.edit();
        self.try_all_targets_again(&mut edit, name);
        edit.set(key(&["nodes", name, "leaving"]), true);
        // Record the incarnation of the leaving node now. If it were recorded later, it would look
        // new, as if the node had returned.
        if let Some(incarnation) = self.seen.nodes.get(name).and_then(|seen| seen.incarnation) {
            edit.set(
                key(&["nodes", name, "life"]),
                format!("{:016x}", incarnation.0),
            );
        }
        Ok(edit.into_effects())
    }

    pub(super) fn clear_node(&self, name: &str) -> Validated {
        self.node(name)?;
        let mut edit = self.edit();
        edit.delete(key(&["nodes", name, "losses"]));
        Ok(edit.into_effects())
    }

    pub(super) fn add_network(&self, name: &str, prefix: &str) -> Validated {
        check_new_name("network", name)?;
        let mut networks = self.views().networks.values();
        let known =
            networks.find(|known| (known.name == name) != (known.prefix.to_string() == prefix));
        if let Some(known) = known {
            let text = format!(
                "network {} already exists with prefix {}",
                known.name, known.prefix
            );
            return Err(refuse(code::REFUSED, text));
        }
        let mut edit = self.edit();
        self.set_parsed(&mut edit, &["networks", name, "prefix"], prefix)?;
        Ok(edit.into_effects())
    }

    /// Removes a network, so that its addresses get no special treatment. It is discovered again if
    /// nodes have addresses in it.
    pub(super) fn remove_network(&self, name: &str) -> Validated {
        let users: Vec<&str> = self
            .views()
            .configured_groups()
            .filter(|group| group.reaches.iter().any(|one| one == name))
            .map(Group::configured_name)
            .collect();
        if let Some(first) = users.first() {
            let text = advice!(
                "{name} is used by {}. First remove it from \"reaches\": {}",
                format_name_list(&users),
                Step::set_group(first, "reaches=NETWORKS")
            );
            return Err(refuse(code::REFUSED, text));
        }
        let mut edit = self.edit();
        if self.views().networks.contains_key(name) {
            edit.delete(key(&["networks", name]));
        }
        Ok(edit.into_effects())
    }

    pub(super) fn set_network(&self, name: &str, settings: &[Setting]) -> Validated {
        if !self.views().networks.contains_key(name) {
            return Err(self.missing_object_refusal("network", "networks", name));
        }
        let mut edit = self.edit();
        apply_settings(
            &mut edit,
            &["networks", name],
            fields_of("networks"),
            settings,
        )?;
        Ok(edit.into_effects())
    }
}

/// The reason of a transaction that admits an invited machine. Logs store it.
pub const ADMISSION_REASON: &str = "invited";
