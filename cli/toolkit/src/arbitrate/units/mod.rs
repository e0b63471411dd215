//! `qctl check-units`: names each enabled systemd unit whose `qctl arbitrate` this version refuses.
//!
//! The packages run it after an installation, because a standby that no longer starts is otherwise
//! noticed only when its failover is needed. Each unit's command line runs in a process of its own
//! with `--check-options`, so it meets the real parser and guards, and changes nothing.

mod definition;

use crate::common::exit::{Exit, Failure};
use crate::common::output::print_warning;
use definition::Invocation;
use quorum_arbiter::process::process_name::own_program;
use quorum_host::process::children;
use quorum_host::systemd::systemctl;
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Timeout for checking one unit, whose disk may not respond.
const CHECK_TIMEOUT: Duration = Duration::from_secs(20);

/// `qctl check-units`.
#[derive(clap::Args, Debug)]
pub(crate) struct Args {
    /// The directory whose links enable units
    #[arg(default_value = "/etc/systemd/system")]
    directory: PathBuf,
}

impl Args {
    /// Prints a warning for each unit that would be refused.
    pub(crate) fn run(self) -> Result<Exit, Failure> {
        let units = enabled_services(&self.directory);
        if units.is_empty() {
            return Ok(Exit::Done);
        }
        let shown = show(&units).map_err(|error| {
            Failure::new(
                Exit::CannotOpen,
                format!("cannot check the units that run qctl arbitrate: {error}"),
                "restart each such unit on a standby, and check that it keeps running",
            )
        })?;
        let mut exit = Exit::Done;
        for invocation in shown.split("\n\n").flat_map(Invocation::all_of) {
            let warning = match refusal(&invocation) {
                Ok(None) => continue,
                Ok(Some(why)) => format!("would not start now, so it cannot take over:\n{why}"),
                Err(error) => format!("could not be checked: {error}"),
            };
            print_warning(&format!("{} {}", invocation.unit, warning.trim_end()));
            exit = Exit::No;
        }
        Ok(exit)
    }
}

/// Lists the services that other units pull in. `systemctl list-unit-files` omits the instances of
/// templates, and `list-units` those whose disk is absent.
fn enabled_services(directory: &Path) -> BTreeSet<String> {
    let names = |directory: &Path| {
        let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
        entries.filter_map(|entry| entry.file_name().into_string().ok())
    };
    let pulls_in = |name: &String| {
        let kinds = [".wants", ".requires", ".upholds"];
        kinds.iter().any(|kind| name.ends_with(kind))
    };
    let lists = names(directory).filter(pulls_in);
    let units = lists.flat_map(|list| Vec::from_iter(names(&directory.join(list))));
    units
        .filter(|unit| unit.ends_with(".service") && !unit.ends_with("@.service"))
        .collect()
}

fn show(units: &BTreeSet<String>) -> io::Result<String> {
    let mut arguments = vec!["show", "--property", definition::PROPERTIES, "--"];
    arguments.extend(units.iter().map(String::as_str));
    systemctl(&arguments)
}

/// Returns what `qctl` prints if it refuses this command line.
fn refusal(invocation: &Invocation) -> io::Result<Option<String>> {
    let mut command = own_program();
    command
        .args(&invocation.before)
        .args(["arbitrate", "--check-options"])
        .args(&invocation.after)
        .env_clear()
        .envs(&invocation.environment)
        .current_dir(&invocation.directory);
    let ended = match children::output(&mut command, b"", CHECK_TIMEOUT) {
        Err(why) if why.kind() == io::ErrorKind::TimedOut => {
            return Err(io::Error::other("its disk does not respond"));
        }
        ended => ended?,
    };
    let printed = [ended.stdout, ended.stderr].concat();
    Ok((!ended.status.success()).then(|| String::from_utf8_lossy(&printed).into_owned()))
}
