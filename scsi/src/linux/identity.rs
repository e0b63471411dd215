//! Identifies a disk from data that the kernel has cached. Sends no commands.

use super::resolve::ScsiDisk;
use super::sysfs::{self, Roots};
use crate::disk::{Address, Identity};
use crate::reservation::{HostId, NexusId};
use crate::wire::transport_id::TransportId;
use crate::wire::vpd::{DeviceIdentification, UnitSerial};
use data_encoding::HEXLOWER_PERMISSIVE;
use std::path::Path;

/// The unit of sizes in sysfs, regardless of the logical block size.
const SECTOR_BYTES: u64 = 512;

/// Returns the identity of a SCSI disk.
pub(super) fn of_scsi(disk: &ScsiDisk, roots: &Roots) -> Identity {
    let device = &disk.device;
    let attribute = |name: &str| sysfs::read_text(&device.join(name));
    let page = |name: &str| sysfs::read_bytes(&device.join(name));
    let serial = page("vpd_pg80").and_then(|page| Some(UnitSerial::parse(&page).ok()?.serial));
    let named = page("vpd_pg83")
        .and_then(|page| DeviceIdentification::parse(&page).ok())
        .unwrap_or_default();
    let (block_count, block_bytes) = block_count_and_size(disk.block.as_deref(), roots);
    Identity {
        vendor: attribute("vendor"),
        model: attribute("model"),
        revision: attribute("rev"),
        serial: serial.filter(|serial| !serial.is_empty()),
        wwid: attribute("wwid").or_else(|| named.wwid()),
        names: named.names(),
        transport: infer_transport(device),
        address: sysfs::name_of(device).and_then(|name| Address::parse(&name)),
        block_count,
        block_bytes,
    }
}

/// Returns the identity of a multipath map. The size comes from the map, and the rest from its SCSI
/// or NVMe paths.
pub(super) fn of_map(
    map: &str,
    paths: &[ScsiDisk],
    namespaces: &[String],
    roots: &Roots,
) -> Identity {
    let (block_count, block_bytes) = block_count_and_size(Some(map), roots);
    let scsi = paths.first().map(|path| of_scsi(path, roots));
    let nvme = || namespaces.first().map(|path| of_nvme(path, roots));
    Identity {
        address: None,
        block_count,
        block_bytes,
        ..scsi.or_else(nvme).unwrap_or_default()
    }
}

/// Returns the identity of an NVMe namespace.
pub(super) fn of_nvme(block: &str, roots: &Roots) -> Identity {
    let namespace = roots.block(block);
    let controller = namespace.join("device");
    let attribute = |name: &str| sysfs::read_text(&controller.join(name));
    let (block_count, block_bytes) = block_count_and_size(Some(block), roots);
    Identity {
        vendor: None,
        model: attribute("model"),
        revision: attribute("firmware_rev"),
        serial: attribute("serial"),
        wwid: sysfs::read_text(&namespace.join("wwid")),
        names: Vec::new(),
        transport: attribute("transport").map(|transport| format!("nvme-{transport}")),
        address: None,
        block_count,
        block_bytes,
    }
}

/// Number and size of the logical blocks.
fn block_count_and_size(block: Option<&str>, roots: &Roots) -> (Option<u64>, Option<u32>) {
    let Some(block) = block else {
        return (None, None);
    };
    let dir = roots.block(block);
    let bytes = sysfs::read_number::<u32>(&dir.join("queue/logical_block_size"));
    let sectors = sysfs::read_number::<u64>(&dir.join("size"));
    let count = sectors.zip(bytes).and_then(|(sectors, bytes)| {
        sectors
            .checked_mul(SECTOR_BYTES)?
            .checked_div(u64::from(bytes))
    });
    (count, bytes)
}

/// Infers a SCSI device's transport from its sysfs path.
fn infer_transport(device: &Path) -> Option<String> {
    let parts: Vec<String> = device
        .iter()
        .map(|part| part.to_string_lossy().into_owned())
        .collect();
    let has_component = |prefix: &str| parts.iter().any(|part| part.starts_with(prefix));
    let by_prefix = [
        ("session", "iscsi"),
        ("rport-", "fc"),
        ("end_device-", "sas"),
        ("tcm_loop", "loop"),
        ("usb", "usb"),
        ("ata", "ata"),
        ("virtio", "virtio"),
    ];
    by_prefix
        .iter()
        .find(|(prefix, _)| has_component(prefix))
        .map(|(_, transport)| (*transport).to_owned())
        .or_else(|| host_driver(device))
}

/// Returns the sysfs directory of a SCSI device's host adapter.
fn host_dir(device: &Path) -> Option<&Path> {
    device.ancestors().find(|dir| {
        sysfs::name_of(dir).is_some_and(|name| {
            name.strip_prefix("host")
                .is_some_and(|number| number.parse::<u32>().is_ok())
        })
    })
}

fn host_driver(device: &Path) -> Option<String> {
    let host = host_dir(device)?;
    let name = sysfs::name_of(host)?;
    sysfs::read_text(&host.join("scsi_host").join(name).join("proc_name"))
}

