//! `qctl resource`: manages the resources in groups.

mod command_check;
pub(crate) mod guest;
pub(crate) mod types;

use crate::client::change::Change;
use crate::client::host::Host;
use crate::client::settings::parse_name_value;
use crate::network::resolve::complete_settings;
use crate::status::fencing::configured_method;
use crate::status::instances;
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure};
use qctl_toolkit::common::output::{ERROR_STYLE, HEALTHY_STYLE, Report};
use qctl_toolkit::common::table::{Column, Table, styled};
use quorum_api::constraints::RESOURCE_STATES;
use quorum_api::requests::{
    AddResource, ClearResource, FollowFiles, NewResource, RemoveResource, SetResource, Settings,
    StartResource, StopResource, UnfollowFiles,
};
use quorum_core::fencing::FencingMethod;
use quorum_core::kinds::TypeFacts;
use quorum_core::views::configured_name;
use quorum_core::views::is_resource_setting;
use quorum_resources::kinds;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::{self, Write};
use types::{Types, check_with_program};

/// `qctl resource`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Examples:
  qctl resource add web.cache command command='/usr/bin/varnishd -F' \\
      --needs web.address
  qctl resource set web.cache stop_s=20
  qctl resource set web.cache check=http://localhost:6081/ check_failures=2
  qctl resource kinds
      lists the resource types and their parameters")]
pub(crate) struct Args {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(clap::Subcommand, Debug)]
enum Verb {
    /// List the resources of all groups
    List(Host),
    /// Show one resource with its settings
    #[command(after_help = "\
Examples:
  qctl resource show web.address")]
    Show(One),
    /// Add a resource to a group
    #[command(after_help = "\
Examples:
  qctl resource add web.second address address=10.0.0.51/24
  qctl resource add web.cache command command='/usr/bin/varnishd -F' \\
      --needs web.address")]
    Add(Add),
    /// Change a resource's settings and parameters
    #[command(after_help = "\
Examples:
  qctl resource set web.cache stop_s=20
  qctl resource set web.cache stop_s=
      restores the default")]
    Set(Set),
    /// Stop a resource and remove it from its group
    #[command(after_help = "\
Examples:
  qctl resource remove web.cache")]
    Remove(Named),
    /// Start a stopped resource; it runs when its group does
    #[command(after_help = "\
Examples:
  qctl resource start web.cache")]
    Start(Named),
    /// Stop one resource until it is started again
    #[command(after_help = "\
Examples:
  qctl resource stop web.cache")]
    Stop(Named),
    /// Clear a resource's failures and try it again
    #[command(after_help = "\
Examples:
  qctl resource clear web.cache")]
    Clear(Named),
    /// Copy local files along with a resource when it moves
    Follow(Follow),
    /// Stop copying files along with a resource
    Unfollow(Follow),
    /// List the resource types and their parameters
    #[command(after_help = "\
Examples:
  qctl resource kinds filesystem
  qctl resource kinds ocf:heartbeat:nginx")]
    Kinds(Kinds),
}

#[derive(clap::Args, Debug)]
struct One {
    /// The resource, such as web.address
    #[arg(value_name = "GROUP.RESOURCE")]
    resource: String,
    #[command(flatten)]
    host: Host,
}

#[derive(clap::Args, Debug)]
struct Named {
    /// The resource, such as web.address
    #[arg(value_name = "GROUP.RESOURCE")]
    resource: String,
    #[command(flatten)]
    change: Change,
}

#[derive(clap::Args, Debug)]
struct Add {
    /// The group and the new resource's name, such as web.cache
    #[arg(value_name = "GROUP.RESOURCE")]
    resource: String,
    /// The resource type; `qctl resource kinds` lists the types
    kind: String,
    /// Type-specific parameters, and settings
    #[arg(value_name = "KEY=VALUE", value_parser = parse_name_value)]
    settings: Vec<(String, String)>,
    /// A resource of the same group that must be online first
    #[arg(long, value_name = "GROUP.RESOURCE")]
    needs: Vec<String>,
    #[command(flatten)]
    change: Change,
}

