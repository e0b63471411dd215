//! `qctl console`: serves the web console on the local machine's loopback address.

mod browser;
mod connection;

use crate::client::host::Host;
use browser::RedirectFile;
use connection::{Connection, ConnectionChange};
use nix::sys::signal::{SigSet, Signal};
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure};
use qctl_toolkit::common::output::{HEADING_STYLE, Report};
use quorum_service::http::console::{Gateway, GatewaySettings, LINK_LIFETIME};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use std::io::{self, BufRead, IsTerminal, Write};
use std::sync::mpsc::{self, SyncSender};
use std::time::Duration;

/// Interval between checks that the node still responds.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// `qctl console`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Prints a single-use link and serves the console on 127.0.0.1 until ^C. Press
Enter for another link. The console can start, stop, restart and move groups if
you can. Creating and editing them also needs --edit.

With --ssh, the console switches to another node if the current one fails. Host
names follow the pattern of the first: root@a.example.com, root@b.example.com.

Examples:
  qctl console --ssh root@a         on your laptop
  qctl console                      on a machine of the cluster
  qctl console --edit               also create and edit groups
  qctl console --read-only          for a wall display")]
pub(crate) struct Args {
    /// With --ssh: the ssh destinations of the other machines, if they cannot be guessed
    #[arg(long, value_name = "HOSTS", value_delimiter = ',')]
    fallback: Vec<String>,
    /// The port on 127.0.0.1 (default: any free port)
    #[arg(long, value_name = "PORT")]
    port: Option<u16>,
    /// Refuse every change
    #[arg(long)]
    read_only: bool,
    /// Allow creating and editing groups, which is as powerful as a root shell on every node
    #[arg(long, conflicts_with = "read_only")]
    edit: bool,
    /// Only print the link; do not start a browser
    #[arg(long)]
    no_open: bool,
    #[command(flatten)]
    host: Host,
}

impl Args {
    /// Serves the console until a signal terminates the program.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let mut connection = self.connect(context)?;
        let own = self.host.places().socket();
        let settings = GatewaySettings {
            port: self.port.unwrap_or(0),
            socket: connection
                .as_ref()
                .map_or(own, |connection| connection.socket().to_owned()),
            read_only: self.read_only,
            edit: self.edit,
        };
        let gateway = Gateway::start(settings).map_err(|why| {
            let port = self.port.map(|port| format!(":{port}")).unwrap_or_default();
            let message = format!("cannot listen on 127.0.0.1{port}: {why}");
            Failure::new(
                Exit::CannotOpen,
                message,
                "choose another --port, or omit the option",
            )
        })?;
        context.output.event(&Link(new_console_link(&gateway)?))?;
        if self.edit {
            let warning = "with --edit, this link is as powerful as a root shell on every node";
            context.output.message(warning);
        }
        let mut opened = None;
        if io::stdout().is_terminal() && !context.output.is_json() {
            if !self.no_open {
                opened = RedirectFile::open_in_browser(&new_console_link(&gateway)?);
            }
            let keys = "the link works only once; press Enter for a new link, or ^C to quit";
            context.output.message(keys);
        }
        // Keep a sender here, so that the waits below still block after stdin reaches EOF.
        let (enter, entered) = mpsc::sync_channel(0);
        let reader_tx = enter.clone();
        std::thread::spawn(move || notify_on_enter(&reader_tx));
        loop {
            if entered.recv_timeout(POLL_INTERVAL).is_ok() {
                context.output.event(&Link(new_console_link(&gateway)?))?;
            }
            if !gateway.is_watched() {
                continue;
            }
            drop(opened.take());
            let Some(connection) = &mut connection else {
                continue;
            };
            match connection.reconnect_if_needed() {
                ConnectionChange::None => {}
                ConnectionChange::Switched(from, to) => {
                    gateway.switch_to(connection.socket());
                    let text = format!("the connection to {from} was lost; switched to {to}");
                    context.output.message(&text);
                }
                ConnectionChange::Lost(tried) => context.output.message(&format!(
                    "cannot reach {}; still trying. If ssh knows the nodes by other names, use --fallback HOST",
                    tried.join(", ")
                )),
            }
        }
    }

    /// Checks that a service responds, either through ssh or on this machine.
    fn connect(&self, context: &Context) -> Result<Option<Connection>, Failure> {
        match &context.global.ssh {
            Some(destination) => {
                Connection::open(&self.host, destination, &self.fallback).map(Some)
            }
            None if self.fallback.is_empty() => self.host.status().map(|_| None),
            None => Err(Failure::usage(
                "--fallback requires --ssh",
                "qctl console --ssh HOST --fallback OTHER",
            )),
        }
    }
}

fn new_console_link(gateway: &Gateway) -> Result<String, Failure> {
    gateway.link().map_err(|why| {
        let message = format!("cannot create a link: {why}");
        Failure::new(Exit::CannotOpen, message, "run the same command again")
    })
}

/// Sends a notification for each line on standard input, until EOF.
fn notify_on_enter(enter: &SyncSender<()>) {
    // With SIGTTIN blocked, a read in a background job fails instead of stopping the whole program.
    let _unblocked = SigSet::from_iter([Signal::SIGTTIN]).thread_block();
    loop {
        match io::stdin().lock().skip_until(b'\n') {
            Ok(0) => return,
            Ok(_) if enter.send(()).is_err() => return,
            Ok(_) => {}
            Err(_) => std::thread::sleep(POLL_INTERVAL),
        }
    }
}

struct Link(String);

/// A link to the page. One link is printed at startup, and another each time a line is read from
/// standard input.
#[derive(Serialize, JsonSchema)]
pub(crate) struct LinkDocument<'a> {
    /// The link, which only one browser can use.
    #[schemars(pattern(r"^http://127\.0\.0\.1:[0-9]+/#once="))]
    link: &'a str,
    /// How long the link remains valid.
    expires_in_s: u64,
}

impl Report for Link {
    fn schema(&self) -> &'static str {
        "cluster-console"
    }

    fn json(&self) -> Value {
        json!(LinkDocument {
            link: &self.0,
            expires_in_s: LINK_LIFETIME.as_secs()
        })
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        writeln!(page, "{HEADING_STYLE}{}{HEADING_STYLE:#}", self.0)
    }
}
