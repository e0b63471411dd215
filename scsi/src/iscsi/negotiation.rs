//! Negotiation of a session's operational parameters (RFC 7143 section 13).
//!
//! | key | result | our value |
//! |---|---|---|
//! | HeaderDigest, DataDigest | first offered value that the peer accepts | CRC32C or None |
//! | InitialR2T | Yes if either says Yes | as configured |
//! | ImmediateData | Yes if both say Yes | as configured |
//! | MaxBurstLength, FirstBurstLength, MaxOutstandingR2T | minimum | as configured |
//! | DefaultTime2Wait | maximum | 2 |
//! | DefaultTime2Retain, ErrorRecoveryLevel | minimum | 0: no session recovery |
//! | MaxConnections | minimum | 1 |
//! | DataPDUInOrder, DataSequenceInOrder | Yes if either says Yes | Yes |
//! | MaxRecvDataSegmentLength | each side declares its own | as configured |
//!
//! Invariants:
//! * [`respond`] replies to every key that requires a reply, and applies the values that it replies
//!   with.
//! * [`apply_target_replies`] applies only replies that the offer allowed.
//! * FirstBurstLength never exceeds MaxBurstLength.

use super::pdu::Digests;
use super::text::{IRRELEVANT, NOT_UNDERSTOOD, Pairs, REJECT, number};

/// One side's preferences and limits.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Preferences {
    /// Which digests are offered and accepted.
    pub digests: DigestPreference,
    /// Every write waits for an R2T.
    pub initial_r2t: bool,
    /// Whether a SCSI Command may carry data.
    pub immediate_data: bool,
    /// The longest data segment that this side accepts.
    pub receive_bytes_max: u32,
    /// The longest burst of data that one R2T asks for.
    pub max_burst_bytes: u32,
    /// Maximum number of unsolicited bytes.
    pub first_burst_bytes: u32,
}

/// One side's digest policy.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum DigestPreference {
    /// This side prefers no digests, but accepts them if the peer prefers or demands them.
    Unwanted,
    /// CRC32C is offered ahead of no digest.
    Preferred,
    /// Only CRC32C is offered or accepted.
    Required,
}

impl DigestPreference {
    const fn offer(self) -> &'static str {
        match self {
            Self::Unwanted => "None,CRC32C",
            Self::Preferred => "CRC32C,None",
            Self::Required => "CRC32C",
        }
    }

    fn accepts(self, digest: &str) -> bool {
        match digest {
            "CRC32C" => true,
            "None" => match self {
                Self::Unwanted | Self::Preferred => true,
                Self::Required => false,
            },
            _ => false,
        }
    }
}

impl Default for Preferences {
    /// Returns the defaults. Digests are off and immediate data is on. Segments and first bursts
    /// are 64 KiB, and other bursts are 256 KiB.
    fn default() -> Self {
        Self {
            digests: DigestPreference::Unwanted,
            initial_r2t: true,
            immediate_data: true,
            receive_bytes_max: 64 * 1024,
            max_burst_bytes: 256 * 1024,
            first_burst_bytes: 64 * 1024,
        }
    }
}

/// The parameters in effect.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Parameters {
    /// Digests on the connection.
    pub digests: Digests,
    /// Every write waits for an R2T.
    pub initial_r2t: bool,
    /// Whether a SCSI Command may carry data.
    pub immediate_data: bool,
    /// The longest data segment that the *peer* accepts.
    pub send_bytes_max: u32,
    /// The longest burst of data that one R2T asks for.
    pub max_burst_bytes: u32,
    /// Maximum number of unsolicited bytes.
    pub first_burst_bytes: u32,
    /// How many R2Ts of one task may be unanswered.
    pub outstanding_r2t_max: u32,
}

impl Default for Parameters {
    /// Returns the values that apply before negotiation.
    fn default() -> Self {
        Self {
            digests: Digests::default(),
            initial_r2t: true,
            immediate_data: true,
            send_bytes_max: 8192,
            max_burst_bytes: 262_144,
            first_burst_bytes: 65_536,
            outstanding_r2t_max: 1,
        }
    }
}

/// The valid range of the negotiated segment and burst lengths (RFC 7143 13.12 to 13.14).
const VALID_LENGTH_RANGE: std::ops::RangeInclusive<u32> = 512..=0xff_ffff;

