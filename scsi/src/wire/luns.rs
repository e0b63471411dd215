//! Logical unit numbers (SAM-5 4.7) and the REPORT LUNS list (SPC-4 6.33).
//!
//! ```text
//!  0  LUN LIST LENGTH (4): untruncated     LUN, by ADDRESS METHOD (bits 7-6 of byte 0):
//!  4  reserved                               00 peripheral: bus, number (8 bits)
//!  8  LUNs (8 each)                          01 flat: number (14 bits)
//! ```

use super::ParameterError;
use super::bytes::{array, be32, saturating_usize};
use std::fmt;

/// Offsets in the list.
mod field {
    pub(super) const LIST_LENGTH: usize = 0;
    pub(super) const LUNS: usize = 8;
    pub(super) const LUN_LENGTH: usize = 8;
}

/// Maximum number of LUNs in a list, equal to the size of the flat address space. This bounds the
/// caller's buffer size, whatever the length field claims.
pub const LUNS_MAX: usize = 1 << 14;

/// A logical unit number in its structured eight-byte form.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Lun(pub [u8; 8]);

impl Lun {
    /// Returns the LUN with this number, or `None` if the number is 16384 or more. Uses peripheral
    /// addressing below 256, and flat addressing otherwise (SAM-5 4.7).
    #[must_use]
    pub const fn from_number(number: u16) -> Option<Self> {
        let [high, low] = number.to_be_bytes();
        match high {
            0 => Some(Self([0, low, 0, 0, 0, 0, 0, 0])),
            0x01..=0x3f => Some(Self([0x40 | high, low, 0, 0, 0, 0, 0, 0])),
            _ => None,
        }
    }

    /// Returns the number of a single-level LUN. Returns `None` for a well-known logical unit, a
    /// multi-level LUN, or a LUN on another bus.
    #[must_use]
    pub const fn number(self) -> Option<u16> {
        match self.0 {
            [0, low, 0, 0, 0, 0, 0, 0] => Some(u16::from_be_bytes([0, low])),
            [high @ 0x40..=0x7f, low, 0, 0, 0, 0, 0, 0] => {
                Some(u16::from_be_bytes([high & 0x3f, low]))
            }
            _ => None,
        }
    }

    /// Returns the LUN as Linux prints it: the four 16-bit levels combined into one number, with
    /// the first level in the lowest bits.
    #[must_use]
    pub fn to_linux_number(self) -> u64 {
        let levels = self.0.as_chunks::<2>().0.iter().rev();
        levels.fold(0, |number, level| {
            number << 16 | u64::from(u16::from_be_bytes(*level))
        })
    }
}

/// Formats the number, or all eight bytes if the LUN has no simple number.
impl fmt::Display for Lun {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.number() {
            Some(number) => write!(f, "{number}"),
            None => write!(f, "{:#018x}", u64::from_be_bytes(self.0)),
        }
    }
}

impl fmt::Debug for Lun {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The LUNs of a target.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct ReportedLuns {
    /// Up to [`LUNS_MAX`] LUNs, in the target's order.
    pub luns: Vec<Lun>,
}

impl ReportedLuns {
    /// Parses the response data.
    ///
    /// # Errors
    /// [`ParameterError::Incomplete`] if a larger buffer is needed. Any other error means that the
    /// data is malformed.
    pub fn parse(received: &[u8]) -> Result<Self, ParameterError> {
        ParameterError::check_min_length(field::LUNS, received)?;
        let declared_len = saturating_usize(be32(received, field::LIST_LENGTH));
        if !declared_len.is_multiple_of(field::LUN_LENGTH)
            || declared_len > LUNS_MAX * field::LUN_LENGTH
        {
            return Err(ParameterError::Field {
                at: field::LIST_LENGTH,
                what: "the LUN list is not a multiple of eight bytes long, or has more LUNs than a target can have",
            });
        }
        let needed = field::LUNS + declared_len;
        let list = received
            .get(field::LUNS..needed)
            .ok_or(ParameterError::Incomplete { needed })?;
        let luns = list
            .as_chunks::<{ field::LUN_LENGTH }>()
            .0
            .iter()
            .map(|lun| Lun(array(lun, 0)));
        Ok(Self {
            luns: luns.collect(),
        })
    }

