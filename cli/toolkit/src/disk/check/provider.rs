//! Recognises cloud and hypervisor disks by their model, and summarises what their vendors document
//! about sharing them.
//!
//! The notes on cloud and hypervisor disks do not affect the verdict, which depends only on the
//! disk's responses. docs/operate/clouds.md lists their sources.

use scsi::disk::Identity;

struct Provider {
    /// The SCSI vendor, or `None` for NVMe.
    vendor: Option<&'static str>,
    /// The prefix of the model name.
    model: &'static str,
    note: &'static str,
}

const AZURE_NOTE: &str = "an Azure or Hyper-V disk. On Azure, sharing requires maxShares of 2 or more (set \
    while the disk is detached), and ZRS across zones. On Hyper-V, it requires a VHD \
    Set with -SupportPersistentReservations";
const VMWARE_NOTE: &str = "a VMware disk. Reservations require a clustered VMDK with physical bus sharing, \
    and each node on a different host; the multi-writer flag does not provide them";

const PROVIDERS: [Provider; 7] = [
    Provider {
        vendor: None,
        model: "Amazon Elastic Block Store",
        note: "an AWS EBS volume. Only io2 with Multi-Attach supports reservations, for up to 16 \
            instances in one zone",
    },
    Provider {
        vendor: Some("Msft"),
        model: "Virtual Disk",
        note: AZURE_NOTE,
    },
    Provider {
        vendor: None,
        model: "MSFT NVMe Accelerator",
        note: AZURE_NOTE,
    },
    Provider {
        vendor: Some("Google"),
        model: "PersistentDisk",
        note: "a Google Cloud Persistent Disk. Two machines can share it in multi-writer mode; \
            PREEMPT AND ABORT is not supported",
    },
    Provider {
        vendor: None,
        model: "nvme_card-pd",
        note: "a Google Cloud Hyperdisk or Persistent Disk. Set the access mode to \
            READ_WRITE_MANY before you attach it",
    },
    Provider {
        vendor: Some("VMware"),
        model: "Virtual disk",
        note: VMWARE_NOTE,
    },
    Provider {
        vendor: None,
        model: "VMware Virtual NVMe Disk",
        note: VMWARE_NOTE,
    },
];

/// Returns a note for the operator about this disk model, if there is one.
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
    Some(format!("this is {note} (docs/operate/clouds.md)"))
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
