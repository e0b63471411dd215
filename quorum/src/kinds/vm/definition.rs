//! A libvirt definition: what the cluster has to know of it, and what libvirt is given at a start.

use super::xml::{self, all, attribute, child};
use crate::kinds::Trouble;
use quorum_core::views::check_name;
use ring::digest::{SHA256, digest};
use roxmltree::Node;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The namespace of the mark by which the cluster knows its guests.
const MARK: &str = "urn:qctl:guest:1";
/// A parameter has at most 4096 bytes, so a definition is stored in parts.
const PART_BYTES: usize = 4000;
const PARTS_MAX: usize = 12;
/// Where libvirt keeps the state of an emulated TPM.
const TPM_STATE: &str = "/var/lib/libvirt/swtpm";

/// The definition of a guest.
#[derive(Clone, Debug)]
pub struct Definition {
    /// On one line.
    text: String,
    name: String,
    memory: u64,
    pub(super) storage: Vec<Storage>,
    /// Files that a host needs as they are, such as the emulator and firmware.
    pub(super) programs: Vec<PathBuf>,
    pub(super) bridges: Vec<String>,
    /// `kvm` or `qemu`.
    pub(super) virtualisation: String,
    pub(super) machine: Option<String>,
    /// It names a CPU model, which a host may lack.
    pub(super) has_cpu_model: bool,
    /// A device of the host is passed through.
    pub(super) has_host_device: bool,
}

