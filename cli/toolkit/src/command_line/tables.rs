//! Tables for the main manual page: privileges, equivalents of other tools' commands, and files.

pub(super) const EXIT_INTRO: &str = "33 and 112 mean that a change may or may not have happened: qctl disk show \
    prints the current state.";

pub(super) const PRIVILEGES_INTRO: &str = "Changing a cluster requires root. The disk commands do not; qctl disk list shows which privileges are missing.";

pub(super) const PRIVILEGES: [(&str, &str); 7] = [
    ("qctl disk list", "none (sysfs)"),
    (
        "SCSI reservations by SG_IO",
        "CAP_SYS_RAWIO, even to read them",
    ),
    ("resets", "CAP_SYS_RAWIO and CAP_SYS_ADMIN"),
    (
        "IOC_PR calls",
        "read access to the device node to query (Linux 6.19 and later); write access to change",
    ),
    ("NVMe passthrough", "CAP_SYS_ADMIN"),
    (
        "locked memory, real-time priority",
        "CAP_IPC_LOCK, CAP_SYS_NICE; without them arbitrate warns and continues",
    ),
    ("emu:FILE", "read and write access to FILE"),
];

pub(super) const OTHER_TOOLS_INTRO: &str = "Commands of other tools and their qctl equivalents. Keys are hexadecimal numbers \
    starting with 0x, and types are given by name.";

