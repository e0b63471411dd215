//! Measures takeovers and hand-overs with the real sanlock, between two daemons that share a lease
//! file. Uses the fastest settings: io_timeout 1 and no watchdog daemon.
//!
//! sanlock cannot start without CAP_SYS_RESOURCE ("cannot set the limits for memlock").

use crate::common::clock;
use crate::common::exit::Failure;
use crate::contest::temp_dir::TempDir;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use quorum_arbiter::keeper::die_with_parent;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

pub(super) const PROGRAM: &str = "sanlock";

/// Size of the lease file. It holds the lockspace at offset 0 and one lease at offset 1 MiB.
const FILE_BYTES: u64 = 4 << 20;

/// Timeout for the takeover. With io_timeout 1, sanlock declares a host dead after 68 s.
const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(200);

/// Delay between retries.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// How long both daemons run before one is killed, enough for several lease renewals.
const WARM_UP: Duration = Duration::from_secs(4);

pub(super) const HAND_OVERS: u32 = 51;

/// A sleep function that fails if the operator interrupts the benchmark.
pub(super) type InterruptibleSleep<'a> = &'a mut dyn FnMut(Duration) -> Result<(), Failure>;

/// Sends SIGKILL to the lease owner's daemon, and returns the seconds until the other daemon has
/// the lease. If sanlock could not run, returns the reason.
pub(super) fn measure_takeover(
    wait: InterruptibleSleep<'_>,
) -> Result<Result<f64, String>, Failure> {
    let dir = TempDir::new("sanlock")?;
    match HostPair::with_owner(dir.path(), wait)? {
        Ok(pair) => pair.measure_takeover(wait),
        Err(why) => Ok(Err(why)),
    }
}

/// Returns the median seconds for one daemon to release the lease and the other to acquire it, or
/// the reason why sanlock could not run. The lease file is in memory, like the emulated disk.
pub(super) fn measure_hand_over(
    wait: InterruptibleSleep<'_>,
) -> Result<Result<f64, String>, Failure> {
    let dir = TempDir::in_memory("sanlock")?;
    let pair = HostPair::with_owner(dir.path(), wait)?;
    Ok(pair.and_then(|pair| pair.measure_hand_over()))
}

struct Host {
    daemon: Child,
    run: PathBuf,
}

struct HostPair {
    hosts: [Host; 2],
    lockspace: String,
    lease: String,
    /// For each host, the process on whose behalf it holds the lease.
    holders: Vec<Child>,
}

impl HostPair {
    fn start(dir: &Path) -> io::Result<Self> {
        let file = dir.join("leases");
        std::fs::File::create(&file)?.set_len(FILE_BYTES)?;
        let file = file.display();
        Ok(Self {
            hosts: [Host::start(dir, "a")?, Host::start(dir, "b")?],
            lockspace: format!("bench:0:{file}:0"),
            lease: format!("bench:lease:{file}:1048576"),
            holders: Vec::new(),
        })
    }

    /// Starts a pair whose first host holds the lease.
    fn with_owner(
        dir: &Path,
        wait: InterruptibleSleep<'_>,
    ) -> Result<Result<Self, String>, Failure> {
        match Self::start(dir) {
            Ok(mut pair) => Ok(pair.set_up(wait)?.map(|()| pair)),
            Err(error) => Ok(Err(error.to_string())),
        }
    }

    fn set_up(&mut self, wait: InterruptibleSleep<'_>) -> Result<Result<(), String>, Failure> {
        for host in &mut self.hosts {
            if !host.is_ready(wait)? {
                return Ok(Err("the daemon failed to start".to_owned()));
            }
        }
        let [owner, other] = &self.hosts;
        let of = |id: u8| self.lockspace.replacen(":0:", &format!(":{id}:"), 1);
        let (first, second) = (of(1), of(2));
        let steps: [(&Host, &[&str]); 4] = [
            (owner, &["init", "-s", &self.lockspace, "-o", "1"]),
            (owner, &["init", "-r", &self.lease]),
            (owner, &["add_lockspace", "-s", &first, "-o", "1"]),
            (other, &["add_lockspace", "-s", &second, "-o", "1"]),
        ];
        if let Err(why) = steps
            .iter()
            .try_for_each(|(host, args)| host.run_client(args))
        {
            return Ok(Err(why));
        }
        for (host, args) in [
            (owner, &["command", "-r", &self.lease][..]),
            (other, &["command"]),
        ] {
            let mut hold = host.client_command(args);
            die_with_parent(hold.args(["-c", "/bin/sleep", "600"]));
            match hold.spawn() {
                Ok(holder) => self.holders.push(holder),
                Err(error) => return Ok(Err(error.to_string())),
            }
        }
        wait(WARM_UP)?;
        if other.try_acquire_lease(&self.lease) {
            return Ok(Err("the owner does not hold the lease".to_owned()));
        }
        Ok(Ok(()))
    }

