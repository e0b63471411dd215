//! Shared code for validating changes: views of the newest database, and refusal messages.

use super::{Setting, Verb, code};
use crate::database::{Database, Effect, Refusal};
use crate::ids::Position;
use crate::placement::{Clock, Facts, Standing};
use crate::views::{Edit, Field, FieldWriter, Group, Node, Resource, Views, check_name, key};
use quorum_advice::{Advice, Step, advice};

pub(super) type Validated<T = Vec<Effect>> = Result<T, Refusal>;

pub(super) struct Validator<'a> {
    pub(super) database: &'a Database,
    pub(super) seen: &'a Facts,
    pub(super) position: Position,
}

impl<'a> Validator<'a> {
    pub(super) const fn new(database: &'a Database, seen: &'a Facts, position: Position) -> Self {
        Self {
            database,
            seen,
            position,
        }
    }

    pub(super) fn views(&self) -> &'a Views {
        self.database.views()
    }

    pub(super) fn validate_verb(&self, verb: &Verb) -> Validated {
        match verb {
            Verb::CreateCluster {
                name,
                disk,
                mode,
                profile,
                node,
                fingerprint,
                addresses,
            } => self.create_cluster([name, disk, mode, profile], node, fingerprint, addresses),
            Verb::StopCluster => Ok(self.stop_cluster(true)),
            Verb::StartCluster => Ok(self.stop_cluster(false)),
            Verb::AcceptNoAptpl { wwid } => self.accept_no_aptpl(wwid),
            Verb::WantDisk { disk } => self.request_disk_move(disk),
            Verb::WantDisks {
                disks,
                spares,
                present,
            } => self.request_disk_set(disks, spares, present),
            Verb::KeepDisk => Ok(self.cancel_disk_move()),
            Verb::MoveToDisk { wwid, since } => self.move_to_disk(wwid, *since),
            Verb::HoldCluster { until_ms } => Ok(self.hold_cluster_until(*until_ms)),
            Verb::HoldClusterFor { for_ms, at_ms } => self.hold_cluster_for(*for_ms, *at_ms),
            Verb::UnholdCluster => Ok(self.unhold_cluster()),
            Verb::RecordLossCause { node, at_ms, cause } => {
                self.record_loss_cause(node, *at_ms, cause)
            }
            Verb::RaiseLevel { level } => self.raise_level(*level),
            Verb::AdmitNode {
                node,
                fingerprint,
                addresses,
                replaces,
            } => self.admit_node(node, fingerprint, addresses, *replaces),
            Verb::RenewKey {
                node,
                former,
                fingerprint,
                addresses,
            } => self.renew_key(node, former, fingerprint, addresses),
            Verb::PauseNode { node, keep } => self.pause(node, *keep),
            Verb::ResumeNode { node, failback } => self.resume(node, *failback),
            Verb::LeaveNode { node } => self.leave_cluster(node),
            Verb::EvictNode { node, yes } => self.evict(node, *yes),
            Verb::AddPowerMethod {
                node,
                words,
                stays_off,
                trust,
            } => self.add_power_method(node, words, *stays_off, *trust),
            Verb::RemovePowerMethod { node, method } => self.remove_power_method(node, *method),
            Verb::FenceNode { node } => self.fence_node(node),
            Verb::TestFencing { node, method } => self.test_fencing(node, *method),
            Verb::ConfirmNodeOff { node } => self.confirm_node_off(node),
            Verb::DistrustPowerDevice { node, device } => self.distrust_power_device(node, device),
            Verb::ClearNode { node } => self.clear_node(node),
            Verb::RenameNode {
                node,
                name,
                addresses,
            } => self.rename_node(node, name, addresses),
            Verb::CreateGroup {
                group,
                settings,
                resources,
            } => self.create_group(group, settings, resources),
            Verb::RenameGroup { group, name } => self.rename_group(group, name),
            Verb::SetGroup { group, settings } => self.set_group(group, settings),
            Verb::DeleteGroup { group, yes } => self.delete_group(group, *yes),
            Verb::StartGroup { group } => self.start_group(group),
            Verb::StartGroupFrom {
                group,
                node,
                yes,
                at_ms,
            } => self.start_from_copy(group, node, *yes, *at_ms),
            Verb::RecordCopies {
                group,
                question,
                at_ms,
            } => self.record_copies(group, question, &[], None, *at_ms),
            Verb::RecordMarks {
                group,
                question,
                marks,
                quorum,
                at_ms,
            } => self.record_copies(group, question, marks, quorum.as_ref(), *at_ms),
            Verb::RestoreGroup {
                group,
                node,
                yes,
                at_ms,
            } => self.start_from_backup(group, node, *yes, *at_ms),
            Verb::RefillCopy {
                group,
                node,
                yes,
                at_ms,
            } => self.resync_standby(group, node, *yes, *at_ms),
            Verb::StopGroup { group } => self.stop_group(group),
            Verb::StopWithDependents { group } => self.stop_with_dependents(group),
            Verb::RecordShutdown { group } => self.record_shutdown(group),
            Verb::MoveDisplacing { group, to } => self.move_displacing(group, to.as_deref()),
            Verb::PauseDisplacing { node } => self.pause_displacing(node),
            Verb::RestartGroup { group } => self.restart_group(group),
            Verb::MoveGroup { group, to } => self.move_group(group, to.as_deref()),
            Verb::HoldGroup { group } => self.hold_group(group),
            Verb::UnholdGroup { group } => self.unhold_group(group),
            Verb::ReleaseGroup { group, node, yes } => self.release_group(group, node, *yes),
            Verb::AdoptGuest { group, yes } => self.adopt_guest(group, *yes),
            Verb::RecordForeignGuest { group, update } => self.record_foreign_guest(group, update),
            Verb::AddResource { group, resource } => self.add_resource(group, resource),
            Verb::SetResource {
                group,
                resource,
                settings,
            } => self.set_resource(group, resource, settings),
            Verb::RemoveResource { group, resource } => self.remove_resource(group, resource),
            Verb::StartResource { group, resource } => {
                self.set_resource_wanted(group, resource, true)
            }
            Verb::StopResource { group, resource } => {
                self.set_resource_wanted(group, resource, false)
            }
            Verb::ClearResource { group, resource } => self.clear_resource(group, resource),
            Verb::Follow {
                group,
                resource,
                paths,
            } => self.update_followed_paths(group, resource, paths, true),
            Verb::Unfollow {
                group,
                resource,
                paths,
            } => self.update_followed_paths(group, resource, paths, false),
            Verb::RecordFiles {
                group,
                resource,
                assignment,
                update,
            } => self.record_files(group, resource, *assignment, update),
            Verb::RedefineGuest {
                group,
                resource,
                settings,
            } => self.redefine_guest(group, resource, settings),
            Verb::RecordGuest {
                group,
                resource,
                assignment,
                seen,
                settings,
                running,
            } => self.record_guest(group, resource, (*assignment, seen), settings, running),
            Verb::SetWatchdog { node, settings } => self.set_watchdog(node, settings),
            Verb::RemoveWatchdog { node } => self.remove_watchdog(node),
            Verb::TestWatchdog { node, yes } => self.test_watchdog(node, *yes),
            Verb::RecordWatchdog { node, report } => self.record_watchdog(node, report),
            Verb::StartRoll {
                spec,
                nodes,
                yes,
                at_ms,
            } => self.start_roll(spec, nodes, *yes, *at_ms),
            Verb::HaltRoll => self.halt_roll(),
            Verb::RetryRoll { yes, at_ms } => self.retry_roll(*yes, *at_ms),
            Verb::SkipInRoll { node, yes } => self.skip_in_roll(node, *yes),
            Verb::CancelRoll { yes } => self.cancel_roll(*yes),
            Verb::RecordRoll { node, at, outcome } => self.record_roll(node, *at, outcome),
            Verb::RecordRollWait { node, at, what } => {
                self.record_roll_wait(node, *at, what.as_deref())
            }
            Verb::RecordFailure { group, node, at } => self.record_failure(group, node, *at),
            Verb::AddNetwork { network, prefix } => self.add_network(network, prefix),
            Verb::SetNetwork { network, settings } => self.set_network(network, settings),
            Verb::RemoveNetwork { network } => self.remove_network(network),
            Verb::ForgetDisk { group, wwid, yes } => self.forget_disk(group, wwid, *yes),
            Verb::RecordDataDisks { update } => self.record_data_disks(update),
            Verb::RecordHistory { updates } => self.record_history(updates),
            Verb::SetSecret { id } => self.set_secret(id),
            Verb::UseLogKey { id } => self.use_log_key(id),
            Verb::RemoveSecret { name } => self.remove_secret(name),
            Verb::SetConfig { entries } => self.set_config(entries),
            Verb::DeleteConfig { key } => self.delete_config(key),
            Verb::CompareAndSet {
                key,
                expected,
                value,
            } => self.compare_and_set(key, expected.as_deref(), value.as_deref()),
            Verb::ImportConfig { entries } => self.import(entries),
            Verb::Configure { revisions, .. } => self.configure(revisions),
        }
    }

    pub(super) const fn edit(&self) -> Edit<'a> {
        Edit::new(self.database)
    }

    /// Looks up a group by name.
    pub(super) fn group(&self, name: &str) -> Validated<&Group> {
        let group = self.views().configured_group(name);
        group.ok_or_else(|| self.missing_object_refusal("group", "groups", name))
    }

    /// Looks up a group. Fails if the group is on maintenance hold or being deleted.
    pub(super) fn changeable_group(&self, name: &str) -> Validated<&Group> {
        let group = self.group(name)?;
        if group.deleting {
            return Err(refuse(code::REFUSED, format!("{name} is being deleted")));
        }
        if group.held {
            let (what, next) = self.describe_hold(group);
            let text = advice!("{what} is held. To let the cluster act on it: {}", next);
            return Err(refuse(code::REFUSED, text));
        }
        Ok(group)
    }

    /// Returns the scope of the maintenance hold (group or cluster) and the command that ends it.
    pub(super) fn describe_hold(&self, group: &Group) -> (String, Step) {
        let name = &group.name;
        if self.views().cluster.held_until_ms.is_some() {
            return (
                format!("the whole cluster, including {name},"),
                Step::unhold_cluster(),
            );
        }
        let name = self.views().name_to_unhold(group);
        (name.to_owned(), Step::unhold_group(name))
    }

    pub(super) fn node(&self, name: &str) -> Validated<&Node> {
        let node = self.views().nodes.get(name);
        node.ok_or_else(|| self.missing_object_refusal("node", "nodes", name))
    }

    pub(super) fn resource(&self, group: &str, name: &str) -> Validated<(&Group, &Resource)> {
        let group = self.changeable_group(group)?;
        let resource = group.resources.get(name).ok_or_else(|| {
            let (group, names) = (&group.name, format_name_list(group.resources.keys()));
            let text = format!("{group} has no resource {name:?}; it has {names}");
            refuse(code::NO_SUCH, text)
        })?;
        Ok((group, resource))
    }

    /// Returns the refusal for an object that does not exist or cannot be read.
    pub(super) fn missing_object_refusal(&self, kind: &str, objects: &str, name: &str) -> Refusal {
        let above = format!("{objects}/{name}");
        let belongs_to_object = |key: &str| key == above || key.starts_with(&format!("{above}/"));
        if let Some(broken) = self
            .views()
            .broken
            .iter()
            .find(|broken| belongs_to_object(&broken.key))
        {
            let text = format!("cannot read {kind} {name}: {broken}");
            return refuse(code::REFUSED, text);
        }
        let known = format_name_list(self.database.names_below(objects));
        refuse(
            code::NO_SUCH,
            format!("unknown {kind} {name:?}; existing: {known}"),
        )
    }

    pub(super) fn standing(&self, group: &Group) -> Standing {
        // Validation has no wall clock, so use the time of the last failure as the current time.
        // That failure and those shortly before it then count as recent.
        let clock = Clock {
            wall_ms: group.failures.last().map_or(0, |failure| failure.at_ms),
            minute: 0,
        };
        let standing = self.seen.standing(self.database, clock, &group.name);
        standing.expect("the group was read from this database")
    }
}

