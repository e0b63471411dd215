//! The keeper's main thread: serves requests, arms and disarms the device, and stores the entries.

use super::device::{Device, check_available, describe_failure};
use super::files::{Files, Stored};
use super::petting::Shared;
use super::protocol::{
    Configuration, Probe, Request, Settings, Status, Test, Watch, read_json, send,
};
use super::{PROCESS_NAME, ROLE, log, observer, reset_test, systemd};
use crate::monitor::Program;
use nix::poll::{PollFd, PollFlags, poll};
use nix::sys::signal::{SigSet, Signal};
use quorum_arbiter::host::panics::abort_on_panic;
use quorum_arbiter::host::realtime::make_thread_preferred;
use quorum_arbiter::host::{host_files, now, watchdog_calls};
use quorum_arbiter::keeper::{Cgroup, catch_sigterm};
use quorum_core::Instant;
use quorum_core::watchdog::{Action, Keeper, failover_wait};
use std::fs::File;
use std::io::{self, PipeWriter, Read};
use std::os::fd::AsFd;
use std::os::unix::net::{UnixListener, UnixStream};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

/// The longest sleep of the main thread, in milliseconds.
const POLL_INTERVAL_MS: u8 = 100;

/// How long a client may take to send its request.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);

/// How long a keeper with a disarmed device waits for a request before it exits.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// Interval between checks of a device that could not be armed.
const RECHECK_INTERVAL: Duration = Duration::from_secs(30);

/// How long systemd may take to close a device that the keeper has disarmed.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// The timeouts to try, in seconds, so that a device that cannot be disarmed outlasts a shutdown.
const SHUTDOWN_TIMEOUTS_S: [u32; 4] = [600, 250, 120, 60];

/// How the keeper was started.
#[derive(Clone, Debug)]
pub struct Options {
    /// The node's runtime directory.
    pub run_dir: PathBuf,
    /// Whether the keeper is the main process of a systemd unit with a descriptor store.
    pub is_unit: bool,
    /// Whether standard input is the armed device, as after an upgrade.
    pub inherits_device: bool,
}

/// Runs the keeper until the device is no longer needed. Needs a dedicated process.
///
/// # Errors
/// Fails if another keeper is running, or the runtime directory is unusable.
pub fn serve(options: &Options) -> io::Result<()> {
    abort_on_panic();
    nix::sys::prctl::set_name(&std::ffi::CString::new(PROCESS_NAME)?)?;
    let _unprivileged = make_thread_preferred();
    let files = Files::new(&options.run_dir);
    let _lock = files.lock()?;
    let term = catch_sigterm()?;
    term.set_nonblocking(true)?;
    SigSet::from(Signal::SIGTERM).thread_unblock()?;
    if let Some(root) = Cgroup::root()?.filter(|_| !options.is_unit && host_files().is_none()) {
        // Leave the service's cgroup, so that a stop of the service does not kill the keeper.
        let _unprivileged = root.child("qctl-watchdog").and_then(|own| own.enter());
    }
    let mut server = Server::restore(options, files.clone())?;
    let _absent = std::fs::remove_file(files.socket());
    let listener = UnixListener::bind(files.socket())?;
    listener.set_nonblocking(true)?;
    let (mut last_request, mut is_stopping) = (now(), false);
    loop {
        is_stopping |= (&term).read(&mut [0]).is_ok();
        if is_stopping {
            server.shared.machine().cancel_test();
            server.set_always_armed(false);
        }
        let report = server.reconcile().err();
        server.log_change(report);
        let is_idle = server.shared.device().is_none() && now() >= last_request + IDLE_TIMEOUT;
        if (is_idle || is_stopping) && server.stored.entries.is_empty() && !server.is_testing() {
            break;
        }
        let _interrupted = poll(
            &mut [PollFd::new(listener.as_fd(), PollFlags::POLLIN)],
            POLL_INTERVAL_MS,
        );
        if let Ok((stream, _)) = listener.accept() {
            last_request = now();
            let _client_retries = server.handle(&stream);
        }
    }
    if let Some(device) = server.shared.device() {
        let _extended = SHUTDOWN_TIMEOUTS_S
            .iter()
            .any(|seconds| device.set_timeout(*seconds).is_ok());
    }
    Ok(())
}

