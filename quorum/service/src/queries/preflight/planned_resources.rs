//! The resources that a change creates or modifies, and the preflight findings of the nodes that
//! may run them.

mod guest_fencing;
mod guest_images;
mod health_checks;
pub(super) mod links;
pub(super) mod roll_programs;

use quorum_api::admin::Problem;
use quorum_core::Advice;
use quorum_core::Step;
use quorum_core::change::{NewResource, Setting, Verb, code};
use quorum_core::database::Value;
use quorum_core::fencing::FencingMethod;
use quorum_core::guest::{STRICT, with_fencing_method};
use quorum_core::kinds::TypeFacts;
use quorum_core::views::{Group, Resource, Views, is_resource_setting};
use quorum_host::tools::locate;
use quorum_resources::kinds::handed_on::{
    Delegation, detect_from_settings, detect_on_this_node, needs_node_inspection, script_of,
};
use quorum_resources::kinds::standby::{self, Survey};
use quorum_resources::kinds::unit::TimerUnits;
use quorum_resources::kinds::vm::ImageOwners;
use quorum_resources::kinds::vm::Machine;
use quorum_resources::kinds::{self, HostFacts, Place, argv, name_warning, open, unstable_names};
use quorum_resources::launch::Launch;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

type Parameters = BTreeMap<String, String>;

/// A resource as it would be after the change.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Prospect {
    group: String,
    name: String,
    kind: String,
    parameters: Parameters,
    /// The previous parameters, or `None` for a new resource.
    before: Option<Parameters>,
    /// Whether another resource of the group may provide this resource's prerequisites.
    is_brought: bool,
    /// Whether the group already has the resource, for example because the operator repeated the
    /// create command.
    exists: bool,
    /// For a guest: whether the current storage rules apply to it.
    is_strict: bool,
    /// Whether the group's fencing method allows the resource to work outside the group.
    may_delegate: bool,
}

/// One node's findings for a planned resource.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ProspectSeen {
    name: String,
    /// An explanation and a suggested alternative. Set if the resource would delegate its work to
    /// another daemon, where the cluster could not stop the work in time.
    handed_on: Option<(String, String)>,
    /// The script that determines what the resource starts. Set only if the script is missing on
    /// the node.
    unread: Option<String>,
    /// Why the resource could not run on the node.
    missing: Option<String>,
    /// What the node found at the location where it would store a new copy of the resource's data.
    survey: Option<Survey>,
    /// What else the change does on the node.
    remarks: Vec<String>,
}

impl ProspectSeen {
    /// Returns the name of a new replicated resource, and what the node found at the location
    /// planned for its copy.
    pub(crate) fn survey(&self) -> Option<(&str, &Survey)> {
        Some((&self.name, self.survey.as_ref()?))
    }
}

impl Prospect {
    /// Returns the resources that this change creates or modifies, except systemd units, which
    /// are checked separately.
    pub(crate) fn of(verb: &Verb, views: &Views) -> Vec<Self> {
        let mut found = Self::of_including_units(verb, views);
        found.retain(|one| !TypeFacts::of(&one.kind).is_systemd_unit());
        for one in &mut found {
            let group = views.configured_group(&one.group);
            let known = group.and_then(|group| group.resources.get(&one.name));
            one.exists = known.is_some();
            one.is_strict = known.is_none_or(is_strict);
            let method = guest_fencing::method_after(verb, views, &one.group);
            one.may_delegate = TypeFacts::of(&one.kind).is_allowed_by(method);
        }
        found.extend(health_checks::programs_of(verb, views));
        found
    }

    /// Rejects a change if a resource could never start with its new type or parameters.
    pub(crate) fn validate_change(verb: &Verb, views: &Views) -> Result<(), Problem> {
        guest_fencing::check_change(verb, views)?;
        guest_images::check_raw_change(verb, views)?;
        let prospects = Self::of_including_units(verb, views);
        let images = ImageOwners::new(views, views);
        prospects.iter().try_for_each(|one| {
            let before = views.configured_group(&one.group);
            validate(
                before,
                &images,
                &one.group,
                &one.name,
                &one.kind,
                &one.parameters,
                guest_fencing::method_after(verb, views, &one.group),
            )
        })
    }

