//! A cluster of three `qctl` services on loopback addresses. The services share a file-backed
//! emulated disk.

use super::client::Client;
use super::cpu_usage::UsageByThread;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

const NODES: [&str; 3] = ["a", "b", "c"];

/// A running cluster. Dropping it kills its processes and removes its files.
pub(crate) struct Cluster {
    program: PathBuf,
    dir: PathBuf,
    targets: Vec<Child>,
    /// Distinguishes the clusters of one run.
    number: usize,
}

impl Cluster {
    pub(crate) fn start(program: &Path, dir: &Path, disks: u8) -> io::Result<Self> {
        static NEXT_CLUSTER_NUMBER: AtomicUsize = AtomicUsize::new(0);
        let number = NEXT_CLUSTER_NUMBER.fetch_add(1, Ordering::Relaxed);
        let cluster_dir = dir.join(format!("qctl-changes-{number}-{}", std::process::id()));
        fs::create_dir(&cluster_dir)?;
        let mut cluster = Self {
            program: program.to_owned(),
            dir: cluster_dir,
            targets: Vec::new(),
            number,
        };
        let names = (0..disks).map(|number| cluster.serve_disk(number));
        let names = names.collect::<io::Result<Vec<_>>>()?;
        let [first, others @ ..] = NODES;
        let mut create = vec!["cluster", "create", "bench", "--yes"];
        create.extend(names.iter().flat_map(|disk| ["--disk", disk]));
        cluster.run(first, &create, "")?;
        for node in others {
            let token = cluster.run(first, &["cluster", "invite"], "")?;
            cluster.run(node, &["cluster", "join"], &token)?;
        }
        Ok(cluster)
    }

    /// Connects a client whose changes are complete when all nodes have applied them.
    pub(crate) fn client(&self) -> io::Result<Client> {
        self.connect(|entries| request_body(entries, ""))
    }

    /// Connects a client whose changes are complete when they are durable.
    pub(crate) fn at_once_client(&self) -> io::Result<Client> {
        self.connect(|entries| request_body(entries, r#""at_once":true,"#))
    }

    /// Connects to the first node, which is the owner.
    fn connect(&self, body: fn(&[(String, String)]) -> String) -> io::Result<Client> {
        let socket = self.dir.join(NODES[0]).join("run/qctl.sock");
        Ok(Client::new(UnixStream::connect(socket)?, "/config", body))
    }

    /// Starts a target that serves the disk, and returns the disk's URL.
    fn serve_disk(&mut self, number: u8) -> io::Result<String> {
        let stdout_path = self.dir.join("listening");
        let target = Command::new(&self.program)
            .args(["--json", "target", "serve", "--size=64MiB"])
            .arg("--listen=127.0.0.1:0")
            .arg(format!(
                "--file={}",
                self.dir.join(format!("disk{number}")).display()
            ))
            .stdin(Stdio::null())
            .stdout(File::create(&stdout_path)?)
            .spawn()?;
        self.targets.push(target);
        let until = Instant::now() + Duration::from_secs(10);
        while Instant::now() < until {
            let text = fs::read_to_string(&stdout_path)?;
            let url = text.split("\"url\":\"").nth(1);
            if let Some((url, _)) = url.and_then(|rest| rest.split_once('"')) {
                return Ok(url.to_owned());
            }
            std::thread::sleep(Duration::from_millis(10));
        }
        Err(io::Error::other("the emulated disk is not served"))
    }

    /// Runs `qctl ARGS` on `node` and returns its standard output.
    fn run(&self, node: &str, args: &[&str], input: &str) -> io::Result<String> {
        let mut command = Command::new(&self.program);
        command.args(args);
        if input.is_empty() == (args[1] == "create") {
            let [.., high, low] = std::process::id().to_be_bytes();
            let number = 1 + NODES.iter().take_while(|one| **one != node).count();
            let number = number + 10 * self.number;
            let address = format!("127.{high}.{low}.{number}:47000");
            command.args(["--name", node, "--address", &address]);
        }
        let mut child = command
            .env("QCTL_HOST_FILES", self.dir.join(node))
            .env("QCTL_INITIATOR", format!("iqn.2026-01.local.bench:{node}"))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()?;
        if let Some(mut stdin) = child.stdin.take() {
            stdin.write_all(input.as_bytes())?;
        }
        let output = child.wait_with_output()?;
        if output.status.success() {
            return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
        }
        let why = String::from_utf8_lossy(&output.stderr);
        Err(io::Error::other(format!("qctl {}: {why}", args.join(" "))))
    }

    /// Returns the CPU usage so far of each thread in the node and disk processes.
    pub(crate) fn cpu_usage(&self) -> UsageByThread {
        let mut parts = UsageByThread::default();
        for (number, label) in self.processes() {
            parts.add_process(&label, &Path::new("/proc").join(number));
        }
        parts
    }

    /// Lists the cluster's service, monitor and disk target processes. Each one's command line
    /// contains the cluster's directory, followed by the name of its node or disk.
    fn processes(&self) -> Vec<(String, String)> {
        let cluster_dir = format!("{}/", self.dir.display());
        let label = |path: &Path| {
            let words = fs::read(path.join("cmdline")).unwrap_or_default();
            let words = String::from_utf8_lossy(&words);
            let (_, behind) = words.split_once(&cluster_dir)?;
            behind.split(['/', '\0']).next().map(str::to_owned)
        };
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        let processes = entries.filter_map(|entry| {
            let number = entry.file_name().to_str()?.parse::<u32>().ok()?;
            let is_other = number != std::process::id();
            is_other.then_some((number.to_string(), label(&entry.path())?))
        });
        processes.collect()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        let processes = self.processes().into_iter().map(|(number, _)| number);
        // Best effort: anything that cannot be killed or removed remains visible in the directory.
        drop(Command::new("kill").arg("-KILL").args(processes).status());
        for mut target in self.targets.drain(..) {
            drop(target.wait());
        }
        drop(fs::remove_dir_all(&self.dir));
    }
}

fn request_body(entries: &[(String, String)], terms: &str) -> String {
    let entries = entries.iter();
    let entries: Vec<String> = entries
        .map(|(key, value)| format!("\"apps/bench/{key}\":\"{value}\""))
        .collect();
    format!("{{{terms}\"entries\":{{{}}}}}", entries.join(","))
}
