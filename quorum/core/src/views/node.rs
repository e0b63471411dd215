//! The database's view of a node.

use super::fields::NODE_FIELDS;
use super::read::Reader;
use super::{AbsenceMark, Measurement, ReadResult, Size};
use crate::database::Database;
use crate::ids::{Incarnation, NodeNumber, Position};
use crate::level::plain_fingerprint;

/// A cluster node.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Node {
    /// The node's name.
    pub name: String,
    /// The node's number.
    pub number: NodeNumber,
    /// The fingerprint of the node's certificate, or `None` after eviction.
    pub fingerprint: Option<String>,
    /// The node's socket addresses, such as `10.0.0.1:3343`.
    pub addresses: Vec<String>,
    /// The node's labels, such as `rack:r1`. An evicted node has none.
    pub labels: Vec<String>,
    /// Whether the node is paused and accepts no groups.
    pub paused: bool,
    /// Whether the paused node keeps its current groups.
    pub keeps: bool,
    /// The node's part in the current or the last roll.
    pub turn: Option<super::roll::Turn>,
    /// The node's watchdog, if it has one.
    pub watchdog: Option<super::watchdog::Watchdog>,
    /// Whether the node is about to leave or has left.
    pub leaving: bool,
    /// Whether the node was evicted. Its record remains only until its last lease has certainly
    /// expired.
    pub evicted: bool,
    /// The log position at which a new node was admitted. The node does not compete for the quorum
    /// disk until all other nodes are certain to know about its admission.
    pub admitted: Option<Position>,
    /// The last admitted incarnation of the node's service, or `None` after the node left or was
    /// lost.
    pub incarnation: Option<Incarnation>,
    /// Where the log stood when the node last joined or restarted.
    pub(crate) joined: Option<Position>,
    /// Whether the node may use the quorum disk, and so become the owner.
    pub has_disk: bool,
    /// The mark that lets an owner do without the node's promise.
    pub absence: Option<AbsenceMark>,
    /// The most recent times at which the node was lost, in milliseconds since 1970.
    pub losses: Vec<u64>,
    /// The most recent silences that outlasted a lease and ended with the return of the same
    /// service, oldest first.
    pub(crate) hiccups: Vec<Measurement>,
    /// The capacity available to groups, if an operator has set it.
    pub size: Size,
    /// The node's power devices and fencing state.
    pub power: super::power::Power,
}

impl Node {
    /// Reads the node `name` from the database.
    ///
    /// # Errors
    /// Returns [`Broken`](super::Broken) if a value is invalid.
    pub fn of(database: &Database, name: &str) -> ReadResult<Self> {
        let above = format!("nodes/{name}");
        let Some(read) = Reader::of(database, &above, NODE_FIELDS)? else {
            return Ok(None);
        };
        let number = u8::try_from(read.number("number", 0)?).ok();
        let Some(number) = number.filter(|number| *number != 0) else {
            return Err(read.field_error("number", "is missing"));
        };
        let incarnation = read.incarnation("life")?;
        let evicted = read.flag("evicted")?;
        Ok(Some(Self {
            name: name.to_owned(),
            number: NodeNumber(number),
            fingerprint: (read.text("fingerprint")?)
                .map(|stored| plain_fingerprint(&stored).to_owned()),
            addresses: read.list("addresses")?,
            labels: if evicted {
                Vec::new()
            } else {
                read.list("labels")?
            },
            paused: read.flag("paused")?,
            keeps: read.flag("keep")?,
            turn: super::roll::read_turn(&read)?,
            watchdog: super::watchdog::read(&read)?,
            leaving: read.flag("leaving")?,
            evicted,
            admitted: read.position("admitted")?,
            incarnation,
            joined: read.position("joined")?,
            has_disk: read.flag_or_true("disk")?,
            absence: AbsenceMark::read(&read)?,
            losses: read.parsed_list("losses")?,
            hiccups: read.parsed_list("hiccups")?,
            size: Size::read(&read)?,
            power: super::power::read(&read)?,
        }))
    }
}