    /// Like `validate_change`, for the resources that differ between two states of a group.
    pub(crate) fn validate_group(
        before: Option<&Group>,
        after: &Group,
        images: &ImageOwners<'_>,
    ) -> Result<(), Problem> {
        if let Some(before) = before {
            guest_fencing::check_guests(before, after.guests(), after.fencing_method)?;
        }
        let mut changed = after.resources.values().filter(|one| {
            let known = before.and_then(|group| group.resources.get(&one.name));
            known.is_none_or(|known| known.kind != one.kind || known.parameters != one.parameters)
        });
        changed.try_for_each(|one| {
            validate(
                before,
                images,
                &after.name,
                &one.name,
                &one.kind,
                &one.parameters,
                after.fencing_method,
            )
        })
    }

    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "no other change creates resources"
    )]
    fn of_including_units(verb: &Verb, views: &Views) -> Vec<Self> {
        match verb {
            Verb::CreateGroup {
                group, resources, ..
            } => {
                let kinds = resources.iter().map(|one| {
                    let needs = dependencies_in(&one.settings);
                    (one.name.as_str(), (one.kind.as_str(), needs))
                });
                let all = kinds.collect();
                let new = resources.iter().map(|one| Self::new(group, one, &all));
                new.collect()
            }
            Verb::AddResource { group, resource } => {
                let mut all = views
                    .configured_group(group)
                    .map(kinds_in)
                    .unwrap_or_default();
                let needs = dependencies_in(&resource.settings);
                all.insert(&resource.name, (&resource.kind, needs));
                vec![Self::new(group, resource, &all)]
            }
            Verb::SetResource {
                group,
                resource,
                settings,
            }
            | Verb::RedefineGuest {
                group,
                resource,
                settings,
            } => {
                let settings = settings.iter();
                let changed = settings.map(|one| (one.name.as_str(), one.value.as_str()));
                let changed: Vec<(&str, &str)> = changed.collect();
                Self::from_changed_parameters(views, group, resource, &changed)
                    .into_iter()
                    .collect()
            }
            Verb::SetConfig { entries } => Self::from_config_entries(views, entries),
            Verb::DeleteConfig { key } => {
                Self::from_config_entries(views, &[(key.clone(), "".into())])
            }
            _ => Vec::new(),
        }
    }

    fn new(group: &str, new: &NewResource, all: &Kinds<'_>) -> Self {
        let settings = new.settings.iter();
        let settings = settings
            .filter(|one| !one.value.is_empty() && !is_resource_setting(&new.kind, &one.name));
        Self {
            group: group.to_owned(),
            name: new.name.clone(),
            kind: new.kind.clone(),
            parameters: settings
                .map(|one| (one.name.clone(), one.value.clone()))
                .collect(),
            before: None,
            is_brought: is_provided_by_group(&new.name, all),
            exists: false,
            is_strict: false,
            may_delegate: false,
        }
    }

    /// Returns the modified resource, or `None` if its parameters are unchanged.
    fn from_changed_parameters(
        views: &Views,
        group: &str,
        name: &str,
        changed: &[(&str, &str)],
    ) -> Option<Self> {
        let group = views.configured_group(group)?;
        let known: &Resource = group.resources.get(name)?;
        let mut parameters = known.parameters.clone();
        for (name, value) in changed
            .iter()
            .filter(|(name, _)| !is_resource_setting(&known.kind, name))
        {
            parameters.insert((*name).to_owned(), (*value).to_owned());
        }
        parameters.retain(|_, value| !value.is_empty());
        (parameters != known.parameters).then(|| Self {
            group: group.name.clone(),
            name: name.to_owned(),
            kind: known.kind.clone(),
            parameters,
            before: Some(known.parameters.clone()),
            is_brought: is_provided_by_group(name, &kinds_in(group)),
            exists: true,
            is_strict: is_strict(known),
            may_delegate: false,
        })
    }

    /// Returns the resources of a group that are new, or whose type or parameters have changed.
    pub(crate) fn changed_between(before: Option<&Group>, after: &Group) -> Vec<Self> {
        let all = kinds_in(after);
        let resources = after
            .resources
            .values()
            .filter(|one| !TypeFacts::of(&one.kind).is_systemd_unit());
        let prospects = resources.filter_map(|one| {
            let known = before.and_then(|group| group.resources.get(&one.name));
            let known = known.filter(|known| known.kind == one.kind);
            let before = known.map(|known| &known.parameters);
            (before != Some(&one.parameters)).then(|| Self {
                group: after.name.clone(),
                name: one.name.clone(),
                kind: one.kind.clone(),
                parameters: one.parameters.clone(),
                before: before.cloned(),
                is_brought: is_provided_by_group(&one.name, &all),
                exists: known.is_some(),
                is_strict: known.is_none_or(is_strict),
                may_delegate: TypeFacts::of(&one.kind).is_allowed_by(after.fencing_method),
            })
        });
        prospects
            .chain(health_checks::programs_between(before, after))
            .collect()
    }

    /// Returns the resources whose parameters are set directly through their database keys.
    fn from_config_entries(views: &Views, entries: &[(String, Value)]) -> Vec<Self> {
        let mut changed: BTreeMap<(&str, &str), Vec<(&str, &str)>> = BTreeMap::new();
        for (key, value) in entries {
            let names: Vec<&str> = key.split('/').collect();
            if let ["groups", group, "resources", name, "parameters", parameter] = names[..] {
                let parameters = changed.entry((group, name)).or_default();
                parameters.push((parameter, value.text().unwrap_or_default()));
            }
        }
        let changed = changed.into_iter();
        changed
            .filter_map(|((group, name), changed)| {
                Self::from_changed_parameters(views, group, name, &changed)
            })
            .collect()
    }

    pub(crate) fn group(&self) -> &str {
        &self.group
    }

    pub(crate) fn is_guest(&self) -> bool {
        TypeFacts::of(&self.kind).is_guest()
    }

    pub(crate) fn is_command(&self) -> bool {
        TypeFacts::of(&self.kind).is_command()
    }

    /// Returns an error if the settings alone show that the resource would begin to delegate its
    /// work to another daemon. A resource that already delegates is accepted, even with new
    /// parameters.
    pub(crate) fn delegation_error(&self) -> Option<Problem> {
        let handed_on = self.new_delegation(detect_from_settings)?;
        let (why, mut instead) = (handed_on.why(), handed_on.instead);
        if TypeFacts::of(&self.kind).works_outside_group() {
            instead += "; or give the nodes power devices, and the group proof=power";
        }
        Some(resource_refusal(&self.name, &why, instead))
    }

    fn new_delegation(
        &self,
        find: fn(&str, &Parameters) -> Option<Delegation>,
    ) -> Option<Delegation> {
        // Repeating the command that created a resource changes nothing.
        if self.exists && self.before.is_none() {
            return None;
        }
        let before = self.before.as_ref();
        let before = before.and_then(|before| find(&self.kind, before));
        find(&self.kind, &self.parameters).filter(|_| before.is_none() && !self.may_delegate)
    }

    /// Returns whether the resource must be inspected on a node that may run it. The inspection
    /// finds out which process does the resource's work, and the stable names of its disks.
    pub(crate) fn needs_node_check(&self) -> bool {
        let has_changed = self.before.as_ref() != Some(&self.parameters);
        let is_unclear = needs_node_inspection(&self.kind, &self.parameters)
            || !unstable_names(&self.parameters).is_empty();
        has_changed && is_unclear || self.makes_copies()
    }

    /// Returns whether this is a new replicated resource.
    pub(crate) fn makes_copies(&self) -> bool {
        !self.exists && standby::is_replicated(&self.kind, &self.parameters)
    }

    /// Inspects the resource on this node, given the names of the cluster and the node.
    pub(crate) fn inspect(&self, (cluster, node): &(String, String)) -> ProspectSeen {
        if TypeFacts::of(&self.kind).is_timer() {
            return self.inspect_timer(node);
        }
        let script = |parameters| script_of(&self.kind, parameters);
        let new = script(&self.parameters).filter(|new| {
            let before = self.before.as_ref().and_then(script);
            before.as_ref() != Some(new)
        });
        let unread = new.filter(|script| !script.is_file());
        let mut place = Place::default();
        (place.cluster, place.node) = (cluster.clone(), node.clone());
        (place.group, place.resource) = (self.group.clone(), self.name.clone());
        (place.kind, place.parameters) = (self.kind.clone(), self.parameters.clone());
        if self.is_guest() && self.is_strict {
            place.parameters.insert(STRICT.to_owned(), "yes".to_owned());
        }
        let objection = || {
            let why = self.is_guest().then(|| self.objection_to_guest(&place))??;
            Some((
                why,
                "fix that, then repeat the command; nothing has changed".to_owned(),
            ))
        };
        let handed_on = self.new_delegation(detect_on_this_node);
        ProspectSeen {
            name: self.name.clone(),
            handed_on: handed_on
                .map(|it| (it.why(), it.instead.clone()))
                .or_else(objection),
            unread: unread.map(|script| script.display().to_string()),
            survey: self.makes_copies().then(|| standby::survey(&place)),
            missing: self.missing_everywhere_refusal(place),
            remarks: unstable_names(&self.parameters)
                .iter()
                .filter_map(|name| {
                    Some(format!(
                        "on {node}, {}",
                        name_warning(name, &self.parameters)?
                    ))
                })
                .collect(),
        }
    }

    fn objection_to_guest(&self, place: &Place) -> Option<String> {
        let images = |before| kinds::vm::objection_to_images(before, &self.parameters);
        if self.exists {
            return images(Some(self.before.as_ref()?));
        }
        Machine::new(place.clone())
            .ok()?
            .objection()
            .or_else(|| images(None))
    }

    /// Inspects a timer. As with a service, the change is refused if any node cannot use it.
    fn inspect_timer(&self, node: &str) -> ProspectSeen {
        let inspected = TimerUnits::of(&self.parameters).and_then(|units| units.inspect());
        let next = "fix that, then repeat the command; nothing has changed";
        let objection = inspected.as_ref().err();
        ProspectSeen {
            name: self.name.clone(),
            handed_on: objection.map(|why| (format!("on {node}, {why}"), next.to_owned())),
            remarks: inspected.unwrap_or_default(),
            ..ProspectSeen::default()
        }
    }

    fn missing_everywhere_refusal(&self, place: Place) -> Option<String> {
        let launch = Launch::of(&self.parameters).without_paths(|_| self.is_brought);
        if self.is_command()
            && let Err(why) = launch.fits()
        {
            return Some(why.0);
        }
        // Skip a resource whose group may provide its prerequisites. Guests are still checked,
        // because a guest declares what its group provides.
        if self.is_brought && !self.is_guest() {
            return None;
        }
        if !self.is_command() {
            let fits = open(place).and_then(|mut kind| kind.fits());
            return fits.err().map(|why| why.0);
        }
        let program = argv(&self.parameters).ok()?.swap_remove(0);
        locate(&program)
            .is_none()
            .then(|| format!("program {program} was not found"))
    }
}

