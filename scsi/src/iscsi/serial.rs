//! 32-bit serial-number arithmetic (RFC 1982), required by RFC 7143 4.2.2.1 for CmdSN, StatSN and
//! DataSN.
//!
//! Numbers wrap around, and are ordered if they are less than 2^31 apart. This order is not
//! transitive, so `Serial` has no `Ord`; use [`Serial::is_before`].

use std::fmt;

/// A number that counts commands, statuses or data PDUs, and wraps around.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Serial(pub u32);

impl Serial {
    /// Returns the next number.
    #[must_use]
    pub const fn next(self) -> Self {
        self.plus(1)
    }

    /// Adds `count`, wrapping around.
    #[must_use]
    pub const fn plus(self, count: u32) -> Self {
        Self(self.0.wrapping_add(count))
    }

    /// Returns the distance from `earlier` to `self`, or `None` if `self` comes first.
    #[must_use]
    pub const fn since(self, earlier: Self) -> Option<u32> {
        let distance = self.0.wrapping_sub(earlier.0);
        if distance < 1 << 31 {
            Some(distance)
        } else {
            None
        }
    }

    /// Returns whether `self` precedes `other`. Numbers exactly 2^31 apart are unordered.
    #[must_use]
    pub const fn is_before(self, other: Self) -> bool {
        matches!(other.since(self), Some(1..))
    }
}

impl fmt::Display for Serial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:#x}", self.0)
    }
}

impl fmt::Debug for Serial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ordering_wraps_around() {
        let last = Serial(u32::MAX);
        assert_eq!(last.next(), Serial(0));
        assert!(last.is_before(Serial(0)));
        assert!(!Serial(0).is_before(last));
        assert!(!Serial(7).is_before(Serial(7)));
        assert_eq!(Serial(2).since(last), Some(3));
        assert_eq!(last.since(Serial(2)), None);
    }

    #[test]
    fn half_way_around_is_neither_before_nor_after() {
        let (a, b) = (Serial(0), Serial(1 << 31));
        assert!(!a.is_before(b));
        assert!(!b.is_before(a));
        assert!(a.is_before(Serial((1 << 31) - 1)));
    }
}
