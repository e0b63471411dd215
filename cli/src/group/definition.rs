//! `qctl group definition` and `qctl group define`: the stored definition of a virtual machine.

use super::guest::vm_usage_error;
use crate::client::change::{Change, Outcome};
use crate::client::host::Host;
use crate::resource::guest::check_parameters;
use qctl_toolkit::common::exit::{Exit, Failure};
use qctl_toolkit::common::output::{DETAIL_STYLE, ERROR_STYLE, HEALTHY_STYLE, Report};
use qctl_toolkit::common::{Context, text_file};
use quorum_api::constraints::POSITION_PATTERN;
use quorum_api::documents::{Changed, Group};
use quorum_api::requests::{RedefineGuest, Request, SetResource, Settings};
use quorum_core::kinds::TypeFacts;
use quorum_resources::kinds::vm;
use quorum_resources::kinds::vm::Definition;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use similar::{ChangeTag, TextDiff};
use std::io::{self, Write};
use std::path::Path;
use std::time::{Duration, Instant};

/// Number of unchanged lines shown around a difference.
const CONTEXT_LINES: usize = 2;
/// Interval between polls for the result of changing a running guest.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The only guest of a group.
struct StoredGuest {
    cluster: String,
    position: String,
    group: Group,
    resource: String,
    parameters: Settings,
}

impl StoredGuest {
    fn find(host: &Host, name: &str) -> Result<Self, Failure> {
        let status = host.status()?;
        let group = status.groups.into_iter().find(|one| one.name == name);
        let all = group.iter().flat_map(|group| &group.resources);
        let mut guests = all.filter(|(_, one)| TypeFacts::of(&one.kind).is_guest());
        let (Some(group), Some((resource, guest)), None) = (&group, guests.next(), guests.next())
        else {
            let message = format!("there is no group {name} with exactly one guest");
            return Err(Failure::new(Exit::NoSuch, message, "qctl resource list"));
        };
        Ok(Self {
            cluster: status.cluster,
            position: status.position,
            resource: resource.clone(),
            parameters: guest.parameters.clone(),
            group: group.clone(),
        })
    }

    /// Replaces each mirrored volume in `definition` with the mirror's device.
    fn substitute_mirror_devices(&self, mut definition: Definition) -> Result<Definition, Failure> {
        for mirror in self
            .group
            .resources
            .values()
            .filter(|one| TypeFacts::of(&one.kind).is_mirrored())
        {
            let (volume, minor) = (
                mirror.parameters.get("volume"),
                mirror.parameters.get("minor"),
            );
            if let Some((volume, minor)) = volume.zip(minor) {
                let device = format!("/dev/drbd{minor}");
                definition = definition
                    .with_device(volume, &device)
                    .map_err(vm_usage_error)?;
            }
        }
        Ok(definition)
    }
}

struct DefinitionReport(StoredGuest, String);

/// The stored definition of a group's virtual machine.
#[derive(Serialize, JsonSchema)]
pub(crate) struct DefinitionDocument<'a> {
    /// The group.
    group: &'a str,
    /// The name of the guest's resource within its group.
    resource: &'a str,
    /// The database position at which the definition was read, for use with `group define --if`.
    #[schemars(pattern(POSITION_PATTERN))]
    position: &'a str,
    /// The libvirt definition, indented.
    xml: &'a str,
}

impl Report for DefinitionReport {
    fn schema(&self) -> &'static str {
        "cluster-definition"
    }

    fn json(&self) -> Value {
        let Self(stored, xml) = self;
        let document = DefinitionDocument {
            group: &stored.group.name,
            resource: &stored.resource,
            position: &stored.position,
            xml,
        };
        json!(document)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        page.write_all(self.1.as_bytes())
    }
}

/// `qctl group definition`.
pub(super) fn print(context: &mut Context, group: &str, host: &Host) -> Result<Exit, Failure> {
    host.warn_if_stale(context);
    let stored = StoredGuest::find(host, group)?;
    let xml = Definition::of(&stored.parameters)
        .map_err(vm_usage_error)?
        .indented();
    context.output.report(&DefinitionReport(stored, xml))?;
    Ok(Exit::Done)
}

/// `qctl group define`.
#[derive(clap::Args, Debug)]
pub(super) struct Define {
    /// The group
    group: String,
    /// A libvirt definition, or - for standard input
    #[arg(value_name = "FILE")]
    file: String,
    /// Apply what libvirt can change while the guest runs, and leave the rest for its next boot
    #[arg(long)]
    no_restart: bool,
    #[command(flatten)]
    change: Change,
}

