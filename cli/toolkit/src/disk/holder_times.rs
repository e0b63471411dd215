//! How long an arbiter with other times must be given before it counts as dead.
//!
//! A key has only a checksum of its owner's cluster name and times. The times count as known only
//! if that checksum confirms them, whether they are a profile's, the log's or the operator's.

use super::times::{self, DEFAULT_CLUSTER_NAME};
use crate::common::exit::{Exit, Failure};
use qlog::Root;
use quorum_protocol::arbitration::{ClusterTag, KeyParts, Mode};
use quorum_protocol::times::{Choice, Demand, Profile, Times, from_label};
use scsi::reservation::Key;
use std::time::Duration;

/// The options that describe another arbiter.
#[derive(clap::Args, Clone, Debug, Default)]
pub(crate) struct HolderTimes {
    /// The --profile or --takeover of the qctl node that holds the disk, so that it gets the time
    /// to defend the disk or to stop. Needed only if the command asks for it
    #[arg(long, value_name = "NAME|DURATION", value_parser = times::parse_choice)]
    holder_times: Option<Choice>,
    /// The --cluster of that node, with which its key confirms its times
    #[arg(long, value_name = "NAME")]
    holder_cluster: Option<String>,
    /// Trust --holder-times although the holder's key does not confirm it. If it is too short, a
    /// live owner loses the disk, and its service runs beside the next owner's
    #[arg(long, requires = "holder_times")]
    accept_unconfirmed_times: bool,
}

impl HolderTimes {
    /// Returns how long the owner of `key` may need to defend the disk or to stop, which is zero
    /// for other software. `cluster` is a further name that it may have, and `log` is on its disk.
    pub(crate) fn wait_for(
        &self,
        key: Key,
        cluster: Option<&str>,
        log: Option<&Root>,
    ) -> Result<Duration, Failure> {
        if KeyParts::decode(key).is_none() {
            return Ok(Duration::ZERO);
        }
        let stated = match self.holder_times {
            None => None,
            Some(Choice::Profile(profile)) => Some(profile.times(Mode::Persistent)),
            Some(Choice::Takeover(limit)) => Some(times::solve(&Demand::for_takeover(
                Mode::Persistent,
                limit,
            ))?),
        };
        let logged = log.and_then(|root| from_label(&root.cluster.times));
        let names = [
            self.holder_cluster.as_deref(),
            log.map(|root| root.cluster.name.as_str()),
            cluster,
            Some(DEFAULT_CLUSTER_NAME),
        ];
        let profiles = Profile::ALL.map(|profile| profile.times(Mode::Persistent));
        let candidates = profiles.into_iter().chain(stated).chain(logged);
        let confirmed = Vec::from_iter(
            candidates.filter(|times| names.iter().flatten().any(|name| has_tag(key, name, times))),
        );
        if confirmed.is_empty() && !self.accept_unconfirmed_times {
            return Err(unknown_times_error(key, stated.is_some()));
        }
        let all = confirmed.into_iter().chain(stated).chain(logged);
        let waits = all.map(|times| times.challenge_wait + times.settle);
        Ok(waits.max().unwrap_or_default())
    }
}

/// Returns whether `key` belongs to an arbiter with this cluster name and these times.
pub(crate) fn has_tag(key: Key, name: &str, times: &Times) -> bool {
    KeyParts::decode(key).is_some_and(|parts| parts.cluster == ClusterTag::new(name, times))
}

/// Returns the refusal to take the arbiter with `key` for dead without knowing its times.
fn unknown_times_error(key: Key, is_stated: bool) -> Failure {
    let (why, next) = if is_stated {
        (
            "that does not confirm --holder-times",
            "correct --holder-times, or give that node's --cluster as --holder-cluster. The key of \
             a node of `qctl cluster` confirms nothing: make sure that it is off, and add \
             --accept-unconfirmed-times, with which too short a time takes a live owner's disk",
        )
    } else {
        (
            "with unknown timeouts",
            "add --holder-times with that node's --profile or --takeover, and --holder-cluster \
             with its --cluster if it has one, as its command line shows",
        )
    };
    let message = format!(
        "nothing was changed: {key} is a qctl node's key {why}, so no wait would show that the \
         node has stopped"
    );
    Failure::new(Exit::Unsafe, message, next)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorum_protocol::arbitration::NodeNumber;

    #[derive(clap::Parser)]
    struct Line {
        #[command(flatten)]
        options: HolderTimes,
    }

    fn key_of(name: &str, choice: Choice) -> Key {
        KeyParts {
            cluster: ClusterTag::new(name, &choice.times(Mode::Persistent).unwrap()),
            node: NodeNumber(1),
            serial: 1,
        }
        .encode()
    }

    fn wait(key: Key, cluster: Option<&str>, options: &str) -> Option<Duration> {
        let words = ["clear"].into_iter().chain(options.split_whitespace());
        let line = <Line as clap::Parser>::parse_from(words);
        line.options.wait_for(key, cluster, None).ok()
    }

    #[test]
    fn a_profile_is_recognised_and_a_statement_never_shortens_it() {
        let classic = Choice::Profile(Profile::Classic);
        let (plain, named) = (key_of("qctl", classic), key_of("db", classic));
        let of_classic = Some(Duration::from_secs(17));
        let too_short = "--holder-times fast --accept-unconfirmed-times";
        assert_eq!(wait(plain, None, ""), of_classic);
        assert_eq!(wait(plain, None, too_short), of_classic);
        assert_eq!(wait(named, Some("db"), ""), of_classic);
        assert_eq!(wait(named, None, "--holder-cluster db"), of_classic);
        assert_eq!(wait(named, Some("web"), ""), None);
        assert_eq!(wait(Key::new(1).unwrap(), None, ""), Some(Duration::ZERO));
    }

    #[test]
    fn a_statement_counts_only_if_the_key_confirms_it_or_the_risk_is_accepted() {
        let slow = Choice::Takeover(Duration::from_secs(130));
        let (plain, named) = (key_of("qctl", slow), key_of("db", slow));
        let stated = wait(plain, None, "--holder-times 130s");
        assert!(stated > Some(Duration::from_secs(40)));
        assert_eq!(wait(plain, None, ""), None);
        assert_eq!(wait(plain, None, "--holder-times 13s"), None);
        assert_eq!(wait(named, None, "--holder-times 130s"), None);
        for option in ["--holder-cluster db", "--accept-unconfirmed-times"] {
            let options = format!("--holder-times 130s {option}");
            assert_eq!(wait(named, None, &options), stated);
        }
    }
}
