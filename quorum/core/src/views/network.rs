//! Networks, with their purposes and address ranges.

use super::ReadResult;
use super::fields::NETWORK_FIELDS;
use super::read::Reader;
use crate::database::Database;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

/// Maximum number of references per network.
const REFERENCES_MAX: usize = 8;

/// What a network is for.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub enum Purpose {
    /// Addresses of groups only.
    Clients,
    /// Messages between nodes only.
    Cluster,
    /// The network carries both client traffic to group addresses and messages between nodes.
    #[default]
    Both,
    /// Not used by groups or nodes.
    Nothing,
}

impl Purpose {
    /// Returns whether groups may have addresses on the network.
    #[must_use]
    pub const fn serves_clients(self) -> bool {
        matches!(self, Self::Clients | Self::Both)
    }

    /// Returns whether the network carries messages between nodes.
    #[must_use]
    pub const fn serves_cluster(self) -> bool {
        matches!(self, Self::Cluster | Self::Both)
    }
}

/// Formats the purpose as a user would type it.
impl fmt::Display for Purpose {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Clients => "clients",
            Self::Cluster => "cluster",
            Self::Both => "both",
            Self::Nothing => "nothing",
        })
    }
}

/// An address range in CIDR notation, such as `10.0.0.0/24`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Prefix {
    first: IpAddr,
    length: u8,
}

impl Prefix {
    /// Returns the prefix of `length` bits that contains `address`.
    #[must_use]
    pub fn of(address: IpAddr, length: u8) -> Self {
        let bits = u32::from(length);
        let first = match address {
            IpAddr::V4(address) => {
                let mask = !u32::MAX.checked_shr(bits).unwrap_or(0);
                Ipv4Addr::from_bits(address.to_bits() & mask).into()
            }
            IpAddr::V6(address) => {
                let mask = !u128::MAX.checked_shr(bits).unwrap_or(0);
                Ipv6Addr::from_bits(address.to_bits() & mask).into()
            }
        };
        Self { first, length }
    }

    /// Returns the network address, as used in routes.
    #[must_use]
    pub const fn first(self) -> IpAddr {
        self.first
    }

    /// Returns the prefix length in bits.
    #[must_use]
    pub const fn length(self) -> u8 {
        self.length
    }

    /// Returns whether the prefix contains `address`.
    #[must_use]
    pub fn has(self, address: IpAddr) -> bool {
        address.is_ipv4() == self.first.is_ipv4() && Self::of(address, self.length) == self
    }
}

impl fmt::Display for Prefix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.first, self.length)
    }
}

impl FromStr for Prefix {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let read = || {
            let (address, length) = text.split_once('/')?;
            let (address, length): (IpAddr, u8) = (address.parse().ok()?, length.parse().ok()?);
            let longest = if address.is_ipv4() { 32 } else { 128 };
            (1..=longest)
                .contains(&length)
                .then(|| (address, Self::of(address, length)))
        };
        match read() {
            None => Err(format!(
                "must be a network such as 10.0.0.0/24, not {text:?}"
            )),
            Some((address, prefix)) if address != prefix.first => Err(format!(
                "must be a network, but {text:?} is a host address in {prefix}"
            )),
            Some((_, prefix)) => Ok(prefix),
        }
    }
}

/// A configured network.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Network {
    /// The network's name.
    pub name: String,
    /// The traffic that the network carries.
    pub purpose: Purpose,
    /// The network's address range.
    pub prefix: Prefix,
    /// The addresses, such as gateways, that nodes probe to test their access to the network.
    pub references: Vec<IpAddr>,
}

impl Network {
    /// Reads the network `name` from the database.
    ///
    /// # Errors
    /// Returns [`Broken`](super::Broken) if a value is invalid.
    pub fn of(database: &Database, name: &str) -> ReadResult<Self> {
        let above = format!("networks/{name}");
        let Some(read) = Reader::of(database, &above, NETWORK_FIELDS)? else {
            return Ok(None);
        };
        let Some(prefix) = read.parsed("prefix")? else {
            return Err(read.field_error("prefix", "is missing"));
        };
        let purpose = match read.text("for")?.as_deref() {
            Some("clients") => Purpose::Clients,
            Some("cluster") => Purpose::Cluster,
            Some("nothing") => Purpose::Nothing,
            _ => Purpose::Both,
        };
        Ok(Some(Self {
            name: name.to_owned(),
            purpose,
            prefix,
            references: read.parsed_list("reference")?,
        }))
    }
}

/// Validates the references of a network. An error is phrased to follow the setting's name.
pub(super) fn check_references(texts: &[String]) -> Result<(), String> {
    if texts.len() > REFERENCES_MAX {
        return Err(format!("has more than {REFERENCES_MAX} entries"));
    }
    for text in texts {
        let Ok(address) = text.parse::<IpAddr>() else {
            return Err(format!("contains {text:?}, which is not an IP address"));
        };
        let is_local = address.is_loopback() || address.is_unspecified();
        if is_local || address.is_multicast() || address == Ipv4Addr::BROADCAST {
            return Err(format!(
                "contains {address}, which is not the address of another host"
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::Prefix;

    #[test]
    fn prefix_contains_its_addresses_and_rejects_host_bits() {
        let has = |prefix: &str, address: &str| {
            let prefix: Prefix = prefix.parse().unwrap();
            prefix.has(address.parse().unwrap())
        };
        assert!(has("10.0.0.0/23", "10.0.1.254"));
        assert!(!has("10.0.0.0/23", "10.0.2.1"));
        assert!(has("fd00::/64", "fd00::7") && !has("fd00::/64", "10.0.0.1"));
        assert!(has("10.0.0.7/32", "10.0.0.7"));
        for (text, why) in [
            ("10.0.0.7/24", "a host address in 10.0.0.0/24"),
            ("10.0.0.0", "must be a network such as"),
            ("10.0.0.0/33", "must be a network such as"),
            ("10.0.0.0/0", "must be a network such as"),
        ] {
            let error = text.parse::<Prefix>().unwrap_err();
            assert!(error.contains(why), "{error}");
        }
    }
}