/// Validates parameters against the resource's type. The result is the same on every node.
fn validate(
    before: Option<&Group>,
    images: &ImageOwners<'_>,
    group: &str,
    name: &str,
    kind: &str,
    parameters: &Parameters,
    method: Option<FencingMethod>,
) -> Result<(), Problem> {
    kinds::look_up_type(kind)
        .map_err(|why| Problem::new(code::NO_SUCH, why.0, Step::list_kinds()))?;
    let checked = if TypeFacts::of(kind).is_guest() {
        images
            .check(group, parameters)
            .map_err(|why| conflict(group, why))?;
        if let Some(before) = before {
            kinds::vm::check_not_outdated(before, name, parameters)
                .map_err(|why| conflict(group, why))?;
        }
        let before = before.and_then(|group| group.guests().find(|one| one.name == name));
        let before = before.map(Resource::effective_parameters);
        kinds::vm::check_change(before.as_ref(), &with_fencing_method(parameters, method))
    } else {
        kinds::check(kind, parameters)
    };
    checked.map_err(|why| {
        let message = format!("{group}.{name} is invalid: {why}");
        Problem::new(code::USAGE, message, Step::show_kind(kind))
    })
}

fn conflict(group: &str, why: kinds::Trouble) -> Problem {
    let next = format!("correct the definition of {group}, and repeat the command");
    Problem::new(code::REFUSED, why.0, next)
}

