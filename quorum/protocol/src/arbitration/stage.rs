//! A finer-grained state than [`super::Status`]. Simulations use it to count transitions, and it
//! shows what a machine is waiting for during debugging.

use super::Stopped;
use std::fmt;

macro_rules! stages {
    ($($(#[doc = $doc:literal])* $name:ident,)*) => {
        /// One stage of a machine.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
        pub enum Stage { $($(#[doc = $doc])* $name,)* }

        impl Stage {
            /// All stages, in order.
            pub const ALL: &'static [Self] = &[$(Self::$name,)*];

            /// Returns the variant's name.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$name => stringify!($name),)* }
            }
        }
    };
}

stages! {
    /// Not started.
    Idle,
    /// Reading the disk's capabilities and registrations.
    Probing,
    /// Registering a fresh key on every path.
    Registering,
    /// Reading PTPL_A back.
    CheckingAptpl,
    /// Recording the current holder.
    Noting,
    /// Reading the hand-over marker during the wait.
    ReadingMark,
    /// SCSI-2: the first TEST UNIT READY is outstanding.
    Trying,
    /// SCSI-2: the challenge's LUN reset is outstanding.
    Resetting,
    /// SCSI-2: draining the attention caused by this node's reset.
    Draining,
    /// In the challenge wait.
    Waiting,
    /// SCSI-2: a poll is outstanding.
    Polling,
    /// Checking the disk after the wait.
    Looking,
    /// PREEMPT or RESERVE is outstanding.
    Taking,
    /// This node has taken the disk and is waiting for its first successful reservation check.
    Winning,
    /// The disk rejects all other nodes, and this node is waiting for the settle time to pass.
    Held,
    /// Work that the disk cannot fence may run.
    Owner,
    /// Registering again after losing the reservation in a power loss.
    RetakeRegistering,
    /// Registered again: reserving, sending the barrier and checking the epoch.
    Retaking,
    /// Removing this node's reservation and registrations.
    Leaving,
    /// Waiting to contend again.
    Resting,
    /// Stopped: another node holds the disk.
    NotTaken,
    /// Stopped: refused.
    Refused,
    /// Stopped: was the owner and lost the disk.
    Deposed,
    /// The owner stopped itself because it could not confirm its reservation in time.
    SelfStopped,
    /// Stopped: handed over.
    Parked,
    /// Stopped: released the disk.
    Released,
    /// Stopped on request while contending.
    Withdrawn,
}

impl Stage {
    pub(super) const fn of_stopped(stopped: &Stopped) -> Self {
        match stopped {
            Stopped::NotTaken { .. } => Self::NotTaken,
            Stopped::Refused(_) => Self::Refused,
            Stopped::Deposed { .. } => Self::Deposed,
            Stopped::SelfStop { .. } => Self::SelfStopped,
            Stopped::Parked => Self::Parked,
            Stopped::Released { .. } => Self::Released,
            Stopped::Withdrawn => Self::Withdrawn,
        }
    }

    /// Returns whether the machine has stopped permanently.
    #[must_use]
    pub const fn is_final(self) -> bool {
        matches!(
            self,
            Self::NotTaken
                | Self::Refused
                | Self::Deposed
                | Self::SelfStopped
                | Self::Parked
                | Self::Released
                | Self::Withdrawn
        )
    }
}

impl fmt::Display for Stage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