    /// Encodes the full response.
    #[must_use]
    pub fn emit(&self) -> Vec<u8> {
        let declared_len = u32::try_from(self.luns.len() * field::LUN_LENGTH).unwrap_or(u32::MAX);
        let mut list = declared_len.to_be_bytes().to_vec();
        list.resize(field::LUNS, 0);
        list.extend(self.luns.iter().flat_map(|lun| lun.0));
        list
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_round_trip_in_both_addressing_methods() {
        for (number, bytes) in [
            (0, [0, 0, 0, 0, 0, 0, 0, 0]),
            (255, [0, 255, 0, 0, 0, 0, 0, 0]),
            (256, [0x41, 0, 0, 0, 0, 0, 0, 0]),
            (0x3fff, [0x7f, 0xff, 0, 0, 0, 0, 0, 0]),
        ] {
            let lun = Lun::from_number(number).unwrap();
            assert_eq!(lun, Lun(bytes));
            assert_eq!(lun.number(), Some(number));
            assert_eq!(lun.to_string(), number.to_string());
        }
        assert_eq!(Lun::from_number(0x4000), None);
        // Flat addressing may be used below 256, too.
        assert_eq!(Lun([0x40, 7, 0, 0, 0, 0, 0, 0]).number(), Some(7));
        assert_eq!(Lun([0x40, 7, 0, 0, 0, 0, 0, 0]).to_linux_number(), 0x4007);
    }

    #[test]
    fn lun_without_a_number_is_printed_in_hex() {
        let well_known = Lun([0xc1, 1, 0, 0, 0, 0, 0, 0]);
        assert_eq!(well_known.number(), None);
        assert_eq!(well_known.to_linux_number(), 0xc101);
        assert_eq!(well_known.to_string(), "0xc101000000000000");
        assert_eq!(Lun([0, 1, 0, 2, 0, 0, 0, 0]).to_linux_number(), 0x0002_0001);
    }

    #[test]
    fn list_of_two_luns_round_trips() {
        let answer = [
            0, 0, 0, 16, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0,
        ];
        let value = ReportedLuns {
            luns: [0, 1].map(|n| Lun::from_number(n).unwrap()).to_vec(),
        };
        assert_eq!(ReportedLuns::parse(&answer), Ok(value.clone()));
        assert_eq!(value.emit(), answer);
        assert_eq!(
            ReportedLuns::parse(&answer[..16]),
            Err(ParameterError::Incomplete { needed: 24 })
        );
        assert!(ReportedLuns::parse(&answer[..7]).is_err());
    }

    #[test]
    fn impossible_list_length_is_a_field_error() {
        for declared_len in [[0, 0, 0, 7], [0xff, 0xff, 0xff, 0xf8]] {
            let answer = [&declared_len[..], &[0; 4]].concat();
            let error = ReportedLuns::parse(&answer);
            assert!(matches!(error, Err(ParameterError::Field { at: 0, .. })));
        }
    }

    mod properties {
        use super::*;
        use proptest::prelude::*;

        proptest! {
            #[test]
            fn luns_round_trip(luns in proptest::collection::vec(any::<[u8; 8]>(), 0..50)) {
                let value = ReportedLuns { luns: luns.into_iter().map(Lun).collect() };
                prop_assert_eq!(ReportedLuns::parse(&value.emit()), Ok(value));
            }

            #[test]
            fn arbitrary_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..64), told: u8) {
                let mut bytes = bytes;
                if bytes.len() >= 8 { bytes[..4].copy_from_slice(&[0, 0, 0, told & 0x38]); }
                if let Ok(value) = ReportedLuns::parse(&bytes) {
                    prop_assert_eq!(ReportedLuns::parse(&value.emit()), Ok(value));
                }
            }
        }
    }
}
