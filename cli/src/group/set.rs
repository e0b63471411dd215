//! `qctl group set`: changes what `qctl group create` has set, under the names of its options.
//!
//! Some of those options configure one of the group's resources, so the command may send several
//! requests. All are validated before the first is sent.

use crate::client::change::{Change, Outcome};
use crate::client::dry_run::{PlanReport, request_plan};
use crate::client::host::Host;
use crate::client::settings::{normalize, parse_name_value, validate_key_segment};
use crate::resource::{Resource, resources, set_request};
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{self, Exit, Failure};
use quorum_api::documents::Changed;
use quorum_api::requests::{SetGroup, SetResource, Settings};
use quorum_api::units::FAILBACK_DAYS;
use quorum_core::health_check::is_check_setting;
use quorum_core::kinds::{LAUNCH_PARAMETERS, TypeFacts};
use quorum_core::views::{FieldWriter, fields_of};
use std::collections::BTreeMap;

/// `qctl group set`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
The keys are the options of qctl group create, and the settings that qctl group
show lists. A new address, service, command, user, env-file, directory or secret
restarts that resource.

Examples:
  qctl group set web prefer=a,b failback='Sat 22-5' apart-from=db
  qctl group set web check=http://localhost:8080/health
  qctl group set web longest_start=      forgets the start time that was learnt")]
pub(super) struct Set {
    /// The group
    group: String,
    /// Settings, such as prefer=a,b; an empty value restores the default
    #[arg(required = true, value_name = "KEY=VALUE", value_parser = parse_name_value)]
    settings: Vec<(String, String)>,
    #[command(flatten)]
    change: Change,
}

/// What a key changes.
enum Meaning {
    /// This setting of the group.
    Group(String),
    /// This setting or parameter of the resource whose type passes the test.
    Resource(String, fn(&TypeFacts) -> bool),
    /// Something that only another command can change. `GROUP` stands for the group's name.
    OtherCommand(String),
}

/// Returns what a key changes, or `None` for a key that this program does not know.
fn meaning_of(key: &str) -> Option<Meaning> {
    let name = key.replace('-', "_");
    let field_of = |objects| {
        let mut fields = fields_of(objects).iter();
        let is_named =
            |field: &str| field == name || field.strip_suffix("_s") == Some(name.as_str());
        fields.find(|field| field.by == FieldWriter::People && is_named(field.name))
    };
    if let Some(field) = field_of("groups") {
        return Some(Meaning::Group(field.name.to_owned()));
    }
    let resource = |name: &str, fits: fn(&TypeFacts) -> bool| Meaning::Resource(name.into(), fits);
    let other = |command: &str| Meaning::OtherCommand(command.to_owned());
    Some(match name.as_str() {
        "apart_from" => Meaning::Group("apart".to_owned()),
        "longest_start" => Meaning::Group("longest_start".to_owned()),
        "address" => resource("address", |kind| kind.takes_address_with_prefix("address")),
        "service" => resource("unit", TypeFacts::is_systemd_unit),
        "command" => resource("command", TypeFacts::is_command),
        "secret" => resource(quorum_core::secret::SETTING, TypeFacts::is_service),
        name if LAUNCH_PARAMETERS.contains(&name) => resource(name, TypeFacts::is_command),
        name if is_check_setting(name) => resource(name, TypeFacts::takes_health_check),
        "vm" => other("qctl group define GROUP FILE"),
        "nfs" => other("qctl resource set GROUP.RESOURCE export=DIRECTORY:CLIENTS"),
        "from" | "yes" => other("qctl group start GROUP --from NODE --yes"),
        "format" | "fence" => other(&format!("qctl resource set GROUP.RESOURCE {name}=VALUE")),
        "disk" | "mirror" | "ocf" | "postgresql" => other(
            "qctl resource set GROUP.RESOURCE KEY=VALUE, or qctl resource add GROUP.NAME TYPE KEY=VALUE",
        ),
        _ => {
            let name = field_of("resources")?.name;
            other(&format!("qctl resource set GROUP.RESOURCE {name}=VALUE"))
        }
    })
}

/// One request of the command.
enum Step {
    Group(SetGroup),
    Resource(SetResource),
}

impl Step {
    fn plan(&self, change: &Change) -> Result<PlanReport, Failure> {
        match self {
            Self::Group(request) => request_plan(change, request),
            Self::Resource(request) => request_plan(change, request),
        }
    }

    fn submit(&self, context: &mut Context, change: &Change) -> Result<Changed, Failure> {
        match self {
            Self::Group(request) => change.submit(context, request),
            Self::Resource(request) => change.submit(context, request),
        }
    }
}

impl Set {
    pub(super) fn run(mut self, context: &mut Context) -> Result<Exit, Failure> {
        let steps = self.steps()?;
        let (first, others) = steps.split_first().expect("a setting is required");
        if self.change.is_dry_run() || !others.is_empty() {
            let mut report = first.plan(&self.change)?;
            for step in others {
                let more = step.plan(&self.change)?.plan;
                report.plan.changed |= more.changed;
                report.plan.changes.extend(more.changes);
                report.plan.actions.extend(more.actions);
                report.plan.remarks.extend(more.remarks);
            }
            if self.change.is_dry_run() {
                context.output.report(&report)?;
                return Ok(Exit::Done);
            }
        }
        let mut done = first.submit(context, &self.change)?;
        // The first request has moved the position.
        self.change.only_at = None;
        for step in others {
            let more = match step.submit(context, &self.change) {
                Ok(more) => more,
                Err(mut failure) if done.changed => {
                    failure.message += "; the other settings have been changed";
                    return Err(failure.outcome(exit::Outcome::Done));
                }
                Err(failure) => return Err(failure),
            };
            done = Changed {
                changed: done.changed || more.changed,
                remarks: [done.remarks, more.remarks].concat(),
                ..more
            };
        }
        context.output.report(&Outcome(done))?;
        Ok(Exit::Done)
    }

