//! Watches on database keys: a snapshot first, then every change, in order and without gaps.
//!
//! ```text
//!   replica ──from the watcher's position──► bounded queue ──► the watcher's stream
//! ```
//!
//! A slow watcher gets its updates later. The service stores only the watcher's log position. If
//! the replica has already discarded the next change that the watcher needs, the watcher gets a new
//! snapshot.

pub(crate) use quorum_api::documents::Seen;

use crate::base::Context;
use crate::base::client::Ask;
use crate::base::disclosure::{Reader, View};
use crate::base::journal::time_text;
use crate::base::schedule::{Part, ResultSender, Results, Topics, Wait};
use quorum_core::database::Value;
use quorum_core::database::{Database, Effect, Key};
use quorum_core::history::{self, is_history};
use quorum_core::ids::Position;
use quorum_core::level::plain_fingerprint;
use quorum_core::update::{DatabaseReplica, Record, Watched};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{RecvTimeoutError, SyncSender, TrySendError, sync_channel};
use std::sync::{Arc, Weak};
use std::time::Duration;

/// Maximum number of updates queued for one watcher.
const QUEUE_MAX: usize = 64;

/// Maximum number of changes processed for one watcher before the service continues with other
/// work.
const BATCH_MAX: usize = 1000;

/// Interval between checks that the client is still connected.
const LIVENESS_INTERVAL: Duration = Duration::from_secs(1);

fn snapshot_line(database: &Database, below: &str, view: &View<'_>) -> Seen {
    let here = database.below("").filter(|(key, _)| is_watched(key, below));
    Seen {
        position: database.position().to_string(),
        anew: true,
        set: here
            .map(|(key, value)| (key.to_string(), display_value(view, key, value)))
            .collect(),
        ..Seen::default()
    }
}

fn change_line(record: &Record, below: &str, view: &View<'_>) -> Seen {
    let transaction = record.transaction();
    let mut seen = Seen {
        position: transaction.position.to_string(),
        time: Some(time_text(transaction.at_ms)),
        who: Some(transaction.who.clone()),
        reason: Some(transaction.reason.clone()).filter(|reason| !reason.is_empty()),
        ..Seen::default()
    };
    for effect in transaction.effects() {
        match effect {
            Effect::Set(key, value) if is_watched(key, below) => {
                seen.set
                    .insert(key.to_string(), display_value(view, key, value));
            }
            Effect::Set(..) => {}
            Effect::Delete(key) => {
                // A deletion also removes keys that were set earlier in the same change.
                seen.set.retain(|set, _| !is_at_or_below(set, key.as_str()));
                if is_watched(key, below) || is_at_or_below(below, key.as_str()) {
                    seen.deleted.push(key.to_string());
                }
            }
        }
    }
    seen
}

/// Formats a value for clients. A node's fingerprint reads the same at every protocol level.
pub(crate) fn display_value(view: &View<'_>, key: &Key, value: &Value) -> String {
    let value = view.show(key, value);
    let is_fingerprint = || {
        key.below("nodes")
            .is_some_and(|rest| rest.ends_with("/fingerprint"))
    };
    match value.text() {
        Some(text) if is_fingerprint() => plain_fingerprint(text).to_owned(),
        Some(_) | None => value.to_string(),
    }
}

fn is_watched(key: &Key, below: &str) -> bool {
    (below.is_empty() || key.is_at_or_below(below)) && !is_history(key)
}

