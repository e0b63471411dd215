//! Carries out the [exchange of the key](quorum_core::disks::key_exchange) that encrypts the logs.

use crate::base::conditions::reported::log_damage::Fault;
use crate::base::node_faults::{NodeFault, Reporter};
use crate::base::schedule::{Part, Results, Topics, Wait};
use crate::base::{Context, event_text};
use quorum_arbiter::host::now;
use quorum_arbiter::process::threads;
use quorum_core::change::Verb;
use quorum_core::disks::LogFault;
use quorum_core::disks::encryption::{Keys, named_key};
use quorum_core::disks::key_exchange::{Action, KeyExchange};
use quorum_core::ids::NodeNumber;
use quorum_core::membership::Role;
use quorum_net::log_keys::LogKey;
use serde::{Deserialize, Serialize};
use std::io;
use std::sync::Arc;

/// A notification from one node to another. Each string is the id of a key.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum KeyMessage {
    Request(String),
    Key(LogKey),
    Stored(String),
}

/// The wire form of a [`KeyMessage`].
#[derive(Serialize, Deserialize)]
#[serde(tag = "question", rename = "log-key")]
pub(crate) struct Notification {
    message: KeyMessage,
}

fn send(cx: &mut Context, to: &[NodeNumber], message: KeyMessage) {
    cx.notify(to, &Notification { message });
}

/// The result of storing a key: its id, and the node that sent it.
type Stored = (io::Result<String>, Option<NodeNumber>);

#[derive(Default)]
pub(crate) struct LogKeyKeeper {
    exchange: KeyExchange,
    results: Results<Stored>,
    /// Whether a thread is storing a key. On a hung disk, further ones would pile up.
    is_storing: bool,
    /// The last logged error, so that retries do not fill the journal.
    error: Option<String>,
}

impl LogKeyKeeper {
    /// Handles a message. Those of evicted nodes never get here.
    pub(crate) fn on_message(&mut self, cx: &mut Context, from: NodeNumber, one: Notification) {
        match one.message {
            KeyMessage::Request(id) => offer(cx, &[from], &id),
            KeyMessage::Key(key) if cx.log_keys.has(&key.id()) => {
                send(cx, &[from], KeyMessage::Stored(key.id()));
            }
            KeyMessage::Key(key) => self.store(cx, Ok(key), Some(from)),
            KeyMessage::Stored(id) => self.exchange.on_confirmed(from, &id),
        }
    }

    fn store(&mut self, cx: &Context, key: io::Result<LogKey>, from: Option<NodeNumber>) {
        let (keys, results) = (Arc::clone(&cx.log_keys), self.results.sender());
        let store = move || {
            let stored = key.and_then(|key| keys.store(&key).map(|()| key.id()));
            results.send((stored, from));
        };
        self.is_storing = self.is_storing || threads::spawn("log-key", store).is_ok();
    }

    fn on_stored(&mut self, cx: &mut Context, stored: Stored) {
        self.is_storing = false;
        match stored {
            (Ok(id), None) => self.exchange.on_generated(id),
            (Ok(id), Some(from)) => send(cx, &[from], KeyMessage::Stored(id)),
            (Err(why), _) => {
                let why = format!("cannot store it in {}: {why}", cx.places.state.display());
                if self.error.replace(why.clone()).as_ref() != Some(&why) {
                    (cx.journal).log_event(event_text::trouble_event("the key of the log", why));
                }
            }
        }
    }
}

fn offer(cx: &mut Context, to: &[NodeNumber], id: &str) {
    if let Some(key) = cx.log_keys.get(id) {
        send(cx, to, KeyMessage::Key(key));
    }
}

impl Part for LogKeyKeeper {
    type Uses<'a> = ();

    fn handle(&mut self, cx: &mut Context, (): Self::Uses<'_>, wait: &mut Wait<'_>) {
        for stored in self.results.take(wait) {
            self.on_stored(cx, stored);
        }
        let (at, database) = (now(), cx.node.replica().database());
        let is_owner = cx.node.role(at) == Role::Owner { ordering: true };
        let has_named_key = named_key(database).is_some();
        for action in (self.exchange).poll(at, database, &*cx.log_keys, (cx.me, is_owner)) {
            match action {
                Action::Generate => self.store(cx, LogKey::generate(), None),
                Action::Offer(to, id) => offer(cx, &to, &id),
                Action::Request(to, id) => send(cx, &to, KeyMessage::Request(id)),
                Action::Name(id) => {
                    let reason = "passwords and files are now encrypted in the quorum log";
                    cx.propose(Verb::UseLogKey { id }, cx.name_of(cx.me), reason.into());
                }
            }
        }
        let fault = self.exchange.is_missing(at).then(|| {
            if has_named_key {
                Fault::new(None, cx.seat.disk.clone(), LogFault::LacksKey, is_owner)
            } else {
                Fault::unencrypted()
            }
        });
        (cx.node_faults).set(Reporter::LogKey, fault.map(NodeFault::LogDamage));
        wait.until(self.exchange.due());
        wait.on(Topics::DATABASE | Topics::STANDING);
    }
}
