//! `--dry-run`, and the plan output that `qctl config apply` also uses.

use super::change::Change;
use super::host::describe_premise;
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure};
use qctl_toolkit::common::output::{
    ERROR_STYLE, HEADING_STYLE, HEALTHY_STYLE, Report, WARNING_STYLE,
};
use quorum_api::documents::Changed;
use quorum_api::requests::{ChangePlan, Difference, Op, Request, Terms};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use std::io::{self, BufWriter, Write};

/// Prints what this change would do.
pub(crate) fn print<R: Request<Answer = Changed>>(
    context: &mut Context,
    change: &Change,
    request: &R,
) -> Result<Exit, Failure> {
    context.output.report(&request_plan(change, request)?)?;
    Ok(Exit::Done)
}

/// Requests the plan for a change.
pub(crate) fn request_plan<R: Request<Answer = Changed>>(
    change: &Change,
    request: &R,
) -> Result<PlanReport, Failure> {
    let terms = Terms {
        only_at: change.only_at.clone(),
        ..Terms::default()
    };
    let host = &change.host;
    let plan = host.client().dry_run(request, &terms, change.timeout());
    let plan = plan.map_err(|why| host.read_failure(why))?;
    Ok(PlanReport {
        plan,
        state: PlanState::DryRun,
        file_details: None,
    })
}

/// Returns the plan's remarks, followed by its premise.
pub(crate) fn notes(plan: &ChangePlan) -> Vec<String> {
    let premise = plan.premise.as_ref().map(describe_premise);
    plan.remarks.iter().cloned().chain(premise).collect()
}

/// A plan and its state.
#[derive(Clone)]
pub(crate) struct PlanReport {
    pub(crate) plan: ChangePlan,
    pub(crate) state: PlanState,
    pub(crate) file_details: Option<FileDetails>,
}

/// Whether a plan was applied.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum PlanState {
    /// Only the plan was requested.
    DryRun,
    /// The plan was not applied, or was applied only in part. The command reports an error after
    /// the plan.
    Incomplete,
    /// The change is in the log.
    Applied,
}

/// Additional details in the plan for a configuration file.
#[derive(Clone, Serialize, JsonSchema)]
pub(crate) struct FileDetails {
    /// The value to pass to `--if`. Only plans for configuration files have this value.
    pub(crate) token: String,
    /// Nodes that have yet to join.
    pub(crate) invite: Vec<String>,
    /// The keys of secrets that have yet to be set.
    pub(crate) secrets: Vec<String>,
}

/// The plan reported by `config apply` or by a change run with --dry-run.
#[derive(Serialize, JsonSchema)]
pub(crate) struct PlanDocument<'a> {
    #[serde(flatten)]
    plan: &'a ChangePlan,
    /// Whether the whole plan has been written to the cluster's log.
    applied: bool,
    #[serde(flatten)]
    file_details: Option<&'a FileDetails>,
}

impl Report for PlanReport {
    fn schema(&self) -> &'static str {
        "cluster-dry-run"
    }

    fn json(&self) -> Value {
        let document = PlanDocument {
            plan: &self.plan,
            applied: self.state == PlanState::Applied,
            file_details: self.file_details.as_ref(),
        };
        json!(document)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        // Buffer the output, because a plan can have thousands of lines.
        let page = &mut BufWriter::new(page);
        let plan = &self.plan;
        for change in &plan.changes {
            write_difference(page, change)?;
        }
        if !plan.changes.is_empty() {
            writeln!(page)?;
        }
        for action in &plan.actions {
            writeln!(page, "{HEADING_STYLE}{}{HEADING_STYLE:#}", action.text)?;
        }
        if plan.changed && plan.actions.is_empty() {
            writeln!(page, "nothing stops or starts")?;
        }
        for remark in &notes(plan) {
            let remark = escape_control_chars(remark);
            writeln!(page, "{WARNING_STYLE}{remark}{WARNING_STYLE:#}")?;
        }
        if let Some(file) = &self.file_details {
            for node in &file.invite {
                let next = format!("qctl cluster invite | ssh {node} qctl cluster join");
                writeln!(
                    page,
                    "{WARNING_STYLE}node to invite:{WARNING_STYLE:#} {next} --name {node}"
                )?;
            }
            for key in &file.secrets {
                writeln!(
                    page,
                    "{WARNING_STYLE}secret to set:{WARNING_STYLE:#} qctl config set {key}=VALUE"
                )?;
            }
        }
        match (self.state, &self.file_details) {
            _ if !plan.changed => writeln!(page, "{HEALTHY_STYLE}unchanged{HEALTHY_STYLE:#}")?,
            (PlanState::DryRun, None) => writeln!(page, "dry run: nothing was changed")?,
            (PlanState::DryRun, Some(FileDetails { token, .. })) => writeln!(
                page,
                "dry run: nothing was changed. To apply exactly this plan, use: --yes --if {token}"
            )?,
            (PlanState::Applied, _) => writeln!(page, "{HEALTHY_STYLE}applied{HEALTHY_STYLE:#}")?,
            (PlanState::Incomplete, _) => {}
        }
        page.flush()
    }
}

fn write_difference(page: &mut dyn Write, change: &Difference) -> io::Result<()> {
    let key = &change.key;
    let shown = |value: &Option<String>| {
        value
            .as_deref()
            .map(escape_control_chars)
            .unwrap_or_default()
    };
    let (from, to) = (shown(&change.from), shown(&change.to));
    match change.op {
        Op::Add => writeln!(page, "{HEALTHY_STYLE}+{HEALTHY_STYLE:#} {key} = {to}"),
        Op::Change => writeln!(
            page,
            "{WARNING_STYLE}~{WARNING_STYLE:#} {key} = {to}   (was {from})"
        ),
        Op::Remove if change.from.is_some() => {
            writeln!(page, "{ERROR_STYLE}-{ERROR_STYLE:#} {key}   (was {from})")
        }
        Op::Remove => writeln!(page, "{ERROR_STYLE}-{ERROR_STYLE:#} {key}"),
    }
}

/// Escapes control characters, so that a value cannot forge another line of the plan.
fn escape_control_chars(text: &str) -> String {
    let mut line = String::with_capacity(text.len());
    for c in text.chars() {
        if c.is_control() {
            line.extend(c.escape_default());
        } else {
            line.push(c);
        }
    }
    line
}
