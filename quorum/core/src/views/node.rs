//! One node, as the database has it.

use super::fields::NODE;
use super::read::Reader;
use super::{Read, Size};
use crate::database::Database;
use crate::ids::{Life, NodeNumber, Position};
use crate::level::plain_fingerprint;

/// One node.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub struct Node {
    /// Its name.
    pub name: String,
    /// Its number.
    pub number: NodeNumber,
    /// The fingerprint of its certificate; none once it is evicted.
    pub fingerprint: Option<String>,
    /// Where it is reached, such as `10.0.0.1:3343`.
    pub addresses: Vec<String>,
    /// It takes no groups.
    pub paused: bool,
    /// It is paused, and keeps the groups that it has.
    pub keeps: bool,
    /// It is about to leave, or has left.
    pub leaving: bool,
    /// It is no member any more, and stays here only until its last lease is surely over.
    pub evicted: bool,
    /// It is new since then: until all others are known to have heard of it, it leaves the quorum disk alone.
    pub admitted: Option<Position>,
    /// The start of its service that was last admitted; none after it has left or was lost.
    pub life: Option<Life>,
    /// When it was lost, in milliseconds since 1970: the last times only.
    pub losses: Vec<u64>,
    /// What groups may take there, as far as an operator has set it.
    pub size: Size,
}

impl Node {
    /// Reads one.
    ///
    /// # Errors
    /// [`Broken`](super::Broken).
    pub fn of(database: &Database, name: &str) -> Read<Self> {
        let above = format!("nodes/{name}");
        let Some(read) = Reader::of(database, &above, NODE)? else {
            return Ok(None);
        };
        let number = u8::try_from(read.number("number", 0)?).ok();
        let Some(number) = number.filter(|number| *number != 0) else {
            return Err(read.broken("number", "is missing"));
        };
        let life = match read.text("life")? {
            None => None,
            Some(text) => match u64::from_str_radix(&text, 16) {
                Ok(life) => Some(Life(life)),
                Err(_) => return Err(read.broken("life", "is no number of 16 digits")),
            },
        };
        Ok(Some(Self {
            name: name.to_owned(),
            number: NodeNumber(number),
            fingerprint: (read.text("fingerprint")?)
                .map(|stored| plain_fingerprint(&stored).to_owned()),
            addresses: read.list("addresses")?,
            paused: read.flag("paused")?,
            keeps: read.flag("keep")?,
            leaving: read.flag("leaving")?,
            evicted: read.flag("evicted")?,
            admitted: read.position("admitted")?,
            life,
            losses: read.all_parsed("losses")?,
            size: Size::read(&read)?,
        }))
    }
}
