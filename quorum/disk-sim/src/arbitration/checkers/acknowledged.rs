//! Checks that no acknowledged record is lost when the owner changes.
//!
//! An owner acknowledges a record if the write landed while its proof of disk ownership was valid.
//! The next owner reads the log at `Held`, after the barrier has aborted old writes. It continues
//! from what it read, so any later write from an older epoch is invalid. Its read must therefore
//! include every record acknowledged so far, and the old owner must not acknowledge any later
//! write.
//!
//! The exception is the same as in [`super::deposed_writes`]. A reset or power loss may leave the
//! disk unreserved during the new owner's term. An old owner whose proof of ownership has not
//! expired may then write and acknowledge. The checker counts these cases. They never occur in
//! persistent mode with APTPL.

use std::collections::{BTreeMap, BTreeSet};

/// The checker for acknowledged records.
#[derive(Default, Debug)]
pub struct Acknowledged {
    /// Number of times that a new owner has read the log.
    cuts: u64,
    /// The records that are on the medium but not yet acknowledged. Each maps to the value of
    /// `cuts` when it landed.
    landed: BTreeMap<u64, u64>,
    /// The records written since a new owner last read the log. The next owner will read them.
    log: BTreeSet<u64>,
    /// The current term's records that were acknowledged since a new owner last read the log.
    acknowledged: Vec<u64>,
    /// Total number of acknowledged records.
    pub count: u64,
    /// Number of acknowledged records that reached an unreserved disk after the next owner had read
    /// the log.
    pub exposed: u64,
}

impl Acknowledged {
    /// Records that a record has reached the medium.
    pub fn landed(&mut self, token: u64) {
        self.landed.insert(token, self.cuts);
        self.log.insert(token);
    }

    /// Records that a record will never be acknowledged.
    pub(crate) fn on_record_abandoned(&mut self, token: u64) {
        self.landed.remove(&token);
    }

    /// Records that the owner of `term` acknowledged a log record. `exposed` means that the write
    /// landed while the disk was unreserved.
    ///
    /// # Errors
    /// Fails if the record is already lost, because a later owner has read the log without it.
    pub fn acknowledged(&mut self, token: u64, term: u64, exposed: bool) -> Result<(), String> {
        self.count += 1;
        let Some(cut) = self.landed.remove(&token) else {
            return Err(format!("record {token} was acknowledged, and never landed"));
        };
        if cut == term {
            if term == self.cuts {
                self.acknowledged.push(token);
            }
            return Ok(());
        }
        if exposed {
            self.exposed += 1;
            return Ok(());
        }
        Err(format!(
            "record {token} of term {term} was acknowledged, and landed only after the owner of term {cut} had \
             read the log"
        ))
    }

    /// Records that the next owner has read the log and continues from it.
    ///
    /// # Errors
    /// Fails if an acknowledged record is missing.
    pub(crate) fn read_by_next_owner(&mut self) -> Result<(), String> {
        let found = |token: &&u64| self.log.contains(token);
        let lost = self
            .acknowledged
            .iter()
            .find(|token| !found(token))
            .copied();
        self.cuts += 1;
        self.log.clear();
        self.acknowledged.clear();
        match lost {
            None => Ok(()),
            Some(token) => Err(format!(
                "record {token} was acknowledged, and the next owner does not find it"
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn acknowledged_record_must_land_before_the_next_owner_reads() {
        let mut checker = Acknowledged::default();
        assert!(checker.read_by_next_owner().is_ok());
        checker.landed(1);
        checker.landed(2);
        assert!(checker.acknowledged(1, 1, false).is_ok());
        assert!(checker.read_by_next_owner().is_ok());
        assert!(
            checker.acknowledged(2, 1, false).is_ok(),
            "late, but it was read"
        );
        checker.landed(3);
        assert!(checker.acknowledged(3, 1, false).is_err(), "behind the cut");
        checker.landed(4);
        assert!(checker.acknowledged(4, 1, true).is_ok());
        assert!(checker.acknowledged(5, 2, false).is_err(), "never landed");
        assert_eq!(checker.exposed, 1);
    }
}
