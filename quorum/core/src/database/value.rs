//! Database values.

use crc32fast::Hasher;
use minicbor::{Decode, Encode};
use std::fmt;

/// A typed value, like those of the Windows registry that this database replaces.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub enum Value {
    /// A string.
    #[n(0)]
    Text(#[n(0)] String),
    /// A number.
    #[n(1)]
    Number(#[n(0)] i64),
    /// A boolean.
    #[n(2)]
    Flag(#[n(0)] bool),
    /// An ordered list of strings.
    #[n(3)]
    List(#[n(0)] Vec<String>),
    /// Raw bytes, such as the files that move with a resource between nodes.
    #[n(4)]
    Bytes(#[cbor(n(0), with = "minicbor::bytes")] Vec<u8>),
}

impl Value {
    /// Returns a human-readable name of the value's type.
    #[must_use]
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::Text(_) => "a text",
            Self::Number(_) => "a number",
            Self::Flag(_) => "yes or no",
            Self::List(_) => "a list",
            Self::Bytes(_) => "bytes",
        }
    }

    /// Returns the approximate size in bytes, as counted against the database's limit.
    #[must_use]
    pub fn bytes(&self) -> usize {
        match self {
            Self::Text(text) => text.len(),
            Self::Number(_) => 8,
            Self::Flag(_) => 1,
            Self::List(texts) => texts.iter().map(|text| text.len() + 4).sum(),
            Self::Bytes(bytes) => bytes.len(),
        }
    }

    /// Hashes the value's type and content. The result must be the same in every version.
    pub(super) fn hash_into(&self, hasher: &mut Hasher) {
        let mut text = |text: &[u8]| {
            hasher.update(&(text.len() as u64).to_be_bytes());
            hasher.update(text);
        };
        match self {
            Self::Text(one) => text(one.as_bytes()),
            Self::List(texts) => texts.iter().for_each(|one| text(one.as_bytes())),
            Self::Bytes(bytes) => text(bytes),
            Self::Number(number) => hasher.update(&number.to_be_bytes()),
            Self::Flag(flag) => hasher.update(&[u8::from(*flag)]),
        }
        let kind = match self {
            Self::Text(_) => 0,
            Self::Number(_) => 1,
            Self::Flag(_) => 2,
            Self::List(_) => 3,
            Self::Bytes(_) => 4,
        };
        hasher.update(&[kind]);
    }

    /// Returns the string if the value is `Text`.
    #[must_use]
    pub fn text(&self) -> Option<&str> {
        if let Self::Text(text) = self {
            Some(text)
        } else {
            None
        }
    }

    /// Returns the number if the value is a `Number`.
    #[must_use]
    pub const fn number(&self) -> Option<i64> {
        if let Self::Number(number) = self {
            Some(*number)
        } else {
            None
        }
    }

    /// Returns the boolean if the value is a `Flag`.
    #[must_use]
    pub const fn flag(&self) -> Option<bool> {
        if let Self::Flag(flag) = self {
            Some(*flag)
        } else {
            None
        }
    }

    /// Returns the strings if the value is a `List`.
    #[must_use]
    pub fn list(&self) -> Option<&[String]> {
        if let Self::List(texts) = self {
            Some(texts)
        } else {
            None
        }
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Self::Text(text.to_owned())
    }
}

impl From<String> for Value {
    fn from(text: String) -> Self {
        Self::Text(text)
    }
}

impl From<i64> for Value {
    fn from(number: i64) -> Self {
        Self::Number(number)
    }
}

impl From<bool> for Value {
    fn from(flag: bool) -> Self {
        Self::Flag(flag)
    }
}

impl From<Vec<String>> for Value {
    fn from(texts: Vec<String>) -> Self {
        Self::List(texts)
    }
}

/// Formats the value for a line of output. For raw bytes, only the length is shown.
impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(text) => f.write_str(text),
            Self::Number(number) => write!(f, "{number}"),
            Self::Flag(flag) => f.write_str(if *flag { "yes" } else { "no" }),
            Self::List(texts) => f.write_str(&texts.join(",")),
            Self::Bytes(bytes) => write!(f, "{} bytes", bytes.len()),
        }
    }
}
