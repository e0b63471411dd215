//! The plan and the result of a change of times.

use super::survey::Subject;
use crate::arbitrate::other_times::option_for;
use crate::common::clock::ms;
use crate::common::output::{HEADING_STYLE, HEALTHY_STYLE, Report};
use crate::common::schema::{ModeName, ProfileName};
use crate::common::words::key_owner;
use crate::disk::audit;
use crate::disk::contents::ContentSummary;
use crate::disk::plan::fnv1a;
use crate::disk::session::DiskInfo;
use crate::disk::superblock::Number;
use qlog::Epoch;
use quorum_arbiter::disk::classify::Contents;
use quorum_protocol::arbitration::Mode;
use quorum_protocol::arbitration::retime::{Goal, Survey, Task};
use quorum_protocol::times::text::seconds;
use quorum_protocol::times::{Choice, Times, describe_label, longest_pause, longest_takeover};
use schemars::JsonSchema;
use scsi::reservation::Key;
use serde::Serialize;
use serde_json::{Value, json};
use std::io::{self, Write};
use std::path::Path;
use std::time::Duration;

/// How far the change has got.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub(super) enum Progress {
    /// The log and the disk already had the new times.
    Unchanged,
    /// Nothing was changed yet.
    Planned,
    /// The log and the disk have the new times.
    Changed,
}

pub(super) struct RetimeReport {
    pub(super) progress: Progress,
    pub(super) token: String,
    pub(super) epoch: Epoch,
    log: String,
    disk: DiskInfo,
    /// The key that held the disk before the change.
    holder: Option<Key>,
    contents: Contents,
    names_log: bool,
    is_election: bool,
    goal: Goal,
    /// The times that the change replaces, unless the log already has the new ones.
    old: Option<Times>,
    stages: Vec<(Task, Times)>,
    audit: Option<audit::Event>,
}

impl RetimeReport {
    pub(super) fn plan(
        subject: &Subject,
        goal: &Goal,
        survey: &Survey,
        stages: Vec<(Task, Times)>,
    ) -> Self {
        let root = &subject.root;
        let basis = format!("{} {} {:?}", root.id, root.epoch, root.cluster);
        let relabelling = stages.iter().find(|(task, _)| *task == Task::Relabel);
        Self {
            progress: if stages.is_empty() {
                Progress::Unchanged
            } else {
                Progress::Planned
            },
            token: format!("e{}-{:08x}", root.epoch, fnv1a(basis.as_bytes())),
            epoch: root.epoch,
            log: subject.path.display().to_string(),
            disk: subject.disk.clone(),
            holder: survey.state.reservation.and_then(|held| held.key),
            contents: subject.contents.clone(),
            names_log: root.cluster.name.is_empty(),
            is_election: subject.is_election(),
            goal: goal.clone(),
            old: relabelling.map(|(_, times)| *times),
            stages,
            audit: None,
        }
    }

    /// Turns the plan into the result, and sends that to the system log.
    pub(super) fn complete(&mut self) {
        let describe = |times| json!(TimesDocument::of(&times, self.goal.mode));
        let (before, after) = (self.old.map(describe), describe(self.goal.times));
        let event = audit::Event::now(&self.disk, "log retime", "done", json!(before), after);
        self.audit = Some(event.send_to_system_log(Path::new(audit::SYSTEM_LOG)));
        self.progress = Progress::Changed;
    }

    fn write_disk(&self, page: &mut dyn Write) -> io::Result<()> {
        let wwid = self.disk.identity.wwid.as_ref();
        let wwid = wwid.map_or_else(String::new, |wwid| format!(", WWID {wwid}"));
        writeln!(page, "disk        {}{wwid}", self.disk.name)?;
        let holder = match (self.holder, self.goal.mode) {
            (Some(key), _) => key_owner(key).unwrap_or_else(|| key.to_string()),
            (None, Mode::Persistent) => "none".to_owned(),
            (None, Mode::Spc2) => "not shown by SCSI-2".to_owned(),
        };
        writeln!(page, "holder      {holder}")?;
        match self.contents.to_string().as_str() {
            "" => writeln!(page, "content     no known format"),
            content => writeln!(page, "content     {content}"),
        }
    }

    fn write_times(&self, page: &mut dyn Write, heading: &str, times: &Times) -> io::Result<()> {
        writeln!(
            page,
            "{heading:11} {}: survives a pause of {}, replaces a dead owner within {}",
            name_of(times, &self.goal),
            seconds(longest_pause(times)),
            seconds(longest_takeover(times))
        )
    }
}

/// Describes a stage, for the plan and while it runs.
pub(super) fn describe_stage(task: Task, times: &Times, goal: &Goal) -> String {
    let (name, wait) = (name_of(times, goal), seconds(wait_of(times)));
    match task {
        Task::Displace => format!("take the disk from a key with {name} (about {wait})"),
        Task::Relabel => format!(
            "take the disk with {name}, wait until an old owner must have stopped, and write the \
             new times (about {wait})"
        ),
        Task::Move => format!(
            "take the disk with {name}, wait until an old owner must have stopped (about {wait}), \
             copy the log, and retire the old one"
        ),
        Task::Finish => format!("hold the disk with {name}, and hand it over (about {wait})"),
    }
}

/// Returns how long a stage takes unless it finds the disk parked.
fn wait_of(times: &Times) -> Duration {
    times.challenge_wait + times.settle
}