/// Parses and applies the user's settings. An empty value restores the default.
pub(super) fn apply_settings(
    edit: &mut Edit<'_>,
    above: &[&str],
    fields: &[Field],
    settings: &[Setting],
) -> Validated<()> {
    for Setting { name, value } in settings {
        let typed = |field: &&Field| field.name == name && field.by == FieldWriter::People;
        let Some(field) = fields.iter().find(typed) else {
            let possible = fields
                .iter()
                .filter(|field| field.by == FieldWriter::People);
            let possible = Vec::from_iter(possible.map(|field| field.name)).join(", ");
            let text = format!("unknown setting {name:?}; valid settings: {possible}");
            return Err(refuse(code::USAGE, text));
        };
        let key = key(&[above, &[field.name]].concat());
        if value.is_empty() {
            edit.delete(key);
            continue;
        }
        match field.form.parse(value) {
            Ok(value) => edit.set(key, value),
            Err(why) => return Err(refuse(code::USAGE, format!("{name} {why}"))),
        }
    }
    Ok(())
}

/// Validates the name of a new object.
pub(super) fn check_new_name(kind: &str, name: &str) -> Validated<()> {
    check_name(name).map_err(|why| refuse(code::USAGE, format!("the name of the {kind} {why}")))
}

pub(super) fn refuse(code: u8, text: impl Into<Advice>) -> Refusal {
    Refusal::new(code, text)
}

/// Formats a list of names for a message, truncating long lists.
pub(super) fn format_name_list<T: AsRef<str>>(names: impl IntoIterator<Item = T>) -> String {
    const NAMES_SHOWN_MAX: usize = 12;
    let mut names = names.into_iter();
    let mut shown: Vec<String> = names
        .by_ref()
        .take(NAMES_SHOWN_MAX)
        .map(|n| n.as_ref().to_owned())
        .collect();
    match names.count() {
        0 if shown.is_empty() => return "none".into(),
        0 => {}
        more => shown.push(format!("{more} more")),
    }
    shown.join(", ")
}
