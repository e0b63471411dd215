//! Translates a primitive into a resource: its type, its parameters, and the settings derived from
//! its operations and meta attributes.

use super::capacity::utilization;
use super::cib::{
    Cib, Element, INFINITY, Pairs, children_named, id, parse_flag, parse_score, parse_seconds,
};
use super::cluster::RULE_OMISSION_REASON;
use super::credentials;
use super::draft::{Draft, Member, Start};
use super::pairs::Role;
use quorum_core::database::Value;
use quorum_core::views::RESOURCES_MAX;
use quorum_core::views::is_password_name;
use quorum_resources::kinds::{self, handed_on};
use std::collections::BTreeMap;

/// One day in seconds, the upper limit of every resource time setting.
const SECONDS_PER_DAY: i64 = 86_400;

/// The upper limit of a resource's `restarts_max`.
const RESTARTS_MAX: i64 = 1000;

/// Meta attributes that are translated with the clone or group, or that mean nothing here.
const UNREPORTED_META: &[&str] = &[
    "clone-max",
    "clone-min",
    "clone-node-max",
    "collocated",
    "description",
    "globally-unique",
    "interleave",
    "master-max",
    "master-node-max",
    "notify",
    "ordered",
    "promotable",
    "promoted-max",
    "promoted-node-max",
    "requires",
];

/// What a primitive inherits from the cluster, and from its clone and group.
#[derive(Clone, Default)]
pub(super) struct Inherited<'a> {
    pub(super) meta: Pairs<'a>,
    pub(super) parameters: Pairs<'a>,
    /// The defaults for its operations.
    pub(super) operation: Pairs<'a>,
    pub(super) utilization: BTreeMap<String, i64>,
    pub(super) counts_utilization: bool,
    pub(super) is_stopped: bool,
    pub(super) is_promotable: bool,
}

/// Returns the translated resource, and when it may start.
pub(super) fn translate<'a>(
    cib: &Cib<'a>,
    draft: &mut Draft,
    primitive: Element<'a>,
    mut inherited: Inherited<'a>,
) -> Result<(Member, Start), String> {
    let template = cib.template(primitive);
    if let (Some(name), None) = (primitive.attribute("template"), template) {
        return Err(format!("template {name} does not exist"));
    }
    let mut one = Translation {
        draft,
        member: Member {
            id: id(primitive).to_owned(),
            is_stopped: inherited.is_stopped,
            ..Member::default()
        },
        start: Start::AtOnce,
    };
    let (meta, parameters) = (&mut inherited.meta, &mut inherited.parameters);
    for source in [template, Some(primitive)] {
        for (sets, pairs) in [
            ("meta_attributes", &mut *meta),
            ("instance_attributes", &mut *parameters),
        ] {
            let read = cib.attributes(source, sets);
            pairs.extend(read.pairs);
            for set in read.unread {
                one.hold_for_review(format!("{set}: {RULE_OMISSION_REASON}"));
            }
        }
        inherited.utilization.extend(utilization(cib, source));
    }
    if meta.contains_key("remote-node") {
        return Err("guest nodes are not supported".to_owned());
    }
    // Old Pacemaker versions stored the target role among the resource's parameters.
    if let Some(role) = parameters
        .remove("target-role")
        .or(parameters.remove("target_role"))
    {
        meta.entry("target-role").or_insert(role);
    }
    parameters.retain(|_, value| !value.is_empty());
    one.member.parameters = (parameters.iter())
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
        .collect();
    one.translate_agent(cib.agent(primitive), &inherited)?;
    if let Some(delegation) =
        handed_on::detect_from_settings(&one.member.kind, &one.member.parameters)
        && !one.member.facts().works_outside_group()
    {
        return Err(format!("{}; {}", delegation.why(), delegation.instead));
    }
    if one.member.facts().is_agent() {
        one.check_agent_parameters()?;
        one.remove_credentials();
    }
    one.translate_meta_attributes(&inherited.meta);
    let defaults = &inherited.operation;
    one.translate_operations(&operations(cib, primitive, defaults), defaults);
    if inherited.counts_utilization {
        one.member.utilization = inherited.utilization;
    }
    one.finish()
}

