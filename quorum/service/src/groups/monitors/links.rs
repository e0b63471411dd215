//! The connections to this node's monitors: the common monitor, and a dedicated monitor for each
//! resource that needs one.
//!
//! Each monitor is started or contacted on a separate thread, so that waiting for one never delays
//! lease renewals to the others.

use quorum_core::Instant;
use quorum_resources::monitor::{Client, MonitorUpdate, siblings};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The name of the monitor shared by all resources that do not need a dedicated one.
pub(super) const COMMON_MONITOR: &str = "monitor";

/// Delay before an unreachable monitor is tried again.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// An event on a connection.
#[derive(Debug)]
pub(super) enum LinkEvent {
    Connected(Client),
    Unreachable(String),
    ResourceUpdate(MonitorUpdate),
}

/// An event with the monitor's name and the connection's number.
pub(super) type LinkMessage = (String, u64, LinkEvent);

type Callback = Arc<dyn Fn(LinkMessage) + Send + Sync>;

/// The connected monitors. Extending their deadline never blocks on any of them.
#[derive(Clone, Debug, Default)]
pub(super) struct ConnectedMonitors(Arc<Mutex<Clients>>);

#[derive(Debug, Default)]
struct Clients {
    by_name: BTreeMap<String, Arc<Client>>,
    /// The common deadline of all running resources.
    until: Instant,
}

impl ConnectedMonitors {
    fn lock(&self) -> MutexGuard<'_, Clients> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The deadline that the monitors were last given.
    pub(super) fn common_deadline(&self) -> Instant {
        self.lock().until
    }

    pub(super) fn client(&self, name: &str) -> Option<Arc<Client>> {
        self.lock().by_name.get(name).cloned()
    }

    pub(super) fn prolong_all(&self, until: Instant) {
        let mut clients = self.lock();
        clients.until = until;
        for client in clients.by_name.values() {
            // Ignore errors: the monitor's connection reports when the monitor is gone.
            let _gone = client.prolong_all(until);
        }
    }
}

/// The socket of the monitor with this name.
pub(super) fn socket_in(dir: &Path, name: &str) -> PathBuf {
    dir.join(format!("{name}.sock"))
}

pub(super) struct Links {
    program: PathBuf,
    dir: PathBuf,
    emit: Callback,
    /// The number of the current connection to each monitor, which may not be established yet.
    links: BTreeMap<String, u64>,
    connected: ConnectedMonitors,
    count: u64,
}

impl Links {
    /// `socket` is the common monitor's socket. The other sockets are in the same directory.
    pub(super) fn new(
        program: PathBuf,
        socket: &Path,
        emit: impl Fn(LinkMessage) + Send + Sync + 'static,
    ) -> Self {
        Self {
            program,
            dir: socket.parent().unwrap_or(socket).to_owned(),
            emit: Arc::new(emit),
            links: BTreeMap::new(),
            connected: ConnectedMonitors::default(),
            count: 0,
        }
    }

    pub(super) fn connected(&self) -> ConnectedMonitors {
        self.connected.clone()
    }

    /// Returns the common monitor, and every monitor that may remain from an earlier run of the
    /// service.
    pub(super) fn known_monitors(&self) -> Vec<String> {
        let sockets = siblings(&self.socket(COMMON_MONITOR)).into_iter();
        let names = sockets.filter_map(|socket| Some(socket.file_stem()?.to_str()?.to_owned()));
        names.collect()
    }

    fn socket(&self, name: &str) -> PathBuf {
        socket_in(&self.dir, name)
    }

    /// Connects to the monitor, starting it if necessary. Does nothing if a connection exists or is
    /// being made.
    pub(super) fn connect(&mut self, name: &str) {
        if !self.links.contains_key(name) {
            self.connect_after(name, Duration::ZERO);
        }
    }

    /// Like `connect`, after a delay, for a monitor that is gone or was unreachable.
    pub(super) fn reconnect(&mut self, name: &str) {
        self.connect_after(name, RETRY_DELAY);
    }

    fn connect_after(&mut self, name: &str, after: Duration) {
        self.count += 1;
        let (number, emit) = (self.count, Arc::clone(&self.emit));
        self.connected.lock().by_name.remove(name);
        self.links.insert(name.to_owned(), number);
        let socket = self.socket(name);
        let (program, name) = (self.program.clone(), name.to_owned());
        let (to, of) = (Arc::clone(&emit), name.clone());
        let begun = std::thread::Builder::new()
            .name("monitor".into())
            .spawn(move || {
                std::thread::sleep(after);
                let (updates_to, update_of) = (Arc::clone(&to), of.clone());
                let on_update = move |update| {
                    updates_to((update_of.clone(), number, LinkEvent::ResourceUpdate(update)));
                };
                let connected = Client::launch(&program, &socket, on_update);
                to((
                    of,
                    number,
                    match connected {
                        Ok(client) => LinkEvent::Connected(client),
                        Err(why) => LinkEvent::Unreachable(why.to_string()),
                    },
                ));
            });
        if let Err(why) = begun {
            emit((name, number, LinkEvent::Unreachable(why.to_string())));
        }
    }

    /// Returns the common deadline. A monitor that connected after the last extension does not know
    /// this deadline yet.
    pub(super) fn common_deadline(&self) -> Instant {
        self.connected.common_deadline()
    }

    /// Returns whether `number` identifies the current connection to this monitor.
    pub(super) fn is_current(&self, name: &str, number: u64) -> bool {
        self.links.get(name) == Some(&number)
    }

    pub(super) fn on_connected(&self, name: &str, client: Client) {
        let client = Arc::new(client);
        self.connected
            .lock()
            .by_name
            .insert(name.to_owned(), client);
    }

    /// Returns the monitors that are connected or being connected.
    pub(super) fn names(&self) -> impl Iterator<Item = &String> {
        self.links.keys()
    }

    /// Disconnects from a monitor that is no longer needed. It exits once it has no resources.
    pub(super) fn disconnect(&mut self, name: &str) {
        self.links.remove(name);
        self.connected.lock().by_name.remove(name);
    }

    pub(super) fn client(&self, name: &str) -> Option<Arc<Client>> {
        self.connected.client(name)
    }

    /// Pings all monitors, kills those that have missed `missed_max` pings, and returns their
    /// names.
    pub(super) fn kill_hung(&self, missed_max: u32) -> Vec<String> {
        let connected = self.connected.lock();
        let hang = connected
            .by_name
            .iter()
            .filter(|(_, client)| client.send_ping() == missed_max);
        hang.map(|(name, client)| {
            client.end_monitor();
            name.clone()
        })
        .collect()
    }
}
