//! Checks that a live owner's key stays registered and holds the reservation.
//!
//! Two rules are checked after each command that takes effect:
//! * An owner's command never removes the owner's key, however late it takes effect.
//! * No command removes the key of a healthy owner.

use super::NodeNo;

/// The checker for the owner's key.
#[derive(Default, Debug)]
pub struct OwnKey;

impl OwnKey {
    /// Checks a command from `by` that took effect while the owner's key held the reservation.
    /// `well` is the result of [`super::live_owner::LiveOwner::is_well`] for the owner.
    ///
    /// # Errors
    /// Fails if the command wrongly removed the key.
    pub(crate) fn after_effect(
        &self,
        by: NodeNo,
        owner: NodeNo,
        well: bool,
        verb: &str,
        still_holds: bool,
    ) -> Result<(), String> {
        if still_holds || !(well || by == owner) {
            return Ok(());
        }
        Err(format!(
            "{verb} of n{by} took the key of n{owner} away, a live owner's"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn owner_key_is_removed_only_by_another_node_after_a_fault() {
        let checker = OwnKey;
        assert!(checker.after_effect(2, 1, true, "PREEMPT", true).is_ok());
        assert!(checker.after_effect(2, 1, true, "PREEMPT", false).is_err());
        assert!(checker.after_effect(2, 1, false, "PREEMPT", false).is_ok());
        assert!(
            checker
                .after_effect(1, 1, false, "REGISTER", false)
                .is_err()
        );
    }
}
