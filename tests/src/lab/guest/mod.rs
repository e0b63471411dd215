//! A guest VM, either booted or restored from a snapshot. The lab controls it through an agent that
//! runs inside it.
//!
//! ```text
//! boot ── agent replies ── set up ── save to a file ── (exits)
//!                                        │
//!             for each case: restore ── run ── kill
//! ```
//!
//! All guests restored from one snapshot are identical. They have the same empty disk, clock,
//! process IDs and random numbers.
//!
//! Invariants:
//! * Every wait has a host-side timeout, so a hung guest causes an error.
//! * A guest that goes out of scope is killed.
#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "an answer of any other kind is the agent's mistake"
)]

mod lines;
mod machine;
mod qmp;
mod served;

pub(crate) use machine::Machine;
pub(crate) use served::HostTarget;

use ::tests::protocol::{Answer, Ended, Request};
use anyhow::{Context as _, Result, anyhow, bail, ensure};
use lines::LineSocket;
use qmp::Qmp;
use std::io::Read as _;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::process::Child;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

/// How long a boot may take. A boot takes 3 to 7 s on an idle host, and once took 33 s on a loaded
/// one.
const BOOT_TIMEOUT: Duration = Duration::from_secs(120);
/// How long QEMU may take to connect to our sockets.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
/// Extra time allowed for a reply, beyond the timeout given to the agent.
const REPLY_MARGIN: Duration = Duration::from_secs(20);
/// The interval over which the guest's clock is compared with the host's.
const CLOCK_CHECK_INTERVAL: Duration = Duration::from_millis(700);
/// Maximum number of boot attempts. Under emulation, the newer of the lab's kernels panicked once
/// in 46 boots.
const BOOT_ATTEMPTS_MAX: u32 = 3;

/// A running guest.
pub(crate) struct Guest {
    process: Child,
    agent: LineSocket,
    qmp: Qmp,
    console: PathBuf,
    /// The iSCSI target used by the guest. It is stopped after the guest has stopped.
    served: Option<HostTarget>,
}

impl Guest {
    /// Ties the target's lifetime to the guest's.
    pub(crate) fn with_target(mut self, served: Option<HostTarget>) -> Self {
        self.served = served;
        self
    }

    /// Boots a guest, and retries if the guest dies or its clock is wrong. Records each retry in
    /// `remarks`.
    pub(crate) fn boot(machine: &Machine, dir: &Path, remarks: &mut Vec<String>) -> Result<Self> {
        for boot in 1.. {
            let attempt = Self::start(machine, dir, None).and_then(|mut guest| {
                let answered = guest.request_with_timeout(&Request::Ping, BOOT_TIMEOUT);
                match answered.and_then(|_| guest.check_clock()) {
                    Ok(()) => Ok(guest),
                    Err(error) => Err(guest.add_diagnostics(error)),
                }
            });
            match attempt {
                Ok(guest) => return Ok(guest),
                Err(error) if boot < BOOT_ATTEMPTS_MAX => {
                    remarks.push(format!("a guest was booted again: {error:#}"));
                }
                Err(error) => {
                    return Err(error.context(format!("{BOOT_ATTEMPTS_MAX} boots failed")));
                }
            }
        }
        unreachable!("the loop returns at the last boot")
    }

    /// Restores a saved state.
    pub(crate) fn restore(machine: &Machine, saved: &Path, dir: &Path) -> Result<Self> {
        let mut guest = Self::start(machine, dir, Some(saved))?;
        let answered = guest
            .qmp
            .resume_after_load()
            .and_then(|()| guest.request_with_timeout(&Request::Ping, REPLY_MARGIN));
        match answered {
            Ok(_) => Ok(guest),
            Err(error) => Err(guest.add_diagnostics(error).context("restore a guest")),
        }
    }

    /// Saves the guest's state and terminates it.
    pub(crate) fn save(mut self, to: &Path) -> Result<()> {
        self.qmp.save(to)
    }

