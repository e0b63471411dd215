//! Parsers for argument values. Ambiguous input is rejected with an explanation.
//!
//! Rules:
//! * A key is `0x` followed by hexadecimal digits, or is identified by its registrant. Bare digits
//!   are rejected, because some tools read them as decimal and others as hexadecimal.
//! * A reservation type is a name, or a number with its protocol, because SCSI and NVMe number the
//!   types differently.
//! * A duration has a unit.

use super::exit::{Exit, Failure};
use super::words::quoted;
pub use quorum_arbiter::text::units::{parse_duration, parse_size};
use quorum_protocol::arbitration::{KeyParts, Mode};
use scsi::reservation::{
    Key, ParseKeyError, PersistentState, Registration, ReservationType, format_key_list,
};
use scsi::wire::transport_id::TransportId;
use std::str::FromStr;
use std::time::Duration;

/// A key as given on the command line.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum KeyArg {
    /// `0x…`: a literal key.
    Value(Key),
    /// `node:N`: the key registered by node N of a cluster.
    Node(u8),
    /// `nexus:NAME`: the key registered by the named nexus.
    Nexus(String),
}

impl FromStr for KeyArg {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if let Some(number) = text.strip_prefix("node:") {
            return match number.parse() {
                Ok(0) | Err(_) => Err("expected node:1 to node:255".to_owned()),
                Ok(number) => Ok(Self::Node(number)),
            };
        }
        if let Some(name) = text.strip_prefix("nexus:") {
            return if name.is_empty() {
                Err("expected a name after nexus:, as printed by `qctl disk show`".to_owned())
            } else {
                Ok(Self::Nexus(name.to_owned()))
            };
        }
        parse_literal_key(text).map(Self::Value)
    }
}

/// Parses a non-zero literal key: `0x` followed by one to sixteen hexadecimal digits.
pub(crate) fn parse_literal_key(text: &str) -> Result<Key, String> {
    let is_bare = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    match text.parse() {
        Ok(key) => Ok(key),
        Err(_) if is_bare => Err(format!(
            "bare digits are ambiguous (sg_persist reads them as hexadecimal, others as decimal); \
             if you mean hexadecimal, write 0x{text}"
        )),
        Err(error @ ParseKeyError::NoPrefix) => Err(format!("{error}, node:N, or nexus:NAME")),
        Err(error @ ParseKeyError::Zero) => Err(format!(
            "{error}; to remove a registration use `qctl disk pr unregister`"
        )),
        Err(error) => Err(error.to_string()),
    }
}

impl KeyArg {
    /// Resolves the argument to a key, using the registrations in `state`.
    pub(crate) fn resolve(&self, state: &PersistentState, disk: &str) -> Result<Key, Failure> {
        match self {
            Self::Value(key) => Ok(*key),
            Self::Node(node) => require_single_key(
                &format!("node:{node}"),
                state.registrations.iter().filter(|entry| {
                    KeyParts::attribute(entry.key).is_some_and(|parts| parts.node.0 == *node)
                }),
                disk,
            ),
            Self::Nexus(name) => require_single_key(
                &format!("nexus:{name}"),
                state.registrations.iter().filter(|entry| {
                    let nexus = entry.nexus.as_ref().map(ToString::to_string);
                    nexus.is_some_and(|nexus| is_name_of(name, &nexus))
                }),
                disk,
            ),
        }
    }
}

/// Returns whether `name` identifies `nexus`.
///
/// The name may be the full form that `qctl disk show` prints, or that form with these parts
/// removed in turn: the target port, the ISID, and everything up to the first colon. So `node1`
/// matches `iqn.2026-01.example:node1,i,0x80…>1`. Other substrings do not match, because `node1`
/// would then select `node10` once `node1` is gone.
fn is_name_of(name: &str, nexus: &str) -> bool {
    let port = nexus.split('>').next().unwrap_or(nexus);
    let device = port.split(',').next().unwrap_or(port);
    let short = device.split_once(':').map(|(_, rest)| rest);
    [Some(nexus), Some(port), Some(device), short].contains(&Some(name))
}