/// Something that the guest reads or writes, and that every node has to see.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Storage {
    pub(super) medium: Medium,
    /// Its path, or its name on a server.
    pub(super) name: String,
    /// The guest writes it, and expects to be the only one that does.
    pub(super) is_exclusive: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Medium {
    Block,
    File,
    /// The folder in which libvirt keeps firmware variables or the state of a TPM.
    State(&'static str),
    /// A network disk or a volume of a pool, which libvirt finds.
    Other,
}

fn wrong<T>(why: impl Into<String>) -> Result<T, Trouble> {
    Err(Trouble(why.into()))
}

impl Definition {
    /// The longest file that is read as a definition.
    pub const FILE_BYTES_MAX: usize = 256 * 1024;

    /// The definition in this XML, as `virsh dumpxml` or virt-manager writes it.
    ///
    /// # Errors
    /// When it is none, or a cluster cannot run it.
    pub fn parse(text: &str) -> Result<Self, Trouble> {
        let document = xml::parse(text)?;
        let domain = document.root_element();
        let virtualisation = domain.attribute("type").unwrap_or_default();
        if !domain.has_tag_name("domain") || !["kvm", "qemu"].contains(&virtualisation) {
            return wrong("the definition is not a <domain> of the type kvm or qemu");
        }
        let name = text_of(domain, "name").unwrap_or_default();
        check_name(name).map_err(|why| Trouble(format!("the <name> of the guest {why}")))?;
        if domain.descendants().any(|one| one.has_attribute("passwd")) {
            return wrong(
                "the definition has the password of a display, which would be stored in the cluster's log: remove passwd= from <graphics>",
            );
        }
        let is_kept = |one: Node<'_, '_>| one.tag_name().namespace() != Some(MARK);
        let text = xml::write(domain, &mut |one| is_kept(one).then(String::new));
        if text.len() > PART_BYTES * PARTS_MAX {
            let most = PART_BYTES * PARTS_MAX;
            return wrong(format!(
                "the definition has more than {most} bytes without its comments and indentation"
            ));
        }
        let devices = child(domain, "devices").unwrap_or(domain);
        let os = child(domain, "os").unwrap_or(domain);
        let programs = [
            (devices, "emulator"),
            (os, "loader"),
            (os, "kernel"),
            (os, "initrd"),
        ];
        let programs = programs
            .into_iter()
            .filter_map(|(parent, name)| text_of(parent, name));
        let bridges =
            all(devices, "interface").filter(|one| one.attribute("type") == Some("bridge"));
        let bridges = bridges.filter_map(|one| attribute(one, "source", "bridge"));
        let cpu = child(domain, "cpu")
            .filter(|cpu| cpu.attribute("mode").is_none_or(|mode| mode == "custom"));
        let mut storage: Vec<Storage> = all(devices, "disk").filter_map(disk).collect();
        storage.extend(firmware_variables(os, name)?);
        storage.extend(tpm_state(devices)?);
        Ok(Self {
            text,
            name: name.to_owned(),
            memory: memory(domain)?,
            storage,
            programs: programs.map(PathBuf::from).collect(),
            bridges: bridges.map(str::to_owned).collect(),
            virtualisation: virtualisation.to_owned(),
            machine: attribute(os, "type", "machine").map(str::to_owned),
            has_cpu_model: cpu.is_some_and(|cpu| text_of(cpu, "model").is_some()),
            has_host_device: child(devices, "hostdev").is_some(),
        })
    }

    /// Whether it has an emulated TPM.
    pub(super) fn has_tpm(&self) -> bool {
        self.storage.iter().any(|one| one.name == TPM_STATE)
    }

    /// The name of the guest.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Its memory, in MiB.
    #[must_use]
    pub const fn memory(&self) -> u64 {
        self.memory
    }

    /// Whether the guest has a file in this directory or below it.
    #[must_use]
    pub fn uses(&self, directory: &Path) -> bool {
        let mut storage = self.storage.iter();
        storage.any(|one| Path::new(&one.name).starts_with(directory))
    }

    /// The parameters of a resource with this definition. The parts that it does not need are empty.
    #[must_use]
    pub fn parameters(&self) -> Vec<(String, String)> {
        let mut rest = self.text.as_str();
        let parts = (0..PARTS_MAX).map(|index| {
            // A part has room for a character that begins just before its end.
            let end = rest.ceil_char_boundary(PART_BYTES.min(rest.len()));
            let (part, more) = rest.split_at(end);
            rest = more;
            (part_name(index), part.to_owned())
        });
        let known = [
            ("name", self.name.clone()),
            ("memory", self.memory.to_string()),
        ];
        let known = known.map(|(name, value)| (name.to_owned(), value));
        known.into_iter().chain(parts).collect()
    }

    /// The definition in these parameters.
    pub(super) fn of(parameters: &BTreeMap<String, String>) -> Result<Self, Trouble> {
        let parts = (0..PARTS_MAX).filter_map(|index| parameters.get(&part_name(index)));
        let text: String = parts.map(String::as_str).collect();
        if text.is_empty() {
            return wrong("a guest needs a definition: qctl group create NAME --vm FILE.xml");
        }
        let definition = Self::parse(&text)?;
        // The planner reads these two, and no XML.
        for (name, value) in &definition.parameters()[..2] {
            if parameters.get(name) != Some(value) {
                return wrong(format!(
                    "the definition says {name}={value}, and the parameter {name} has to say the same"
                ));
            }
        }
        Ok(definition)
    }

    /// Whether a part of a definition is stored under this name.
    pub(super) fn is_part(name: &str) -> bool {
        (0..PARTS_MAX).any(|index| part_name(index) == name)
    }

    /// What libvirt is given: the guest carries the mark of this owner, and ends when it powers off or crashes. A UUID and MAC
    /// addresses that the definition leaves open are derived from the owner, so that they are the same on every node.
    pub(super) fn for_libvirt(&self, owner: &str) -> Result<String, Trouble> {
        let document = xml::parse(&self.text)?;
        let random = |what: &str| {
            let sum = digest(&SHA256, format!("{owner}/{}/{what}", self.name).as_bytes());
            data_encoding::HEXLOWER.encode(&sum.as_ref()[..16])
        };
        let mark = format!("<qctl:guest xmlns:qctl='{MARK}' owner='{owner}'/>");
        let mut interfaces = 0;
        Ok(xml::write(document.root_element(), &mut |one| {
            let lacks = |name| child(one, name).is_none();
            let parent = one.parent_element().map(|parent| parent.tag_name().name());
            match (parent, one.tag_name().name()) {
                (None, _) => {
                    let uuid = lacks("uuid").then(|| format!("<uuid>{}</uuid>", random("uuid")));
                    let metadata =
                        lacks("metadata").then(|| format!("<metadata>{mark}</metadata>"));
                    Some(uuid.into_iter().chain(metadata).collect())
                }
                (Some("domain"), "metadata") => Some(mark.clone()),
                (Some("domain"), "on_poweroff" | "on_crash") => None,
                (Some("devices"), "interface") if lacks("mac") => {
                    interfaces += 1;
                    let digits = random(&format!("mac{interfaces}"));
                    let (a, b, c) = (&digits[..2], &digits[2..4], &digits[4..6]);
                    Some(format!("<mac address='52:54:00:{a}:{b}:{c}'/>"))
                }
                _ => Some(String::new()),
            }
        }))
    }
}

/// `definition`, `definition2`, `definition3`.
fn part_name(index: usize) -> String {
    match index {
        0 => "definition".to_owned(),
        _ => format!("definition{}", index + 1),
    }
}

fn text_of<'a>(parent: Node<'a, '_>, name: &'a str) -> Option<&'a str> {
    let text = child(parent, name)?.text()?.trim();
    (!text.is_empty()).then_some(text)
}