#[derive(clap::Args, Debug)]
struct Set {
    /// The resource, such as web.address
    #[arg(value_name = "GROUP.RESOURCE")]
    resource: String,
    /// Settings and parameters; an empty value restores the default
    #[arg(required = true, value_name = "KEY=VALUE", value_parser = parse_name_value)]
    settings: Vec<(String, String)>,
    #[command(flatten)]
    change: Change,
}

#[derive(clap::Args, Debug)]
#[command(after_help = "\
Examples:
  qctl resource follow db.postgres /etc/postgresql

The files are saved while the resource runs, and restored before it starts on
another node.")]
struct Follow {
    /// The resource, such as db.postgres
    #[arg(value_name = "GROUP.RESOURCE")]
    resource: String,
    /// Files and directories, as absolute paths
    #[arg(required = true, value_name = "PATH")]
    paths: Vec<String>,
    #[command(flatten)]
    change: Change,
}

#[derive(clap::Args, Debug)]
struct Kinds {
    /// Only this type; an agent (ocf:heartbeat:nginx) or a program (/usr/local/bin/queue) lists its
    /// own parameters
    kind: Option<String>,
}

impl Args {
    /// Runs the subcommand.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        match self.verb {
            Verb::List(host) => {
                host.warn_if_stale(context);
                let list = Resources {
                    all: resources(&host)?,
                    detailed: false,
                };
                context.output.report(&list)?;
                Ok(Exit::Done)
            }
            Verb::Show(One { resource, host }) => {
                host.warn_if_stale(context);
                let one = find(&host, &resource)?;
                let shown = Resources {
                    all: vec![one],
                    detailed: true,
                };
                context.output.report(&shown)?;
                Ok(Exit::Done)
            }
            Verb::Add(args) => args.run(context),
            Verb::Set(args) => args.run(context),
            Verb::Remove(Named { resource, change }) => {
                let (group, resource) = resolve_name(&change.host, &resource)?;
                change.submit_and_print(context, &RemoveResource { group, resource })
            }
            Verb::Start(Named { resource, change }) => {
                let (group, resource) = resolve_name(&change.host, &resource)?;
                change.submit_and_print(context, &StartResource { group, resource })
            }
            Verb::Stop(Named { resource, change }) => {
                let (group, resource) = resolve_name(&change.host, &resource)?;
                change.submit_and_print(context, &StopResource { group, resource })
            }
            Verb::Clear(Named { resource, change }) => {
                let (group, resource) = resolve_name(&change.host, &resource)?;
                change.submit_and_print(context, &ClearResource { group, resource })
            }
            Verb::Follow(args) => {
                let (group, resource) = resolve_name(&args.change.host, &args.resource)?;
                let files = FollowFiles {
                    group,
                    resource,
                    paths: args.paths,
                };
                args.change.submit_and_print(context, &files)
            }
            Verb::Unfollow(args) => {
                let (group, resource) = resolve_name(&args.change.host, &args.resource)?;
                let files = UnfollowFiles {
                    group,
                    resource,
                    paths: args.paths,
                };
                args.change.submit_and_print(context, &files)
            }
            Verb::Kinds(Kinds { kind }) => {
                let types = kind.map_or_else(|| Ok(Types::all()), |kind| Types::look_up(&kind))?;
                context.output.report(&types)?;
                Ok(Exit::Done)
            }
        }
    }
}

impl Add {
    fn run(mut self, context: &mut Context) -> Result<Exit, Failure> {
        let status = self.change.host.status()?;
        let groups = status
            .groups
            .iter()
            .flat_map(|group| [&group.name, configured_name(&group.name)]);
        let found = groups.filter_map(|group| Some((group, strip_group(&self.resource, group)?)));
        let Some((group, name)) = found.max_by_key(|(group, _)| group.len()) else {
            let message = format!("{} does not refer to an existing group", self.resource);
            let next = "qctl group list   (resources are named GROUP.RESOURCE)";
            return Err(Failure::new(Exit::NoSuch, message, next));
        };
        complete_settings(&self.change.host, &self.kind, &mut self.settings)?;
        let (_, parameters) = split_settings(&self.kind, self.settings.clone());
        validate_parameters(&self.resource, &self.kind, &parameters, || {
            configured_method(&self.change.host, group)
        })?;
        let mut settings: Settings = self.settings.into_iter().collect();
        if !self.needs.is_empty() {
            let needs = self.needs.iter();
            let needs: Vec<&str> = needs
                .map(|need| strip_group(need, group).unwrap_or(need))
                .collect();
            settings.insert("needs".into(), needs.join(","));
        }
        let resource = NewResource {
            name: name.to_owned(),
            kind: self.kind,
            settings,
        };
        let add = AddResource::new(group.to_owned(), resource);
        self.change.submit_and_print(context, &add)
    }
}