    /// Sends a request to the guest's agent. Waits for `timeout` while the agent works, plus a
    /// margin for the reply to arrive.
    pub(crate) fn ask(&mut self, request: &Request, timeout: Duration) -> Result<Answer> {
        self.request_with_timeout(request, timeout + REPLY_MARGIN)
            .map_err(|error| self.add_diagnostics(error))
    }

    /// Runs a program to completion.
    pub(crate) fn run(&mut self, argv: &[String], stdin: &str, timeout: Duration) -> Result<Ended> {
        let request = Request::Run {
            argv: argv.to_vec(),
            stdin: stdin.to_owned(),
            bound_ms: u64::try_from(timeout.as_millis())?,
        };
        let began = Instant::now();
        match self.ask(&request, timeout)? {
            // The guest measures the timeout with its own clock. If the host's clock shows that the
            // timeout expired much too early, the guest's clock has jumped. That is a failure of
            // the virtual machine, not of the test.
            Answer::Ended(ended) if ended.status.is_none() && began.elapsed() < timeout / 2 => {
                bail!(
                    "the guest's clock jumped: {timeout:?} of it went by in {:?}",
                    began.elapsed()
                )
            }
            Answer::Ended(ended) => Ok(ended),
            other => bail!("{}: {other:?}", argv.join(" ")),
        }
    }

    /// Checks that the guest's clock keeps pace with the host's, because every wait in the guest
    /// depends on that clock.
    fn check_clock(&mut self) -> Result<()> {
        let (before, first, first_read) = self.uptime()?;
        sleep(CLOCK_CHECK_INTERVAL);
        let (second_asked, second, after) = self.uptime()?;
        let host_min = second_asked - first_read;
        let host_max = after - before;
        let guest_elapsed = second.saturating_sub(first);
        // /proc/uptime counts hundredths of a second.
        let tolerated = host_max / 10 + Duration::from_millis(20);
        ensure!(
            guest_elapsed + tolerated >= host_min && guest_elapsed <= host_max + tolerated,
            "its clock runs wrong: {guest_elapsed:?} in {host_min:?} to {host_max:?}"
        );
        Ok(())
    }

    /// Reads the guest's uptime. Returns the host's time before reading, the uptime, and the host's
    /// time after reading.
    fn uptime(&mut self) -> Result<(Instant, Duration, Instant)> {
        let asked = Instant::now();
        let ended = self.run(&["cat".into(), "/proc/uptime".into()], "", REPLY_MARGIN)?;
        let text = ended.stdout.split_ascii_whitespace().next();
        let seconds: f64 = text.unwrap_or_default().parse().context("its uptime")?;
        Ok((asked, Duration::try_from_secs_f64(seconds)?, Instant::now()))
    }

    /// Pauses the whole machine until [`Self::unpause`].
    pub(crate) fn stop(&mut self) -> Result<()> {
        self.qmp.stop()
    }

    /// Resumes a paused machine, as if no time had passed.
    pub(crate) fn unpause(&mut self) -> Result<()> {
        self.qmp.unpause()
    }

    /// Returns the iSCSI target that the guest uses.
    pub(crate) fn host_target(&mut self) -> Result<&mut HostTarget> {
        self.served
            .as_mut()
            .context("only a group with a target of ours has an outside")
    }

    /// Kills the machine without warning, like a power cut.
    pub(crate) fn power_cut(&mut self) -> Result<()> {
        self.process.kill()?;
        self.process.wait()?;
        Ok(())
    }

    /// Waits for the virtual machine to exit because of its watchdog or a power-off. Returns false
    /// on timeout.
    pub(crate) fn wait_for_exit(&mut self, timeout: Duration) -> Result<bool> {
        let deadline = Instant::now() + timeout;
        while self.process.try_wait()?.is_none() {
            if Instant::now() >= deadline {
                return Ok(false);
            }
            sleep(Duration::from_millis(20));
        }
        Ok(true)
    }

