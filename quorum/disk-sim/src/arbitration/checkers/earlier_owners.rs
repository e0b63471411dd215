//! A new owner assumes that no earlier owner proved ownership after a certain time. This module
//! checks that assumption. If the new owner measures its wait for earlier leases from that time,
//! the wait never ends too soon.

use super::NodeNo;
use quorum_protocol::Instant;
use std::collections::BTreeMap;

/// Checks a new owner's assumption about when earlier owners last proved disk ownership.
#[derive(Default, Debug)]
pub struct EarlierOwners {
    /// The send time of each node's last successful reservation check.
    proved: BTreeMap<NodeNo, Instant>,
}

impl EarlierOwners {
    /// Records that a reservation check sent at `sent_at` has succeeded.
    pub fn proved(&mut self, node: NodeNo, sent_at: Instant) {
        self.proved.insert(node, sent_at);
    }

    /// Verifies a new owner's assumption that no earlier owner sent a successful reservation check
    /// after `until`.
    ///
    /// # Errors
    /// Fails if another node sent a later round.
    pub(crate) fn check_no_proof_after(&self, node: NodeNo, until: Instant) -> Result<(), String> {
        let later = |(other, sent_at): &(&NodeNo, &Instant)| **other != node && **sent_at > until;
        match self.proved.iter().find(later) {
            None => Ok(()),
            Some((other, sent_at)) => Err(format!(
                "n{node} counts from {until}, and n{other} has proved its ownership from {sent_at}"
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn a_later_round_of_another_node_is_seen() {
        let at = |millis| Instant::since_zero(Duration::from_millis(millis));
        let mut checker = EarlierOwners::default();
        checker.proved(1, at(10));
        checker.proved(2, at(20));
        assert!(checker.check_no_proof_after(2, at(10)).is_ok());
        assert!(checker.check_no_proof_after(2, at(9)).is_err());
    }
}
