//! The thread that reads the quorum log for the state machine, so that no other thread waits for
//! those disk reads.
//!
//! The thread answers two queries, always from the medium: which key parked the disk, and whether
//! the superblock's epoch is still ours. If the log is unreadable, it answers that the disk is not
//! parked and that the epoch is not ours.
//!
//! If the log does not mark the disk as parked, the node has to wait for the disk. The thread uses
//! that time to prefetch the data needed to open the log.

use super::alarm::Alarm;
use qlog::maintenance::MarkWatch;
use qlog::{Parked, Root};
use quorum_protocol::arbitration::{Input, LogQuery, Message, NodeNumber, ParkedMark, is_mark_for};
use scsi::reservation::Key;
use std::io;
use std::sync::mpsc::{Receiver, Sender, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};

/// Capacity of the query queue. The state machine sends one query at a time, but a query from the
/// previous term of ownership may still be pending.
const QUERIES_MAX: usize = 8;

/// Read access to the quorum log.
pub trait QuorumLog: Send {
    /// Reads the newest superblock directly from the medium.
    ///
    /// # Errors
    /// Returns a description of why the superblock is unreadable.
    fn root(&mut self) -> Result<Root, String>;

    /// Prefetches the data needed to open the log, if supported. Called when this node may soon
    /// hold the disk.
    fn look_ahead(&mut self) {}

    /// Returns the log's storage, if it can be read directly. A waiting node then watches a single
    /// block for the hand-over marker, instead of calling [`Self::root`] each time.
    fn watched_storage(&self) -> Option<&dyn qlog::Storage> {
        None
    }

    /// Returns whether this node is ready to take over a watched log that was parked with the
    /// records before `end`. Until it is, the arbiter contends as if the log were not parked.
    fn accepts_hand_over(&mut self, end: qlog::Lsn) -> bool {
        let _any = end;
        true
    }
}

impl<S: qlog::Storage> QuorumLog for S {
    fn root(&mut self) -> Result<Root, String> {
        qlog::peek(self).map_err(|error| error.to_string())
    }

    fn look_ahead(&mut self) {
        // A failure can be ignored here: when the log is opened, the read is retried and any error
        // is reported.
        let _unread = qlog::prefetch_checkpoint(self);
    }

    fn watched_storage(&self) -> Option<&dyn qlog::Storage> {
        Some(self)
    }
}

/// The incarnation number with which the service claimed the log. The arbiter compares it with the
/// superblock.
pub(super) type ClaimedIncarnation = Arc<Mutex<Option<u64>>>;

/// The driver's handle to the log reader.
pub(super) struct LogReader {
    queries: SyncSender<LogQuery>,
}

impl LogReader {
    /// Starts the thread, which exits when the handle is dropped.
    ///
    /// # Errors
    /// Fails if the thread cannot be spawned.
    pub(super) fn start(
        log: Box<dyn QuorumLog>,
        node: NodeNumber,
        claimed: ClaimedIncarnation,
        answers: Sender<Message>,
        alarm: Arc<Alarm>,
    ) -> io::Result<Self> {
        let (queries, queries_in) = sync_channel(QUERIES_MAX);
        std::thread::Builder::new()
            .name(String::from("librarian"))
            .spawn(move || serve_queries(log, node, &claimed, &queries_in, &answers, &alarm))?;
        Ok(Self { queries })
    }

    /// Queues a query without blocking. If the reader thread is stuck, no reply comes. The state
    /// machine then waits as if the log had no hand-over marker.
    pub(super) fn try_query(&self, query: LogQuery) -> bool {
        self.queries.try_send(query).is_ok()
    }
}

fn serve_queries(
    mut log: Box<dyn QuorumLog>,
    node: NodeNumber,
    claimed: &ClaimedIncarnation,
    queries_in: &Receiver<LogQuery>,
    answers: &Sender<Message>,
    alarm: &Alarm,
) {
    let mut watch = MarkWatch::default();
    while let Ok(query) = queries_in.recv() {
        let answer = match query {
            LogQuery::Mark(id) | LogQuery::Poll(id) => {
                let parked = match log.watched_storage() {
                    Some(storage) if matches!(query, LogQuery::Poll(_)) => watch.poll(storage),
                    Some(storage) => watch.read(storage),
                    None => log.root().ok().and_then(|root| root.parked),
                };
                let successor = watch.successor().map(NodeNumber);
                let parked = parked.filter(|_| is_mark_for(node, successor));
                let end = watch.watermark();
                let parked = parked.filter(|_| end.is_none_or(|end| log.accepts_hand_over(end)));
                let mark = parked.and_then(parked_mark_of);
                Input::Mark { id, mark }
            }
            LogQuery::Epoch(id) => {
                let root = log.root().ok();
                let ours = *claimed.lock().unwrap_or_else(PoisonError::into_inner);
                let still_ours = root.is_some_and(|root| Some(root.incarnation) == ours);
                Input::Epoch { id, still_ours }
            }
        };
        let has_to_wait = matches!(answer, Input::Mark { mark: None, .. });
        if answers.send(Message::LogReply(answer)).is_err() {
            return;
        }
        alarm.ring();
        if has_to_wait && (watch.take_change() || log.watched_storage().is_none()) {
            log.look_ahead();
        }
    }
}

fn parked_mark_of(parked: Parked) -> Option<ParkedMark> {
    let holder = Key::new(parked.owner.key)?;
    Some(ParkedMark {
        epoch: parked.epoch.0,
        holder,
    })
}
