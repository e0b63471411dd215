//! The test fixture: a monitor, a client that stands in for the service, and groups that write to a
//! file while they run.

use crate::folder::Folder;
use crate::processes::until;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use quorum_arbiter::arbiter::now;
use quorum_arbiter::keeper::Cgroup;
use quorum_core::Instant;
use quorum_resources::monitor::{
    Client, ClientError, MonitorUpdate, Refusal, Start, State, Status,
};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

/// Timeout for every wait. On an idle host, each wait takes less than a tenth of this.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// A script that appends to `$OUT` for as long as it runs.
const APPEND_LOOP_SCRIPT: &str = "trap 'exit 3' TERM; while :; do echo >> $OUT; sleep 0.001; done";

/// Returns the monitor options for each way of freezing: control groups, if available, and signals.
pub(crate) fn freezer_options() -> Vec<&'static [&'static str]> {
    let signals: &[&str] = &["--without-cgroups"];
    if nix::unistd::geteuid().is_root() && Cgroup::root().unwrap().is_some() {
        return vec![&[], signals];
    }
    test_support::skip("the part with control groups needs root and cgroup2");
    vec![signals]
}

pub(crate) fn cgroup_of(pid: i32) -> Option<Cgroup> {
    let cgroups = std::fs::read_to_string(format!("/proc/{pid}/cgroup")).unwrap();
    let own = cgroups.lines().find_map(|line| line.strip_prefix("0::/"))?;
    Some(Cgroup::at(Cgroup::root().unwrap()?.directory().join(own)))
}

pub(crate) struct World {
    folder: Folder,
    pub(crate) monitor: Child,
}

impl World {
    /// Starts a monitor with `options` and waits until it listens.
    pub(crate) fn new(options: &[&str]) -> Self {
        let folder = Folder::new();
        let monitor = spawn_monitor(&folder.file("monitor"), options);
        Self { folder, monitor }
    }

    /// Starts a monitor with a soft limit of `files` open files.
    pub(crate) fn with_open_file_limit(files: u32) -> Self {
        Self::after_shell_command(&format!("ulimit -Sn {files}"))
    }

    /// Starts a monitor from a shell that first runs `command`.
    pub(crate) fn after_shell_command(command: &str) -> Self {
        let folder = Folder::new();
        let mut shell = Command::new("sh");
        let script = format!("{command}; exec \"$0\" \"$@\"");
        shell.args(["-c", &script, env!("CARGO_BIN_EXE_qctl")]);
        let monitor = spawn_monitor_command(shell, &folder.file("monitor"), &[]);
        Self { folder, monitor }
    }

    /// Starts a new monitor to replace one that has died.
    pub(crate) fn replace_dead_monitor(&mut self, options: &[&str]) {
        self.monitor.wait().unwrap();
        self.monitor = spawn_monitor(&self.folder.file("monitor"), options);
    }

    /// Starts a second monitor and connects to it.
    pub(crate) fn second_monitor(&self) -> (Child, Service) {
        let socket = self.folder.file("monitor-1.sock");
        (spawn_monitor(&socket, &[]), Service::connect_to(&socket))
    }

    /// Stops all monitors and their groups, as package removal does.
    pub(crate) fn stop_all_monitors(&self) {
        let mut end = Command::new(env!("CARGO_BIN_EXE_qctl"));
        end.arg(quorum_resources::monitor::ROLE).arg("--end");
        let ended = end.arg("--socket").arg(self.socket()).status();
        assert!(ended.unwrap().success());
    }

    pub(crate) fn socket(&self) -> PathBuf {
        self.folder.file("monitor")
    }

    pub(crate) fn service(&self) -> Service {
        Service::connect_to(&self.socket())
    }

    pub(crate) fn signal(&self, signal: Signal) {
        kill(self.monitor_pid(), signal).unwrap();
        if signal == Signal::SIGSTOP {
            test_support::wait_until_stopped(self.monitor_pid().as_raw());
        }
    }

    pub(crate) fn monitor_pid(&self) -> Pid {
        Pid::from_raw(self.monitor.id().cast_signed())
    }

    /// Builds a start request with the deadline `until`. `$OUT` is a file named after the group.
    pub(crate) fn start_request(&self, name: &str, script: &str, until: Instant) -> Start {
        let argv = ["sh", "-c", script].map(String::from).to_vec();
        let mut start = Start::new(name, "7.1", argv, until);
        let out = self.folder.file(name).display().to_string();
        start.environment.insert("OUT".into(), out);
        start
    }

    /// Builds a start request for a group that loops forever.
    pub(crate) fn looping_start_request(&self, name: &str, until: Instant) -> Start {
        self.start_request(name, APPEND_LOOP_SCRIPT, until)
    }

    /// Returns the number of bytes that the group has written.
    pub(crate) fn bytes_written(&self, name: &str) -> u64 {
        std::fs::metadata(self.folder.file(name)).map_or(0, |file| file.len())
    }

    /// Waits until the group has written more.
    pub(crate) fn until_running(&self, name: &str) {
        let before = self.bytes_written(name);
        until("a group to run", || {
            (self.bytes_written(name) > before).then_some(())
        });
    }