    /// Each request starts a client program, which a user of sanlock's library does not. The time
    /// of two clients that only query their daemons is therefore subtracted.
    fn measure_hand_over(&self) -> Result<f64, String> {
        let time = |index: usize, request: &[&str]| {
            let pid = self.holders[index].id().to_string();
            let began = clock::since_boot();
            self.hosts[index].run_client(&[request, &["-p", &pid]].concat())?;
            Ok::<_, String>(clock::since_boot().saturating_sub(began))
        };
        let (mut from, mut to, mut samples) = (0, 1, Vec::new());
        for _ in 0..HAND_OVERS {
            let overhead = time(from, &["inquire"])? + time(to, &["inquire"])?;
            let release = time(from, &["release", "-r", &self.lease])?;
            let acquire = time(to, &["acquire", "-r", &self.lease])?;
            samples.push((release + acquire).saturating_sub(overhead));
            (from, to) = (to, from);
        }
        samples.sort();
        Ok(samples[samples.len() / 2].as_secs_f64())
    }

    fn measure_takeover(
        &self,
        wait: InterruptibleSleep<'_>,
    ) -> Result<Result<f64, String>, Failure> {
        let [owner, other] = &self.hosts;
        let killed = clock::since_boot();
        owner.kill();
        loop {
            if other.try_acquire_lease(&self.lease) {
                let took = clock::since_boot().saturating_sub(killed);
                return Ok(Ok(took.as_secs_f64()));
            }
            if clock::since_boot().saturating_sub(killed) > TAKEOVER_TIMEOUT {
                return Ok(Err(format!(
                    "no takeover within {} s",
                    TAKEOVER_TIMEOUT.as_secs()
                )));
            }
            wait(RETRY_DELAY)?;
        }
    }
}

impl Host {
    fn start(dir: &Path, name: &str) -> io::Result<Self> {
        let run = dir.join(name);
        std::fs::create_dir(&run)?;
        let mut command = Command::new(PROGRAM);
        command
            .args(["daemon", "-D", "-w", "0", "-h", "0", "-l", "0"])
            .args(["-U", "root", "-G", "root", "-e", name])
            .env("SANLOCK_RUN_DIR", &run)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        die_with_parent(&mut command);
        Ok(Self {
            daemon: command.spawn()?,
            run,
        })
    }

    fn is_ready(&mut self, wait: InterruptibleSleep<'_>) -> Result<bool, Failure> {
        for _ in 0..50 {
            if !matches!(self.daemon.try_wait(), Ok(None)) {
                return Ok(false);
            }
            if self.run.join("sanlock.sock").exists() {
                return Ok(true);
            }
            wait(RETRY_DELAY)?;
        }
        Ok(false)
    }

    fn client_command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(PROGRAM);
        command
            .arg("client")
            .args(args)
            .env("SANLOCK_RUN_DIR", &self.run)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        command
    }

    #[expect(clippy::disallowed_methods, reason = "polling would bias its time")]
    fn run_client(&self, args: &[&str]) -> Result<(), String> {
        match self.client_command(args).status() {
            Ok(status) if status.success() => Ok(()),
            Ok(_) | Err(_) => Err(format!("{PROGRAM} client {} failed", args.join(" "))),
        }
    }

    fn try_acquire_lease(&self, lease: &str) -> bool {
        self.run_client(&["command", "-r", lease, "-c", "/bin/true"])
            .is_ok()
    }

    fn kill(&self) {
        // The daemon may already have exited.
        let _gone = kill(
            Pid::from_raw(self.daemon.id().cast_signed()),
            Signal::SIGKILL,
        );
    }
}

/// Kills the processes, because a daemon with a lockspace ignores requests to exit.
impl Drop for HostPair {
    fn drop(&mut self) {
        for process in &mut self.holders {
            let _gone = process.kill();
            let _ended = process.wait();
        }
        for host in &mut self.hosts {
            let _gone = host.daemon.kill();
            let _ended = host.daemon.wait();
        }
    }
}
