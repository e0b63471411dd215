//! The thread that stores the replica, so that nothing else waits for this node's disk.
//!
//! The thread appends records without applying them, and gets each snapshot from the node. It
//! keeps a database of its own only while it has no file to append to.

use super::{SNAPSHOT_AFTER_BYTES, Store, StoreNotice, file};
use quorum_core::database::Database;
use quorum_core::ids::Position;
use quorum_core::update::Record;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use std::{io, thread};

/// Queue length at which the disk is assumed to hang. Instead of queuing more records, the writer
/// stores the whole database later.
const QUEUE_MAX: usize = 8192;

/// Records that arrive within this time are written as one batch.
const BATCH_DELAY: Duration = Duration::from_millis(10);

/// Time from an append to its flush. All records of this period share one flush.
const FLUSH_DELAY: Duration = Duration::from_millis(500);

/// Interval between retries of a failed write.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

enum Task {
    Follow(Record),
    Replace(Box<Database>),
    SetAside(String),
    LostChanges(Option<Vec<u8>>),
}

/// Stores a node's replica in the background. Stop the writer with [`StoreWriter::finish`]. If it
/// is merely dropped, a slow disk may be left with an older replica.
#[derive(Debug)]
pub struct StoreWriter {
    orders: Option<Sender<Task>>,
    /// The number of queued tasks.
    waiting: Arc<AtomicUsize>,
    /// Whether the queue has overflowed or an append has failed. If so, the next write must store
    /// the whole database.
    is_behind: Arc<AtomicBool>,
    /// The size of the records that were queued since the last snapshot.
    records_bytes: usize,
    thread: Option<JoinHandle<()>>,
}

impl StoreWriter {
    /// Starts the thread with the results of [`Store::open`]. `on_notice` is called on that thread.
    ///
    /// # Errors
    /// When the thread cannot be spawned.
    pub fn start(
        store: Store,
        database: Database,
        on_notice: impl Fn(StoreNotice) + Send + 'static,
    ) -> io::Result<Self> {
        let (orders, queue) = channel();
        let waiting = Arc::new(AtomicUsize::new(0));
        let is_behind = Arc::new(AtomicBool::new(false));
        let worker = Worker {
            waiting: waiting.clone(),
            is_behind: is_behind.clone(),
            store,
            position: database.position(),
            unstored: Some(database.without_views()),
            retry_at: None,
            flush_at: None,
            on_notice: Box::new(on_notice),
        };
        let thread = thread::Builder::new()
            .name("qctl-store".to_owned())
            .spawn(move || worker.run(&queue))?;
        Ok(Self {
            orders: Some(orders),
            waiting,
            is_behind,
            records_bytes: 0,
            thread: Some(thread),
        })
    }

    /// Queues a record that has been applied to `database`, the node's replica. Does not block.
    pub fn follow(&mut self, record: &Record, database: &Database) {
        self.records_bytes += record.bytes().len();
        if self.is_behind.load(Ordering::Relaxed) {
            self.catch_up(database);
        } else if self.records_bytes > SNAPSHOT_AFTER_BYTES.max(database.bytes()) {
            self.replace(database);
        } else {
            self.enqueue_task(Task::Follow(record.clone()));
        }
    }

    /// Queues the whole database if records were lost and the queue has room. Does not block.
    /// Returns whether the writer has caught up.
    pub(crate) fn catch_up(&mut self, database: &Database) -> bool {
        if self.is_behind.load(Ordering::Relaxed)
            && self.waiting.load(Ordering::Relaxed) <= QUEUE_MAX / 2
        {
            self.replace(database);
        }
        !self.is_behind.load(Ordering::Relaxed)
    }

    /// Queues a complete database that replaces the stored one. Does not block.
    pub fn replace(&mut self, database: &Database) {
        self.is_behind.store(false, Ordering::Relaxed);
        self.records_bytes = 0;
        self.enqueue_task(Task::Replace(Box::new(database.clone())));
    }

    /// Renames the stored replica because it has changes that the cluster does not have.
    pub fn set_aside(&mut self, why: &str) {
        self.send(Task::SetAside(why.to_owned()));
    }

