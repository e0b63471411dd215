//! The cases in which a checker accepts what would otherwise be a violation.
//!
//! The module documentation of [`faults`](crate::arbitration::faults) justifies each exemption. The
//! simulator counts every use, so a run's summary shows how much the checkers tolerated.

/// A reason to tolerate a violation that a checker has found.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Excuse {
    OwnerInTrouble,
    DiskInTrouble,
    KeyOfTroubledOwner,
    ClockStood,
    LateWin,
    Revived,
    ExposedWrite,
    UnbarredWrite,
    LetInWrite,
    HostileDisk,
    SharedNexus,
    UnansweredRegister,
}

impl Excuse {
    pub(crate) const ALL: [Self; 12] = [
        Self::OwnerInTrouble,
        Self::DiskInTrouble,
        Self::KeyOfTroubledOwner,
        Self::ClockStood,
        Self::LateWin,
        Self::Revived,
        Self::ExposedWrite,
        Self::UnbarredWrite,
        Self::LetInWrite,
        Self::HostileDisk,
        Self::SharedNexus,
        Self::UnansweredRegister,
    ];

    /// Returns whether this is a documented limit of the product. That an owner in trouble loses
    /// the disk is no limit, but what failover is for.
    pub(crate) const fn is_limit(self) -> bool {
        !matches!(
            self,
            Self::OwnerInTrouble | Self::DiskInTrouble | Self::KeyOfTroubledOwner
        )
    }

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::OwnerInTrouble => "owner stops after a fault of its own",
            Self::DiskInTrouble => "owner stops after a fault of the disk",
            Self::KeyOfTroubledOwner => "owner loses its key after a fault",
            Self::ClockStood => "owner whose clock stood acts beside another",
            Self::LateWin => "node whose clock stood learns of an old win",
            Self::Revived => "deposed owner reserves an open disk",
            Self::ExposedWrite => "old write lands through an open disk",
            Self::UnbarredWrite => "old write lands without a barrier",
            Self::LetInWrite => "old write lands after a late REGISTER",
            Self::HostileDisk => "hostile disk breaks a property",
            Self::SharedNexus => "old write lands through a shared nexus",
            Self::UnansweredRegister => "no path can vouch for a paused owner's key",
        }
    }
}
