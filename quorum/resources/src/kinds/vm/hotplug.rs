//! The changes of a definition that libvirt can make while the guest runs.

use super::Machine;
use super::definition::size_to_bytes;
use super::virsh::{LOCAL_URI, REPLY_TIMEOUT, STDIN_PATH};
use super::xml::Element;
use crate::kinds::Trouble;

impl Machine {
    /// Applies one part of the definition to the running guest, or removes it if `new` is `None`.
    /// Returns whether the guest now matches the definition.
    ///
    /// Returns `false` for disks, because their changes are picked up from libvirt's status file.
    pub(super) fn hotplug_part(
        &self,
        part: &str,
        exists: bool,
        new: Option<&Element>,
    ) -> Result<bool, Trouble> {
        let definition = &self.settings.definition;
        let domain = &definition.domain;
        let run = |command: &str, more: &[&str]| {
            let arguments = [more, &["--live"]].concat();
            self.virsh.run_on_guest(command, &arguments).map(|_| true)
        };
        let device = |command: &str, device: &Element| {
            let arguments = [
                command,
                "--domain",
                definition.name(),
                "--file",
                STDIN_PATH,
                "--live",
            ];
            let done = self
                .virsh
                .run(LOCAL_URI, &arguments, &device.to_string(), REPLY_TIMEOUT);
            done.map(|_| true)
        };
        let text = |name| format!("--new-desc={}", domain.text_at(name).unwrap_or_default());
        match (part.split_once(' ').unwrap_or((part, "")), new) {
            (("title", ""), _) => run("desc", &["--title", &text("title")]),
            (("description", ""), _) => run("desc", &[&text("description")]),
            (("currentMemory", ""), _) => {
                let size = domain.text_at("currentMemory");
                let size = size
                    .and_then(|size| size_to_bytes(size, domain.get_at("currentMemory", "unit")));
                let kib = size.map_or(definition.memory() << 10, |size| size >> 10);
                run("setmem", &["--size", &kib.to_string()])
            }
            (("current", "vcpu"), _) => {
                let count = domain.get_at("vcpu", "current").or(domain.text_at("vcpu"));
                run("setvcpus", &["--count", count.unwrap_or("1")])
            }
            (("disk", _), Some(disk)) if !exists => device("attach-device", disk).map(|_| false),
            (("disk", _), Some(disk)) if disk.get("device") == Some("cdrom") => {
                device("update-device", disk).map(|_| false)
            }
            (("disk", target), None) => run("detach-disk", &["--target", target]).map(|_| false),
            (("interface", _), Some(interface)) if exists => device("update-device", interface),
            (("interface", _), Some(interface)) => device("attach-device", interface),
            (("interface", mac), None) => {
                // Unplugging needs the guest's cooperation, but libvirt reports success even before
                // the guest has released the device.
                let find = || {
                    let status = self.qemu.status_document().ok()??;
                    let live = self.qemu.own_domain(&status)?;
                    let mut all = live.at("devices")?.children_named("interface");
                    let is_it = |one: &&Element| {
                        one.get_at("mac", "address")
                            .is_some_and(|one| one.eq_ignore_ascii_case(mac))
                    };
                    all.find(is_it)?.get("type").map(str::to_owned)
                };
                if let Some(kind) = find() {
                    run("detach-interface", &["--type", &kind, "--mac", mac])?;
                }
                Ok(find().is_none())
            }
            _ => Ok(false),
        }
    }
}