    /// Queues a new list of lost changes, or its deletion. Does not block.
    pub(crate) fn store_lost_changes(&self, list: Option<Vec<u8>>) {
        self.send(Task::LostChanges(list));
    }

    /// Stops the thread, blocking until this database is stored or the write has failed.
    pub fn finish(self, database: &Database) {
        if self.is_behind.load(Ordering::Relaxed) {
            self.send(Task::Replace(Box::new(database.clone())));
        }
    }

    /// Queues a task, unless the queue is full and a later snapshot can make up for it.
    fn enqueue_task(&self, order: Task) {
        if self.waiting.load(Ordering::Relaxed) < QUEUE_MAX {
            self.send(order);
        } else {
            self.is_behind.store(true, Ordering::Relaxed);
        }
    }

    fn send(&self, order: Task) {
        if let Some(orders) = &self.orders {
            self.waiting.fetch_add(1, Ordering::Relaxed);
            // If the thread has exited, it has already reported why.
            drop(orders.send(order));
        }
    }
}

impl Drop for StoreWriter {
    fn drop(&mut self) {
        self.orders = None;
        if let Some(thread) = self.thread.take() {
            // A panic has already been printed, and there is nowhere else to report it.
            drop(thread.join());
        }
    }
}

struct Worker {
    waiting: Arc<AtomicUsize>,
    is_behind: Arc<AtomicBool>,
    store: Store,
    /// The position that the next record must follow.
    position: Position,
    /// The database at `position`, until a snapshot has been written.
    unstored: Option<Database>,
    /// When to retry, after a write has failed and been reported.
    retry_at: Option<Instant>,
    /// When to flush the records that have been appended.
    flush_at: Option<Instant>,
    on_notice: Box<dyn Fn(StoreNotice) + Send>,
}

