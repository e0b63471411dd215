//! The table of groups in `qctl status`, `qctl group list` and `qctl group show`.

use super::instances::{self, Parents, Row};
use super::layout::{LIST_ALL, Layout, Urgency, tally};
use super::{CheckSettings, failed_resource_name, has_failing_check, has_warning};
use qctl_toolkit::common::output::{ERROR_STYLE, HEALTHY_STYLE};
use qctl_toolkit::common::table::{Column, Table, styled};
use quorum_api::documents::Group;
use quorum_core::kinds::client_address;
use std::collections::BTreeSet;
use std::io::{self, Write};

pub(super) struct GroupTable<'a> {
    pub(super) groups: &'a [Group],
    pub(super) parents: &'a Parents,
    /// The health checks, if every instance and resource is to be listed with its settings.
    pub(super) details: Option<&'a CheckSettings>,
    /// The groups with a condition that their own state may not show.
    pub(super) flagged: BTreeSet<&'a str>,
    pub(super) layout: Layout,
}

impl GroupTable<'_> {
    pub(super) fn write(&self, page: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::section("GROUPS", &[Column::FIT; 2]);
        let rows = instances::rows(self.groups, self.parents, self.details.is_some());
        if rows.is_empty() {
            table.note("", "none; to create one: qctl group create web -- CMD");
        }
        let (listed, counted) = self.layout.divide(rows, |row| self.urgency(row));
        for row in &listed {
            let is_wrong = is_wrong(row);
            match row {
                Row::Group(group) => self.add_group(&mut table, group, is_wrong),
                Row::Parent(name, parent) => table
                    .row(&[name, &"", &state_text(&parent.why, is_wrong)])
                    .mark_if(is_wrong),
            }
        }
        if !counted.is_empty() {
            let count = counted.len();
            let other = if listed.is_empty() { "" } else { "other " };
            let plural = if count == 1 { "" } else { "s" };
            let states = tally(counted.iter().map(|row| self.counted_state(row)));
            let text = format!("{count} {other}group{plural}: {states}   {LIST_ALL}");
            table.note("", text).mark_if(counted.iter().any(is_wrong));
        }
        table.write_for(self.layout.screen, page)
    }

    fn urgency(&self, row: &Row<'_>) -> Option<Urgency> {
        match row {
            Row::Group(group) if group.wanted && group.state == "failed" => Some(Urgency::Failed),
            _ if is_wrong(row) => Some(Urgency::Faulty),
            _ if self.flagged.contains(row.name()) => Some(Urgency::Warning),
            Row::Group(group) if group.held || group.resources.values().any(has_warning) => {
                Some(Urgency::Warning)
            }
            Row::Group(group) => lacks_standby(group).then_some(Urgency::NoStandby),
            Row::Parent(_, parent) => parent.updating.is_some().then_some(Urgency::Warning),
        }
    }

    /// Returns the state under which a row is counted. Only a sound group counts as `online`.
    fn counted_state<'r>(&self, row: &Row<'r>) -> &'r str {
        let state = match row {
            Row::Group(group) => group.state.as_str(),
            Row::Parent(_, parent) if !parent.online.is_empty() => "online",
            Row::Parent(_, parent) if parent.wanted => "down",
            Row::Parent(..) => "stopped",
        };
        match self.urgency(row).filter(|_| state == "online") {
            Some(Urgency::Failed | Urgency::Faulty) => "online with a fault",
            Some(Urgency::Warning) => "online with a warning",
            Some(Urgency::NoStandby) => "online without a failover target",
            None => state,
        }
    }

    fn add_group(&self, table: &mut Table, group: &Group, is_wrong: bool) {
        let mut text = state_text(&indented(&group.why), is_wrong);
        if group.held {
            text += "  held";
        }
        let no_target = lacks_standby(group).then(|| styled(ERROR_STYLE, "NO TARGET"));
        if let (Some(node), Some(next)) = (&group.node, group.next.clone().or(no_target)) {
            text += &format!("   if {node} fails: {next}");
        }
        // Scripts expect the state right after the name.
        let resources = group
            .resources
            .values()
            .filter(|_| self.layout.screen.is_terminal());
        let mut addresses = resources
            .filter_map(|one| Some(client_address(&one.kind, &one.parameters)?.to_string()));
        let first = addresses.next().unwrap_or_default();
        table.row(&[&group.name, &first, &text]).mark_if(is_wrong);
        for address in addresses {
            table.row(&[&"", &address]);
        }
        self.add_resources(table, group, is_wrong);
    }

    fn add_resources(&self, table: &mut Table, group: &Group, is_wrong: bool) {
        let shows_all = is_wrong && !self.layout.is_brief || self.details.is_some();
        for (name, resource) in &group.resources {
            // Do not repeat a reason that the group's line already shows.
            let why = resource.why.iter().find(|why| !group.why.contains(*why));
            if !(shows_all || has_warning(resource) || is_wrong && why.is_some()) {
                continue;
            }
            let mut text = resource.state.clone();
            text.extend(why.map(|why| format!("   {}", indented(why))));
            table.note(&format!("  {name:<10} "), text);
            let Some(checks) = self.details else { continue };
            let runs = resource.parameters.iter();
            let runs = runs.filter(|(key, _)| ["unit", "command"].contains(&key.as_str()));
            for (setting, value) in runs.chain(checks.get(name).into_iter().flatten()) {
                // The value may be a command, so it goes into the prefix, which never wraps.
                table.note(&format!("    {setting}={value}"), "");
            }
        }
    }
}

