//! Compares a WWID with the ways in which multipath, udev and `lsblk` spell it.

use super::Identity;

/// What precedes a WWID in the name of a map or of a link, in the order of their appearance.
const WRAPPINGS: [&str; 6] = [
    "/dev/mapper/",
    "/dev/disk/by-id/",
    "dm-uuid-mpath-",
    "scsi-",
    "nvme-",
    "wwn-",
];

/// The prefixes for which multipath writes the number of the designator's type.
const TYPES: [(&str, &str); 5] = [
    ("t10.", "1"),
    ("eui.", "2"),
    ("naa.", "3"),
    ("0x", "3"),
    ("iqn.", "8iqn."),
];

/// Returns whether `typed` is one of the unit's whole world-wide names, in any spelling.
#[must_use]
pub fn has_typed_name(identity: &Identity, typed: &str) -> bool {
    let mut names = identity.wwid.iter().chain(&identity.names);
    names.any(|name| as_in_multipath(name) == as_in_multipath(typed))
}

/// Returns whether `wwid` begins with `typed`, in any spelling. Nothing begins with an empty name.
#[must_use]
pub fn has_typed_prefix(wwid: &str, typed: &str) -> bool {
    let prefix = as_in_multipath(typed);
    !prefix.is_empty() && (wwid.starts_with(typed) || as_in_multipath(wwid).starts_with(&prefix))
}

fn as_in_multipath(name: &str) -> String {
    let unwrap = |name, wrapping: &&str| str::strip_prefix(name, *wrapping).unwrap_or(name);
    let name = WRAPPINGS.iter().fold(name, unwrap);
    let numbered =
        |(prefix, number): &(&str, &str)| Some(format!("{number}{}", name.strip_prefix(prefix)?));
    let mut name = (TYPES.iter().find_map(numbered)).unwrap_or_else(|| name.to_owned());
    if name.starts_with(['2', '3']) {
        name.make_ascii_lowercase();
    }
    Vec::from_iter(name.split_whitespace()).join("_")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_spelling_names_its_own_disk_and_no_other() {
        let spellings: [(&str, &[&str]); 5] = [
            (
                "naa.6001405abc",
                &[
                    "36001405abc",
                    "0x6001405ABC",
                    "wwn-0x6001405abc",
                    "scsi-36001405abc",
                    "/dev/mapper/36001405abc",
                    "/dev/disk/by-id/dm-uuid-mpath-36001405abc",
                ],
            ),
            ("naa.6001405abcd", &["36001405abcd"]),
            ("eui.6001405abc", &["26001405abc", "nvme-eui.6001405abc"]),
            ("t10.IET     0001", &["1IET_0001", "1IET     0001"]),
            ("uuid.01-ab", &["nvme-uuid.01-ab"]),
        ];
        for (wwid, _) in spellings {
            let identity = Identity {
                wwid: Some(wwid.to_owned()),
                ..Identity::default()
            };
            for (meant, others) in spellings {
                for typed in others.iter().chain([&meant]) {
                    let is_named = has_typed_name(&identity, typed);
                    assert_eq!(is_named, meant == wwid, "{typed} for {wwid}");
                }
            }
        }
    }

    #[test]
    fn a_prefix_has_the_same_spellings() {
        for typed in ["na", "naa.600", "3600", "wwn-0x600"] {
            assert!(has_typed_prefix("naa.6001", typed), "{typed}");
        }
        for typed in ["", "wwn-", "600", "2600", "3601"] {
            assert!(!has_typed_prefix("naa.6001", typed), "{typed}");
        }
    }
}
