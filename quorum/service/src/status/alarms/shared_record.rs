//! Keeps a record of announcements in a file and on the peers, so that an episode outlives a
//! restart, a recovery or its node.
//!
//! Errors of the file are ignored: the peers have the record too, and without it an alert is at
//! worst repeated or left without its end.

use crate::base::Context;
use crate::base::question::Question;
use minicbor::{Decode, Encode};
use quorum_core::alarms::Observation;
use quorum_core::ids::{ClusterId, NodeNumber};
use quorum_core::node::Message;
use quorum_core::wire;
use quorum_net::files;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::mpsc::{Sender, channel};

const FILE_BYTES_MAX: u64 = 2 << 20;

/// How one type of record is stored and sent.
pub(super) trait Format: Clone + Default + Eq + Encode<()> + for<'b> Decode<'b, ()> {
    const FILE_NAME: &'static str;

    fn question(&self) -> Question;
}

pub(super) struct SharedRecord<T> {
    stored: T,
    cluster: ClusterId,
    writer: Sender<Vec<u8>>,
    /// The peers that have been sent the current record.
    informed: BTreeSet<NodeNumber>,
}

impl<T: Format> SharedRecord<T> {
    /// Reads the file, unless it is from another cluster, and starts the thread that writes it.
    pub(super) fn open(state: &Path, cluster: ClusterId) -> std::io::Result<Self> {
        let path = state.join(T::FILE_NAME);
        let bytes = files::read(&path, FILE_BYTES_MAX)
            .ok()
            .flatten()
            .unwrap_or_default();
        let stored = match minicbor::decode::<(ClusterId, T)>(&bytes) {
            Ok((id, stored)) if id == cluster => stored,
            Ok(_) | Err(_) => T::default(),
        };
        let (writer, updates) = channel::<Vec<u8>>();
        std::thread::Builder::new()
            .name("qctl-alarms".into())
            .spawn(move || {
                for bytes in updates {
                    drop(files::replace(&path, 0o644, &bytes));
                }
            })?;
        Ok(Self {
            stored,
            cluster,
            writer,
            informed: BTreeSet::new(),
        })
    }

    pub(super) const fn stored(&self) -> &T {
        &self.stored
    }

    pub(super) fn on_reconnected(&mut self, peer: NodeNumber) {
        self.informed.remove(&peer);
    }

    /// Stores and sends a changed record. In a star, it goes only to the first node in rank unless
    /// `is_source` is set.
    pub(super) fn publish(
        &mut self,
        cx: &mut Context,
        record: &T,
        seen: &Observation,
        is_source: bool,
    ) {
        if *record != self.stored {
            self.stored.clone_from(record);
            drop(self.writer.send(wire::to_bytes(&(self.cluster, record))));
            self.informed.clear();
        }
        if *record == T::default() {
            return;
        }
        let sends_to_all = is_source || !cx.node.relies_on_rosters();
        let first = seen.owner.as_ref().or(seen.peers.first());
        let to: Vec<NodeNumber> = (seen.peers.iter().copied())
            .filter(|peer| sends_to_all || Some(peer) == first)
            .filter(|peer| self.informed.insert(*peer))
            .collect();
        if !to.is_empty() {
            let question = serde_json::to_vec(&record.question()).unwrap_or_default();
            cx.send(
                &to,
                &Message::Question {
                    ticket: 0,
                    question,
                },
            );
        }
    }
}
