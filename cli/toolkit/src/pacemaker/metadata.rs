//! The agents' XML metadata, which Pacemaker and its tools read.

/// The fence agent's metadata. There is no `reboot` action, because disk fencing does not restart a
/// node.
pub(super) const FENCE_AGENT_XML: &str = r#"<?xml version="1.0" ?>
<resource-agent name="fence_qctl" shortdesc="Fence agent for shared SCSI, multipath and NVMe disks">
<longdesc>fence_qctl cuts a node off from shared disks by persistent reservations (Write Exclusive, Registrants Only). Every node is let in by unfencing when it starts. A node that is fenced can not write any more, and runs on: let a watchdog reset it (qctl pacemaker check), or reboot it. The disks must support persistent reservations; qctl disk check tells.</longdesc>
<vendor-url></vendor-url>
<parameters>
<parameter name="action" unique="0" required="1">
<getopt mixed="-o, --action=[action]"/>
<content type="string" default="off"/>
<shortdesc lang="en">Fencing action</shortdesc>
</parameter>
<parameter name="devices" unique="0" required="1">
<getopt mixed="-d, --devices=[devices]"/>
<content type="string"/>
<shortdesc lang="en">The disks, separated by commas: names that mean the same disk on every node, such as /dev/disk/by-id/wwn-...</shortdesc>
</parameter>
<parameter name="plug" unique="0" required="0" obsoletes="port">
<getopt mixed="-n, --plug=[nodename]"/>
<content type="string"/>
<shortdesc lang="en">Name of the node to be fenced</shortdesc>
</parameter>
<parameter name="key" unique="0" required="0">
<getopt mixed="-k, --key=[key]"/>
<content type="string"/>
<shortdesc lang="en">The node's reservation key, in place of one that follows from its name</shortdesc>
</parameter>
<parameter name="cluster" unique="0" required="0">
<getopt mixed="--cluster=[name]"/>
<content type="string"/>
<shortdesc lang="en">Name of the cluster: where two clusters share a disk array, their keys differ by it</shortdesc>
</parameter>
<parameter name="accept_no_aptpl" unique="0" required="0">
<getopt mixed="--accept-no-aptpl"/>
<content type="boolean" default="0"/>
<shortdesc lang="en">Use disks that lose their keys in a power loss, after which fenced nodes can write</shortdesc>
</parameter>
<parameter name="aptpl" unique="0" required="0">
<getopt mixed="-a, --aptpl"/>
<content type="boolean" default="0"/>
<shortdesc lang="en">Has no effect, because APTPL is on wherever a disk has it</shortdesc>
</parameter>
<parameter name="verbose" unique="0" required="0">
<getopt mixed="-v, --verbose"/>
<content type="boolean" default="0"/>
<shortdesc lang="en">Print every command that is sent to a disk</shortdesc>
</parameter>
<parameter name="nodes" unique="0" required="0">
<getopt mixed="--nodes=[nodes]"/>
<content type="string"/>
<shortdesc lang="en">All nodes of the cluster, by name or as 0xKEY, separated by commas; by default, those that Pacemaker lists</shortdesc>
</parameter>
<parameter name="delay" unique="0" required="0">
<getopt mixed="--delay=[seconds]"/>
<content type="second" default="0"/>
<shortdesc lang="en">Seconds to wait before off</shortdesc>
</parameter>
<parameter name="power_wait" unique="0" required="0">
<getopt mixed="--power-wait=[seconds]"/>
<content type="second" default="0"/>
<shortdesc lang="en">Seconds to wait after on and off</shortdesc>
</parameter>
</parameters>
<actions>
<action name="on" on_target="1" automatic="1"/>
<action name="off"/>
<action name="status"/>
<action name="monitor"/>
<action name="metadata"/>
<action name="validate-all"/>
</actions>
</resource-agent>
"#;