/// The peer violated the negotiation rules.
#[derive(Clone, PartialEq, Eq, Hash, Debug, thiserror::Error)]
pub enum NegotiationError {
    /// A key was negotiated twice.
    #[error("the key {0} was negotiated twice")]
    Repeated(String),
    /// A reply that the offer did not allow.
    #[error("{key}={value} is not a valid response to the offer")]
    Unoffered {
        /// The key.
        key: String,
        /// The value in the reply.
        value: String,
    },
}

/// Applies the operational keys of `offer`, and appends a reply for each.
///
/// Identity and authentication keys (`InitiatorName`, `AuthMethod`, `CHAP_*`, …) are ignored.
///
/// # Errors
/// [`NegotiationError::Repeated`].
pub fn respond(
    offer: &Pairs,
    preferences: &Preferences,
    parameters: &mut Parameters,
    answers: &mut Pairs,
) -> Result<(), NegotiationError> {
    if let Some(key) = offer.repeated() {
        return Err(NegotiationError::Repeated(key.to_owned()));
    }
    // Handle FirstBurstLength last, because MaxBurstLength limits it.
    let (early, late): (Vec<_>, Vec<_>) = offer
        .iter()
        .filter(|(key, _)| !is_identity_key(key))
        .partition(|&(key, _)| key != "FirstBurstLength");
    for (key, value) in early.into_iter().chain(late) {
        if let Some(answer) = respond_to_key(key, value, preferences, parameters) {
            answers.push(key, answer);
        }
    }
    Ok(())
}

/// Returns whether `key` is an identity or authentication key.
fn is_identity_key(key: &str) -> bool {
    matches!(
        key,
        "InitiatorName"
            | "InitiatorAlias"
            | "TargetName"
            | "TargetAlias"
            | "TargetAddress"
            | "TargetPortalGroupTag"
            | "SessionType"
            | "AuthMethod"
            | "SendTargets"
    ) || key.starts_with("CHAP_")
}

/// Returns the reply to one key. Returns `None` if the key only declares a value and needs no
/// reply.
fn respond_to_key(
    key: &str,
    value: &str,
    preferences: &Preferences,
    parameters: &mut Parameters,
) -> Option<String> {
    let length = || number(value).filter(|bytes| VALID_LENGTH_RANGE.contains(bytes));
    let smaller = |own: u32, effective: &mut u32| match length() {
        Some(offered) => {
            *effective = offered.min(own);
            effective.to_string()
        }
        None => REJECT.to_owned(),
    };
    let bounded = |range: std::ops::RangeInclusive<u32>, result: fn(u32) -> u32| {
        number(value)
            .filter(|number| range.contains(number))
            .map_or_else(|| REJECT.to_owned(), |number| result(number).to_string())
    };
    Some(match key {
        "HeaderDigest" => negotiate_digest(value, preferences, &mut parameters.digests.header),
        "DataDigest" => negotiate_digest(value, preferences, &mut parameters.digests.data),
        "InitialR2T" => negotiate_boolean(value, &mut parameters.initial_r2t, |offered| {
            offered || preferences.initial_r2t
        }),
        "ImmediateData" => negotiate_boolean(value, &mut parameters.immediate_data, |offered| {
            offered && preferences.immediate_data
        }),
        "MaxBurstLength" => {
            let answer = smaller(preferences.max_burst_bytes, &mut parameters.max_burst_bytes);
            // MaxBurstLength limits the first burst even if the initiator does not offer
            // FirstBurstLength.
            parameters.first_burst_bytes =
                parameters.first_burst_bytes.min(parameters.max_burst_bytes);
            answer
        }
        "FirstBurstLength" => {
            let own = preferences
                .first_burst_bytes
                .min(parameters.max_burst_bytes);
            smaller(own, &mut parameters.first_burst_bytes)
        }
        "MaxRecvDataSegmentLength" => {
            return match length() {
                Some(bytes) => {
                    parameters.send_bytes_max = bytes;
                    None
                }
                None => Some(REJECT.to_owned()),
            };
        }
        "MaxOutstandingR2T" => {
            parameters.outstanding_r2t_max = 1;
            bounded(1..=65_535, |_| 1)
        }
        "MaxConnections" => bounded(1..=65_535, |_| 1),
        "ErrorRecoveryLevel" => bounded(0..=2, |_| 0),
        "DefaultTime2Wait" => bounded(0..=3600, |offered| offered.max(2)),
        "DefaultTime2Retain" => bounded(0..=3600, |_| 0),
        "DataPDUInOrder" | "DataSequenceInOrder" => negotiate_boolean(value, &mut true, |_| true),
        // RFC 7143 13.25 makes markers obsolete; older initiators still offer them.
        "IFMarker" | "OFMarker" => negotiate_boolean(value, &mut false, |_| false),
        "IFMarkInt" | "OFMarkInt" => IRRELEVANT.to_owned(),
        "TaskReporting" => {
            if value.split(',').any(|known| known == "RFC3720") {
                "RFC3720".to_owned()
            } else {
                REJECT.to_owned()
            }
        }
        "iSCSIProtocolLevel" => bounded(0..=31, |offered| offered.min(1)),
        _ => NOT_UNDERSTOOD.to_owned(),
    })
}

