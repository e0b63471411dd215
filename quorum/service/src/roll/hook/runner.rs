//! The process that runs a roll's command and notes its outcome. It depends on neither the service
//! nor the lease, so the command may replace and restart `qctl`.

use super::host::Host;
use super::notes::Notes;
use super::worker::Job;
use crate::roll::missing_program_advice;
use nix::sys::signal::{SigSet, Signal};
use quorum_arbiter::host::boot_id;
use quorum_arbiter::host::node_files::Places;
use quorum_arbiter::keeper::{default_sigchld, unblock_signals};
use quorum_core::roll::Outcome;
use quorum_host::process::children::describe_exit;
use quorum_net::files;
use quorum_resources::check_program::locate;
use std::io;
use std::process::{Command, ExitStatus};

/// The hidden first argument that makes a program run a roll's command.
pub const ROLE: &str = "keep-roll";

/// Maximum size of the job's file, in bytes.
const JOB_BYTES_MAX: u64 = 1024 * 1024;

/// Runs the job that the service has stored, unless it has been begun before. Call this on the main
/// thread of a dedicated process.
///
/// # Errors
/// Fails if the job cannot be read, or a note cannot be written.
pub fn run(places: Places) -> io::Result<()> {
    // A signal to the whole unit ends the command, and this process survives to record that.
    SigSet::from_iter([Signal::SIGTERM, Signal::SIGINT, Signal::SIGHUP]).thread_block()?;
    default_sigchld()?;
    let host = Host::new(std::env::current_exe()?, places);
    let notes = Notes::lock(&host.places)?;
    let job = stored_job(&host)?;
    if notes.read(&job.id)?.is_some() {
        return Ok(());
    }
    let boot = boot_id()?;
    notes.write(&job.id, &boot, None)?;
    let outcome = match run_command(&host, &job, &notes) {
        Ok(status) if status.success() => finish(&host, &job).unwrap_or_else(|why| {
            Outcome::Failed(format!("cannot flush what the command wrote: {why}"))
        }),
        Ok(status) => Outcome::Failed(format!(
            "the command {} (see {} on {})",
            describe_exit(status),
            host.output_hint(),
            job.node
        )),
        Err(why) => Outcome::Failed(describe_start_failure(&job, &why)),
    };
    notes.write(&job.id, &boot, Some(outcome))
}

/// Reads the job that was last given to a runner.
pub(super) fn stored_job(host: &Host) -> io::Result<Job> {
    let bytes = files::read(&host.job_file(), JOB_BYTES_MAX)?.ok_or(io::ErrorKind::NotFound)?;
    Ok(serde_json::from_slice(&bytes)?)
}

fn describe_start_failure(job: &Job, why: &io::Error) -> String {
    let program = job.command.first().map_or("", String::as_str);
    if why.kind() == io::ErrorKind::NotFound && locate(program).is_err() {
        let advice = missing_program_advice(program);
        return format!("there is no program {program:?}: {advice}");
    }
    format!("cannot run {program:?}: {why}")
}

#[expect(clippy::disallowed_methods, reason = "a roll never kills its command")]
fn run_command(host: &Host, job: &Job, notes: &Notes) -> io::Result<ExitStatus> {
    let (program, arguments) = job.split_command()?;
    let mut command = Command::new(program);
    command
        .args(arguments)
        .current_dir("/")
        .envs(job.environment())
        .env("QCTL_REBOOT_FILE", host.reboot_required_file())
        .env("DEBIAN_FRONTEND", "noninteractive")
        // If this process is killed, the command still counts as running until it exits.
        .stdin(notes.share_lock()?);
    unblock_signals(&mut command);
    command.status()
}

/// Makes the work of a successful command durable, so that a power loss cannot leave a note of
/// success next to half an upgrade.
fn finish(host: &Host, job: &Job) -> io::Result<Outcome> {
    host.flush_system()?;
    if job.reboots_if_needed && host.reboot_required_file().exists() {
        return Ok(Outcome::NeedsReboot);
    }
    Ok(Outcome::Succeeded)
}