/// The resource agent's metadata.
pub(super) const QUORUM_DISK_AGENT_XML: &str = r#"<?xml version="1.0"?>
<!DOCTYPE resource-agent SYSTEM "ra-api-1.dtd">
<resource-agent name="QuorumDisk" version="1.0">
<version>1.0</version>
<longdesc lang="en">Takes a shared disk for the node on which it is started, by persistent reservations or SCSI-2 RESERVE, and keeps it there: the disk refuses the writes of every other node. What needs the disk is ordered after it, and placed with it. A node that found the disk reserved leaves it reserved when it stops, against the queued writes of an earlier owner.</longdesc>
<shortdesc lang="en">Keeps a shared disk for one node</shortdesc>
<parameters>
<parameter name="disk" unique="1" required="1">
<longdesc lang="en">The disk, by a name that means the same one on every node, such as /dev/disk/by-id/wwn-...</longdesc>
<shortdesc lang="en">Disk</shortdesc>
<content type="string"/>
</parameter>
<parameter name="cluster" unique="0" required="0">
<longdesc lang="en">The name of the cluster. Nodes with another name are foreign to each other.</longdesc>
<shortdesc lang="en">Cluster name</shortdesc>
<content type="string" default="qctl"/>
</parameter>
<parameter name="mode" unique="0" required="0">
<longdesc lang="en">The protocol: pr for persistent reservations, or scsi2. Under scsi2 the disk is open to all nodes after each reset and each stop.</longdesc>
<shortdesc lang="en">Protocol</shortdesc>
<content type="string" default="pr"/>
</parameter>
<parameter name="profile" unique="0" required="0">
<longdesc lang="en">The times that arbitration goes by: classic, medium, default or fast.</longdesc>
<shortdesc lang="en">Times</shortdesc>
<content type="string" default="default"/>
</parameter>
<parameter name="log" unique="0" required="0">
<longdesc lang="en">The quorum log: disk for one on the disk itself, or another shared device. With a log the next node takes the disk without a wait.</longdesc>
<shortdesc lang="en">Quorum log</shortdesc>
<content type="string"/>
</parameter>
<parameter name="accept_no_aptpl" unique="0" required="0">
<longdesc lang="en">Use a disk that loses its reservations in a power loss. Any node can then write until the owner has reserved it again.</longdesc>
<shortdesc lang="en">Accept a disk without APTPL</shortdesc>
<content type="boolean" default="false"/>
</parameter>
<parameter name="accept_no_barrier" unique="0" required="0">
<longdesc lang="en">Use a disk that has neither a LUN reset nor PREEMPT AND ABORT. A queued write of an earlier owner can then overwrite the new owner's data.</longdesc>
<shortdesc lang="en">Accept a disk without a barrier</shortdesc>
<content type="boolean" default="false"/>
</parameter>
<parameter name="accept_shared_content" unique="0" required="0">
<longdesc lang="en">Take the disk even if it has the signature of SBD, sanlock, OCFS2, GFS2, VMFS or Oracle ASM. Any host that still uses it is locked out.</longdesc>
<shortdesc lang="en">Accept the content of other cluster software</shortdesc>
<content type="boolean" default="false"/>
</parameter>
</parameters>
<actions>
<action name="start" timeout="60s"/>
<action name="stop" timeout="30s"/>
<action name="monitor" timeout="20s" interval="10s" depth="0"/>
<action name="meta-data" timeout="5s"/>
<action name="validate-all" timeout="20s"/>
</actions>
</resource-agent>
"#;

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether every opening tag has a matching closing tag.
    fn is_well_formed(xml: &str) -> bool {
        let mut open = Vec::new();
        for tag in xml
            .split('<')
            .skip(1)
            .filter_map(|rest| rest.split_once('>'))
        {
            let tag = tag.0;
            let name = tag
                .trim_start_matches('/')
                .split_whitespace()
                .next()
                .unwrap_or("");
            if tag.starts_with(['?', '!']) || tag.ends_with('/') {
                continue;
            }
            if !tag.starts_with('/') {
                open.push(name);
            } else if open.pop() != Some(name) {
                return false;
            }
        }
        open.is_empty()
    }

    #[test]
    fn metadata_is_well_formed_and_lists_supported_actions() {
        for text in [FENCE_AGENT_XML, QUORUM_DISK_AGENT_XML] {
            assert!(is_well_formed(text), "{text}");
        }
        assert!(!is_well_formed("<a><b></a></b>"));
        assert!(FENCE_AGENT_XML.contains(r#"<action name="on" on_target="1" automatic="1"/>"#));
        assert!(
            !FENCE_AGENT_XML.contains("reboot\""),
            "a fabric agent has none"
        );
    }
}