impl Set {
    fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let one = find(&self.change.host, &self.resource)?;
        let set = set_request(&self.change.host, &one, self.settings)?;
        self.change.submit_and_print(context, &set)
    }
}

/// Validates new settings and parameters of a resource, and returns the request that sets them.
pub(crate) fn set_request(
    host: &Host,
    one: &Resource,
    mut settings: Pairs,
) -> Result<SetResource, Failure> {
    let name = format!("{}.{}", one.group, one.name);
    complete_settings(host, &one.kind, &mut settings)?;
    let (_, changed) = split_settings(&one.kind, settings.clone());
    let mut parameters = one.parameters.clone();
    parameters.extend(changed);
    parameters.retain(|_, value| !value.is_empty());
    if TypeFacts::of(&one.kind).is_guest() {
        let method = configured_method(host, &one.group)?;
        guest::check_parameters(&name, Some(&one.parameters), &parameters, method)?;
    } else {
        validate_parameters(&name, &one.kind, &Vec::from_iter(parameters), || Ok(None))?;
    }
    Ok(SetResource {
        group: one.group.clone(),
        resource: one.name.clone(),
        settings: settings.into_iter().collect(),
    })
}

/// Validates parameters against the resource type before a change is requested.
/// `fencing_method` looks up the group's setting, which only a guest depends on.
pub(crate) fn validate_parameters(
    name: &str,
    kind: &str,
    parameters: &[(String, String)],
    fencing_method: impl FnOnce() -> Result<Option<FencingMethod>, Failure>,
) -> Result<(), Failure> {
    let parameters: BTreeMap<String, String> = parameters.iter().cloned().collect();
    if TypeFacts::of(kind).is_guest() {
        return guest::check_parameters(name, None, &parameters, fencing_method()?);
    }
    kinds::look_up_type(kind)
        .map_err(|why| Failure::new(Exit::NoSuch, why.to_string(), "qctl resource kinds"))?;
    let checked = kinds::check(kind, &parameters);
    let checked = checked.and_then(|()| check_with_program(kind, &parameters));
    checked.map_err(|why| {
        let next = format!("qctl resource kinds {kind}");
        Failure::usage(format!("invalid settings for {name}: {why}"), next)
    })
}

type Pairs = Vec<(String, String)>;

/// Splits name-value pairs into settings that all resources have and parameters that are specific
/// to a resource type.
pub(crate) fn split_settings(kind: &str, settings: Pairs) -> (Pairs, Pairs) {
    let is_setting = |(name, _): &(String, String)| is_resource_setting(kind, name);
    settings.into_iter().partition(is_setting)
}

/// Resolves an existing resource to its group and its name within that group.
fn resolve_name(host: &Host, resource: &str) -> Result<(String, String), Failure> {
    let one = find(host, resource)?;
    Ok((one.group, one.name))
}

/// Strips the `GROUP.` prefix from a resource name.
fn strip_group<'a>(resource: &'a str, group: &str) -> Option<&'a str> {
    resource.strip_prefix(group)?.strip_prefix('.')
}

/// A resource's configuration and current state.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Resource {
    pub(crate) group: String,
    /// Its name in the group.
    pub(crate) name: String,
    /// Its type, such as address.
    pub(crate) kind: String,
    /// The node to which the resource's group is assigned.
    node: Option<String>,
    #[schemars(extend("enum" = RESOURCE_STATES))]
    state: String,
    /// The cause of a failure, what is left over, or the latest progress.
    why: Option<String>,
    /// The resources in the same group that must be online before this one.
    needs: Vec<String>,
    /// The type-specific parameters.
    parameters: BTreeMap<String, String>,
    /// The explicitly configured settings. All others have their defaults.
    settings: BTreeMap<String, String>,
}

