//! The one place that prints.
//!
//! Rules:
//! * results go to stdout, messages to stderr;
//! * with `--json` a command prints one document (pretty), a stream prints one document a line; an error
//!   is a document too, on stdout, with `error.code` the exit code;
//! * a closed pipe is not an error: what is left is not printed, and the exit code stays the command's.

use crate::exit::{Exit, Failure};
pub(crate) use crate::report::Report;
use anstream::stream::RawStream;
use anstream::{AutoStream, ColorChoice};
use anstyle::{AnsiColor, Style};
use clap::error::{ContextKind, ContextValue};
use serde_json::{Map, Value, json};
use std::fs::File;
use std::io::{self, IsTerminal, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use std::str::FromStr;

/// Headings and names.
pub(crate) const STRONG: Style = Style::new().bold();
/// What is as it should be.
pub(crate) const GOOD: Style = AnsiColor::Green.on_default();
/// What needs a look.
pub(crate) const WARN: Style = AnsiColor::Yellow.on_default();
/// What is wrong.
pub(crate) const BAD: Style = AnsiColor::Red.on_default().bold();
/// What can be skipped.
pub(crate) const FAINT: Style = Style::new().dimmed();

/// When text is coloured.
#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub(crate) enum Colour {
    /// When a terminal watches
    Auto,
    /// Always
    Always,
    /// Never
    Never,
}

/// Where results go that a command's own output must not be mixed with.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Results {
    /// Where they always go.
    Stdout,
    /// Beside the messages.
    Stderr,
    /// Nowhere; what went wrong is still said.
    Nowhere,
    /// To the end of this file.
    File(PathBuf),
}

impl FromStr for Results {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Ok(match text {
            "" => return Err("stdout, stderr, none, or a file".to_owned()),
            "stdout" => Self::Stdout,
            "stderr" => Self::Stderr,
            "none" => Self::Nowhere,
            file => Self::File(PathBuf::from(file)),
        })
    }
}

/// A stream whose colours vanish where nobody watches.
type Stream = AutoStream<Box<dyn Write + Send>>;

fn stream(raw: impl RawStream + Send + 'static, colour: Colour) -> Stream {
    let choice = match colour {
        Colour::Auto => AutoStream::choice(&raw),
        Colour::Always => ColorChoice::Always,
        Colour::Never => ColorChoice::Never,
    };
    AutoStream::new(Box::new(raw) as Box<dyn Write + Send>, choice)
}

/// Where the program prints.
pub(crate) struct Output {
    json: bool,
    colour: Colour,
    out: Stream,
    err: Stream,
    /// Results are wanted by nobody.
    muted: bool,
    /// Nobody reads stdout any more.
    closed: bool,
}

impl Output {
    /// Prints JSON or text.
    pub(crate) fn new(json: bool, colour: Colour) -> Self {
        Self {
            json,
            colour,
            out: stream(io::stdout(), colour),
            err: stream(io::stderr(), colour),
            muted: false,
            closed: false,
        }
    }

    /// From now on results go there: standard output is a command's.
    pub(crate) fn send_results(&mut self, to: &Results) -> Result<(), Failure> {
        self.muted = *to == Results::Nowhere;
        self.out = match to {
            Results::Stdout => stream(io::stdout(), self.colour),
            Results::Stderr | Results::Nowhere => stream(io::stderr(), self.colour),
            Results::File(path) => {
                let file = File::options().append(true).create(true).open(path);
                let file = file.map_err(|error| {
                    Failure::new(
                        Exit::CannotOpen,
                        format!("{} cannot be written: {error}", path.display()),
                        "name a file in a folder that is there",
                    )
                })?;
                stream(file, self.colour)
            }
        };
        Ok(())
    }

    /// Is this for a program?
    pub(crate) fn is_json(&self) -> bool {
        self.json
    }

    /// Has the reader of stdout gone? A stream that serves nobody else may end then.
    pub(crate) fn is_closed(&self) -> bool {
        self.closed
    }

    /// Prints the result of a one-shot command.
    pub(crate) fn report(&mut self, report: &dyn Report) -> Result<(), Failure> {
        if self.json {
            let document = Value::Object(document(Some(report), None));
            return self.write(|out| writeln!(out, "{document:#}"));
        }
        self.write(|out| report.text(out))
    }

    /// Prints one event of a stream, and hands it on at once.
    pub(crate) fn event(&mut self, report: &dyn Report) -> Result<(), Failure> {
        if self.json {
            let document = Value::Object(document(Some(report), None));
            return self.write(|out| writeln!(out, "{document}"));
        }
        self.write(|out| report.text(out))
    }

    /// Prints one look of many: where a person watches, in the place of the one before.
    pub(crate) fn page(&mut self, report: &dyn Report) -> Result<(), Failure> {
        if !self.json && can_draw(&io::stdout()) {
            // Whether anybody reads shows when the report is printed.
            drop(io::stdout().write_all(b"\x1b[H\x1b[J"));
        }
        self.event(report)
    }

    /// Prints text that is the same for people and programs (a schema, completions, a manual page).
    pub(crate) fn raw(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        self.write(|out| out.write_all(bytes))
    }

    /// Says something to whoever watches; programs need not read it.
    pub(crate) fn message(&mut self, text: &str) {
        // A message that nobody can receive is no reason to stop.
        drop(writeln!(self.err, "qctl: {text}"));
    }

