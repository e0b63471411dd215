//! The last output of failed commands and health checks, for `qctl status` and `qctl why`.

use crate::client::host::{Host, QUERY_TIMEOUT};
use crate::events::timestamps;
use qctl_toolkit::common::exit::Exit;
use qctl_toolkit::common::output::DETAIL_STYLE;
use qctl_toolkit::common::screen::Screen;
use qctl_toolkit::common::table::{Table, styled};
use quorum_api::documents::{Group, Status};
use quorum_api::requests::{FailedOutput, GetHistory, GetOutput, Outage};
use quorum_core::history::Kind;
use quorum_core::kinds::TypeFacts;
use schemars::JsonSchema;
use serde::Serialize;
use std::io::{self, Write};

/// Maximum number of resources whose output `status` shows.
const SHOWN_RESOURCES_MAX: usize = 3;

/// The output that this user may see.
#[derive(Clone, Default, Serialize, JsonSchema)]
pub(super) struct CapturedOutput {
    /// The last lines that failed commands printed. Absent if there are none, or if the user may
    /// not see them.
    #[serde(rename = "output", skip_serializing_if = "Vec::is_empty")]
    outputs: Vec<FailedOutput>,
    /// Whether the output of a failed command is withheld because this user is not allowed to see
    /// it.
    #[serde(skip)]
    is_withheld: bool,
}

fn has_failed(group: &Group) -> bool {
    let has_output = group
        .resources
        .values()
        .any(|one| TypeFacts::of(&one.kind).takes_health_check());
    let is_wrong = group.state == "failed" || super::failed_resource_name(group).is_some();
    has_output && group.wanted && (is_wrong || super::has_failing_check(group))
}

/// Returns whether the group's last unplanned outage came after `output`, and had another cause.
fn is_superseded(host: &Host, output: &FailedOutput) -> bool {
    let mut request = GetHistory::default();
    request.group = Some(output.group.clone());
    host.ask(&request, QUERY_TIMEOUT).is_ok_and(|history| {
        let mut groups = history.groups.iter();
        groups.any(|group| predates_another_cause(&output.time, &group.entries))
    })
}

/// Returns whether `time` precedes the last unplanned outage, and that outage is not a failure.
fn predates_another_cause(time: &str, outages: &[Outage]) -> bool {
    let mut earlier = outages.iter().rev().skip_while(|outage| outage.planned);
    let last = earlier.next();
    let Some(last) = last.filter(|last| last.kind != Kind::Failure.name()) else {
        return false;
    };
    let Some(time) = timestamps::parse_zoned_timestamp(time) else {
        return false;
    };
    let ms_into = |outage: &Outage| {
        let start = timestamps::parse_zoned_timestamp(&outage.start)?;
        Some((time - start).whole_milliseconds())
    };
    let precedes_end =
        |outage: &Outage| ms_into(outage).is_some_and(|ms| ms <= outage.length_ms.into());
    // The loss of a node is dated from its last heartbeat, which can be older than the outage before.
    ms_into(last).is_some_and(|ms| ms < 0) || earlier.next().is_some_and(precedes_end)
}

/// Returns the groups whose commands may have failed, each with its reason. The captured output
/// changes only when this list changes.
pub(super) fn failures(status: &Status) -> Vec<(String, String)> {
    let failed = status.groups.iter().filter(|group| has_failed(group));
    failed
        .map(|one| (one.name.clone(), one.why.clone()))
        .collect()
}

impl CapturedOutput {
    /// Fetches the output of currently failed resources. Sends no request if the cluster is
    /// healthy.
    pub(super) fn fetch_for_failed(host: &Host, status: &Status) -> Self {
        let failed: Vec<&Group> = status.groups.iter().filter(|one| has_failed(one)).collect();
        if failed.is_empty() {
            return Self::default();
        }
        let mut printed = Self::fetch(host, &failed);
        let is_failed = |group: &Group, output: &FailedOutput| {
            group.resources.get(&output.resource).is_some_and(|one| {
                one.state == "failed" || output.from_check && one.check_failure.is_some()
            })
        };
        // No resource is marked while a failed group is tried again, or has no node.
        let is_last_of_unmarked = |group: &Group, output: &FailedOutput| {
            let time = |one: &FailedOutput| timestamps::parse_zoned_timestamp(&one.time);
            let mut of_group = printed.outputs.iter().filter(|one| one.group == group.name);
            group.state == "failed"
                && super::failed_resource_name(group).is_none()
                && of_group.all(|one| time(one) <= time(output))
        };
        let shown = printed.outputs.iter().filter(|output| {
            let group = failed.iter().find(|group| group.name == output.group);
            group.is_some_and(|it| is_failed(it, output) || is_last_of_unmarked(it, output))
        });
        printed.outputs = shown.cloned().collect();
        printed.outputs.truncate(SHOWN_RESOURCES_MAX);
        printed
    }

