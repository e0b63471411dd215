//! Decides when a node's HTTPS certificate needs attention.
//!
//! A node reports such a fault as a gap in its state, so that every node shows it.

use crate::base::journal::time_text;
use crate::probes::validity::Validity;
use quorum_api::documents::Finding;
use quorum_core::verdict::NodeDetails;
use serde::{Deserialize, Serialize};

const DAY_MS: u64 = 86_400_000;

/// Remaining time below which a certificate counts as expiring.
const NOTICE_MS: u64 = 14 * DAY_MS;

/// What is wrong with a node's HTTPS. Each text is a phrase whose subject is the certificate.
#[derive(Clone, Debug)]
pub(crate) enum HttpsFault {
    /// The node cannot listen.
    NotServed(String),
    /// The certificate cannot be loaded, is invalid, or is about to expire.
    Certificate(String),
}

impl HttpsFault {
    pub(crate) fn into_text(self) -> String {
        let (Self::NotServed(text) | Self::Certificate(text)) = self;
        text
    }
}

/// The dates of a node's certificate.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct CertificateDates {
    /// The certificate that clients get.
    pub(crate) served: Validity,
    /// The certificate in the files, if it was rejected for its dates.
    pub(crate) rejected: Option<Validity>,
}

impl CertificateDates {
    /// Returns why the current or replacement certificate is invalid, as a phrase without a
    /// subject.
    pub(crate) fn error(self, wall_ms: u64) -> Option<String> {
        describe_invalid(self.served, wall_ms).or_else(|| {
            let why = describe_invalid(self.rejected?, wall_ms)?;
            Some(format!("was not replaced, because the new one {why}"))
        })
    }

    /// Like `error`, but also reports a certificate that is about to expire.
    pub(crate) fn fault(self, wall_ms: u64) -> Option<String> {
        let Validity { from_ms, until_ms } = self.served;
        // Automatic renewal is usual with a third of the lifetime left. Until it is overdue, a
        // short-lived certificate is no fault.
        let notice_ms = NOTICE_MS.min(until_ms.saturating_sub(from_ms) / 4);
        let is_expiring = until_ms.saturating_sub(wall_ms) < notice_ms;
        self.error(wall_ms)
            .or_else(|| is_expiring.then(|| format!("expires at {}", time_text(until_ms))))
    }

    /// Returns the line of `cluster check`. A short-lived certificate gets a warning.
    pub(crate) fn finding(self, node: &str, wall_ms: u64) -> Finding {
        let (fault, until_ms) = (self.fault(wall_ms), self.served.until_ms);
        let needs_renewal = fault.is_some() || until_ms.saturating_sub(wall_ms) < NOTICE_MS;
        let valid = format!("is valid until {}", time_text(until_ms));
        Finding {
            about: "nodes".to_owned(),
            good: fault.is_none(),
            text: describe(node, &fault.unwrap_or(valid)),
            next: needs_renewal.then(|| {
                format!("renew the certificate's files on {node}, which reloads them by itself")
            }),
        }
    }
}

/// Returns the line of `cluster check` for a certificate that cannot be loaded or served.
pub(crate) fn failure_finding(node: &str, why: &str) -> Finding {
    Finding {
        about: "nodes".to_owned(),
        good: false,
        text: describe(node, why),
        next: Some(format!(
            "correct this on {node}, which retries by itself, or see: qctl access open --help"
        )),
    }
}

fn describe_invalid(validity: Validity, wall_ms: u64) -> Option<String> {
    if wall_ms < validity.from_ms {
        return Some(format!(
            "is not valid before {}",
            time_text(validity.from_ms)
        ));
    }
    (wall_ms > validity.until_ms).then(|| format!("expired at {}", time_text(validity.until_ms)))
}

fn describe(node: &str, predicate: &str) -> String {
    let why = predicate.to_owned();
    NodeDetails::Certificate { why }.advice(node).text
}

#[cfg(test)]
mod tests {
    use super::{CertificateDates, DAY_MS, Validity};

    #[test]
    fn notice_is_two_weeks_or_a_quarter_of_the_lifetime() {
        for (lifetime_days, good_days) in [(90, 76), (8, 6)] {
            let served = Validity {
                from_ms: 0,
                until_ms: lifetime_days * DAY_MS,
            };
            let dates = CertificateDates {
                served,
                rejected: None,
            };
            assert_eq!(dates.fault(good_days * DAY_MS), None);
            assert!(
                dates
                    .fault(good_days * DAY_MS + 1)
                    .unwrap()
                    .starts_with("expires")
            );
            assert!(
                dates
                    .fault(served.until_ms + 1)
                    .unwrap()
                    .starts_with("expired")
            );
        }
    }
}
