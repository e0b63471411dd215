//! Explains how to erase the signature of other cluster software. `wipefs` knows neither SBD's nor
//! sanlock's, and sanlock repeats its own in every lease.

use crate::common::words::quoted;
use crate::log::unit::is_unit_name;
use quorum_arbiter::disk::classify::{Content, SEARCHED_MIB};
use std::path::Path;

/// Returns the next step after `disk` was refused for `content`.
pub(super) fn advice(disk: &str, content: Content) -> String {
    let name = quoted(disk);
    let zero = |device: &str| {
        format!("dd if=/dev/zero of={device} bs=1M count={SEARCHED_MIB} conv=notrunc,fsync")
    };
    let has_no_device = is_unit_name(Path::new(disk));
    let (what, command) = match content.partition {
        // A log would overwrite the other partitions too.
        Some(number) if has_no_device => (
            format!(
                "attach the disk to a host, as with iscsiadm, and zero the start of partition \
                 {number} there"
            ),
            zero("PARTITION"),
        ),
        None if has_no_device => (
            "overwrite the whole disk with an empty log".to_owned(),
            format!("qctl log create {name} --yes --accept-shared-content"),
        ),
        Some(number) => (
            format!("zero the start of partition {number}, whose device `lsblk -p {name}` shows"),
            zero("PARTITION"),
        ),
        None => ("zero the start of the disk".to_owned(), zero(&name)),
    };
    format!(
        "choose another disk. If no host uses this content any more, pass \
         --accept-shared-content, or {what}:\n{command}"
    )
}

#[cfg(test)]
mod tests {
    use super::advice;
    use qlog::storage::FileStorage;
    use quorum_arbiter::disk::classify::{Content, Contents};
    use std::os::unix::fs::FileExt as _;
    use test_support::Scratch;

    #[test]
    fn command_for_a_partition_spares_the_rest_of_the_disk() {
        let content = Content {
            what: "an SBD device",
            partition: Some(2),
            is_shared: true,
        };
        for disk in [
            "iscsi://192.0.2.7/iqn.2026-01.com.example:old/0",
            "/dev/sdx",
        ] {
            let advice = advice(disk, content);
            assert!(advice.contains("partition 2"), "{advice}");
            assert!(
                advice.contains("\ndd if=/dev/zero of=PARTITION "),
                "{advice}"
            );
        }
    }

    #[test]
    fn command_for_a_device_erases_every_lease_that_is_searched_for() {
        let path = Scratch::vacant();
        let file = std::fs::File::create(&path).unwrap();
        file.set_len(16 << 20).unwrap();
        for mib in 0..16 {
            file.write_all_at(b"\x10\x20\x15\x06", mib << 20).unwrap();
        }
        let shared = || Contents::of_storage(&FileStorage::open(&path).unwrap()).shared();
        let advice = advice(path.to_str().unwrap(), shared().unwrap());
        let mut shell = std::process::Command::new("sh");
        let erased = shell.args(["-c", advice.lines().last().unwrap()]).output();
        let left = shared();
        assert_eq!(left, None, "{erased:?}");
    }
}