/// In MiB, rounded up.
fn memory(domain: Node<'_, '_>) -> Result<u64, Trouble> {
    let unit = attribute(domain, "memory", "unit").unwrap_or("KiB");
    let unit = unit.to_ascii_lowercase();
    let power = "bkmgt".find(unit.chars().next().unwrap_or('k'));
    let base: u64 = if unit.len() == 2 { 1000 } else { 1024 };
    let mib = || {
        let count: u64 = text_of(domain, "memory")?.parse().ok()?;
        let bytes = count.checked_mul(base.pow(u32::try_from(power?).ok()?))?;
        Some(bytes.div_ceil(1 << 20)).filter(|mib| (1..=1 << 30).contains(mib))
    };
    mib().map_or_else(
        || wrong("the definition has no <memory> that a guest can have"),
        Ok,
    )
}

/// None for an empty drive.
fn disk(disk: Node<'_, '_>) -> Option<Storage> {
    let source = child(disk, "source")?;
    let ways = [
        ("dev", Medium::Block),
        ("file", Medium::File),
        ("dir", Medium::File),
        ("name", Medium::Other),
        ("volume", Medium::Other),
        ("type", Medium::Other),
    ];
    let mut ways = ways.into_iter();
    let (name, medium) = ways.find_map(|(way, medium)| Some((source.attribute(way)?, medium)))?;
    let is_shared = ["readonly", "shareable"]
        .iter()
        .any(|flag| child(disk, flag).is_some());
    Some(Storage {
        medium,
        name: name.to_owned(),
        is_exclusive: !is_shared && disk.attribute("device") != Some("cdrom"),
    })
}

fn firmware_variables(os: Node<'_, '_>, guest: &str) -> Result<Option<Storage>, Trouble> {
    let loader = |name| attribute(os, "loader", name);
    let is_efi = os.attribute("firmware") == Some("efi") || loader("type") == Some("pflash");
    let source = || attribute(child(os, "nvram")?, "source", "file");
    match text_of(os, "nvram").or_else(source) {
        Some(file) => Ok(Some(Storage {
            medium: Medium::State("the firmware variables"),
            name: Path::new(file)
                .parent()
                .unwrap_or(Path::new("/"))
                .display()
                .to_string(),
            is_exclusive: true,
        })),
        None if is_efi && loader("stateless") != Some("yes") => wrong(format!(
            "libvirt would keep the firmware variables of {guest} on one host, and a failover would lose them: \
             name a file on shared storage in <os>, as <nvram>/srv/vm/{guest}_VARS.fd</nvram>"
        )),
        None => Ok(None),
    }
}

fn tpm_state(devices: Node<'_, '_>) -> Result<Option<Storage>, Trouble> {
    let Some(backend) = child(devices, "tpm").and_then(|tpm| child(tpm, "backend")) else {
        return Ok(None);
    };
    if backend.attribute("type") != Some("emulator") {
        return wrong(
            "the guest uses a TPM of one host, which no other node has: use <backend type='emulator'>",
        );
    }
    if backend.attribute("persistent_state") != Some("yes") {
        return wrong(format!(
            "libvirt would delete the state of the TPM whenever the guest stops: \
             add persistent_state='yes' to its <backend>, and mount shared storage on {TPM_STATE}"
        ));
    }
    Ok(Some(Storage {
        medium: Medium::State("the state of the TPM"),
        name: TPM_STATE.to_owned(),
        is_exclusive: true,
    }))
}
