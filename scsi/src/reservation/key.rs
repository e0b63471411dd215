//! Reservation keys.

use std::fmt;
use std::num::NonZeroU64;
use std::str::FromStr;

/// A reservation key (SPC-4 5.13.1; NVMe, Reservations): 64 bits that are never zero.
///
/// On the wire, zero means "no key". This crate uses `Option::None` instead, so that "register" and
/// "unregister" cannot be confused.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key(NonZeroU64);

impl Key {
    /// The key with this value; `None` for zero.
    #[must_use]
    pub const fn new(value: u64) -> Option<Self> {
        match NonZeroU64::new(value) {
            Some(value) => Some(Self(value)),
            None => None,
        }
    }

    /// Returns the key's wire value.
    #[must_use]
    pub const fn get(self) -> u64 {
        self.0.get()
    }

    /// Returns the wire value of an optional key, which is zero for `None`.
    #[must_use]
    pub const fn to_wire(key: Option<Self>) -> u64 {
        match key {
            Some(key) => key.get(),
            None => 0,
        }
    }
}

/// Formats keys as a comma-separated list.
#[must_use]
pub fn format_key_list(keys: &[Key]) -> String {
    Vec::from_iter(keys.iter().map(Key::to_string)).join(", ")
}

/// Formats the key as users type and read it: `0x`, then hexadecimal digits without leading zeros.
impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:#x}", self.0)
    }
}

/// Parses `0x` and hexadecimal digits. Bare digits are refused, because tools differ on their base.
///
/// ```
/// use scsi::reservation::Key;
///
/// assert_eq!("0x1F".parse().ok(), Key::new(31));
/// for text in ["31", "0x", "0x0", "0x+1", "0x10000000000000000"] {
///     assert!(text.parse::<Key>().is_err());
/// }
/// ```
impl FromStr for Key {
    type Err = ParseKeyError;

    fn from_str(text: &str) -> Result<Self, ParseKeyError> {
        let digits = text.strip_prefix("0x").or_else(|| text.strip_prefix("0X"));
        let digits = digits.ok_or(ParseKeyError::NoPrefix)?;
        if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err(ParseKeyError::NotHexadecimal);
        }
        let value = u64::from_str_radix(digits, 16).map_err(|_| ParseKeyError::TooLong)?;
        Self::new(value).ok_or(ParseKeyError::Zero)
    }
}

/// Why a text is not a [`Key`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ParseKeyError {
    /// `0x` is missing.
    #[error("expected 0x followed by hexadecimal digits")]
    NoPrefix,
    /// The digits are missing or invalid.
    #[error("expected only hexadecimal digits after 0x")]
    NotHexadecimal,
    /// The value exceeds 64 bits.
    #[error("a key has 64 bits: at most sixteen hexadecimal digits")]
    TooLong,
    /// The value is zero.
    #[error("key 0 means \"no key\" and cannot be registered")]
    Zero,
}

impl fmt::LowerHex for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::LowerHex::fmt(&self.0, f)
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