fn is_strict(resource: &Resource) -> bool {
    resource.effective_parameters().contains_key(STRICT)
}

/// The type and the dependencies of each resource of a group, by resource name.
type Kinds<'a> = BTreeMap<&'a str, (&'a str, Vec<&'a str>)>;

fn kinds_in(group: &Group) -> Kinds<'_> {
    let all = group.resources.values();
    all.map(|one| {
        let needs = one.needs.iter().map(String::as_str).collect();
        (one.name.as_str(), (one.kind.as_str(), needs))
    })
    .collect()
}

fn dependencies_in(settings: &[Setting]) -> Vec<&str> {
    let needs = settings.iter().filter(|setting| setting.name == "needs");
    let needs = needs.flat_map(|setting| setting.value.split(',').map(str::trim));
    needs.filter(|need| !need.is_empty()).collect()
}

/// Returns whether one of this resource's dependencies may provide its prerequisites. For example,
/// a disk provides files, but an address provides nothing.
fn is_provided_by_group(name: &str, all: &Kinds<'_>) -> bool {
    let (mut open, mut seen) = (vec![name], BTreeSet::new());
    while let Some(one) = open.pop() {
        let Some((_, needs)) = all.get(one) else {
            continue;
        };
        for need in needs.iter().filter(|need| seen.insert(**need)) {
            if all
                .get(need)
                .is_some_and(|(kind, _)| HostFacts::of(kind).may_provide_files)
            {
                return true;
            }
            open.push(need);
        }
    }
    false
}

