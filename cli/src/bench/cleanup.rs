//! Removes the temporary cluster.
//!
//! A node's processes are designed to outlive their parents. A guard process therefore does the
//! cleanup if the benchmark dies before it has done so itself.

use super::{NODES, given_disk, start_error};
use crate::machine::Machine;
use crate::node::local_seat::read_seat;
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure};
use quorum_arbiter::process::process_name::own_program;
use std::io;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Stdio};

/// The part of the temporary directory's name that identifies this benchmark.
pub(super) const DIR_PURPOSE: &str = "bench-cluster";

/// Kills the nodes in `dir`, and erases their cluster from `disk`.
pub(super) fn remove_cluster(
    dir: &Path,
    disk: Option<&str>,
    context: &mut Context,
) -> Result<(), Failure> {
    let machines = NODES.map(|name| Machine::new(dir, name));
    machines.iter().for_each(Machine::discard);
    let Some(disk) = disk else {
        return Ok(());
    };
    if let Some(seat) = read_seat(&machines[0].host())? {
        return given_disk::erase(disk, &seat, context);
    }
    context.output.progress("");
    context.output.message(&format!(
        "no cluster was created, so {disk} is left as it is; it may contain part of a log"
    ));
    Ok(())
}

/// The guard process. Dropping this handle cancels its cleanup, except during a panic.
pub(super) struct Guard(Child);

impl Guard {
    pub(super) fn start(
        dir: &Path,
        disk: Option<&str>,
        context: &Context,
    ) -> Result<Self, Failure> {
        let global = &context.global;
        own_program()
            .args(["bench", "cluster", "--guard"])
            .arg(dir)
            .args(disk)
            .envs(global.initiator.iter().map(|name| ("QCTL_INITIATOR", name)))
            .envs(global.chap_file.iter().map(|file| ("QCTL_CHAP_FILE", file)))
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .process_group(0)
            .spawn()
            .map(Self)
            .map_err(|why| start_error("the cleanup process", why))
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            let _gone = self.0.kill();
        }
        // Waiting closes the guard's input.
        let _ended = self.0.wait();
    }
}

/// Waits until the benchmark's death closes standard input, and then cleans up.
pub(super) fn run_guard(
    dir: &Path,
    disk: Option<&str>,
    context: &mut Context,
) -> Result<Exit, Failure> {
    let name = dir.file_name().unwrap_or_default().to_string_lossy();
    if !name.starts_with(&format!("qctl-{DIR_PURPOSE}-")) {
        return Err(Failure::usage(
            "--guard is only for the benchmark's own directory",
            "omit --guard",
        ));
    }
    let _closed = io::copy(&mut io::stdin(), &mut io::sink());
    let removed = remove_cluster(dir, disk, context);
    context.output.progress("");
    let _best_effort = std::fs::remove_dir_all(dir);
    removed.map(|()| Exit::Done)
}
