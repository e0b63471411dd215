//! Keys of the database: paths such as `groups/web/node`.

use minicbor::{Decode, Encode};
use smol_str::SmolStr;
use std::borrow::Borrow;
use std::cmp::Ordering;
use std::fmt;
use std::str::FromStr;

/// The path of a value: names, separated by `/`.
///
/// A name has letters, digits and `-_.:@+=`, so that a key can be typed in any shell, printed in any table, and put into any
/// path of an address as it is.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Key(SmolStr);

/// Why a text is no key.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum NotAKey {
    /// It is empty, or two `/` have nothing between them, or it begins or ends with one.
    #[error("a key is made of names with one \"/\" between them, such as groups/web/node")]
    EmptyName,
    /// A character that no name may have.
    #[error("a name in a key has letters, digits and -_.:@+= only, not {0:?}")]
    Character(char),
    /// It is too long.
    #[error("a key has at most {} bytes", Key::BYTES_MAX)]
    TooLong,
}

impl Key {
    /// The longest key.
    pub const BYTES_MAX: usize = 512;

    /// The key of these names.
    ///
    /// # Errors
    /// [`NotAKey`].
    pub fn of(names: &[&str]) -> Result<Self, NotAKey> {
        names.join("/").parse()
    }

    /// The key as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The names that it is made of.
    pub fn names(&self) -> impl DoubleEndedIterator<Item = &str> {
        self.0.split('/')
    }

    /// What comes behind `above` and its `/`; `None` when this key is not below it.
    #[must_use]
    pub fn below(&self, above: &str) -> Option<&str> {
        self.0.strip_prefix(above)?.strip_prefix('/')
    }

    /// Is it this key, or below it?
    #[must_use]
    pub fn is_at_or_below(&self, above: &str) -> bool {
        is_at_or_below(&self.0, above)
    }

    /// Is this key an application's own? What the cluster does depends on none of them.
    #[must_use]
    pub fn is_an_applications(key: &str) -> bool {
        is_at_or_below(key, "apps")
    }

    /// Is this a name that a key may have? Names of groups, nodes and resources are such names.
    ///
    /// # Errors
    /// [`NotAKey`].
    pub fn check_name(name: &str) -> Result<(), NotAKey> {
        if name.is_empty() {
            return Err(NotAKey::EmptyName);
        }
        let allowed = |c: char| u8::try_from(c).is_ok_and(is_allowed);
        name.chars()
            .find(|c| !allowed(*c))
            .map_or(Ok(()), |c| Err(NotAKey::Character(c)))
    }
}

const fn is_allowed(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.' | b':' | b'@' | b'+' | b'=')
}

/// Is it this key, or below it?
pub(crate) fn is_at_or_below(key: &str, above: &str) -> bool {
    key.strip_prefix(above)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

impl FromStr for Key {
    type Err = NotAKey;

    fn from_str(text: &str) -> Result<Self, NotAKey> {
        if text.len() > Self::BYTES_MAX {
            return Err(NotAKey::TooLong);
        }
        // Every node checks every key of every record, so the names are looked at one by one only to say what is wrong.
        let last = text.bytes().try_fold(b'/', |before, byte| {
            (is_allowed(byte) || byte == b'/' && before != b'/').then_some(byte)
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

/// What arrives is held to the same rules as what is typed.
impl<'b, C> Decode<'b, C> for Key {
    fn decode(
        d: &mut minicbor::Decoder<'b>,
        _context: &mut C,
    ) -> Result<Self, minicbor::decode::Error> {
        let text = d.str()?;
        text.parse()
            .map_err(|why: NotAKey| minicbor::decode::Error::message(why.to_string()))
    }
}

/// As text. A search makes many of these comparisons, and that of `SmolStr` is not inlined.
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
    use super::{Key, NotAKey};

    #[test]
    fn a_key_is_names_between_single_slashes() {
        assert!("groups/web/node".parse::<Key>().is_ok());
        assert!("apps/postgresql@sales/wal_level".parse::<Key>().is_ok());
        for wrong in ["", "/", "a/", "/a", "a//b"] {
            assert_eq!(wrong.parse::<Key>(), Err(NotAKey::EmptyName), "{wrong:?}");
        }
        assert_eq!("a b".parse::<Key>(), Err(NotAKey::Character(' ')));
        assert_eq!("a/ü".parse::<Key>(), Err(NotAKey::Character('ü')));
        assert_eq!("a".repeat(513).parse::<Key>(), Err(NotAKey::TooLong));
    }

    #[test]
    fn below_wants_a_whole_name() {
        let key: Key = "groups/web-2/node".parse().expect("a key");
        assert_eq!(key.below("groups/web"), None);
        assert_eq!(key.below("groups/web-2"), Some("node"));
    }
}