    /// Returns the request for the group's own settings, followed by one for each resource.
    fn steps(&self) -> Result<Vec<Step>, Failure> {
        let (host, group) = (&self.change.host, &self.group);
        let (mut own, mut of_resources) = (Settings::new(), Vec::new());
        for (key, value) in &self.settings {
            // The service refuses an unknown key, unless it is a later version that knows it.
            match meaning_of(key).unwrap_or_else(|| Meaning::Group(key.clone())) {
                Meaning::Group(name) => drop(own.insert(name, value.clone())),
                Meaning::Resource(name, fits) => of_resources.push((key, name, value, fits)),
                Meaning::OtherCommand(command) => {
                    let message = format!("qctl group set cannot change {key}");
                    return Err(Failure::usage(message, command.replace("GROUP", group)));
                }
            }
        }
        let mut steps = Vec::new();
        if !own.is_empty() {
            normalize("groups", &mut own)?;
            clear_failback_days(host, group, &mut own)?;
            let (group, settings) = (group.clone(), own);
            steps.push(Step::Group(SetGroup { group, settings }));
        }
        if of_resources.is_empty() {
            return Ok(steps);
        }
        let mut members = resources(host)?;
        members.retain(|one| one.group == *group);
        if members.is_empty() {
            let message = format!("there is no group {group} with resources");
            return Err(Failure::new(Exit::NoSuch, message, "qctl group list"));
        }
        let mut by_resource = BTreeMap::<&str, (&Resource, Settings)>::new();
        for (key, name, value, fits) in of_resources {
            let one = self.choose_resource(&members, key, &name, fits)?;
            let (_, settings) = by_resource
                .entry(&one.name)
                .or_insert_with(|| (one, Settings::new()));
            // Like the option, `secret` may be repeated.
            match settings.get_mut(&name) {
                Some(list) if key == "secret" => *list = format!("{list},{value}"),
                Some(_) => {
                    let message = format!("{key} is given twice, but a resource has only one");
                    return Err(Failure::usage(message, "qctl resource add --help"));
                }
                None => drop(settings.insert(name, value.clone())),
            }
        }
        for (one, mut settings) in by_resource.into_values() {
            normalize("resources", &mut settings)?;
            let settings = settings.into_iter().collect();
            steps.push(Step::Resource(set_request(host, one, settings)?));
        }
        Ok(steps)
    }

    /// Returns the only resource that can take the setting `name`, or else the only one that has it.
    fn choose_resource<'a>(
        &self,
        members: &'a [Resource],
        key: &str,
        name: &str,
        fits: fn(&TypeFacts) -> bool,
    ) -> Result<&'a Resource, Failure> {
        let group = &self.group;
        let able = Vec::from_iter(members.iter().filter(|one| fits(&TypeFacts::of(&one.kind))));
        let present = if is_check_setting(name) {
            "check"
        } else {
            name
        };
        let having = Vec::from_iter(able.iter().copied().filter(|one| one.has(present)));
        match (&able[..], &having[..]) {
            ([only], _) | (_, [only]) => Ok(*only),
            ([], _) => Err(Failure::usage(
                format!("{key} applies to none of the resources of {group}"),
                format!("qctl group show {group}; to add one: qctl resource add {group}.NAME TYPE"),
            )),
            ([first, ..], _) => {
                let names = Vec::from_iter(able.iter().map(|one| one.name.as_str())).join(", ");
                Err(Failure::usage(
                    format!("{key} could apply to several resources of {group}: {names}"),
                    format!(
                        "name one: qctl resource set {group}.{} {name}=VALUE",
                        first.name
                    ),
                ))
            }
        }
    }
}

/// Clears `failback_days`, because failback hours given without days apply to every day. Earlier
/// versions do not recognise this setting, so it is cleared only if it is present.
fn clear_failback_days(host: &Host, group: &str, settings: &mut Settings) -> Result<(), Failure> {
    if settings.contains_key("failback") && !settings.contains_key(FAILBACK_DAYS) {
        let key = format!("groups/{}/{FAILBACK_DAYS}", validate_key_segment(group)?);
        if !host.config(&key)?.is_empty() {
            settings.insert(FAILBACK_DAYS.to_owned(), String::new());
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::{Change, Meaning, meaning_of};
    use crate::group::{Create, Parts};
    use clap::{Args, Command};
    use std::collections::BTreeSet;

    fn options_of<T: Args>() -> BTreeSet<String> {
        let command = T::augment_args(Command::new("qctl"));
        let options = command.get_arguments().filter_map(|one| one.get_long());
        options.map(str::to_owned).collect()
    }

    #[test]
    fn every_option_of_group_create_is_known() {
        let of_resources = options_of::<Parts>();
        let options = &options_of::<Create>() - &options_of::<Change>();
        assert!(options.contains("apart-from") && options.contains("check"));
        for option in options {
            let meaning = meaning_of(&option);
            assert!(meaning.is_some(), "group set does not know {option}");
            let is_of_group = matches!(meaning, Some(Meaning::Group(_)));
            assert_eq!(is_of_group, !of_resources.contains(&option), "{option}");
        }
    }
}
