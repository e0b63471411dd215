//! A disk, the hosts around it, and the processes that run on them.

use crate::folder::Folder;
use crate::namespace::shell;
use crate::schema::hold_to_schema;
use nix::sys::signal::{Signal, kill};
use nix::sys::socket::{getsockopt, sockopt::PeerCredentials};
use nix::sys::statvfs::{FsFlags, statvfs};
use nix::unistd::Pid;
use quorum::keeper::Cgroup;
use serde_json::Value;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::{Duration, Instant};
use test_support::{NO_PROGRESS, SAFETY_VIOLATION};

/// Nothing that these tests wait for takes a tenth of it on an idle host.
const PATIENCE: Duration = Duration::from_secs(60);

/// Every host that a test may have.
const HOSTS: [&str; 3] = ["a", "b", "c"];

/// A disk that every host reaches.
pub(crate) struct Target {
    process: Child,
    pub(crate) disk: String,
}

impl Target {
    /// Serves this file at this address.
    pub(crate) fn serve(file: &Path, address: &str) -> Self {
        let mut process = Command::new(env!("CARGO_BIN_EXE_qctl"))
            .args(["--json", "target", "serve", "--size=64MiB"])
            .arg(format!("--file={}", file.display()))
            .arg(format!("--listen={address}"))
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let lines = BufReader::new(process.stdout.take().unwrap()).lines();
        let disk = lines.map_while(Result::ok).find_map(|line| {
            let event: Value = serde_json::from_str(&line).ok()?;
            Some(event["url"].as_str()?.to_owned())
        });
        Self {
            process,
            disk: disk.unwrap(),
        }
    }

    /// The address at which it is served.
    pub(crate) fn address(&self) -> &str {
        let rest = self.disk.strip_prefix("iscsi://").unwrap();
        rest.split('/').next().unwrap()
    }
}

impl Drop for Target {
    fn drop(&mut self) {
        let _gone = self.process.kill();
        let _ended = self.process.wait();
    }
}

pub(crate) struct World {
    folder: Folder,
    target: Option<Target>,
    pub(crate) disk: String,
    number: u8,
    /// Each host has a network namespace of its name, and addresses in these networks.
    networks: &'static [&'static str],
    /// The groups that record where they run.
    workloads: Mutex<Vec<String>>,
}

/// What `qctl --json` has said.
#[derive(Debug)]
pub(crate) struct Said {
    pub(crate) code: i32,
    pub(crate) document: Value,
}

impl Said {
    /// The document of a command that has done what it was to do.
    #[track_caller]
    pub(crate) fn done(self) -> Value {
        // A busy machine can delay a command, but it cannot explain a refusal.
        let is_refused = [1, 105, 107].contains(&self.code);
        assert!(!is_refused, "refused: {:#}", self.document);
        assert!(
            self.code == 0,
            "{NO_PROGRESS}: exit code {}: {:#}",
            self.code,
            self.document
        );
        self.document
    }

    /// The group was created with a command that exits at once. `group create` sees that failure
    /// only if it is reported within 300 ms of the start, so the caller has to wait for it.
    #[track_caller]
    pub(crate) fn created_a_failing_group(&self) {
        assert!([0, 36].contains(&self.code), "{:#}", self.document);
    }

    /// Refused with this code, a message with these words, and a next step.
    #[track_caller]
    pub(crate) fn refused(&self, code: i32, words: &str) {
        let error = &self.document["error"];
        let message = error["message"].as_str().unwrap_or_default();
        assert_eq!(self.code, code, "{:#}", self.document);
        assert!(message.contains(words), "{:#}", self.document);
        assert_eq!(error["outcome"], "none", "{:#}", self.document);
    }
}

impl World {
    /// A disk, and hosts without a cluster.
    pub(crate) fn new() -> Self {
        Self::listening("127.0.0.1:0")
    }

    fn listening(address: &str) -> Self {
        static NUMBER: AtomicU8 = AtomicU8::new(0);
        let folder = folder();
        let target = Target::serve(&folder.file("disk"), address);
        Self {
            folder,
            disk: target.disk.clone(),
            target: Some(target),
            number: NUMBER.fetch_add(1, Ordering::Relaxed),
            networks: &[],
            workloads: Mutex::default(),
        }
    }