fn negotiate_digest(offer: &str, preferences: &Preferences, effective: &mut bool) -> String {
    match offer
        .split(',')
        .find(|known| preferences.digests.accepts(known))
    {
        Some(chosen) => {
            *effective = chosen == "CRC32C";
            chosen.to_owned()
        }
        None => REJECT.to_owned(),
    }
}

fn negotiate_boolean(offer: &str, effective: &mut bool, result: impl Fn(bool) -> bool) -> String {
    let offered = match offer {
        "Yes" => true,
        "No" => false,
        _ => return REJECT.to_owned(),
    };
    *effective = result(offered);
    if *effective { "Yes" } else { "No" }.to_owned()
}

/// Appends the initiator's offer.
pub fn offer(preferences: &Preferences, offer: &mut Pairs) {
    let yes = |on| if on { "Yes" } else { "No" };
    offer.push("HeaderDigest", preferences.digests.offer());
    offer.push("DataDigest", preferences.digests.offer());
    offer.push("InitialR2T", yes(preferences.initial_r2t));
    offer.push("ImmediateData", yes(preferences.immediate_data));
    offer.push(
        "MaxRecvDataSegmentLength",
        preferences.receive_bytes_max.to_string(),
    );
    offer.push("MaxBurstLength", preferences.max_burst_bytes.to_string());
    offer.push(
        "FirstBurstLength",
        preferences.first_burst_bytes.to_string(),
    );
    offer.push("MaxOutstandingR2T", "1");
    offer.push("MaxConnections", "1");
    offer.push("ErrorRecoveryLevel", "0");
    offer.push("DefaultTime2Wait", "2");
    offer.push("DefaultTime2Retain", "0");
    offer.push("DataPDUInOrder", "Yes");
    offer.push("DataSequenceInOrder", "Yes");
}

/// Applies the target's replies to [`offer`], and the values that the target declares itself.
///
/// # Errors
/// [`NegotiationError`] if the offer did not allow a reply.
pub fn apply_target_replies(
    answers: &Pairs,
    preferences: &Preferences,
    parameters: &mut Parameters,
) -> Result<(), NegotiationError> {
    if let Some(key) = answers.repeated() {
        return Err(NegotiationError::Repeated(key.to_owned()));
    }
    for (key, value) in answers.iter().filter(|(key, _)| !is_identity_key(key)) {
        if !apply_reply(key, value, preferences, parameters) {
            return Err(NegotiationError::Unoffered {
                key: key.to_owned(),
                value: value.to_owned(),
            });
        }
    }
    if parameters.first_burst_bytes > parameters.max_burst_bytes {
        parameters.first_burst_bytes = parameters.max_burst_bytes;
    }
    Ok(())
}

