//! Keeps the presence file through which `qctl disk held` shows an election, and through which
//! `qctl disk hand-over` reaches it.

use super::candidate::Candidate;
use super::lock;
use super::term::Message;
use crate::host::presence::{CHALLENGER_EXPIRY, Presence, PresenceFile, Program};
use crate::rehearsal::Takeover;
use quorum_protocol::Instant;
use quorum_protocol::arbitration::{Event, is_canary};
use std::collections::BTreeMap;
use std::sync::mpsc::Sender;
use std::sync::{Arc, Mutex};

pub(super) struct Listing {
    pub(super) presence: Arc<Mutex<Presence>>,
    file: Option<PresenceFile>,
    /// When each other node last challenged.
    challengers: BTreeMap<u8, Instant>,
}

impl Listing {
    pub(super) fn new(candidate: &Candidate, term: Sender<Message>) -> Self {
        let settings = &candidate.settings;
        let presence = Arc::new(Mutex::new(Presence {
            disk: candidate.options.disk.clone(),
            wwid: settings.wwid.clone(),
            mode: settings.config.mode.name().to_owned(),
            cluster: candidate.label.clone(),
            node: candidate.options.node,
            state: "contending".to_owned(),
            ..Presence::default()
        }));
        let shown = Arc::clone(&presence);
        let read = move || lock(&shown).clone();
        let hand_over = move |successor| {
            let _term_is_over = term.send(Message::HandOverRequested(successor));
        };
        let file = PresenceFile::create(&settings.runtime_dir, Program::Election, read, hand_over);
        file.iter().for_each(PresenceFile::refresh);
        Self {
            presence,
            file,
            challengers: BTreeMap::new(),
        }
    }

    /// Shows and emits a new verdict on this node's takeover.
    pub(super) fn set_takeover(&self, candidate: &Candidate, takeover: Takeover) {
        if std::mem::replace(&mut lock(&self.presence).takeover, takeover.clone()) != takeover {
            self.file.iter().for_each(PresenceFile::refresh);
            candidate.events.emit_takeover(takeover);
        }
    }

    /// Shows that the term is over, although the arbiter may still wait for a successor.
    pub(super) fn end_term(&self) {
        lock(&self.presence).state = "over".to_owned();
        self.file.iter().for_each(PresenceFile::refresh);
    }

    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "most events change nothing here"
    )]
    pub(super) fn update(&mut self, candidate: &Candidate, at: Instant, event: &Event) {
        let mut presence = lock(&self.presence);
        let before = presence.clone();
        match event {
            Event::Held { key, .. } => {
                presence.state = "held".to_owned();
                presence.key = key.map(|key| key.to_string());
            }
            Event::Retaken { key } => presence.key = Some(key.to_string()),
            Event::Owner { .. } => presence.state = "owner".to_owned(),
            Event::Stopped(_) => presence.state = "over".to_owned(),
            Event::Removed { registration, .. } => {
                let node = candidate.node_of(registration.key);
                if let Some(node) = node.filter(|node| *node != presence.node) {
                    if is_canary(registration.key) {
                        self.challengers.remove(&node);
                    } else {
                        self.challengers.insert(node, at);
                    }
                }
            }
            _ => {}
        }
        self.challengers
            .retain(|_, seen| at < *seen + CHALLENGER_EXPIRY);
        presence.waiting = self.challengers.keys().copied().collect();
        if *presence != before {
            self.file.iter().for_each(PresenceFile::refresh);
        }
    }
}
