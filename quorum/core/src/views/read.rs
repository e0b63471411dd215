//! Reads the values of one object and validates each against its field.

use super::check_name;
use super::fields::Field;
use crate::database::{Database, Value};
use crate::ids::{Incarnation, Position};
use std::cell::Cell;
use std::str::FromStr;

/// A value that is invalid for its key.
#[derive(Clone, PartialEq, Eq, Hash, Debug, thiserror::Error)]
#[error("{key} {why}")]
pub struct Broken {
    /// The key of the invalid value.
    pub key: String,
    /// Why the value is invalid, worded so that it can follow the key in a message.
    pub why: String,
}

thread_local! {
    static OBJECTS_READ: Cell<u64> = const { Cell::new(0) };
}

/// Returns how many objects this thread has read from databases. Tests use the count to measure the
/// cost of a query.
#[must_use]
pub fn objects_read() -> u64 {
    OBJECTS_READ.get()
}

/// The direct child values of one object, looked up once.
pub(super) struct Reader<'a> {
    prefix: &'a str,
    fields: &'static [Field],
    values: Vec<(&'a str, &'a Value)>,
}

impl<'a> Reader<'a> {
    pub(super) fn new(database: &'a Database, prefix: &'a str, fields: &'static [Field]) -> Self {
        OBJECTS_READ.set(OBJECTS_READ.get() + 1);
        let below = database.below(prefix);
        let values = below.filter_map(|(key, value)| {
            let name = key.below(prefix)?;
            (!name.contains('/')).then_some((name, value))
        });
        Self {
            prefix,
            fields,
            values: values.collect(),
        }
    }

    /// Returns a reader for the object at the given key, or `None` if there is no such object. The
    /// key's last component is the object's name.
    pub(super) fn of(
        database: &'a Database,
        prefix: &'a str,
        fields: &'static [Field],
    ) -> Result<Option<Self>, Broken> {
        if database.below(prefix).next().is_none() {
            return Ok(None);
        }
        match check_name(prefix.rsplit('/').next().unwrap_or_default()) {
            Ok(()) => Ok(Some(Self::new(database, prefix, fields))),
            Err(why) => Err(Broken {
                key: prefix.to_owned(),
                why: format!("contains a name that {why}"),
            }),
        }
    }

    /// Falls back to `defaults` for the fields that this object does not set.
    pub(super) fn with_defaults(mut self, defaults: Self) -> Self {
        self.values.extend(defaults.values);
        self
    }

    /// Returns whether the field `name` is set.
    pub(super) fn has(&self, name: &str) -> bool {
        self.values.iter().any(|(found, _)| *found == name)
    }

    /// Returns the validated value of the field `name`, or `None` if it is unset.
    fn value(&self, name: &str) -> Result<Option<&'a Value>, Broken> {
        let field = || self.fields.iter().find(|field| field.name == name);
        debug_assert!(field().is_some(), "{name} has no field");
        let Some((_, value)) = self.values.iter().find(|(found, _)| *found == name) else {
            return Ok(None);
        };
        let field = field().expect("a view reads only keys that have a field");
        let checked = field.form.check(value);
        checked
            .map(|()| Some(*value))
            .map_err(|why| self.field_error(name, why))
    }

    pub(super) fn decoded<T: minicbor::Decode<'a, ()>>(
        &self,
        name: &str,
    ) -> Result<Option<T>, Broken> {
        let Some(Value::Bytes(bytes)) = self.value(name)? else {
            return Ok(None);
        };
        minicbor::decode(bytes)
            .map(Some)
            .map_err(|_| self.field_error(name, "cannot be decoded"))
    }

    pub(super) fn text(&self, name: &str) -> Result<Option<String>, Broken> {
        let text = self.value(name)?.and_then(Value::text);
        Ok(text.map(str::to_owned))
    }

    pub(super) fn flag(&self, name: &str) -> Result<bool, Broken> {
        Ok(self.value(name)?.and_then(Value::flag).unwrap_or(false))
    }

    /// Reads a flag that defaults to true.
    pub(super) fn flag_or_true(&self, name: &str) -> Result<bool, Broken> {
        Ok(self.value(name)?.and_then(Value::flag).unwrap_or(true))
    }

    pub(super) fn list(&self, name: &str) -> Result<Vec<String>, Broken> {
        let list = self.value(name)?.and_then(Value::list);
        Ok(list.map(<[String]>::to_vec).unwrap_or_default())
    }

    /// Reads a number whose field allows no negative values.
    pub(super) fn number(&self, name: &str, default: u32) -> Result<u32, Broken> {
        Ok(self.optional_number(name)?.unwrap_or(default))
    }

    pub(super) fn optional_number(&self, name: &str) -> Result<Option<u32>, Broken> {
        let number = self.value(name)?.and_then(Value::number);
        Ok(number.and_then(|n| u32::try_from(n).ok()))
    }

    /// Reads a small number that may be negative, and defaults to zero.
    pub(super) fn signed_number(&self, name: &str) -> Result<i16, Broken> {
        let number = self.value(name)?.and_then(Value::number);
        Ok(number.and_then(|n| i16::try_from(n).ok()).unwrap_or(0))
    }

    /// Reads a timestamp, in milliseconds since 1970.
    pub(super) fn timestamp_ms(&self, name: &str) -> Result<Option<u64>, Broken> {
        let number = self.value(name)?.and_then(Value::number);
        Ok(number.and_then(|n| u64::try_from(n).ok()))
    }

    /// Parses a string value. Schema validation has already shown that the value parses.
    pub(super) fn parsed<T: FromStr>(&self, name: &str) -> Result<Option<T>, Broken> {
        let text = self.value(name)?.and_then(Value::text);
        Ok(text.and_then(|text| text.parse().ok()))
    }

    pub(super) fn parsed_list<T: FromStr>(&self, name: &str) -> Result<Vec<T>, Broken> {
        let list = self.value(name)?.and_then(Value::list).unwrap_or_default();
        Ok(list.iter().filter_map(|text| text.parse().ok()).collect())
    }

    pub(super) fn incarnation(&self, name: &str) -> Result<Option<Incarnation>, Broken> {
        let parse = |text: String| u64::from_str_radix(&text, 16).map(Incarnation);
        let parsed = self.text(name)?.map(parse).transpose();
        parsed.map_err(|_| self.field_error(name, "is not a 16-digit hexadecimal number"))
    }

    pub(super) fn position(&self, name: &str) -> Result<Option<Position>, Broken> {
        self.parsed(name)
    }

    /// Creates an error for the object's field `name`.
    pub(super) fn field_error(&self, name: &str, why: impl Into<String>) -> Broken {
        Broken {
            key: format!("{}/{name}", self.prefix),
            why: why.into(),
        }
    }
}
