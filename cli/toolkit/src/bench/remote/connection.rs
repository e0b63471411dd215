//! The ssh connection to the agent.

use super::SAME_VERSION;
use super::wire::{FromAgent, PREFIX, Request, Response, SILENCE_MAX};
use crate::bench::test_disk::interrupted_error;
use crate::common::exit::{Exit, Failure};
use crate::common::output::{self, SlowNotice};
use crate::common::words::quoted;
use crate::common::{clock, ssh};
use crate::contest::contender::each_line;
use crate::contest::{Contest, ContestMessage, InterruptFlag};
use nix::sys::termios::{LocalFlags, SetArg, tcgetattr, tcsetattr};
use serde::de::DeserializeOwned;
use std::cell::Cell;
use std::io::{self, Read, Write};
use std::process::Child;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, TryRecvError, sync_channel};
use std::thread;
use std::time::Duration;

const AGENT_COMMAND: &str = "qctl bench agent";

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);

/// Interval at which a wait for a response checks for Ctrl-C.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How long a response may take before the wait is reported.
const QUIET_WAIT: Duration = Duration::from_secs(10);

/// Timeout for every request after the login.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// A connection. It must not be used after an error, because a late response could then be mistaken
/// for that of the next request.
pub(super) struct Connection {
    destination: String,
    ssh: Child,
    /// Dropping the sender closes the agent's input.
    requests: Option<SyncSender<Request>>,
    responses: Receiver<Response>,
    has_responded: Cell<bool>,
    interrupt: InterruptFlag,
    /// Whether the terminal echoed its input before ssh started.
    had_echo: bool,
}

impl Connection {
    /// Starts the agent. The events of its contender go to the contest's inbox.
    pub(super) fn open(destination: &str, contest: &Contest) -> Result<Self, Failure> {
        ssh::check_destination(destination)?;
        Self::start(destination, contest)
            .map_err(|error| login_error(destination, &format!("ssh: {error}")))
    }

    fn start(destination: &str, contest: &Contest) -> io::Result<Self> {
        let terminal = tcgetattr(io::stdin());
        let mut ssh = ssh::start_agent(destination, AGENT_COMMAND)?;
        let pipes = ssh.stdin.take().zip(ssh.stdout.take());
        let (input, output) = pipes.ok_or(io::ErrorKind::BrokenPipe)?;
        let (requests, requests_rx) = sync_channel(1);
        let (responses_tx, responses) = sync_channel(1);
        let inbox = contest.sender();
        thread::Builder::new().spawn(move || write_requests(input, &requests_rx))?;
        thread::Builder::new().spawn(move || read_messages(output, &responses_tx, &inbox))?;
        Ok(Self {
            destination: destination.to_owned(),
            ssh,
            requests: Some(requests),
            responses,
            has_responded: Cell::new(false),
            interrupt: contest.interrupt_flag(),
            had_echo: terminal.is_ok_and(|modes| modes.local_flags.contains(LocalFlags::ECHO)),
        })
    }

    /// Sends a request and waits for its response.
    pub(super) fn ask<T: DeserializeOwned>(&self, request: Request) -> Result<T, Failure> {
        let requests = self.requests.as_ref();
        if requests.is_none_or(|requests| requests.try_send(request).is_err()) {
            return Err(self.lost_error("ssh has ended"));
        }
        let response = self.wait_for_response()?;
        self.has_responded.set(true);
        let place = format!("on {}", self.destination);
        let value = response.map_err(|failure| failure.into_failure(&place))?;
        serde_json::from_value(value).map_err(|error| {
            let message = format!("{place}: invalid response: {error}");
            Failure::new(Exit::Transport, message, SAME_VERSION)
        })
    }

    /// Fails if the connection has closed.
    pub(super) fn ensure_open(&self) -> Result<(), Failure> {
        match self.responses.try_recv() {
            Err(TryRecvError::Empty) => Ok(()),
            Err(TryRecvError::Disconnected) => Err(self.lost_error("ssh has ended")),
            Ok(_) => Err(self.lost_error("a response arrived without a request")),
        }
    }

