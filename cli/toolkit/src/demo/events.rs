//! The demo's own events. The output interleaves them with the events of the demo's nodes.

use super::verdict::Verdict;
use crate::common::clock::Moment;
use crate::common::output::{DETAIL_STYLE, ERROR_STYLE, HEADING_STYLE, HEALTHY_STYLE, Report};
use crate::contest::phases::{NAMES, Phases};
use quorum_protocol::times::text::step;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use std::io::{self, Write};

/// A timestamped action or finding of `qctl demo`. Events from the demo's nodes use the schema
/// arbitrate/1.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub(crate) struct DemoEvent {
    #[serde(flatten)]
    at: Moment,
    #[serde(flatten)]
    what: What,
}

/// A demo event.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(tag = "event", rename_all = "kebab-case")]
pub(super) enum What {
    /// The demo has started.
    Began {
        /// The URL that initiators use for the disk.
        url: String,
        /// Number of nodes.
        #[schemars(range(min = 1))]
        nodes: usize,
        /// The profile's name.
        #[schemars(extend("enum" = ["default", "fast"]))]
        profile: String,
    },
    /// A step has started.
    Act {
        /// A description of the step and the node that it affects.
        text: String,
    },
    /// A signal was sent to a node's process.
    Signal {
        /// The node that received the signal.
        #[schemars(range(min = 1))]
        node: u8,
        /// The signal's name.
        #[schemars(extend("enum" = ["SIGKILL", "SIGSTOP", "SIGCONT"]))]
        signal: String,
    },
    /// A node was restarted after its process had exited.
    Restarted {
        /// The restarted node.
        #[schemars(range(min = 1))]
        node: u8,
    },
    /// The demo attempted a write.
    Write {
        /// The nexus used for the write.
        over: String,
        /// The SAM status.
        status: String,
        /// Whether the disk performed the write.
        performed: bool,
    },
    /// The time spent in each phase of a takeover.
    Takeover {
        /// The owner that was lost.
        #[schemars(range(min = 1))]
        from: u8,
        /// The new owner.
        #[schemars(range(min = 1))]
        by: u8,
        /// The phases.
        #[serde(flatten)]
        phases: Phases,
    },
    /// The final results.
    Verdict(Verdict),
}

impl DemoEvent {
    /// Creates an event with the current time.
    pub(super) fn now(what: What) -> Self {
        let at = crate::common::clock::now();
        Self { at, what }
    }

    /// Returns the event's monotonic time.
    pub(super) const fn at_ns(&self) -> u64 {
        self.at.monotonic_ns
    }

    /// Returns whether the event is the heading of a step.
    pub(super) const fn begins_step(&self) -> bool {
        matches!(self.what, What::Act { .. })
    }

    /// Returns the event as a line in a timeline that started at `began_ns`.
    pub(super) const fn line(&self, began_ns: u64) -> Line<'_> {
        Line {
            event: self,
            began_ns,
        }
    }
}

/// A line of the timeline.
pub(super) struct Line<'a> {
    event: &'a DemoEvent,
    began_ns: u64,
}

impl Report for Line<'_> {
    fn schema(&self) -> &'static str {
        "demo"
    }

    fn json(&self) -> Value {
        json!(self.event)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        match &self.event.what {
            What::Began {
                url,
                nodes,
                profile,
            } => {
                writeln!(
                    page,
                    "{HEADING_STYLE}{nodes} nodes and one quorum disk{HEADING_STYLE:#} {DETAIL_STYLE}({url}, profile \
                     {profile}; repeated events are shown once, --json shows all){DETAIL_STYLE:#}"
                )
            }
            What::Act { text } => writeln!(page, "\n{HEADING_STYLE}{text}{HEADING_STYLE:#}"),
            What::Signal { node, signal } => {
                self.write_offset(page)?;
                let (label, words) = match signal.as_str() {
                    "SIGKILL" => ("killed", "SIGKILL, without warning"),
                    "SIGSTOP" => ("paused", "SIGSTOP: all threads are suspended"),
                    _ => (
                        "continued",
                        "SIGCONT: the process resumes, unaware of the pause",
                    ),
                };
                writeln!(
                    page,
                    "{ERROR_STYLE}node {node}  {label:<11} {words}{ERROR_STYLE:#}"
                )
            }
            What::Restarted { node } => {
                self.write_offset(page)?;
                writeln!(page, "node {node}  started     as a new process")
            }
            What::Write {
                over,
                status,
                performed,
            } => {
                self.write_offset(page)?;
                let style = if *performed {
                    HEALTHY_STYLE
                } else {
                    ERROR_STYLE
                };
                writeln!(
                    page,
                    "{DETAIL_STYLE}disk{DETAIL_STYLE:#}    write       over {over}: {style}{status}{style:#}"
                )
            }
            What::Takeover { phases, .. } => {
                self.write_offset(page)?;
                write_takeover(page, phases)
            }
            What::Verdict(verdict) => verdict.text(page),
        }
    }
}

impl Line<'_> {
    fn write_offset(&self, page: &mut dyn Write) -> io::Result<()> {
        let offset = crate::arbitrate::timeline::format_offset(self.event.at_ns(), self.began_ns);
        write!(page, "{DETAIL_STYLE}{offset:>9}{DETAIL_STYLE:#}  ")
    }
}

/// Writes the phases and totals of a takeover on one line.
fn write_takeover(page: &mut dyn Write, phases: &Phases) -> io::Result<()> {
    let parts: Vec<String> = NAMES
        .iter()
        .zip(phases.lengths())
        .map(|(name, ms)| format!("{name} {}", step(ms)))
        .collect();
    let (held, owner) = (step(phases.held_ms), step(phases.owner_ms));
    writeln!(
        page,
        "{HEADING_STYLE}takeover{HEADING_STYLE:#} held after {HEADING_STYLE}{held}{HEADING_STYLE:#}, owner after \
         {HEADING_STYLE}{owner}{HEADING_STYLE:#}: {}",
        parts.join(", ")
    )
}
