//! Transfers control of a guest on this host from libvirt to the cluster, and back.

use super::definition::{Definition, MARK_NAMESPACE};
use super::qemu::Qemu;
use super::running::Running;
use super::virsh::{LOCAL_URI, REPLY_TIMEOUT, STDIN_PATH, Virsh};
use super::xml::Element;
use crate::kinds::{Outcome, Place, Trouble};

/// A libvirt guest on this host that the cluster can take over.
#[derive(Clone, Debug)]
pub struct HandOver {
    /// The guest's definition, with its current disks.
    pub definition: Definition,
    /// The guest's PID, if it is running.
    pub process: Option<i32>,
    is_defined: bool,
}

fn virsh(name: &str) -> Virsh {
    Virsh::new(&Place::default(), name)
}

impl HandOver {
    /// Inspects the guest `name` without changing anything.
    ///
    /// # Errors
    /// Fails if there is no such guest, or it has state that would be stale after the next boot.
    pub fn of(name: &str) -> Result<Self, Trouble> {
        let virsh = virsh(name);
        // These lines are safe to parse: `virsh` itself writes them, and it runs without
        // translations.
        let info = virsh.run_on_guest("dominfo", &[])?;
        let has_value = |field: &str, word: &str| {
            let mut lines = info.lines().filter_map(|line| line.split_once(':'));
            lines.any(|(one, value)| one == field && value.trim() == word)
        };
        let refuse = |why: String| Err(Trouble(format!("libvirt guest {name} {why}")));
        if has_value("Managed save", "yes") {
            return refuse(format!(
                "has a managed save image, which would become inconsistent with its disks: start \
                 the guest first, or run virsh managedsave-remove {name}"
            ));
        }
        if let Some(snapshot) = virsh.snapshots()?.first() {
            return refuse(format!(
                "has snapshots that are known only to libvirt on this host: virsh snapshot-delete \
                 {name} {snapshot} (--metadata keeps the data)"
            ));
        }
        let text = virsh.run_on_guest("dumpxml", &["--inactive", "--security-info"])?;
        let mut definition = Definition::parse(&text)?;
        let mut process = None;
        if !has_value("State", "shut off") {
            let live = virsh.run_on_guest("dumpxml", &[])?;
            if live.contains(MARK_NAMESPACE) {
                return refuse("already belongs to a cluster".into());
            }
            if !has_value("State", "running") {
                return refuse(
                    "is neither running nor shut off: resume it, or shut it down".into(),
                );
            }
            let mut state = Running::of(&definition, "", String::new(), String::new());
            let live = Element::parse(&live)?;
            definition = state
                .follow_disk_changes(&definition, "", &live, &mut |_| Ok(()))?
                .definition;
            let present = Definition::from_domain(live).into_iter();
            let mut present = present.flat_map(|one| one.storage);
            let is_direct = |name: &str| {
                let mut stored = definition.storage.iter();
                stored.any(|one| one.name == name && !one.is_cached)
            };
            if let Some(disk) = present.find(|one| one.is_cached && is_direct(&one.name)) {
                let disk = disk.name;
                return refuse(format!(
                    "still uses the host's cache for {disk}, contrary to its definition: shut the guest down first"
                ));
            }
            let Some(pid) = Qemu::new(name, String::new()).pid() else {
                return refuse("is running, so only root can hand it over".into());
            };
            process = Some(pid.as_raw());
        }
        Ok(Self {
            definition,
            process,
            is_defined: has_value("Persistent", "yes"),
        })
    }

    /// Returns whether the guest is persistently defined in libvirt, rather than transient.
    #[must_use]
    pub const fn is_defined(&self) -> bool {
        self.is_defined
    }

    /// Removes libvirt's own definition. Firmware variables and a persistent TPM are kept.
    ///
    /// # Errors
    /// When libvirt refuses.
    pub fn undefine(&self) -> Outcome {
        let options = ["--keep-nvram", "--checkpoints-metadata"];
        virsh(self.definition.name())
            .run_on_guest("undefine", &options)
            .map(drop)
    }
}

/// Defines `owner`'s guest in libvirt on this host, without autostart.
pub fn define_in_libvirt(definition: &Definition, owner: &str) -> Outcome {
    let xml = definition.domain_to_boot(owner).to_string();
    let virsh = virsh(definition.name());
    virsh.await_cleanup();
    virsh.run(LOCAL_URI, &["define", STDIN_PATH], &xml, REPLY_TIMEOUT)?;
    virsh.run_on_guest("autostart", &["--disable"]).map(drop)
}
