//! Recovers a cluster onto a disk from the contents of one database replica.
//!
//! The new log starts far above the replica's epoch, so that fencing numbers also exceed those of
//! the terms that the replica has missed. The other nodes find that their replicas have diverged,
//! and adopt the new history. The log also records when the disk became the quorum disk. An owner
//! of the previous disk yields when it sees that record, whatever epoch it has started meanwhile.

use crate::database::{Database, Effect, Transaction, TransactionPayload, Value};
use crate::ids::{DiskSince, Epoch, NodeNumber, Position};
use crate::level::Level;
use crate::views::{AbsenceMark, Cluster, DiskPlace, key};
use quorum_advice::Step;

/// Maximum bytes of values per transaction, slightly below a transaction's capacity.
const BATCH_BYTES_MAX: usize = 160 * 1024;

/// Number of epochs that a recovery skips. Fencing numbers still fit JSON's integers after 80
/// recoveries. It is a multiple of 16, because the remainder ties an epoch to a claim of the log.
const SKIPPED_EPOCHS: u64 = 10_000;

/// Builds the first transactions of the new log on `disk` from a replica's `values`, for a recovery
/// that runs on `node` at `now_ms`.
#[must_use]
pub fn history(
    replica: &Database,
    values: Vec<Effect>,
    node: NodeNumber,
    disk: &DiskPlace,
    now_ms: u64,
) -> Vec<Transaction> {
    let Some(cluster) = replica.cluster() else {
        return Vec::new();
    };
    let epoch = Epoch(replica.position().epoch.0 + SKIPPED_EPOCHS).next();
    let first = Position { epoch, place: 1 };
    // Keep recovery times increasing even if a clock is wrong.
    let before = Cluster::of(replica).map_or(0, |cluster| cluster.disk_since.recovered_ms);
    let since = DiskSince {
        recovered_ms: now_ms.max(before + 1),
        position: first,
    };
    // The other nodes find the disk through these values, whichever disk they used before.
    let mut effects = disk.effects();
    if !disk.has_name() {
        effects.truncate(1);
    }
    effects.extend(since.effects());
    let origin = key(&["cluster", Cluster::RECOVERED_FROM]);
    // An older owner would not renew the assignments that the nodes then refuse to start.
    if replica.views().cluster.has_level(Level::SEVEN) {
        let position = replica.position().to_string();
        effects.push(Effect::Set(origin.clone(), position.into()));
    }
    // A newly admitted node normally waits to contend until an owner records that all nodes know
    // it. Here this node must become the owner itself, so drop its keys `admitted` and `disk`.
    let own_number = Value::Number(node.0.into());
    let is_own = |name: &&str| replica.get(&format!("nodes/{name}/number")) == Some(&own_number);
    let own = replica.names_below("nodes").find(is_own);
    let own_keys = own.map(|name| ["admitted", "disk"].map(|key| format!("nodes/{name}/{key}")));
    let is_kept = |effect: &Effect| {
        let (Effect::Set(key, _) | Effect::Delete(key)) = effect;
        // The replica may predate the end of its roll, which would then reboot nodes again.
        !crate::views::roll::is_roll_key(key)
            && !disk.is_described_by(key)
            && *key != origin
            && !own_keys.iter().flatten().any(|own| own == key.as_str())
            // Every former owner has stopped or has agreed to the recovery, so none uses a mark.
            && !AbsenceMark::is_stored_in(key)
    };
    effects.extend(values.into_iter().filter(is_kept));
    let mut previous = Position::START;
    let parts = into_batches(effects).into_iter().map(|effects| {
        let position = Position {
            epoch,
            place: previous.place + 1,
        };
        let what = if position == first {
            TransactionPayload::Epoch {
                mark: now_ms,
                effects,
            }
        } else {
            TransactionPayload::Change(effects)
        };
        let transaction = Transaction {
            cluster,
            position,
            previous,
            at_ms: now_ms,
            owner: node,
            who: Step::recover_cluster().to_string(),
            reason: format!("log rebuilt from a copy at position {}", replica.position()),
            request: None,
            what,
        };
        previous = position;
        transaction
    });
    parts.collect()
}

/// Returns whether `log` continues a history from before the last recovery that `since` records. An
/// empty log does not, because it may have been created for the cluster's next disk.
#[must_use]
pub fn predates(log: &Database, since: DiskSince) -> bool {
    log.position() != Position::START
        && log.views().cluster.disk_since.recovered_ms < since.recovered_ms
}

/// Splits the effects into batches that each fit into a transaction.
fn into_batches(effects: Vec<Effect>) -> Vec<Vec<Effect>> {
    let (mut parts, mut bytes) = (vec![Vec::new()], 0);
    for effect in effects {
        let more = Database::new().bytes_after(std::slice::from_ref(&effect));
        if bytes + more > BATCH_BYTES_MAX {
            parts.push(Vec::new());
            bytes = 0;
        }
        bytes += more;
        if let Some(part) = parts.last_mut() {
            part.push(effect);
        }
    }
    parts
}
