//! A timestamped arbitration event. `--json` prints one per line, and the timeline renders it as
//! text. `qctl demo` parses these records from its contenders' output.

pub(crate) use super::events::What;

use crate::common::clock::Moment;
use crate::disk::json;
use schemars::JsonSchema;
use scsi::reservation::{Attention, Key};
use serde::{Deserialize, Serialize};

/// One line of `qctl --json arbitrate`: an event with its time and node. An error document (schema
/// error/1) follows the last event, unless qctl exits with 0 or with the status of the command it
/// ran.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Record {
    /// Wall clock, UTC, RFC 3339.
    pub(crate) time: String,
    /// CLOCK_BOOTTIME.
    pub(crate) monotonic_ns: u64,
    /// The node's number.
    #[schemars(range(min = 1))]
    pub(crate) node: u8,
    /// The event.
    #[serde(flatten)]
    pub(crate) what: What,
}

impl Record {
    /// Creates a record of an event that occurred at `at`.
    pub(crate) fn new(at: Moment, node: u8, what: What) -> Self {
        Self {
            time: at.time,
            monotonic_ns: at.monotonic_ns,
            node,
            what,
        }
    }
}

/// A reservation in force.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Holder {
    /// The holder's key, or null if the disk does not report it or every registrant is a holder.
    #[schemars(with = "Option<json::Key>")]
    pub(crate) key: Option<String>,
    /// The type's short name.
    #[serde(rename = "type")]
    #[schemars(with = "json::Type")]
    pub(crate) kind: String,
    /// The holder's node number, or null if the holder is not in this cluster.
    #[schemars(range(min = 1))]
    pub(crate) node: Option<u8>,
}

/// One registration.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Registration {
    /// The registered key.
    #[schemars(with = "json::Key")]
    pub(crate) key: String,
    /// The registrant's nexus, if the disk reports it.
    pub(crate) nexus: Option<String>,
    /// The registrant's node number, or null for a foreign key.
    pub(crate) node: Option<u8>,
}

pub(crate) fn key_to_string(key: Key) -> String {
    key.to_string()
}

/// Formats a unit attention's codes in the notation of the SCSI standards.
pub(crate) fn format_attention_codes(attention: Attention) -> String {
    format!("{:02X}/{:02X}", attention.asc, attention.ascq)
}

#[cfg(test)]
mod tests {
    use super::{Holder, Record, Registration, What};
    use crate::arbitrate::timeline::{Line, TimeColumn};
    use crate::common::output::Report;
    use serde_json::{Value, json};
    use std::collections::BTreeSet;