    /// The same, in a network namespace: the hosts meet in 10.9.0.0/24 (lan) and 10.7.0.0/24 (heart), and the disk is in a third
    /// network (san). The other end of each cable is here, and called `a-lan`.
    pub(crate) fn with_networks(hosts: &[&str]) -> Self {
        shell("mount -t tmpfs tmpfs /run; ip link set lo up");
        for (network, prefix) in [("lan", "10.9.0"), ("heart", "10.7.0"), ("san", "10.8.0")] {
            shell(&format!(
                "ip link add {network} type bridge; ip address add {prefix}.254/24 dev {network}; ip link set {network} up"
            ));
            for (place, host) in HOSTS.iter().enumerate() {
                let last = place + 1;
                shell(&format!(
                    "[ -e /run/netns/{host} ] || {{ ip netns add {host}; ip -n {host} link set lo up; }}; \
                     ip link add {host}-{network} type veth peer name {network} netns {host}; \
                     ip link set {host}-{network} master {network} up; \
                     ip -n {host} address add {prefix}.{last}/24 dev {network}; ip -n {host} link set {network} up"
                ));
            }
        }
        let mut world = Self::listening("10.8.0.254:0");
        world.networks = &["10.9.0", "10.7.0"];
        world.begin(hosts);
        world
    }

    /// A cluster of these hosts, the first one its maker.
    pub(crate) fn cluster(hosts: &[&str]) -> Self {
        let world = Self::new();
        world.begin(hosts);
        world
    }

