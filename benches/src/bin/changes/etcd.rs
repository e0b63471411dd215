//! Three etcd servers on loopback, accessed through HTTP and JSON like our service.

use super::client::Client;
use data_encoding::BASE64;
use std::fs;
use std::io::{self, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// Base ports, assumed to be free on a benchmark machine.
const CLIENT_PORT: u16 = 23_790;
const PEER_PORT: u16 = 23_800;

/// A running etcd cluster. Dropping it kills the servers and removes their files.
pub(crate) struct Etcd {
    servers: Vec<Child>,
    data_dir: PathBuf,
}

impl Etcd {
    /// Starts the servers. Returns `None` if etcd is not installed.
    pub(crate) fn start(dir: &Path) -> io::Result<Option<Self>> {
        let data_dir = dir.join(format!("etcd-changes-{}", std::process::id()));
        let all: Vec<String> = (1..=3)
            .map(|number| format!("n{number}=http://127.0.0.1:{}", PEER_PORT + number))
            .collect();
        let mut etcd = Self {
            servers: Vec::new(),
            data_dir,
        };
        for number in 1..=3 {
            let client = format!("http://127.0.0.1:{}", CLIENT_PORT + number);
            let peer = format!("http://127.0.0.1:{}", PEER_PORT + number);
            let server = Command::new("etcd")
                .args(["--name", &format!("n{number}"), "--log-level", "error"])
                .arg("--data-dir")
                .arg(etcd.data_dir.join(format!("n{number}")))
                .args(["--listen-client-urls", &client])
                .args(["--advertise-client-urls", &client])
                .args(["--listen-peer-urls", &peer])
                .args(["--initial-advertise-peer-urls", &peer])
                .args(["--initial-cluster", &all.join(",")])
                .stdin(Stdio::null())
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .spawn();
            match server {
                Ok(server) => etcd.servers.push(server),
                Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
                Err(error) => return Err(error),
            }
        }
        let until = Instant::now() + Duration::from_secs(30);
        let entry = [("ready".to_owned(), "yes".to_owned())];
        while etcd
            .client()
            .and_then(|mut client| client.set(&entry))
            .is_err()
        {
            if Instant::now() > until {
                return Err(io::Error::other("etcd does not answer"));
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        Ok(Some(etcd))
    }

    pub(crate) fn version(&self) -> io::Result<String> {
        let (_, status) = self.leader()?;
        Ok(field(&status, "version").unwrap_or("unknown").to_owned())
    }

    /// Returns the leader's client port and status document.
    fn leader(&self) -> io::Result<(u16, String)> {
        for port in (CLIENT_PORT + 1..).take(self.servers.len()) {
            let mut stream = TcpStream::connect(("127.0.0.1", port))?;
            stream.set_read_timeout(Some(Duration::from_secs(10)))?;
            stream.write_all(
                b"POST /v3/maintenance/status HTTP/1.0\r\ncontent-length: 2\r\n\r\n{}",
            )?;
            let status = io::read_to_string(stream)?;
            let leader = field(&status, "leader");
            if leader.is_some() && leader == field(&status, "member_id") {
                return Ok((port, status));
            }
        }
        Err(io::Error::other(
            "etcd has no leader; measure on a quieter machine",
        ))
    }

    /// Connects a client to the leader. A follower would add a hop that the owner's clients lack.
    pub(crate) fn client(&self) -> io::Result<Client> {
        let (port, _) = self.leader()?;
        let stream = TcpStream::connect(("127.0.0.1", port))?;
        stream.set_nodelay(true)?;
        Ok(Client::new(stream, "/v3/kv/txn", request_body))
    }
}

impl Drop for Etcd {
    fn drop(&mut self) {
        for server in &mut self.servers {
            // Ignore errors: the server may already have exited.
            drop(server.kill());
            drop(server.wait());
        }
        drop(fs::remove_dir_all(&self.data_dir));
    }
}

/// Returns the value of a string field in compact JSON.
fn field<'a>(json: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = json.split_once(&format!("\"{name}\":\""))?;
    rest.split('"').next()
}

fn request_body(entries: &[(String, String)]) -> String {
    let put = |(key, value): &(String, String)| {
        let (key, value) = (
            BASE64.encode(key.as_bytes()),
            BASE64.encode(value.as_bytes()),
        );
        format!("{{\"requestPut\":{{\"key\":\"{key}\",\"value\":\"{value}\"}}}}")
    };
    let puts: Vec<String> = entries.iter().map(put).collect();
    format!("{{\"success\":[{}]}}", puts.join(","))
}
