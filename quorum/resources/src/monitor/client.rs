//! The service's client for its monitor.

use super::ROLE;
use super::program::Program;
use super::protocol::{
    LINE_MAX, Message, MonitorOrder, Refusal, Request, Start, Status, VERSION, nanoseconds,
};
use nix::sys::signal::{Signal, kill};
use nix::sys::socket::{getsockopt, sockopt::PeerCredentials};
use nix::unistd::Pid;
use quorum_arbiter::keeper::deadline::Deadline;
use quorum_arbiter::keeper::{SpawnedChild, begin_session};
use quorum_arbiter::process::threads;
use quorum_arbiter::process::threads::ReservedThread;
use quorum_arbiter::process::threads::lock;
use quorum_core::Instant;
use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// Write timeout, so that a stopped monitor cannot block the sender.
const SEND_TIMEOUT: Duration = Duration::from_millis(10);

/// Time after which the monitor is considered stopped or gone. It normally replies within
/// milliseconds.
const REPLY_TIMEOUT: Duration = Duration::from_secs(2);

/// Number of unanswered pings after which requests no longer wait for a reply.
const UNANSWERED_PINGS_MAX: u32 = 2;

/// Time after which a monitor that has not greeted a new connection is considered hung.
const GREETING_TIMEOUT: Duration = Duration::from_secs(5);

/// Time within which a newly launched monitor must listen.
const LAUNCH_TIMEOUT: Duration = Duration::from_secs(5);

/// Interval between connection attempts.
const CONNECT_INTERVAL: Duration = Duration::from_millis(5);

/// Maximum length of a line from the monitor, in bytes. The longest is the list of all groups.
const REPLY_LINE_MAX: u64 = 64 * 1024 * 1024;

/// An unsolicited update from a monitor.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum MonitorUpdate {
    /// A group's state has changed.
    Changed(Status),
    /// The monitor has exited, or the connection is lost. The monitor's keeper processes freeze and
    /// kill the groups that they supervise.
    Gone,
}

/// Why a request to a monitor failed.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The monitor refused the request.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The monitor is unreachable or gone.
    #[error("the monitor cannot be reached: {0}")]
    Unreachable(#[source] io::Error),
    /// No reply arrived in time. The request may still have been carried out.
    #[error("the monitor is not responding")]
    Silent,
    /// The monitor accepted the connection but sent no greeting, so the client killed it.
    #[error("the monitor did not answer for {GREETING_TIMEOUT:?}, and was killed")]
    Hung,
}

/// A connection to a monitor. Calls are cheap, because none waits for a group's processes.
#[derive(Debug)]
pub struct Client {
    stream: Mutex<UnixStream>,
    waiting: Arc<PendingReplies>,
    next_id: AtomicU64,
    has_freezer: bool,
    /// The number of pings since the monitor's last message.
    unanswered: Arc<AtomicU32>,
    /// The monitor's PID, or `None` if the system does not report it.
    monitor: Option<Pid>,
    /// The shared deadline of all groups, or `None` with an older monitor.
    deadline: Option<Deadline>,
}

type PendingReplies = Mutex<BTreeMap<u64, SyncSender<Message>>>;

impl Client {
    /// Connects to the monitor at `socket`. `notify` receives its updates on a dedicated thread.
    ///
    /// # Errors
    /// Returns [`ClientError::Unreachable`] if there is no monitor, or it uses another protocol.
    pub fn connect(
        socket: &Path,
        notify: impl FnMut(MonitorUpdate) + Send + 'static,
    ) -> Result<Self, ClientError> {
        let stream = UnixStream::connect(socket).map_err(ClientError::Unreachable)?;
        Self::greet(stream, REPLY_TIMEOUT, notify).map_err(ClientError::Unreachable)
    }