    fn begin(&self, hosts: &[&str]) {
        let (first, others) = hosts.split_first().unwrap();
        let created = self.create(first, "alpha").done();
        assert_eq!(created["cluster"], "alpha");
        for host in others {
            let joined = self.join(host, host, &self.invite(first, &[])).done();
            assert_eq!(joined["node"], *host);
        }
    }

    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.folder.file(name)
    }

    /// A loopback address that no other host of these tests has.
    pub(crate) fn address(&self, host: &str) -> String {
        let [.., high, low] = std::process::id().to_be_bytes();
        let place = HOSTS.iter().position(|one| *one == host).unwrap();
        let worlds = 254 / HOSTS.len();
        let number = usize::from(self.number);
        let last = 1 + number % worlds * HOSTS.len() + place;
        // When the last byte is used up, the addresses go on far from those of neighbouring processes.
        let high = (usize::from(high) + number / worlds * 64) % 255;
        format!("127.{high}.{low}.{last}:47000")
    }

    fn qctl(&self, host: &str, args: &[&str]) -> Command {
        // One that was upgraded has a program of its own.
        let upgraded = self.programs(host).join("qctl");
        let program = if upgraded.exists() {
            upgraded
        } else {
            env!("CARGO_BIN_EXE_qctl").into()
        };
        let mut command = if self.networks.is_empty() {
            Command::new(program)
        } else {
            let mut command = Command::new("nsenter");
            command.arg(format!("--net=/run/netns/{host}"));
            command.arg(program);
            command
        };
        let mut folders = vec![self.programs(host)];
        folders.extend(std::env::split_paths(&std::env::var_os("PATH").unwrap()));
        command
            .arg("--json")
            .args(args)
            .env("PATH", std::env::join_paths(folders).unwrap())
            .env("QCTL_HOST_FILES", self.file(host))
            .env("QCTL_INITIATOR", format!("iqn.2026-01.test:{host}"))
            .env_remove("QCTL_CHAP_FILE")
            .env_remove("NOTIFY_SOCKET")
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let clock = self.clock(host);
        if clock.exists() {
            command.env("LD_PRELOAD", clock);
        }
        command
    }

    /// The library that gives this host a wall clock of its own, if it has one.
    fn clock(&self, host: &str) -> PathBuf {
        self.file(&format!("{host}-clock.so"))
    }

    /// From now on the wall clock of this host is so far ahead of the real one.
    pub(crate) fn shift_clock(&self, host: &str, seconds: i64) {
        let mut compiler = Command::new("cc")
            .args(["-shared", "-fPIC", "-x", "c", "-", "-o"])
            .arg(self.clock(host))
            .arg(format!("-DSHIFT={seconds}LL"))
            .stdin(Stdio::piped())
            .spawn()
            .unwrap();
        let mut source = compiler.stdin.take().unwrap();
        source.write_all(CLOCK.as_bytes()).unwrap();
        drop(source);
        assert!(compiler.wait().unwrap().success());
    }

    /// The service of this host, until this is dropped.
    pub(crate) fn serve(&self, host: &str) -> Watch {
        self.watch(host, &["serve"])
    }

    /// The same, on a full file system for its state. Whatever stood there is there. None where nothing can be mounted.
    pub(crate) fn serve_on_a_full_disk(&self, host: &str) -> Option<FullDisk> {
        const FILL: &str = "cp -r \"$1\" \"$1.kept\" && mount -t tmpfs -o size=512k tmpfs \"$1\" && cp -r \"$1.kept/.\" \"$1\" &&
            { cat /dev/zero > \"$1/filler\" 2> /dev/null; shift; exec \"$@\"; }";
        let state = self.file(host).join("state");
        let service = self.qctl(host, &["serve"]);
        let namespace: &[&str] = if nix::unistd::geteuid().is_root() {
            &["--mount"]
        } else {
            &["--user", "--map-root-user", "--mount"]
        };
        let can = Command::new("unshare").args(namespace).arg("true").status();
        if !can.is_ok_and(|status| status.success()) {
            test_support::skip(&format!(
                "`unshare {}` does not work here",
                namespace.join(" ")
            ));
            return None;
        }
        let mut command = Command::new("unshare");
        command
            .args(namespace)
            .args(["sh", "-c", FILL, "-"])
            .arg(&state);
        command.arg(service.get_program()).args(service.get_args());
        for (name, value) in service.get_envs() {
            match value {
                Some(value) => command.env(name, value),
                None => command.env_remove(name),
            };
        }
        let service = command.stdin(Stdio::null()).spawn().unwrap();
        until("the service to run", || self.service(host));
        Some(FullDisk { service, state })
    }

    /// The quorum disk does not answer from now on. The address is what brings it back.
    pub(crate) fn silence_disk(&mut self) -> String {
        let target = self.target.take().unwrap();
        target.address().to_owned()
    }

    /// It answers again.
    pub(crate) fn bring_disk_back(&mut self, address: &str) {
        self.target = Some(Target::serve(&self.file("disk"), address));
    }

    /// Another disk that every host sees.
    pub(crate) fn another_disk(&self, name: &str) -> Target {
        Target::serve(&self.file(name), "127.0.0.1:0")
    }

    /// Waits until the journal of this host has an event with these words, and gives its text.
    pub(crate) fn hears(&self, host: &str, words: &str) -> String {
        let mut events = self.watch(host, &["events", "--follow"]);
        loop {
            let event = events.next();
            let text = event["text"].as_str().unwrap();
            if text.contains(words) {
                return text.to_owned();
            }
        }
    }

    /// `qctl --json ARGS` on this host, to its end. What it prints is held to its schema.
    pub(crate) fn run(&self, host: &str, args: &[&str]) -> Said {
        said(&self.qctl(host, args).output().unwrap())
    }

    pub(crate) fn create(&self, host: &str, cluster: &str) -> Said {
        let disk = self.disk.as_str();
        let args = [
            "cluster", "create", cluster, "--disk", disk, "--name", host, "--yes",
        ];
        let addresses = self.addresses(host);
        let addresses: Vec<&str> = addresses.iter().map(String::as_str).collect();
        self.run(host, &[&args[..], &addresses].concat())
    }

    /// What says where a host listens.
    fn addresses(&self, host: &str) -> Vec<String> {
        let place = HOSTS.iter().position(|one| *one == host).unwrap() + 1;
        let networks = self.networks.iter();
        let mut addresses: Vec<String> = networks
            .map(|prefix| format!("--address={prefix}.{place}"))
            .collect();
        if addresses.is_empty() {
            addresses.push(format!("--address={}", self.address(host)));
        }
        addresses
    }

    pub(crate) fn invite(&self, host: &str, args: &[&str]) -> String {
        let args = [&["cluster", "invite"], args].concat();
        let invited = self.run(host, &args).done();
        invited["token"].as_str().unwrap().to_owned()
    }

    /// This host joins under this name.
    pub(crate) fn join(&self, host: &str, name: &str, token: &str) -> Said {
        self.join_by(host, name, token, &self.addresses(host))
    }

    pub(crate) fn join_at(&self, host: &str, name: &str, token: &str, address: &str) -> Said {
        self.join_by(host, name, token, &[format!("--address={address}")])
    }

    pub(crate) fn join_by(
        &self,
        host: &str,
        name: &str,
        token: &str,
        addresses: &[String],
    ) -> Said {
        let args = ["cluster", "join", "--name", name];
        let addresses: Vec<&str> = addresses.iter().map(String::as_str).collect();
        self.run_with_token(host, &[&args[..], &addresses].concat(), token)
    }

    /// As [`Self::run`], with this token on standard input.
    pub(crate) fn run_with_token(&self, host: &str, args: &[&str], token: &str) -> Said {
        let mut join = self.qctl(host, args);
        let mut join = join.stdin(Stdio::piped()).spawn().unwrap();
        // Whoever refuses its arguments may not have read it.
        let _ended = writeln!(join.stdin.take().unwrap(), "{token}");
        said(&join.wait_with_output().unwrap())
    }

    /// A group that writes into a file who runs it, over and over.
    pub(crate) fn create_witness(&self, host: &str, group: &str) -> Said {
        self.workloads.lock().unwrap().push(group.to_owned());
        let script = format!(
            "while :; do echo \"$QCTL_NODE $$\" >> {}; sleep 0.01; done",
            self.file(group).display()
        );
        self.run(host, &["group", "create", group, "--", "sh", "-c", &script])
    }

    /// Who has run the group, one behind the other, each as its node and its process.
    pub(crate) fn instances(&self, group: &str) -> Vec<String> {
        let text = std::fs::read_to_string(self.file(group)).unwrap_or_default();
        let whole = text.rfind('\n').map_or("", |end| &text[..end]);
        let mut instances: Vec<String> = whole.lines().map(str::to_owned).collect();
        instances.dedup();
        instances
    }

    /// A test may have waited in vain because a group ran twice. CI must not repeat that test.
    fn report_overlaps(&self) {
        for group in self.workloads.lock().unwrap().iter() {
            let instances = self.instances(group);
            let distinct: std::collections::BTreeSet<&String> = instances.iter().collect();
            if distinct.len() < instances.len() {
                let report = format!("{SAFETY_VIOLATION}: {group} ran twice at once: {distinct:?}");
                test_support::print_uncaptured(&report);
            }
        }
    }

    /// The folder of programs that this host has for itself.
    fn programs(&self, host: &str) -> PathBuf {
        self.file(host).join("bin")
    }

    /// A program that runs for ever, on this host only.
    pub(crate) fn program(&self, host: &str, name: &str) {
        let folder = self.programs(host);
        std::fs::create_dir_all(&folder).unwrap();
        std::os::unix::fs::symlink("/bin/sh", folder.join(name)).unwrap();
    }

    /// Puts another file of `qctl` in place, and starts the service from it.
    pub(crate) fn upgrade(&self, host: &str) -> Watch {
        let folder = self.programs(host);
        std::fs::create_dir_all(&folder).unwrap();
        std::fs::copy(env!("CARGO_BIN_EXE_qctl"), folder.join("qctl")).unwrap();
        self.kill_service(host);
        let service = self.serve(host);
        let new = Pid::from_raw(service.process.id().cast_signed());
        until("the new service to answer", || {
            self.service(host).filter(|one| *one == new)
        });
        service
    }

    /// The program that keeps this group.
    pub(crate) fn keeper_of(&self, group: &str) -> PathBuf {
        let instance = self.runs_on(group);
        let process = instance.split(' ').nth(1).unwrap().parse().unwrap();
        let (_, keeper) = standing(Pid::from_raw(process)).unwrap();
        std::fs::read_link(format!("/proc/{keeper}/exe")).unwrap()
    }

    /// A `qctl` that prints one document after the other.
    pub(crate) fn watch(&self, host: &str, args: &[&str]) -> Watch {
        let mut process = self.qctl(host, args).spawn().unwrap();
        let stdout = process.stdout.take().unwrap();
        let (sender, lines) = sync_channel(0);
        std::thread::spawn(move || {
            let mut all = BufReader::new(stdout).lines().map_while(Result::ok);
            all.try_for_each(|line| sender.send(line))
        });
        Watch { process, lines }
    }

    /// Waits until the group writes more, and tells who writes.
    pub(crate) fn runs_on(&self, group: &str) -> String {
        let length = || std::fs::metadata(self.file(group)).map_or(0, |file| file.len());
        let before = length();
        until("the group to run", || {
            (length() > before + 100).then_some(())
        });
        self.instances(group).pop().unwrap()
    }

    /// The service of this host.
    pub(crate) fn service(&self, host: &str) -> Option<Pid> {
        listener(&self.file(host).join("run/qctl.sock"))
    }

    /// Kills these processes, which this world has started, and waits until they are gone.
    fn kill(processes: &[Pid]) {
        for process in processes {
            // It may have ended with the one before.
            let _gone = kill(*process, Signal::SIGKILL);
        }
        for process in processes {
            until("a killed process to be gone", || {
                is_gone(*process).then_some(())
            });
        }
    }

    /// Kills the service alone.
    pub(crate) fn kill_service(&self, host: &str) {
        Self::kill(&[self.service(host).unwrap()]);
    }

    /// Kills everything that runs on this host, as a power cut would.
    pub(crate) fn kill_host(&self, host: &str) {
        let mut processes: Vec<Pid> = self.service(host).into_iter().collect();
        processes.extend(listener(&self.file(host).join("run/witness/witness.sock")));
        for monitor in self.monitors(host).iter().filter_map(|one| listener(one)) {
            processes.push(monitor);
            processes.extend(below(monitor));
        }
        Self::kill(&processes);
    }

    /// The monitors that keep one resource each.
    fn own_monitors(&self, host: &str) -> Vec<Pid> {
        let own = self.monitors(host);
        let own = own.iter().filter(|one| !one.ends_with("monitor.sock"));
        let own: Vec<Pid> = own.filter_map(|one| listener(one)).collect();
        assert!(!own.is_empty());
        own
    }

    /// Kills them.
    pub(crate) fn kill_own_monitors(&self, host: &str) {
        Self::kill(&self.own_monitors(host));
    }

    /// Kills all monitors of this host, and nothing else.
    pub(crate) fn kill_monitors(&self, host: &str) {
        let sockets = self.monitors(host);
        let monitors: Vec<Pid> = sockets.iter().filter_map(|one| listener(one)).collect();
        assert!(!monitors.is_empty());
        Self::kill(&monitors);
    }

    /// They stand still from now on, as a process does that hangs.
    pub(crate) fn hang_own_monitors(&self, host: &str) {
        for monitor in self.own_monitors(host) {
            kill(monitor, Signal::SIGSTOP).unwrap();
        }
    }

    /// Sends a signal to this host's monitors and to the keepers, which are their children.
    pub(crate) fn signal_monitors_and_keepers(&self, host: &str, signal: Signal) {
        for monitor in self.monitors(host).iter().filter_map(|one| listener(one)) {
            let is_keeper =
                |one: &Pid| standing(*one).is_some_and(|(_, of)| of == monitor.as_raw());
            for process in below(monitor)
                .into_iter()
                .filter(is_keeper)
                .chain([monitor])
            {
                kill(process, signal).unwrap();
            }
        }
    }

    /// The sockets of the monitors of this host.
    fn monitors(&self, host: &str) -> Vec<PathBuf> {
        let entries = std::fs::read_dir(self.file(host).join("run"));
        let paths = entries.into_iter().flatten().flatten();
        let paths = paths.map(|entry| entry.path());
        let is_monitor = |path: &PathBuf| {
            let name = path.file_name().and_then(|name| name.to_str());
            name.is_some_and(|name| name.starts_with("monitor") && name.ends_with(".sock"))
        };
        paths.filter(is_monitor).collect()
    }
}

