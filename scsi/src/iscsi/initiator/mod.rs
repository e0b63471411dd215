//! The initiator: a user-space iSCSI session as a [`crate::device::Device`].
//!
//! ```text
//!   IscsiDevice ──► Link: Connection (TCP, frames, deadlines) + Session (pure)
//!        ▲                       ▲ Login (pure)
//!        └── keep-alive thread: replies to pings, detects a dead target, never blocks
//! ```
//!
//! | file | responsibility |
//! |---|---|
//! | `url` | how users name a logical unit |
//! | `login` | authentication and negotiation (pure) |
//! | `session` | commands to PDUs and back (pure) |
//! | `connection` | TCP I/O, with a deadline on every wait |
//! | `link` | login with redirects; liveness of the session |
//! | `disk` | opening a URL as a disk |
//! | `discovery` | the disks behind a portal |
//! | `identify` | one login, and the identity of the unit behind it |
//! | `reconnect` | a new session for a path that has none |
//! | `device` | one session; reports its loss and logs in again, once per command |
//!
//! Invariants:
//! * Every call returns within its timeout, even if the network is down.
//! * A command is sent once. If its session is lost, the outcome is reported as unknown.
//! * A handle sends no command while an unanswered write of its own can still take effect.
//! * A lost session is replaced with at most one login per command, and the caller is notified. The
//!   first command on the new session is not sent, but fails with I_T NEXUS LOSS OCCURRED (29/07)
//!   as if the target had reported it (many targets do not). Any SPC-2 reservation has been lost by
//!   then.

mod connection;
mod device;
mod discovery;
mod disk;
mod identify;
mod link;
pub mod login;
mod reconnect;
pub mod session;
mod url;

#[cfg(feature = "linux")]
pub(crate) use disk::portal_probes;
pub(crate) use disk::{open_disk, preview_arbiter};
pub(crate) use url::split_session;

pub use device::{ConnectError, IscsiDevice, Options};
pub use discovery::discover;
pub use login::LoginError;
pub use url::{PORTALS_MAX, Portal, Url};

use super::os;
use super::pdu::{Isid, Lun};
use std::io;

/// The fixed first four bytes of an arbiter's ISIDs, of type "random" (RFC 7143 11.12.5).
const ARBITER_ISID_PREFIX: [u8; 4] = [0x80, b'q', b'c', b't'];

/// Returns the ISID that an arbiter uses for the portal with this index, if its URL ends with
/// `?session=0`. Up to version 0.1.5, that was the default for every LUN.
///
/// The ISID is fixed, so that a registration survives a re-login and a restart.
#[must_use]
pub fn arbiter_isid(portal: u8) -> Isid {
    let [a, b, c, d] = ARBITER_ISID_PREFIX;
    Isid([a, b, c, d, 0, portal])
}

/// The first three bytes of an arbiter's ISIDs if its URL has no session number.
const LUN_ISID_PREFIX: [u8; 3] = [0x80, b'q', b'L'];

/// Returns an arbiter's default ISID. It differs from those of all other LUNs, of all numbered
/// sessions and of version 0.1.5, so a login ends none of their sessions.
fn lun_isid(lun: Lun, portal: u8) -> Isid {
    let [a, b, c] = LUN_ISID_PREFIX;
    // The LUN of a URL always has a number.
    let [high, low] = lun.number().unwrap_or(u16::MAX).to_be_bytes();
    Isid([a, b, c, high, low, portal])
}

/// The first four bytes of the ISID when a subcommand logs in to change reservations.
const MANUAL_ISID_PREFIX: [u8; 4] = [0x80, b'q', b'c', b'v'];

/// Returns the ISID for manual changes to persistent reservations through the portal with index
/// `portal`. Only one process on a host uses this ISID at a time.
///
/// The ISID is fixed, so that a registration made by one subcommand is available to the next.
#[must_use]
pub fn verbs_isid(portal: u8) -> Isid {
    let [a, b, c, d] = MANUAL_ISID_PREFIX;
    Isid([a, b, c, d, 0, portal])
}

/// Returns a random ISID, so that logging in does not terminate another session. Avoids the ISID
/// prefixes for arbiters and for manual reservation changes.
///
/// # Errors
/// Fails if no random bytes are available.
pub fn own_isid() -> io::Result<Isid> {
    let random: [u8; 5] = os::random()?;
    let mut isid = [0x80, random[0], random[1], random[2], random[3], random[4]];
    let fixed: [&[u8]; 3] = [&ARBITER_ISID_PREFIX, &LUN_ISID_PREFIX, &MANUAL_ISID_PREFIX];
    if fixed.iter().any(|prefix| isid.starts_with(prefix)) {
        isid[1] ^= 0x80;
    }
    Ok(Isid(isid))
}