    /// Connects to the monitor at `socket`, starting a monitor if necessary. A new monitor runs in
    /// its own session, so that it outlives this process. `program` must run
    /// [`Monitor`](super::Monitor) when started in the monitor role. Pass `/proc/self/exe` for the
    /// current program.
    ///
    /// # Errors
    /// Returns [`ClientError::Unreachable`] if the monitor cannot be started or does not listen in
    /// time, and [`ClientError::Hung`] if the existing one hangs, in which case the next call
    /// starts another.
    pub fn launch(
        program: &Path,
        socket: &Path,
        notify: impl FnMut(MonitorUpdate) + Send + 'static,
    ) -> Result<Self, ClientError> {
        let began = quorum_arbiter::host::now();
        let mut launched = false;
        let stream = loop {
            match UnixStream::connect(socket) {
                Ok(stream) => break stream,
                Err(_) if !launched => {
                    start_monitor(program, socket).map_err(ClientError::Unreachable)?;
                    launched = true;
                }
                Err(error) if quorum_arbiter::host::now() >= began + LAUNCH_TIMEOUT => {
                    return Err(ClientError::Unreachable(error));
                }
                Err(_) => std::thread::sleep(CONNECT_INTERVAL),
            }
        };
        let monitor = peer_pid(&stream);
        Self::greet(stream, GREETING_TIMEOUT, notify).map_err(|error| {
            match (error.kind(), monitor) {
                (io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut, Some(monitor)) => {
                    kill_monitor(monitor);
                    ClientError::Hung
                }
                _ => ClientError::Unreachable(error),
            }
        })
    }

    fn greet(
        stream: UnixStream,
        within: Duration,
        notify: impl FnMut(MonitorUpdate) + Send + 'static,
    ) -> io::Result<Self> {
        stream.set_write_timeout(Some(SEND_TIMEOUT))?;
        stream.set_read_timeout(Some(within))?;
        let mut lines = BufReader::new(stream.try_clone()?);
        let hello = read_message(&mut lines)?;
        let Message::Hello {
            version: VERSION,
            freezer: has_freezer,
            deadline,
        } = hello
        else {
            return Err(io::Error::other("incompatible protocol version"));
        };
        stream.set_read_timeout(None)?;
        // The shared deadline is not accessible from another PID namespace. In that case, deadline
        // extensions are sent as messages.
        let monitor = peer_pid(&stream);
        let deadline = monitor.zip(deadline);
        let deadline =
            deadline.and_then(|(pid, number)| Deadline::open_in_process(pid.as_raw(), number).ok());
        let waiting = Arc::new(PendingReplies::default());
        let unanswered = Arc::default();
        let for_listener = (Arc::clone(&waiting), Arc::clone(&unanswered));
        threads::spawn("monitor-updates", move || {
            listen(lines, &for_listener.0, &for_listener.1, notify);
        })?;
        Ok(Self {
            monitor,
            stream: Mutex::new(stream),
            waiting,
            next_id: AtomicU64::new(1),
            has_freezer,
            unanswered,
            deadline,
        })
    }

    /// Pings the monitor without waiting. Returns the number of earlier pings that are unanswered.
    pub fn send_ping(&self) -> u32 {
        let id = Some(self.next_id.fetch_add(1, Ordering::Relaxed));
        let order = MonitorOrder::Knock;
        // The listener thread reports a lost connection.
        let _gone = self.send(&Request { id, order });
        self.unanswered.fetch_add(1, Ordering::Relaxed)
    }

    /// Kills the monitor. Its keeper processes then terminate the groups, and the client receives
    /// [`MonitorUpdate::Gone`].
    pub fn end_monitor(&self) {
        // The PID cannot have been reused while this connection is open.
        self.monitor.into_iter().for_each(kill_monitor);
    }

    /// Returns the monitor's executable, or `None` if the system does not report it. After an
    /// upgrade, this is still the old executable.
    #[must_use]
    pub fn program(&self) -> Option<Program> {
        self.monitor.and_then(Program::of)
    }

    /// Returns whether the monitor uses the cgroup freezer. Otherwise it signals each process,
    /// which is slower.
    #[must_use]
    pub const fn has_freezer(&self) -> bool {
        self.has_freezer
    }

    /// Starts a command as a group of processes. Its state changes arrive as updates.
    ///
    /// # Errors
    /// Returns [`Refusal::IsThere`] while any process of an earlier group with that name is alive.
    pub fn start(&self, start: &Start) -> Result<(), ClientError> {
        start.check()?;
        let order = if start.has_worker() {
            MonitorOrder::StartResource(start.clone())
        } else {
            MonitorOrder::Start(start.clone())
        };
        self.request(order).map(drop)
    }