struct Server {
    files: Files,
    is_unit: bool,
    shared: Arc<Shared>,
    /// The contents of the state file.
    stored: Stored,
    settings: Option<Settings>,
    is_always_armed: bool,
    /// The time and the result of the last attempt to arm the device with these settings.
    check: Option<(Instant, Result<Probe, String>)>,
    /// Whether the device has refused to be disarmed.
    has_no_way_out: bool,
    disarmed_at: Instant,
    sleep_inhibitor: Option<PipeWriter>,
    test: Option<JoinHandle<io::Result<()>>>,
    /// The last executable that the keeper tried to switch to.
    program: Option<Program>,
    last_report: Option<String>,
}

impl Server {
    /// Continues from the state that an earlier keeper has left, if any.
    fn restore(options: &Options, files: Files) -> io::Result<Self> {
        let inherited = if options.inherits_device {
            Some(take_standard_input()?)
        } else {
            watchdog_calls::take_stored_descriptor()?
        };
        let stored = files.load()?;
        let mut machine = Keeper::default();
        machine.set_always_armed(stored.is_always_armed);
        for (group, assignment, starts_until) in &stored.entries {
            let assignment = assignment.parse().map_err(io::Error::other)?;
            machine.watch(
                (group.clone(), assignment),
                Instant::since_zero(*starts_until),
            );
        }
        let device = inherited.zip(stored.settings.as_ref());
        let device = device.map(|(file, settings)| Device::from_file(file, settings));
        let shared = Shared::start(machine, device, files.lease_end()?)?;
        observer::start(Arc::clone(&shared), files.clone())?;
        let mut server = Self {
            files,
            is_unit: options.is_unit,
            shared,
            settings: stored.settings.clone(),
            is_always_armed: stored.is_always_armed,
            stored,
            check: None,
            has_no_way_out: false,
            disarmed_at: Instant::ZERO,
            sleep_inhibitor: None,
            test: None,
            program: Program::own(),
            last_report: None,
        };
        if server.stored.is_armed && server.stored.entries.is_empty() {
            // The earlier keeper may have died before or after it stopped the timer.
            let _checked_again_later = server.arm();
            server.disarm();
        }
        Ok(server)
    }

    /// Makes the state file and the device follow the state machine. An error is a text to log.
    fn reconcile(&mut self) -> Result<(), String> {
        // Decide first, so that the device is never disarmed while the file lists an entry.
        let action = self.shared.action();
        self.store(self.shared.device().is_some())?;
        match action {
            Action::Disarm if self.is_testing() => {}
            Action::Disarm => self.disarm(),
            Action::Pet if self.stored.entries.is_empty() && self.has_failed_recently() => {}
            Action::Pet => drop(self.arm()?),
            Action::Withhold if self.is_testing() => {
                return Err("testing: the host will be reset".into());
            }
            Action::Withhold => {
                let groups: Vec<String> = self
                    .shared
                    .machine()
                    .overdue(now())
                    .map(|id| id.0.clone())
                    .collect();
                return Err(format!(
                    "the lease has ended; the host is reset unless these groups become silent: {}",
                    groups.join(", ")
                ));
            }
        }
        self.check_pets()
    }

    /// Records a failed check if the armed device rejects its pets.
    fn check_pets(&mut self) -> Result<(), String> {
        let Some(error) = self.shared.pet_failure() else {
            return Ok(());
        };
        let why = format!("petting it fails, so it may reset the host: {error}");
        self.check = Some((now(), Err(why.clone())));
        Err(why)
    }

    fn log_change(&mut self, report: Option<String>) {
        if report != self.last_report {
            log(report.as_deref().unwrap_or("no reset is pending"));
            self.last_report = report;
        }
    }

    fn store(&mut self, is_open: bool) -> Result<(), String> {
        let entries: Vec<_> = self
            .shared
            .machine()
            .entries()
            .map(|((group, at), until)| (group.clone(), at.to_string(), until.elapsed_since_zero()))
            .collect();
        let stored = Stored {
            settings: self.settings.clone(),
            is_armed: is_open || !entries.is_empty(),
            is_always_armed: self.is_always_armed,
            entries,
        };
        if stored != self.stored {
            let written = self.files.store(&stored);
            written.map_err(|why| {
                format!("cannot write to {}: {why}", self.files.run_dir.display())
            })?;
            self.stored = stored;
        }
        Ok(())
    }

