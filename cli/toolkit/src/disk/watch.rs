//! `qctl disk watch`: reports changes on a disk as typed events.
//!
//! The state is read at each interval. A unit attention serves only as an early hint of a change,
//! because other users of the nexus may consume the attention first. A path failure is reported as
//! an event and does not stop the watch.

use super::diff::{self, Difference};
use super::session::{DiskArg, Session};
use super::{condition, json, view};
use crate::common::Context;
use crate::common::clock::{self, Moment};
use crate::common::exit::{Exit, Failure};
use crate::common::interrupt::Interrupts;
use crate::common::output::{DETAIL_STYLE, Report};
use quorum_protocol::arbitration::KeyParts;
use schemars::JsonSchema;
use scsi::reservation::AttentionKind;
use scsi::session::{PathAttention, Reading};
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::io::{self, Write};
use std::time::Duration;

/// `qctl disk watch`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Events: found, registration-added, registration-removed, holder-changed,
generation, attention, reset, path. Watching consumes the unit attentions of
this host's paths, as any command does. A waiting node's recurring key is
printed once, except with --json.

Examples:
  qctl disk watch /dev/sdb
  qctl --json disk watch /dev/sdb --for 1m | jq -c \\
      'select(.event==\"holder-changed\")'")]
pub(crate) struct Args {
    #[command(flatten)]
    disk: DiskArg,
    /// Interval between reads
    #[arg(long, value_name = "DURATION", default_value = "1s",
          value_parser = crate::common::args::parse_positive_duration)]
    interval: Duration,
    /// Exit after this many events
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
    /// Exit after this time
    #[arg(long = "for", value_name = "DURATION", value_parser = crate::common::args::parse_duration)]
    span: Option<Duration>,
}

/// The kind of an event, with its details.
#[derive(Clone, Debug)]
enum EventKind {
    /// The state at the start.
    Found(Reading),
    /// The state changed.
    Changed(Difference),
    /// A unit attention, caused by a reset or anything else.
    Attention(PathAttention),
    /// A path, or all of them, became unusable or usable.
    Path {
        name: String,
        usable: bool,
        why: Option<String>,
    },
}

struct Event {
    at: Moment,
    disk: String,
    what: EventKind,
}

impl Args {
    /// Streams events.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let interrupts = Interrupts::catch(context.output.is_json());
        let mut session = Session::open_existing(&self.disk, context)?;
        let mut watch = Watch::start(&mut session)?;
        interrupts.arm();
        let end = self.span.map(|span| clock::since_boot() + span);
        let (mut printed, mut printed_steps) = (0, BTreeSet::new());
        loop {
            for what in std::mem::take(&mut watch.pending) {
                match watch
                    .contest_step(&what)
                    .filter(|_| !context.output.is_json())
                {
                    Some(step) if !printed_steps.insert(step) => continue,
                    Some(_) => {}
                    None => printed_steps.clear(),
                }
                let event = Event {
                    at: clock::now(),
                    disk: session.name().to_owned(),
                    what,
                };
                context.output.event(&event)?;
                printed += 1;
                if self.count == Some(printed) {
                    return Ok(Exit::Done);
                }
            }
            let left = end.map(|end| end.saturating_sub(clock::since_boot()));
            if context.output.is_closed()
                || interrupts.is_interrupted()
                || left == Some(Duration::ZERO)
            {
                return Ok(Exit::Done);
            }
            interrupts.wait(left.map_or(self.interval, |left| left.min(self.interval)));
            watch.poll(&mut session);
        }
    }
}

/// The last known state, and the events not yet printed.
struct Watch {
    last: Reading,
    usable: Vec<bool>,
    pending: Vec<EventKind>,
}

impl Watch {
    /// Reads the initial state. Fails if the disk cannot be read.
    fn start(session: &mut Session) -> Result<Self, Failure> {
        let reading = session.read()?;
        let mut pending = vec![EventKind::Found(reading.clone())];
        pending.extend(reading.attentions.iter().cloned().map(EventKind::Attention));
        Ok(Self {
            usable: vec![true; session.disk.paths.len()],
            last: reading,
            pending,
        })
    }

    /// Identifies an event that recurs while an arbiter defends the disk, by its name and node.
    fn contest_step(&self, event: &EventKind) -> Option<(&'static str, u8)> {
        let owner = KeyParts::attribute(self.last.state.reservation?.key?)?;
        let EventKind::Changed(difference) = event else {
            return None;
        };
        let subject = match difference {
            Difference::Added(entry) | Difference::Removed(entry) => KeyParts::attribute(entry.key)
                .filter(|key| key.cluster == owner.cluster && key.node != owner.node)?,
            Difference::Generation { .. } => owner,
            Difference::Holder { .. } => return None,
        };
        Some((event.name(), subject.node.0))
    }

