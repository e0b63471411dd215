//! The thread that keeps the copy, so that nothing else waits for this node's disk.

use super::{Store, StoreNotice};
use quorum_core::database::Database;
use quorum_core::update::Record;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use std::{io, thread};

/// When so many records wait, the disk hangs, and the whole database is kept later.
const QUEUE_MAX: usize = 8192;

/// Records that come within this time are written as one.
const GATHERING: Duration = Duration::from_millis(10);

/// What could not be kept is tried again so often.
const TRY_AGAIN: Duration = Duration::from_secs(5);

enum Task {
    Follow(Record),
    Replace(Box<Database>),
    SetAside(String),
}

/// Keeps a node's copy. It ends with [`StoreWriter::finish`]; dropped, it may leave an older copy behind a slow disk.
#[derive(Debug)]
pub struct StoreWriter {
    orders: Option<Sender<Task>>,
    /// How many orders wait.
    waiting: Arc<AtomicUsize>,
    /// The queue was full: what is kept next is the whole database.
    is_behind: bool,
    thread: Option<JoinHandle<()>>,
}

impl StoreWriter {
    /// Starts with what [`Store::open`] has found. Notices come on the thread of the writer.
    ///
    /// # Errors
    /// When the OS has no thread to give.
    pub fn start(
        store: Store,
        database: Database,
        on_notice: impl Fn(StoreNotice) + Send + 'static,
    ) -> io::Result<Self> {
        let (orders, queue) = channel();
        let waiting = Arc::new(AtomicUsize::new(0));
        let worker = Worker {
            waiting: waiting.clone(),
            store,
            database,
            late_until: None,
            on_notice: Box::new(on_notice),
        };
        let thread = thread::Builder::new()
            .name("qctl-store".to_owned())
            .spawn(move || worker.run(&queue))?;
        Ok(Self {
            orders: Some(orders),
            waiting,
            is_behind: false,
            thread: Some(thread),
        })
    }

    /// Keeps a record that the node's copy has taken; `database` is that copy. It waits for nothing.
    pub fn follow(&mut self, record: &Record, database: &Database) {
        if !self.is_behind {
            self.order(Task::Follow(record.clone()));
        } else if self.waiting.load(Ordering::Relaxed) <= QUEUE_MAX / 2 {
            self.replace(database);
        }
    }

    /// Keeps a database that came as a whole. It waits for nothing.
    pub fn replace(&mut self, database: &Database) {
        self.is_behind = false;
        self.order(Task::Replace(Box::new(database.clone())));
    }

    /// Renames what is kept: it has what the cluster has not.
    pub fn set_aside(&mut self, why: &str) {
        self.order(Task::SetAside(why.to_owned()));
    }

    /// Ends when this database is kept, or cannot be. It waits for the disk.
    pub fn finish(self, database: &Database) {
        if self.is_behind
            && let Some(orders) = &self.orders
        {
            self.waiting.fetch_add(1, Ordering::Relaxed);
            // A thread that has ended has said why.
            drop(orders.send(Task::Replace(Box::new(database.clone()))));
        }
    }

    fn order(&mut self, order: Task) {
        let Some(orders) = &self.orders else { return };
        if self.waiting.fetch_add(1, Ordering::Relaxed) < QUEUE_MAX {
            // A thread that has ended has said why.
            drop(orders.send(order));
        } else {
            self.waiting.fetch_sub(1, Ordering::Relaxed);
            self.is_behind = true;
        }
    }
}

impl Drop for StoreWriter {
    fn drop(&mut self) {
        self.orders = None;
        if let Some(thread) = self.thread.take() {
            // Its panic was printed, and has nobody else to tell.
            drop(thread.join());
        }
    }
}

struct Worker {
    waiting: Arc<AtomicUsize>,
    store: Store,
    database: Database,
    /// Something is not kept yet, and that was told. The next try is then.
    late_until: Option<Instant>,
    on_notice: Box<dyn Fn(StoreNotice) + Send>,
}

impl Worker {
    fn run(mut self, queue: &Receiver<Task>) {
        let mut next = None;
        loop {
            let order = match (next.take(), self.late_until) {
                (Some(order), _) => Ok(order),
                (None, Some(then)) => {
                    queue.recv_timeout(then.saturating_duration_since(Instant::now()))
                }
                (None, None) => queue
                    .recv()
                    .map_err(|_ended| RecvTimeoutError::Disconnected),
            };
            match order {
                Ok(Task::Follow(first)) => {
                    thread::sleep(GATHERING);
                    let mut records = vec![first];
                    while let Ok(order) = queue.try_recv() {
                        let Task::Follow(record) = order else {
                            next = Some(order);
                            break;
                        };
                        records.push(record);
                    }
                    self.took(records.len());
                    self.follow(records);
                }
                Ok(Task::Replace(database)) => {
                    self.took(1);
                    self.database = *database;
                    self.replace();
                }
                Ok(Task::SetAside(why)) => {
                    self.took(1);
                    self.set_aside(&why);
                }
                Err(RecvTimeoutError::Timeout) => self.replace(),
                Err(RecvTimeoutError::Disconnected) => break,
            }
        }
    }

    /// So many orders wait no more.
    fn took(&self, orders: usize) {
        self.waiting.fetch_sub(orders, Ordering::Relaxed);
    }

    fn follow(&mut self, mut records: Vec<Record>) {
        // One that does not fit was in the queue before a database that came as a whole.
        records.retain(|record| self.database.follow(record.transaction()).is_ok());
        if records.is_empty() {
            return;
        }
        match self.late_until {
            // A full disk is tried now and then, and not with each change.
            Some(then) if Instant::now() < then => {}
            Some(_) => self.replace(),
            None => {
                let kept = self.store.keep(&records, &self.database);
                self.tell(kept);
            }
        }
    }

    fn replace(&mut self) {
        let kept = self.store.replace(&self.database);
        self.tell(kept);
    }

    fn set_aside(&mut self, why: &str) {
        self.database = Database::new();
        match self.store.set_aside(why) {
            Ok(Some(notice)) => (self.on_notice)(notice),
            Ok(None) => {}
            Err(error) => self.tell(Err(error)),
        }
    }

    fn tell(&mut self, kept: io::Result<()>) {
        let was_late = self.late_until.is_some();
        self.late_until = kept.is_err().then(|| Instant::now() + TRY_AGAIN);
        match kept {
            Err(error) if !was_late => {
                let path = self.store.path.clone();
                let why = error.to_string();
                (self.on_notice)(StoreNotice::NotKept { path, why });
            }
            Ok(()) if was_late => (self.on_notice)(StoreNotice::KeptAgain),
            Ok(()) | Err(_) => {}
        }
    }
}
