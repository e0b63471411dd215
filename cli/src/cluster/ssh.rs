//! A connection to the service of another machine: `ssh` forwards its Unix socket.
//!
//! ```text
//!   qctl ──► local socket ──► ssh ══════► sshd ──► /run/qctl/qctl.sock
//! ```
//!
//! Invariants:
//! * ssh ends with this process, however that ends: the remote command reads a pipe that only this process holds;
//! * the local socket has no name once it works, so no file is left behind.

use crate::exit::{Exit, Failure};
use crate::words::quoted;
use quorum::service::admin::{AdminClient, AdminError};
use quorum::service::requests::GetWaiting;
use std::env;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Read};
use std::os::fd::AsRawFd;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// Names another program than `ssh`, or options for it.
const COMMAND_VARIABLE: &str = "QCTL_SSH_COMMAND";

/// The remote command prints this line. ssh has set up its forwarding by then.
const READY: &str = "qctl-is-connected";

/// A login shell may print this much before that line.
const GREETING_BYTES_MAX: u64 = 1024 * 1024;

/// A service answers the first request within this time.
const ANSWER_MAX: Duration = Duration::from_secs(10);

/// A connection that others share is used, but this one never becomes it. A dead peer is noticed within six seconds.
const OPTIONS: [&str; 6] = [
    "-T",
    "-oControlMaster=no",
    "-oRemoteCommand=none",
    "-oClearAllForwardings=no",
    "-oServerAliveInterval=2",
    "-oServerAliveCountMax=2",
];

/// The forwarded socket of another machine's service. It is closed when this is dropped.
#[derive(Debug)]
pub(crate) struct Tunnel {
    socket: PathBuf,
    /// Keeps the socket reachable without a name.
    _handle: File,
    ssh: Ssh,
}

impl Tunnel {
    /// Connects to the service at `remote` on that machine. ssh may ask for a password or a confirmation on the terminal.
    pub(crate) fn open(destination: &str, remote: &Path) -> Result<Self, Failure> {
        Self::open_with(destination, remote, &[])
    }

    /// The same without any prompt, giving up soon on a machine that does not answer.
    pub(crate) fn open_unattended(destination: &str, remote: &Path) -> Result<Self, Failure> {
        Self::open_with(
            destination,
            remote,
            &["-oBatchMode=yes", "-oConnectTimeout=5"],
        )
    }

    /// Where this process connects to reach the service.
    pub(crate) fn socket(&self) -> &Path {
        &self.socket
    }

    /// Has ssh ended?
    pub(crate) fn is_closed(&mut self) -> bool {
        !matches!(self.ssh.process.try_wait(), Ok(None))
    }

    fn open_with(destination: &str, remote: &Path, options: &[&str]) -> Result<Self, Failure> {
        check_destination(destination)?;
        let line = format!("ssh {}", quoted(destination));
        let local_failure = |why: io::Error| {
            let message = format!("cannot forward a socket with ssh: {why}");
            let next = "install OpenSSH's client, and check that /tmp is writable";
            Failure::new(Exit::CannotOpen, message, next)
        };
        let folder = Folder::new().map_err(local_failure)?;
        let local = folder.0.join("socket");
        let forward = format!("-L{}:{}", local.display(), remote.display());
        let mut ssh = Ssh::start(destination, forward, options).map_err(local_failure)?;
        if !ssh.is_ready() {
            let message = format!("ssh did not connect to {destination}");
            return Err(Failure::new(
                Exit::Transport,
                message,
                format!("{line} true   (must work first)"),
            ));
        }
        let mut open = File::options();
        let handle = open.read(true).custom_flags(libc::O_PATH).open(&local);
        let handle = handle.map_err(local_failure)?;
        let socket = PathBuf::from(format!("/proc/self/fd/{}", handle.as_raw_fd()));
        drop(folder);
        match AdminClient::new(&socket).ask(&GetWaiting::default(), ANSWER_MAX) {
            Ok(_) | Err(AdminError::Problem(_)) => Ok(Self {
                socket,
                _handle: handle,
                ssh,
            }),
            Err(_) => Err(Failure::new(
                Exit::NotReady,
                format!(
                    "no cluster service answers on {destination}, or its sshd does not forward \
                     Unix sockets (AllowStreamLocalForwarding)"
                ),
                format!("{line} qctl status"),
            )),
        }
    }
}

/// Refuses what ssh would read as an option, or as more than one name.
pub(crate) fn check_destination(destination: &str) -> Result<(), Failure> {
    let is_odd = |letter: char| letter.is_whitespace() || letter.is_control();
    if destination.is_empty() || destination.starts_with('-') || destination.contains(is_odd) {
        return Err(Failure::usage(
            format!("{destination:?} is not a machine that ssh can reach"),
            "name it as HOST, USER@HOST, ssh://USER@HOST:PORT, or a name in ~/.ssh/config",
        ));
    }
    Ok(())
}

/// The process of ssh.
#[derive(Debug)]
struct Ssh {
    process: Child,
    /// Takes the forwarding out of a shared connection, which outlives the process.
    cancel: Command,
}

impl Ssh {
    fn start(destination: &str, forward: String, options: &[&str]) -> io::Result<Self> {
        let mut cancel = program()?;
        cancel.args(["-Ocancel", &forward, "--", destination]);
        cancel
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        let process = program()?
            .args(OPTIONS)
            .args(options)
            .arg(forward)
            .args(["--", destination, &format!("echo {READY}; exec cat")])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        Ok(Self { process, cancel })
    }

    /// Waits until the remote command runs, or ssh has ended.
    fn is_ready(&mut self) -> bool {
        self.process.stdout.as_mut().is_some_and(|output| {
            let lines = BufReader::new(output.take(GREETING_BYTES_MAX)).split(b'\n');
            lines
                .map_while(Result::ok)
                .any(|line| line.ends_with(READY.as_bytes()))
        })
    }
}

impl Drop for Ssh {
    fn drop(&mut self) {
        // It fails at once where no connection is shared.
        let _unshared = self.cancel.status();
        let _gone = self.process.kill();
        let _ended = self.process.wait();
    }
}

/// The ssh client, with the options that the environment gives it.
pub(crate) fn program() -> io::Result<Command> {
    let line = env::var(COMMAND_VARIABLE).unwrap_or_else(|_| "ssh".to_owned());
    let words = shlex::split(&line).unwrap_or_default();
    let (program, arguments) = words
        .split_first()
        .ok_or_else(|| io::Error::other(format!("{COMMAND_VARIABLE} is not a command")))?;
    let mut command = Command::new(program);
    command.args(arguments);
    Ok(command)
}

/// A folder that only this user can enter. It is in /tmp because the path of a socket must be short and, for ssh, without a colon.
struct Folder(PathBuf);

impl Folder {
    fn new() -> io::Result<Self> {
        Ok(Self(nix::unistd::mkdtemp("/tmp/qctl-ssh-XXXXXX")?))
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        let _gone = fs::remove_dir_all(&self.0);
    }
}