fn name_of(times: &Times, goal: &Goal) -> String {
    describe_label(&times.to_bytes(), goal.mode)
}

/// A change of a log's times: its plan, or its result. A plan includes `error` unless --dry-run was
/// given.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Document<'a> {
    progress: Progress,
    log: &'a str,
    disk: &'a str,
    /// The key that held the disk before the change. It is null for a free disk and under SCSI-2.
    holder: Option<String>,
    /// What the disk contains.
    content: ContentSummary,
    /// The name in the log. That of an election begins with `election:`.
    cluster: &'a str,
    /// Whether the log admitted any cluster, and gets its name from this change.
    names_log: bool,
    #[schemars(with = "ModeName")]
    mode: &'static str,
    /// The number under which the command holds the disk.
    node: u8,
    /// The times that are replaced, or null if the contenders already had to use the new ones.
    old: Option<TimesDocument>,
    new: TimesDocument,
    /// The stages of the plan, in order.
    stages: Vec<StageDocument>,
    /// The log's last epoch.
    epoch: Number,
    /// The value for --if.
    token: &'a str,
    audit: Option<audit::Summary>,
}

#[derive(Serialize, JsonSchema)]
struct TimesDocument {
    #[schemars(with = "Option<ProfileName>")]
    profile: Option<&'static str>,
    /// The value of --takeover that gives these times, if no profile does.
    takeover_ms: Option<f64>,
    /// The longest pause of the disk that an owner survives.
    longest_pause_ms: f64,
    /// The time within which a dead owner is replaced.
    longest_takeover_ms: f64,
    /// The time within which an owner that has lost the disk must stop its work.
    stop_time_ms: f64,
}

impl TimesDocument {
    fn of(times: &Times, mode: Mode) -> Self {
        let (profile, takeover_ms) = match Choice::of(times, mode) {
            Some(Choice::Profile(profile)) => (Some(profile.name()), None),
            Some(Choice::Takeover(limit)) => (None, Some(ms(limit))),
            None => (None, None),
        };
        Self {
            profile,
            takeover_ms,
            longest_pause_ms: ms(longest_pause(times)),
            longest_takeover_ms: ms(longest_takeover(times)),
            stop_time_ms: ms(times.stop_time),
        }
    }
}

#[derive(Serialize, JsonSchema)]
struct StageDocument {
    /// Takes the disk from a key that the log refuses, writes the new times, or leaves the disk to
    /// the new contenders.
    #[schemars(extend("enum" = ["displace", "relabel", "finish"]))]
    task: &'static str,
    /// The times under which the stage takes the disk.
    times: TimesDocument,
    /// How long it waits, unless the disk is parked.
    wait_ms: f64,
}

impl Report for RetimeReport {
    fn schema(&self) -> &'static str {
        "log-retime"
    }

    fn json(&self) -> Value {
        let mode = self.goal.mode;
        let stage = |(task, times): &(Task, Times)| StageDocument {
            task: match task {
                Task::Displace => "displace",
                Task::Relabel => "relabel",
                Task::Finish => "finish",
                Task::Move => "move",
            },
            times: TimesDocument::of(times, mode),
            wait_ms: ms(wait_of(times)),
        };
        json!(Document {
            progress: self.progress,
            log: &self.log,
            disk: &self.disk.name,
            holder: self.holder.map(|key| key.to_string()),
            content: (&self.contents).into(),
            cluster: &self.goal.name,
            names_log: self.names_log,
            mode: mode.name(),
            node: self.goal.node.0,
            old: self.old.map(|times| TimesDocument::of(&times, mode)),
            new: TimesDocument::of(&self.goal.times, mode),
            stages: self.stages.iter().map(stage).collect(),
            epoch: self.epoch.into(),
            token: &self.token,
            audit: self.audit.as_ref().map(audit::Event::summary),
        })
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        let Goal {
            name, node, times, ..
        } = &self.goal;
        let (style, heading) = match self.progress {
            Progress::Unchanged => (HEALTHY_STYLE, "unchanged"),
            Progress::Planned => (HEADING_STYLE, "plan"),
            Progress::Changed => (HEALTHY_STYLE, "changed"),
        };
        let (log, epoch) = (&self.log, self.epoch);
        writeln!(
            page,
            "{style}{heading:11}{style:#} {log}: the log of {name:?}, at epoch {epoch}"
        )?;
        if self.names_log {
            writeln!(
                page,
                "new name    {name:?}: the log no longer admits any other cluster"
            )?;
        }
        if let Some(old) = &self.old {
            self.write_times(page, "old times", old)?;
        }
        self.write_times(page, "new times", times)?;
        if self.progress != Progress::Unchanged {
            writeln!(
                page,
                "also check  the timeouts of systemd or Pacemaker, which may depend on these times"
            )?;
        }
        if self.progress == Progress::Planned {
            self.write_disk(page)?;
            writeln!(page, "mode        {}", self.goal.mode.name())?;
            writeln!(page, "node        {}", node.0)?;
            for (number, (task, times)) in (1..).zip(&self.stages) {
                let text = describe_stage(*task, times, &self.goal);
                writeln!(page, "step {number}      {text}")?;
            }
            return Ok(());
        }
        let how = match Choice::of(times, self.goal.mode) {
            Some(choice) if !self.is_election => option_for(choice),
            Some(_) | None => name_of(times, &self.goal),
        };
        writeln!(page, "next        start the contenders with {how}")
    }
}
