//! Checks that no owner continues after its proof of disk ownership expires. Once its last
//! successful reservation check reaches the self-stop age, an owner must stop before doing anything
//! else.

use super::NodeNo;
use quorum_protocol::Instant;

/// The checker for self-stop.
#[derive(Default, Debug)]
pub struct SelfStop;

impl SelfStop {
    /// Checks a state machine after it has handled an input. `owns` is whether it claims to own the
    /// disk. `shows` is its local time. `proved_until` is when its proof of disk ownership expires.
    ///
    /// # Errors
    /// Fails if the machine claims ownership with an expired proof.
    pub(crate) fn after_input(
        &self,
        node: NodeNo,
        owns: bool,
        shows: Instant,
        proved_until: Instant,
    ) -> Result<(), String> {
        if owns && shows >= proved_until {
            return Err(format!(
                "n{node} goes on at {shows}, proved until {proved_until}"
            ));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn ownership_must_end_when_the_proof_expires() {
        let at = |millis| Instant::since_zero(Duration::from_millis(millis));
        assert!(SelfStop.after_input(1, true, at(9), at(10)).is_ok());
        assert!(SelfStop.after_input(1, true, at(10), at(10)).is_err());
        assert!(SelfStop.after_input(1, false, at(10), at(10)).is_ok());
    }
}
