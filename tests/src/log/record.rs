//! Self-validating records, and the checkpoint state that summarises them.

use qlog::{Entry, Lsn, Replay};

/// Upper limit on the number of bytes after a record's seed.
const BYTES_MAX: u64 = 900;

/// Builds the record for a seed.
pub(crate) fn record(seed: u64) -> Vec<u8> {
    let mut bytes = seed.to_le_bytes().to_vec();
    let mut state = seed;
    for _ in 0..seed % BYTES_MAX {
        state = splitmix64_step(state);
        bytes.push(state.to_le_bytes()[7]);
    }
    bytes
}

/// Advances a SplitMix64 generator by one step.
pub(crate) const fn splitmix64_step(state: u64) -> u64 {
    let mixed = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

/// The seeds of all records in a log, in order from LSN 1.
#[derive(Default)]
pub(crate) struct Seeds {
    pub(crate) seeds: Vec<u64>,
    /// The first inconsistency found.
    pub(crate) first_error: Option<String>,
}

impl Seeds {
    /// Returns the checkpoint state for all records up to and including `upto`.
    pub(crate) fn checkpoint_state(&self, upto: Lsn) -> Vec<u8> {
        let count = usize::try_from(upto.0).unwrap_or(usize::MAX);
        let covered = &self.seeds[..count.min(self.seeds.len())];
        covered.iter().flat_map(|seed| seed.to_le_bytes()).collect()
    }

    fn record_error(&mut self, what: String) {
        self.first_error.get_or_insert(what);
    }
}

impl Replay for Seeds {
    fn checkpoint(&mut self, upto: Lsn, state: &[u8]) {
        let words = state.as_chunks::<8>().0.iter();
        self.seeds = words.map(|word| u64::from_le_bytes(*word)).collect();
        if self.seeds.len() as u64 != upto.0 {
            let count = self.seeds.len();
            self.record_error(format!(
                "the checkpoint up to LSN {upto} is of {count} records"
            ));
        }
    }

    fn record(&mut self, entry: Entry<'_>) {
        if entry.lsn.0 != self.seeds.len() as u64 + 1 {
            let count = self.seeds.len();
            self.record_error(format!("LSN {} comes after {count} records", entry.lsn));
        }
        let seed = entry
            .bytes
            .first_chunk()
            .map_or(0, |bytes| u64::from_le_bytes(*bytes));
        if record(seed) != entry.bytes {
            self.record_error(format!("LSN {} is no record of its seed", entry.lsn));
        }
        self.seeds.push(seed);
    }
}
