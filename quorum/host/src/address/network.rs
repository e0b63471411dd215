//! An address and the network that it is in: `10.0.0.50/24`.

use crate::Trouble;
use ipnet::IpNet;
use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

/// An address and the length of its network's prefix.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Network {
    /// The address.
    pub address: IpAddr,
    /// The prefix length in bits.
    pub prefix: u8,
}

impl Network {
    /// Returns `address` as a /32 or /128.
    pub const fn single(address: IpAddr) -> Self {
        let prefix = match address {
            IpAddr::V4(_) => 32,
            IpAddr::V6(_) => 128,
        };
        Self { address, prefix }
    }

    /// Returns whether this is a /32 or /128.
    pub fn is_single(self) -> bool {
        self == Self::single(self.address)
    }

    /// Returns the network's first address, which identifies it in routes.
    pub fn first(self) -> IpAddr {
        IpNet::new(self.address, self.prefix).map_or(self.address, |it| it.network())
    }

    /// Returns whether the network contains `address`.
    pub fn contains(self, address: IpAddr) -> bool {
        IpNet::new(self.address, self.prefix).is_ok_and(|it| it.contains(&address))
    }

    /// Returns whether the address can be assigned to a host.
    fn is_host_address(self) -> bool {
        let address = self.address;
        if address.is_loopback() || address.is_multicast() || address.is_unspecified() {
            return false;
        }
        match address {
            IpAddr::V6(_) => true,
            IpAddr::V4(address) => {
                let last = u32::MAX.checked_shr(u32::from(self.prefix)).unwrap_or(0);
                let within = address.to_bits() & last;
                // A /31 or /32 has no broadcast address.
                self.prefix >= 31 || (within != 0 && within != last)
            }
        }
    }
}

impl FromStr for Network {
    type Err = Trouble;

    fn from_str(text: &str) -> Result<Self, Trouble> {
        let wrong = |why| Trouble(format!("{text} {why}, such as 10.0.0.50/24"));
        let Some((address, prefix)) = text.split_once('/') else {
            return Err(wrong("needs a prefix length"));
        };
        let address: IpAddr = address
            .parse()
            .map_err(|_| wrong("must be an IP address"))?;
        let longest = Self::single(address).prefix;
        let prefix = prefix
            .parse()
            .ok()
            .filter(|prefix| (1..=longest).contains(prefix));
        let prefix = prefix.ok_or_else(|| wrong("needs a valid prefix length"))?;
        let network = Self { address, prefix };
        if !network.is_host_address() {
            return Err(wrong("must be a host address"));
        }
        Ok(network)
    }
}

/// Formats the network with its first address.
impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.first(), self.prefix)
    }
}

#[cfg(test)]
mod tests {
    use super::Network;

    #[test]
    fn network_contains_only_its_addresses() {
        let network: Network = "10.0.1.50/23".parse().unwrap();
        assert_eq!(network.to_string(), "10.0.0.0/23");
        let has = |address: &str| network.contains(address.parse().unwrap());
        assert!(has("10.0.0.1") && has("10.0.1.254"));
        assert!(!has("10.0.2.1") && !has("::10.0.0.1"));
        let network: Network = "fd00::1:2:3:4/64".parse().unwrap();
        assert_eq!(network.to_string(), "fd00::/64");
        assert!(Network::single(network.address).is_single());
    }

    #[test]
    fn invalid_host_addresses_are_rejected() {
        let wrong = [
            "10.0.0.50",
            "10.0.0.50/33",
            "10.0.0.50/0",
            "10.0.0/24",
            "fd00::1/129",
            "127.0.0.1/8",
            "224.0.0.1/24",
            "10.0.0.0/24",
            "10.0.0.255/24",
            "::/64",
            "ff02::1/64",
            "10.0.0.50/24/24",
            "",
        ];
        for text in wrong {
            assert!(text.parse::<Network>().is_err(), "{text}");
        }
        for text in ["10.0.0.0/31", "10.0.0.50/32", "10.0.1.0/23", "fd00::/64"] {
            assert!(text.parse::<Network>().is_ok(), "{text}");
        }
    }
}
