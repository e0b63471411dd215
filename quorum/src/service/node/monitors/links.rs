//! The connections to this node's monitors: a common monitor, and one for each resource that needs
//! its own.
//!
//! Each monitor is started or contacted on a separate thread, so that waiting for one never delays
//! lease renewals to the others.

use crate::monitor::{Client, News, siblings};
use quorum_core::Instant;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The monitor of all resources that do not need their own.
pub(super) const COMMON: &str = "monitor";

/// Delay before an unreachable monitor is tried again.
const AGAIN: Duration = Duration::from_millis(500);

/// An event on a connection.
#[derive(Debug)]
pub(super) enum Brought {
    Reached(Client),
    Unreachable(String),
    News(News),
}

/// An event with the monitor's name and the connection's number.
pub(super) type Letter = (String, u64, Brought);

type Tell = Arc<dyn Fn(Letter) + Send + Sync>;

/// The connected monitors. Extending their deadline never blocks on any of them.
#[derive(Clone, Debug, Default)]
pub(super) struct Reached(Arc<Mutex<Clients>>);

#[derive(Debug, Default)]
struct Clients {
    by_name: BTreeMap<String, Arc<Client>>,
    /// The common deadline of all running resources.
    until: Instant,
}

impl Reached {
    fn lock(&self) -> MutexGuard<'_, Clients> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The deadline that the monitors were last given.
    pub(super) fn until(&self) -> Instant {
        self.lock().until
    }

    pub(super) fn client(&self, name: &str) -> Option<Arc<Client>> {
        self.lock().by_name.get(name).cloned()
    }

    pub(super) fn prolong_all(&self, until: Instant) {
        let mut clients = self.lock();
        clients.until = until;
        for client in clients.by_name.values() {
            // A monitor that is gone is reported through its own connection.
            let _gone = client.prolong_all(until);
        }
    }
}

/// The socket of the monitor with this name.
pub(super) fn socket_in(folder: &Path, name: &str) -> PathBuf {
    folder.join(format!("{name}.sock"))
}

pub(super) struct Links {
    program: PathBuf,
    folder: PathBuf,
    tell: Tell,
    /// The number of the current connection to each monitor, which may not be established yet.
    links: BTreeMap<String, u64>,
    reached: Reached,
    count: u64,
}

impl Links {
    /// `socket` is the common monitor's socket. The other sockets are in the same directory.
    pub(super) fn new(
        program: PathBuf,
        socket: &Path,
        tell: impl Fn(Letter) + Send + Sync + 'static,
    ) -> Self {
        Self {
            program,
            folder: socket.parent().unwrap_or(socket).to_owned(),
            tell: Arc::new(tell),
            links: BTreeMap::new(),
            reached: Reached::default(),
            count: 0,
        }
    }

    pub(super) fn all_reached(&self) -> Reached {
        self.reached.clone()
    }

    /// Every monitor that an earlier service may have left, and the common one.
    pub(super) fn known(&self) -> Vec<String> {
        let sockets = siblings(&self.socket(COMMON)).into_iter();
        let names = sockets.filter_map(|socket| Some(socket.file_stem()?.to_str()?.to_owned()));
        names.collect()
    }

    fn socket(&self, name: &str) -> PathBuf {
        socket_in(&self.folder, name)
    }

    /// Connects to the monitor or starts it, unless that has already begun.
    pub(super) fn reach(&mut self, name: &str) {
        if !self.links.contains_key(name) {
            self.begin(name, Duration::ZERO);
        }
    }

    /// Like `connect`, after a delay, for a monitor that is gone or was unreachable.
    pub(super) fn reach_again(&mut self, name: &str) {
        self.begin(name, AGAIN);
    }

    fn begin(&mut self, name: &str, after: Duration) {
        self.count += 1;
        let (number, tell) = (self.count, Arc::clone(&self.tell));
        self.reached.lock().by_name.remove(name);
        self.links.insert(name.to_owned(), number);
        let socket = self.socket(name);
        let (program, name) = (self.program.clone(), name.to_owned());
        let (to, of) = (Arc::clone(&tell), name.clone());
        let begun = std::thread::Builder::new()
            .name("monitor".into())
            .spawn(move || {
                std::thread::sleep(after);
                let (news_to, news_of) = (Arc::clone(&to), of.clone());
                let hear = move |news| news_to((news_of.clone(), number, Brought::News(news)));
                let reached = Client::launch(&program, &socket, hear);
                to((
                    of,
                    number,
                    match reached {
                        Ok(client) => Brought::Reached(client),
                        Err(why) => Brought::Unreachable(why.to_string()),
                    },
                ));
            });
        if let Err(why) = begun {
            tell((name, number, Brought::Unreachable(why.to_string())));
        }
    }

    /// Returns the common deadline. A monitor that connects after an extension has not received it
    /// yet.
    pub(super) fn until(&self) -> Instant {
        self.reached.until()
    }

    /// Returns whether `number` identifies the current connection to this monitor.
    pub(super) fn is_present(&self, name: &str, number: u64) -> bool {
        self.links.get(name) == Some(&number)
    }

    pub(super) fn reached(&self, name: &str, client: Client) {
        let client = Arc::new(client);
        self.reached.lock().by_name.insert(name.to_owned(), client);
    }

    /// Returns the monitors that are connected or being connected.
    pub(super) fn names(&self) -> impl Iterator<Item = &String> {
        self.links.keys()
    }

    /// Disconnects from a monitor that is no longer needed. It exits once it has no resources.
    pub(super) fn leave(&mut self, name: &str) {
        self.links.remove(name);
        self.reached.lock().by_name.remove(name);
    }

    pub(super) fn client(&self, name: &str) -> Option<Arc<Client>> {
        self.reached.client(name)
    }

    /// Pings all monitors, kills those that have missed `missed_max` pings, and returns their
    /// names.
    pub(super) fn end_hanging(&self, knocks_max: u32) -> Vec<String> {
        let reached = self.reached.lock();
        let hang = reached
            .by_name
            .iter()
            .filter(|(_, client)| client.knock() == knocks_max);
        hang.map(|(name, client)| {
            client.end_monitor();
            name.clone()
        })
        .collect()
    }
}
