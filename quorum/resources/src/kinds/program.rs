//! A third-party resource type: a program that is called with an action, reads JSON and replies in
//! JSON lines.
//!
//! `docs/resources/own-types.md` specifies the contract, and `examples/` has a type in Python and one in
//! Rust. The program need not link any qctl code.

mod declaration;
mod standby;

pub(super) use declaration::DECLARATION;

use super::description::{Description, Parameter, RequiredFile};
use super::handed_on::{Delegation, detect_in_program};
use super::note::{Note, Stage};
use super::subprocess::{Activity, Lines, Subprocess, TimeoutAction, last_line};
use super::{Kind, Outcome, Place, Trouble};
use quorum_core::views::Content;
use serde::{Deserialize, Serialize};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::path::Path;
use std::time::Duration;

/// The name of this resource type.
pub const TYPE: &str = quorum_core::kinds::PROGRAM.name;

/// The version of the contract, which is passed to the program. Input fields may be added at any
/// time.
const VERSION: u32 = 1;

/// Default timeout of an action, used unless the type's description sets one. It counts from the
/// action's start or its last progress report.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(60);

/// Upper limit of timeouts. A program that reports nothing for a day is considered hung.
const TIMEOUT_MAX: Duration = Duration::from_hours(24);

/// The parameter that names the program and its first arguments. All other parameters are passed to
/// the program.
const COMMAND: &str = "command";

/// The program's exit statuses.
mod status {
    pub(super) const EXIT_SUCCESS: i32 = 0;
    pub(super) const EXIT_WRONG_PARAMETERS: i32 = 2;
    pub(super) const EXIT_UNKNOWN_ACTION: i32 = 3;
    pub(super) const EXIT_NOT_ONLINE: i32 = 7;
    /// `EX_UNAVAILABLE` in sysexits.
    pub(super) const EXIT_CANNOT_RUN_HERE: i32 = 69;
}

/// Creates a resource that is run by the program in the parameter `command`.
///
/// # Errors
/// Fails if that parameter is missing, or does not start with an absolute path.
pub fn new(place: Place) -> Result<Box<dyn Kind>, Trouble> {
    Ok(Box::new(Program::new(place)?))
}

/// Returns the description of the type that `command` (a program and its first arguments)
/// implements.
///
/// # Errors
/// Fails if the program is not installed here, or returns no description.
pub fn describe(command: &str) -> Result<Description, Trouble> {
    let parameters = BTreeMap::from([(COMMAND.to_owned(), command.to_owned())]);
    let mut program = Program::new(Place {
        parameters,
        ..Place::default()
    })?;
    program.description().cloned()
}

/// Validates the parameters against the type's description. If the program is not installed on this
/// host, all parameters are accepted.
///
/// # Errors
/// Returns an error that quotes the type's description of its parameters.
pub fn check(place: Place) -> Outcome {
    let mut program = Program::new(place)?;
    if !program.is_installed() {
        return Ok(());
    }
    let given = program.place.parameters.clone();
    program.description()?.check(&given)
}

/// Returns whether the program's `check` finds the resource online on a node without its group.
/// A failed check does not, because the program lacks the group's disks and secrets there.
pub(super) fn is_online(place: Place) -> Result<bool, Trouble> {
    let mut program = Program::new(place)?;
    if !program.is_installed() {
        return Ok(false);
    }
    // Load the description, which has the action's timeout.
    program.description()?;
    let result = program.call("check", false, &mut |_progress| {})?;
    Ok(result.status == status::EXIT_SUCCESS)
}

struct Program {
    command: Vec<String>,
    place: Place,
    /// Records what starting the resource has changed on this host.
    note: Note,
    /// The cached description of the type.
    description: Option<Description>,
    /// Whether the last start showed that the resource cannot run on this node.
    lacks_prerequisite: bool,
    handed_on: Option<Delegation>,
    /// Whether the resource is replicated, and thus promoted before its start and demoted after its
    /// stop.
    has_standbys: bool,
    /// Additional fields of the program's input.
    more: serde_json::Map<String, serde_json::Value>,
}

impl Program {
    fn new(mut place: Place) -> Result<Self, Trouble> {
        let wants = |why| {
            Trouble(format!(
                "{COMMAND}: {why}, such as \"/usr/local/bin/queue --fast\""
            ))
        };
        let command = place.parameters.remove(COMMAND);
        let command =
            command.ok_or_else(|| wants("expected the program that implements this type"))?;
        let command = shlex::split(&command)
            .ok_or_else(|| wants("unclosed quote; expected a command line"))?;
        if !command
            .first()
            .is_some_and(|program| program.starts_with('/'))
        {
            return Err(wants("must begin with the absolute path of a program"));
        }
        Ok(Self {
            has_standbys: super::standby::take_standbys_flag(&mut place.parameters),
            more: serde_json::Map::new(),
            note: Note::per_resource("programs", &command.join(" "), &place),
            command,
            place,
            description: None,
            lacks_prerequisite: false,
            handed_on: None,
        })
    }
}

