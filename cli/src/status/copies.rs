//! Shows the data copies of replicated groups in `qctl status`, `qctl group show` and
//! `qctl group create`.

use super::findings::Findings;
use super::layout::{Layout, Urgency, tally};
use crate::client::host::{Host, QUERY_TIMEOUT};
use qctl_toolkit::common::Context;
use qctl_toolkit::common::output::{ERROR_STYLE, HEALTHY_STYLE, Report, WARNING_STYLE};
use qctl_toolkit::common::report::Merged;
use qctl_toolkit::common::table::{Column, Table, styled};
use quorum_api::documents::Group;
use quorum_api::requests::{DataCopy, GetCopies};
use quorum_core::times::text::age_text;
use quorum_core::views::Resource;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use std::io::{self, IsTerminal, Write};
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// A report, together with the data copies of the replicated groups in it.
pub(crate) struct WithCopies<R>(pub(crate) R, pub(crate) GroupCopies);

/// The copies of some groups.
#[derive(Clone, Default, Serialize, JsonSchema)]
pub(crate) struct GroupCopies {
    /// The copies of replicated groups. Absent if there are none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    copies: Vec<DataCopy>,
}

fn is_replicated(group: &Group) -> bool {
    group.resources.values().any(|one| {
        let standbys = one.parameters.get(Resource::STANDBYS);
        Resource::replicates(&one.kind, standbys.map(String::as_str))
    })
}

impl GroupCopies {
    /// Fetches the state of the data copies of `groups`. Sends no request if no group is
    /// replicated.
    pub(crate) fn fetch(host: &Host, groups: &[Group]) -> Self {
        let names = groups.iter().filter(|group| is_replicated(group));
        let names: Vec<&str> = names.map(|group| group.name.as_str()).collect();
        if names.is_empty() {
            return Self::default();
        }
        Self::fetch_by_name(host, &names)
    }

    fn fetch_by_name(host: &Host, groups: &[&str]) -> Self {
        let mut all = host.ask(&GetCopies {}, QUERY_TIMEOUT).unwrap_or_default();
        all.retain(|copy| groups.contains(&copy.group.as_str()));
        Self { copies: all }
    }

    pub(super) fn write_section(&self, layout: Layout, page: &mut dyn Write) -> io::Result<()> {
        let word = Column::FIT.gap(1);
        let mut table = Table::section("COPIES", &[word, word, Column::FIT]);
        let (listed, counted) = layout.divide(Vec::from_iter(&self.copies), |copy| urgency(copy));
        for copy in &listed {
            let state = state_urgency(copy);
            let style = match state {
                None => HEALTHY_STYLE,
                Some(Urgency::Warning) => WARNING_STYLE,
                Some(_) => ERROR_STYLE,
            };
            let text = styled(style, describe_copy(copy));
            table
                .row(&[&copy.group, &"on", &copy.node, &text])
                .mark_if(state == Some(Urgency::Faulty));
            let faults = copy.faults.iter();
            for fault in faults.filter(|fault| copy.why.as_ref() != Some(fault)) {
                table.note("  ", styled(ERROR_STYLE, fault)).mark_if(true);
            }
            for warning in &copy.warnings {
                table.note("  ", styled(WARNING_STYLE, warning));
            }
        }
        if !counted.is_empty() {
            let prefix = if listed.is_empty() { "" } else { "others: " };
            let states = tally(counted.iter().map(|copy| copy.state.as_str()));
            let is_faulty = counted
                .iter()
                .any(|copy| urgency(copy) == Some(Urgency::Faulty));
            table.note(prefix, states).mark_if(is_faulty);
        }
        table.write_paragraph(layout.screen, page)
    }

