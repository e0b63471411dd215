//! Read-only checks that a node has what a guest needs.
//!
//! libvirt translates its messages, so the checks use only exit statuses and lists of names.

use super::Machine;
use super::census;
use super::definition::{plain_uuid, size_to_bytes};
use super::remote::SOCKETS;
use super::rules;
use super::storage::{Access, Medium, Storage};
use super::virsh::{LOCAL_URI, REPLY_TIMEOUT};
use super::xml::Element;
use crate::kinds::subprocess::SEARCH_PATH;
use crate::kinds::{Outcome, Trouble};
use nix::errno::Errno;
use nix::sys::statfs::statfs;
use quorum_host::mounts::{Mount, Table};
use std::fs::{metadata, read_to_string};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// The magic numbers of shared file systems: NFS, GFS2, OCFS2, CephFS, CIFS, SMB2, GPFS and Lustre.
const SHARED_FS_MAGICS: [u32; 8] = [
    0x6969,
    0x0116_1970,
    0x7461_636f,
    0x00c3_6400,
    0xff53_4d42,
    0xfe53_4d42,
    0x4750_4653,
    0x0bd0_0bd0,
];
const FUSE_MAGIC: u32 = 0x6573_5546;
/// The FUSE file systems that are known to be shared.
const SHARED_FUSE: [&str; 3] = ["fuse.glusterfs", "fuse.quobyte", "fuse.ceph-fuse"];
/// The types of pools whose volumes are on a server.
const SHARED_POOLS: [&str; 6] = ["gluster", "iscsi", "iscsi-direct", "mpath", "rbd", "scsi"];

fn missing_prerequisite(why: String) -> Outcome {
    Err(Trouble(why))
}

fn has_program(name: &str) -> bool {
    let mut directories = SEARCH_PATH.split(':');
    directories.any(|directory| Path::new(directory).join(name).exists())
}

impl Machine {
    /// Checks that this node could start the guest or receive its migration.
    pub(super) fn check_prerequisites(&self) -> Outcome {
        self.require_libvirt()?;
        self.require_devices()?;
        self.settings
            .storage()
            .try_for_each(|one| self.check_storage(one))?;
        self.require_huge_pages()?;
        self.require_libvirt_objects()?;
        self.require_hypervisor()
    }

    fn require_libvirt(&self) -> Outcome {
        let definition = &self.settings.definition;
        let name = definition.name();
        if !has_program("virsh") {
            return missing_prerequisite(
                "this node has no virsh: install libvirt-clients and libvirt-daemon-system".into(),
            );
        }
        if !SOCKETS.iter().any(|socket| Path::new(socket).exists()) {
            let daemon = if has_program("virtqemud") {
                "virtqemud"
            } else {
                "libvirtd"
            };
            return missing_prerequisite(format!(
                "libvirt is not listening on this node: systemctl start {daemon}.socket"
            ));
        }
        if definition.domain.get("type") == Some("kvm") && !Path::new("/dev/kvm").exists() {
            return missing_prerequisite(
                "this node has no /dev/kvm: turn on virtualisation in its firmware".into(),
            );
        }
        if super::has_autostart(name) {
            return missing_prerequisite(format!(
                "libvirt must not start {name} at boot; run virsh autostart --disable {name}"
            ));
        }
        if census::defined_uuid(name).is_some_and(|uuid| uuid != definition.uuid(&self.qemu.owner))
        {
            return missing_prerequisite(format!(
                "libvirt on this node defines another guest named {name}: virsh undefine --keep-nvram {name}"
            ));
        }
        Ok(())
    }