fn is_at_or_below(key: &str, above: &str) -> bool {
    let rest = key.strip_prefix(above);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// The next update for a watcher. It is formatted on the stream's own thread, so that formatting
/// delays no other work.
#[derive(Debug)]
enum Update {
    /// A snapshot of the database.
    Snapshot(Box<Database>),
    /// A change, and a database that is at least as new, which has the types of the resources.
    Change(Record, Box<Database>),
}

impl Update {
    fn position(&self) -> Position {
        match self {
            Self::Snapshot(database) => database.position(),
            Self::Change(record, _) => record.position(),
        }
    }

    fn to_watch_line(&self, below: &str, reader: Reader) -> Seen {
        match self {
            Self::Snapshot(database) => snapshot_line(database, below, &reader.view_of(database)),
            Self::Change(record, database) => change_line(record, below, &reader.view_of(database)),
        }
    }
}

#[derive(Debug)]
struct Watch {
    below: String,
    /// The watcher's position, or `None` if it needs a snapshot first.
    after: Option<Position>,
    next: SyncSender<Update>,
    /// Whether the queue was full when it was last tried. The stream's thread holds the flag.
    is_blocked: Weak<AtomicBool>,
}

/// All active watches.
#[derive(Default)]
pub(crate) struct Watches {
    all: Vec<Watch>,
    /// Gets an entry when a watch can continue.
    resumptions: Results<()>,
}

impl Watches {
    /// Starts a watch.
    pub(crate) fn add(&mut self, ask: Ask, below: String, after: Option<Position>) {
        let caller = Reader::of(&ask);
        let (next, queue) = sync_channel::<Update>(QUEUE_MAX);
        let prefix = below.clone();
        let (is_blocked, resume) = (Arc::new(AtomicBool::new(false)), self.resumptions.sender());
        self.all.push(Watch {
            below,
            after,
            next,
            is_blocked: Arc::downgrade(&is_blocked),
        });
        ask.reply.stream(move |mut lines| {
            loop {
                let next = queue.recv_timeout(LIVENESS_INTERVAL);
                if is_blocked.swap(false, Ordering::SeqCst) {
                    resume.send(());
                }
                match next.map(|next| next.to_watch_line(&prefix, caller)) {
                    Ok(seen) if lines.write(&seen).is_ok() => {}
                    Err(RecvTimeoutError::Timeout) if lines.is_wanted() => {}
                    Ok(_) | Err(_) => return,
                }
            }
        });
    }
}

impl Part for Watches {
    type Uses<'a> = ();

    /// Sends each watcher its new changes, without blocking.
    fn handle(&mut self, cx: &mut Context, (): Self::Uses<'_>, wait: &mut Wait<'_>) {
        self.resumptions.take(wait);
        let (replica, resume) = (cx.node.replica(), self.resumptions.sender());
        self.all.retain_mut(|watch| watch.poll(replica, &resume));
        wait.on(Topics::POSITION.only_if(!self.all.is_empty()));
    }
}

impl Watch {
    /// Queues this watcher's new changes. Returns `false` once the client has disconnected.
    fn poll(&mut self, replica: &DatabaseReplica, resume: &ResultSender<()>) -> bool {
        let Some(is_blocked) = self.is_blocked.upgrade() else {
            return false;
        };
        let snapshot = || Box::new(replica.database().reader_snapshot());
        for _ in 0..BATCH_MAX {
            let next = match self
                .after
                .map(|after| (after, replica.watch(after, &self.below, 1)))
            {
                None | Some((_, Watched::StartAnew)) => Update::Snapshot(snapshot()),
                Some((after, Watched::Shown { records, upto })) => match records.first() {
                    Some(record) if record.transaction().who != history::ROOT => {
                        Update::Change(record.clone(), snapshot())
                    }
                    None if upto == after => return true,
                    Some(_) | None => {
                        self.after = Some(upto);
                        continue;
                    }
                },
            };
            let position = next.position();
            // Set first, because the stream may make room right after the attempt.
            is_blocked.store(true, Ordering::SeqCst);
            match self.next.try_send(next) {
                Ok(()) => self.after = Some(position),
                Err(TrySendError::Full(_)) => return true,
                Err(TrySendError::Disconnected(_)) => return false,
            }
            is_blocked.store(false, Ordering::SeqCst);
        }
        resume.send(());
        true
    }
}

#[cfg(test)]
mod tests {
    use quorum_core::database::{Effect, Transaction, TransactionPayload};
    use quorum_core::ids::{ClusterId, Epoch, NodeNumber, Position};
    use quorum_core::update::Record;

    #[test]
    fn a_watcher_sees_what_touches_its_key_and_nothing_else() {
        let key = |text: &str| text.parse().expect("a key");
        let effects = vec![
            Effect::Set(key("apps/shop/limit"), "1".into()),
            Effect::Set(key("apps/shops/limit"), "2".into()),
            Effect::Delete(key("apps")),
            Effect::Set(key("apps/shop/colour"), "red".into()),
        ];
        let position = |place| Position {
            epoch: Epoch(1),
            place,
        };
        let record = Record::of(Transaction {
            cluster: ClusterId([1; 16]),
            position: position(2),
            previous: position(1),
            at_ms: 0,
            owner: NodeNumber(1),
            who: "anna@a".into(),
            reason: String::new(),
            request: None,
            what: TransactionPayload::Change(effects),
        });
        let database = super::Database::new();
        let view = super::Reader::Token.view_of(&database);
        let seen = super::change_line(&record.expect("it is short"), "apps/shop", &view);
        assert_eq!(seen.deleted, ["apps"]);
        let set: Vec<_> = seen.set.into_iter().collect();
        assert_eq!(set, [("apps/shop/colour".to_owned(), "red".to_owned())]);
        assert_eq!(seen.time.as_deref(), Some("1970-01-01T00:00:00.000Z"));
    }
}
