//! Recognises cloud and hypervisor disks by their model, and summarises what their vendors document
//! about sharing them.
//!
//! The notes do not affect the verdict, which depends only on the disk's responses. The sources are
//! in docs/clouds.md.

use scsi::disk::Identity;

struct Provider {
    /// The SCSI vendor, or `None` for NVMe.
    vendor: Option<&'static str>,
    /// The prefix of the model name.
    model: &'static str,
    note: &'static str,
}

const AZURE: &str = "a disk of Azure or Hyper-V. Azure shares it only with maxShares of 2 or more, set while it is detached, \
    and across zones only as ZRS; Hyper-V only as a VHD Set with -SupportPersistentReservations";
const VMWARE: &str = "a disk of VMware. Only a clustered VMDK passes reservations on, with physical bus sharing and each node \
    on another host; the multi-writer flag does not";

const PROVIDERS: [Provider; 7] = [
    Provider {
        vendor: None,
        model: "Amazon Elastic Block Store",
        note: "a volume of AWS EBS. Only io2 with Multi-Attach has reservations, for up to 16 instances in one zone",
    },
    Provider {
        vendor: Some("Msft"),
        model: "Virtual Disk",
        note: AZURE,
    },
    Provider {
        vendor: None,
        model: "MSFT NVMe Accelerator",
        note: AZURE,
    },
    Provider {
        vendor: Some("Google"),
        model: "PersistentDisk",
        note: "a Persistent Disk of Google Cloud. In multi-writer mode two machines share it; it has no PREEMPT AND ABORT",
    },
    Provider {
        vendor: None,
        model: "nvme_card-pd",
        note: "a Hyperdisk or Persistent Disk of Google Cloud. Set the access mode READ_WRITE_MANY before you attach it",
    },
    Provider {
        vendor: Some("VMware"),
        model: "Virtual disk",
        note: VMWARE,
    },
    Provider {
        vendor: None,
        model: "VMware Virtual NVMe Disk",
        note: VMWARE,
    },
];

/// Returns the operator's note for this disk model, if there is one.
pub(super) fn note(identity: &Identity) -> Option<String> {
    let model = identity.model.as_deref()?.to_ascii_lowercase();
    let is_match = |provider: &&Provider| {
        let vendor = identity.vendor.as_deref().unwrap_or_default();
        model.starts_with(&provider.model.to_ascii_lowercase())
            && provider
                .vendor
                .is_none_or(|own| own.eq_ignore_ascii_case(vendor))
    };
    let note = PROVIDERS.iter().find(is_match)?.note;
    Some(format!("this is {note} (docs/clouds.md)"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn note_of(vendor: Option<&str>, model: &str) -> String {
        let mut identity = Identity::default();
        (identity.vendor, identity.model) = (vendor.map(Into::into), Some(model.into()));
        note(&identity).unwrap_or_default()
    }

    #[test]
    fn the_disks_of_four_providers_are_recognised_and_no_others() {
        for (vendor, model, provider) in [
            (None, "Amazon Elastic Block Store", "AWS"),
            (Some("Msft"), "Virtual Disk", "Azure"),
            (None, "MSFT NVMe Accelerator v1.0", "Azure"),
            (Some("Google"), "PersistentDisk", "Google"),
            (None, "nvme_card-pd", "Google"),
            (Some("VMware"), "Virtual disk", "VMware"),
            (None, "VMware Virtual NVMe Disk", "VMware"),
        ] {
            assert!(note_of(vendor, model).contains(provider), "{model}");
        }
        assert_eq!(note_of(Some("LIO-ORG"), "Virtual Disk"), "");
        assert_eq!(note_of(None, "Amazon EC2 NVMe Instance Storage"), "");
    }
}
