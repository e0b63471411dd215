//! Three services on loopback addresses, which host their quorum disks in memory.

use super::{Figure, group_name, median_ms};
use std::fs;
use std::io::{self, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

const OWNER: &str = "a";
const MEMBER: &str = "b";
/// The member that plans each `config apply`, and keeps the memory which that takes.
const APPLIER: &str = "c";

const CHANGES: usize = 501;
const QUERIES: usize = 9;

/// A running cluster. Dropping it kills its processes and removes its files.
pub(crate) struct Services {
    program: PathBuf,
    dir: PathBuf,
}

impl Services {
    pub(crate) fn start(program: &Path) -> io::Result<Self> {
        let dir = PathBuf::from(format!("/dev/shm/qctl-groups-{}", std::process::id()));
        fs::create_dir(&dir)?;
        let services = Self {
            program: program.to_owned(),
            dir,
        };
        let [.., high, low] = std::process::id().to_be_bytes();
        for (node, number) in [OWNER, MEMBER, APPLIER].into_iter().zip(1..) {
            let identity = format!("--name {node} --address 127.{high}.{low}.{number}:47000");
            if node == OWNER {
                services.run(node, &format!("cluster create bench --yes {identity}"), &[])?;
            } else {
                let token = services.run(OWNER, "cluster invite", &[])?;
                services.run(node, &format!("cluster join {identity}"), &token)?;
            }
        }
        Ok(services)
    }

    /// Grows the cluster to this many groups, and measures it.
    pub(crate) fn measure(&self, groups: usize) -> io::Result<Vec<Figure>> {
        let mut file = b"cluster = 'bench'\n".to_vec();
        for name in (0..groups).map(group_name) {
            writeln!(file, "[groups.{name}]\nwanted = false\nmemory = 1024")?;
            writeln!(file, "[groups.{name}.resources.main]\nkind = 'command'")?;
            writeln!(file, "parameters.command = '/bin/sleep infinity'")?;
        }
        fs::write(self.dir.join("groups.toml"), file)?;
        let apply = median_ms(1, |_| {
            self.run(APPLIER, "config apply groups.toml --yes", &[])
        })?;
        // A change is answered when it is durable and all three nodes have applied it.
        let change = median_ms(CHANGES, |run| {
            let request = format!("POST /v1/groups/{}/set", group_name(run * groups / CHANGES));
            self.request(
                &request,
                &format!(r#"{{"settings":{{"description":"{groups}.{run}"}}}}"#),
            )
        })?;
        let command_ms = |line| median_ms(QUERIES, |_| self.run(OWNER, line, &[]));
        Ok(vec![
            ("change_ms", change),
            ("status_ms", command_ms("status")?),
            (
                "status_http_ms",
                median_ms(QUERIES, |_| self.request("GET /v1/status", ""))?,
            ),
            ("plan_node_fails_ms", command_ms("plan node-fails b")?),
            ("config_apply_ms", apply),
            ("resident_mb", self.resident_mb(OWNER)?),
            ("member_resident_mb", self.resident_mb(MEMBER)?),
            ("applier_resident_mb", self.resident_mb(APPLIER)?),
        ])
    }

    /// Creates a file that commands can name.
    pub(crate) fn write(&self, name: &str, text: &str) -> io::Result<()> {
        fs::write(self.dir.join(name), text)
    }

    pub(crate) fn run_on_owner(&self, line: &str) -> io::Result<Vec<u8>> {
        self.run(OWNER, line, &[])
    }

    /// Returns the process id of the owner's service.
    pub(crate) fn owner_id(&self) -> io::Result<String> {
        self.process_id(OWNER)
    }

    fn process_id(&self, node: &str) -> io::Result<String> {
        let argument = format!("{}\0", self.dir.join(node).display());
        let id = processes_with(&argument).next();
        id.ok_or_else(|| io::Error::other(format!("{node} is not running")))
    }

    /// Sends an HTTP request to the owner, and reads the whole response.
    fn request(&self, line: &str, body: &str) -> io::Result<()> {
        let mut stream = UnixStream::connect(self.dir.join(OWNER).join("run/qctl.sock"))?;
        let headers = format!(
            "host: qctl\r\nconnection: close\r\ncontent-length: {}",
            body.len()
        );
        stream.write_all(format!("{line} HTTP/1.1\r\n{headers}\r\n\r\n{body}").as_bytes())?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        if response.starts_with("HTTP/1.1 200 ") {
            return Ok(());
        }
        Err(io::Error::other(response))
    }

    /// Runs `qctl LINE` on `node`, and returns its standard output.
    fn run(&self, node: &str, line: &str, input: &[u8]) -> io::Result<Vec<u8>> {
        /// The exit code of `status` while the cluster still adds the disks of its new nodes.
        const DEGRADED: i32 = 36;
        let mut child = Command::new(&self.program)
            .args(line.split(' '))
            .current_dir(&self.dir)
            .env("QCTL_HOST_FILES", self.dir.join(node))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()?;
        if let Some(mut stdin) = child.stdin.take() {
            stdin.write_all(input)?;
        }
        let output = child.wait_with_output()?;
        if matches!(output.status.code(), Some(0 | DEGRADED)) {
            return Ok(output.stdout);
        }
        let why = String::from_utf8_lossy(&output.stderr);
        Err(io::Error::other(format!("qctl {line}: {why}")))
    }

    /// Returns the resident memory of a node's service, including the program's own pages.
    fn resident_mb(&self, node: &str) -> io::Result<f64> {
        let status = fs::read_to_string(format!("/proc/{}/status", self.process_id(node)?))?;
        let rest = status.split_once("VmRSS:").unwrap_or_default().1;
        let kib = rest.split_whitespace().next().unwrap_or_default();
        let kib: f64 = kib.parse().map_err(io::Error::other)?;
        Ok(kib * 1024.0 / 1e6)
    }
}

impl Drop for Services {
    fn drop(&mut self) {
        let dir = format!("{}/", self.dir.display());
        // Best effort: anything that cannot be killed or removed remains visible in the directory.
        drop(
            Command::new("kill")
                .arg("-KILL")
                .args(processes_with(&dir))
                .status(),
        );
        drop(fs::remove_dir_all(&self.dir));
    }
}

/// Returns the ids of the processes whose command line contains `text`.
fn processes_with(text: &str) -> impl Iterator<Item = String> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(move |entry| {
        let line = fs::read_to_string(entry.path().join("cmdline")).ok()?;
        entry
            .file_name()
            .into_string()
            .ok()
            .filter(|_| line.contains(text))
    })
}
