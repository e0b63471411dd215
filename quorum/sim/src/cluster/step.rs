//! The events of the cluster simulation.

use super::disk_commands::InFlightCommand;
use super::host::QuorumDiskRecord;
use super::power::PowerStep;
use super::profiles::ProfileStep;
use quorum_core::Instant;
use quorum_core::arbitration::Message as ArbiterMessage;
use quorum_core::disks::manager::{self, Slot};
use quorum_core::history::Snapshot;
use quorum_core::membership::Packet;
use quorum_core::node::Message;
use quorum_core::resource::{Order, ResourceUpdate, StepAnswer, StepId, Unit};
use quorum_core::views::DiskPlace;

/// A scheduled event.
pub(super) enum Step {
    Datagram(u8, u8, Box<Packet>),
    /// A message, delivered only if the connection with this number is still up.
    Message(u8, u8, u64, Message),
    /// A snapshot of outages, which is delivered like a message.
    Outages(u8, u8, u64, Box<Snapshot>),
    /// Two hosts recheck their connectivity.
    Relink(u8, u8),
    /// A host learns that its connection to a peer is up or down.
    Link(u8, u8, bool),
    /// An invited machine starts as a new node.
    Join(u8),
    /// The host's timers for this instant fire.
    Wake(u8, Instant),
    /// The host's service resumes after a stall.
    Resume(u8),
    /// The host's groups are frozen if its lease has expired.
    Freeze(u8),
    /// The host's watchdog advances, if the host is still in the boot with this number.
    Watchdog(u8, u64),
    /// The host's monitors execute an order.
    MonitorOrder(u8, u64, Order),
    /// This incarnation of the service finishes a step of a start or a stop.
    Performed(u8, u64, StepId, StepAnswer),
    /// This incarnation of the service makes an attempt of the check with this serial number.
    Attempt(u8, u64, Unit, u64),
    /// An update from the monitors reaches the service.
    Monitors(u8, u64, ResourceUpdate),
    /// The monitors report their running resources to this incarnation of the service.
    Found(u8, u64),
    /// A command reaches the disk.
    Effect(InFlightCommand),
    /// A message for the arbiter with this id.
    Arbiter {
        number: u8,
        id: u64,
        message: ArbiterMessage,
    },
    /// A message or a wake-up for the twin whose arbiter has this id.
    Twin(u64, Option<ArbiterMessage>),
    /// The host's mount with this id writes.
    Mount(u8, u64),
    /// An update from one of the host's slots.
    Disk {
        number: u8,
        incarnation: u64,
        slot: Slot,
        update: manager::SlotEvent,
    },
    /// The search for a disk completes.
    DiskSearchDone {
        number: u8,
        incarnation: u64,
        slot: Slot,
        place: DiskPlace,
    },
    /// The host saves its record of the quorum disk for future starts of its service.
    Seat {
        number: u8,
        incarnation: u64,
        seat: QuorumDiskRecord,
    },
    /// A log write completes.
    Log {
        number: u8,
        incarnation: u64,
        slot: Slot,
    },
    /// The request with this ticket is due for a retry.
    RetryRequest(u64),
    /// libvirt on this host takes the next step of a migration.
    Libvirt(u8),
    /// The owner evaluates the hosted disks.
    Choose,
    /// The hosts take their next steps in a roll.
    Roll,
    /// The hosts take their next steps with data disks.
    DataDisks,
    /// The database servers and their services take their next steps.
    Databases,
    /// The host probes the gateway.
    Probe(u8),
    /// An event of a fence agent or a power device.
    Power(PowerStep),
    /// This incarnation of the service takes a step in a change of the profile.
    Profile(u8, u64, ProfileStep),
}

impl Step {
    /// Returns the host whose service must be running to handle this event.
    pub(super) const fn required_host(&self) -> Option<u8> {
        match self {
            Self::Datagram(_, number, _)
            | Self::Message(_, number, ..)
            | Self::Outages(_, number, ..)
            | Self::Wake(number, _)
            | Self::Monitors(number, ..)
            | Self::Performed(number, ..)
            | Self::Attempt(number, ..)
            | Self::Found(number, _)
            | Self::Link(number, ..)
            | Self::Power(PowerStep::Result((number, ..), _))
            | Self::Profile(number, _, ProfileStep::Stored(_) | ProfileStep::Stop)
            | Self::Arbiter { number, .. }
            | Self::Disk { number, .. }
            | Self::DiskSearchDone { number, .. }
            | Self::Log { number, .. } => Some(*number),
            Self::Relink(..)
            | Self::Join(_)
            | Self::Resume(_)
            | Self::Freeze(_)
            | Self::Watchdog(..)
            | Self::MonitorOrder(..)
            | Self::Effect(_)
            | Self::Twin(..)
            | Self::Mount(..)
            | Self::Seat { .. }
            | Self::Libvirt(_)
            | Self::Choose
            | Self::Roll
            | Self::DataDisks
            | Self::Databases
            | Self::Probe(_)
            | Self::Power(_)
            | Self::Profile(.., ProfileStep::Start)
            | Self::RetryRequest(_) => None,
        }
    }

    /// Returns the host on which this event happens outside the service, so that only a pause of
    /// the whole host delays it.
    pub(super) const fn pausable_host(&self) -> Option<u8> {
        match self {
            Self::Freeze(number)
            | Self::Watchdog(number, _)
            | Self::MonitorOrder(number, ..)
            | Self::Power(PowerStep::Act((number, ..))) => Some(*number),
            _ => None,
        }
    }

    /// Describes the event, for diagnosing endless loops.
    pub(super) fn name(&self) -> String {
        match self {
            Self::Datagram(from, to, packet) => {
                format!("{from} sends {to} {:?}", packet.datagram.body)
            }
            Self::Message(from, to, _, message) => format!("{from} sends {to} {message:?}"),
            Self::Wake(number, _) => format!("{number} wakes"),
            Self::MonitorOrder(number, _, order) => format!("{number} carries out {order:?}"),
            Self::Monitors(number, _, update) => format!("{number} hears {update:?}"),
            Self::Found(number, _) => format!("{number} hears what it runs"),
            Self::Arbiter {
                number, message, ..
            } => {
                format!("the arbiter of {number} hears {message:?}")
            }
            Self::Disk { number, update, .. } => format!("{number} hears {update:?}"),
            Self::DiskSearchDone { number, place, .. } => {
                format!("{number} has looked for {place:?}")
            }
            Self::Log { number, .. } => format!("the log of {number}"),
            _ => "something else".into(),
        }
    }
}
