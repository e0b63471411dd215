//! A connection to the service of another machine: `ssh` forwards its Unix socket.
//!
//! ```text
//!   qctl ──► local socket ──► ssh ══════► sshd ──► /run/qctl/qctl.sock
//! ```
//!
//! Invariants:
//! * ssh exits whenever this process does, because the remote command reads from a pipe that only
//!   this process holds.
//! * The local socket is unlinked once it works, so no file is left behind.

use qctl_toolkit::common::exit::{Exit, Failure};
use qctl_toolkit::common::ssh::{check_destination, ssh_command};
use qctl_toolkit::common::words::quoted;
use quorum_api::admin::{AdminClient, AdminError};
use quorum_api::requests::GetWaiting;
use quorum_host::process::children;
use std::fs::{File, Permissions};
use std::io::{self, BufRead, BufReader, Read};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// The line that the remote command prints. It shows that ssh has set up the forwarding.
const READY_MARKER: &str = "qctl-is-connected";

/// Maximum number of bytes that a login shell may print before `READY`.
const GREETING_BYTES_MAX: u64 = 1024 * 1024;

/// Timeout for the first request to the service.
const REPLY_TIMEOUT: Duration = Duration::from_secs(10);

/// Options that make ssh reuse a shared connection without ever becoming the control master. They
/// also make ssh detect a dead peer within six seconds.
const OPTIONS: [&str; 6] = [
    "-T",
    "-oControlMaster=no",
    "-oRemoteCommand=none",
    "-oClearAllForwardings=no",
    "-oServerAliveInterval=2",
    "-oServerAliveCountMax=2",
];

/// The forwarded socket of another machine's service, closed on drop.
#[derive(Debug)]
pub(crate) struct Tunnel {
    socket: PathBuf,
    /// Keeps the socket reachable after it is unlinked.
    _handle: File,
    ssh: Ssh,
}

impl Tunnel {
    /// Connects to the socket `remote` on `destination`. ssh may ask for a password or a
    /// confirmation on the terminal.
    pub(crate) fn open(destination: &str, remote: &Path) -> Result<Self, Failure> {
        Self::open_with(destination, remote, &[])
    }

    /// Connects like `open`, but never prompts and uses a short connection timeout.
    pub(crate) fn open_unattended(destination: &str, remote: &Path) -> Result<Self, Failure> {
        Self::open_with(
            destination,
            remote,
            &["-oBatchMode=yes", "-oConnectTimeout=5"],
        )
    }

    /// Returns the local path of the forwarded socket.
    pub(crate) fn socket(&self) -> &Path {
        &self.socket
    }

    /// Returns whether ssh has exited.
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
        // A socket's path must be short and, for ssh, contain no colon.
        let dir = tempfile::Builder::new()
            .prefix("qctl-ssh-")
            .permissions(Permissions::from_mode(0o700))
            .tempdir_in("/tmp")
            .map_err(local_failure)?;
        let local = dir.path().join("socket");
        let forward = format!("-L{}:{}", local.display(), remote.display());
        let mut ssh = Ssh::start(destination, forward, options).map_err(local_failure)?;
        if !ssh.wait_until_ready() {
            let message = format!("ssh failed to connect to {destination}");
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
        drop(dir);
        match AdminClient::new(&socket).ask(&GetWaiting::default(), REPLY_TIMEOUT) {
            Ok(_) | Err(AdminError::Problem(_)) => Ok(Self {
                socket,
                _handle: handle,
                ssh,
            }),
            Err(_) => Err(Failure::new(
                Exit::NotReady,
                format!(
                    "the cluster service on {destination} is not responding, or sshd there does not \
                     forward Unix sockets (AllowStreamLocalForwarding)"
                ),
                format!("{line} qctl status"),
            )),
        }
    }
}

/// The ssh process.
#[derive(Debug)]
struct Ssh {
    process: Child,
    /// The command that cancels the forwarding on a shared ssh connection. Such a connection
    /// outlives the ssh process.
    cancel: Command,
}

impl Ssh {
    fn start(destination: &str, forward: String, options: &[&str]) -> io::Result<Self> {
        let mut cancel = ssh_command()?;
        cancel.args(["-Ocancel", &forward, "--", destination]);
        cancel
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        let process = ssh_command()?
            .args(OPTIONS)
            .args(options)
            .arg(forward)
            .args(["--", destination, &format!("echo {READY_MARKER}; exec cat")])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        Ok(Self { process, cancel })
    }

    /// Waits until the remote command runs. Returns false if ssh exits first.
    fn wait_until_ready(&mut self) -> bool {
        self.process.stdout.as_mut().is_some_and(|output| {
            let lines = BufReader::new(output.take(GREETING_BYTES_MAX)).split(b'\n');
            lines
                .map_while(Result::ok)
                .any(|line| line.ends_with(READY_MARKER.as_bytes()))
        })
    }
}

impl Drop for Ssh {
    fn drop(&mut self) {
        // Without a shared connection, this command fails immediately.
        let _unshared = children::status(&mut self.cancel, REPLY_TIMEOUT);
        let _gone = self.process.kill();
        let _ended = self.process.wait();
    }
}