impl Worker {
    fn run(mut self, queue: &Receiver<Task>) {
        let mut next = None;
        loop {
            if self.flush_at.is_some_and(|then| Instant::now() >= then) {
                self.flush();
            }
            let retry_at = self.retry_at.filter(|_| self.unstored.is_some());
            let order = match (next.take(), retry_at.or(self.flush_at)) {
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
                    thread::sleep(BATCH_DELAY);
                    let mut records = vec![first];
                    while let Ok(order) = queue.try_recv() {
                        let Task::Follow(record) = order else {
                            next = Some(order);
                            break;
                        };
                        records.push(record);
                    }
                    self.mark_dequeued(records.len());
                    self.append_records(records);
                }
                Ok(Task::Replace(database)) => {
                    self.mark_dequeued(1);
                    self.restart_from(database.without_views());
                    self.replace_database();
                }
                Ok(Task::SetAside(why)) => {
                    self.mark_dequeued(1);
                    self.set_aside(&why);
                }
                Ok(Task::LostChanges(list)) => {
                    self.mark_dequeued(1);
                    if let Err(error) = self.store.store_lost_changes(list.as_deref()) {
                        self.report_result(Err(error));
                    }
                }
                Err(RecvTimeoutError::Timeout) => self.replace_database(),
                Err(RecvTimeoutError::Disconnected) => return self.flush(),
            }
        }
    }

    fn flush(&mut self) {
        if self.flush_at.take().is_some()
            && let Err(error) = self.store.flush()
        {
            self.is_behind.store(true, Ordering::Relaxed);
            self.report_result(Err(error));
        }
    }

    /// Records that this many tasks have left the queue.
    fn mark_dequeued(&self, orders: usize) {
        self.waiting.fetch_sub(orders, Ordering::Relaxed);
    }

    fn restart_from(&mut self, database: Database) {
        self.position = database.position();
        self.unstored = Some(database);
    }

    /// Advances to `record`. Returns `false` if it is not the next record, as when the last
    /// snapshot already includes it.
    fn advance(&mut self, record: &Record) -> bool {
        let is_next = match &mut self.unstored {
            Some(database) => database.follow(record.transaction()).is_ok(),
            None => record.transaction().previous == self.position,
        };
        if is_next {
            self.position = record.position();
        }
        is_next
    }

    fn append_records(&mut self, mut records: Vec<Record>) {
        records.retain(|record| self.advance(record));
        if records.is_empty() {
            return;
        }
        if self.unstored.is_none() {
            let result = self.store.append(&file::encode_records(&records));
            self.flush_at.get_or_insert(Instant::now() + FLUSH_DELAY);
            self.is_behind.fetch_or(result.is_err(), Ordering::Relaxed);
            self.report_result(result);
        } else if self.retry_at.is_none_or(|then| Instant::now() >= then) {
            // Retry a full disk periodically, not with each change.
            self.replace_database();
        }
    }

    fn replace_database(&mut self) {
        let Some(database) = &self.unstored else {
            return;
        };
        let result = self.store.replace(database);
        if result.is_ok() {
            self.unstored = None;
        }
        self.report_result(result);
    }

    fn set_aside(&mut self, why: &str) {
        self.flush();
        self.restart_from(Database::new());
        match self.store.set_aside(why) {
            Ok(Some(notice)) => (self.on_notice)(notice),
            Ok(None) => {}
            Err(error) => self.report_result(Err(error)),
        }
    }

    fn report_result(&mut self, result: io::Result<()>) {
        let was_failing = self.retry_at.is_some();
        self.retry_at = result.is_err().then(|| Instant::now() + RETRY_INTERVAL);
        match result {
            Err(error) if !was_failing => {
                let path = self.store.path.clone();
                let why = error.to_string();
                (self.on_notice)(StoreNotice::NotKept { path, why });
            }
            Ok(()) if was_failing => (self.on_notice)(StoreNotice::KeptAgain),
            Ok(()) | Err(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::OpenFile;
    use super::*;
    use quorum_core::database::{Transaction, TransactionPayload};
    use quorum_core::ids::{ClusterId, Epoch, NodeNumber};

    /// Starts a worker whose file accepts writes but no flush, so that a notice reveals the flush.
    fn start_unflushable() -> (Sender<Task>, Receiver<StoreNotice>) {
        let open = Some(OpenFile {
            file: std::fs::File::create("/dev/null").unwrap(),
            bytes: 0,
            snapshot_bytes: 0,
            records_bytes: 0,
        });
        let ((tasks, queue), (notify, notices)) = (channel(), channel());
        let path = "database".into();
        let worker = Worker {
            waiting: Arc::default(),
            is_behind: Arc::default(),
            store: Store { path, open },
            position: Position::START,
            unstored: None,
            retry_at: None,
            flush_at: None,
            on_notice: Box::new(move |notice| drop(notify.send(notice))),
        };
        thread::spawn(move || worker.run(&queue));
        (tasks, notices)
    }

    fn record(place: u64) -> Task {
        let at = |place: u64| Position {
            epoch: Epoch(place.min(1)),
            place,
        };
        let transaction = Transaction {
            cluster: ClusterId([1; 16]),
            position: at(place),
            previous: at(place - 1),
            at_ms: 0,
            owner: NodeNumber(1),
            who: String::new(),
            reason: String::new(),
            request: None,
            what: TransactionPayload::Change(Vec::new()),
        };
        Task::Follow(Record::of(transaction).unwrap())
    }

    #[test]
    fn the_last_record_is_flushed_although_nothing_follows() {
        let (tasks, notices) = start_unflushable();
        tasks.send(record(1)).unwrap();
        let notice = notices.recv_timeout(Duration::from_mins(1));
        assert!(matches!(notice, Ok(StoreNotice::NotKept { .. })));
    }

    #[test]
    fn a_stream_of_records_does_not_put_off_the_flush() {
        let (tasks, notices) = start_unflushable();
        let notice = (1..60_000).find_map(|place| {
            tasks.send(record(place)).unwrap();
            notices.recv_timeout(Duration::from_millis(1)).ok()
        });
        assert!(matches!(notice, Some(StoreNotice::NotKept { .. })));
    }
}
