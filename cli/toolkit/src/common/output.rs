//! The only module that prints.
//!
//! Rules:
//! * Results go to stdout, and messages to stderr.
//! * With `--json`, a command prints one pretty-printed document, and a stream prints one document
//!   per line. An error is also a document on stdout, with the exit code in `error.code`.
//! * A closed pipe is not an error: the remaining output is dropped and the exit code is
//!   unaffected.

use super::exit::{Exit, Failure};
pub(crate) use super::report::Line;
pub use super::report::Report;
use anstream::stream::RawStream;
use anstream::{AutoStream, ColorChoice};
use anstyle::{AnsiColor, Style};
use serde::Serialize;
use serde_json::{Map, Value, json};
use std::fs::File;
use std::io::{self, IsTerminal, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use std::str::FromStr;
use std::sync::mpsc;

/// The label before the message of a failure.
pub const ERROR_LABEL: &str = "error:";

/// Style for headings and names.
pub const HEADING_STYLE: Style = Style::new().bold();
/// Style for healthy states.
pub const HEALTHY_STYLE: Style = AnsiColor::Green.on_default();
/// Style for warnings.
pub const WARNING_STYLE: Style = AnsiColor::Yellow.on_default();
/// Style for errors.
pub const ERROR_STYLE: Style = AnsiColor::Red.on_default().bold();
/// Style for minor details.
pub const DETAIL_STYLE: Style = Style::new().dimmed();

/// When text is coloured.
#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub enum Colour {
    /// When the output is a terminal
    Auto,
    /// Always
    Always,
    /// Never
    Never,
}

/// Where to print results, so that they can be kept apart from a child command's output.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum ResultsDestination {
    /// Standard output, the usual destination.
    Stdout,
    /// Print results to standard error, where messages for the user also go.
    Stderr,
    /// Results are discarded, but errors are still printed.
    Nowhere,
    /// Results are appended to this file.
    File(PathBuf),
}

impl FromStr for ResultsDestination {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Ok(match text {
            "" => return Err("expected `stdout`, `stderr`, `none`, or a file name".to_owned()),
            "stdout" => Self::Stdout,
            "stderr" => Self::Stderr,
            "none" => Self::Nowhere,
            file => Self::File(PathBuf::from(file)),
        })
    }
}

struct Stream {
    /// Without a buffer, a long report would take one system call for each line.
    raw: io::BufWriter<Box<dyn Write + Send>>,
    colour: ColorChoice,
}

impl Stream {
    /// Returns a writer that removes colours and control characters, unless colours are on.
    fn text(&mut self) -> AutoStream<&mut (dyn Write + 'static)> {
        AutoStream::new(&mut self.raw, self.colour)
    }
}

fn stream(raw: impl RawStream + Send + 'static, colour: Colour) -> Stream {
    let colour = match colour {
        Colour::Auto => AutoStream::choice(&raw),
        Colour::Always => ColorChoice::Always,
        Colour::Never => ColorChoice::Never,
    };
    let raw = io::BufWriter::new(Box::new(raw) as _);
    Stream { raw, colour }
}

/// The program's output streams and format.
pub struct Output {
    json: bool,
    colour: Colour,
    out: Stream,
    err: Stream,
    /// Whether results are discarded.
    muted: bool,
    /// Whether the reader has closed stdout.
    closed: bool,
}

impl Output {
    /// Creates an output that prints JSON or text.
    pub fn new(json: bool, colour: Colour) -> Self {
        Self {
            json,
            colour,
            out: stream(io::stdout(), colour),
            err: stream(io::stderr(), colour),
            muted: false,
            closed: false,
        }
    }

    /// Sends all further results to `to`, so that a child command can use stdout.
    pub(crate) fn redirect_results(&mut self, to: &ResultsDestination) -> Result<(), Failure> {
        self.muted = *to == ResultsDestination::Nowhere;
        self.out = match to {
            ResultsDestination::Stdout => stream(io::stdout(), self.colour),
            ResultsDestination::Stderr | ResultsDestination::Nowhere => {
                stream(io::stderr(), self.colour)
            }
            ResultsDestination::File(path) => {
                let file = File::options().append(true).create(true).open(path);
                let file = file.map_err(|error| {
                    Failure::new(
                        Exit::CannotOpen,
                        format!("cannot write {}: {error}", path.display()),
                        "specify a file in an existing directory",
                    )
                })?;
                stream(file, self.colour)
            }
        };
        Ok(())
    }

    /// Returns whether the output format is JSON.
    pub fn is_json(&self) -> bool {
        self.json
    }

