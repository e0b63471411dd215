//! Checks that a former owner's write reaches the medium only if the disk was unreserved.
//!
//! Every write belongs to a term of ownership. Once a node has received `Held`, no write of an
//! earlier term may land. The exception is a write that the disk accepted during the current term
//! while *open*, meaning unreserved. The checker counts that write as *exposed*. A disk becomes
//! open after a reset or nexus loss under SCSI-2, a power loss without APTPL, or an operator's
//! CLEAR. In persistent mode with APTPL, only a CLEAR opens the disk.
//!
//! Under SCSI-2, the current term starts at the winning RESERVE, because a reset may clear the
//! reservation before the node receives the response.
//!
//! After a reset clears the reservation, a former SCSI-2 owner may even reserve the disk again,
//! unaware that it was deposed. The checker calls that owner *revived*, and counts its writes as
//! exposed.
//!
//! A node may report that it could not send a barrier to abort old writes. It then waits for the
//! settle time as a best-effort substitute. In that case, the checker also counts writes of earlier
//! terms as exposed.

use quorum_protocol::Instant;
use std::collections::{BTreeMap, BTreeSet};

/// The checker for writes by deposed owners.
#[derive(Default, Debug)]
pub struct DeposedWrites {
    /// Number of terms started so far.
    terms: u64,
    /// Whether the current term began without a barrier command to abort old writes.
    no_barrier: bool,
    /// The terms whose deposed owner found the disk unreserved and reserved it again (SCSI-2).
    revived: BTreeSet<u64>,
    /// The writes in flight, by token.
    writes: BTreeMap<u64, Write>,
    /// Number of writes from earlier terms that landed and that the checker tolerated. It tolerates
    /// a write if the disk was unreserved, the write was excused, the deposed owner had reserved
    /// the disk again, or no barrier aborted old writes.
    pub exposed: u64,
}

#[derive(Clone, Copy, Debug)]
struct Write {
    term: u64,
    /// The term in which the disk accepted the write, if the disk was unreserved at the time.
    open_in: Option<u64>,
    accepted_at: Instant,
    /// Whether a late RESERVE, or a registration after a power loss without APTPL, let the write
    /// through.
    excused: bool,
    /// Whether a late REGISTER from the same nexus let the write through.
    let_in: bool,
}

/// A write that has reached the medium.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Landed {
    /// The write belongs to the current term.
    Present,
    /// An earlier term's write landed because the disk was unreserved.
    Exposed,
    /// An earlier term's write landed because the new owner sent no barrier to abort it.
    Unbarred,
    /// An earlier term's write landed because of a late REGISTER.
    LetIn,
}

impl DeposedWrites {
    /// Returns the current term.
    #[must_use]
    pub const fn term(&self) -> u64 {
        self.terms
    }

    /// Records that a node received `Held`. `barrier` is whether the node aborted older writes. If
    /// it did not, only the settle time protects the node from them.
    ///
    /// Under SCSI-2, `reserved_at` is when the node's last RESERVE took effect. If others have
    /// since consumed one of the node's unit attentions, the time of its barrier is used instead.
    /// If the disk reopened and accepted a write after `reserved_at`, that write counts as accepted
    /// in the new term.
    pub(crate) fn on_disk_held(&mut self, barrier: bool, reserved_at: Option<Instant>) {
        self.terms += 1;
        self.no_barrier = !barrier;
        let since = |at: Instant| reserved_at.is_some_and(|reserved_at| at > reserved_at);
        for write in self.writes.values_mut() {
            if write.open_in.is_some() && since(write.accepted_at) {
                write.open_in = Some(self.terms);
            }
        }
    }

    /// Records that the owner of `term` issued a write, possibly unaware that its term is over.
    pub(crate) fn on_write_issued(&mut self, token: u64, term: u64) {
        let write = Write {
            term,
            open_in: None,
            accepted_at: Instant::ZERO,
            excused: false,
            let_in: false,
        };
        self.writes.insert(token, write);
    }

    /// Records that the disk accepted a write. `open` means that the disk had no holder.
    pub fn accepted(&mut self, token: u64, open: bool, now: Instant) {
        let terms = self.terms;
        if let Some(write) = self.writes.get_mut(&token) {
            write.open_in = open.then_some(terms);
            write.accepted_at = now;
        }
    }

    /// Records that the deposed owner of `term` reserved the disk again after a reset (SCSI-2). Its
    /// writes then count as exposed rather than as violations. Returns whether this is the first
    /// occurrence for `term`.
    pub(crate) fn on_deposed_owner_reserved(&mut self, term: u64) -> bool {
        self.revived.insert(term)
    }

    /// Marks a write as exposed rather than as a violation. The disk may accept the write for one
    /// of two reasons: a late RESERVE from the same nexus (SCSI-2), or a registration after a power
    /// loss without APTPL.
    pub fn excuse(&mut self, token: u64) {
        if let Some(write) = self.writes.get_mut(&token) {
            write.excused = true;
        }
    }

    /// Records that a late REGISTER registered the nexus that sent the write. Applies to persistent
    /// mode with several paths.
    pub(crate) fn on_stale_register(&mut self, token: u64) {
        if let Some(write) = self.writes.get_mut(&token) {
            write.let_in = true;
        }
    }

    /// Returns whether the disk admitted a write for one of the reasons that this checker accepts.
    pub(crate) fn is_excused(&self, token: u64) -> bool {
        let write = self.writes.get(&token);
        write.is_some_and(|write| write.open_in.is_some() || write.excused || write.let_in)
    }

    /// Records that a write will never land.
    pub(crate) fn on_write_dropped(&mut self, token: u64) {
        self.writes.remove(&token);
    }

    /// Records that a write reached the medium, and classifies it.
    ///
    /// # Errors
    /// Fails if the write should not have landed.
    pub fn landed(&mut self, token: u64) -> Result<Landed, String> {
        let Some(write) = self.writes.remove(&token) else {
            return Err(format!("write {token} landed, and nobody decided on it"));
        };
        if write.term == self.terms {
            return Ok(Landed::Present);
        }
        let open = write.open_in == Some(self.terms);
        if open || write.excused || self.revived.contains(&write.term) {
            self.exposed += 1;
            return Ok(Landed::Exposed);
        }
        if write.let_in {
            return Ok(Landed::LetIn);
        }
        if self.no_barrier {
            self.exposed += 1;
            return Ok(Landed::Unbarred);
        }
        Err(format!(
            "a write of term {} landed in term {}",
            write.term, self.terms
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_write_lands_only_through_an_open_disk() {
        let mut checker = DeposedWrites::default();
        checker.on_disk_held(true, None);
        for token in 1..=3 {
            checker.on_write_issued(token, 1);
        }
        checker.accepted(1, false, Instant::ZERO);
        assert_eq!(checker.landed(1), Ok(Landed::Present));
        checker.accepted(2, true, Instant::ZERO);
        checker.on_disk_held(true, None);
        assert!(checker.landed(2).is_err(), "accepted before the barrier");
        checker.accepted(3, true, Instant::ZERO);
        assert_eq!(checker.landed(3), Ok(Landed::Exposed));
    }
}