impl Resource {
    /// Returns whether this setting or parameter is set.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.settings.contains_key(name) || self.parameters.contains_key(name)
    }
}

/// Returns the resources of all groups, including the parents of instances.
pub(crate) fn resources(host: &Host) -> Result<Vec<Resource>, Failure> {
    let reply = crate::status::health::fetch(host)?;
    let groups = reply.groups;
    let values = host.config("groups")?;
    let parents = reply
        .parents
        .keys()
        .map(|name| instances::parent_resources(name, &groups, &values));
    let mut all: Vec<_> = reply
        .parents
        .keys()
        .zip(parents)
        .map(|(name, own)| (name.clone(), None, own))
        .collect();
    all.extend(
        groups
            .into_iter()
            .map(|one| (one.name, one.node, one.resources)),
    );
    all.sort_by(|one, other| one.0.cmp(&other.0));
    let mut resources = Vec::new();
    for (group, node, own) in all {
        for (name, resource) in own {
            let prefix = format!("groups/{}/resources/{name}/", configured_name(&group));
            let own = values.iter().filter_map(|(key, value)| {
                let key = key.strip_prefix(&prefix)?;
                let is_setting =
                    !key.contains('/') && !["kind", "files", "unstored"].contains(&key);
                is_setting.then(|| (key.to_owned(), value.clone()))
            });
            let mut settings: BTreeMap<String, String> = own.collect();
            let needs = settings.remove("needs").unwrap_or_default();
            let needs = needs.split(',').filter(|need| !need.is_empty());
            resources.push(Resource {
                needs: needs.map(str::to_owned).collect(),
                group: group.clone(),
                name,
                kind: resource.kind,
                node: node.clone(),
                state: resource.state,
                why: resource.why,
                parameters: resource.parameters,
                settings,
            });
        }
    }
    Ok(resources)
}

fn find(host: &Host, name: &str) -> Result<Resource, Failure> {
    let resources = resources(host)?;
    let is_group = resources.iter().any(|one| one.group == name);
    let mut resources = resources.into_iter();
    let one = resources.find(|one| strip_group(name, &one.group) == Some(&one.name));
    one.ok_or_else(|| {
        let message = format!("resource {name} does not exist; resources are named GROUP.RESOURCE");
        let next = if is_group {
            format!("qctl group show {name}")
        } else {
            "qctl resource list".to_owned()
        };
        Failure::new(Exit::NoSuch, message, next)
    })
}

/// A list of resources, printed one per line.
struct Resources {
    all: Vec<Resource>,
    /// Whether to print the dependencies, parameters and settings too.
    detailed: bool,
}

/// The resources in the cluster's groups, as seen by one node.
#[derive(Serialize, JsonSchema)]
pub(crate) struct ResourcesDocument<'a> {
    resources: &'a [Resource],
}

impl Report for Resources {
    fn schema(&self) -> &'static str {
        "cluster-resources"
    }

    fn json(&self) -> Value {
        json!(ResourcesDocument {
            resources: &self.all
        })
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        if self.all.is_empty() {
            return writeln!(page, "no resources; create some with qctl group create");
        }
        let mut table = Table::new(&[Column::FIT; 2]);
        for one in &self.all {
            let name = format!("{}.{}", one.group, one.name);
            let style = match one.state.as_str() {
                "failed" | "left over" => ERROR_STYLE,
                _ => HEALTHY_STYLE,
            };
            let mut state = styled(style, &one.state);
            state.extend(one.why.iter().map(|why| format!(": {why}")));
            table.row(&[&name, &one.kind, &state]);
            if !self.detailed {
                continue;
            }
            if !one.needs.is_empty() {
                table.note("  needs ", one.needs.join(", "));
            }
            for (name, value) in one.parameters.iter().chain(&one.settings) {
                table.note("  ", format!("{name}={value}"));
            }
        }
        table.write(page)
    }
}