impl Drop for World {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.report_overlaps();
        }
        for host in HOSTS {
            let monitors = self.monitors(host);
            self.kill_host(host);
            for monitor in monitors {
                let name = monitor.to_string_lossy().replace('/', "-");
                let Some(root) = Cgroup::root() else { continue };
                let ours = Cgroup::at(root.directory().join("qctl").join(name.trim_matches('-')));
                if ours.directory().exists() {
                    until("the control groups to be empty", || {
                        // What was started between the look at the processes and their end is still there.
                        let _ended = std::fs::write(ours.directory().join("cgroup.kill"), "1");
                        ours.remove().ok()
                    });
                }
            }
        }
    }
}

/// The wall clock of a host, in the place of the C library's.
const CLOCK: &str = "
#define _GNU_SOURCE
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
int clock_gettime(clockid_t clock, struct timespec *at) {
    int result = syscall(SYS_clock_gettime, clock, at);
    if (result == 0 && clock == CLOCK_REALTIME) at->tv_sec += SHIFT;
    return result;
}
";

/// A service whose state is on a file system that was full when it began.
pub(crate) struct FullDisk {
    service: Child,
    state: PathBuf,
}

impl FullDisk {
    /// The file of this name, as the service sees it.
    fn file(&self, name: &str) -> PathBuf {
        let state = self.state.strip_prefix("/").unwrap();
        let root = PathBuf::from(format!("/proc/{}/root", self.service.id()));
        root.join(state).join(name)
    }