    /// Returns whether the reader has closed stdout. A streaming command may then stop, unless its
    /// events have another consumer.
    pub fn is_closed(&self) -> bool {
        self.closed
    }

    /// Prints the result of a one-shot command.
    pub fn report(&mut self, report: &dyn Report) -> Result<(), Failure> {
        let json = self.json.then_some::<ToJson>(serde_json::to_vec_pretty);
        self.write(|out| write_report(out, report, json))
    }

    /// Prints one event of a stream and flushes it.
    pub fn event(&mut self, report: &dyn Report) -> Result<(), Failure> {
        let json = self.json.then_some::<ToJson>(serde_json::to_vec);
        self.write(|out| write_report(out, report, json))
    }

    /// Prints a stream that needs no waiting, and flushes it at the end. A closed pipe stops it.
    pub(crate) fn lines<L: Line>(
        &mut self,
        mut lines: impl Iterator<Item = L>,
    ) -> Result<(), Failure> {
        #[derive(Serialize)]
        struct Document<'a, F> {
            schema: &'a str,
            #[serde(flatten)]
            fields: F,
        }

        let (json, schema) = (self.json, &versioned(L::SCHEMA));
        self.write(|Stream { raw, colour }| {
            lines.try_for_each(|line| {
                if !json {
                    return line.text(raw, *colour != ColorChoice::Never);
                }
                let fields = line.json();
                serde_json::to_writer(&mut *raw, &Document { schema, fields })?;
                raw.write_all(b"\n")
            })
        })
    }

    /// Prints one update of a repeated report. On a terminal, it replaces the previous update.
    pub fn print_update(&mut self, report: &dyn Report) -> Result<(), Failure> {
        if !self.json && can_overwrite_text(&io::stdout()) {
            // Ignore errors here. Printing the report detects a closed stdout.
            drop(io::stdout().write_all(b"\x1b[H\x1b[J"));
        }
        self.event(report)
    }

    /// Prints text that `--json` does not affect: a schema, completions or a manual page.
    pub fn print_raw(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        self.write(|out| out.text().write_all(bytes))
    }

    /// Prints a message for the user, which programs can ignore.
    pub fn message(&mut self, text: &str) {
        // Failing to print a message is not fatal.
        let mut err = self.err.text();
        drop(writeln!(err, "qctl: {text}").and_then(|()| err.flush()));
    }

    /// Replaces the progress line if stderr is a terminal. An empty `text` clears the line.
    pub fn progress(&mut self, text: &str) {
        if can_overwrite_text(&io::stderr()) {
            let mut err = io::stderr().lock();
            // Disable line wrapping, because a wrapped line could not be erased. Write to stderr
            // directly, because the usual stream strips all escape sequences when colours are off.
            // Failing to print progress is not fatal.
            drop(write!(err, "\r\x1b[K\x1b[?7l{text}\x1b[?7h").and_then(|()| err.flush()));
        }
    }

    /// Prints the failure, if any, and returns the program's exit code.
    pub fn end(mut self, result: Result<Exit, Failure>) -> ExitCode {
        match result {
            Ok(exit) => exit.into(),
            Err(failure) => {
                self.print_failure(&failure);
                failure.exit.into()
            }
        }
    }

    fn print_failure(&mut self, failure: &Failure) {
        let report = failure.report.as_deref();
        if self.json {
            // If results are discarded, the error document goes to stderr.
            self.muted = false;
            let document = Value::Object(build_json_document(report, Some(failure)));
            drop(self.write(|out| writeln!(out.raw, "{document:#}")));
            return;
        }
        if let Some(report) = report {
            drop(self.write(|out| report.text(&mut out.text())));
        }
        drop(write_failure_text(&mut self.err.text(), failure));
    }

    fn write(&mut self, print: impl FnOnce(&mut Stream) -> io::Result<()>) -> Result<(), Failure> {
        if self.closed || self.muted {
            return Ok(());
        }
        match print(&mut self.out).and_then(|()| self.out.raw.flush()) {
            Ok(()) => Ok(()),
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {
                self.closed = true;
                Ok(())
            }
            Err(error) => Err(Failure::new(
                Exit::CannotOpen,
                format!("the result could not be printed: {error}"),
                "check where stdout is redirected",
            )),
        }
    }
}

type ToJson = fn(&Map<String, Value>) -> serde_json::Result<Vec<u8>>;

/// Writes a report in one piece, because stripping colours is slow for many small ones.
fn write_report(out: &mut Stream, report: &dyn Report, json: Option<ToJson>) -> io::Result<()> {
    if let Some(to_json) = json {
        let mut page = to_json(&build_json_document(Some(report), None))?;
        page.push(b'\n');
        return out.raw.write_all(&page);
    }
    let mut page = Vec::new();
    report.text(&mut page)?;
    out.text().write_all(&page)
}