    fn has_failed_recently(&self) -> bool {
        matches!(self.check, Some((at, Err(_))) if now() < at + RECHECK_INTERVAL)
    }

    fn is_testing(&self) -> bool {
        self.test.as_ref().is_some_and(|test| !test.is_finished())
    }

    fn set_always_armed(&mut self, is_always_armed: bool) {
        self.is_always_armed = is_always_armed;
        self.shared.machine().set_always_armed(is_always_armed);
    }

    /// Arms the device unless it is armed, and returns its properties.
    fn arm(&mut self) -> Result<Probe, String> {
        self.check_pets()?;
        if let (Some(_), Some((_, Ok(probe)))) = (self.shared.device(), &self.check) {
            return Ok(probe.clone());
        }
        let settings = self.settings.clone().ok_or("no device is set")?;
        self.store(true)?;
        let result = self
            .prepare_device(&settings)
            .map_err(|why| describe_failure(&settings, &why));
        self.check = Some((now(), result.clone()));
        result
    }

    fn prepare_device(&mut self, settings: &Settings) -> io::Result<Probe> {
        let device = self
            .shared
            .device()
            .map_or_else(|| self.open_device(settings), Ok)?;
        if self.is_unit {
            // systemd ignores a descriptor that it already has.
            systemd::store_descriptor(&device.file)?;
            self.sleep_inhibitor = systemd::inhibit_sleep().ok();
            // systemd may be slow. If this fails, `cluster check` reports the setting.
            let _detached = std::thread::Builder::new().spawn(systemd::disable_reboot_watchdog);
        }
        // With entries, an earlier keeper has set the timeout. Setting it again would be a pet.
        if self.shared.machine().is_empty() {
            device.set_timeout(settings.timeout_s)?;
        }
        device.probe(self.is_unit)
    }

    fn open_device(&self, settings: &Settings) -> io::Result<Arc<Device>> {
        while self.shared.action() != Action::Withhold {
            match Device::open(settings) {
                Err(why)
                    if why.kind() == io::ErrorKind::ResourceBusy
                        && now() < self.disarmed_at + CLOSE_TIMEOUT =>
                {
                    std::thread::sleep(CLOSE_TIMEOUT / 100);
                }
                opened => {
                    return Ok(Arc::clone(
                        self.shared.lock_device().insert(Arc::new(opened?)),
                    ));
                }
            }
        }
        Err(io::Error::other("a group has outlived its lease"))
    }

    fn disarm(&mut self) {
        let mut device = self.shared.lock_device();
        if self.has_no_way_out || device.is_none() {
            return;
        }
        self.has_no_way_out = device.take_if(|device| device.disarm().is_ok()).is_none();
        drop(device);
        if self.has_no_way_out {
            return log(
                "the device cannot be disarmed (nowayout), and is petted until the next boot",
            );
        }
        (self.disarmed_at, self.sleep_inhibitor) = (now(), None);
        if self.is_unit
            && let Err(why) = systemd::remove_descriptor()
        {
            log(&format!("cannot make systemd close the device: {why}"));
        }
    }

    /// Switches to these settings. Returns `false` if the previous ones are still needed.
    fn switch_to(&mut self, settings: &Settings) -> Result<bool, String> {
        if self.settings.as_ref() == Some(settings) {
            return Ok(true);
        }
        if !self.stored.entries.is_empty() || self.is_testing() {
            return Ok(false);
        }
        self.disarm();
        if let Some(old) = &self.settings
            && self.has_no_way_out
            && old.device != settings.device
        {
            return Err(format!(
                "{} cannot be disarmed (nowayout), so another device needs a reboot",
                old.device
            ));
        }
        (self.settings, self.check) = (Some(settings.clone()), None);
        Ok(true)
    }

    fn handle(&mut self, stream: &UnixStream) -> io::Result<()> {
        stream.set_read_timeout(Some(REQUEST_TIMEOUT))?;
        match read_json(stream)? {
            Request::Watch(watch) => send(stream, &self.watch(watch)),
            Request::Configure {
                configuration,
                program,
            } => {
                send(stream, &self.configure(&configuration))?;
                program.map_or(Ok(()), |program| self.upgrade(&program))
            }
        }
    }