/// Returns the key that `entries` share. Fails if there is no key or more than one.
fn require_single_key<'a>(
    name: &str,
    entries: impl Iterator<Item = &'a Registration>,
    disk: &str,
) -> Result<Key, Failure> {
    let mut keys: Vec<Key> = entries.map(|entry| entry.key).collect();
    keys.sort_unstable();
    keys.dedup();
    match keys.as_slice() {
        [key] => Ok(*key),
        [] => Err(Failure::new(
            Exit::NoSuch,
            format!("{name} has no registration on {disk}"),
            format!("qctl disk show {}   (who is registered)", quoted(disk)),
        )),
        several => Err(Failure::new(
            Exit::NoSuch,
            format!("{name} matches {} different keys on {disk}", several.len()),
            format!("specify one of them by value: {}", format_key_list(several)),
        )),
    }
}

/// Parses a protocol name.
pub fn parse_mode(name: &str) -> Result<Mode, String> {
    Mode::from_name(name).ok_or_else(|| "expected `pr` or `scsi2`".to_owned())
}

/// Parses a reservation type by name or protocol-specific number: `we-ro`, `scsi:5`, `nvme:3`.
pub(crate) fn parse_reservation_type(text: &str) -> Result<ReservationType, String> {
    let by = |prefix: &str, find: fn(u8) -> Option<ReservationType>| {
        text.strip_prefix(prefix)
            .and_then(|number| number.parse().ok())
            .and_then(find)
    };
    let scsi = ReservationType::from_scsi_code;
    let nvme = ReservationType::from_nvme_code;
    ReservationType::from_name(text)
        .or_else(|| by("scsi:", scsi))
        .or_else(|| by("nvme:", nvme))
        .ok_or_else(|| match (by("", scsi), by("", nvme)) {
            (None, None) => {
                let names = ReservationType::ALL
                    .map(|kind| format!("{} ({})", kind.name(), kind.full_name()));
                format!("not a reservation type; valid types: {}", names.join(", "))
            }
            (in_scsi, in_nvme) => {
                let meant = [("SCSI", "scsi", in_scsi), ("NVMe", "nvme", in_nvme)];
                let meant: Vec<String> = meant
                    .into_iter()
                    .filter_map(|(protocol, prefix, kind)| {
                        let name = kind?.name();
                        Some(format!("{name} in {protocol} numbering ({prefix}:{text})"))
                    })
                    .collect();
                format!("{text} is {}; specify which you mean", meant.join(", and "))
            }
        })
}

/// Parses an initiator port in the form that `qctl disk show` prints.
pub(crate) fn parse_initiator(text: &str) -> Result<TransportId, String> {
    text.parse().map_err(|error| format!("{error}"))
}