    pub(crate) fn make_room(&self) {
        std::fs::remove_file(self.file("filler")).unwrap();
    }

    /// Does this text stand in this file?
    pub(crate) fn has(&self, name: &str, text: &str) -> bool {
        let bytes = std::fs::read(self.file(name)).unwrap();
        String::from_utf8_lossy(&bytes).contains(text)
    }
}

impl Drop for FullDisk {
    fn drop(&mut self) {
        let _gone = self.service.kill();
        let _ended = self.service.wait();
    }
}

/// A `qctl` that goes on, until this is dropped.
pub(crate) struct Watch {
    process: Child,
    lines: Receiver<String>,
}

impl Watch {
    /// Waits for the next document, and holds it to its schema.
    pub(crate) fn next(&mut self) -> Value {
        let line = self.lines.recv_timeout(PATIENCE).expect(NO_PROGRESS);
        let document = serde_json::from_str(&line).unwrap();
        hold_to_schema(&document);
        document
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        let _gone = self.process.kill();
        let _ended = self.process.wait();
    }
}

/// `/dev/shm`, if it has room for the tests and programs can run from it.
fn memory() -> Option<PathBuf> {
    const ROOM: u128 = 2 << 30;
    let path = Path::new("/dev/shm");
    let usage = statvfs(path).ok()?;
    let free = u128::from(usage.blocks_available()) * u128::from(usage.fragment_size());
    let is_restricted = usage
        .flags()
        .intersects(FsFlags::ST_NOEXEC | FsFlags::ST_RDONLY);
    (free >= ROOM && !is_restricted).then(|| path.to_owned())
}

