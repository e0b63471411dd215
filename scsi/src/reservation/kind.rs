//! The six non-obsolete types of persistent reservation.

use std::fmt;

/// The type of a persistent reservation (SPC-4 6.15.3.4; NVMe, Reservation Type).
///
/// SCSI and NVMe assign different numbers to the reservation types, so users specify a type by name
/// rather than by a bare number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum ReservationType {
    /// Only the holder may write; any nexus may read.
    WriteExclusive,
    /// Only the holder may read or write.
    ExclusiveAccess,
    /// Only registrants may write; any nexus may read.
    WriteExclusiveRegistrantsOnly,
    /// Only registrants may read or write.
    ExclusiveAccessRegistrantsOnly,
    /// Like `WriteExclusiveRegistrantsOnly`, but every registrant is a holder.
    WriteExclusiveAllRegistrants,
    /// Like `ExclusiveAccessRegistrantsOnly`, but every registrant is a holder.
    ExclusiveAccessAllRegistrants,
}

impl ReservationType {
    /// All six, in the order of the standards.
    pub const ALL: [Self; 6] = [
        Self::WriteExclusive,
        Self::ExclusiveAccess,
        Self::WriteExclusiveRegistrantsOnly,
        Self::ExclusiveAccessRegistrantsOnly,
        Self::WriteExclusiveAllRegistrants,
        Self::ExclusiveAccessAllRegistrants,
    ];

    /// The SCSI code (SPC-4 6.15.3.4): 1, 3, 5, 6, 7, 8.
    #[must_use]
    pub const fn scsi_code(self) -> u8 {
        match self {
            Self::WriteExclusive => 1,
            Self::ExclusiveAccess => 3,
            Self::WriteExclusiveRegistrantsOnly => 5,
            Self::ExclusiveAccessRegistrantsOnly => 6,
            Self::WriteExclusiveAllRegistrants => 7,
            Self::ExclusiveAccessAllRegistrants => 8,
        }
    }

    /// The type with this SCSI code.
    #[must_use]
    pub fn from_scsi_code(code: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.scsi_code() == code)
    }

    /// Returns the type's code in NVMe and in Linux's `IOC_PR_*` ioctls, from 1 to 6.
    #[must_use]
    pub const fn nvme_code(self) -> u8 {
        match self {
            Self::WriteExclusive => 1,
            Self::ExclusiveAccess => 2,
            Self::WriteExclusiveRegistrantsOnly => 3,
            Self::ExclusiveAccessRegistrantsOnly => 4,
            Self::WriteExclusiveAllRegistrants => 5,
            Self::ExclusiveAccessAllRegistrants => 6,
        }
    }

    /// The type with this NVMe or `IOC_PR_*` code.
    #[must_use]
    pub fn from_nvme_code(code: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.nvme_code() == code)
    }

    /// The short name that users type: `we`, `ea`, `we-ro`, `ea-ro`, `we-ar`, `ea-ar`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::WriteExclusive => "we",
            Self::ExclusiveAccess => "ea",
            Self::WriteExclusiveRegistrantsOnly => "we-ro",
            Self::ExclusiveAccessRegistrantsOnly => "ea-ro",
            Self::WriteExclusiveAllRegistrants => "we-ar",
            Self::ExclusiveAccessAllRegistrants => "ea-ar",
        }
    }

    /// The type with this short name.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.name() == name)
    }

    /// Returns the full name used in SPC.
    #[must_use]
    pub const fn full_name(self) -> &'static str {
        match self {
            Self::WriteExclusive => "Write Exclusive",
            Self::ExclusiveAccess => "Exclusive Access",
            Self::WriteExclusiveRegistrantsOnly => "Write Exclusive, Registrants Only",
            Self::ExclusiveAccessRegistrantsOnly => "Exclusive Access, Registrants Only",
            Self::WriteExclusiveAllRegistrants => "Write Exclusive, All Registrants",
            Self::ExclusiveAccessAllRegistrants => "Exclusive Access, All Registrants",
        }
    }

    /// Returns whether every registrant has the holder's access (the RO and AR types).
    #[must_use]
    pub const fn admits_registrants(self) -> bool {
        !matches!(self, Self::WriteExclusive | Self::ExclusiveAccess)
    }

    /// Returns whether every registrant is a holder (the AR types). The holder's key then reads as
    /// zero.
    #[must_use]
    pub const fn all_registrants(self) -> bool {
        matches!(
            self,
            Self::WriteExclusiveAllRegistrants | Self::ExclusiveAccessAllRegistrants
        )
    }

    /// Returns whether a nexus without the holder's access may still read.
    #[must_use]
    pub const fn admits_unregistered_reads(self) -> bool {
        matches!(
            self,
            Self::WriteExclusive
                | Self::WriteExclusiveRegistrantsOnly
                | Self::WriteExclusiveAllRegistrants
        )
    }
}

impl fmt::Display for ReservationType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
