//! The connections to this node's monitors: one for all resources, and one more for each that wants its own.
//!
//! A monitor is started, or looked for, on a thread of its own: whoever waits for one keeps no other from hearing of its lease.

use crate::monitor::{Client, News, siblings};
use quorum_core::Instant;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The monitor of all resources that want none of their own.
pub(super) const COMMON: &str = "monitor";

/// How soon a monitor that cannot be reached is tried again.
const AGAIN: Duration = Duration::from_millis(500);

/// What a connection brings.
#[derive(Debug)]
pub(super) enum Brought {
    Reached(Client),
    Unreachable(String),
    News(News),
}

/// A letter of one connection: the monitor's name, and the connection's number.
pub(super) type Letter = (String, u64, Brought);

type Tell = Arc<dyn Fn(Letter) + Send + Sync>;

/// The monitors that are reached. Whoever prolongs what they run waits for nothing that one of them does.
#[derive(Clone, Debug, Default)]
pub(super) struct Reached(Arc<Mutex<Clients>>);

#[derive(Debug, Default)]
struct Clients {
    by_name: BTreeMap<String, Arc<Client>>,
    /// Until when all that runs may go on.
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
            // Whoever is gone says so itself.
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
    /// The number of the present connection to each, which may have yet to come.
    links: BTreeMap<String, u64>,
    reached: Reached,
    count: u64,
}

impl Links {
    /// `socket` is that of the common monitor. The others are beside it.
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

    /// Connects to it, or starts it, unless that is being done.
    pub(super) fn reach(&mut self, name: &str) {
        if !self.links.contains_key(name) {
            self.begin(name, Duration::ZERO);
        }
    }

    /// The same for one that is gone, or that could not be reached.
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

    /// Until when all that runs may go on. Whoever is reached after it was prolonged has yet to hear that.
    pub(super) fn until(&self) -> Instant {
        self.reached.until()
    }

    /// Is this the number of the present connection to it?
    pub(super) fn is_present(&self, name: &str, number: u64) -> bool {
        self.links.get(name) == Some(&number)
    }

    pub(super) fn reached(&self, name: &str, client: Client) {
        let client = Arc::new(client);
        self.reached.lock().by_name.insert(name.to_owned(), client);
    }

    /// All to which there is a connection, or will be.
    pub(super) fn names(&self) -> impl Iterator<Item = &String> {
        self.links.keys()
    }

    /// Nobody here needs it any more. It ends when it keeps nothing.
    pub(super) fn leave(&mut self, name: &str) {
        self.links.remove(name);
        self.reached.lock().by_name.remove(name);
    }

    pub(super) fn client(&self, name: &str) -> Option<Arc<Client>> {
        self.reached.client(name)
    }

    /// Asks all for a sign of life. Those that have left so many questions open hang, and are killed: their names.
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