    /// Says how far it is, in place of what it said last, where a person watches; an empty text takes it away.
    pub(crate) fn progress(&mut self, text: &str) {
        if can_draw(&io::stderr()) {
            let mut err = io::stderr().lock();
            // A line that is wider than the terminal is cut off: what wraps could not be taken away. Not through the stream, which
            // drops every escape where no colours are wanted. Progress that nobody can see is no reason to stop.
            drop(write!(err, "\r\x1b[K\x1b[?7l{text}\x1b[?7h").and_then(|()| err.flush()));
        }
    }

    /// Ends the program with the code of what happened.
    pub(crate) fn end(mut self, ending: Result<Exit, Failure>) -> ExitCode {
        match ending {
            Ok(exit) => exit.into(),
            Err(failure) => {
                self.failure(&failure);
                failure.exit.into()
            }
        }
    }

    fn failure(&mut self, failure: &Failure) {
        let report = failure.report.as_deref();
        if self.json {
            // Where results go nowhere this goes to stderr.
            self.muted = false;
            let document = Value::Object(document(report, Some(failure)));
            drop(self.write(|out| writeln!(out, "{document:#}")));
            return;
        }
        if let Some(report) = report {
            drop(self.write(|out| report.text(out)));
        }
        drop(error_text(&mut self.err, failure));
    }

    fn write(
        &mut self,
        print: impl FnOnce(&mut dyn Write) -> io::Result<()>,
    ) -> Result<(), Failure> {
        if self.closed || self.muted {
            return Ok(());
        }
        match print(&mut self.out).and_then(|()| self.out.flush()) {
            Ok(()) => Ok(()),
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {
                self.closed = true;
                Ok(())
            }
            Err(error) => Err(Failure::new(
                Exit::CannotOpen,
                format!("the result could not be printed: {error}"),
                "look at where stdout goes",
            )),
        }
    }
}

/// Can text that stands there be written over?
fn can_draw(terminal: &impl IsTerminal) -> bool {
    terminal.is_terminal() && std::env::var_os("TERM").is_some_and(|term| term != "dumb")
}

/// Prints what clap says about the arguments: help and version are results, the rest is a usage error.
pub(crate) fn usage(error: &clap::Error) -> ExitCode {
    let json = std::env::args_os().any(|arg| arg == "--json");
    let here = other_tool(error);
    if !error.use_stderr() || !json && here.is_none() {
        // The terminal may be gone; the code says it all the same.
        drop(error.print());
    } else {
        let text = error.render().to_string();
        let (message, hint) = text.split_once("\n\n").unwrap_or((&text, ""));
        let failure = Failure::new(
            Exit::Usage,
            message.trim_start_matches("error: ").trim(),
            here.unwrap_or_else(|| hint.trim().to_owned()),
        );
        Output::new(json, Colour::Auto).failure(&failure);
    }
    if error.use_stderr() {
        Exit::Usage.into()
    } else {
        Exit::Done.into()
    }
}

/// Our command for what other tools call otherwise. What is spelled like it may be the opposite: `move` and `remove`.
fn other_tool(error: &clap::Error) -> Option<String> {
    let Some(ContextValue::String(word)) = error.get(ContextKind::InvalidSubcommand) else {
        return None;
    };
    let typed = std::env::args_os().skip(1);
    let typed = typed.map(|word| word.to_string_lossy().into_owned());
    let typed: Vec<String> = typed.collect();
    let unknown = typed.iter().position(|one| one == word)?;
    // What stands first may be the value of an option.
    let mut from = 0..=unknown;
    from.find_map(|from| crate::manual::hint(typed.get(from..)?))
}

/// Prints a line of `--trace`, from whatever thread the device lives on.
pub(crate) fn trace(text: &str) {
    // A trace that nobody can receive is no reason to stop.
    drop(writeln!(io::stderr().lock(), "{text}"));
}

/// Prints a warning at once, from any thread.
pub(crate) fn warning(text: &str) {
    trace(&format!("qctl: warning: {text}"));
}

/// Prints a failure from outside the normal way down: the program ends at once afterwards.
pub(crate) fn last_words(json: bool, failure: &Failure) {
    Output::new(json, Colour::Auto).failure(failure);
}

/// The JSON document of a result, a failure, or both.
pub(crate) fn document(
    report: Option<&dyn Report>,
    failure: Option<&Failure>,
) -> Map<String, Value> {
    let schema = report.map_or("error", Report::schema);
    let mut document = Map::new();
    document.insert("schema".to_owned(), json!(format!("{schema}/1")));
    if let Some(Value::Object(fields)) = report.map(Report::json) {
        document.extend(fields);
    }
    if let Some(failure) = failure {
        document.insert("error".to_owned(), failure.json());
    }
    document
}

/// Writes a failure as text.
pub(crate) fn error_text(err: &mut dyn Write, failure: &Failure) -> io::Result<()> {
    writeln!(err, "{BAD}error:{BAD:#} {}", failure.message)?;
    if let Some(words) = failure.outcome.words() {
        writeln!(err, "  {words}")?;
    }
    for (index, line) in failure.next.lines().enumerate() {
        let label = if index == 0 { "next:" } else { "     " };
        writeln!(err, "  {STRONG}{label}{STRONG:#} {line}")?;
    }
    err.flush()
}