    /// Extends the group's deadline to `until`. A frozen group stays frozen. There is no reply; the
    /// group's next state shows the effect.
    ///
    /// # Errors
    /// [`ClientError::Unreachable`].
    pub fn prolong(&self, group: &str, until: Instant) -> Result<(), ClientError> {
        self.send_prolongation(Some(group.to_owned()), until)
    }

    /// Extends the deadline of all groups at once.
    ///
    /// # Errors
    /// [`ClientError::Unreachable`].
    pub fn prolong_all(&self, until: Instant) -> Result<(), ClientError> {
        match &self.deadline {
            Some(deadline) => deadline.prolong(until).map_err(ClientError::Unreachable),
            None => self.send_prolongation(None, until),
        }
    }

    fn send_prolongation(&self, group: Option<String>, until: Instant) -> Result<(), ClientError> {
        let until_ns = nanoseconds(until);
        let order = MonitorOrder::Prolong { group, until_ns };
        self.send(&Request { id: None, order })
    }

    /// Freezes the group. The freeze is complete when an update reports
    /// [`Frozen`](super::State::Frozen).
    ///
    /// # Errors
    /// [`Refusal::NotThere`].
    pub fn freeze(&self, group: &str) -> Result<(), ClientError> {
        let group = group.to_owned();
        self.request(MonitorOrder::Freeze { group }).map(drop)
    }

    /// Orders a freeze without waiting for the monitor's reply.
    pub fn send_freeze(&self, group: &str) -> Result<(), ClientError> {
        let group = group.to_owned();
        let order = MonitorOrder::Freeze { group };
        self.send(&Request { id: None, order })
    }

    /// Resumes a frozen group, with `until` as its deadline.
    ///
    /// # Errors
    /// [`Refusal::NotThere`], also if the group is being killed; [`Refusal::Late`].
    pub fn thaw(&self, group: &str, until: Instant) -> Result<(), ClientError> {
        let (group, until_ns) = (group.to_owned(), nanoseconds(until));
        self.request(MonitorOrder::Thaw { group, until_ns })
            .map(drop)
    }

    /// Sends SIGTERM to the group, then freezes and kills it when the grace period ends or the
    /// group's deadline passes. Kills a frozen group at once.
    ///
    /// # Errors
    /// [`Refusal::NotThere`].
    pub fn stop(&self, group: &str, grace: Duration) -> Result<(), ClientError> {
        let grace_ns = nanoseconds(Instant::since_zero(grace));
        let group = group.to_owned();
        self.request(MonitorOrder::Stop { group, grace_ns })
            .map(drop)
    }

    /// Freezes the group and then kills it.
    ///
    /// # Errors
    /// [`Refusal::NotThere`].
    pub fn kill(&self, group: &str) -> Result<(), ClientError> {
        let group = group.to_owned();
        self.request(MonitorOrder::Kill { group }).map(drop)
    }

    /// Lists all groups, including those that have exited and those left by an earlier monitor.
    ///
    /// # Errors
    /// [`ClientError`].
    pub fn list(&self) -> Result<Vec<Status>, ClientError> {
        let Message::Groups { groups, .. } = self.request(MonitorOrder::List)? else {
            return Err(ClientError::Silent);
        };
        Ok(groups)
    }

    /// Makes an idle monitor exit. An idle monitor without clients exits automatically.
    ///
    /// # Errors
    /// Returns [`Refusal::IsThere`] while any group is alive.
    pub fn end(&self) -> Result<(), ClientError> {
        self.request(MonitorOrder::End).map(drop)
    }

    /// Stops all groups, and then makes the monitor exit ([`MonitorUpdate::Gone`]). Groups that run
    /// programs stop first. The monitor kills groups that outlast the grace period, and refuses new
    /// starts.
    ///
    /// # Errors
    /// Fails if the monitor does not answer.
    pub fn end_all(&self, grace: Duration) -> Result<(), ClientError> {
        let grace_ns = nanoseconds(Instant::since_zero(grace));
        self.request(MonitorOrder::EndAll { grace_ns }).map(drop)
    }

