//! `qctl status`: the whole cluster on one page.

pub(crate) mod advice;
pub(crate) mod capacity;
pub(crate) mod copies;
mod failure_output;
pub(crate) mod fencing;
mod findings;
mod group_table;
pub(crate) mod halted_roll;
pub(crate) mod health;
pub(crate) mod history;
pub(crate) mod instances;
mod layout;
pub(crate) mod nagios;
mod network_advice;
pub(crate) mod plan;
mod profile_advice;
mod quorum_advice;
pub(crate) mod quorum_disks;
pub(crate) mod upgrade_notes;
mod verdict;
pub(crate) mod why;

use crate::client::host::Host;
use advice::next_steps;
use copies::GroupCopies;
use failure_output::{CapturedOutput, failures};
use findings::Findings;
use group_table::GroupTable;
use instances::Parents;
use layout::{ENTRIES_MAX, LIST_ALL, Layout};
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure};
use qctl_toolkit::common::output::{ERROR_STYLE, HEALTHY_STYLE, Report};
use qctl_toolkit::common::screen::Screen;
use qctl_toolkit::common::table::{Column, Table, styled};
use quorum_api::documents::{Group, Node as NodeStatus, Resource, Status};
use quorum_core::health_check::is_check_setting;
use quorum_core::kinds::TypeFacts;
use quorum_core::times::text::age_text;
use quorum_disks::WithVoterWarning;
use quorum_resources::kinds::handed_on::detect_from_settings;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::time::Duration;
use upgrade_notes::ReportWithUpgradeNotes;
use verdict::WithVerdict;

/// Refresh interval of `--watch`.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);

/// `qctl status`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
The cluster is healthy, degraded (the groups run, but something needs attention)
or down (a group that should run does not). Exits with 0 if it is healthy and
with 36 otherwise. Every node answers, even without the owner, the disk or a
network. The worst problem comes first, and the next steps last.

Examples:
  qctl status
  qctl status --watch
  qctl status --ssh b
      asks the node b, also from a machine outside the cluster")]
pub(crate) struct Args {
    /// Refresh every second, until ^C
    #[arg(long, short)]
    watch: bool,
    /// List every group; a terminal otherwise shows only the problems among more than 10 groups
    #[arg(long, short, conflicts_with = "nagios")]
    all: bool,
    /// Print one line for Nagios or Icinga; exit with 0 (healthy), 1 (degraded), 2 (down) or 3
    /// (unknown)
    #[arg(long, conflicts_with = "watch")]
    pub(crate) nagios: bool,
    #[command(flatten)]
    host: Host,
}

impl Args {
    /// Prints the status.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        if self.nagios && context.output.is_json() {
            let message = "--nagios cannot be combined with --json";
            let failure = Failure::usage(message, "qctl status --nagios");
            return nagios::report(&mut context.output, Err(failure));
        }
        if self.nagios {
            return nagios::report(&mut context.output, health::fetch_verdict(&self.host));
        }
        let mut reply = health::fetch_verdict(&self.host)?;
        let (mut failed, mut printed) = (Vec::new(), CapturedOutput::default());
        loop {
            let status = &reply;
            if failures(status) != failed {
                (failed, printed) = (
                    failures(status),
                    CapturedOutput::fetch_for_failed(&self.host, status),
                );
            }
            let exit = if status.healthy { Exit::Done } else { Exit::No };
            if !self.watch {
                context.output.report(&self.build_report(reply, printed))?;
                return Ok(exit);
            }
            context
                .output
                .print_update(&self.build_report(reply, printed.clone()))?;
            if context.output.is_closed() {
                return Ok(exit);
            }
            std::thread::sleep(REFRESH_INTERVAL);
            reply = self.fetch_next_status(context);
        }
    }

    /// Fetches the next status, retrying because the service may be restarting.
    fn fetch_next_status(&self, context: &mut Context) -> Status {
        loop {
            match health::fetch(&self.host) {
                Ok(status) => return status,
                Err(why) => context.output.progress(&why.message),
            }
            std::thread::sleep(REFRESH_INTERVAL);
        }
    }

    fn build_report(&self, status: Status, printed: CapturedOutput) -> impl Report {
        let disk = status.disk.name.clone();
        let copies = GroupCopies::fetch(&self.host, &status.groups);
        let verdict = verdict::table(&status, &status.health, status.headline.as_deref());
        let screen = Screen::of_stdout();
        let is_brief = screen.is_terminal()
            && !self.all
            && instances::rows(&status.groups, &status.parents, false).len() > ENTRIES_MAX;
        let page = WithVoterWarning::new(
            StatusReport {
                layout: Layout { screen, is_brief },
                status,
                printed,
                copies,
            },
            &self.host,
            &disk,
        );
        WithVerdict(verdict, ReportWithUpgradeNotes::new(page, &self.host))
    }
}

