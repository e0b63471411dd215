//! How long an arbiter with other times must be given before it counts as dead.
//!
//! A key has only a checksum of its owner's cluster name and times. A profile can be recognised if
//! the name is known. Otherwise the operator has to state the times.

use super::times::{self, DEFAULT_CLUSTER_NAME};
use crate::common::exit::{Exit, Failure};
use quorum_protocol::arbitration::{ClusterTag, KeyParts, Mode};
use quorum_protocol::times::internal::{Choice, Profile};
use quorum_protocol::times::{Demand, Times};
use scsi::reservation::Key;
use std::time::Duration;

/// The option that states another arbiter's times.
#[derive(clap::Args, Clone, Copy, Debug, Default)]
pub(crate) struct HolderTimes {
    /// The --profile or --takeover of the qctl node that holds the disk, so that it gets the time
    /// to defend the disk or to stop. Needed only if the command asks for it
    #[arg(long, value_name = "NAME|DURATION", value_parser = times::parse_choice)]
    holder_times: Option<Choice>,
}

impl HolderTimes {
    /// Returns how long the owner of `key` may need to defend the disk or to stop. That is zero for
    /// other software, and `None` if an arbiter's times are unknown. `cluster` is a further name
    /// that the arbiter may have.
    pub(crate) fn wait_for(
        self,
        key: Key,
        cluster: Option<&str>,
    ) -> Result<Option<Duration>, Failure> {
        if KeyParts::decode(key).is_none() {
            return Ok(Some(Duration::ZERO));
        }
        let stated = match self.holder_times {
            None => None,
            Some(Choice::Profile(profile)) => Some(profile.times(Mode::Persistent)),
            Some(Choice::Takeover(limit)) => Some(times::solve(&Demand::for_takeover(
                Mode::Persistent,
                limit,
            ))?),
        };
        let names = || cluster.into_iter().chain([DEFAULT_CLUSTER_NAME]);
        let profiles = Profile::ALL.map(|profile| profile.times(Mode::Persistent));
        let recognised =
            (profiles.into_iter()).filter(|times| names().any(|name| has_tag(key, name, times)));
        let waits = recognised.chain(stated);
        Ok(waits.map(|times| times.challenge_wait + times.settle).max())
    }
}

/// Returns whether `key` belongs to an arbiter with this cluster name and these times.
pub(crate) fn has_tag(key: Key, name: &str, times: &Times) -> bool {
    KeyParts::decode(key).is_some_and(|parts| parts.cluster == ClusterTag::new(name, times))
}

/// Returns the refusal to take the arbiter with `key` for dead without knowing its times.
pub(crate) fn unknown_times_error(key: Key) -> Failure {
    Failure::new(
        Exit::Unsafe,
        format!(
            "nothing was changed: {key} is the key of a qctl node with unknown timeouts, so no \
             wait would show that it has stopped"
        ),
        "add --holder-times with that node's --profile or --takeover, as its command line \
         shows; a time that is too short can take the disk from a live owner",
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorum_protocol::arbitration::NodeNumber;

    fn key_of(name: &str, choice: Choice) -> Key {
        KeyParts {
            cluster: ClusterTag::new(name, &choice.times(Mode::Persistent).unwrap()),
            node: NodeNumber(1),
            serial: 1,
        }
        .encode()
    }

    #[test]
    fn the_wait_is_recognised_or_stated_and_a_statement_never_shortens_it() {
        let wait = |key, cluster, holder_times| {
            let option = HolderTimes { holder_times };
            option.wait_for(key, cluster).ok().unwrap()
        };
        let [classic, fast] = [Profile::Classic, Profile::Fast].map(Choice::Profile);
        let slow = Choice::Takeover(Duration::from_secs(130));
        let of_classic = Some(Duration::from_secs(17));
        assert_eq!(wait(key_of("qctl", classic), None, None), of_classic);
        assert_eq!(wait(key_of("qctl", classic), None, Some(fast)), of_classic);
        assert_eq!(wait(key_of("db", classic), Some("db"), None), of_classic);
        assert_eq!(wait(key_of("db", classic), Some("web"), None), None);
        assert_eq!(wait(key_of("qctl", slow), None, None), None);
        assert!(wait(key_of("qctl", slow), None, Some(slow)) > Some(Duration::from_secs(40)));
        assert_eq!(wait(Key::new(1).unwrap(), None, None), Some(Duration::ZERO));
    }
}