/// A folder in `CLUSTER_TESTS_DIR`, or else in memory if possible. On a busy disk a flush outlasts
/// the cluster's time limit, and the new term that follows is not what most tests expect.
fn folder() -> Folder {
    let usual = Folder::new();
    let chosen = std::env::var_os("CLUSTER_TESTS_DIR").map(PathBuf::from);
    let Some(other) = chosen.or_else(memory) else {
        return usual;
    };
    let path = other.join(usual.0.file_name().unwrap());
    drop(usual);
    std::fs::create_dir_all(&path).unwrap();
    Folder(path)
}

fn said(output: &Output) -> Said {
    let document = serde_json::from_slice(&output.stdout).unwrap_or_else(|why| {
        let stderr = String::from_utf8_lossy(&output.stderr);
        panic!("{why}: {output:?}: {stderr}")
    });
    hold_to_schema(&document);
    let code = output.status.code().unwrap();
    Said { code, document }
}

/// The process that listens at this socket.
fn listener(socket: &Path) -> Option<Pid> {
    let stream = UnixStream::connect(socket).ok()?;
    let peer = getsockopt(&stream, PeerCredentials).ok()?;
    Some(Pid::from_raw(peer.pid()))
}

/// The state and the parent of a process.
fn standing(process: Pid) -> Option<(char, i32)> {
    let text = std::fs::read_to_string(format!("/proc/{process}/stat")).ok()?;
    let mut words = text.rsplit_once(')')?.1.split_whitespace();
    Some((words.next()?.chars().next()?, words.next()?.parse().ok()?))
}

/// A killed process is a zombie as soon as its first thread has ended, but it holds its locks and ports until the last one has.
fn is_gone(process: Pid) -> bool {
    let threads = std::fs::read_dir(format!("/proc/{process}/task"));
    let has_ended = standing(process).is_none_or(|(state, _)| matches!(state, 'Z' | 'X'));
    has_ended && threads.map_or(0, Iterator::count) <= 1
}

/// All descendants of a process.
fn below(process: Pid) -> Vec<Pid> {
    let entries = std::fs::read_dir("/proc").unwrap().map_while(Result::ok);
    let numbers = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    let all: Vec<(Pid, i32)> = numbers
        .filter_map(|number| {
            let one = Pid::from_raw(number);
            Some((one, standing(one)?.1))
        })
        .collect();
    let mut found = vec![process];
    let mut next = 0;
    while let Some(parent) = found.get(next).copied() {
        let children = all.iter().filter(|(_, of)| *of == parent.as_raw());
        found.extend(children.map(|(child, _)| *child));
        next += 1;
    }
    found.split_off(1)
}

/// Looks until there is something to see.
pub(crate) fn until<T>(what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    let began = Instant::now();
    loop {
        if let Some(seen) = look() {
            return seen;
        }
        assert!(
            began.elapsed() < PATIENCE,
            "{NO_PROGRESS}: waited for {what} in vain"
        );
        std::thread::sleep(Duration::from_millis(10));
    }
}