struct StatusReport {
    layout: Layout,
    status: Status,
    printed: CapturedOutput,
    copies: GroupCopies,
}

/// The cluster, as one node sees it.
#[derive(Serialize, JsonSchema)]
pub(crate) struct StatusDocument<'a> {
    #[serde(flatten)]
    status: &'a Status,
    #[serde(flatten)]
    output: &'a CapturedOutput,
    #[serde(flatten)]
    copies: &'a GroupCopies,
}

impl Report for StatusReport {
    fn schema(&self) -> &'static str {
        "cluster-status"
    }

    fn json(&self) -> Value {
        json!(StatusDocument {
            status: &self.status,
            output: &self.printed,
            copies: &self.copies,
        })
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        let (status, layout, screen) = (&self.status, self.layout, self.layout.screen);
        if let Some(hold) = &status.hold {
            let (until, left) = (&hold.until, age_text(hold.left_ms));
            let text =
                format!("for {left}, until {until}: no group is checked, restarted or moved");
            screen.write_line(page, "HELD      ", &text)?;
            writeln!(page)?;
        }
        if let Some(roll) = &self.status.roll {
            screen.write_line(page, "ROLL      ", &roll.summary)?;
            writeln!(page)?;
        }
        Nodes(status.nodes.clone()).text(page)?;
        writeln!(page)?;
        let groups = GroupTable {
            groups: &status.groups,
            parents: &self.status.parents,
            details: None,
            flagged: Findings(status).flagged_groups(),
            layout,
        };
        groups.write(page)?;
        capacity::failover_section(status, &Findings(status)).write_paragraph(screen, page)?;
        self.copies.write_section(layout, page)?;
        fencing::section(&self.status.fencing, layout).write_paragraph(screen, page)?;
        quorum_disks::write_section(status, screen, page)?;
        if let Some(profile) = &self.status.profile {
            screen.write_line(page, "PROFILE   ", profile)?;
        }
        self.printed.write(screen, page)?;
        let mut queued = Table::section("QUEUED", &[]);
        for change in Findings(status).queued() {
            queued.row(&[&change.text]);
            if let Some(more) = change.more {
                queued.row(&[&format!("and {more} more")]);
            }
        }
        queued.write_paragraph(screen, page)?;
        self.next_section().write_paragraph(screen, page)
    }
}

impl StatusReport {
    fn next_section(&self) -> Table {
        let status = &self.status;
        let mut steps = next_steps(status, &Findings(status), self.status.roll.as_ref());
        // These steps confirm or override something, for which a cut-off node's view is no basis.
        if status.owner.is_some() {
            steps = [
                fencing::next_steps(&self.status.fencing, &status.groups),
                self.status
                    .roll
                    .as_ref()
                    .map(halted_roll::next_steps)
                    .unwrap_or_default(),
                steps,
                self.copies.next_steps(&status.groups, &Findings(status)),
            ]
            .concat();
        }
        if Findings(status).queued().next().is_some() {
            steps.push("qctl cluster cancel   (withdraws the changes that were not sent)".into());
        }
        if self.layout.is_brief && steps.len() > ENTRIES_MAX {
            let more = steps.split_off(ENTRIES_MAX).len();
            steps.push(format!("and {more} more   {LIST_ALL}"));
        }
        // Steps that wrap would run together without bullets.
        let has_bullets = self.layout.screen.is_terminal() && steps.len() > 1;
        let mut table = Table::section("NEXT", &[]);
        for step in &steps {
            table.note(if has_bullets { "* " } else { "" }, step);
        }
        table
    }
}

/// A list of nodes, printed one per line.
pub(crate) struct Nodes(pub(crate) Vec<NodeStatus>);

/// Nodes of the cluster, as one node sees them.
#[derive(Serialize, JsonSchema)]
pub(crate) struct NodesDocument<'a> {
    nodes: &'a [NodeStatus],
}

impl Report for Nodes {
    fn schema(&self) -> &'static str {
        "cluster-nodes"
    }

    fn json(&self) -> Value {
        json!(NodesDocument { nodes: &self.0 })
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        let columns = [Column::FIT, Column::left(8).gap(1), Column::right(8)];
        let mut table = Table::section("NODES", &columns);
        for node in &self.0 {
            let has_left = node.state == "offline" && node.leaving;
            let wrong = node.state == "offline" && !has_left;
            let is_known = node.state != "unknown";
            let style = if wrong || !is_known {
                ERROR_STYLE
            } else {
                HEALTHY_STYLE
            };
            let state = if has_left { "left" } else { &node.state };
            let facts = [
                node.owner.then(|| "owner of the quorum disk".to_owned()),
                (node.leaving && !has_left).then(|| "leaving".to_owned()),
                match node.groups.len() {
                    0 => None,
                    1 => Some("1 group".to_owned()),
                    groups => Some(format!("{groups} groups")),
                },
                capacity::usage(node),
                node.avoided.then(|| {
                    format!(
                        "avoided after repeated failures: qctl node clear {}",
                        node.name
                    )
                }),
            ];
            let facts = Vec::from_iter(facts.into_iter().flatten()).join("  ");
            let age = age_text(node.for_ms);
            table
                .row(&[&node.name, &styled(style, state), &age, &facts])
                .mark_if(wrong);
        }
        table.write_for(Screen::of_stdout(), page)
    }
}