    /// Fetches the output of the latest failures of the named groups and resources, even if they
    /// are running again. Output that predates a group's last outage is shown only for a resource
    /// that is named itself.
    pub(super) fn fetch_for_names(host: &Host, status: &Status, names: &[&str]) -> Self {
        let is_named = |group: &str, resource: &str| {
            names.contains(&group) || names.contains(&format!("{group}.{resource}").as_str())
        };
        let groups = status.groups.iter().filter(|group| {
            let mut resources = group.resources.iter();
            resources.any(|(name, one)| {
                TypeFacts::of(&one.kind).takes_health_check() && is_named(&group.name, name)
            })
        });
        let groups: Vec<&Group> = groups.collect();
        if groups.is_empty() {
            return Self::default();
        }
        let mut printed = Self::fetch(host, &groups);
        let outputs = &mut printed.outputs;
        outputs.retain(|output| is_named(&output.group, &output.resource));
        outputs.retain(|output| {
            let is_failing = |group: &&Group| group.name == output.group && has_failed(group);
            names.contains(&format!("{}.{}", output.group, output.resource).as_str())
                || groups.iter().any(is_failing)
                || !is_superseded(host, output)
        });
        printed
    }

    /// Requests the output. Errors are not fatal, because the service may be an earlier version.
    fn fetch(host: &Host, groups: &[&Group]) -> Self {
        let group = match groups {
            [only] => Some(only.name.clone()),
            _ => None,
        };
        let reply = host.ask(&GetOutput { group }, QUERY_TIMEOUT);
        let is_refused = reply.as_ref().is_err_and(|why| why.exit == Exit::Unsafe);
        Self {
            is_withheld: is_refused && groups.iter().any(|group| has_failed(group)),
            outputs: reply.unwrap_or_default(),
        }
    }

    pub(super) fn write(&self, screen: Screen, page: &mut dyn Write) -> io::Result<()> {
        if self.is_withheld {
            let text = "only root can see the output of a failed command or check; rerun with sudo";
            writeln!(page)?;
            screen.write_line(page, "OUTPUT    ", text)?;
        }
        for output in &self.outputs {
            let FailedOutput {
                group,
                resource,
                node,
                rest,
                ..
            } = output;
            let time = timestamps::format_local_time(&output.time);
            let what = if output.from_check {
                "whose health check failed"
            } else {
                "which exited"
            };
            let mut table = Table::section("OUTPUT", &[]);
            table.row(&[&format!(
                "of {group}.{resource} on {node}, {what} at {time}"
            )]);
            for line in &output.lines {
                table.note(&(styled(DETAIL_STYLE, "|") + " "), line);
            }
            table.row(&[&format!("the rest is on {node}: {rest}")]);
            table.write_paragraph(screen, page)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::{Outage, predates_another_cause};
    use serde_json::json;

    fn at(ms: u64) -> String {
        format!("2027-01-04T20:14:34.{ms:03}Z")
    }

    fn outage(kind: &str, start_ms: u64, length_ms: u64) -> Outage {
        let document = json!({
            "start": at(start_ms), "length_ms": length_ms, "is_bound": false, "bound": null,
            "ongoing": false, "planned": kind == "move", "kind": kind, "cause": "", "phases": [],
        });
        serde_json::from_value(document).unwrap()
    }

    #[test]
    fn output_of_an_earlier_failure_is_superseded_by_a_loss_that_is_dated_before_it() {
        let outages = [outage("failure", 368, 21), outage("node-lost", 340, 7800)];
        assert!(predates_another_cause(&at(362), &outages));
        assert!(predates_another_cause(&at(389), &outages));
        assert!(!predates_another_cause(&at(390), &outages));
    }

    #[test]
    fn only_a_later_unplanned_outage_with_another_cause_supersedes_output() {
        let is_superseded = |outages: &[Outage]| predates_another_cause(&at(100), outages);
        assert!(is_superseded(&[
            outage("freeze", 200, 9),
            outage("move", 300, 9)
        ]));
        assert!(!is_superseded(&[
            outage("freeze", 200, 9),
            outage("failure", 300, 9)
        ]));
        assert!(!is_superseded(&[
            outage("freeze", 50, 9),
            outage("move", 300, 9)
        ]));
        assert!(!is_superseded(&[]));
    }
}
