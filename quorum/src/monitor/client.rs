//! A service's end of the socket to its monitor.

use super::ROLE;
use super::program::Program;
use super::protocol::{
    LINE_MAX, Message, MonitorOrder, Refusal, Request, Start, Status, VERSION, nanoseconds,
};
use crate::keeper::deadline::Deadline;
use crate::keeper::{Own, begin_session};
use nix::sys::signal::{Signal, kill};
use nix::sys::socket::{getsockopt, sockopt::PeerCredentials};
use nix::unistd::Pid;
use quorum_core::Instant;
use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// A monitor that is stopped must not hold up the one who speaks to it.
const SEND_MAX: Duration = Duration::from_millis(10);

/// A monitor answers within milliseconds; one that does not in this time is stopped, or gone.
const ANSWER_MAX: Duration = Duration::from_secs(2);

/// One that has left so many knocks without an answer is not waited for.
const SILENT_AFTER: u32 = 2;

/// One that takes a connection greets at once. One that does not in this time hangs.
const GREETING_MAX: Duration = Duration::from_secs(5);

/// A monitor that was launched listens within this time.
const LAUNCH_MAX: Duration = Duration::from_secs(5);

/// From one attempt to reach it to the next.
const CONNECT_AGAIN: Duration = Duration::from_millis(5);

/// The longest line of a monitor: the list of all groups.
const ANSWER_LINE_MAX: u64 = 64 * 1024 * 1024;

/// What a monitor says by itself.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum News {
    /// A group is in another state than before.
    Changed(Status),
    /// The monitor is gone, or not heard any more. Its keepers silence and kill what it kept.
    Gone,
}

/// Why a monitor did not do what it was asked.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ClientError {
    /// It refuses.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// It cannot be reached, or it is gone.
    #[error("the monitor cannot be reached: {0}")]
    Unreachable(#[source] io::Error),
    /// Nothing was heard in time: it may have been done.
    #[error("the monitor does not answer")]
    Silent,
    /// It took the connection, and said nothing. It was killed.
    #[error("the monitor did not answer for {GREETING_MAX:?}, and was killed")]
    Hung,
}

/// A connection to a monitor. Cheap calls: none waits for a process.
#[derive(Debug)]
pub struct Client {
    stream: Mutex<UnixStream>,
    waiting: Arc<Waiting>,
    next_id: AtomicU64,
    has_freezer: bool,
    /// The knocks since it was heard last.
    unanswered: Arc<AtomicU32>,
    /// None where the system does not tell.
    monitor: Option<Pid>,
    /// Where all groups are prolonged. An older monitor has none.
    deadline: Option<Deadline>,
}

type Waiting = Mutex<BTreeMap<u64, SyncSender<Message>>>;

impl Client {
    /// Connects to the monitor at this socket. `tell` hears its news, on a thread of its own.
    ///
    /// # Errors
    /// [`ClientError::Unreachable`] when there is none, or one that speaks another language.
    pub fn connect(
        socket: &Path,
        tell: impl FnMut(News) + Send + 'static,
    ) -> Result<Self, ClientError> {
        let stream = UnixStream::connect(socket).map_err(ClientError::Unreachable)?;
        Self::greet(stream, ANSWER_MAX, tell).map_err(ClientError::Unreachable)
    }

    /// Connects to the monitor at this socket, or starts one there: a process of its own session, which outlives this one.
    /// `program` calls [`Monitor`](super::Monitor) in that role: `/proc/self/exe`, if it is this very program.
    ///
    /// # Errors
    /// [`ClientError::Unreachable`] when it cannot be started, or does not listen in time. [`ClientError::Hung`] when there was one
    /// that hangs: the next call starts another.
    pub fn launch(
        program: &Path,
        socket: &Path,
        tell: impl FnMut(News) + Send + 'static,
    ) -> Result<Self, ClientError> {
        let began = crate::host::now();
        let mut launched = false;
        let stream = loop {
            match UnixStream::connect(socket) {
                Ok(stream) => break stream,
                Err(_) if !launched => {
                    start_monitor(program, socket).map_err(ClientError::Unreachable)?;
                    launched = true;
                }
                Err(error) if crate::host::now() >= began + LAUNCH_MAX => {
                    return Err(ClientError::Unreachable(error));
                }
                Err(_) => std::thread::sleep(CONNECT_AGAIN),
            }
        };
        let monitor = peer(&stream);
        Self::greet(stream, GREETING_MAX, tell).map_err(|error| match (error.kind(), monitor) {
            (io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut, Some(monitor)) => {
                end(monitor);
                ClientError::Hung
            }
            _ => ClientError::Unreachable(error),
        })
    }

