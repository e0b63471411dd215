//! Updates the record of which copies of a replicated group are current. Refuses changes that would
//! invalidate that record.

use super::code;
use super::moves::{group_key, release_to};
use super::validator::{Validated, Validator, format_name_list, refuse};
use crate::copies::{Question, parse_marks};
use crate::database::{Effect, Refusal};
use crate::kinds::TypeFacts;
use crate::level::Level;
use crate::views::{Copies, Edit, Failure, Group, Object, Quorum, Replication, Resource, Views};
use quorum_advice::{Advice, Step, advice};
use std::collections::BTreeSet;

/// The parameters that say where a copy is stored. If they changed, the record of current copies
/// would refer to different data.
const LOCATION_PARAMETERS: [&str; 4] = ["volume", "minor", "resource", "data"];

impl Validator<'_> {
    /// Records the current copies, as reported by the group's node. Every request gets its own log
    /// entry, even if the set is unchanged, because a new entry invalidates all earlier requests.
    pub(super) fn record_copies(
        &self,
        name: &str,
        question: &Question,
        marks: &[String],
        quorum: Option<&Quorum>,
        at_ms: u64,
    ) -> Validated {
        let group = self.group(name)?;
        let refused = |why: &str| Err(refuse(code::REFUSED, format!("{name}: {why}")));
        let assignment = group.assignment.as_ref();
        let Some(requester) = assignment.filter(|one| one.at == question.assignment) else {
            return refused("the requesting node no longer owns the group");
        };
        let record = group.copies.as_ref();
        if record.map(|record| record.at) != question.read {
            return refused("the record of the group's copies has changed");
        }
        let current = &question.current;
        let is_named = |node: &String| record.is_some_and(|record| record.is_current_on(node));
        let may_add = record.is_none() || is_named(&requester.node);
        let may_be_current = |node: &String| {
            let is_node = self.views().nodes.get(node).is_some_and(|one| !one.evicted);
            is_named(node) || may_add && is_node && group.has_copy_on(node)
        };
        let is_set = !current.is_empty() && current.is_sorted_by(|one, next| one < next);
        if !is_set || !current.iter().all(may_be_current) {
            return refused("invalid set of current copies");
        }
        if parse_marks(marks).is_err() || quorum.is_some_and(|one| one.misses == 0) {
            return refused("the record is malformed");
        }
        let mut edit = self.edit();
        self.write_record(&mut edit, group, current, &[], at_ms);
        if marks.is_empty() {
            edit.delete(group_key(group, "marks"));
        } else {
            edit.set(group_key(group, "marks"), marks.to_vec());
        }
        write_quorum(&mut edit, group, quorum);
        Ok(edit.into_effects())
    }

    /// Makes the operator's chosen copy the only current one, and starts the group on its node.
    pub(super) fn start_from_copy(
        &self,
        name: &str,
        node: &str,
        yes: bool,
        at_ms: u64,
    ) -> Validated {
        let group = self.group_with_copy_on(name, node)?;
        let refused = |text: Advice| Err(refuse(code::REFUSED, text));
        let record = group.copies.as_ref();
        let is_doubted =
            record.is_some_and(|record| record.predates_log_recovery(&self.views().cluster));
        let runs = group.node().filter(|on| self.seen.is_member(on));
        if let Some(on) = runs.filter(|_| group.failed.is_none() && record.is_some() && !is_doubted)
        {
            if on == node {
                return self.start_group(name);
            }
            return refused(advice!(
                "{name} is on {on}, which has a current copy. To move it: {}. To discard that \
                 copy, first run: {}",
                Step::move_group_to(name, node),
                Step::stop_group(name)
            ));
        }
        let effects = self.start_group(name)?;
        if !yes {
            let loss = data_loss_text(group, node, is_doubted, at_ms);
            let others = match self.views().cluster.has_level(Level::SEVEN) {
                true => "Copies that may have other writes are kept until you refill them",
                false => "Every other copy may be overwritten",
            };
            return Err(Refusal::unconfirmed(format!("{loss} {others}")));
        }
        Ok(self.choose_copy(effects, group, node, &["accepted"], at_ms))
    }

    /// Starts the group from a copy that the operator has replaced with a backup.
    pub(super) fn start_from_backup(
        &self,
        name: &str,
        node: &str,
        yes: bool,
        at_ms: u64,
    ) -> Validated {
        let group = self.group_with_copy_on(name, node)?;
        let refused = |text: Advice| Err(refuse(code::REFUSED, text));
        if group.assignment.is_some() && group.failed.is_none() {
            return refused(advice!(
                "{name} must be stopped for a restore. Run {}, then put the backup in place on \
                 {node}",
                Step::stop_group(name)
            ));
        }
        let effects = self.start_group(name)?;
        if !yes {
            let nodes = self.views().nodes.keys();
            let others = nodes.filter(|other| *other != node && group.has_copy_on(other));
            return Err(Refusal::unconfirmed(format!(
                "{name} would start from the data that is now on {node}, and the copies on {} \
                 would be overwritten with it. Any writes missing from this data would be \
                 permanently lost",
                format_name_list(others)
            )));
        }
        Ok(self.choose_copy(effects, group, node, &["accepted", "restored"], at_ms))
    }

    /// Requests a full resynchronisation of a standby. The standby's node detaches from the
    /// primary, but does not overwrite the copy until it is no longer recorded as current.
    pub(super) fn resync_standby(
        &self,
        name: &str,
        node: &str,
        yes: bool,
        at_ms: u64,
    ) -> Validated {
        let group = self.group_with_copy_on(name, node)?;
        let refused = |text: Advice| Err(refuse(code::REFUSED, text));
        let record = group.copies.as_ref();
        if record.is_some_and(|record| record.current == [node]) {
            return refused(advice!(
                "{node} has the only current copy of {name}, which is never overwritten"
            ));
        }
        if group.node() == Some(node) {
            return refused(advice!(
                "{node} has the primary of {name}. Move it first: {}",
                Step::move_group(name)
            ));
        }
        let runs = group.assignment.as_ref().filter(|one| !one.released);
        let runs = runs.filter(|one| self.seen.is_member(&one.node) && group.failed.is_none());
        let Some((primary, record)) = runs.map(|one| &one.node).zip(record) else {
            return refused(advice!(
                "{name} is not running, so there is no primary to copy from. To start it: {}",
                Step::start_group(name)
            ));
        };
        if !yes {
            let left = record.current.iter().filter(|one| *one != node);
            return Err(Refusal::unconfirmed(format!(
                "the copy of {name} on {node} would be discarded and rebuilt from {primary}. \
                 Until it has caught up, the current copies are on: {}",
                format_name_list(left)
            )));
        }
        let earlier = record.refills.iter().find(|one| one.node == node);
        let request = Failure {
            // The node distinguishes requests by their timestamps.
            at_ms: earlier.map_or(at_ms, |one| at_ms.max(one.at_ms.saturating_add(1))),
            node: node.to_owned(),
        };
        let others = record.refills.iter().filter(|one| one.node != node);
        let all: Vec<String> = others.chain([&request]).map(ToString::to_string).collect();
        let mut edit = self.edit();
        edit.set(group_key(group, "refills"), all);
        Ok(edit.into_effects())
    }

    /// Returns the named group if `node` is online and keeps a copy of its data.
    fn group_with_copy_on(&self, name: &str, node: &str) -> Validated<&Group> {
        let group = self.changeable_group(name)?;
        self.node(node)?;
        let refused = |text: Advice| Err(refuse(code::REFUSED, text));
        if !group.has_copy_on(node) {
            return refused(advice!("{node} has no copy of the data of {name}"));
        }
        if !self.seen.is_member(node) {
            return refused(advice!("{node} is offline: start it first"));
        }
        Ok(group)
    }

    /// Extends the effects of a start so that this copy becomes the only current one, whatever it
    /// contains. The next start takes its marks (points in the data's history) from this copy. Each
    /// of `keys` is set to this log entry's position.
    fn choose_copy(
        &self,
        mut effects: Vec<Effect>,
        group: &Group,
        node: &str,
        keys: &[&str],
        at_ms: u64,
    ) -> Vec<Effect> {
        let started = self.database.with(&effects);
        let mut edit = Edit::new(&started);
        // A restore also gives up the copies that have never been current.
        let is_unrecorded = |name: &&String| {
            group.has_copy_on(name) && !group.copies.iter().any(|one| one.is_recorded(name))
        };
        let nodes = self.views().nodes.keys();
        let given_up: Vec<String> = nodes.filter(is_unrecorded).cloned().collect();
        self.write_record(&mut edit, group, &[node.to_owned()], &given_up, at_ms);
        edit.delete(group_key(group, "marks"));
        write_quorum(&mut edit, group, None);
        for key in keys {
            edit.set(group_key(group, key), self.position.to_string());
        }
        if group.assignment.is_some() {
            release_to(&mut edit, group, node);
        }
        effects.extend(edit.into_effects());
        effects
    }

    fn write_record(
        &self,
        edit: &mut Edit<'_>,
        group: &Group,
        current: &[String],
        given_up: &[String],
        at_ms: u64,
    ) {
        let record = group.copies.iter();
        let since_now = |node: &String| Failure {
            at_ms,
            node: node.clone(),
        };
        let stale = record.flat_map(|one| {
            let earlier = one.stale.iter().cloned();
            earlier.chain(one.current.iter().map(since_now))
        });
        let stale = stale.chain(given_up.iter().map(since_now));
        let is_stale = |one: &Failure| {
            let is_node = self.views().nodes.contains_key(&one.node);
            !current.contains(&one.node) && is_node && group.has_copy_on(&one.node)
        };
        let stale: Vec<String> = stale.filter(is_stale).map(|one| one.to_string()).collect();
        if stale.is_empty() {
            edit.delete(group_key(group, "stale"));
        } else {
            edit.set(group_key(group, "stale"), stale);
        }
        edit.set(group_key(group, "current"), current.to_vec());
        edit.set(group_key(group, "current_at"), self.position.to_string());
        let cluster = &self.views().cluster;
        if group.copies.is_none() {
            edit.set(group_key(group, "first_level"), i64::from(cluster.level));
            edit.set(group_key(group, "first_at"), self.position.to_string());
        }
        let recovered_ms = cluster.disk_since.recovered_ms;
        if recovered_ms != 0 {
            let recovered_ms = i64::try_from(recovered_ms).unwrap_or(i64::MAX);
            edit.set(group_key(group, "current_log"), recovered_ms);
        } else {
            edit.delete(group_key(group, "current_log"));
        }
    }

    /// Removes a departed node from every group's record of current copies, because another machine
    /// may reuse the node's name.
    pub(super) fn forget_copies_on(&self, edit: &mut Edit<'_>, node: &str) {
        for group in self.views().groups.values() {
            forget_former_copies(edit, group, |other| other == node);
            if let Some(record) = group
                .copies
                .as_ref()
                .filter(|record| record.is_current_on(node))
            {
                self.remove_from_list(edit, group_key(group, "current"), &record.current, node);
                edit.set(group_key(group, "current_at"), self.position.to_string());
            }
        }
    }

    /// Returns a sentence listing the groups whose only current copy is on `node`, or an empty
    /// string.
    pub(super) fn last_copies_on(&self, node: &str) -> String {
        let is_last = |group: &&Group| group.copies.iter().any(|one| one.current == [node]);
        let groups = self.views().groups.values().filter(is_last);
        let groups: Vec<&String> = groups.map(|group| &group.name).collect();
        if groups.is_empty() {
            return String::new();
        }
        format!(
            "The node has the only current copy of: {}. ",
            format_name_list(groups)
        )
    }

    /// Returns a sentence listing the groups that could not start by themselves without `node`,
    /// because every remaining standby may lack an acknowledged write, or an empty string.
    pub(super) fn write_quorum_warning(&self, node: &str) -> Advice {
        let loses_quorum = |record: &Copies| {
            let remaining = Vec::from_iter(record.current.iter().filter(|one| *one != node));
            let is_lost = |quorum: &Quorum| {
                !remaining.contains(&&quorum.primary)
                    && (1..=usize::from(quorum.misses)).contains(&remaining.len())
            };
            record.is_current_on(node) && record.quorum.as_ref().is_some_and(is_lost)
        };
        let groups = self.views().groups.values();
        let groups = groups.filter(|group| group.copies.as_ref().is_some_and(loses_quorum));
        let groups = Vec::from_iter(groups.map(|group| &group.name));
        if groups.is_empty() {
            return Advice::default();
        }
        advice!(
            "The remaining copies may lack acknowledged writes, so you may have to choose one \
             with {} for: {}. ",
            Step::start_group_from("GROUP", "NODE"),
            format_name_list(groups)
        )
    }

    /// Refuses effects that would make a record of copies wrong. Returns further effects, which
    /// delete what the records say about copies that the groups no longer have.
    pub(super) fn validate_copy_records(&self, effects: &[Effect], after: &Views) -> Validated {
        let objects = effects.iter().filter_map(|effect| {
            let (Effect::Set(key, _) | Effect::Delete(key)) = effect;
            Object::of(key)
        });
        let mut objects: BTreeSet<Object> = objects.collect();
        objects.extend(after.affected_by_labels(self.views(), &objects));
        let mut edit = self.edit();
        for object in objects {
            let Object::Group(name) = object else {
                continue;
            };
            let Some(group) = after.groups.get(&name) else {
                continue;
            };
            let before = self.views().groups.get(&name);
            check_group_change(before, group).map_err(|text| refuse(code::REFUSED, text))?;
            check_modes(before, group, after)?;
            if group.copies.is_some() && group.replicated().next().is_none() {
                for key in Copies::KEYS {
                    edit.delete(group_key(group, key));
                }
            } else {
                forget_former_copies(&mut edit, group, |node| !group.has_copy_on(node));
            }
        }
        Ok(edit.into_effects())
    }
}