/// A list of groups, printed one per line, with their resources if there is a problem.
pub(crate) struct Groups {
    all: Vec<Group>,
    /// Whether to list the resources of healthy groups too.
    detailed: bool,
    checks: CheckSettings,
    parents: Parents,
    longest_starts_s: BTreeMap<String, u32>,
}

/// The health check settings of one group, by resource name.
type CheckSettings = BTreeMap<String, BTreeMap<String, String>>;

impl Groups {
    pub(crate) const fn new(all: Vec<Group>) -> Self {
        let detailed = false;
        Self {
            all,
            detailed,
            checks: BTreeMap::new(),
            parents: Parents::new(),
            longest_starts_s: BTreeMap::new(),
        }
    }

    pub(crate) const fn detailed(all: Vec<Group>) -> Self {
        let detailed = true;
        Self {
            all,
            detailed,
            checks: BTreeMap::new(),
            parents: Parents::new(),
            longest_starts_s: BTreeMap::new(),
        }
    }

    pub(crate) fn with_parents(self, parents: Parents) -> Self {
        Self { parents, ..self }
    }

    /// Adds the start times that the cluster has learnt, given a group's name.
    pub(crate) fn with_longest_starts(mut self, seconds: impl Fn(&str) -> Option<u32>) -> Self {
        let learnt = |group: &Group| Some((group.name.clone(), seconds(&group.name)?));
        self.longest_starts_s = self.all.iter().filter_map(learnt).collect();
        self
    }

    /// Adds the health check settings among the database `values` below a group's key.
    pub(crate) fn with_checks(
        mut self,
        group_key: &str,
        values: &BTreeMap<String, String>,
    ) -> Self {
        let prefix = format!("{group_key}/resources/");
        for (key, value) in values {
            let names = key
                .strip_prefix(&prefix)
                .and_then(|rest| rest.split_once('/'));
            if let Some((resource, name)) = names.filter(|(_, name)| is_check_setting(name)) {
                let settings = self.checks.entry(resource.to_owned()).or_default();
                settings.insert(name.to_owned(), value.clone());
            }
        }
        self
    }
}

/// Returns the name of a failed resource in `group`. The group's other resources may still be
/// running.
pub(crate) fn failed_resource_name(group: &Group) -> Option<&String> {
    let mut resources = group.resources.iter();
    let failed = resources.find(|(_, one)| ["failed", "left over"].contains(&one.state.as_str()));
    failed.map(|(name, _)| name)
}

/// Returns whether an online resource of the group is failing its health check.
fn has_failing_check(group: &Group) -> bool {
    group
        .resources
        .values()
        .any(|one| one.check_failure.is_some())
}

/// Returns whether a running resource has a warning. A message that the resource's own command
/// sends is a status report, not a warning.
fn has_warning(resource: &Resource) -> bool {
    // A guest that is stopped can still be defined in libvirt.
    (resource.state == "online" || TypeFacts::of(&resource.kind).is_guest())
        && resource.why.is_some()
        && (!TypeFacts::of(&resource.kind).is_command()
            || detect_from_settings(&resource.kind, &resource.parameters).is_some())
}

/// Groups of the cluster, as one node sees them.
#[derive(Serialize, JsonSchema)]
pub(crate) struct GroupsDocument<'a> {
    groups: &'a [Group],
    /// The groups that have instances, by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    parents: Parents,
    /// For `group show`: the health check settings of each resource that has any.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    checks: CheckSettings,
    /// For `group show`: the longest recent start of each group that was slow, in seconds.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    longest_starts_s: BTreeMap<String, u32>,
}

impl Report for Groups {
    fn schema(&self) -> &'static str {
        "cluster-groups"
    }

    fn json(&self) -> Value {
        json!(GroupsDocument {
            groups: &self.all,
            parents: self.parents.clone(),
            checks: self.checks.clone(),
            longest_starts_s: self.longest_starts_s.clone()
        })
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        let table = GroupTable {
            groups: &self.all,
            parents: &self.parents,
            details: self.detailed.then_some(&self.checks),
            flagged: BTreeSet::new(),
            layout: Layout::full(),
        };
        table.write(page)?;
        for (name, seconds) in &self.longest_starts_s {
            let group = quorum_core::views::configured_name(name);
            writeln!(
                page,
                "            {name} has taken up to {seconds} s to start, so its failover waits longer"
            )?;
            writeln!(
                page,
                "            to reset that: qctl group set {group} longest_start="
            )?;
        }
        Ok(())
    }
}
