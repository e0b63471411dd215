//! What a leader writes again after a failed write.
//!
//! A failed write ends the log's handle, and may or may not have reached the disk. The owner claims
//! the log again and sees where it ends. No other node has written in between, because the term has
//! continued, so the position alone shows which records of the batch have landed.
//!
//! Invariant: every record of a batch is in the log exactly once, and in order, when it is
//! acknowledged.

/// The records that have been applied and are not acknowledged yet.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Batch<R> {
    records: Vec<R>,
    /// The LSN of the first record, once the log has been claimed.
    first_lsn: Option<u64>,
}

/// The log ends where no part of the batch can have left it: it has lost acknowledged records, or
/// another node has written.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Discontinuity {
    /// The LSN at which the batch begins.
    pub expected: u64,
}

impl<R> Default for Batch<R> {
    fn default() -> Self {
        Self {
            records: Vec::new(),
            first_lsn: None,
        }
    }
}

impl<R> Batch<R> {
    /// Adds a record, before it is written.
    pub fn push(&mut self, record: R) {
        self.records.push(record);
    }

    /// Returns the records that are not known to be in the log, which must be written in this order.
    #[must_use]
    pub fn unwritten(&self) -> &[R] {
        &self.records
    }

    /// Removes and returns the records that a log contains whose next LSN is `next`. Call this after
    /// each claim and each commit.
    ///
    /// # Errors
    /// Fails if the log does not continue the batch. The term must then end.
    pub fn take_written(&mut self, next: u64) -> Result<Vec<R>, Discontinuity> {
        let expected = self.first_lsn.unwrap_or(next);
        let count = next.checked_sub(expected).map(usize::try_from);
        let Some(Ok(count)) = count.filter(|count| count.is_ok_and(|it| it <= self.records.len()))
        else {
            return Err(Discontinuity { expected });
        };
        self.first_lsn = Some(next);
        Ok(self.records.drain(..count).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::{Batch, Discontinuity};

    #[test]
    fn only_what_the_log_lacks_is_written_again() {
        let mut batch = Batch::default();
        assert_eq!(batch.take_written(7), Ok(vec![]));
        "abc".chars().for_each(|record| batch.push(record));
        assert_eq!(batch.take_written(6), Err(Discontinuity { expected: 7 }));
        assert_eq!(batch.take_written(11), Err(Discontinuity { expected: 7 }));
        assert_eq!(batch.take_written(8), Ok(vec!['a']));
        assert_eq!(batch.unwritten(), ['b', 'c']);
    }
}