/// Applies the target's reply to one key. Returns whether the reply is valid.
fn apply_reply(
    key: &str,
    value: &str,
    preferences: &Preferences,
    parameters: &mut Parameters,
) -> bool {
    let at_most = |own: u32, effective: &mut u32| match number(value) {
        Some(bytes) if (512..=own).contains(&bytes) => {
            *effective = bytes;
            true
        }
        Some(_) | None => false,
    };
    let agreed = |own: bool, either: bool, effective: &mut bool| {
        // Some offers determine the result: Yes for a key negotiated by OR, and No for a key
        // negotiated by AND. The reply must then equal our offer.
        let answer = match value {
            "Yes" => true,
            "No" => false,
            _ => return false,
        };
        *effective = answer;
        own != either || answer == own
    };
    match key {
        "HeaderDigest" => apply_digest_reply(value, preferences, &mut parameters.digests.header),
        "DataDigest" => apply_digest_reply(value, preferences, &mut parameters.digests.data),
        "InitialR2T" => agreed(preferences.initial_r2t, true, &mut parameters.initial_r2t),
        "ImmediateData" => agreed(
            preferences.immediate_data,
            false,
            &mut parameters.immediate_data,
        ),
        "MaxBurstLength" => at_most(preferences.max_burst_bytes, &mut parameters.max_burst_bytes),
        "FirstBurstLength" => at_most(
            preferences.first_burst_bytes,
            &mut parameters.first_burst_bytes,
        ),
        "MaxRecvDataSegmentLength" => {
            at_most(*VALID_LENGTH_RANGE.end(), &mut parameters.send_bytes_max)
        }
        "MaxOutstandingR2T" | "MaxConnections" => number(value) == Some(1),
        "ErrorRecoveryLevel" => number(value) == Some(0),
        "DataPDUInOrder" | "DataSequenceInOrder" => value == "Yes",
        // Accept any value for the recovery times, which we do not use, and for keys that we did
        // not offer.
        _ => true,
    }
}

