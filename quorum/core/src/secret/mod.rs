//! Secrets: which version of each is current, and what uses it. The core never sees a value.
//!
//! The database has `secrets/NAME/version`, and the position of that change in
//! `secrets/NAME/changed`. Nodes store a value before the change that makes it current.
//!
//! Invariants:
//! * nothing in the database is derived from a value, so the log is of no use in guessing one;
//! * a version that is [obsolete](SecretId::is_obsolete) never becomes current, so even a node with
//!   a stale replica may delete it.

mod exchange;
mod usage;

pub use crate::views::secrets::{SETTING, SPEC_PARAMETER};
pub use exchange::{Action, Exchange};
pub(crate) use usage::check_resource;
pub use usage::{SecretUse, power_users, users};

use crate::database::Database;
use crate::ids::Position;
use crate::views::check_name;
use quorum_advice::{Advice, Step, advice};
use std::fmt;

/// The parent key of all secrets.
pub const ROOT: &str = "secrets";

/// The name below [`ROOT`] that holds the position of the latest removal. No secret can have it.
pub const LAST_REMOVAL: &str = "_removed";

/// Maximum number of secrets in a cluster.
pub(crate) const SECRETS_MAX: usize = 512;

/// Maximum size of a value, in bytes.
pub const VALUE_BYTES_MAX: usize = 64 * 1024;

/// Number of epochs after which a version that has not become current expires.
const PROPOSAL_EPOCHS: u64 = 3;

/// One version of one secret, written as `NAME@BASE-RANDOM`. That text is a safe file name.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct SecretId {
    name: String,
    /// The position of the proposing node's replica when it received the value.
    base: Position,
    random: u128,
}

impl SecretId {
    /// Creates a new version.
    ///
    /// # Errors
    /// Returns why the name is invalid.
    pub fn new(name: &str, base: Position, random: u128) -> Result<Self, String> {
        check_name(name).map_err(|why| format!("the name of the secret {why}"))?;
        let name = name.to_owned();
        Ok(Self { name, base, random })
    }

    /// Parses exactly the text that `Display` writes.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (name, version) = text.split_once('@')?;
        let (base, random) = version.split_once('-')?;
        let random = u128::from_str_radix(random, 16).ok()?;
        let id = Self::new(name, base.parse().ok()?, random).ok()?;
        (id.version() == version).then_some(id)
    }

    /// Returns the current version of the named secret.
    #[must_use]
    pub fn current(database: &Database, name: &str) -> Option<Self> {
        Self::parse(&format!("{name}@{}", version_of(database, name)?))
    }

    /// Iterates over the current version of every secret.
    pub fn all_current(database: &Database) -> impl Iterator<Item = Self> {
        let names = database.names_below(ROOT);
        names.filter_map(|name| Self::current(database, name))
    }

    /// Returns the secret's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn version(&self) -> String {
        format!("{}-{:032x}", self.base, self.random)
    }

    /// Returns whether the database names this version.
    #[must_use]
    pub fn is_current(&self, database: &Database) -> bool {
        version_of(database, &self.name) == Some(&self.version())
    }

    /// Returns whether this version is not current, and the owner would refuse to make it so.
    #[must_use]
    pub fn is_obsolete(&self, database: &Database) -> bool {
        let position = |key: String| database.get(&key)?.text()?.parse::<Position>().ok();
        let changed = position(format!("{ROOT}/{}/changed", self.name))
            .or_else(|| position(format!("{ROOT}/{LAST_REMOVAL}")));
        let age = database
            .position()
            .epoch
            .0
            .saturating_sub(self.base.epoch.0);
        !self.is_current(database) && (changed > Some(self.base) || age >= PROPOSAL_EPOCHS)
    }
}

impl fmt::Display for SecretId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.name, self.version())
    }
}

/// Returns the current version of the named secret, or `None` if there is no such secret.
#[must_use]
pub fn version_of<'a>(database: &'a Database, name: &str) -> Option<&'a str> {
    database.get(&format!("{ROOT}/{name}/version"))?.text()
}

/// Returns the message for a reference to a secret that does not exist.
#[must_use]
pub fn unknown_secret_text(name: &str) -> Advice {
    advice!(
        "the secret {name} does not exist. To create it: {}",
        Step::set_secret(name)
    )
}
