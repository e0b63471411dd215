//! The attributes by which an operator distinguishes one disk from another.

use std::fmt;

/// The SCSI address on this host: `host:channel:target:lun`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Address {
    /// Host adapter.
    pub host: u32,
    /// Channel (bus).
    pub channel: u32,
    /// Target.
    pub target: u32,
    /// Logical unit, as Linux numbers it.
    pub lun: u64,
}

impl Address {
    /// Parses `H:C:T:L`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split(':');
        let address = Self {
            host: parts.next()?.parse().ok()?,
            channel: parts.next()?.parse().ok()?,
            target: parts.next()?.parse().ok()?,
            lun: parts.next()?.parse().ok()?,
        };
        parts.next().is_none().then_some(address)
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}:{}:{}:{}",
            self.host, self.channel, self.target, self.lun
        )
    }
}

/// A disk's identifying attributes. An unknown attribute is `None`, and is never guessed.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Identity {
    /// VENDOR IDENTIFICATION, without padding.
    pub vendor: Option<String>,
    /// PRODUCT IDENTIFICATION, or NVMe's model.
    pub model: Option<String>,
    /// PRODUCT REVISION LEVEL, or NVMe's firmware.
    pub revision: Option<String>,
    /// Unit serial number (VPD 80h), or NVMe's serial.
    pub serial: Option<String>,
    /// The world-wide name: `naa.…`, `eui.…`, `t10.…`, `uuid.…`. Equal for every path to the disk.
    pub wwid: Option<String>,
    /// All world-wide names of the unit, including `wwid`. Empty if only `wwid` is known.
    pub names: Vec<String>,
    /// The transport: `iscsi`, `fc`, `sas`, `loop`, `tcp`, `emulated`, …
    pub transport: Option<String>,
    /// The SCSI address on this host.
    pub address: Option<Address>,
    /// Number of logical blocks.
    pub block_count: Option<u64>,
    /// Size of a logical block in bytes.
    pub block_bytes: Option<u32>,
}

impl Identity {
    /// Size in bytes.
    #[must_use]
    pub fn size_bytes(&self) -> Option<u64> {
        self.block_count?.checked_mul(u64::from(self.block_bytes?))
    }
}

/// Returns whether `name` is one of the unit's world-wide names. A unit keeps its names when it
/// gains a better one, but that one becomes its WWID.
#[must_use]
pub fn has_name(identity: &Identity, name: &str) -> bool {
    let mut names = identity.wwid.iter().chain(&identity.names);
    names.any(|one| one == name)
}

/// Returns whether one unit's WWID is a name of the other. A lesser name that both have proves
/// nothing, because some vendors give all units the same T10 name.
#[must_use]
pub fn is_same_unit(one: &Identity, other: &Identity) -> bool {
    let names = |one: &Identity, other| one.wwid.iter().any(|wwid| has_name(other, wwid));
    names(one, other) || names(other, one)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_unit_that_gains_a_name_stays_the_same_but_a_shared_lesser_name_proves_nothing() {
        let unit = |names: &[&str]| Identity {
            wwid: names.first().map(ToString::to_string),
            names: names.iter().map(ToString::to_string).collect(),
            ..Identity::default()
        };
        let (before, after) = (unit(&["t10.A"]), unit(&["naa.1", "t10.A"]));
        assert!(is_same_unit(&before, &after) && is_same_unit(&after, &before));
        assert!(!is_same_unit(&after, &unit(&["naa.2", "t10.A"])));
        assert!(!is_same_unit(&unit(&[]), &unit(&[])));
    }

    #[test]
    fn an_address_is_four_numbers_and_nothing_else() {
        let address = Address::parse("2:0:1:16384").unwrap();
        assert_eq!(address.lun, 16384);
        assert_eq!(address.to_string(), "2:0:1:16384");
        for bad in ["", "2:0:1", "2:0:1:0:0", "a:0:0:0", "target2:0:1"] {
            assert_eq!(Address::parse(bad), None, "{bad}");
        }
    }
}