fn resource_refusal(name: &str, why: &str, next: impl Into<Advice>) -> Problem {
    Problem::new(code::REFUSED, format!("{name}: {why}"), next)
}

/// The findings of each node, with the node's name.
type NodeFindings = [(String, Vec<ProspectSeen>)];

/// Returns an error if any node has found that a resource delegates its work to another daemon.
pub(crate) fn delegation_refusal(findings: &NodeFindings) -> Option<Problem> {
    let mut all = findings.iter().flat_map(|(_, all)| all);
    all.find_map(|one| {
        let (why, instead) = one.handed_on.as_ref()?;
        Some(resource_refusal(&one.name, why, instead))
    })
}

/// Returns an error if no node has the script that determines what a resource starts.
pub(crate) fn missing_script_refusal(findings: &NodeFindings) -> Option<Problem> {
    found_on_all_nodes(findings, |one| one.unread.as_ref()).map(|(name, nodes)| {
        let (node, script) = nodes[0];
        let where_not = if nodes.len() == 1 {
            node
        } else {
            "any online node"
        };
        let why = format!(
            "{script} was not found on {where_not}, so qctl cannot determine what it starts"
        );
        resource_refusal(
            name,
            &why,
            "install the script on every node that can run the group",
        )
    })
}

/// Returns an error if some resource cannot run on any node.
pub(crate) fn missing_everywhere_refusal(findings: &NodeFindings) -> Option<Problem> {
    found_on_all_nodes(findings, |one| one.missing.as_ref()).map(|(name, nodes)| {
        let reasons = nodes.iter().map(|(node, why)| format!("{node}: {why}"));
        let reasons: Vec<String> = reasons.collect();
        let why = format!("no node can run this resource. {}", reasons.join("; "));
        resource_refusal(
            name,
            &why,
            "fix that, then repeat the command; nothing has changed",
        )
    })
}

/// Returns the side effects that the nodes have reported, each once.
pub(crate) fn side_effect_remarks(findings: &NodeFindings) -> BTreeSet<String> {
    let all = findings.iter().flat_map(|(_, all)| all);
    all.flat_map(|one| one.remarks.clone()).collect()
}

/// A remark for each node that could not run a resource.
pub(crate) fn missing_on_node_remarks(findings: &NodeFindings) -> impl Iterator<Item = String> {
    findings.iter().flat_map(|(node, all)| {
        all.iter().filter_map(move |one| {
            let why = one.missing.as_ref()?;
            Some(format!("{node} cannot run {}: {why}", one.name))
        })
    })
}

/// Returns the first resource for which `finding` yields a text on every node, with each node's
/// text.
fn found_on_all_nodes<'a>(
    findings: &'a NodeFindings,
    finding: impl Fn(&'a ProspectSeen) -> Option<&'a String>,
) -> Option<(&'a str, Vec<(&'a str, &'a str)>)> {
    let (_, first) = findings.first()?;
    first.iter().find_map(|one| {
        let by_node = findings.iter().map(|(node, all)| {
            let same = all.iter().find(|other| other.name == one.name)?;
            Some((node.as_str(), finding(same)?.as_str()))
        });
        let all: Option<Vec<(&str, &str)>> = by_node.collect();
        Some((one.name.as_str(), all?))
    })
}

#[cfg(test)]
mod tests;
