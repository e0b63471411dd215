//! Records outages, and keeps the history within its share of the database.

use super::code;
use super::validator::{Validated, Validator, refuse};
use crate::database::Value;
use crate::history::loss_causes::{self, LossCause};
use crate::history::{BYTES_MAX, Ledger, ROOT, Update};
use crate::views::key;
use std::collections::{BTreeMap, BinaryHeap};

/// The room in bytes that shrinking leaves, so that few updates have to visit every ledger.
const SLACK_BYTES: usize = 8 * 1024;

impl Validator<'_> {
    pub(super) fn record_loss_cause(&self, node: &str, at_ms: u64, cause: &str) -> Validated {
        let unknown = || refuse(code::USAGE, format!("unknown cause {cause:?}"));
        let cause = LossCause::named(cause).ok_or_else(unknown)?;
        let mut edit = self.edit();
        // The node may have been renamed or evicted since.
        if self.views().nodes.contains_key(node) {
            let (key, causes) = loss_causes::record(self.database, node, at_ms, cause);
            edit.set(key, causes);
        }
        Ok(edit.into_effects())
    }

    pub(super) fn record_history(&self, updates: &[(String, Update)]) -> Validated {
        let views = self.views();
        let reopen = |group: &str| Ledger::reopen(self.database, group);
        let mut changed: BTreeMap<&str, Ledger> = BTreeMap::new();
        for (group, update) in updates {
            if views.groups.contains_key(group) {
                let ledger = changed.entry(group).or_insert_with(|| reopen(group));
                ledger.apply(update.clone());
            }
        }
        let mut total = self.database.history_bytes();
        let mut sizes = BTreeMap::new();
        for (group, ledger) in &mut changed {
            let size = ledger.encode_within(Ledger::BYTES_MAX).len();
            let stored = self.database.get(key(&[ROOT, group]).as_str());
            total = total + size - stored.map_or(0, Value::bytes);
            sizes.insert(*group, size);
        }
        let limit = BYTES_MAX.max(self.database.bytes_limit() / 10);
        if total > limit {
            // After a move to a smaller log, the excess would not fit into one transaction.
            let goal = limit.max(self.database.history_bytes()) - SLACK_BYTES;
            let stored = self
                .database
                .below(ROOT)
                .filter_map(|(key, value)| Some((key.below(ROOT)?, value.bytes())));
            let unchanged = stored.filter(|(group, _)| !sizes.contains_key(group));
            let all = unchanged.chain(sizes.clone());
            let mut largest: BinaryHeap<_> = all.map(|(group, size)| (size, group)).collect();
            // Shrink the largest ledger first, so that a flapping group cannot displace a quiet
            // one.
            while total > goal
                && let Some((size, group)) = largest.pop()
            {
                let ledger = changed.entry(group).or_insert_with(|| reopen(group));
                let smaller = ledger.encode_within(size / 4 * 3).len();
                if smaller >= size {
                    break;
                }
                total -= size - smaller;
                largest.push((smaller, group));
            }
        }
        let mut edit = self.edit();
        for (group, mut ledger) in changed {
            let bytes = ledger.encode_within(Ledger::BYTES_MAX);
            edit.set(key(&[ROOT, group]), Value::Bytes(bytes));
        }
        Ok(edit.into_effects())
    }
}
