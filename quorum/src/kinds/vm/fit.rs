//! What a node needs to run a guest. Nothing is changed here.

use super::Machine;
use super::definition::{Medium, Storage};
use super::virsh::HERE;
use crate::kinds::errand::PROGRAMS;
use crate::kinds::{Outcome, Trouble};
use nix::sys::statfs::statfs;
use std::path::Path;

const SOCKETS: [&str; 2] = ["/run/libvirt/libvirt-sock", "/run/libvirt/virtqemud-sock"];
/// NFS, GFS2, OCFS2, CephFS, CIFS, SMB2, GPFS, Lustre, and FUSE for GlusterFS and its like.
const SHARED: [u32; 9] = [
    0x6969,
    0x0116_1970,
    0x7461_636f,
    0x00c3_6400,
    0xff53_4d42,
    0xfe53_4d42,
    0x4750_4653,
    0x0bd0_0bd0,
    0x6573_5546,
];

fn lacks(why: String) -> Outcome {
    Err(Trouble(why))
}

impl Machine {
    /// Whether this node could start the guest, or take its copy.
    pub(super) fn fits(&self) -> Outcome {
        let definition = &self.settings.definition;
        let name = definition.name();
        if !PROGRAMS
            .split(':')
            .any(|folder| Path::new(folder).join("virsh").exists())
        {
            return lacks(
                "this node has no virsh: install libvirt-clients and libvirt-daemon-system".into(),
            );
        }
        if !SOCKETS.iter().any(|socket| Path::new(socket).exists()) {
            return lacks(
                "libvirt does not listen on this node: systemctl start libvirtd.socket".into(),
            );
        }
        if definition.virtualisation == "kvm" && !Path::new("/dev/kvm").exists() {
            return lacks(
                "this node has no /dev/kvm: turn on virtualisation in its firmware".into(),
            );
        }
        if super::has_autostart(name) {
            return lacks(format!(
                "libvirt starts {name} with this machine: virsh autostart --disable {name}"
            ));
        }
        if self.qemu.pid().is_some() && self.qemu.recorded().is_some_and(|status| !status.is_ours) {
            return lacks(format!(
                "a guest {name} that the cluster has not started runs on this node: virsh shutdown {name}"
            ));
        }
        if let Some(file) = definition.programs.iter().find(|file| !file.exists()) {
            return lacks(format!("this node has no {}", file.display()));
        }
        let is_missing = |bridge: &&String| nix::net::if_::if_nametoindex(bridge.as_str()).is_err();
        if let Some(bridge) = definition.bridges.iter().find(is_missing) {
            return lacks(format!("this node has no bridge {bridge}"));
        }
        self.settings.storage().try_for_each(|one| self.sees(one))?;
        if !definition.has_cpu_model {
            return Ok(());
        }
        let xml = definition.for_libvirt(&self.qemu.owner)?;
        let (kind, machine) = (&definition.virtualisation, definition.machine.as_deref());
        self.virsh.has_cpu(HERE, &xml, kind, machine)
    }

    fn sees(&self, storage: &Storage) -> Outcome {
        let name = &storage.name;
        let what = match storage.medium {
            Medium::Other => return Ok(()),
            Medium::Block | Medium::File => name.clone(),
            Medium::State(what) => format!("{name}, for {what},"),
        };
        let Ok(system) = statfs(name.as_str()) else {
            return lacks(format!("{what} is not on this node"));
        };
        let is_shared = SHARED
            .iter()
            .any(|magic| i128::from(*magic) == i128::from(system.filesystem_type().0));
        if storage.medium == Medium::Block
            || !storage.is_exclusive
            || is_shared
            || self.settings.is_shared
        {
            return Ok(());
        }
        lacks(format!(
            "{what} is on a file system of this host alone: move it to shared storage, or set shared=yes if all nodes do see it"
        ))
    }
}