pub const OTHER_TOOLS: &[(&str, &str)] = &[
    ("sg_persist -i -k DISK", "qctl disk pr keys DISK"),
    ("sg_persist -i -r DISK", "qctl disk pr holder DISK"),
    ("sg_persist -i -s DISK", "qctl disk pr status DISK"),
    ("sg_persist -i -c DISK", "qctl disk pr capabilities DISK"),
    (
        "sg_persist -o -G -S KEY DISK",
        "qctl disk pr register DISK --key KEY",
    ),
    (
        "sg_persist -o -G -K OLD -S KEY DISK",
        "qctl disk pr register DISK --key KEY --replace",
    ),
    (
        "sg_persist -o -G -K KEY -S 0 DISK",
        "qctl disk pr unregister DISK",
    ),
    (
        "sg_persist -o -I -S KEY DISK",
        "qctl disk pr register DISK --key KEY --ignore-existing",
    ),
    (
        "sg_persist -o -G -S KEY -Z DISK",
        "qctl disk pr register DISK --key KEY",
    ),
    (
        "sg_persist -o -R -K KEY -T 5 DISK",
        "qctl disk pr reserve DISK --type we-ro",
    ),
    (
        "sg_persist -o -L -K KEY -T 5 DISK",
        "qctl disk pr release DISK",
    ),
    (
        "sg_persist -o -P -K KEY -S VICTIM -T 5 DISK",
        "qctl disk pr preempt DISK --victim VICTIM --no-abort --yes",
    ),
    (
        "sg_persist -o -A -K KEY -S VICTIM -T 5 DISK",
        "qctl disk pr preempt DISK --victim VICTIM --yes",
    ),
    (
        "sg_persist -o -C -K KEY DISK",
        "qctl disk pr clear DISK --yes",
    ),
    (
        "sg_persist -o -M -K KEY -S NEW -Q PORT -X ID DISK",
        "qctl disk pr move DISK --to ID --target-port PORT --new-key NEW --yes",
    ),
    (
        "sg_raw DISK 16 00 00 00 00 00",
        "qctl disk scsi2 reserve DISK",
    ),
    (
        "sg_raw DISK 17 00 00 00 00 00",
        "qctl disk scsi2 release DISK",
    ),
    (
        "sg_reset --no-esc --device DISK",
        "qctl disk reset DISK --lun --yes",
    ),
    (
        "sg_reset --target DISK",
        "qctl disk reset DISK --target --escalate --yes",
    ),
    ("nvme resv-report DISK", "qctl disk pr status DISK"),
    (
        "nvme resv-register DISK --nrkey=KEY --rrega=0",
        "qctl disk pr register DISK --key KEY",
    ),
    (
        "nvme resv-acquire DISK --crkey=KEY --prkey=VICTIM --rtype=1 --racqa=1",
        "qctl disk pr preempt DISK --victim VICTIM --no-abort --yes",
    ),
    (
        "blkpr -c register -k KEY DISK",
        "qctl disk pr register DISK --key KEY --via ioc-pr",
    ),
    (
        "blkpr -c reserve -k KEY -t write-exclusive DISK",
        "qctl disk pr reserve DISK --type we --via ioc-pr",
    ),
    ("multipath -ll", "qctl disk list"),
    ("mpathpersist --in -k DISK", "qctl disk pr keys DISK"),
    ("sanlock client status", "qctl disk held"),
    (
        "pcs status, pcs cluster status, crm status, ha-manager status, Get-Cluster",
        "qctl status",
    ),
    ("crm_mon", "qctl status --watch"),
    (
        "pcs cluster setup NAME, New-Cluster NAME",
        "qctl cluster create NAME --disk DISK",
    ),
    (
        "pcs cluster node add NODE, Add-ClusterNode NODE",
        "qctl cluster invite | ssh NODE qctl cluster join",
    ),
    (
        "pcs cluster node remove NODE, Remove-ClusterNode NODE",
        "qctl node evict NODE",
    ),
    ("pcs cluster stop --all", "qctl cluster stop"),
    ("pcs cluster start --all", "qctl cluster start"),
    ("crm cluster health, Test-Cluster", "qctl cluster check"),
    ("Remove-Cluster", "qctl cluster destroy"),
    ("crm report, crm_report", "qctl cluster report"),
    ("Set-ClusterQuorum", "qctl cluster disk NEW"),
    ("Get-ClusterLog", "qctl events"),
    ("Get-ClusterNode", "qctl node list"),
    (
        "pcs node standby NODE, crm node standby NODE, Suspend-ClusterNode NODE",
        "qctl node pause NODE",
    ),
    (
        "pcs node unstandby NODE, crm node online NODE, Resume-ClusterNode NODE",
        "qctl node resume NODE",
    ),
    (
        "pcs resource status, crm resource status, Get-ClusterGroup",
        "qctl group list",
    ),
    (
        "pcs resource group add GROUP, crm configure group GROUP, ha-manager add GROUP, Add-ClusterGroup GROUP",
        "qctl group create GROUP -- COMMAND",
    ),
    (
        "pcs resource move GROUP NODE, crm resource migrate GROUP NODE, ha-manager migrate GROUP NODE, Move-ClusterGroup GROUP NODE",
        "qctl group move GROUP NODE",
    ),
    (
        "pcs resource restart GROUP, crm resource restart GROUP",
        "qctl group restart GROUP",
    ),
    (
        "pcs resource disable GROUP, crm resource stop GROUP, Stop-ClusterGroup GROUP",
        "qctl group stop GROUP",
    ),
    (
        "pcs resource enable GROUP, crm resource start GROUP, Start-ClusterGroup GROUP",
        "qctl group start GROUP",
    ),
    (
        "ha-manager remove GROUP, Remove-ClusterGroup GROUP",
        "qctl group delete GROUP",
    ),
    (
        "pcs resource unmanage GROUP, crm resource unmanage GROUP",
        "qctl group hold GROUP",
    ),
    (
        "pcs resource manage GROUP, crm resource manage GROUP",
        "qctl group unhold GROUP",
    ),
    ("Get-ClusterResource", "qctl resource list"),
    (
        "pcs resource create NAME AGENT --group GROUP, crm configure primitive NAME AGENT",
        "qctl resource add GROUP.NAME AGENT KEY=VALUE",
    ),
    (
        "pcs resource delete NAME",
        "qctl resource remove GROUP.NAME",
    ),
    (
        "Start-ClusterResource RESOURCE",
        "qctl resource start RESOURCE",
    ),
    (
        "Stop-ClusterResource RESOURCE",
        "qctl resource stop RESOURCE",
    ),
    (
        "pcs resource cleanup RESOURCE, pcs resource refresh RESOURCE, crm resource cleanup RESOURCE",
        "qctl resource clear RESOURCE",
    ),
    ("pcs resource agents", "qctl resource kinds"),
    ("pcs resource describe AGENT", "qctl resource kinds AGENT"),
    (
        "pcs constraint location GROUP prefers NODE",
        "qctl group set GROUP prefer=NODE",
    ),
    (
        "pcs constraint order OTHER then GROUP",
        "qctl group set GROUP after=OTHER",
    ),
    (
        "pcs constraint colocation add NAME with OTHER",
        "qctl resource add GROUP.NAME AGENT KEY=VALUE",
    ),
    (
        "pcs constraint colocation add GROUP with OTHER",
        "qctl group set GROUP with=OTHER",
    ),
    (
        "pcs constraint colocation add GROUP with OTHER score=-INFINITY",
        "qctl group set GROUP apart=OTHER",
    ),
    (
        "pcs property set maintenance-mode=true",
        "qctl cluster hold --for 1h",
    ),
    ("Get-ClusterNetwork", "qctl network list"),
    (
        "pcs property, crm configure show, ha-manager config",
        "qctl config list",
    ),
    ("crm_simulate", "qctl plan node-fails NODE"),
];

