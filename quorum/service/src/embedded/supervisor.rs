//! The application's thread that keeps the service running, as systemd does for `qctl serve`.
//!
//! It relies on the service's socket and not on exit statuses, because the application may ignore
//! SIGCHLD or reap children itself.

use super::service_role::{ROLE, Report, STOP_TIMEOUT};
use quorum_arbiter::host::places::HOST_FILES;
use quorum_arbiter::keeper::{begin_session, unblock_signals};
use quorum_arbiter::process::threads;
use std::io::{self, BufRead, BufReader};
use std::net::Shutdown;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// How long a service may take to open its files and sockets.
const START_TIMEOUT: Duration = Duration::from_mins(1);

/// Delay before a failed service is started again.
const RESTART_DELAY: Duration = Duration::from_secs(1);

/// Longest wait for a report before the thread checks whether to give up.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Environment variables that are meant for the application alone.
const NOT_INHERITED: [&str; 6] = [
    HOST_FILES,
    "NOTIFY_SOCKET",
    "WATCHDOG_USEC",
    "WATCHDOG_PID",
    "LISTEN_FDS",
    "LISTEN_PID",
];

/// Set once the service will not be started again.
#[derive(Clone, Default, Debug)]
pub(super) struct EndFlag(Arc<AtomicBool>);

impl EndFlag {
    pub(super) fn is_set(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    fn set(&self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Runs the service until it is dropped.
#[derive(Debug)]
pub(super) struct Supervisor {
    pub(super) ended: EndFlag,
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl Supervisor {
    /// Returns once the service accepts requests.
    pub(super) fn start(directory: Option<PathBuf>) -> io::Result<Self> {
        let ended = EndFlag::default();
        let first = ServiceProcess::start(directory.as_deref(), &ended)?;
        let flag = ended.clone();
        let thread = threads::spawn("quorum-node", move || {
            let mut outcome = first.supervise(&flag);
            while !flag.is_set() {
                if let Err(why) = outcome {
                    emit!(warn, "service-restart", &why.to_string());
                    std::thread::sleep(RESTART_DELAY);
                }
                let next = ServiceProcess::start(directory.as_deref(), &flag);
                outcome = next.and_then(|service| service.supervise(&flag));
            }
        })?;
        Ok(Self {
            ended,
            thread: Mutex::new(Some(thread)),
        })
    }

    /// Ends the service, and waits for that.
    pub(super) fn stop(&self) {
        self.ended.set();
        let mut thread = self.thread.lock().unwrap_or_else(PoisonError::into_inner);
        let _joined = thread.take().map(JoinHandle::join);
    }
}

impl Drop for Supervisor {
    fn drop(&mut self) {
        self.stop();
    }
}

/// One run of the service. Dropping it stops the process.
struct ServiceProcess {
    child: Child,
    reports: BufReader<UnixStream>,
}

impl ServiceProcess {
    fn start(directory: Option<&Path>, ended: &EndFlag) -> io::Result<Self> {
        let mut service = Self::spawn(directory)?;
        let until = Instant::now() + START_TIMEOUT;
        let why = match service.next_report(|| ended.is_set() || Instant::now() >= until) {
            Ok(Report::Serving) => return Ok(service),
            Ok(Report::NotStarted(why)) => why,
            Ok(Report::Event { .. } | Report::Ended { .. }) | Err(_) => {
                "its process did not respond; `main` must begin with `run_helper_role`".to_owned()
            }
        };
        Err(io::Error::other(format!(
            "cannot start the node's service: {why}"
        )))
    }

    fn spawn(directory: Option<&Path>) -> io::Result<Self> {
        let (ours, theirs) = UnixStream::pair()?;
        ours.set_read_timeout(Some(POLL_INTERVAL))?;
        let mut command = Command::new("/proc/self/exe");
        command
            .arg0("node-service")
            .arg(ROLE)
            .stdin(OwnedFd::from(theirs));
        for name in NOT_INHERITED {
            command.env_remove(name);
        }
        command.envs(directory.map(|directory| (HOST_FILES, directory)));
        // Ctrl-C is for the application, which still needs the service to hand its groups over.
        begin_session(&mut command);
        unblock_signals(&mut command);
        Ok(Self {
            child: command.spawn()?,
            reports: BufReader::new(ours),
        })
    }

    /// Emits the service's events until it ends, or `ended` is set.
    fn supervise(mut self, ended: &EndFlag) -> io::Result<()> {
        loop {
            match self.next_report(|| ended.is_set())? {
                Report::Event { kind, text } => emit!(info, &kind, &text),
                Report::Ended { restart: true } => return Ok(()),
                Report::Ended { restart: false } => {
                    emit!(
                        warn,
                        "service-ended",
                        "the node's service has ended on request"
                    );
                    ended.set();
                    return Ok(());
                }
                Report::Serving | Report::NotStarted(_) => {}
            }
        }
    }

    /// Waits for a report. Fails with `TimedOut` once `gives_up` returns true.
    fn next_report(&mut self, gives_up: impl Fn() -> bool) -> io::Result<Report> {
        let mut line = Vec::new();
        while !gives_up() {
            match self.reports.read_until(b'\n', &mut line) {
                Ok(0) => return Err(io::Error::other("the node's service has died")),
                Ok(_) => return Ok(serde_json::from_slice(&line)?),
                Err(why) if why.kind() == io::ErrorKind::WouldBlock => {}
                Err(why) => return Err(why),
            }
        }
        Err(io::ErrorKind::TimedOut.into())
    }
}

impl Drop for ServiceProcess {
    fn drop(&mut self) {
        let _gone = self.reports.get_ref().shutdown(Shutdown::Both);
        let began = Instant::now();
        // A process that is stuck in the kernel survives SIGKILL, so that wait is bounded too.
        while matches!(self.child.try_wait(), Ok(None)) && began.elapsed() < 2 * STOP_TIMEOUT {
            if began.elapsed() >= STOP_TIMEOUT {
                let _gone = self.child.kill();
            }
            std::thread::sleep(Duration::from_millis(10));
        }
    }
}
