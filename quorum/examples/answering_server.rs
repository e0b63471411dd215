//! A resource type written in Rust: a server that counts as online when it accepts connections, not
//! merely when its process exists.
//!
//! ```sh
//! cargo build --release --package quorum --features cluster --example answering_server
//! qctl resource add db.server program command=/usr/local/bin/answering_server \
//!     server='/usr/sbin/db --port 5432' port=5432
//! ```
//!
//! The contract is in `docs/resources/own-types.md`. The program only reads and writes JSON, and links no
//! code from this project.

#![expect(clippy::print_stdout, reason = "standard output is its way to talk")]
#![expect(clippy::disallowed_methods, reason = "the cluster limits its time")]

use serde_json::{Value, json};
use std::error::Error;
use std::fs;
use std::net::{Ipv4Addr, TcpStream};
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode, Stdio};
use std::thread::sleep;
use std::time::Duration;

const EXIT_UNKNOWN_ACTION: u8 = 3;
const EXIT_NOT_ONLINE: u8 = 7;
const POLL_INTERVAL: Duration = Duration::from_millis(100);

fn main() -> Result<ExitCode, Box<dyn Error>> {
    let action = std::env::args().nth(1).unwrap_or_default();
    let call: Value = serde_json::from_reader(std::io::stdin())?;
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let given = |name: &str| text(&call["parameters"][name]);
    let pid_file = format!(
        "/run/answering-{}.{}",
        text(&call["group"]),
        text(&call["resource"])
    );
    let port = || given("port").parse::<u16>();
    match action.as_str() {
        "describe" => println!("{}", description()),
        "start" => {
            let port = port()?;
            let server = match running_server(&pid_file) {
                Some(runs) => Some(runs),
                None => start(&given("server"), &pid_file)?,
            };
            // A start does not time out while it keeps reporting progress.
            while !accepts_connections(port) {
                if !server.as_ref().is_some_and(Server::is_alive) {
                    return Ok(report_failure("it ended before it answered"));
                }
                println!(
                    "{}",
                    json!({ "progress": format!("it does not answer at port {port} yet") })
                );
                sleep(POLL_INTERVAL);
            }
        }
        "check" => match running_server(&pid_file) {
            None => return Ok(ExitCode::from(EXIT_NOT_ONLINE)),
            Some(_) if call["thorough"] == true && !accepts_connections(port()?) => {
                return Ok(report_failure("it runs, and does not answer"));
            }
            Some(_) => {}
        },
        "stop" => {
            if let Some(server) = running_server(&pid_file) {
                Command::new("kill").arg(&server.pid).status()?;
                // A server that never exits is killed when the stop times out.
                while server.is_alive() {
                    sleep(POLL_INTERVAL);
                }
            }
        }
        // The `clear` action is not needed. The server leaves only processes behind, and they are
        // dead by the time `clear` runs.
        _ => return Ok(ExitCode::from(EXIT_UNKNOWN_ACTION)),
    }
    Ok(ExitCode::SUCCESS)
}

fn description() -> Value {
    json!({ "description": {
        "about": "a server that is online when it answers at its port",
        "parameters": [
            { "name": "server", "about": "a line of shell", "required": true },
            { "name": "port", "about": "of TCP, on this host", "required": true },
        ],
        "seconds": { "check": 5 },
    } })
}

fn report_failure(why: &str) -> ExitCode {
    println!("{}", json!({ "outcome": why }));
    ExitCode::FAILURE
}

fn accepts_connections(port: u16) -> bool {
    TcpStream::connect((Ipv4Addr::LOCALHOST, port)).is_ok()
}

/// A process, identified by PID and start time because PIDs are reused.
#[derive(PartialEq)]
struct Server {
    pid: String,
    start_time: String,
}

impl Server {
    fn find(pid: &str) -> Option<Self> {
        let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
        let (_name, fields) = stat.rsplit_once(") ")?;
        let fields: Vec<&str> = fields.split(' ').collect();
        let has_ended = fields[0] == "Z";
        let server = Self {
            pid: pid.to_owned(),
            start_time: (*fields.get(19)?).to_owned(),
        };
        (!has_ended).then_some(server)
    }

    fn is_alive(&self) -> bool {
        Self::find(&self.pid).as_ref() == Some(self)
    }
}

/// Starts the server. Returns `None` if it exits immediately.
fn start(server: &str, pid_file: &str) -> std::io::Result<Option<Server>> {
    let child = Command::new("sh")
        .args(["-c", &format!("exec {server}")])
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .process_group(0)
        .spawn()?;
    let server = Server::find(&child.id().to_string());
    if let Some(Server {
        pid,
        start_time: begun,
    }) = &server
    {
        fs::write(pid_file, format!("{pid} {begun}"))?;
    }
    Ok(server)
}

/// Returns the server recorded in the PID file, if it is still running.
fn running_server(pid_file: &str) -> Option<Server> {
    let text = fs::read_to_string(pid_file).ok()?;
    let (pid, start_time) = text.split_once(' ')?;
    Server::find(pid).filter(|server| server.start_time == start_time)
}