/// The program's input.
#[derive(Serialize)]
struct Call<'a> {
    version: u32,
    action: &'a str,
    thorough: bool,
    #[serde(flatten)]
    place: &'a Place,
    #[serde(flatten)]
    more: &'a serde_json::Map<String, serde_json::Value>,
}

/// One line of the program's output. Unknown fields are ignored, for forward compatibility.
#[derive(Deserialize, Default)]
#[serde(default)]
struct Line {
    progress: Option<String>,
    outcome: Option<String>,
    description: Option<Described>,
    copy: Option<standby::Described>,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct Described {
    about: String,
    parameters: Vec<DescribedParameter>,
    seconds: BTreeMap<String, f64>,
    needs: Vec<DescribedNeed>,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct DescribedNeed {
    file: String,
    from: String,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct DescribedParameter {
    name: String,
    about: String,
    required: bool,
    default: Option<String>,
    choice: Vec<String>,
}

/// The result of one action.
struct ActionResult {
    status: i32,
    outcome: Option<String>,
    description: Option<Described>,
    copy: Option<standby::Described>,
}

impl Program {
    /// Returns the command without its arguments, which can be secret.
    fn shown(&self) -> String {
        Content::Command.harmless_part(&self.command.join(" "))
    }

    /// Runs the program for `action`.
    fn call(
        &self,
        action: &str,
        thorough: bool,
        report: &mut dyn FnMut(&str),
    ) -> Result<ActionResult, Trouble> {
        let of = |why: String| Trouble(format!("{} {action}: {why}", self.shown()));
        let call = Call {
            version: VERSION,
            action,
            thorough,
            place: &self.place,
            more: &self.more,
        };
        let input = serde_json::to_vec(&call).map_err(|error| of(error.to_string()))?;
        let known = self.description.as_ref();
        let time = known.and_then(|known| known.times.get(action)).copied();
        let mut parts = self.command.iter().map(OsStr::new);
        let program = parts.next().unwrap_or_default();
        let mut subprocess = Subprocess::new(program, &self.place, time.unwrap_or(DEFAULT_TIMEOUT))
            .with_input(input);
        subprocess.command().args(parts).arg(action);
        let mut lines = Lines::default();
        let mut result = ActionResult {
            status: 0,
            outcome: None,
            description: None,
            copy: None,
        };
        let timeout_action = Cell::new(TimeoutAction::Keep);
        // Both the line parser and the observer report progress.
        let report = RefCell::new(report);
        let mut take = |line: &[u8]| {
            let line = parse(line)?;
            if let Some(progress) = line.progress {
                timeout_action.set(TimeoutAction::Restart);
                (*report.borrow_mut())(&progress);
            }
            result.outcome = line.outcome.or(result.outcome.take());
            result.description = line.description.or(result.description.take());
            result.copy = line.copy.or(result.copy.take());
            Ok(())
        };
        let ended = subprocess.run(&mut |activity| {
            let bytes = match activity {
                Activity::Output(bytes) => bytes,
                Activity::StillRunning(span) => {
                    (*report.borrow_mut())(&format!(
                        "{action} has been running for {} s",
                        span.as_secs()
                    ));
                    return Ok(TimeoutAction::Keep);
                }
            };
            let taken = lines.push_chunk(bytes, &mut take);
            taken.map_err(|Trouble(why)| of(why))?;
            Ok(timeout_action.replace(TimeoutAction::Keep))
        })?;
        let last = lines.flush_last_line(&mut take);
        last.map_err(|Trouble(why)| of(why))?;
        result.status = ended.status;
        result.outcome = result
            .outcome
            .or_else(|| last_line(&ended.errors).map(str::to_owned));
        Ok(result)
    }

    /// Returns the type's description. A program that does not implement `describe` accepts any
    /// parameter.
    fn description(&mut self) -> Result<&Description, Trouble> {
        let description = match self.description.take() {
            Some(known) => known,
            None => self.load_description()?,
        };
        Ok(self.description.insert(description))
    }

    fn load_description(&self) -> Result<Description, Trouble> {
        let result = self.call("describe", false, &mut |_progress| {})?;
        if result.status == status::EXIT_UNKNOWN_ACTION {
            let parameters = self.place.parameters.keys().map(|name| Parameter {
                name: name.clone(),
                ..Parameter::default()
            });
            return Ok(Description {
                parameters: parameters.collect(),
                ..Description::default()
            });
        }
        let described = self.require_success("describe", result)?.description;
        let described = described.ok_or_else(|| {
            let program = self.shown();
            Trouble(format!(
                "{program} describe: \"description\" is missing from the output"
            ))
        })?;
        Ok(described.into())
    }

    fn is_installed(&self) -> bool {
        let program = self.command.first().map(Path::new);
        program.is_some_and(Path::exists)
    }

    fn run_action(
        &mut self,
        action: &str,
        thorough: bool,
        report: &mut dyn FnMut(&str),
    ) -> Outcome {
        // Load the description, which has the action's timeout.
        self.description()?;
        let result = self.call(action, thorough, report)?;
        self.require_success(action, result).map(drop)
    }

    /// Returns an error unless the action succeeded.
    fn require_success(&self, action: &str, result: ActionResult) -> Result<ActionResult, Trouble> {
        let meaning = match result.status {
            status::EXIT_SUCCESS => return Ok(result),
            1 => "failed".to_owned(),
            status::EXIT_WRONG_PARAMETERS => "invalid parameters".to_owned(),
            status::EXIT_UNKNOWN_ACTION => "unknown action".to_owned(),
            status::EXIT_CANNOT_RUN_HERE => "cannot run on this node".to_owned(),
            status::EXIT_NOT_ONLINE => "the resource is not online".to_owned(),
            status => format!("it exited with status {status}"),
        };
        let why = result.outcome.map(|why| format!(": {why}"));
        let program = self.shown();
        Err(Trouble(format!(
            "{program} {action}: {meaning}{}",
            why.unwrap_or_default()
        )))
    }
}

/// Parses an output line, which must be blank or JSON.
fn parse(line: &[u8]) -> Result<Line, Trouble> {
    if line.trim_ascii().is_empty() {
        return Ok(Line::default());
    }
    serde_json::from_slice(line).map_err(|error| {
        let start: String = String::from_utf8_lossy(line).chars().take(80).collect();
        Trouble(format!(
            "the program printed \"{start}\" instead of a JSON object: {error}"
        ))
    })
}

impl From<Described> for Description {
    fn from(described: Described) -> Self {
        let parameters = described.parameters.into_iter().map(|one| Parameter {
            name: one.name,
            about: one.about,
            is_required: one.required,
            default: one.default,
            choice: one.choice,
        });
        let times = described.seconds.into_iter().map(|(action, seconds)| {
            let time = Duration::try_from_secs_f64(seconds).unwrap_or(TIMEOUT_MAX);
            (action, time.min(TIMEOUT_MAX))
        });
        let needs = described.needs.into_iter().map(|need| RequiredFile {
            file: need.file,
            from: need.from,
        });
        Self {
            about: described.about,
            parameters: parameters.collect(),
            times: times.collect(),
            needs: needs.collect(),
        }
    }
}

impl Kind for Program {
    /// Checks that this node has the type's prerequisites, and that the parameters are valid.
    fn fits(&mut self) -> Outcome {
        let given = self.place.parameters.clone();
        let program = self.shown();
        let description = self.description()?;
        let outcome = description
            .check_required_files()
            .and_then(|()| description.check(&given));
        outcome.map_err(|Trouble(why)| Trouble(format!("{program}: {why}")))
    }

    fn start(&mut self, report: &mut dyn FnMut(&str)) -> Outcome {
        self.note.begin()?;
        let checked = self.fits();
        self.lacks_prerequisite = checked.is_err();
        checked?;
        self.note.put(Stage::Applied, "")?;
        self.handed_on = detect_in_program(Path::new(&self.command[0]));
        if self.has_standbys {
            self.run_action("promote", false, report)?;
        }
        let result = self.call("start", false, report)?;
        let lasting = [status::EXIT_WRONG_PARAMETERS, status::EXIT_CANNOT_RUN_HERE];
        self.lacks_prerequisite = lasting.contains(&result.status);
        self.require_success("start", result).map(drop)
    }

    fn remark(&self) -> Option<String> {
        self.handed_on.as_ref().map(Delegation::to_string)
    }

    fn cannot_run_here(&self) -> bool {
        self.lacks_prerequisite
    }

    fn check(&mut self, thorough: bool) -> Outcome {
        self.run_action("check", thorough, &mut |_progress| {})
    }

    fn stop(&mut self, report: &mut dyn FnMut(&str)) -> Outcome {
        self.run_action("stop", false, report)?;
        if self.has_standbys {
            self.run_action("demote", false, report)?;
        }
        self.note.remove();
        Ok(())
    }

    /// Runs `clear`, which is optional for a program that leaves only processes behind.
    fn clear(&mut self) -> Outcome {
        // A program that is not installed cannot have started anything.
        if self.is_installed() && !self.note.has_only_inspected() {
            let result = self.call("clear", false, &mut |_progress| {})?;
            if result.status != status::EXIT_UNKNOWN_ACTION {
                self.require_success("clear", result)?;
            }
            if self.has_standbys {
                self.run_action("demote", false, &mut |_progress| {})?;
            }
        }
        self.note.remove();
        Ok(())
    }
}