/// Returns the initiator port and target port of the nexus, as far as the kernel exposes them.
pub(super) fn nexus_of_scsi(disk: &ScsiDisk) -> Option<NexusId> {
    let initiator = iscsi_initiator(&disk.device)
        .or_else(|| fc_initiator(&disk.device))
        .or_else(|| sas_initiator(&disk.device))?;
    let page = sysfs::read_bytes(&disk.device.join("vpd_pg83"));
    let relative_target_port = page
        .and_then(|page| DeviceIdentification::parse(&page).ok())
        .and_then(|page| page.relative_target_port());
    Some(NexusId::Scsi {
        initiator,
        relative_target_port,
    })
}

/// Returns the names that an arbiter locks for this path. The first is the SCSI address, which the
/// sd, sg and bsg nodes share. It distinguishes paths even if their ports are unknown. The second
/// is the nexus. It is needed because the path may reappear under a new address while its previous
/// user is still running.
pub(super) fn lock_names_of_scsi(disk: &ScsiDisk) -> Vec<String> {
    let address = sysfs::name_of(&disk.device).map(|address| format!("scsi {address}"));
    let nexus = nexus_of_scsi(disk).filter(|nexus| match nexus {
        NexusId::Scsi {
            relative_target_port,
            ..
        } => relative_target_port.is_some(),
        NexusId::Nvme { .. } => true,
    });
    let nexus = nexus.map(|nexus| nexus.to_string());
    address.into_iter().chain(nexus).collect()
}

/// Returns the names of the arbiter locks for an NVMe namespace. A host has one registration across
/// all its controllers. Under native multipath the name has no host ID, because it must not change
/// when controllers come and go.
pub(super) fn lock_names_of_nvme(block: &str, roots: &Roots) -> Vec<String> {
    let has_one_controller = roots.block(block).join("device/hostid").exists();
    let host = nexus_of_nvme(block, roots).filter(|_| has_one_controller);
    vec![host.map_or_else(|| "nvme host".to_owned(), |host| host.to_string())]
}

/// Returns the names of the arbiter locks for a multipath map accessed through `IOC_PR_*`. These
/// are the lock names of all the map's paths. A map without paths uses its own name.
pub(super) fn lock_names_of_map(
    map: &str,
    paths: &[ScsiDisk],
    namespaces: &[String],
    roots: &Roots,
) -> Vec<String> {
    let scsi = paths.iter().flat_map(lock_names_of_scsi);
    let nvme = namespaces
        .iter()
        .flat_map(|namespace| lock_names_of_nvme(namespace, roots));
    let mut names: Vec<String> = scsi.chain(nvme).collect();
    if names.is_empty() {
        names.push(format!("map {map}"));
    }
    names
}

fn iscsi_initiator(device: &Path) -> Option<TransportId> {
    let dir = device
        .ancestors()
        .find(|dir| sysfs::name_of(dir).is_some_and(|name| name.starts_with("session")))?;
    let session = dir.join("iscsi_session").join(sysfs::name_of(dir)?);
    Some(TransportId::Iscsi {
        name: sysfs::read_text(&session.join("initiatorname"))?,
        isid: sysfs::read_text(&session.join("isid")).and_then(|isid| parse_hex_array(&isid)),
    })
}

fn fc_initiator(device: &Path) -> Option<TransportId> {
    let host = host_dir(device)?;
    let name = sysfs::name_of(host)?;
    let port = sysfs::read_text(&host.join("fc_host").join(name).join("port_name"))?;
    parse_hex_array(&port).map(TransportId::FibreChannel)
}

/// Returns the adapter's SAS address. All phys of a port share the port's address.
fn sas_initiator(device: &Path) -> Option<TransportId> {
    let host = host_dir(device)?;
    let addresses: Vec<String> = sysfs::list_dir(host)
        .into_iter()
        .filter(|name| name.starts_with("phy-"))
        .filter_map(|phy| {
            sysfs::read_text(
                &host
                    .join(&phy)
                    .join("sas_phy")
                    .join(&phy)
                    .join("sas_address"),
            )
        })
        .collect();
    let first = addresses.first()?;
    let one_port = addresses.iter().all(|address| address == first);
    one_port
        .then(|| parse_hex_array(first).map(TransportId::Sas))
        .flatten()
}

/// Parses exactly `N` bytes of hexadecimal, with optional `0x` and dashes.
fn parse_hex_array<const N: usize>(text: &str) -> Option<[u8; N]> {
    let digits = text.strip_prefix("0x").unwrap_or(text).replace('-', "");
    let bytes = HEXLOWER_PERMISSIVE.decode(digits.as_bytes());
    bytes.ok()?.try_into().ok()
}

/// Returns this host's ID as an NVMe registrant, if all controllers have the same known host
/// identifier. It is known with NVMe over Fabrics.
pub(super) fn nexus_of_nvme(block: &str, roots: &Roots) -> Option<NexusId> {
    let host = super::nvme::host_id_of(&roots.block(block))?;
    parse_hex_array(&host).map(|host| NexusId::Nvme { host: HostId(host) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fixed_hex_allows_prefix_and_dashes_but_needs_exact_length() {
        assert_eq!(
            parse_hex_array("0x2100001b32a1"),
            Some([0x21, 0, 0, 0x1b, 0x32, 0xa1])
        );
        assert_eq!(parse_hex_array("00-01"), Some([0, 1]));
        for bad in ["", "0", "001", "00zz", "000102", "+1-1"] {
            assert_eq!(parse_hex_array::<2>(bad), None, "{bad}");
        }
    }
}