/// Removes nodes from the lists that allow a copy to be overwritten. If such a node is added again,
/// its copy may have been used elsewhere.
fn forget_former_copies(edit: &mut Edit<'_>, group: &Group, is_former: impl Fn(&str) -> bool) {
    let Some(record) = &group.copies else { return };
    for (key, all) in [("stale", &record.stale), ("refills", &record.refills)] {
        let kept = all.iter().filter(|one| !is_former(&one.node));
        let kept: Vec<String> = kept.map(ToString::to_string).collect();
        match kept.len() {
            count if count == all.len() => {}
            0 => edit.delete(group_key(group, key)),
            _ => edit.set(group_key(group, key), kept),
        }
    }
}

fn write_quorum(edit: &mut Edit<'_>, group: &Group, quorum: Option<&Quorum>) {
    if let Some(quorum) = quorum {
        edit.set(group_key(group, "quorum_primary"), quorum.primary.as_str());
        edit.set(group_key(group, "quorum_misses"), i64::from(quorum.misses));
    } else {
        edit.delete(group_key(group, "quorum_primary"));
        edit.delete(group_key(group, "quorum_misses"));
    }
}

/// Refuses standby settings that the group or the cluster cannot honour.
fn check_modes(before: Option<&Group>, group: &Group, views: &Views) -> Validated<()> {
    let (name, modes) = (&group.name, &group.replication);
    let refused = |text: Advice| Err(refuse(code::REFUSED, text));
    if group.discards_unlogged || group.discards_slots {
        let settings = "discard_unlogged or discard_slots";
        views.cluster.require_level(Level::SEVEN, settings)?;
    }
    let leader = group.standby_of.as_ref();
    if let Some(leader) =
        leader.filter(|_| before.is_none_or(|one| one.standby_of != group.standby_of))
    {
        let found = views.groups.get(leader).filter(|_| leader != name);
        if found.is_none_or(|one| one.replicated().next().is_none()) {
            return refused(advice!(
                "standby_of must name another replicated group, not {leader}"
            ));
        }
    }
    let is_same = |one: &Group| {
        one.replication == *modes && one.replicated().count() == group.replicated().count()
    };
    if *modes == Replication::default() || before.is_some_and(is_same) {
        return Ok(());
    }
    let kinds: Vec<_> = group
        .replicated()
        .map(|one| TypeFacts::of(&one.kind))
        .collect();
    if !matches!(kinds[..], [only] if only.has_replication_modes()) {
        return refused(advice!(
            "cannot set `strict`, `acks` or `async` on {name}: these settings require a group whose only replicated resource is of type `postgresql`"
        ));
    }
    let is_kept = |node: &&String| views.nodes.contains_key(*node) && group.has_copy_on(node);
    if let Some(node) = modes.asynchronous.iter().find(|node| !is_kept(node)) {
        return refused(advice!(
            "the `async` setting lists {node}, which has no copy of {name}"
        ));
    }
    let nodes = views.nodes.keys().filter(is_kept);
    let awaited = nodes.filter(|node| !modes.is_asynchronous(node)).count();
    let needed = 1 + modes.acks.unwrap_or(usize::from(modes.is_strict));
    if awaited < needed {
        return refused(advice!(
            "{name} would need {needed} nodes with synchronous copies, but has {awaited}"
        ));
    }
    Ok(())
}

