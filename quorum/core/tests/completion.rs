//! Tests of when a change request is complete. Each script in `testscripts/completion` is named
//! after the behaviour it tests.
//!
//! `request` starts a new request on a healthy node. `answer` and `everywhere` are the owner's
//! messages, `see` changes the observations, and `poll` prints the decision. Times are in
//! milliseconds since the request.

use goldenscript::{Command, Context, Runner};
use quorum_core::Instant;
use quorum_core::completion::{Completion, Decision, Observations, Until};
use quorum_core::database::Refusal;
use quorum_core::ids::Position;
use quorum_core::node::Answer;
use std::error::Error;
use std::path::Path;
use std::time::Duration;

type Outcome<T> = Result<T, Box<dyn Error>>;

#[derive(Default)]
struct World {
    started_evicted: bool,
    has_left: bool,
    is_behind: bool,
    is_disconnected: bool,
    unmet: Option<String>,
    late_changes: usize,
}

impl Observations for World {
    fn started_evicted(&self) -> bool {
        self.started_evicted
    }

    fn has_left(&self) -> bool {
        self.has_left
    }

    fn replica_has_reached(&self, _: Position) -> bool {
        !self.is_behind
    }

    fn unmet_condition(&self) -> Option<String> {
        self.unmet.clone()
    }

    fn is_client_connected(&self) -> bool {
        !self.is_disconnected
    }

    fn late_changes(&self) -> usize {
        self.late_changes
    }
}

fn at(ms: &str) -> Outcome<Instant> {
    Ok(Instant::since_zero(Duration::from_millis(ms.parse()?)))
}

fn parse_until(word: &str) -> Outcome<Until> {
    Ok(match word {
        "answered" => Until::Answered,
        "everywhere" => Until::AppliedEverywhere,
        "goal" => Until::GoalReached,
        other => return Err(format!("unknown request {other}").into()),
    })
}

fn parse_answer(word: &str) -> Outcome<Answer> {
    Ok(match word {
        "changed" | "unchanged" => Answer::Done {
            position: Position::START,
            changed: word == "changed",
        },
        "refused" => Answer::Refused {
            refusal: Refusal::new(1, String::new()),
        },
        "too-old" => Answer::TooOld,
        "unknown" => Answer::Unknown { why: String::new() },
        other => return Err(format!("unknown answer {other}").into()),
    })
}

fn describe(decision: &Decision) -> String {
    let Decision::Complete(answer) = decision else {
        return format!("{decision:?}");
    };
    let word = match answer {
        Answer::Done { changed: true, .. } => "changed",
        Answer::Done { changed: false, .. } => "unchanged",
        Answer::Refused { .. } => "refused",
        Answer::TooOld => "too-old",
        Answer::Unknown { .. } => "unknown",
    };
    format!("Complete({word})")
}

#[derive(Default)]
struct Harness {
    request: Option<Completion>,
    world: World,
}

impl Runner for Harness {
    type Command = Command;

    fn run(&mut self, command: &Command, _: &Context) -> Outcome<String> {
        let mut args = command.consume_args();
        let (request, world) = (self.request.as_mut().ok_or("no request"), &mut self.world);
        let mut text = String::new();
        match (command.name.as_str(), args.next_pos()) {
            ("request", Some(word)) => {
                let deadline = args.take_key("deadline").map(at).transpose()?;
                self.request = Some(Completion::new(parse_until(word)?, deadline));
                *world = World::default();
            }
            ("answer", Some(word)) => request?.on_answer(parse_answer(word)?),
            ("everywhere", None) => request?.on_applied_everywhere(),
            ("see", Some("evicted")) => world.started_evicted = true,
            ("see", Some("left")) => world.has_left = true,
            ("see", Some("behind")) => world.is_behind = true,
            ("see", Some("caught-up")) => world.is_behind = false,
            ("see", Some("disconnected")) => world.is_disconnected = true,
            ("see", Some("reached")) => world.unmet = None,
            ("see", Some("unmet")) => {
                world.unmet = Some(args.next_pos().ok_or("no condition")?.to_owned());
            }
            ("see", Some("late")) => {
                world.late_changes = args.next_pos().ok_or("no count")?.parse()?;
            }
            ("needs-poll", None) => text = request?.needs_poll().to_string(),
            ("poll", Some(ms)) => {
                text = format!("{ms}: {}", describe(&request?.poll(at(ms)?, world)));
            }
            (name, word) => return Err(format!("unknown command {name} {word:?}").into()),
        }
        args.reject_next()?;
        Ok(text)
    }
}

fn run(path: &Path) {
    goldenscript::run(&mut Harness::default(), path).expect("the script runs as written");
}

test_each_file::test_each_path! { in "./quorum/core/testscripts/completion" => run }
