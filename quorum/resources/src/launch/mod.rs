//! Starts a command with its `user`, `env_file`, `directory` and secrets.
//!
//! The monitor starts this program as a *launcher*, which prepares its own process and then
//! executes the command in its place.
//!
//! Invariants:
//! * the command runs with all these parameters, or not at all: a monitor of an earlier version
//!   does not know the launcher's role, so the start fails there;
//! * the contents of the environment file reach only the command's environment.

pub(crate) mod account;
mod env_file;
pub mod permissions;

use crate::kinds::worker::REASON_PREFIX;
use crate::kinds::{Outcome, Trouble, argv, notifies};
use crate::monitor::notify_socket::{EXECUTING, create_exec_fifo};
use crate::secrets;
use account::Account;
use nix::sys::prctl::set_pdeathsig;
use nix::sys::signal::Signal;
use nix::unistd::getppid;
use quorum_core::kinds::LAUNCH_PARAMETERS;
use quorum_core::secret::SPEC_PARAMETER;
use quorum_core::views::Content;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::ffi::OsStr;
use std::os::unix::fs::{FileTypeExt, chown, fchown};
use std::os::unix::net::UnixDatagram;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, io};

/// The hidden first argument that makes a program run as a launcher.
pub const ROLE: &str = "keep-launch";

/// The environment variable that passes the command's parameters to the launcher, as JSON.
pub const PARAMETERS_VAR: &str = "QCTL_LAUNCH";

const NOTIFY_SOCKET_VAR: &str = "NOTIFY_SOCKET";

type Parameters = BTreeMap<String, String>;

/// Returns whether a command with these parameters needs the launcher.
#[must_use]
pub fn is_needed(parameters: &Parameters) -> bool {
    LAUNCH_PARAMETERS
        .iter()
        .chain([&SPEC_PARAMETER])
        .any(|name| parameters.contains_key(*name))
}

/// The user, environment file and working directory of a command.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Launch {
    user: Option<String>,
    env_file: Option<String>,
    directory: Option<String>,
    /// The programs that run with these settings.
    programs: Vec<String>,
}

impl Launch {
    /// Reads the parameters of a command.
    #[must_use]
    pub fn of(parameters: &Parameters) -> Self {
        let [user, env_file, directory] =
            LAUNCH_PARAMETERS.map(|name| parameters.get(name).cloned());
        let words = argv(parameters).ok().filter(|_| is_needed(parameters));
        Self {
            user,
            env_file,
            directory,
            programs: words.into_iter().flatten().take(1).collect(),
        }
    }

    /// Adds the program of the command's health check, if there is one.
    #[must_use]
    pub fn with_check_program(mut self, program: Option<String>) -> Self {
        self.programs.extend(program);
        self
    }

    /// Leaves out the paths that appear on a node only together with the group.
    #[must_use]
    pub fn without_paths(mut self, comes_with_group: impl Fn(&str) -> bool) -> Self {
        self.env_file.take_if(|path| comes_with_group(path));
        self.directory.take_if(|path| comes_with_group(path));
        self.programs.retain(|program| {
            !search_paths(program)
                .iter()
                .any(|path| comes_with_group(path))
        });
        self
    }

    /// Validates the values without inspecting the host.
    pub(crate) fn validate(&self) -> Outcome {
        for (name, path) in [("env_file", &self.env_file), ("directory", &self.directory)] {
            // Do not repeat the value: it may be a variable that was typed in place of the file.
            if path.as_ref().is_some_and(|path| !path.starts_with('/')) {
                return Err(Trouble(format!("{name} must be an absolute path")));
            }
        }
        match &self.user {
            Some(user) if user.is_empty() || user.contains([':', '/']) => Err(Trouble(format!(
                "invalid user {user:?}: give one user's name or number, without a group"
            ))),
            Some(_) | None => Ok(()),
        }
    }

    /// Checks that this node has the user and a valid environment file, and that the user may enter
    /// the directory and run the programs.
    ///
    /// # Errors
    /// Names the first obstacle.
    pub fn fits(&self) -> Outcome {
        self.account()?;
        if let Some(file) = self.env_file.as_deref().filter(|file| !may_appear(file)) {
            env_file::read(file)?;
        }
        let mut paths = Vec::new();
        if let Some(path) = self.directory.as_deref().filter(|path| !may_appear(path)) {
            if !Path::new(path).is_dir() {
                return Err(Trouble(format!("the directory {path} does not exist")));
            }
            paths.push(PathBuf::from(path));
        }
        for program in &self.programs {
            let candidates = search_paths(program);
            match candidates
                .iter()
                .find_map(|path| crate::check_program::locate(path).ok())
            {
                Some(path) => paths.push(path),
                None if candidates.iter().any(|path| may_appear(path)) => {}
                None => {
                    let program = Content::Command.harmless_part(program);
                    return Err(Trouble(format!(
                        "the program {program} is missing or not executable"
                    )));
                }
            }
        }
        self.user
            .as_deref()
            .map_or(Ok(()), |user| permissions::verify(user, &paths))
    }

    fn account(&self) -> Result<Option<Account>, Trouble> {
        self.user
            .as_deref()
            .map(|user| Account::find(user, ""))
            .transpose()
    }

