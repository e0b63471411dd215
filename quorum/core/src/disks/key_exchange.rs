//! Decides how every node gets the key with which the logs are [encrypted](super::encryption).
//!
//! ```text
//!   owner: generate ─► store ─► offer to each node ─► all have stored it ─► the log names it
//! ```
//!
//! A node that lacks the named key asks the others for it. An owner that gets no answer replaces the
//! key, which it can because it has every value in plain text. Any message may be lost.

use super::encryption::{Keys, named_key};
use crate::Instant;
use crate::database::Database;
use crate::ids::NodeNumber;
use crate::level::Level;
use std::collections::BTreeSet;
use std::time::Duration;

/// Interval at which an action without a result is repeated.
const REPEAT_INTERVAL: Duration = Duration::from_secs(1);

/// How long a node asks for the named key before that counts as missing.
const PATIENCE: Duration = Duration::from_secs(5);

/// An order for the driver. Each string is the id of a key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Action {
    /// Generate a key, store it, and call [`KeyExchange::on_generated`].
    Generate,
    /// Send the key to these nodes, which confirm it once it is durable.
    Offer(Vec<NodeNumber>, String),
    /// Ask these nodes for the key.
    Request(Vec<NodeNumber>, String),
    /// Make the database name the key.
    Name(String),
}

/// One node's part in the exchange.
#[derive(Debug, Default)]
pub struct KeyExchange {
    /// The key that this node has generated, and the other nodes that have stored it.
    candidate: Option<(String, BTreeSet<NodeNumber>)>,
    /// Since when this node has had no key to encrypt with.
    lacks_since: Option<Instant>,
    due: Instant,
}

impl KeyExchange {
    /// Records that this node has stored a key of its own.
    pub fn on_generated(&mut self, id: String) {
        self.candidate.get_or_insert((id, BTreeSet::new()));
        self.due = Instant::ZERO;
    }

    /// Records that another node has stored a key.
    pub fn on_confirmed(&mut self, node: NodeNumber, id: &str) {
        let candidate = self.candidate.as_mut().filter(|(own, _)| own == id);
        if candidate.is_some_and(|(_, holders)| holders.insert(node)) {
            self.due = Instant::ZERO;
        }
    }

    /// Returns the actions that are due on the node `me`.
    pub fn poll(
        &mut self,
        now: Instant,
        database: &Database,
        keys: &dyn Keys,
        (me, is_owner): (NodeNumber, bool),
    ) -> Vec<Action> {
        let (views, named) = (database.views(), named_key(database));
        let is_needed = named.map_or(is_owner, |id| !keys.has(id));
        if !is_needed || !views.cluster.has_level(Level::SEVEN) {
            *self = Self::default();
            return Vec::new();
        }
        self.lacks_since.get_or_insert(now);
        if now < self.due {
            return Vec::new();
        }
        self.due = now + REPEAT_INTERVAL;
        let nodes = views.nodes.values().filter(|node| !node.evicted);
        let mut others = Vec::from_iter(nodes.map(|node| node.number).filter(|node| *node != me));
        let request = named.map(|id| Action::Request(others.clone(), id.to_owned()));
        let may_replace = is_owner && (named.is_none() || self.is_missing(now));
        let replacement = may_replace.then(|| {
            let Some((id, holders)) = self.candidate.clone() else {
                return Action::Generate;
            };
            others.retain(|node| !holders.contains(node));
            if others.is_empty() {
                Action::Name(id)
            } else {
                Action::Offer(others, id)
            }
        });
        request.into_iter().chain(replacement).collect()
    }

    /// Returns whether this node has had no key for longer than an exchange takes.
    #[must_use]
    pub fn is_missing(&self, now: Instant) -> bool {
        self.lacks_since
            .is_some_and(|since| now >= since + PATIENCE)
    }

    /// Returns when to poll again, unless only a change of the cluster gives work.
    #[must_use]
    pub fn due(&self) -> Option<Instant> {
        self.lacks_since.map(|_| self.due)
    }
}

#[cfg(test)]
mod tests {
    use super::{Action, KeyExchange, PATIENCE, REPEAT_INTERVAL};
    use crate::Instant;
    use crate::database::{Database, Effect, Value};
    use crate::disks::encryption::NoKeys;
    use crate::ids::NodeNumber;

    const A: NodeNumber = NodeNumber(1);
    const B: NodeNumber = NodeNumber(2);
    const C: NodeNumber = NodeNumber(3);

    fn cluster(level: i64, key: Option<&str>) -> Database {
        let values = [
            ("cluster/level", Some(Value::from(level))),
            ("cluster/log_key", key.map(Value::from)),
            ("nodes/a/number", Some(1.into())),
            ("nodes/b/number", Some(2.into())),
            ("nodes/c/number", Some(3.into())),
        ];
        let set =
            |(key, value): (&str, Option<Value>)| Some(Effect::Set(key.parse().ok()?, value?));
        Database::new().with(&Vec::from_iter(values.into_iter().filter_map(set)))
    }

    #[test]
    fn a_key_is_named_only_at_level_7_and_once_every_node_has_stored_it() {
        let (mut owner, at) = (KeyExchange::default(), Instant::ZERO);
        assert_eq!(owner.poll(at, &cluster(6, None), &NoKeys, (A, true)), []);
        assert_eq!(owner.poll(at, &cluster(7, None), &NoKeys, (A, false)), []);
        let poll =
            |owner: &mut KeyExchange, at| owner.poll(at, &cluster(7, None), &NoKeys, (A, true));
        assert_eq!(poll(&mut owner, at), [Action::Generate]);
        owner.on_generated("k".into());
        assert_eq!(
            poll(&mut owner, at),
            [Action::Offer(vec![B, C], "k".into())]
        );
        owner.on_confirmed(B, "k");
        owner.on_confirmed(C, "another");
        for at in [at, at + REPEAT_INTERVAL] {
            assert_eq!(poll(&mut owner, at), [Action::Offer(vec![C], "k".into())]);
        }
        owner.on_confirmed(C, "k");
        assert_eq!(poll(&mut owner, at), [Action::Name("k".into())]);
    }

    #[test]
    fn a_lost_key_is_requested_and_only_an_owner_replaces_it() {
        let (database, at) = (cluster(7, Some("lost")), Instant::ZERO);
        let request = Action::Request(vec![B, C], "lost".into());
        for is_owner in [false, true] {
            let mut node = KeyExchange::default();
            let first = node.poll(at, &database, &NoKeys, (A, is_owner));
            assert_eq!(first, std::slice::from_ref(&request));
            assert!(!node.is_missing(at));
            let later = node.poll(at + PATIENCE, &database, &NoKeys, (A, is_owner));
            assert_eq!(later.contains(&Action::Generate), is_owner);
            assert!(node.is_missing(at + PATIENCE));
        }
    }
}
