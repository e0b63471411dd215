//! One resource of a group, as the database has it.

use super::fields::{RESOURCE, TEXT_BYTES_MAX};
use super::read::{Broken, Reader};
use super::{RESOURCES_MAX, Read};
use crate::database::Database;
use crate::ids::Position;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

/// What happens when a resource has failed as often as it may.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub enum OnFailure {
    /// Its group moves.
    #[default]
    Move,
    /// It stays failed, and its group stays where it is.
    Stay,
    /// As `Stay`, and it is never restarted.
    Never,
}

/// One resource.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub struct Resource {
    /// Its name in the group.
    pub name: String,
    /// Its type, such as `address` or `ocf:heartbeat:IPaddr2`.
    pub kind: String,
    /// The resources of the same group that must be online before it.
    pub needs: Vec<String>,
    /// It has a monitor process of its own.
    pub own_monitor: bool,
    /// It runs when its group does; false when somebody has stopped it alone.
    pub wanted: bool,
    /// What happens when it keeps failing.
    pub on_failure: OnFailure,
    /// So often it is restarted on the spot…
    pub restarts_max: u32,
    /// …within this time.
    pub restarts_within: Duration,
    /// The time between two quick looks at it.
    pub looks_alive_interval: Duration,
    /// The time between two thorough checks.
    pub is_alive_interval: Duration,
    /// It may take so long to start without a sign of progress.
    pub start_max: Duration,
    /// It may take so long to stop; then it is forced.
    pub stop_max: Duration,
    /// Somebody has cleared its failures here: earlier ones do not count.
    pub cleared: Option<Position>,
    /// Local files and folders that travel with it.
    pub follows: Vec<String>,
    /// What its type wants to know.
    pub parameters: BTreeMap<String, String>,
    /// Of a guest: it was created at protocol level 3 or later.
    pub(crate) strict: bool,
    /// Of a guest: the digest of parameters that were set without a restart, and the boot digest
    /// that continues to count for them.
    pub(crate) boot: Option<String>,
    /// Of a guest: what its node has last recorded about the running guest.
    pub running: Option<String>,
}

impl Resource {
    /// Reads one.
    ///
    /// # Errors
    /// [`Broken`].
    pub fn of(database: &Database, group: &str, name: &str) -> Read<Self> {
        let above = format!("groups/{group}/resources/{name}");
        let Some(read) = Reader::of(database, &above, RESOURCE)? else {
            return Ok(None);
        };
        let parameters = parameters(database, &format!("{above}/parameters"))?;
        let Some(kind) = read.text("kind")? else {
            return Err(read.broken("kind", "is missing"));
        };
        let seconds = |name, default| {
            let seconds = read.number(name, default)?;
            Ok(Duration::from_secs(u64::from(seconds)))
        };
        Ok(Some(Self {
            name: name.to_owned(),
            kind,
            needs: read.list("needs")?,
            own_monitor: read.flag("own_monitor")?,
            wanted: read.flag_or_yes("wanted")?,
            on_failure: match read.text("restart")?.as_deref() {
                Some("stay") => OnFailure::Stay,
                Some("never") => OnFailure::Never,
                _ => OnFailure::Move,
            },
            restarts_max: read.number("restarts_max", 3)?,
            restarts_within: seconds("restarts_within_s", 900)?,
            looks_alive_interval: seconds("looks_alive_s", 5)?,
            is_alive_interval: seconds("is_alive_s", 60)?,
            start_max: seconds("start_s", 180)?,
            stop_max: seconds("stop_s", 180)?,
            cleared: read.position("cleared")?,
            follows: read.list("follows")?,
            parameters,
            strict: read.flag("strict")?,
            boot: read.text("boot")?,
            running: read.text("running")?,
        }))
    }

    /// Is it on the quorum disk itself? Then it runs where that disk's owner is.
    #[must_use]
    pub fn is_on_quorum_disk(&self) -> bool {
        let disk = self.parameters.get("disk").map(String::as_str);
        disk == Some(Self::QUORUM_DISK)
    }

    /// The address by which clients reach it, if it is one.
    #[must_use]
    pub fn address(&self) -> Option<IpAddr> {
        let name = match self.kind.as_str() {
            "address" => "address",
            "ocf:heartbeat:IPaddr2" => "ip",
            _ => return None,
        };
        let typed = self.parameters.get(name)?;
        typed.split('/').next()?.parse().ok()
    }

    /// What the parameter `disk` says for the room behind the log on the quorum disk.
    pub const QUORUM_DISK: &str = "quorum";
}

fn parameters(database: &Database, above: &str) -> Result<BTreeMap<String, String>, Broken> {
    let mut parameters = BTreeMap::new();
    for (key, value) in database.below(above) {
        let name = key.below(above).unwrap_or_default();
        let broken = |why: &str| Broken {
            key: key.to_string(),
            why: why.to_owned(),
        };
        let text = match value.text() {
            Some(text) if text.len() <= TEXT_BYTES_MAX => text.to_owned(),
            Some(_) => return Err(broken("is too long")),
            None => return Err(broken("must be a text")),
        };
        if name.contains('/') {
            return Err(broken("is no parameter"));
        }
        if parameters.len() == RESOURCES_MAX {
            return Err(broken("is one parameter too many"));
        }
        parameters.insert(name.to_owned(), text);
    }
    Ok(parameters)
}