    fn watch(&mut self, watch: Watch) -> Result<(), String> {
        let assignment = watch
            .assignment
            .parse()
            .map_err(|_| "the assignment is malformed")?;
        if !self.switch_to(&watch.settings)? {
            return Err("it is still armed with its previous settings".into());
        }
        let probe = self.arm()?;
        if probe.driver != watch.driver {
            return Err(format!(
                "its driver is now {}, not {}",
                probe.driver, watch.driver
            ));
        }
        let reset_time = watch
            .measured
            .max(Duration::from_secs(probe.timeout_s.into()));
        let needed = failover_wait(reset_time, probe.has_descriptor_store);
        if needed.as_millis() > watch.wait.as_millis() {
            return Err(format!(
                "it needs {needed:.1?}, but the other nodes would wait only {:.1?}",
                watch.wait
            ));
        }
        self.shared.machine().watch(
            (watch.group, assignment),
            Instant::since_zero(watch.starts_until),
        );
        self.store(true)
    }

    fn configure(&mut self, configuration: &Configuration) -> Result<Status, String> {
        self.set_always_armed(configuration.is_always_armed);
        if configuration.test.is_none() {
            self.shared.machine().cancel_test();
        }
        match &configuration.settings {
            Some(settings) if self.switch_to(settings)? => {}
            Some(_) | None => return Ok(Status::default()),
        }
        self.check_idle_device();
        let probe = match self.check.clone() {
            Some((_, Ok(probe))) => probe,
            Some((_, Err(why))) if self.has_failed_recently() && !configuration.retries_now => {
                return Err(why);
            }
            _ if self.shared.action() == Action::Withhold => return Ok(Status::default()),
            _ => self.arm()?,
        };
        let timeout = Duration::from_secs(probe.timeout_s.into());
        let test = configuration
            .test
            .as_ref()
            .and_then(|test| self.advance_test(test, timeout).transpose());
        Ok(Status {
            probe: Some(probe),
            test,
        })
    }

    /// Records a failure if a disarmed device has become unavailable since it passed its check.
    fn check_idle_device(&mut self) {
        if let (Some(settings), Some((_, Ok(_)))) = (&self.settings, &self.check)
            && self.shared.device().is_none()
            && let Err(why) = check_available(settings)
        {
            self.check = Some((now(), Err(describe_failure(settings, &why))));
        }
    }

    /// Begins the test if it is due. Returns the measured milliseconds once there is a result.
    fn advance_test(&mut self, test: &Test, timeout: Duration) -> Result<Option<u32>, String> {
        let failure = |why| format!("its test could not run: {why}");
        if self.is_testing() {
            return Ok(None);
        }
        if let Some(Ok(Err(why))) = self.test.take().map(JoinHandle::join) {
            return Err(failure(why));
        }
        let result = reset_test::result(test, timeout);
        if result.is_none() && test.may_begin && self.stored.entries.is_empty() {
            self.arm()?;
            let (shared, test) = (Arc::clone(&self.shared), test.clone());
            let thread = std::thread::Builder::new()
                .name("test".into())
                .spawn(move || {
                    reset_test::run(&shared, &test, timeout)
                        .inspect_err(|_| shared.machine().cancel_test())
                });
            self.test = Some(thread.map_err(failure)?);
        }
        result.transpose()
    }

    /// Replaces this process with `path` if that is another executable. The device stays open.
    fn upgrade(&mut self, path: &Path) -> io::Result<()> {
        let program = Program::from_path(path);
        // A new keeper would have to establish silence again, so wait for a valid lease.
        let has_lease = now() < self.shared.machine().lease_end();
        if program == self.program || !has_lease || self.is_testing() {
            return Ok(());
        }
        self.program = program;
        let mut command = Command::new(path);
        command
            .arg0(PROCESS_NAME)
            .args([ROLE, "--dir"])
            .arg(&self.files.run_dir);
        command
            .args(self.is_unit.then_some("--unit"))
            .env_remove("LISTEN_FDS");
        if let Some(device) = self.shared.device() {
            command
                .arg("--inherit-device")
                .stdin(device.file.try_clone()?);
        }
        log(&format!(
            "cannot switch to {}: {}",
            path.display(),
            command.exec()
        ));
        take_standard_input().map(drop)
    }
}

/// Returns the file that is standard input, and puts `/dev/null` in its place.
fn take_standard_input() -> io::Result<File> {
    let file = io::stdin().as_fd().try_clone_to_owned()?;
    nix::unistd::dup2_stdin(File::open("/dev/null")?)?;
    Ok(file.into())
}