    /// Returns a sample of every event.
    fn samples() -> Vec<What> {
        let key = || "0xa712345607abcdef".to_owned();
        let text = || "words".to_owned();
        let holder = || {
            Some(Holder {
                key: Some(key()),
                kind: "we".to_owned(),
                node: Some(1),
            })
        };
        let registration = || Registration {
            key: key(),
            nexus: Some("emu:a".to_owned()),
            node: Some(7),
        };
        vec![
            What::Started {
                disk: text(),
                wwid: text(),
                mode: "pr".to_owned(),
                why: text(),
                cluster: text(),
                profile: Some("default".to_owned()),
                takeover_ms: Some(2500.0),
                paths: 1,
                defend_interval_ms: 300.0,
                challenge_wait_ms: 800.0,
                self_stop_ms: 780.0,
                stop_time_ms: 300.0,
            },
            What::Remark { text: text() },
            What::Found {
                holder: holder(),
                registrations: vec![registration()],
            },
            What::Reborn {
                old_key: key(),
                was_holder: true,
            },
            What::Registered {
                path: 0,
                key: key(),
            },
            What::ResetSent,
            What::Waiting {
                holder: None,
                for_ms: 800.5,
            },
            What::WaitRestarted { attention: text() },
            What::Lost {
                holder: holder(),
                again_in_ms: None,
            },
            What::Taking {
                victim: Some(key()),
                handed_over: true,
            },
            What::Taken,
            What::Barrier {
                by: "abort".to_owned(),
            },
            What::Held { key: Some(key()) },
            What::Owner { key: None },
            What::Defended { age_ms: 1.25 },
            What::LogClaimed {
                epoch: 7,
                checkpoint_lsn: "12".to_owned(),
                records: 3,
                next_lsn: "16".to_owned(),
                notes: vec![text()],
            },
            What::Mounted {
                what: text(),
                kind: "ext4".to_owned(),
            },
            What::Unmounted {
                what: text(),
                error: Some(text()),
            },
            What::LogParking { epoch: 7 },
            What::LogParked {
                epoch: 7,
                error: Some(text()),
            },
            What::LogParked {
                epoch: 7,
                error: None,
            },
            What::Removed {
                registration: registration(),
                foreign: false,
            },
            What::Contested {
                registration: registration(),
            },
            What::Crowded {
                keys: 5,
                covered: 4,
            },
            What::KeyShared {
                key: key(),
                nexuses: 2,
                sent: 1,
            },
            What::Aptpl { active: false },
            What::RoundFailed {
                why: text(),
                age_ms: 3.0,
            },
            What::Late { by_ms: 3.0 },
            What::Slow {
                path: 0,
                took_ms: 80.0,
                allowed_ms: 60.0,
            },
            What::Stalled {
                cause: "suspended".to_owned(),
                by_ms: 3000.0,
            },
            What::Trouble {
                path: 0,
                verb: text(),
                why: text(),
            },
            What::Attention {
                path: 0,
                attention: "29/00".to_owned(),
                words: text(),
            },
            What::Exposed { at_most_ms: 3.0 },
            What::Retaken { key: key() },
            What::Path {
                path: 1,
                usable: false,
            },
            What::PathHung {
                path: 0,
                verb: text(),
            },
            What::PathBack {
                path: 0,
                late_by_ms: 3.0,
            },
            What::Fenced { late_by_ms: 0.1 },
            What::Serials { text: text() },
            What::Unprivileged {
                what: text(),
                why: text(),
            },
            What::WatchdogArmed {
                path: text(),
                timeout_ms: 9000.0,
            },
            What::WatchdogFailed {
                path: text(),
                why: text(),
            },
            What::WatchdogDisarmed,
            What::CommandStarted {
                pid: 12,
                command: text(),
            },
            What::CommandFrozen,
            What::CommandThawed,
            What::Address {
                address: "10.0.0.50".to_owned(),
                present: true,
            },
            What::Health {
                subject: "command".to_owned(),
                passing: false,
                words: text(),
            },
            What::Rehearsal {
                failed: true,
                would_fail: true,
                step: text(),
                path: Some(text()),
                cause: text(),
                words: text(),
            },
            What::FreezeProtection {
                active: false,
                words: text(),
            },
            What::Again {
                why: text(),
                in_ms: 300.0,
            },
            What::CommandTerminating { why: text() },
            What::CommandKilled { processes: 2 },
            What::CommandEnded { status: 143 },
            What::Signal {
                name: "SIGTERM".to_owned(),
            },
            What::Missed { events: 3 },
            What::Stopped {
                reason: "deposed".to_owned(),
                words: text(),
                holder: holder(),
                kept_reserved: false,
            },
            What::Ended {
                code: 106,
                owned_ms: 12.5,
                clean_rounds: 3,
            },
        ]
    }

    fn event_as_json(what: What) -> Value {
        let record = Record::new(crate::common::clock::now(), 7, what);
        let line = Line {
            record: &record,
            time: TimeColumn::Since(0),
            who: None,
        };
        let mut document = json!({ "schema": "arbitrate/1" });
        let fields = line.json();
        for (name, value) in fields.as_object().unwrap() {
            document[name] = value.clone();
        }
        document
    }

    #[test]
    fn events_match_the_schema_exactly() {
        let schema = crate::common::schema::document_schema::<Record>("arbitrate");
        let validator = jsonschema::validator_for(&schema).unwrap();
        let mut seen = BTreeSet::new();
        for what in samples() {
            let document = event_as_json(what);
            if let Err(error) = validator.validate(&document) {
                panic!("{document}: {error}");
            }
            seen.insert(document["event"].as_str().unwrap().to_owned());
        }
        let known = schema["oneOf"].as_array().unwrap().iter();
        let known: BTreeSet<String> = known
            .map(|event| {
                event["properties"]["event"]["const"]
                    .as_str()
                    .unwrap()
                    .to_owned()
            })
            .collect();
        assert_eq!(seen, known);
        let stray = json!({ "schema": "arbitrate/1", "time": "", "monotonic_ns": 1, "node": 1, "event": "x" });
        assert!(!validator.is_valid(&stray));
    }

    #[test]
    fn every_event_round_trips_through_json() {
        for what in samples() {
            let read: Record = serde_json::from_value(event_as_json(what.clone())).unwrap();
            assert_eq!(read.what, what);
        }
    }
}
