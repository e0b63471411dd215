//! `session`: runs several subcommands on a disk that is opened once. Over iSCSI they share one
//! login.

use super::Verb;
use super::action::{Action, LoginLifetime, Runner};
use crate::common::Context;
use crate::common::exit::{Exit, Failure};
use crate::common::interrupt::Interrupts;
use crate::disk::session::{DiskArg, Session};
use clap::Parser as _;
use std::io::{self, BufRead as _, Read as _};

/// Maximum length of a line on standard input.
const LINE_BYTES_MAX: u64 = 64 * 1024;

/// `qctl disk pr session`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Each VERB is a subcommand of `qctl disk pr` with its options, without the disk.
If none is given, commands are read from standard input, one per line, and the
disk stays open until the input ends. The session stops at the first command
that fails, and exits with its status. With --json each result is one line.

Use a session on iSCSI targets, such as tgt, where each login is a new nexus.

Examples:
  qctl disk pr session DISK 'register --key 0xa' 'reserve --key 0xa --type we'
  qctl disk pr session DISK < verbs.txt")]
pub(super) struct Args {
    #[command(flatten)]
    disk: DiskArg,
    /// A verb and its options, quoted as one argument
    #[arg(value_name = "VERB")]
    verbs: Vec<String>,
}

/// One line of a session.
#[derive(clap::Parser)]
#[command(name = "session", no_binary_name = true)]
struct Line {
    #[command(subcommand)]
    verb: Verb<NoDisks>,
}

/// The lines of a session name no disk.
#[derive(clap::Args, Debug)]
struct NoDisks {}

impl Args {
    /// Runs the subcommands in order. If they were given as arguments, parses all of them before
    /// running the first.
    pub(super) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let interrupts = Interrupts::catch_with_hangup(context.output.is_json());
        let actions: Box<dyn Iterator<Item = Result<Option<Action>, Failure>>> =
            if self.verbs.is_empty() {
                Box::new(std::iter::from_fn(read_line).map(|line| parse(&line?)))
            } else {
                let parsed: Result<Vec<_>, _> = self.verbs.iter().map(|line| parse(line)).collect();
                Box::new(parsed?.into_iter().map(Ok))
            };
        let mut session = Session::open_to_change(&self.disk, context)?;
        let runner = Runner {
            global: &context.global,
            interrupts: &interrupts,
            login: LoginLifetime::Shared,
        };
        let mut last_exit = Exit::Done;
        for action in actions {
            let Some(action) = action? else { continue };
            let (report, exit) = runner.run(&action, &mut session)?;
            context.output.event(&*report)?;
            last_exit = exit;
            if interrupts.disarm() {
                return Err(Failure::new(
                    Exit::Aborted,
                    "interrupted: the remaining commands were not run",
                    "`qctl disk show` prints the current state",
                ));
            }
        }
        Ok(last_exit)
    }
}

fn read_line() -> Option<Result<String, Failure>> {
    let unreadable = |why: String| {
        Failure::usage(
            format!("cannot read a command from standard input: {why}"),
            "enter one command per line",
        )
    };
    let mut line = String::new();
    let mut input = io::stdin().lock().take(LINE_BYTES_MAX);
    match input.read_line(&mut line) {
        Ok(0) => None,
        Ok(_) if input.limit() == 0 => Some(Err(unreadable("the line is too long".to_owned()))),
        Ok(_) => Some(Ok(line)),
        Err(error) => Some(Err(unreadable(error.to_string()))),
    }
}

/// Parses one line. Returns `None` for an empty line or a comment.
fn parse(line: &str) -> Result<Option<Action>, Failure> {
    let invalid = |why: &str| {
        Failure::usage(
            format!("{:?}: {why}", line.trim()),
            "each line must be a subcommand of `qctl disk pr` and its options, without the disk",
        )
    };
    let words = shlex::split(line).ok_or_else(|| invalid("unterminated quote"))?;
    if words.is_empty() {
        return Ok(None);
    }
    match Line::try_parse_from(words) {
        Ok(line) => Ok(Some(line.verb.split().1)),
        Err(error) => {
            let text = error.render().to_string();
            let first = text.split("\n\n").next().unwrap_or_default();
            Err(invalid(first.trim_start_matches("error: ")))
        }
    }
}