    fn require_devices(&self) -> Outcome {
        let definition = &self.settings.definition;
        let files = ["devices/emulator", "os/loader", "os/kernel", "os/initrd"].into_iter();
        let mut files = files.filter_map(|path| definition.domain.text_at(path));
        if let Some(file) = files.find(|file| !Path::new(file).exists()) {
            return missing_prerequisite(format!("{file} does not exist on this node"));
        }
        for interface in definition.devices("interface") {
            let (what, attribute) = match interface.get("type") {
                Some("bridge") => ("bridge", "bridge"),
                Some("direct") => ("interface", "dev"),
                _ => continue,
            };
            let link = interface.get_at("source", attribute);
            if let Some(link) = link.filter(|link| nix::net::if_::if_nametoindex(*link).is_err()) {
                return missing_prerequisite(format!("this node has no {what} {link}"));
            }
        }
        Ok(())
    }

    /// Checks that this node has the storage, and shares it with the other nodes.
    pub(super) fn check_storage(&self, storage: &Storage) -> Outcome {
        let settings = &self.settings;
        let is_checked = settings.is_strict || !storage.was_ignored;
        if storage.access == Access::Optional || !is_checked {
            return Ok(());
        }
        let hazard = rules::host_local_hazard(storage, settings.is_shared);
        if let Some(hazard) = hazard.filter(|one| settings.is_strict || one.is_fault) {
            return missing_prerequisite(hazard.text);
        }
        let is_written = match storage.access {
            Access::Exclusive => true,
            Access::Shared => settings.is_strict,
            Access::Optional | Access::Read => false,
        };
        let must_be_shared = is_written && !settings.is_shared;
        let name = &storage.name;
        match &storage.medium {
            Medium::Network | Medium::Local => Ok(()),
            Medium::Block => self.check_path(name, name, false),
            Medium::File => self.check_path(name, name, must_be_shared),
            Medium::State(what) => {
                self.check_path(name, &format!("{name}, for {what},"), must_be_shared)
            }
            Medium::Volume(pool) => {
                self.check_volume(pool, name, must_be_shared && settings.is_strict)
            }
        }
    }

    fn check_path(&self, path: &str, what: &str, must_be_shared: bool) -> Outcome {
        let system = statfs(path).map_err(|why| {
            Trouble(if why == Errno::ENOENT {
                format!("{what} does not exist on this node")
            } else {
                format!("{what} cannot be accessed on this node: {}", why.desc())
            })
        })?;
        let is = |magic: u32| i128::from(magic) == i128::from(system.filesystem_type().0);
        let is_shared = SHARED_FS_MAGICS.into_iter().any(is)
            || is(FUSE_MAGIC) && (!self.settings.is_strict || is_shared_fuse(path));
        if is_shared || !must_be_shared {
            return Ok(());
        }
        missing_prerequisite(format!(
            "{what} is on a local file system: move it to shared storage, or set shared=yes \
             if all nodes can access it"
        ))
    }

    fn check_volume(&self, pool: &str, volume: &str, must_be_shared: bool) -> Outcome {
        let path = self.virsh.volume_path(pool, volume)?;
        if !must_be_shared {
            return Ok(());
        }
        let arguments = ["pool-dumpxml", "--pool", pool];
        let xml = Element::parse(&self.virsh.run(LOCAL_URI, &arguments, "", REPLY_TIMEOUT)?)?;
        let what = format!("volume {volume} in pool {pool}");
        match xml.get("type").unwrap_or_default() {
            kind if SHARED_POOLS.contains(&kind) => Ok(()),
            "dir" | "fs" | "netfs" => self.check_path(&path, &what, true),
            kind => missing_prerequisite(format!(
                "{what} may be local to this host, because the pool is of type {kind}: set \
                 shared=yes if all nodes can access it"
            )),
        }
    }

