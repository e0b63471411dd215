//! Keys of the database: paths such as `groups/web/node`.

use minicbor::{Decode, Encode};
use smol_str::SmolStr;
use std::borrow::Borrow;
use std::cmp::Ordering;
use std::fmt;
use std::str::FromStr;

/// The parent key of the history of outages, which no view reads.
pub(crate) const HISTORY_ROOT: &str = "history";

/// The path of a value: names separated by `/`.
///
/// A name consists of letters, digits and `-_.:@+=`, so that a key needs no escaping in a shell, a
/// table or a URL path.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Key(SmolStr);

/// An error from parsing a key.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ParseKeyError {
    /// The key is empty, or has a leading, trailing or doubled `/`.
    #[error("a key must consist of names separated by a single \"/\", such as groups/web/node")]
    EmptyName,
    /// A name contains this invalid character.
    #[error("a name in a key can contain only letters, digits and -_.:@+=, not {0:?}")]
    Character(char),
    /// The key is too long.
    #[error("a key can have at most {} bytes", Key::BYTES_MAX)]
    TooLong,
}

impl Key {
    /// Maximum length of a key in bytes.
    pub const BYTES_MAX: usize = 512;

    /// Joins names into a key.
    ///
    /// # Errors
    /// [`ParseKeyError`] if the result is not a valid key.
    pub fn of(names: &[&str]) -> Result<Self, ParseKeyError> {
        names.join("/").parse()
    }

    /// Returns the key as a string.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the key's components.
    pub fn names(&self) -> impl DoubleEndedIterator<Item = &str> {
        self.0.split('/')
    }

    /// Returns the part after `above` and its `/`, or `None` if this key is not below `above`.
    #[must_use]
    pub fn below(&self, above: &str) -> Option<&str> {
        self.0.strip_prefix(above)?.strip_prefix('/')
    }

    /// Returns whether this key equals `above` or is below it.
    #[must_use]
    pub fn is_at_or_below(&self, above: &str) -> bool {
        is_at_or_below(&self.0, above)
    }

    /// Returns whether the key belongs to an application. Such keys never affect the cluster's
    /// behaviour.
    #[must_use]
    pub fn is_application_change(key: &str) -> bool {
        is_at_or_below(key, "apps")
    }

    /// Checks that `name` is a valid key component, as group, node and resource names must be.
    ///
    /// # Errors
    /// [`ParseKeyError`] if the name is empty or has an invalid character.
    pub fn check_name(name: &str) -> Result<(), ParseKeyError> {
        if name.is_empty() {
            return Err(ParseKeyError::EmptyName);
        }
        let allowed = |c: char| u8::try_from(c).is_ok_and(is_name_byte);
        name.chars()
            .find(|c| !allowed(*c))
            .map_or(Ok(()), |c| Err(ParseKeyError::Character(c)))
    }

    /// Returns whether the key belongs to the history of outages.
    pub(crate) fn is_history(&self) -> bool {
        is_at_or_below(self.as_str(), HISTORY_ROOT)
    }
}

const fn is_name_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.' | b':' | b'@' | b'+' | b'=')
}

/// Returns whether `key` equals `above` or is below it.
pub(crate) fn is_at_or_below(key: &str, above: &str) -> bool {
    key.strip_prefix(above)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

impl FromStr for Key {
    type Err = ParseKeyError;

    fn from_str(text: &str) -> Result<Self, ParseKeyError> {
        if text.len() > Self::BYTES_MAX {
            return Err(ParseKeyError::TooLong);
        }
        // Fast path, since every node checks every key of every record. Names are checked
        // individually only to produce the error.
        let last = text.bytes().try_fold(b'/', |before, byte| {
            (is_name_byte(byte) || byte == b'/' && before != b'/').then_some(byte)
        });
        if last.is_none_or(|last| last == b'/') {
            text.split('/').try_for_each(Self::check_name)?;
        }
        Ok(Self(SmolStr::new(text)))
    }
}

impl<C> Encode<C> for Key {
    fn encode<W: minicbor::encode::Write>(
        &self,
        e: &mut minicbor::Encoder<W>,
        _context: &mut C,
    ) -> Result<(), minicbor::encode::Error<W::Error>> {
        e.str(&self.0)?.ok()
    }
}

/// Validates decoded keys by the same rules as user input.
impl<'b, C> Decode<'b, C> for Key {
    fn decode(
        d: &mut minicbor::Decoder<'b>,
        _context: &mut C,
    ) -> Result<Self, minicbor::decode::Error> {
        let text = d.str()?;
        text.parse()
            .map_err(|why: ParseKeyError| minicbor::decode::Error::message(why.to_string()))
    }
}

/// Compares keys as plain strings, because lookups make many comparisons and `SmolStr`'s own
/// comparison is not inlined.
impl Ord for Key {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        self.as_str().cmp(other.as_str())
    }
}

impl PartialOrd for Key {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Borrow<str> for Key {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::{Key, ParseKeyError};

    #[test]
    fn a_key_is_names_between_single_slashes() {
        assert!("groups/web/node".parse::<Key>().is_ok());
        assert!("apps/postgresql@sales/wal_level".parse::<Key>().is_ok());
        for wrong in ["", "/", "a/", "/a", "a//b"] {
            assert_eq!(
                wrong.parse::<Key>(),
                Err(ParseKeyError::EmptyName),
                "{wrong:?}"
            );
        }
        assert_eq!("a b".parse::<Key>(), Err(ParseKeyError::Character(' ')));
        assert_eq!("a/ü".parse::<Key>(), Err(ParseKeyError::Character('ü')));
        assert_eq!("a".repeat(513).parse::<Key>(), Err(ParseKeyError::TooLong));
    }

    #[test]
    fn below_matches_only_whole_components() {
        let key: Key = "groups/web-2/node".parse().expect("a key");
        assert_eq!(key.below("groups/web"), None);
        assert_eq!(key.below("groups/web-2"), Some("node"));
    }
}