    /// Returns the last lines of console output.
    pub(crate) fn console_tail(&self) -> String {
        let text = std::fs::read(&self.console).unwrap_or_default();
        let text = String::from_utf8_lossy(&text).replace('\r', "");
        let lines: Vec<&str> = text.lines().collect();
        lines[lines.len().saturating_sub(12)..].join("\n")
    }

    fn request_with_timeout(&mut self, request: &Request, timeout: Duration) -> Result<Answer> {
        self.agent.write(&serde_json::to_string(request)?)?;
        let line = self.agent.read(timeout)?;
        Ok(serde_json::from_str(&line)?)
    }

    /// Adds QEMU's stderr and the console output to an error.
    fn add_diagnostics(&mut self, error: anyhow::Error) -> anyhow::Error {
        let mut stderr = String::new();
        if matches!(self.process.try_wait(), Ok(Some(_)))
            && let Some(mut pipe) = self.process.stderr.take()
        {
            // Best effort: this is only for diagnostics.
            drop(pipe.read_to_string(&mut stderr));
        }
        let console = self.console_tail();
        if console.is_empty() && stderr.is_empty() {
            return error;
        }
        anyhow!("{error:#}; the machine said: {}{console}", stderr.trim())
    }

    fn start(machine: &Machine, dir: &Path, saved: Option<&Path>) -> Result<Self> {
        static NEXT_GUEST_NUMBER: AtomicU64 = AtomicU64::new(0);
        let serial = NEXT_GUEST_NUMBER.fetch_add(1, Ordering::Relaxed);
        // Keep the sockets out of the `target` directory, because a socket path is limited to 107
        // bytes.
        Self::start_with_sockets(machine, dir, saved, &test_support::Scratch::dir(), serial)
    }

    fn start_with_sockets(
        machine: &Machine,
        dir: &Path,
        saved: Option<&Path>,
        sockets: &Path,
        serial: u64,
    ) -> Result<Self> {
        let agent = UnixListener::bind(sockets.join("agent"))?;
        let qmp = UnixListener::bind(sockets.join("qmp"))?;
        let console = dir.join(format!("console-{serial}"));
        let mut process = machine.start(
            &sockets.join("agent"),
            &sockets.join("qmp"),
            &console,
            saved,
        )?;
        let connected = accept(&agent, &mut process).and_then(|agent| {
            Ok((
                LineSocket::new(agent),
                Qmp::new(accept(&qmp, &mut process)?)?,
            ))
        });
        match connected {
            Ok((agent, qmp)) => Ok(Self {
                process,
                agent,
                qmp,
                console,
                served: None,
            }),
            Err(error) => {
                drop(process.kill());
                let output = process.wait_with_output()?;
                Err(error.context(format!(
                    "QEMU did not come up: {}",
                    String::from_utf8_lossy(&output.stderr).trim()
                )))
            }
        }
    }
}

impl Drop for Guest {
    fn drop(&mut self) {
        // The process may have exited already. Reap it to avoid a zombie.
        drop(self.process.kill());
        drop(self.process.wait());
        drop(std::fs::remove_file(&self.console));
    }
}

/// Accepts QEMU's connection. Fails if QEMU exits first.
fn accept(listener: &UnixListener, process: &mut Child) -> Result<UnixStream> {
    listener.set_nonblocking(true)?;
    let deadline = Instant::now() + CONNECT_TIMEOUT;
    loop {
        match listener.accept() {
            Ok((socket, _)) => {
                socket.set_nonblocking(false)?;
                return Ok(socket);
            }
            Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => {}
            Err(error) => return Err(error).context("wait for QEMU"),
        }
        if let Some(status) = process.try_wait()? {
            bail!("QEMU ended with {status}");
        }
        if Instant::now() >= deadline {
            bail!("QEMU did not connect within {CONNECT_TIMEOUT:?}");
        }
        sleep(Duration::from_millis(5));
    }
}
