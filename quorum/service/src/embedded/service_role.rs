//! The process that runs an embedded node's service.
//!
//! Its standard input is a socket to the application. It writes [`Report`]s there, and stops when
//! the application closes the socket or dies.

use crate::runtime::Service;
use quorum_arbiter::host::host_files;
use quorum_arbiter::host::node_files::Places;
use quorum_arbiter::keeper::default_sigchld;
use quorum_arbiter::process::threads;
use scsi::host::lock_file;
use scsi::host::lock_file::Sharing;
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// The hidden first argument that makes a program run the service.
pub(super) const ROLE: &str = "keep-node";

/// How long a service may take to stop cleanly.
pub(super) const STOP_TIMEOUT: Duration = Duration::from_secs(5);

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A line to the application. Both ends run the same executable, so the format may change.
#[derive(Serialize, Deserialize)]
pub(super) enum Report {
    Serving,
    NotStarted(String),
    Event { kind: String, text: String },
    Ended { restart: bool },
}

pub(super) fn run() -> io::Result<()> {
    let mut application = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    // Fails unless standard input is a socket.
    application.peer_addr()?;
    // A child that inherited the socket would hide the death of this process.
    nix::unistd::dup2_stdin(File::open("/dev/null")?)?;
    default_sigchld()?;
    crate::inheritance::shield_children();
    let reporter = Reporter(Arc::new(Mutex::new(application.try_clone()?)));
    let service = match open() {
        Ok(service) => service,
        Err(why) => return reporter.send(&Report::NotStarted(why.to_string())),
    };
    let stopper = service.stopper();
    threads::spawn::<()>("application", move || {
        let _closed = io::copy(&mut application, &mut io::sink());
        stopper.stop();
        std::thread::sleep(STOP_TIMEOUT);
        std::process::exit(1)
    })?;
    reporter.send(&Report::Serving)?;
    forward_events(&service, reporter.clone())?;
    let restart = service.run();
    let _application_is_gone = reporter.send(&Report::Ended { restart });
    Ok(())
}

fn open() -> io::Result<Service> {
    let places = host_files().map_or_else(Places::of_host, |root| Places::under(&root));
    wait_for_predecessor(&places)?;
    Service::open(&places, "/proc/self/exe".into()).map_err(io::Error::other)
}

/// Waits until the service of an application that has just died has exited.
fn wait_for_predecessor(places: &Places) -> io::Result<()> {
    let in_use = || io::Error::other("another process already runs this node");
    let path = places.run.join("embedded.lock");
    let lock = match lock_file::take(&path, Sharing::Exclusive, 2 * STOP_TIMEOUT) {
        Err(why) if why.kind() == io::ErrorKind::WouldBlock => return Err(in_use()),
        taken => taken?,
    };
    // The ports stay open until this process exits, and so must the lock.
    std::mem::forget(lock);
    // `qctl serve` does not take the lock.
    UnixStream::connect(places.socket()).map_or(Ok(()), |_| Err(in_use()))
}

/// Copies the journal's events to the application. A slow application blocks only that thread.
fn forward_events(service: &Service, reporter: Reporter) -> io::Result<()> {
    let mut events = service.cx.journal.reader_from_now();
    let forward = move || -> io::Result<()> {
        loop {
            if let Some(event) = events.next(Duration::from_mins(1)) {
                let (kind, text) = (event.kind, event.text);
                reporter.send(&Report::Event { kind, text })?;
            } else {
                // A closed journal returns at once.
                std::thread::sleep(POLL_INTERVAL);
            }
        }
    };
    threads::spawn("events", forward).map(drop)
}

#[derive(Clone)]
struct Reporter(Arc<Mutex<UnixStream>>);

impl Reporter {
    fn send(&self, report: &Report) -> io::Result<()> {
        let line = serde_json::to_string(report)? + "\n";
        let mut socket = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        socket.write_all(line.as_bytes())
    }
}
