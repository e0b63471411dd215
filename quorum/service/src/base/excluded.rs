//! The nodes that a recovery on this machine went without. They must not start with their old
//! state, so no advice may say so.
//!
//! A file has one line for each, which stops matching once the node joins again or is replaced. It
//! only selects advice, so an unreadable file counts as empty.

use quorum_core::database::{Database, Value};
use quorum_net::files;
use std::collections::BTreeSet;
use std::io;
use std::path::Path;

const FILE: &str = "excluded-nodes";
const FILE_BYTES_MAX: u64 = 1 << 16;

pub(crate) struct Excluded(BTreeSet<String>);

impl Excluded {
    pub(crate) fn load(state: &Path) -> Self {
        let bytes = files::read(&state.join(FILE), FILE_BYTES_MAX);
        let bytes = bytes.ok().flatten().unwrap_or_default();
        let text = String::from_utf8_lossy(&bytes);
        Self(text.lines().map(str::to_owned).collect())
    }

    /// Adds `nodes` to the file, and drops the lines that no longer match.
    pub(crate) fn record(state: &Path, replica: &Database, nodes: &[String]) -> io::Result<()> {
        let mut all = Self::load(state).names(replica);
        all.extend(nodes.iter().cloned());
        let lines = Vec::from_iter(all.iter().filter_map(|node| line(replica, node)));
        files::replace(&state.join(FILE), 0o644, lines.join("\n").as_bytes())
    }

    /// Returns the nodes that are still excluded.
    pub(crate) fn names(&self, replica: &Database) -> BTreeSet<String> {
        if self.0.is_empty() {
            return BTreeSet::new();
        }
        let is_listed = |node: &&str| line(replica, node).is_some_and(|one| self.0.contains(&one));
        let listed = replica.names_below("nodes").filter(is_listed);
        listed.map(str::to_owned).collect()
    }
}

/// Returns the node's key, and the position at which it last joined.
fn line(replica: &Database, node: &str) -> Option<String> {
    let field = |name| {
        replica
            .get(&format!("nodes/{node}/{name}"))
            .and_then(Value::text)
    };
    let joined = field("joined").unwrap_or("-");
    Some(format!("{} {joined}", field("fingerprint")?))
}

#[cfg(test)]
mod tests {
    use super::Excluded;
    use quorum_core::database::{Database, Effect, Value};
    use test_support::Scratch;

    fn replica(key: &str, joined: &str) -> Database {
        let values = [
            ("nodes/a/fingerprint", "key of a"),
            ("nodes/b/fingerprint", key),
            ("nodes/b/joined", joined),
        ];
        let set =
            |(key, text): (&str, &str)| Effect::Set(key.parse().unwrap(), Value::Text(text.into()));
        Database::new().with(&values.map(set))
    }

    #[test]
    fn a_node_is_excluded_until_it_joins_again_or_is_replaced() {
        let dir = Scratch::dir();
        let before = replica("old", "1.5");
        Excluded::record(&dir, &before, &["b".to_owned()]).unwrap();
        // A second recovery keeps the exclusion.
        Excluded::record(&dir, &before, &[]).unwrap();
        let excluded = Excluded::load(&dir);
        assert_eq!(Vec::from_iter(excluded.names(&before)), ["b"]);
        assert!(excluded.names(&replica("old", "2.9")).is_empty());
        assert!(excluded.names(&replica("new", "1.5")).is_empty());
    }
}
