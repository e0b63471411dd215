//! The commands of a round that change nothing.

use super::link::{Link, STATE_READ, Trouble};
use scsi::device::Data;
use scsi::wire::cdb::{Access, BlockRange, Command, PrInAction};

/// The name of the command that even a disk that another host holds accepts.
pub(super) const INQUIRY: &str = "INQUIRY";

/// Buffer size that fits any response.
const RESPONSE_BYTES: u16 = 4096;

/// One read-only operation.
pub(super) enum Read {
    Command {
        name: &'static str,
        command: Command,
        response_bytes: usize,
    },
    /// The disk's state, as the owner reads it in each reservation check.
    State,
}

impl Read {
    /// Returns the operations that this transport can send.
    pub(super) fn all(link: &Link) -> Vec<Self> {
        let (answer, block) = (usize::from(RESPONSE_BYTES), link.block_bytes());
        let pr_in = |action| Command::PersistentReserveIn {
            action,
            allocation_length: RESPONSE_BYTES,
        };
        let inquiry = Command::Inquiry {
            vpd: None,
            allocation_length: 96,
        };
        let read = |access| Command::Read {
            range: BlockRange::new(0, 1),
            access,
        };
        let commands = [
            ("TEST UNIT READY", Command::TestUnitReady, 0),
            (INQUIRY, inquiry, 96),
            ("PR IN, READ KEYS", pr_in(PrInAction::ReadKeys), answer),
            (
                "PR IN, READ RESERVATION",
                pr_in(PrInAction::ReadReservation),
                answer,
            ),
            (
                "PR IN, READ FULL STATUS",
                pr_in(PrInAction::ReadFullStatus),
                answer,
            ),
            ("READ of one block", read(Access::default()), block),
            // LIO rejects FUA unless it is configured to accept it.
            ("READ of one block, FUA", read(Access::FUA), block),
        ];
        let commands = commands.into_iter().filter(|_| link.session.speaks_scsi());
        let commands = commands.map(|(name, command, response_bytes)| Self::Command {
            name,
            command,
            response_bytes,
        });
        commands.chain([Self::State]).collect()
    }

    pub(super) const fn name(&self) -> &'static str {
        match self {
            Self::Command { name, .. } => name,
            Self::State => STATE_READ,
        }
    }

    pub(super) fn send(&self, link: &mut Link) -> Result<(), Trouble> {
        match self {
            Self::Command {
                name,
                command,
                response_bytes: 0,
            } => link.execute(name, command, Data::None),
            Self::Command {
                name,
                command,
                response_bytes,
            } => link.execute(name, command, Data::In(&mut vec![0; *response_bytes])),
            Self::State => link.read_state(STATE_READ).map(drop),
        }
    }

    /// Returns the remark for an operation that the disk does not accept.
    pub(super) fn describe_refusal(&self, why: &str) -> String {
        match self {
            Self::Command { name, .. } => format!("not measured: {name} ({why})"),
            Self::State => format!("cannot read the disk's reservation state: {why}"),
        }
    }
}