fn apply_digest_reply(value: &str, preferences: &Preferences, effective: &mut bool) -> bool {
    *effective = value == "CRC32C";
    preferences
        .digests
        .offer()
        .split(',')
        .any(|known| known == value)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn pairs(text: &str) -> Pairs {
        Pairs::parse(text.replace(' ', "\0").as_bytes()).unwrap()
    }

    /// Returns the replies to an offer as one line, and the resulting parameters.
    fn negotiate(text: &str, preferences: &Preferences) -> (String, Parameters) {
        let (mut parameters, mut answers) = (Parameters::default(), Pairs::new());
        respond(&pairs(text), preferences, &mut parameters, &mut answers).unwrap();
        let line = answers
            .iter()
            .map(|(key, value)| format!("{key}={value}"))
            .collect::<Vec<_>>()
            .join(" ");
        (line, parameters)
    }

    #[test]
    fn each_key_has_its_own_rule() {
        let (answers, parameters) = negotiate(
            "HeaderDigest=CRC32C,None DataDigest=None InitialR2T=No ImmediateData=Yes MaxBurstLength=16776192 \
             FirstBurstLength=262144 MaxRecvDataSegmentLength=262144 MaxOutstandingR2T=8 MaxConnections=4 \
             ErrorRecoveryLevel=2 DefaultTime2Wait=0 DefaultTime2Retain=20 DataPDUInOrder=No IFMarker=No \
             X-org.example.more=1",
            &Preferences {
                initial_r2t: false,
                ..Preferences::default()
            },
        );
        assert_eq!(
            answers,
            "HeaderDigest=CRC32C DataDigest=None InitialR2T=No ImmediateData=Yes MaxBurstLength=262144 \
             MaxOutstandingR2T=1 MaxConnections=1 ErrorRecoveryLevel=0 DefaultTime2Wait=2 \
             DefaultTime2Retain=0 DataPDUInOrder=Yes IFMarker=No X-org.example.more=NotUnderstood \
             FirstBurstLength=65536"
        );
        assert_eq!(
            parameters,
            Parameters {
                digests: Digests {
                    header: true,
                    data: false
                },
                initial_r2t: false,
                immediate_data: true,
                send_bytes_max: 262_144,
                max_burst_bytes: 262_144,
                first_burst_bytes: 65_536,
                outstanding_r2t_max: 1,
            }
        );
    }

    #[test]
    fn values_out_of_range_are_rejected_and_change_nothing() {
        let (answers, parameters) = negotiate(
            "MaxBurstLength=511 FirstBurstLength=x MaxRecvDataSegmentLength=16777216 InitialR2T=no \
             HeaderDigest=MD5 MaxConnections=0 ErrorRecoveryLevel=3",
            &Preferences::default(),
        );
        assert!(answers.split(' ').all(|answer| answer.ends_with("=Reject")));
        assert_eq!(answers.split(' ').count(), 7);
        assert_eq!(parameters, Parameters::default());
    }

    #[test]
    fn the_first_burst_fits_the_longest_burst() {
        let (answers, parameters) = negotiate(
            "FirstBurstLength=65536 MaxBurstLength=4096",
            &Preferences::default(),
        );
        assert_eq!(answers, "MaxBurstLength=4096 FirstBurstLength=4096");
        assert_eq!(parameters.first_burst_bytes, 4096);
        let (_, parameters) = negotiate("MaxBurstLength=4096", &Preferences::default());
        assert_eq!(parameters.first_burst_bytes, 4096);
    }

    #[test]
    fn a_key_offered_twice_ends_the_negotiation() {
        let twice = pairs("InitialR2T=Yes InitialR2T=No");
        let refused = respond(
            &twice,
            &Preferences::default(),
            &mut Parameters::default(),
            &mut Pairs::new(),
        );
        assert_eq!(
            refused,
            Err(NegotiationError::Repeated("InitialR2T".to_owned()))
        );
    }

    #[test]
    fn an_initiator_takes_only_answers_to_its_offer() {
        let concluded = |text: &str, preferences: Preferences| {
            let mut parameters = Parameters::default();
            apply_target_replies(&pairs(text), &preferences, &mut parameters).map(|()| parameters)
        };
        let preferences = Preferences::default();
        for wrong in [
            "HeaderDigest=MD5",
            "InitialR2T=No",
            "InitialR2T=Reject",
            "MaxBurstLength=262145",
            "MaxBurstLength=0",
            "MaxOutstandingR2T=2",
            "ErrorRecoveryLevel=1",
            "DataPDUInOrder=No",
        ] {
            assert!(concluded(wrong, preferences).is_err(), "{wrong}");
        }
        let demanded = concluded("HeaderDigest=CRC32C DataDigest=CRC32C", preferences);
        let digests = demanded.unwrap().digests;
        assert!(digests.header && digests.data);
        let required = Preferences {
            digests: DigestPreference::Required,
            ..preferences
        };
        assert!(concluded("HeaderDigest=None", required).is_err());
        let parameters = concluded(
            "HeaderDigest=CRC32C ImmediateData=No MaxBurstLength=512",
            required,
        );
        let parameters = parameters.unwrap();
        assert!(parameters.digests.header && !parameters.immediate_data);
        assert_eq!(parameters.first_burst_bytes, 512);
    }

    #[test]
    fn the_default_offer_leads_to_digests_only_if_the_target_demands_them() {
        for (digests, are_used) in [
            (DigestPreference::Unwanted, false),
            (DigestPreference::Required, true),
        ] {
            let target = Preferences {
                digests,
                ..Preferences::default()
            };
            let (mut text, mut answers) = (Pairs::new(), Pairs::new());
            offer(&Preferences::default(), &mut text);
            respond(&text, &target, &mut Parameters::default(), &mut answers).unwrap();
            let mut ours = Parameters::default();
            apply_target_replies(&answers, &Preferences::default(), &mut ours).unwrap();
            assert_eq!([ours.digests.header, ours.digests.data], [are_used; 2]);
        }
    }

    #[test]
    fn both_sides_agree_on_the_same_parameters() {
        for digests in [
            DigestPreference::Unwanted,
            DigestPreference::Preferred,
            DigestPreference::Required,
        ] {
            for flags in 0..4 {
                let initiator = Preferences {
                    digests,
                    initial_r2t: flags & 1 != 0,
                    immediate_data: flags & 2 != 0,
                    ..Preferences::default()
                };
                let target = Preferences {
                    initial_r2t: false,
                    max_burst_bytes: 4096,
                    ..Preferences::default()
                };
                let (mut ours, mut theirs) = (Parameters::default(), Parameters::default());
                let (mut text, mut answers) = (Pairs::new(), Pairs::new());
                offer(&initiator, &mut text);
                respond(&text, &target, &mut theirs, &mut answers).unwrap();
                apply_target_replies(&answers, &initiator, &mut ours).unwrap();
                assert_eq!(theirs.send_bytes_max, initiator.receive_bytes_max);
                ours.send_bytes_max = theirs.send_bytes_max;
                assert_eq!(ours, theirs);
            }
        }
    }

    proptest! {
        #[test]
        fn every_key_of_an_offer_is_answered_once(text in "([A-Za-z]{1,20}=[ -~]{0,20}\0){0,10}") {
            let offer = Pairs::parse(text.as_bytes()).unwrap();
            let mut answers = Pairs::new();
            let mut parameters = Parameters::default();
            if respond(&offer, &Preferences::default(), &mut parameters, &mut answers).is_ok() {
                prop_assert_eq!(answers.iter().count(), offer.iter().count());
                prop_assert!(parameters.first_burst_bytes <= parameters.max_burst_bytes);
            }
        }
    }
}