impl Define {
    pub(super) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let text = text_file::read(Path::new(&self.file), Definition::FILE_BYTES_MAX)?;
        let new = Definition::parse(&text).map_err(vm_usage_error)?;
        let stored = StoredGuest::find(&self.change.host, &self.group)?;
        let new = stored.substitute_mirror_devices(new)?;
        let settings: Settings = new.parameters().into_iter().collect();
        let mut all = stored.parameters.clone();
        all.extend(settings.clone());
        all.retain(|_, value| !value.is_empty());
        let method = crate::status::fencing::configured_method(&self.change.host, &self.group)?;
        check_parameters(&stored.resource, Some(&stored.parameters), &all, method)?;
        let old = Definition::of(&stored.parameters).ok();
        let only_labels = old.as_ref().is_some_and(|old| old.is_same_machine(&new));
        let (group, resource) = (self.group.clone(), stored.resource.clone());
        let difference = DefinitionDiff(
            old.map(|old| old.indented()).unwrap_or_default(),
            new.indented(),
        );
        let keeps_running = self.no_restart || only_labels;
        if !keeps_running {
            let request = SetResource {
                group,
                resource,
                settings,
            };
            return self.submit_or_preview(context, &request, difference, |_| Ok(None));
        }
        let request = RedefineGuest::new(group, resource, settings);
        self.submit_or_preview(context, &request, difference, |changed| {
            let is_due =
                changed.changed && stored.group.state == "online" && self.change.should_wait();
            is_due
                .then(|| self.describe_pending_changes(&stored))
                .transpose()
        })
    }

    fn submit_or_preview<R: Request<Answer = Changed> + Sync>(
        &self,
        context: &mut Context,
        request: &R,
        difference: DefinitionDiff,
        remark: impl FnOnce(&Changed) -> Result<Option<String>, Failure>,
    ) -> Result<Exit, Failure> {
        if self.change.is_dry_run() {
            let plan = crate::client::dry_run::request_plan(&self.change, request)?;
            context
                .output
                .report(&DefinitionPlanReport(plan, difference))?;
            return Ok(Exit::Done);
        }
        let mut changed = self.change.submit(context, request)?;
        let remark = remark(&changed)?;
        changed.remarks.extend(remark);
        context.output.report(&Outcome(changed))?;
        Ok(Exit::Done)
    }

    /// Waits until the guest's node has applied the changes that can be made live. Describes the
    /// changes that are still pending.
    fn describe_pending_changes(&self, stored: &StoredGuest) -> Result<String, Failure> {
        let (host, group) = (&self.change.host, &self.group);
        let above = format!("groups/{group}/resources/{}", stored.resource);
        let until = Instant::now() + self.change.timeout();
        while Instant::now() < until {
            let values = host.config(&above)?;
            let parameters = values.iter().filter_map(|(key, value)| {
                Some((key.split_once("/parameters/")?.1.to_owned(), value.clone()))
            });
            let definition = Definition::of(&parameters.collect()).map_err(vm_usage_error)?;
            let running = values.get(&format!("{above}/running"));
            match running.and_then(|text| {
                vm::parts_pending_reboot(&definition, text, &stored.cluster, group)
            }) {
                Some(parts) if parts.is_empty() => {
                    return Ok("all changes are applied to the running guest".into());
                }
                Some(parts) => {
                    return Ok(format!("pending until the next boot: {}", parts.join(", ")));
                }
                None => std::thread::sleep(POLL_INTERVAL),
            }
        }
        Ok(format!(
            "the running guest does not have the changes yet: qctl group show {group}"
        ))
    }
}

/// The old and the new definition, indented.
struct DefinitionDiff(String, String);

/// A plan that prints the changed lines of a guest's definition, instead of the raw parameters that
/// store the definition.
struct DefinitionPlanReport(crate::client::dry_run::PlanReport, DefinitionDiff);

impl Report for DefinitionPlanReport {
    fn schema(&self) -> &'static str {
        self.0.schema()
    }

    fn json(&self) -> Value {
        self.0.json()
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        let Self(planned, DefinitionDiff(old, new)) = self;
        let lines = TextDiff::from_lines(old, new);
        for hunk in lines
            .unified_diff()
            .context_radius(CONTEXT_LINES)
            .iter_hunks()
        {
            writeln!(page, "{DETAIL_STYLE}{}{DETAIL_STYLE:#}", hunk.header())?;
            for line in hunk.iter_changes() {
                match line.tag() {
                    ChangeTag::Equal => write!(page, " {line}"),
                    ChangeTag::Delete => write!(page, "{ERROR_STYLE}-{ERROR_STYLE:#}{line}"),
                    ChangeTag::Insert => write!(page, "{HEALTHY_STYLE}+{HEALTHY_STYLE:#}{line}"),
                }?;
            }
        }
        let mut planned = planned.clone();
        let changes = &mut planned.plan.changes;
        changes.retain(|one| !one.key.rsplit('/').next().is_some_and(Definition::is_part));
        planned.text(page)
    }
}