/// Describes the data loss if the group continues from this node's copy.
fn data_loss_text(group: &Group, node: &str, is_doubted: bool, at_ms: u64) -> String {
    let name = &group.name;
    let Some(record) = &group.copies else {
        return format!("{name} has never run, so any of its copies may be the newest.");
    };
    if is_doubted {
        return format!(
            "the cluster's log was recovered, so the copy of {name} on {node} may be stale. Writes \
             that exist only on other copies will be lost."
        );
    }
    if record.is_current_on(node) {
        return format!("the copy of {name} on {node} is recorded as current.");
    }
    let current = format_name_list(&record.current);
    let since = record.stale.iter().find(|one| one.node == node);
    let since = since.map_or("has never been current".to_owned(), |since| {
        match at_ms.saturating_sub(since.at_ms) / 1000 {
            seconds @ 0..120 => format!("became stale {seconds} s ago"),
            seconds @ 120..7200 => format!("became stale {} min ago", seconds / 60),
            seconds => format!("became stale {} h ago", seconds / 3600),
        }
    });
    format!(
        "the copy of {name} on {node} {since} (current: {current}). Any writes missing from it \
         will be permanently lost."
    )
}

fn check_group_change(before: Option<&Group>, after: &Group) -> Result<(), Advice> {
    let name = &after.name;
    let is_mirrored = after
        .replicated()
        .any(|one| TypeFacts::of(&one.kind).is_mirrored());
    if is_mirrored && (!(1..=2).contains(&after.only.len()) || after.is_restricted_by_label()) {
        return Err(advice!(
            "{name} must specify the two nodes of its mirror: use --only a,b, or {}",
            Step::set_group(name, "only=a,b")
        ));
    }
    let Some((before, record)) = before.zip(after.copies.as_ref()) else {
        return Ok(());
    };
    let is_same = |old: &Resource, new: &Resource| {
        let is_kept = |place: &&str| old.parameters.get(*place) == new.parameters.get(*place);
        old.is_replicated() && old.kind == new.kind && LOCATION_PARAMETERS.iter().all(is_kept)
    };
    for new in after.replicated() {
        let old = before.resources.get(&new.name);
        if !old.is_some_and(|old| is_same(old, new)) {
            return Err(advice!(
                "the data of {name}.{} would not match the copies recorded for {name}. Create another \
                 group for it",
                new.name
            ));
        }
    }
    let keeps_one = record.current.iter().any(|node| after.has_copy_on(node));
    if before.only != after.only && !record.current.is_empty() && !keeps_one {
        return Err(advice!(
            "{name} would have no node with a current copy. Keep one of: {}",
            format_name_list(&record.current)
        ));
    }
    Ok(())
}
