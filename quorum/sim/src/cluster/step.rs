//! Everything that can happen in a cluster and its surroundings.

use super::contender::Sent;
use super::host::Seat;
use quorum_core::Instant;
use quorum_core::arbitration::Input;
use quorum_core::membership::Datagram;
use quorum_core::node::Message;
use quorum_core::resource::{News, Order};
use quorum_core::tenancy::custody::{self, Slot};
use quorum_core::views::DiskPlace;

/// What is still to happen.
pub(super) enum Step {
    Datagram(u8, u8, Datagram),
    /// On this link, or never.
    Message(u8, u8, u64, Message),
    /// Two hosts see whether they reach each other.
    Relink(u8, u8),
    /// The connection to this one stands, or does so no more.
    Link(u8, u8, bool),
    /// A machine that was invited begins as a new node.
    Join(u8),
    /// The host's timers, which were set for then.
    Wake(u8, Instant),
    /// Its service goes on.
    Resume(u8),
    /// What runs there past its lease is frozen.
    Freeze(u8),
    /// Its monitors have carried this out.
    Obeyed(u8, u64, Order),
    /// They say so.
    Monitors(u8, u64, News),
    /// They tell the service of this life what they run.
    Found(u8, u64),
    /// A command reaches the disk.
    Effect(Sent),
    /// For the arbiter of this term.
    Arbiter {
        number: u8,
        term: u64,
        input: Input,
    },
    /// This slot of its has news.
    Disk {
        number: u8,
        life: u64,
        slot: Slot,
        news: custody::News,
    },
    /// This disk was looked for.
    Looked {
        number: u8,
        life: u64,
        slot: Slot,
        place: DiskPlace,
    },
    /// From now on its service begins there.
    Seat {
        number: u8,
        life: u64,
        seat: Seat,
    },
    /// A write has had its time.
    Log {
        number: u8,
        life: u64,
        slot: Slot,
    },
    /// Whoever asked this has waited long enough.
    AskAgain(u64),
    /// libvirt on this host takes the next step of a migration.
    Libvirt(u8),
    /// The owner looks at the hosted disks.
    Choose,
}

impl Step {
    /// The host whose service has to run for it.
    pub(super) const fn needs(&self) -> Option<u8> {
        match self {
            Self::Datagram(_, number, _)
            | Self::Message(_, number, ..)
            | Self::Wake(number, _)
            | Self::Monitors(number, ..)
            | Self::Found(number, _)
            | Self::Link(number, ..)
            | Self::Arbiter { number, .. }
            | Self::Disk { number, .. }
            | Self::Looked { number, .. }
            | Self::Log { number, .. } => Some(*number),
            Self::Relink(..)
            | Self::Join(_)
            | Self::Resume(_)
            | Self::Freeze(_)
            | Self::Obeyed(..)
            | Self::Effect(_)
            | Self::Seat { .. }
            | Self::Libvirt(_)
            | Self::Choose
            | Self::AskAgain(_) => None,
        }
    }

    /// For whoever wants to know what never ends.
    pub(super) fn name(&self) -> String {
        match self {
            Self::Datagram(from, to, datagram) => {
                format!("{from} sends {to} {:?}", datagram.body)
            }
            Self::Message(from, to, _, message) => format!("{from} sends {to} {message:?}"),
            Self::Wake(number, _) => format!("{number} wakes"),
            Self::Obeyed(number, _, order) => format!("{number} carries out {order:?}"),
            Self::Monitors(number, _, news) => format!("{number} hears {news:?}"),
            Self::Found(number, _) => format!("{number} hears what it runs"),
            Self::Arbiter { number, input, .. } => {
                format!("the arbiter of {number} hears {input:?}")
            }
            Self::Disk { number, news, .. } => format!("{number} hears {news:?}"),
            Self::Looked { number, place, .. } => format!("{number} has looked for {place:?}"),
            Self::Log { number, .. } => format!("the log of {number}"),
            _ => "something else".into(),
        }
    }
}