    /// Returns the next step for each group that needs an operator before it can run or write.
    pub(super) fn next_steps(&self, groups: &[Group], findings: &Findings<'_>) -> Vec<String> {
        let step = |group: &Group| {
            let copies = self.copies.iter().filter(|copy| copy.group == group.name);
            let is_doubted = copies
                .clone()
                .any(|copy| copy.state == "unknown" && copy.why.is_some());
            let is_waiting = group.state == "waiting"
                && findings.facts(group).and_then(|one| one.wait.as_deref()) == Some("copy");
            let name = &group.name;
            (group.wanted && (is_waiting || is_doubted && group.state != "starting")).then(|| {
                format!("qctl group start {name} --from NODE   (shows what data would be lost by starting from NODE's copy)")
            })
        };
        groups.iter().filter_map(step).collect()
    }
}

fn state_urgency(copy: &DataCopy) -> Option<Urgency> {
    match copy.state.as_str() {
        "current" => None,
        "catching-up" => (!copy.asynchronous).then_some(Urgency::Warning),
        _ => Some(Urgency::Faulty),
    }
}

fn urgency(copy: &DataCopy) -> Option<Urgency> {
    let fault = (!copy.faults.is_empty()).then_some(Urgency::Faulty);
    let warning = (!copy.warnings.is_empty()).then_some(Urgency::Warning);
    fault.or(state_urgency(copy)).or(warning)
}

/// Briefly describes a copy's state.
fn describe_copy(copy: &DataCopy) -> String {
    let mut text = match (copy.state.as_str(), copy.stale_ms) {
        ("catching-up", _) if copy.asynchronous && copy.lag_bytes.is_some() => {
            "asynchronous".to_owned()
        }
        ("catching-up", _) => "catching up".to_owned(),
        ("stale", Some(ms)) => format!("stale for {}", age_text(ms)),
        ("stale", None) => "not current".to_owned(),
        (state, _) => state.to_owned(),
    };
    if copy.primary {
        text += ", primary";
    }
    text.extend(
        copy.timeline
            .map(|timeline| format!(", timeline {timeline}")),
    );
    text.extend(
        copy.lag_bytes
            .map(|bytes| format!(", {} kB behind", bytes.div_ceil(1000))),
    );
    if let Some(percent) = copy.percent.filter(|_| copy.state == "catching-up") {
        text += &format!(", {percent} %");
        text.extend(
            copy.left_ms
                .map(|ms| format!(", about {} left", age_text(ms))),
        );
    }
    text.extend(copy.why.iter().map(|why| format!(": {why}")));
    text
}

/// Shows the progress of a new group's initial synchronisation until it completes or the timeout
/// `within` expires. Returns a remark for each data copy that is still out of date.
pub(crate) fn watch_initial_sync(
    context: &mut Context,
    host: &Host,
    group: &str,
    within: Duration,
) -> Vec<String> {
    let began = Instant::now();
    loop {
        let mut copies = GroupCopies::fetch_by_name(host, &[group]).copies;
        copies.retain(|copy| {
            copy.state != "current" && !(copy.asynchronous && copy.lag_bytes.is_some())
        });
        let line = |copy: &DataCopy| match (copy.state.as_str(), copy.stale_ms) {
            ("stale", None)
                if copy.percent.is_none() && (copy.awaits_data || copy.why.is_none()) =>
            {
                format!("the copy on {} is waiting for its initial sync", copy.node)
            }
            _ => format!("the copy on {} is {}", copy.node, describe_copy(copy)),
        };
        let lines: Vec<String> = copies.iter().map(line).collect();
        if lines.is_empty() || began.elapsed() >= within || !io::stderr().is_terminal() {
            context.output.progress("");
            let remark = |line| format!("{line}; qctl status shows its progress");
            return lines.into_iter().map(remark).collect();
        }
        let text = format!(
            "{group} is running (safe to press ^C); {}",
            lines.join("; ")
        );
        context.output.progress(&text);
        std::thread::sleep(POLL_INTERVAL);
    }
}

impl<R: Report> Report for WithCopies<R> {
    fn schema(&self) -> &'static str {
        self.0.schema()
    }

    fn json(&self) -> Value {
        json!(Merged::new(self.0.json(), &self.1))
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        self.0.text(page)?;
        self.1.write_section(Layout::full(), page)
    }
}
