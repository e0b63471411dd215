//! Parsers for arguments that accept named values as well as other forms. A shell can complete the
//! named values.

use clap::builder::{PossibleValue, StringValueParser, TypedValueParser, ValueParserFactory};
use clap::error::Error;
use clap::{Arg, Command};
use quorum_protocol::arbitration::Mode;
use quorum_protocol::times::Profile;
use scsi::iscsi::target::Quirk;
use scsi::logical_unit::Behaviour;
use scsi::reservation::ReservationType;
use std::ffi::OsStr;

/// Parses an argument with `read`, and lists `names` in help and completions.
#[derive(Clone, Copy)]
pub struct NamedValueParser<T> {
    read: fn(&str) -> Result<T, String>,
    names: fn() -> Vec<PossibleValue>,
}

impl<T: Clone + Send + Sync + 'static> TypedValueParser for NamedValueParser<T> {
    type Value = T;

    fn parse_ref(&self, command: &Command, arg: Option<&Arg>, text: &OsStr) -> Result<T, Error> {
        let read = self.read;
        StringValueParser::new()
            .try_map(move |text| read(&text))
            .parse_ref(command, arg, text)
    }

    fn possible_values(&self) -> Option<Box<dyn Iterator<Item = PossibleValue> + '_>> {
        Some(Box::new((self.names)().into_iter()))
    }
}

/// Returns the parser for a reservation type, such as `we-ro`, `scsi:5` or `nvme:3`.
pub(crate) fn reservation_type_parser() -> NamedValueParser<ReservationType> {
    NamedValueParser {
        read: super::args::parse_reservation_type,
        names: || {
            let named =
                |kind: ReservationType| PossibleValue::new(kind.name()).help(kind.full_name());
            ReservationType::ALL.map(named).into()
        },
    }
}

/// Returns the parser for the protocol that timings apply to.
pub fn mode_parser() -> NamedValueParser<Mode> {
    NamedValueParser {
        read: super::args::parse_mode,
        names: || ["pr", "scsi2"].map(PossibleValue::new).into(),
    }
}

/// Returns the parser for `target serve --behaviour`: a behaviour, a quirk, or a comma-separated
/// list. Lists cannot be completed.
pub(crate) fn behaviour_parser<T>(read: fn(&str) -> Result<T, String>) -> NamedValueParser<T> {
    NamedValueParser {
        read,
        names: || {
            let behaviours = Behaviour::ALL.iter().map(|behaviour| behaviour.name());
            let quirks = Quirk::ALL.iter().map(|quirk| quirk.name());
            behaviours.chain(quirks).map(PossibleValue::new).collect()
        },
    }
}

/// A timing profile, given by name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ProfileArg(pub Profile);

impl ValueParserFactory for ProfileArg {
    type Parser = NamedValueParser<Self>;

    fn value_parser() -> NamedValueParser<Self> {
        NamedValueParser {
            read: |name| {
                let known = Profile::from_name(name).map(Self);
                let names = Profile::ALL.map(Profile::name);
                known.ok_or_else(|| format!("the profile must be one of {}", names.join(", ")))
            },
            names: || {
                let named = |profile: Profile| PossibleValue::new(profile.name());
                Profile::ALL.map(named).into()
            },
        }
    }
}
