//! Runs a DRBD or PostgreSQL tool to completion, and reports its progress.

use crate::kinds::subprocess::{SEARCH_PATH, last_line};
use crate::kinds::{Outcome, Trouble};
use quorum_arbiter::keeper::{die_with_parent, unblock_signals};
use quorum_host::process::children;
use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// Number of trailing output bytes that are read.
const OUTPUT_MAX: u64 = 8 << 10;
const REPORT_EVERY: Duration = Duration::from_millis(200);
/// Timeout of a short-running tool.
const SHORT_RUN_TIMEOUT: Duration = Duration::from_secs(60);

/// A command with a plain environment, in a process group of its own.
pub(in crate::kinds) fn command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    command
        .env_clear()
        .env("PATH", SEARCH_PATH)
        .env("LANG", "C");
    command.current_dir("/").stdin(Stdio::null());
    command.process_group(0);
    unblock_signals(&mut command);
    command
}

/// Runs a short-running tool, and returns its output.
pub(in crate::kinds) fn run_short(command: &mut Command) -> Result<String, Trouble> {
    run_short_to_file(command).map(|output| tail(&output))
}

/// Like [`run_short`], for a listing of which no line may be lost.
pub(in crate::kinds) fn run_for_output(command: &mut Command) -> Result<String, Trouble> {
    let output = run_short_to_file(command)?;
    let text =
        children::contents(&output).map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    text.map_err(|why| {
        Trouble(format!(
            "cannot read the output of {}: {why}",
            name(command)
        ))
    })
}

fn run_short_to_file(command: &mut Command) -> Result<File, Trouble> {
    let began = Instant::now();
    let name = name(command);
    run_to_file(
        command,
        &mut |_| match began.elapsed() < SHORT_RUN_TIMEOUT {
            true => Ok(()),
            false => Err(Trouble(format!(
                "{name} timed out after {SHORT_RUN_TIMEOUT:?}"
            ))),
        },
    )
}

/// Runs a tool, and returns the end of its output. `watch` is called several times a second with
/// the latest line of output. If `watch` returns an error, the tool is killed.
pub(in crate::kinds) fn run(
    command: &mut Command,
    watch: &mut dyn FnMut(&str) -> Outcome,
) -> Result<String, Trouble> {
    run_to_file(command, watch).map(|output| tail(&output))
}

fn run_to_file(
    command: &mut Command,
    watch: &mut dyn FnMut(&str) -> Outcome,
) -> Result<File, Trouble> {
    let name = name(command);
    let cannot = |error: io::Error| Trouble(format!("cannot run {name}: {error}"));
    let output = children::memory_file(b"").map_err(cannot)?;
    command.stdout(output.try_clone().map_err(cannot)?);
    command.stderr(output.try_clone().map_err(cannot)?);
    // The tool must not still be running when the service restarts.
    die_with_parent(command);
    let report = || watch(last_line(&tail(&output)).unwrap_or_default());
    let status = children::watched(command, REPORT_EVERY, report)?.map_err(cannot)?;
    if status.success() {
        return Ok(output);
    }
    let text = tail(&output);
    let mut lines = text.lines().map(str::trim);
    let error = lines.find(|line| line.contains("error") || line.contains("ail"));
    let why = error.or_else(|| last_line(&text)).map(str::to_owned);
    let why = why.unwrap_or_else(|| status.to_string());
    let why = why.strip_prefix(&format!("{name}: ")).unwrap_or(&why);
    Err(Trouble(format!("{name}: {why}")))
}

fn name(command: &Command) -> String {
    let program = std::path::Path::new(command.get_program());
    let name = program.file_name().unwrap_or_default();
    name.to_string_lossy().into_owned()
}

fn tail(output: &File) -> String {
    let length = output.metadata().map_or(0, |file| file.len());
    let from = length.saturating_sub(OUTPUT_MAX);
    let mut bytes = vec![0; usize::try_from(length - from).unwrap_or_default()];
    let read = output.read_at(&mut bytes, from).unwrap_or_default();
    String::from_utf8_lossy(&bytes[..read]).replace('\r', "\n")
}
