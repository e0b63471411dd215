//! Runs the host's programs, such as mount(8), for the crate `quorum_host`.

use quorum_arbiter::keeper::{SpawnedChild, die_with_parent, unblock_signals};
use quorum_host::tools::{SEARCH_PATH, describe_failure};
use std::ffi::OsStr;
use std::io::{self, Read};
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

/// Runs a program, and blocks until it has exited.
pub(super) fn run(program: &str, arguments: &[&OsStr]) -> Result<(), String> {
    output(program, arguments).map(drop)
}

/// Like [`run`], and returns what the program has printed.
pub(super) fn output(program: &str, arguments: &[&OsStr]) -> Result<String, String> {
    let run = || {
        let (mut reader, writer) = io::pipe()?;
        let mut command = Command::new(program);
        command.args(arguments).current_dir("/").process_group(0);
        command.env_clear().env("PATH", SEARCH_PATH);
        command.stdin(Stdio::null());
        command.stdout(writer.try_clone()?).stderr(writer);
        unblock_signals(&mut command);
        die_with_parent(&mut command);
        let mut child = SpawnedChild::start(&mut command)?;
        // The pipe ends only when the command has closed its descriptors too.
        drop(command);
        let mut bytes = Vec::new();
        reader.read_to_end(&mut bytes)?;
        io::Result::Ok((child.wait()?, String::from_utf8_lossy(&bytes).into_owned()))
    };
    match run().map_err(|error| format!("cannot run {program}: {error}"))? {
        (status, text) if status.success() => Ok(text),
        (status, text) => Err(describe_failure(
            program,
            status.code().unwrap_or(-1),
            &text,
        )),
    }
}
