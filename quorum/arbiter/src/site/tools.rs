//! Runs the host's programs, such as mount(8), for the crate `quorum_host`.

use crate::keeper::die_with_parent;
use quorum_host::process::children::{self, TOOL_TIMEOUT};
use quorum_host::tools::{SEARCH_PATH, describe_failure};
use std::ffi::OsStr;
use std::io;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::time::Duration;

/// Runs a program that does not write to the disk, and kills it if it hangs.
pub(super) fn run(program: &str, arguments: &[&OsStr]) -> Result<(), String> {
    output(program, arguments, TOOL_TIMEOUT).map(drop)
}

/// Runs a program that mounts or repairs, without a time limit. It may rightly take long, and a
/// failure releases the disk, although a killed program can still finish its call in the kernel.
pub(super) fn run_to_end(program: &str, arguments: &[&OsStr]) -> Result<(), String> {
    output(program, arguments, Duration::MAX).map(drop)
}

/// Runs a program for at most `limit`, and returns what it has printed.
pub(super) fn output(program: &str, args: &[&OsStr], limit: Duration) -> Result<String, String> {
    let run = || {
        let printed = children::memory_file(b"")?;
        let mut command = Command::new(program);
        command.args(args).current_dir("/").process_group(0);
        command.env_clear().env("PATH", SEARCH_PATH);
        command.stdin(Stdio::null()).stdout(printed.try_clone()?);
        die_with_parent(command.stderr(printed.try_clone()?));
        let status = children::status(&mut command, limit)?;
        io::Result::Ok((status, children::contents(&printed)?))
    };
    let (status, bytes) = run().map_err(|error| error.to_string())?;
    let text = String::from_utf8_lossy(&bytes);
    match status.code().unwrap_or(-1) {
        0 => Ok(text.into_owned()),
        code => Err(describe_failure(program, code, &text)),
    }
}

#[cfg(test)]
mod tests {
    use super::{Duration, TOOL_TIMEOUT, output};

    #[test]
    fn a_tool_that_hangs_or_fails_is_an_error() {
        let shell = |script: &str, limit| output("sh", &["-c", script].map(AsRef::as_ref), limit);
        assert_eq!(
            shell("echo a; echo b >&2", Duration::MAX).unwrap(),
            "a\nb\n"
        );
        assert_eq!(
            shell("echo no >&2; exit 1", TOOL_TIMEOUT).unwrap_err(),
            "no"
        );
        let late = shell("exec sleep 1000", Duration::ZERO).unwrap_err();
        assert!(late.starts_with("sh timed out"), "{late}");
    }
}