fn is_wrong(row: &Row<'_>) -> bool {
    match row {
        Row::Parent(_, parent) => {
            parent.wanted && parent.online.is_empty() || parent.halted_by.is_some()
        }
        Row::Group(group) => {
            group.wanted
                && (group.state != "online"
                    || failed_resource_name(group).is_some()
                    || has_failing_check(group)
                    || group
                        .resources
                        .values()
                        .any(|one| one.job_failure.is_some()))
        }
    }
}

fn lacks_standby(group: &Group) -> bool {
    group.state == "online" && group.next.is_none() && !instances::is_instance(group)
}

fn state_text(why: &str, is_wrong: bool) -> String {
    styled(if is_wrong { ERROR_STYLE } else { HEALTHY_STYLE }, why)
}

/// Indents the further lines of a reason, such as a quoted log, below its group.
fn indented(why: &str) -> String {
    why.trim_end().replace('\n', "\n              ")
}

#[cfg(test)]
mod tests {
    use super::{Group, GroupTable, Layout, Parents};
    use qctl_toolkit::common::screen::Screen;
    use serde_json::json;

    /// Returns the brief table of 200 groups, in which `g150` has a condition.
    fn brief_lines(change: impl Fn(&mut [Group])) -> Vec<String> {
        let mut groups = Vec::from_iter((0..200).map(|number| {
            let group = json!({ "name": format!("g{number:03}"), "state": "online", "node": "a", "next": "b",
                "wanted": true, "held": false, "why": "is on a", "obstacles": {}, "resources": {} });
            serde_json::from_value::<Group>(group).unwrap()
        }));
        change(&mut groups);
        let screen = Screen::Terminal {
            columns: 200,
            rows: 24,
        };
        let table = GroupTable {
            groups: &groups,
            parents: &Parents::new(),
            details: None,
            flagged: ["g150"].into(),
            layout: Layout {
                screen,
                is_brief: true,
            },
        };
        let mut page = Vec::new();
        table.write(&mut page).unwrap();
        String::from_utf8(page)
            .unwrap()
            .lines()
            .map(str::to_owned)
            .collect()
    }

    #[test]
    fn worst_groups_come_first_and_sound_ones_are_counted() {
        let lines = brief_lines(|groups| {
            groups[1].next = None;
            groups[2].held = true;
            groups[198].state = "waiting".into();
            groups[199].state = "failed".into();
        });
        let names = Vec::from_iter(lines[..5].iter().map(|line| &line[8..14]));
        assert_eq!(names, ["! g199", "! g198", "  g002", "  g150", "  g001"]);
        assert!(
            lines[5].contains("  195 other groups: 195 online   "),
            "{lines:#?}"
        );
    }

    #[test]
    fn many_groups_without_a_standby_are_only_counted() {
        let lines = brief_lines(|groups| groups.iter_mut().for_each(|group| group.next = None));
        let count = "199 online without a failover target";
        assert!(lines[1].contains(count), "{lines:#?}");
    }

    #[test]
    fn problems_that_do_not_fit_are_counted_as_problems() {
        let lines = brief_lines(|groups| {
            groups[199].next = None;
            for group in &mut groups[..30] {
                group.state = "failed".into();
            }
        });
        let counts = "! 190 other groups: 20 failed, 168 online, 1 online with a warning, \
                      1 online without a failover target";
        assert!(lines[10].contains(counts), "{lines:#?}");
    }
}