    fn wait_for_response(&self) -> Result<Response, Failure> {
        let timeout = if self.has_responded.get() {
            REQUEST_TIMEOUT
        } else {
            ssh::LOGIN_TIMEOUT
        };
        let began = clock::since_boot();
        let mut is_reported = false;
        loop {
            match self.responses.recv_timeout(POLL_INTERVAL) {
                Ok(response) => return Ok(response),
                Err(RecvTimeoutError::Disconnected) => return Err(self.lost_error("ssh has ended")),
                Err(RecvTimeoutError::Timeout) => {}
            }
            let waited = clock::since_boot().saturating_sub(began);
            if waited > timeout || self.interrupt.is_set() {
                return Err(self.lost_error(&format!("no response in {} s", timeout.as_secs())));
            }
            if waited > QUIET_WAIT && !std::mem::replace(&mut is_reported, true) {
                output::print_warning(&format!("still waiting for {}", self.destination));
            }
        }
    }

    fn lost_error(&self, why: &str) -> Failure {
        // Ctrl-C can end ssh too.
        if self.interrupt.is_set() {
            return interrupted_error();
        }
        if !self.has_responded.get() {
            return login_error(&self.destination, why);
        }
        Failure::new(
            Exit::Transport,
            format!("the connection to {} was lost: {why}", self.destination),
            format!(
                "wait {} s for that host to clean up, then repeat the benchmark",
                SILENCE_MAX.as_secs()
            ),
        )
    }
}

/// Lets the agent clean up, which it has done when its output closes.
impl Drop for Connection {
    fn drop(&mut self) {
        self.requests = None;
        if self.has_responded.get() {
            let _notice = SlowNotice::new(format!("waiting for {} to clean up", self.destination));
            // The response to an interrupted request may come first.
            if self.responses.recv_timeout(SILENCE_MAX).is_ok() {
                drop(self.responses.recv_timeout(SILENCE_MAX));
            }
        }
        let _gone = self.ssh.kill();
        let _reaped = self.ssh.wait();
        if self.had_echo && !self.has_responded.get() {
            restore_echo();
        }
    }
}

/// Switches the terminal's echo on, which ssh leaves off if it is killed at a password prompt.
fn restore_echo() {
    if let Ok(mut modes) = tcgetattr(io::stdin())
        && !modes.local_flags.contains(LocalFlags::ECHO)
    {
        modes.local_flags.insert(LocalFlags::ECHO);
        let _best_effort = tcsetattr(io::stdin(), SetArg::TCSANOW, &modes);
    }
}

fn write_requests(mut input: impl Write, requests: &Receiver<Request>) -> io::Result<()> {
    loop {
        let mut line = match requests.recv_timeout(HEARTBEAT_INTERVAL) {
            Ok(request) => serde_json::to_vec(&request)?,
            Err(RecvTimeoutError::Timeout) => Vec::new(),
            Err(RecvTimeoutError::Disconnected) => return Ok(()),
        };
        line.push(b'\n');
        input.write_all(&line)?;
    }
}

fn read_messages(
    output: impl Read,
    responses: &SyncSender<Response>,
    inbox: &SyncSender<ContestMessage>,
) {
    each_line(output, |line| {
        let Some((_, message)) = line.split_once(PREFIX) else {
            return true;
        };
        match serde_json::from_str(message) {
            Ok(FromAgent::Response(response)) => responses.send(response).is_ok(),
            Ok(FromAgent::Event(record)) => inbox.send(ContestMessage::Event(record)).is_ok(),
            Ok(FromAgent::Exited(number)) => inbox.send(ContestMessage::Exited(number)).is_ok(),
            Err(error) => {
                output::print_warning(&format!("invalid message ({error}); {SAME_VERSION}"));
                false
            }
        }
    });
}

fn login_error(destination: &str, why: &str) -> Failure {
    Failure::new(
        Exit::Transport,
        format!("cannot run the second contender on {destination}: {why}"),
        format!(
            "ssh {} qctl --version   (must work, and print {})",
            quoted(destination),
            env!("CARGO_PKG_VERSION")
        ),
    )
}