    fn require_huge_pages(&self) -> Outcome {
        let definition = &self.settings.definition;
        let Some(pages) = definition.domain.at("memoryBacking/hugepages") else {
            return Ok(());
        };
        // If huge pages are configured for individual NUMA cells, it is unknown how much of the
        // guest's memory they cover.
        let is_partial = pages
            .children_named("page")
            .any(|page| page.get("nodeset").is_some());
        // A guest created by version 0.1.2 may rely on a libvirt hook to allocate its huge pages.
        if is_partial || !self.settings.is_strict || self.qemu.pid().is_some() {
            return Ok(());
        }
        let named = pages
            .at("page")
            .and_then(|page| size_to_bytes(page.get("size")?, page.get("unit")));
        let default = || quorum_host::proc::memory_bytes("Hugepagesize");
        let kib = named.or_else(default).unwrap_or_default() >> 10;
        let count = |name: &str| {
            let file = format!("/sys/kernel/mm/hugepages/hugepages-{kib}kB/{name}_hugepages");
            let text = read_to_string(file).unwrap_or_default();
            text.trim().parse::<u64>().unwrap_or_default()
        };
        let on_demand = count("nr_overcommit").saturating_sub(count("surplus"));
        let free = count("free").saturating_add(on_demand).saturating_mul(kib) >> 10;
        let needed = definition.memory();
        if free >= needed {
            return Ok(());
        }
        missing_prerequisite(format!(
            "this node has {free} MiB free in {kib} KiB huge pages, but the guest needs {needed} MiB"
        ))
    }

    /// Checks that libvirt has the networks, filters and secrets that the guest uses.
    fn require_libvirt_objects(&self) -> Outcome {
        let definition = &self.settings.definition;
        let interfaces = || definition.devices("interface");
        let networks = interfaces().filter(|one| one.get("type") == Some("network"));
        let networks = networks.filter_map(|one| one.get_at("source", "network"));
        self.require_listed_objects(
            "active network",
            &["net-list", "--name"],
            networks,
            |list, name| list.lines().any(|line| line.trim() == name),
        )?;
        let filters = interfaces().filter_map(|one| one.get_at("filterref", "filter"));
        self.require_listed_objects(
            "network filter",
            &["nwfilter-list"],
            filters,
            |list, name| list.split_whitespace().any(|word| word == name),
        )?;
        let devices = definition.domain.at("devices").map(Element::descendants);
        let secrets = devices
            .into_iter()
            .flatten()
            .filter_map(|one| match one.name.as_str() {
                "secret" => one.get("uuid").or(one.get("usage")),
                "encryption" => one.get("secret"),
                _ => None,
            });
        self.require_listed_objects("secret", &["secret-list"], secrets, |list, name| {
            let mut lines = list.lines().filter_map(|line| line.trim().split_once(' '));
            lines.any(|(uuid, usage)| {
                plain_uuid(uuid) == plain_uuid(name) || usage.ends_with(&format!(" {name}"))
            })
        })
    }

    fn require_listed_objects<'a>(
        &self,
        what: &str,
        command: &[&str],
        names: impl Iterator<Item = &'a str>,
        is_in: impl Fn(&str, &str) -> bool,
    ) -> Outcome {
        let mut names = names.peekable();
        if names.peek().is_none() {
            return Ok(());
        }
        let list = self.virsh.run(LOCAL_URI, command, "", REPLY_TIMEOUT)?;
        match names.find(|name| !is_in(&list, name)) {
            Some(name) => {
                missing_prerequisite(format!("libvirt on this node has no {what} {name}"))
            }
            None => Ok(()),
        }
    }

    /// Checks the machine type, and the CPU model unless the definition disables that check.
    fn require_hypervisor(&self) -> Outcome {
        let domain = &self.settings.definition.domain;
        let cpu = |name| domain.get_at("cpu", name);
        let has_model = cpu("mode").is_none_or(|mode| mode == "custom") && domain.has("cpu/model");
        if has_model && cpu("check") != Some("none") {
            return self.virsh.check_cpu_support(LOCAL_URI, domain);
        }
        if domain.get_at("os/type", "machine").is_none() {
            return Ok(());
        }
        self.virsh.check_machine_type(LOCAL_URI, domain)
    }
}

fn is_shared_fuse(path: &str) -> bool {
    let Ok(number) = metadata(path).map(|found| found.dev()) else {
        return false;
    };
    let is_shared = |one: &Mount| one.file_system == number && SHARED_FUSE.contains(&&*one.driver);
    Table::own().is_ok_and(|table| table.iter().any(is_shared))
}
