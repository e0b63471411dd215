//! Reads a namespace's identifiers from its controller, and spells them as the kernel's `wwid`.

use super::{CNS_NAMESPACE, Calls, IDENTIFY, Transfer};
use crate::device::DeviceError;
use crate::disk::same_unit::Unconfirmed;
use crate::linux::abi::NvmePassthruCmd;
use crate::linux::errno;
use crate::wire::nvme::{IDENTIFY_LENGTH, IdentifyNamespace};
use nix::errno::Errno;

/// The CNS value of the Namespace Identification Descriptor list.
const CNS_DESCRIPTORS: u32 = 3;

/// Returns whether the controller reports this WWID. Otherwise the kernel has made it up.
pub(super) fn is_reported(wwid: &str) -> bool {
    wwid.starts_with("uuid.") || wwid.starts_with("eui.")
}

/// Returns the names of the namespace `nsid`, which had `wwid`, with the kernel's choice first.
pub(super) fn read(
    calls: &mut impl Calls,
    nsid: u32,
    wwid: &str,
) -> Result<Vec<String>, Unconfirmed> {
    let mut identify = |cdw10| {
        let command = NvmePassthruCmd {
            opcode: IDENTIFY,
            nsid,
            cdw10,
            ..bytemuck::Zeroable::zeroed()
        };
        let mut data = vec![0; IDENTIFY_LENGTH];
        let status = calls
            .admin(command, Transfer::In(&mut data))
            .map_err(failure)?;
        Ok::<_, Unconfirmed>(if status == 0 { data } else { Vec::new() })
    };
    // Controllers before NVMe 1.3 have no descriptors, and therefore no UUID.
    let mut names = Vec::new();
    if wwid.starts_with("eui.") {
        let namespace = IdentifyNamespace::parse(&identify(CNS_NAMESPACE)?);
        names.extend(namespace.ok().and_then(|namespace| namespace.wwid()));
    }
    if names.iter().all(|name| name != wwid) {
        names.splice(0..0, parse_descriptors(&identify(CNS_DESCRIPTORS)?));
    }
    Ok(names)
}

pub(super) fn failure(error: Errno) -> Unconfirmed {
    let why = format!("cannot identify the namespace: {}", errno::describe(error));
    Unconfirmed::Failed(DeviceError::Transport(why))
}

fn parse_descriptors(mut rest: &[u8]) -> Vec<String> {
    let mut names = Vec::new();
    while let [kind, length @ 1..=u8::MAX, _, _, tail @ ..] = rest
        && let Some((id, next)) = tail.split_at_checked(usize::from(*length))
    {
        let mut hex = data_encoding::HEXLOWER.encode(id);
        match (*kind, *length) {
            (1, 8) | (2, 16) => names.push((*kind, format!("eui.{hex}"))),
            (3, 16) => {
                for at in [20, 16, 12, 8] {
                    hex.insert(at, '-');
                }
                names.push((*kind, format!("uuid.{hex}")));
            }
            _ => {}
        }
        rest = next;
    }
    names.sort();
    names.into_iter().rev().map(|(_, name)| name).collect()
}