    fn greet(
        stream: UnixStream,
        within: Duration,
        tell: impl FnMut(News) + Send + 'static,
    ) -> io::Result<Self> {
        stream.set_write_timeout(Some(SEND_MAX))?;
        stream.set_read_timeout(Some(within))?;
        let mut lines = BufReader::new(stream.try_clone()?);
        let hello = hear(&mut lines)?;
        let Message::Hello {
            version: VERSION,
            freezer: has_freezer,
            deadline,
        } = hello
        else {
            return Err(io::Error::other("it speaks another version"));
        };
        stream.set_read_timeout(None)?;
        // Under another view of processes than the monitor's it is not found, and the monitor is told.
        let monitor = peer(&stream);
        let deadline = monitor.zip(deadline);
        let deadline = deadline.and_then(|(pid, number)| Deadline::of(pid.as_raw(), number).ok());
        let waiting = Arc::new(Waiting::default());
        let unanswered = Arc::default();
        let for_listener = (Arc::clone(&waiting), Arc::clone(&unanswered));
        std::thread::spawn(move || listen(lines, &for_listener.0, &for_listener.1, tell));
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

    /// Asks for a sign of life, and waits for none. So many times it was asked in vain before.
    pub fn knock(&self) -> u32 {
        let id = Some(self.next_id.fetch_add(1, Ordering::Relaxed));
        let order = MonitorOrder::Knock;
        // Whoever is gone says so itself.
        let _gone = self.send(&Request { id, order });
        self.unanswered.fetch_add(1, Ordering::Relaxed)
    }

    /// Kills the monitor. Its keepers end what it kept; [`News::Gone`] follows.
    pub fn end_monitor(&self) {
        // As long as this connection is open, the number is no other's.
        self.monitor.into_iter().for_each(end);
    }

    /// What the monitor runs: after an upgrade it is the program before. None where the system does not tell.
    #[must_use]
    pub fn program(&self) -> Option<Program> {
        self.monitor.and_then(Program::of)
    }

    /// Does the kernel freeze its groups? Else signals do, one process after the other, and that takes longer.
    #[must_use]
    pub const fn has_freezer(&self) -> bool {
        self.has_freezer
    }

    /// Starts a command as a group of processes. What becomes of it is news.
    ///
    /// # Errors
    /// [`Refusal::IsThere`] while anything of an earlier group of that name lives.
    pub fn start(&self, start: &Start) -> Result<(), ClientError> {
        start.check()?;
        let order = if start.is_more() {
            MonitorOrder::StartResource(start.clone())
        } else {
            MonitorOrder::Start(start.clone())
        };
        self.ask(order).map(drop)
    }

    /// The group may run until then. It stays frozen if it is. Not answered: the group's next state tells.
    ///
    /// # Errors
    /// [`ClientError::Unreachable`].
    pub fn prolong(&self, group: &str, until: Instant) -> Result<(), ClientError> {
        self.send_prolongation(Some(group.to_owned()), until)
    }

    /// The same for all groups at once.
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

    /// Everything of the group stands still from now on; done when the news says [`Frozen`](super::State::Frozen).
    ///
    /// # Errors
    /// [`Refusal::NotThere`].
    pub fn freeze(&self, group: &str) -> Result<(), ClientError> {
        let group = group.to_owned();
        self.ask(MonitorOrder::Freeze { group }).map(drop)
    }

    /// Orders a freeze without waiting for the monitor's answer.
    pub(crate) fn send_freeze(&self, group: &str) -> Result<(), ClientError> {
        let group = group.to_owned();
        let order = MonitorOrder::Freeze { group };
        self.send(&Request { id: None, order })
    }

    /// A frozen group goes on, until then.
    ///
    /// # Errors
    /// [`Refusal::NotThere`], also when it is being killed; [`Refusal::Late`].
    pub fn thaw(&self, group: &str, until: Instant) -> Result<(), ClientError> {
        let (group, until_ns) = (group.to_owned(), nanoseconds(until));
        self.ask(MonitorOrder::Thaw { group, until_ns }).map(drop)
    }

    /// TERM, and after the grace, or at the group's deadline, it is frozen and killed. A frozen group is killed at once.
    ///
    /// # Errors
    /// [`Refusal::NotThere`].
    pub fn stop(&self, group: &str, grace: Duration) -> Result<(), ClientError> {
        let grace_ns = nanoseconds(Instant::since_zero(grace));
        let group = group.to_owned();
        self.ask(MonitorOrder::Stop { group, grace_ns }).map(drop)
    }

    /// The group is frozen and killed.
    ///
    /// # Errors
    /// [`Refusal::NotThere`].
    pub fn kill(&self, group: &str) -> Result<(), ClientError> {
        let group = group.to_owned();
        self.ask(MonitorOrder::Kill { group }).map(drop)
    }

    /// All groups, those that have ended included, and what an earlier monitor has left.
    ///
    /// # Errors
    /// [`ClientError`].
    pub fn list(&self) -> Result<Vec<Status>, ClientError> {
        let Message::Groups { groups, .. } = self.ask(MonitorOrder::List)? else {
            return Err(ClientError::Silent);
        };
        Ok(groups)
    }

    /// The monitor ends, if it keeps nothing. One to which nobody speaks does so by itself.
    ///
    /// # Errors
    /// [`Refusal::IsThere`] while any group is there.
    pub fn end(&self) -> Result<(), ClientError> {
        self.ask(MonitorOrder::End).map(drop)
    }

    /// Everything that the monitor keeps stops, what runs programs first, and then the monitor ends: [`News::Gone`]. What has not ended
    /// within the grace is killed. What starts meanwhile is refused.
    ///
    /// # Errors
    /// [`Refusal::Malformed`] when it is an older one, which knows no such order.
    pub fn end_all(&self, grace: Duration) -> Result<(), ClientError> {
        let grace_ns = nanoseconds(Instant::since_zero(grace));
        self.ask(MonitorOrder::EndAll { grace_ns }).map(drop)
    }

    fn ask(&self, order: MonitorOrder) -> Result<Message, ClientError> {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let (answer_in, answer) = sync_channel(1);
        lock(&self.waiting).insert(id, answer_in);
        let sent = self.send(&Request {
            id: Some(id),
            order,
        });
        // One that hangs keeps nobody who has more to do. If it ever goes on, it finds what it was told.
        let is_silent = self.unanswered.load(Ordering::Relaxed) >= SILENT_AFTER;
        let within = if is_silent {
            Duration::ZERO
        } else {
            ANSWER_MAX
        };
        let answer = sent.map(|()| answer.recv_timeout(within));
        lock(&self.waiting).remove(&id);
        match answer? {
            Ok(Message::Refused { why, .. }) => Err(ClientError::Refused(why)),
            Ok(answer) => Ok(answer),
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
            // Half a line may be there: nothing that follows would be understood.
            let _gone = stream.shutdown(std::net::Shutdown::Both);
            unreachable(error)
        })
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        // The listener has a descriptor of its own.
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
    let mut monitor = Own::start(&mut monitor)?;
    // Somebody has to take its status, should it end before us.
    std::thread::spawn(move || monitor.wait());
    Ok(())
}

/// The process at the other end.
fn peer(stream: &UnixStream) -> Option<Pid> {
    let peer = getsockopt(stream, PeerCredentials).ok()?;
    // One that this process cannot see has the number 0, which would mean all of one's own.
    (peer.pid() > 0).then(|| Pid::from_raw(peer.pid()))
}

fn end(monitor: Pid) {
    let _gone = kill(monitor, Signal::SIGKILL);
}

fn listen(
    mut lines: BufReader<UnixStream>,
    waiting: &Waiting,
    unanswered: &AtomicU32,
    mut tell: impl FnMut(News),
) {
    while let Ok(message) = hear(&mut lines) {
        unanswered.store(0, Ordering::Relaxed);
        match message {
            Message::Done { id } | Message::Refused { id, .. } | Message::Groups { id, .. } => {
                if let Some(answer) = lock(waiting).remove(&id) {
                    let _too_late = answer.send(message);
                }
            }
            Message::Changed(status) => tell(News::Changed(status)),
            Message::Hello { .. } | Message::Other => {}
        }
    }
    // Whoever waits for an answer hears that none comes.
    lock(waiting).clear();
    tell(News::Gone);
}

fn hear(lines: &mut BufReader<UnixStream>) -> io::Result<Message> {
    let mut line = Vec::new();
    lines.take(ANSWER_LINE_MAX).read_until(b'\n', &mut line)?;
    if line.is_empty() {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(serde_json::from_slice(&line)?)
}

fn lock<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}