    fn poll(&mut self, session: &mut Session) {
        for path in 0..session.disk.paths.len() {
            let (admission, observed) = condition::probe_admission(session, path);
            self.pending
                .extend(observed.into_iter().map(EventKind::Attention));
            let why = match admission {
                condition::Admission::Admitted | condition::Admission::ShutOut => None,
                condition::Admission::Unclear(why) => Some(why),
            };
            if self.usable[path] != why.is_none() {
                self.usable[path] = why.is_none();
                self.pending.push(EventKind::Path {
                    name: session.disk.paths[path].name.clone(),
                    usable: why.is_none(),
                    why,
                });
            }
        }
        // Ignore a failed read, because a path event reports it. A later poll compares the state
        // once the disk is readable again.
        let Ok(reading) = session.read() else { return };
        self.pending
            .extend(reading.attentions.iter().cloned().map(EventKind::Attention));
        let differences = diff::between(&self.last.state, &reading.state);
        self.pending
            .extend(differences.into_iter().map(EventKind::Changed));
        self.last = reading;
    }
}

fn is_reset(observed: &PathAttention) -> bool {
    matches!(
        observed.attention.kind(),
        AttentionKind::PowerOn | AttentionKind::Reset
    )
}

impl EventKind {
    fn name(&self) -> &'static str {
        match self {
            Self::Found(_) => "found",
            Self::Changed(difference) => difference.name(),
            Self::Attention(observed) if is_reset(observed) => "reset",
            Self::Attention(_) => "attention",
            Self::Path { .. } => "path",
        }
    }

    fn describe(&self) -> String {
        match self {
            Self::Found(reading) => format!(
                "generation {}, {}, reservation {}",
                reading.state.generation,
                view::format_count(
                    reading.state.registrations.len(),
                    "registration",
                    "registrations"
                ),
                view::describe_reservation(reading.state.reservation.as_ref())
            ),
            Self::Changed(difference) => difference.describe(),
            Self::Attention(PathAttention { path, attention }) => format!(
                "{:02X}/{:02X} on {path}: {}",
                attention.asc,
                attention.ascq,
                attention.describe()
            ),
            Self::Path {
                name, why: None, ..
            } => format!("{name} is usable again"),
            Self::Path {
                name,
                why: Some(why),
                ..
            } => format!("{name} is not usable: {why}"),
        }
    }
}

/// One line of `qctl disk watch`.
#[derive(Serialize, JsonSchema)]
#[serde(tag = "event", rename_all = "kebab-case")]
pub(crate) enum Document<'a> {
    Found {
        #[serde(flatten)]
        origin: Origin<'a>,
        state: json::State,
    },
    RegistrationAdded {
        #[serde(flatten)]
        origin: Origin<'a>,
        registration: json::Entry,
    },
    RegistrationRemoved {
        #[serde(flatten)]
        origin: Origin<'a>,
        registration: json::Entry,
    },
    HolderChanged {
        #[serde(flatten)]
        origin: Origin<'a>,
        from: Option<json::Reservation>,
        to: Option<json::Reservation>,
    },
    Generation {
        #[serde(flatten)]
        origin: Origin<'a>,
        from: u32,
        to: u32,
    },
    Reset {
        #[serde(flatten)]
        origin: Origin<'a>,
        attention: json::Attention,
    },
    Attention {
        #[serde(flatten)]
        origin: Origin<'a>,
        attention: json::Attention,
    },
    Path {
        #[serde(flatten)]
        origin: Origin<'a>,
        path: &'a str,
        usable: bool,
        why: Option<&'a str>,
    },
}

// Fields common to all events. Each variant embeds them, so that they are printed after the tag.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Origin<'a> {
    time: &'a str,
    monotonic_ns: u64,
    disk: &'a str,
}

impl Report for Event {
    fn schema(&self) -> &'static str {
        "disk-watch"
    }

    fn json(&self) -> Value {
        let origin = Origin {
            time: &self.at.time,
            monotonic_ns: self.at.monotonic_ns,
            disk: &self.disk,
        };
        let document = match &self.what {
            EventKind::Found(reading) => Document::Found {
                origin,
                state: reading.into(),
            },
            EventKind::Changed(Difference::Added(entry)) => Document::RegistrationAdded {
                origin,
                registration: entry.into(),
            },
            EventKind::Changed(Difference::Removed(entry)) => Document::RegistrationRemoved {
                origin,
                registration: entry.into(),
            },
            EventKind::Changed(Difference::Holder { from, to }) => Document::HolderChanged {
                origin,
                from: from.map(Into::into),
                to: to.map(Into::into),
            },
            EventKind::Changed(Difference::Generation { from, to }) => Document::Generation {
                origin,
                from: *from,
                to: *to,
            },
            EventKind::Attention(observed) if is_reset(observed) => Document::Reset {
                origin,
                attention: observed.into(),
            },
            EventKind::Attention(observed) => Document::Attention {
                origin,
                attention: observed.into(),
            },
            EventKind::Path { name, usable, why } => Document::Path {
                origin,
                path: name,
                usable: *usable,
                why: why.as_deref(),
            },
        };
        json!(document)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        writeln!(
            page,
            "{DETAIL_STYLE}{}{DETAIL_STYLE:#}  {:20}  {}",
            self.at.time,
            self.what.name(),
            self.what.describe()
        )
    }
}