/// Synonyms of `qctl` subcommands, each with the real command. The synonyms appear only in hints,
/// not in any manual page.
pub const SYNONYMS: &[(&str, &str)] = &[
    (
        "qctl group remove GROUP, qctl group rm GROUP, qctl group del GROUP, qctl group destroy GROUP",
        "qctl group delete GROUP",
    ),
    (
        "qctl group add GROUP, qctl group new GROUP, qctl group make GROUP",
        "qctl group create GROUP -- COMMAND",
    ),
    (
        "qctl group migrate GROUP NODE, qctl group relocate GROUP NODE, qctl group switch GROUP NODE",
        "qctl group move GROUP NODE",
    ),
    (
        "qctl group status GROUP, qctl group info GROUP, qctl group get GROUP",
        "qctl group show GROUP",
    ),
    (
        "qctl group enable GROUP, qctl group clear GROUP, qctl group cleanup GROUP",
        "qctl group start GROUP",
    ),
    ("qctl group disable GROUP", "qctl group stop GROUP"),
    (
        "qctl group freeze GROUP, qctl group pause GROUP, qctl group unmanage GROUP",
        "qctl group hold GROUP",
    ),
    (
        "qctl group unfreeze GROUP, qctl group resume GROUP, qctl group manage GROUP",
        "qctl group unhold GROUP",
    ),
    (
        "qctl resource create RESOURCE AGENT, qctl resource new RESOURCE AGENT",
        "qctl resource add RESOURCE AGENT KEY=VALUE",
    ),
    (
        "qctl resource delete RESOURCE, qctl resource rm RESOURCE, qctl resource del RESOURCE",
        "qctl resource remove RESOURCE",
    ),
    (
        "qctl resource enable RESOURCE",
        "qctl resource start RESOURCE",
    ),
    (
        "qctl resource disable RESOURCE",
        "qctl resource stop RESOURCE",
    ),
    (
        "qctl resource restart RESOURCE",
        "qctl resource stop RESOURCE && qctl resource start RESOURCE",
    ),
    (
        "qctl resource refresh RESOURCE, qctl resource reset RESOURCE",
        "qctl resource clear RESOURCE",
    ),
    (
        "qctl node remove NODE, qctl node delete NODE, qctl node rm NODE, qctl node del NODE",
        "qctl node evict NODE",
    ),
    (
        "qctl node add NODE, qctl node join NODE, qctl node invite NODE, qctl cluster add NODE",
        "qctl cluster invite | ssh NODE qctl cluster join",
    ),
    (
        "qctl node drain NODE, qctl node suspend NODE, qctl node maintenance NODE, qctl node disable NODE",
        "qctl node pause NODE",
    ),
    (
        "qctl node activate NODE, qctl node enable NODE, qctl node undrain NODE",
        "qctl node resume NODE",
    ),
    (
        "qctl node status, qctl node info, qctl nodes, qctl cluster nodes",
        "qctl node list",
    ),
    (
        "qctl cluster init NAME, qctl cluster new NAME, qctl cluster make NAME, qctl create NAME, qctl init NAME",
        "qctl cluster create NAME --disk DISK",
    ),
    ("qctl cluster leave, qctl leave", "qctl node leave"),
    ("qctl cluster show, qctl cluster info", "qctl status"),
    (
        "qctl cluster logs, qctl cluster log, qctl cluster events, qctl logs",
        "qctl events",
    ),
    (
        "qctl group history, qctl outages, qctl uptime",
        "qctl history",
    ),
    ("qctl cluster quorum, qctl quorum", "qctl why disk"),
    ("qctl check, qctl health, qctl doctor", "qctl cluster check"),
    ("qctl join", "qctl cluster join"),
    ("qctl invite", "qctl cluster invite"),
    (
        "qctl groups, qctl services, qctl service list",
        "qctl group list",
    ),
    ("qctl resources", "qctl resource list"),
    ("qctl networks", "qctl network list"),
    ("qctl move GROUP NODE", "qctl group move GROUP NODE"),
    ("qctl start GROUP", "qctl group start GROUP"),
    ("qctl stop GROUP", "qctl group stop GROUP"),
    ("qctl restart GROUP", "qctl group restart GROUP"),
];

pub(super) const FILES: [(&str, &str); 1] = [(
    "/dev/log",
    "receives one audit event for each change: user, disk, state before and after",
)];

/// The row of the exit status table that covers the status of a child command.
pub(super) const CHILD_EXIT_STATUS_ROW: (&str, &str) = (
    "other",
    "the exit status of the command after -- (128 plus the signal number if it was killed), \
     unless the disk was lost (106) or never owned (24)",
);