    /// Switches this process to the user and the directory, and sets the command's environment.
    pub(crate) fn apply(&self, command: &mut Command, secrets: Option<&Path>) -> Outcome {
        // Read the files first, so that they can be private to root.
        let variables = self.env_file.as_deref().map(env_file::read).transpose()?;
        let secrets = secrets.map(secrets::environment).transpose()?;
        if let Some(account) = self.account()? {
            for (name, _) in env::vars_os().filter(|(name, _)| !is_inherited(name)) {
                command.env_remove(name);
            }
            account.enter(command)?;
        }
        if let Some(directory) = &self.directory {
            env::set_current_dir(directory)
                .map_err(|why| Trouble(format!("cannot enter the directory {directory}: {why}")))?;
            command.current_dir(directory).env("PWD", directory);
        }
        command.envs(variables.into_iter().flatten());
        command.envs(secrets.into_iter().flatten());
        Ok(())
    }
}

/// Returns the paths at which a program is looked up.
fn search_paths(program: &str) -> Vec<String> {
    let paths = quorum_host::tools::candidates(program).into_iter();
    paths.map(|path| path.display().to_string()).collect()
}

/// Returns whether the path has a dangling link, which may lead to a file system of the group.
fn may_appear(path: &str) -> bool {
    Path::new(path)
        .ancestors()
        .any(|path| path.is_symlink() && !path.exists())
}

/// Returns whether another user gets this variable of the service, whose environment is root's.
fn is_inherited(name: &OsStr) -> bool {
    name.to_str().is_some_and(|name| {
        ["PATH", "LANG", "TZ", NOTIFY_SOCKET_VAR].contains(&name)
            || name.starts_with("LC_")
            || name.starts_with("QCTL_")
    })
}

/// Replaces this process with the command. Returns only after a failure, which it has already
/// reported to the monitor.
#[must_use]
pub fn run() -> Trouble {
    let path = PathBuf::from(env::var_os(NOTIFY_SOCKET_VAR).unwrap_or_default());
    // A connected socket stays usable after the change of user.
    match UnixDatagram::unbound().and_then(|socket| socket.connect(&path).map(|()| socket)) {
        Ok(monitor) => {
            // The FIFO must stay open until the monitor has the reason for a failure.
            let mut fifo = None;
            let Err(why) = execute(&monitor, &path, &mut fifo);
            let _monitor_gone = monitor.send(format!("{REASON_PREFIX}{why}").as_bytes());
            why
        }
        Err(why) => Trouble(format!("cannot reach the monitor: {why}")),
    }
}

fn execute(
    monitor: &UnixDatagram,
    notify_path: &Path,
    fifo: &mut Option<fs::File>,
) -> Result<Infallible, Trouble> {
    let parameters: Parameters =
        serde_json::from_str(&env::var(PARAMETERS_VAR).unwrap_or_default())
            .map_err(|why| Trouble(format!("{PARAMETERS_VAR}: {why}")))?;
    let mut arguments = argv(&parameters)?;
    let program = arguments.remove(0);
    let shown = Content::Command.harmless_part(&program);
    let failed = |why: io::Error| Trouble(format!("cannot start {shown}: {why}"));
    let path = locate(&program).map_err(failed)?;
    let mut command = Command::new(&path);
    command
        .arg0(&program)
        .args(arguments)
        .env_remove(PARAMETERS_VAR);

    let launch = Launch::of(&parameters);
    let secrets = parameters
        .get(SPEC_PARAMETER)
        .and(env::var_os(secrets::DIRECTORY_VAR))
        .map(PathBuf::from);
    if let Some(account) = launch.account()? {
        share_channels(&account, notify_path).map_err(failed)?;
        if let Some(directory) = &secrets {
            secrets::give_files_to(directory, account.uid().as_raw())?;
        }
    }
    if !notifies(&parameters)? {
        *fifo = Some(create_exec_fifo(notify_path).map_err(failed)?);
    }
    let keeper = getppid();
    launch.apply(&mut command, secrets.as_deref())?;
    // A change of user clears the signal that kills the command together with its keeper.
    set_pdeathsig(Signal::SIGKILL).map_err(|why| failed(why.into()))?;
    if getppid() != keeper {
        return Err(Trouble("its keeper has exited".into()));
    }
    if fifo.is_some() {
        command.env_remove(NOTIFY_SOCKET_VAR);
        monitor.send(EXECUTING).map_err(failed)?;
    }
    Err(failed(command.exec()))
}

/// Finds the program as for any other command: neither the directory nor the file's `PATH` counts.
fn locate(program: &str) -> io::Result<PathBuf> {
    if program.contains('/') {
        return Ok(Path::new("/").join(program));
    }
    crate::check_program::locate(program).map_err(|_| io::Error::from_raw_os_error(libc::ENOENT))
}

/// Lets the user send to the notify socket, and reopen the output pipe as `/dev/stdout`.
fn share_channels(account: &Account, notify_path: &Path) -> io::Result<()> {
    let user = Some(account.uid().as_raw());
    if fs::metadata("/proc/self/fd/1").is_ok_and(|output| output.file_type().is_fifo()) {
        fchown(io::stdout(), user, None)?;
    }
    chown(notify_path, user, None)
}