/// Parses a non-zero duration.
pub fn parse_positive_duration(text: &str) -> Result<Duration, String> {
    match parse_duration(text)? {
        Duration::ZERO => Err("must be greater than zero".to_owned()),
        span => Ok(span),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorum_protocol::arbitration::{ClusterTag, NodeNumber};
    use scsi::reservation::{HostId, NexusId};

    #[test]
    fn size_must_be_a_multiple_of_the_block_size() {
        for text in ["64MiB", "64M", "64MB", "67108864"] {
            assert_eq!(parse_size(text), Ok(64 << 20));
        }
        assert_eq!(parse_size("1KiB"), Ok(1024));
        for wrong in ["", "64", "0MiB", "-1MiB", "1.5GiB", "9999999TiB"] {
            assert!(parse_size(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn type_parses_by_name_or_protocol_number() {
        use ReservationType::{WriteExclusive, WriteExclusiveRegistrantsOnly};
        for text in ["we-ro", "scsi:5", "nvme:3"] {
            assert_eq!(
                parse_reservation_type(text),
                Ok(WriteExclusiveRegistrantsOnly),
                "{text}"
            );
        }
        assert_eq!(parse_reservation_type("scsi:1"), Ok(WriteExclusive));
        let why = parse_reservation_type("5").unwrap_err();
        assert!(why.starts_with("5 is we-ro in SCSI numbering"), "{why}");
        for wrong in ["9", "scsi:9", "scsi:", "nvme:-1", "we_ro", ""] {
            assert!(
                parse_reservation_type(wrong)
                    .unwrap_err()
                    .contains("not a reserv"),
                "{wrong}"
            );
        }
    }

    #[test]
    fn a_key_is_hexadecimal_with_its_prefix() {
        assert_eq!("0x1f".parse(), Ok(KeyArg::Value(Key::new(0x1f).unwrap())));
        assert_eq!("node:3".parse(), Ok(KeyArg::Node(3)));
        assert_eq!("nexus:a".parse(), Ok(KeyArg::Nexus("a".to_owned())));
        for wrong in [
            "", "0x", "0xg", "0x0", "12", "abc", "node:0", "node:256", "nexus:",
        ] {
            assert!(wrong.parse::<KeyArg>().is_err(), "{wrong}");
        }
        assert!("0x10000000000000000".parse::<KeyArg>().is_err());
    }

    #[test]
    fn bare_digits_are_explained() {
        let why = parse_literal_key("123").unwrap_err();
        assert!(why.contains("write 0x123"), "{why}");
    }

    #[test]
    fn a_duration_needs_its_unit() {
        assert_eq!(parse_duration("500ms"), Ok(Duration::from_millis(500)));
        assert_eq!(parse_duration("2s"), Ok(Duration::from_secs(2)));
        assert_eq!(parse_duration("1m"), Ok(Duration::from_secs(60)));
        assert_eq!(parse_duration("15min"), Ok(Duration::from_secs(900)));
        assert_eq!(parse_duration("1h30m"), Ok(Duration::from_secs(5400)));
        assert_eq!(
            parse_duration("2 hours 5 sec"),
            Ok(Duration::from_secs(7205))
        );
        assert_eq!(parse_duration("1h"), Ok(Duration::from_secs(3600)));
        assert_eq!(parse_duration("1d"), Ok(Duration::from_secs(86_400)));
        for wrong in [
            "",
            "5",
            "s",
            "1.5s",
            "1h30",
            "-1s",
            "99999999999h",
            "18446744073709551615m",
        ] {
            assert!(parse_duration(wrong).is_err(), "{wrong}");
        }
        assert!(parse_positive_duration("0ms").is_err());
    }

    #[test]
    fn a_nexus_names_the_one_key_that_it_registered() {
        let entry = |key, host| Registration {
            key: Key::new(key).unwrap(),
            nexus: Some(NexusId::Nvme {
                host: HostId([host; 16]),
            }),
            holder: None,
            all_target_ports: false,
        };
        let state = PersistentState {
            registrations: vec![entry(1, 0xaa), entry(2, 0xab)],
            ..PersistentState::default()
        };
        let resolve = |name: &str| {
            name.parse::<KeyArg>()
                .unwrap()
                .resolve(&state, "d")
                .map_err(|failure| failure.exit)
        };
        assert_eq!(
            resolve(&format!("nexus:{}", "ab".repeat(16))),
            Ok(Key::new(2).unwrap())
        );
        assert_eq!(resolve("nexus:abab"), Err(Exit::NoSuch));
        assert_eq!(resolve("nexus:host:a"), Err(Exit::NoSuch));
        assert_eq!(resolve("nexus:zz"), Err(Exit::NoSuch));
        assert_eq!(resolve("0x9"), Ok(Key::new(9).unwrap()));
    }

    #[test]
    fn substring_does_not_match_a_nexus() {
        let nexus = "iqn.2026-01.example:node10,i,0x800000000001>1";
        for name in [
            nexus,
            "iqn.2026-01.example:node10,i,0x800000000001",
            "iqn.2026-01.example:node10",
            "node10",
        ] {
            assert!(is_name_of(name, nexus), "{name}");
        }
        for other in [
            "node1",
            "node",
            "ode10",
            "iqn.2026-01.example",
            "0",
            ">1",
            "",
        ] {
            assert!(!is_name_of(other, nexus), "{other}");
        }
        assert!(is_name_of("500a", "fc:500a>2"));
    }

    #[test]
    fn a_node_names_the_one_key_that_it_registered() {
        let key = |node, serial| {
            KeyParts {
                cluster: ClusterTag::from_bits(5),
                node: NodeNumber(node),
                serial,
            }
            .encode()
        };
        let entry = |key| Registration {
            key,
            nexus: None,
            holder: None,
            all_target_ports: false,
        };
        // Two paths of node 1 share a key. Node 2 has a current key and an old key. The last key
        // does not belong to an arbiter.
        let keys = [
            key(1, 9),
            key(1, 9),
            key(2, 3),
            key(2, 4),
            Key::new(3).unwrap(),
        ];
        let state = PersistentState {
            registrations: keys.map(entry).to_vec(),
            ..PersistentState::default()
        };
        let resolve = |node| {
            KeyArg::Node(node)
                .resolve(&state, "d")
                .map_err(|failure| failure.message)
        };
        assert_eq!(resolve(1), Ok(key(1, 9)));
        assert_eq!(
            resolve(2),
            Err("node:2 matches 2 different keys on d".to_owned())
        );
        assert_eq!(
            resolve(3),
            Err("node:3 has no registration on d".to_owned())
        );
    }
}