    fn request(&self, order: MonitorOrder) -> Result<Message, ClientError> {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let (reply_sender, reply) = sync_channel(1);
        lock(&self.waiting).insert(id, reply_sender);
        let sent = self.send(&Request {
            id: Some(id),
            order,
        });
        // Do not block the caller on a hung monitor. If the monitor ever resumes, it still receives
        // the request.
        let is_unresponsive = self.unanswered.load(Ordering::Relaxed) >= UNANSWERED_PINGS_MAX;
        let within = if is_unresponsive {
            Duration::ZERO
        } else {
            REPLY_TIMEOUT
        };
        let reply = sent.map(|()| reply.recv_timeout(within));
        lock(&self.waiting).remove(&id);
        match reply? {
            Ok(Message::Refused { why, .. }) => Err(ClientError::Refused(why)),
            Ok(reply) => Ok(reply),
            Err(RecvTimeoutError::Timeout) => Err(ClientError::Silent),
            Err(RecvTimeoutError::Disconnected) => {
                Err(ClientError::Unreachable(io::ErrorKind::BrokenPipe.into()))
            }
        }
    }

    fn send(&self, request: &Request) -> Result<(), ClientError> {
        let unreachable = ClientError::Unreachable;
        let mut line = serde_json::to_vec(request).map_err(|error| unreachable(error.into()))?;
        line.push(b'\n');
        if line.len() > LINE_MAX {
            let what = String::from("the command and its environment are too long");
            return Err(Refusal::Malformed { what }.into());
        }
        let mut stream = lock(&self.stream);
        stream.write_all(&line).map_err(|error| {
            // Shut down the connection. A partially written line would corrupt all later requests.
            let _gone = stream.shutdown(std::net::Shutdown::Both);
            unreachable(error)
        })
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        // Closing is not enough, because the listener thread has its own descriptor.
        let _gone = lock(&self.stream).shutdown(std::net::Shutdown::Both);
    }
}

fn start_monitor(program: &Path, socket: &Path) -> io::Result<()> {
    let mut monitor = Command::new(program);
    monitor
        .arg0("grp-monitor")
        .arg(ROLE)
        .arg("--socket")
        .arg(socket)
        .current_dir("/")
        .stdin(Stdio::null());
    begin_session(&mut monitor);
    let reaper = ReservedThread::new("reaper")?;
    let mut monitor = SpawnedChild::start(&mut monitor)?;
    // Reap the monitor if it exits before us.
    reaper.run(move || monitor.wait());
    Ok(())
}

/// Returns the PID of the socket's peer.
fn peer_pid(stream: &UnixStream) -> Option<Pid> {
    let peer = getsockopt(stream, PeerCredentials).ok()?;
    // A peer outside our PID namespace has PID 0, which `kill` would take as our own process group.
    (peer.pid() > 0).then(|| Pid::from_raw(peer.pid()))
}

fn kill_monitor(monitor: Pid) {
    let _gone = kill(monitor, Signal::SIGKILL);
}

fn listen(
    mut lines: BufReader<UnixStream>,
    waiting: &PendingReplies,
    unanswered: &AtomicU32,
    mut notify: impl FnMut(MonitorUpdate),
) {
    while let Ok(message) = read_message(&mut lines) {
        unanswered.store(0, Ordering::Relaxed);
        match message {
            Message::Done { id } | Message::Refused { id, .. } | Message::Groups { id, .. } => {
                if let Some(reply) = lock(waiting).remove(&id) {
                    let _too_late = reply.send(message);
                }
            }
            Message::Changed(status) => notify(MonitorUpdate::Changed(status)),
            Message::Hello { .. } | Message::Other => {}
        }
    }
    // Wake all callers that are waiting for a reply.
    lock(waiting).clear();
    notify(MonitorUpdate::Gone);
}

fn read_message(lines: &mut BufReader<UnixStream>) -> io::Result<Message> {
    let mut line = Vec::new();
    lines.take(REPLY_LINE_MAX).read_until(b'\n', &mut line)?;
    if line.is_empty() {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(serde_json::from_slice(&line)?)
}