/// Returns the value of a document's field `schema`.
fn versioned(schema: &str) -> String {
    format!("{schema}/1")
}

/// Returns whether `terminal` supports overwriting text.
fn can_overwrite_text(terminal: &impl IsTerminal) -> bool {
    terminal.is_terminal() && std::env::var_os("TERM").is_some_and(|term| term != "dumb")
}

/// A message that is printed if this value still exists after a few seconds. Unlike a progress
/// line, it also reaches a user whose command runs through ssh without a terminal.
pub struct SlowNotice {
    _cancel_on_drop: mpsc::Sender<()>,
}

impl SlowNotice {
    const DELAY: std::time::Duration = std::time::Duration::from_secs(4);

    pub fn new(text: String) -> Self {
        let (sender, cancelled) = mpsc::channel();
        // Failing to print a message is not fatal.
        drop(std::thread::Builder::new().spawn(move || {
            if cancelled.recv_timeout(Self::DELAY) == Err(mpsc::RecvTimeoutError::Timeout) {
                let erase = if can_overwrite_text(&io::stderr()) {
                    "\r\x1b[K"
                } else {
                    ""
                };
                drop(writeln!(io::stderr(), "{erase}qctl: {text}"));
            }
        }));
        Self {
            _cancel_on_drop: sender,
        }
    }
}

/// Prints a clap error. Help and version text are results, and anything else is a usage error.
/// `suggestion` replaces the next step that clap would give.
pub(crate) fn print_clap_error(error: &clap::Error, suggestion: Option<String>) -> ExitCode {
    let json = std::env::args_os().any(|arg| arg == "--json");
    if !error.use_stderr() || !json && suggestion.is_none() {
        // Even if the terminal is gone, the exit code reports the outcome.
        drop(error.print());
    } else {
        let text = error.render().to_string();
        let (message, hint) = text.split_once("\n\n").unwrap_or((&text, ""));
        let failure = Failure::new(
            Exit::Usage,
            message.trim_start_matches("error: ").trim(),
            suggestion.unwrap_or_else(|| hint.trim().to_owned()),
        );
        Output::new(json, Colour::Auto).print_failure(&failure);
    }
    if error.use_stderr() {
        Exit::Usage.into()
    } else {
        Exit::Done.into()
    }
}

/// Prints a line of `--trace`. May be called from any device thread.
pub fn trace(text: &str) {
    // Failing to print a trace is not fatal.
    drop(writeln!(io::stderr().lock(), "{text}"));
}

/// Prints a warning at once, from any thread.
pub(crate) fn print_warning(text: &str) {
    trace(&format!("qctl: warning: {text}"));
}

/// Prints a failure outside the normal return path, just before the program exits.
pub(crate) fn print_fatal(json: bool, failure: &Failure) {
    Output::new(json, Colour::Auto).print_failure(failure);
}

/// Builds the JSON document for a result, a failure, or both.
pub(crate) fn build_json_document(
    report: Option<&dyn Report>,
    failure: Option<&Failure>,
) -> Map<String, Value> {
    let schema = report.map_or("error", Report::schema);
    let mut document = Map::new();
    document.insert("schema".to_owned(), json!(versioned(schema)));
    if let Some(Value::Object(fields)) = report.map(Report::json) {
        document.extend(fields);
    }
    if let Some(failure) = failure {
        document.insert("error".to_owned(), failure.json());
    }
    document
}

/// Writes a failure as text.
pub(crate) fn write_failure_text(err: &mut dyn Write, failure: &Failure) -> io::Result<()> {
    writeln!(
        err,
        "{ERROR_STYLE}{ERROR_LABEL}{ERROR_STYLE:#} {}",
        without_errno(&failure.message)
    )?;
    if let Some(words) = failure.outcome.warning() {
        writeln!(err, "  {words}")?;
    }
    for (index, line) in failure.next.lines().enumerate() {
        let label = if index == 0 { "next:" } else { "     " };
        writeln!(err, "  {HEADING_STYLE}{label}{HEADING_STYLE:#} {line}")?;
    }
    err.flush()
}

/// Removes the " (os error 2)" that the standard library appends to the text of a system error.
fn without_errno(message: &str) -> String {
    const OS_ERROR_PREFIX: &str = " (os error ";
    let mut parts = message.split(OS_ERROR_PREFIX);
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        match part.split_once(')') {
            Some((number, rest)) if number.parse::<u16>().is_ok() => text += rest,
            Some(_) | None => text.extend([OS_ERROR_PREFIX, part]),
        }
    }
    text
}