/// Returns the attributes of each operation of a primitive and its template.
fn operations<'a>(cib: &Cib<'a>, primitive: Element<'a>, defaults: &Pairs<'a>) -> Vec<Pairs<'a>> {
    let sets = cib.template(primitive).into_iter().chain([primitive]);
    let sets = sets.flat_map(|source| children_named(source, "operations"));
    let operations = sets
        .filter_map(|set| cib.resolve_id_ref(set))
        .flat_map(|set| children_named(set, "op"));
    operations
        .take(RESOURCES_MAX)
        .map(|operation| {
            let mut pairs = defaults.clone();
            for sets in ["instance_attributes", "meta_attributes"] {
                pairs.extend(cib.attributes(Some(operation), sets).pairs);
            }
            pairs.extend(operation.attributes().map(|one| (one.name(), one.value())));
            pairs
        })
        .collect()
}

/// A primitive that is being translated.
pub(super) struct Translation<'draft> {
    pub(super) draft: &'draft mut Draft,
    pub(super) member: Member,
    start: Start,
}

impl Translation<'_> {
    pub(super) fn omit(&mut self, reason: impl AsRef<str>) {
        self.draft.omit(&self.member.id, reason);
    }

    pub(super) fn note(&mut self, text: impl AsRef<str>) {
        self.draft.note(&self.member.id, text);
    }

    pub(super) fn hold_for_review(&mut self, reason: impl AsRef<str>) {
        self.omit(reason);
        self.start = Start::AfterReview;
    }

    pub(super) fn await_hand_over(&mut self) {
        self.start = self.start.max(Start::AfterHandOver);
    }

    fn set(&mut self, field: &str, value: impl Into<Value>) {
        self.member.settings.insert(field.to_owned(), value.into());
    }

    fn remove_credentials(&mut self) {
        for (name, value) in std::mem::take(&mut self.member.parameters) {
            let agent = self
                .draft
                .agents
                .get(&self.member.kind)
                .into_iter()
                .flatten();
            let declared = agent
                .flat_map(|one| &one.parameters)
                .find(|one| one.name == name);
            let summary = declared.map_or("", |one| &one.about);
            if let Some(reason) = credentials::omission_reason(&name, &value, summary) {
                self.hold_for_review(reason);
            } else {
                self.member.parameters.insert(name, value);
            }
        }
    }

    fn translate_meta_attributes(&mut self, meta: &Pairs<'_>) {
        for (name, value) in meta {
            match (*name, parse_score(value), parse_flag(value)) {
                ("target-role", ..) if value.eq_ignore_ascii_case("stopped") => {
                    self.member.is_stopped = true;
                }
                ("target-role", ..) if Role::named(value) == Role::Other => {
                    self.hold_for_review(format!("{name}={value} has no equivalent"));
                }
                ("priority", Some(score), _) => self.member.priority = score,
                ("is-managed", _, Some(false)) | ("maintenance", _, Some(true)) => {
                    self.hold_for_review(format!(
                        "{name}={value} is not part of a qctl configuration; use qctl group hold"
                    ));
                }
                ("resource-stickiness", Some(score), _) => self.member.stickiness = score,
                // With these values, Pacemaker restarts the resource indefinitely.
                ("migration-threshold", Some(0 | INFINITY), _) => {
                    self.set("restarts_max", RESTARTS_MAX);
                }
                ("migration-threshold", Some(failures @ 1..), _) => {
                    self.set("restarts_max", (failures - 1).min(RESTARTS_MAX));
                }
                ("failure-timeout", ..) => match parse_seconds(value) {
                    Some(0) => self.set("restarts_within_s", SECONDS_PER_DAY),
                    Some(seconds) => self.set("restarts_within_s", seconds.min(SECONDS_PER_DAY)),
                    None => self.omit(format!("{name}={value} is not a valid duration")),
                },
                ("is-managed" | "maintenance", _, Some(_))
                | ("allow-migrate", _, Some(false))
                | ("target-role", ..) => {}
                ("allow-migrate", ..) if self.member.facts().is_guest() => {}
                ("allow-migrate", ..) => self.omit(format!(
                    "{name}={value} has no equivalent: a move stops the resource and starts it again"
                )),
                _ if UNREPORTED_META.contains(name) => {}
                _ => self.omit(credentials::quote(name, value) + " has no equivalent"),
            }
        }
    }

    fn translate_operations(&mut self, operations: &[Pairs<'_>], defaults: &Pairs<'_>) {
        for action in ["start", "stop", "monitor"] {
            self.translate_timeout(action, defaults);
        }
        let mut intervals = Vec::new();
        for operation in operations {
            let get = |name: &str| operation.get(name).copied().unwrap_or_default();
            let action = get("name");
            // The other actions belong to clones and migrations.
            let is_promoted = Role::named(get("role")) == Role::Promoted;
            if !["start", "stop", "monitor"].contains(&action)
                || is_promoted && !self.member.is_replicated()
            {
                continue;
            }
            if parse_flag(get("enabled")) == Some(false) || get("role") == "Stopped" {
                self.omit(format!(
                    "{action}: disabled checks and checks of stopped resources have no equivalent"
                ));
                continue;
            }
            self.translate_timeout(action, operation);
            match (action, get("on-fail")) {
                (_, "" | "restart") => {}
                ("monitor", "stop") => self.set("restart", "never"),
                (_, other) => self.omit(format!("on-fail={other} of {action} has no equivalent")),
            }
            if parse_seconds(get("start-delay")).is_some_and(|delay| delay > 0) {
                self.omit("start-delay has no equivalent");
            }
            if action == "monitor" {
                intervals.extend(parse_seconds(get("interval")).filter(|seconds| *seconds > 0));
                if !["", "0"].contains(&get("OCF_CHECK_LEVEL")) && self.member.facts().is_agent() {
                    self.member
                        .parameters
                        .insert("check-level".to_owned(), get("OCF_CHECK_LEVEL").to_owned());
                }
            }
        }
        if let (Some(quick), Some(thorough)) = (intervals.iter().min(), intervals.iter().max()) {
            self.set("looks_alive_s", *quick.min(&SECONDS_PER_DAY));
            self.set("is_alive_s", *thorough.min(&SECONDS_PER_DAY));
        }
    }

    fn translate_timeout(&mut self, action: &str, operation: &Pairs<'_>) {
        let Some(text) = operation.get("timeout") else {
            return;
        };
        let Some(seconds) = parse_seconds(text).filter(|seconds| *seconds > 0) else {
            return self.omit(format!("timeout={text} is not a valid duration"));
        };
        let seconds = seconds.min(SECONDS_PER_DAY);
        if self.member.facts().is_agent() {
            self.member
                .parameters
                .insert(format!("{action}-timeout"), format!("{seconds}s"));
        }
        if action != "monitor" {
            self.set(&format!("{action}_s"), seconds);
        }
    }

    fn finish(mut self) -> Result<(Member, Start), String> {
        let member = &self.member;
        if member.parameters.len() > RESOURCES_MAX {
            return Err(format!(
                "a resource can have at most {RESOURCES_MAX} parameters"
            ));
        }
        // A guest is checked later, together with its group's storage.
        let is_absent = self.draft.ignores_host && member.facts().is_agent();
        if !member.facts().is_guest() && !is_absent {
            kinds::check(&member.kind, &member.parameters).map_err(|why| why.0)?;
        }
        for name in member
            .parameters
            .keys()
            .filter(|name| is_password_name(name))
        {
            let reason = format!(
                "the value of {name} may be a secret and was not copied; the resource stays \
                 stopped until you set it, as qctl config apply shows"
            );
            self.draft.omit(&member.id, reason);
        }
        if member.facts().is_guest() || member.is_replicated() {
            self.await_hand_over();
        }
        Ok((self.member, self.start))
    }
}