    /// Waits for a process to write a number to the file `name`, and returns it.
    pub(crate) fn wait_for_number_in_file(&self, name: &str) -> i32 {
        until("a process to say who it is", || {
            std::fs::read_to_string(self.folder.file(name))
                .ok()?
                .trim()
                .parse()
                .ok()
        })
    }
}

impl Drop for World {
    fn drop(&mut self) {
        let _gone = self.monitor.kill();
        let _ended = self.monitor.wait();
        // The groups die with the monitor, but any control groups remain.
        let name = self.socket().to_string_lossy().replace('/', "-");
        let Some(root) = Cgroup::root().unwrap() else {
            return;
        };
        let ours = Cgroup::at(root.directory().join("qctl").join(name.trim_matches('-')));
        if ours.directory().exists() {
            until("the control groups to be empty", || ours.remove().ok());
        }
    }
}

fn spawn_monitor(socket: &Path, options: &[&str]) -> Child {
    spawn_monitor_command(Command::new(env!("CARGO_BIN_EXE_qctl")), socket, options)
}

fn spawn_monitor_command(mut monitor: Command, socket: &Path, options: &[&str]) -> Child {
    monitor
        .arg(quorum_resources::monitor::ROLE)
        .arg("--socket")
        .arg(socket)
        .args(options)
        .stdin(Stdio::null());
    let monitor = monitor.spawn().unwrap();
    until("the monitor to listen", || {
        std::os::unix::net::UnixStream::connect(socket).ok()
    });
    monitor
}

/// A stand-in for the service: a monitor client and the updates that it receives.
pub(crate) struct Service {
    pub(crate) client: Client,
    updates: Receiver<MonitorUpdate>,
}

impl Service {
    fn connect_to(socket: &Path) -> Self {
        let (updates_in, incoming) = channel();
        let client = Client::connect(socket, move |update| drop(updates_in.send(update))).unwrap();
        Self {
            client,
            updates: incoming,
        }
    }

    pub(crate) fn launch(socket: &Path) -> Self {
        let (updates_in, incoming) = channel();
        let program = Path::new(env!("CARGO_BIN_EXE_qctl"));
        let client = Client::launch(program, socket, move |update| drop(updates_in.send(update)));
        let client = client.unwrap();
        Self {
            client,
            updates: incoming,
        }
    }

    pub(crate) fn next(&self) -> MonitorUpdate {
        self.updates.recv_timeout(WAIT_TIMEOUT).unwrap()
    }

    /// Reads updates until the group's state satisfies `predicate`.
    pub(crate) fn until(&self, group: &str, predicate: impl Fn(State) -> bool) -> State {
        loop {
            let update = self.next();
            assert_ne!(update, MonitorUpdate::Gone, "the monitor is gone");
            if let MonitorUpdate::Changed(status) = update
                && status.group == group
                && predicate(status.state)
            {
                return status.state;
            }
        }
    }

    pub(crate) fn start_group(&self, start: &Start) {
        match self.client.start(start) {
            // If the request timed out because the monitor was starved of CPU, the monitor still
            // starts the group and sends an update.
            Err(ClientError::Silent) => {}
            started => started.unwrap(),
        }
        self.until(&start.group, |state| state == State::Running);
    }

    /// Starts a group with a short deadline. On a busy machine, doubles the deadline until the
    /// group starts in time.
    pub(crate) fn start_with_short_deadline(&self, start: impl Fn(Instant) -> Start) {
        for attempt in 0..8 {
            let start = start(deadline_in_ms(300 << attempt));
            match self.client.start(&start) {
                Err(ClientError::Refused(Refusal::Late)) => continue,
                Err(ClientError::Silent) => {}
                started => started.unwrap(),
            }
            let is_decided = |state: State| state == State::Running || !state.is_there();
            if self.until(&start.group, is_decided) == State::Running {
                return;
            }
        }
        panic!("a group that never ran in its time");
    }

    /// Returns the group's first process. PIDs wrap around, so it need not have the lowest.
    pub(crate) fn shell(&self, group: &str) -> i32 {
        let all = self.status(group).unwrap().processes;
        // A child that is being reaped has the parent 0.
        let is_outside = |parent: i32| parent != 0 && !all.contains(&parent);
        let is_first = |pid: &&i32| parent_if_alive(**pid).is_some_and(is_outside);
        *all.iter().find(is_first).unwrap()
    }

    pub(crate) fn status(&self, group: &str) -> Option<Status> {
        let groups = self.client.list().unwrap();
        groups.into_iter().find(|status| status.group == group)
    }
}

/// Returns the instant `ms` milliseconds from now.
pub(crate) fn deadline_in_ms(ms: u64) -> Instant {
    now() + Duration::from_millis(ms)
}

/// Returns a deadline that no test reaches.
pub(crate) fn distant_deadline() -> Instant {
    now() + Duration::from_secs(3600)
}

/// Returns the parent of `pid`. A command's parent is its keeper process.
pub(crate) fn parent(pid: i32) -> Pid {
    Pid::from_raw(parent_if_alive(pid).unwrap())
}

fn parent_if_alive(pid: i32) -> Option<i32> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    stat.rsplit_once(") ")?.1.split(' ').nth(1)?.parse().ok()
}
