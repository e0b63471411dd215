//! Detects resources that delegate their work to another daemon, as `docker run` and
//! `systemctl start` do. That work runs outside the group, so it would continue after this node
//! loses its lease, while another node runs the group too.
//!
//! The cluster rejects a new resource that delegates its work, and suggests an alternative.
//! Existing resources keep running, and `status` warns about them. Some agents are accepted with
//! the right fencing method; see `TypeFacts::is_allowed_by`.

pub use quorum_host::delegation::Delegation;
pub(super) use quorum_host::delegation::Search;

use super::{COMMAND, argv, ocf, unit};
use quorum_host::delegation::{
    CONTAINER_ADVICE, OWN_UNIT_ADVICE, VIRTUAL_MACHINE_ADVICE, own_unit_advice,
};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

const FILE_SERVER_ADVICE: &str =
    "give the group its own server with --nfs DIRECTORY:CLIENTS, or use --service nfs-ganesha";
const DISK_SERVER_ADVICE: &str = "run a user-space server as a command: qctl target serve";
const DATABASE_ADVICE: &str =
    "manage the database directly, with --service NAME or with its own agent, such as oracle";
const SAMBA_ADVICE: &str = "make the whole server the resource: --service smbd";
const XINETD_ADVICE: &str = "manage that service instead, with --service xinetd";

/// An agent that delegates to SAP's own systemd service, if one exists.
const SAP_INSTANCE: &str = "ocf:heartbeat:SAPInstance";

/// The agents of the resource-agents project that delegate their work. Agents that activate a
/// volume, such as `LVM-activate` and `crypt`, are not listed, because they leave only a mapping in
/// the kernel. The cluster fences the file system on the volume and freezes the services that use
/// it.
const DELEGATING_AGENTS: &[(&[&str], &str, &str)] = &[
    (&["docker", "docker-compose"], "dockerd", CONTAINER_ADVICE),
    (&["podman"], "podman", CONTAINER_ADVICE),
    (&["rkt"], "systemd", CONTAINER_ADVICE),
    (&["ManageVE"], "OpenVZ", CONTAINER_ADVICE),
    (&["VirtualDomain"], "libvirt", VIRTUAL_MACHINE_ADVICE),
    (&["vmware"], "VMware's host agent", VIRTUAL_MACHINE_ADVICE),
    (&["Xen"], "the hypervisor", VIRTUAL_MACHINE_ADVICE),
    (&["nfsserver", "exportfs"], "the kernel", FILE_SERVER_ADVICE),
    (
        &[
            "iSCSITarget",
            "iSCSILogicalUnit",
            "nvmet-subsystem",
            "nvmet-namespace",
            "nvmet-port",
        ],
        "the kernel",
        DISK_SERVER_ADVICE,
    ),
    (&["oraasm"], "ohasd", OWN_UNIT_ADVICE),
    (&["SAPDatabase"], "the SAP Host Agent", DATABASE_ADVICE),
    (&["smb-share"], "smbd", SAMBA_ADVICE),
    (&["Xinetd"], "xinetd", XINETD_ADVICE),
];

/// Services whose work runs in other processes, or that only configure the kernel.
const DELEGATING_UNITS: &[(&[&str], &str, &str)] = &[
    (
        &["docker", "containerd"],
        "another daemon",
        CONTAINER_ADVICE,
    ),
    (
        &["libvirtd", "virtqemud", "libvirt-guests"],
        "another process",
        VIRTUAL_MACHINE_ADVICE,
    ),
    (
        &["nfs-server", "nfs-kernel-server"],
        "the kernel",
        FILE_SERVER_ADVICE,
    ),
    (
        &["target", "rtslib-fb-targetctl"],
        "the kernel",
        DISK_SERVER_ADVICE,
    ),
];

/// Detects from the settings alone whether a resource delegates its work to a daemon.
#[must_use]
pub fn detect_from_settings(
    kind: &str,
    parameters: &BTreeMap<String, String>,
) -> Option<Delegation> {
    if kind == COMMAND {
        return Search::default().command(&argv(parameters).ok()?);
    }
    let agent = kind.strip_prefix("ocf:heartbeat:")?;
    let is_true = |name| {
        parameters
            .get(name)
            .is_some_and(|value| ["true", "yes", "1"].contains(&value.as_str()))
    };
    if agent == "tomcat" && is_true("force_systemd") {
        let name = parameters.get("tomcat_name");
        let name = name.map_or("tomcat", String::as_str);
        return Some(Delegation::new(
            "systemd",
            &own_unit_advice(&format!("tomcat@{name}")),
        ));
    }
    find_known_delegation(DELEGATING_AGENTS, agent)
}

/// Detects whether a resource delegates its work to a daemon. Inspects the settings, and the agent
/// or program on this node.
#[must_use]
pub fn detect_on_this_node(
    kind: &str,
    parameters: &BTreeMap<String, String>,
) -> Option<Delegation> {
    if kind == COMMAND {
        let directory = parameters.get("directory").map(String::as_str);
        return Search::on_this_node(directory).command(&argv(parameters).ok()?);
    }
    let known = detect_from_settings(kind, parameters);
    let known = known.or_else(|| detect_in_sap_agent(kind, parameters));
    known.or_else(|| detect_in_program(&script_of(kind, parameters)?))
}

/// Returns whether delegated work can be detected only on a node that may run the resource.
#[must_use]
pub fn needs_node_inspection(kind: &str, parameters: &BTreeMap<String, String>) -> bool {
    kind == SAP_INSTANCE
        || kind == COMMAND
        || kind == quorum_core::kinds::TIMER.name
        || script_of(kind, parameters).is_some()
}

/// Returns the program to inspect if the settings do not reveal what the resource starts. Agents of
/// the resource-agents project are known and need no inspection.
#[must_use]
pub fn script_of(kind: &str, parameters: &BTreeMap<String, String>) -> Option<PathBuf> {
    if kind == "program" {
        return Some(argv(parameters).ok()?.swap_remove(0).into());
    }
    let (provider, agent) = kind.strip_prefix("ocf:")?.split_once(':')?;
    let is_other = provider != "heartbeat" && !kind.contains('/');
    let directory = Path::new(ocf::ROOT).join("resource.d").join(provider);
    is_other.then(|| directory.join(agent))
}

fn detect_in_sap_agent(kind: &str, parameters: &BTreeMap<String, String>) -> Option<Delegation> {
    let instance = parameters
        .get("InstanceName")
        .filter(|_| kind == SAP_INSTANCE);
    let name = sap_service(instance?)?;
    let is_there = unit::exists(&name).unwrap_or(false);
    let instead = format!(
        "{}, with Autostart = 1 in the profile of the instance",
        own_unit_advice(&name)
    );
    is_there.then(|| Delegation::new("systemd", &instead))
}

/// The service of the instance `HA1_D00_host` is `SAPHA1_00`.
fn sap_service(instance: &str) -> Option<String> {
    let mut parts = instance.split('_');
    let (system, instance) = (parts.next()?, parts.next()?);
    let number = instance.get(instance.len().checked_sub(2)?..)?;
    let is_number = number.bytes().all(|digit| digit.is_ascii_digit());
    is_number.then(|| format!("SAP{system}_{number}"))
}

/// Detects whether `service` is a well-known service that delegates its work.
#[must_use]
pub fn detect_in_unit(service: &str) -> Option<Delegation> {
    find_known_delegation(DELEGATING_UNITS, service.strip_suffix(".service")?)
}

fn find_known_delegation(known: &[(&[&str], &str, &str)], name: &str) -> Option<Delegation> {
    let found = known.iter().find(|(names, ..)| names.contains(&name));
    found.map(|(_, by, instead)| Delegation::new(by, instead))
}

/// Detects whether a program delegates its work to a daemon. Inspects only scripts.
pub(super) fn detect_in_program(path: &Path) -> Option<Delegation> {
    Search::on_this_node(None).agent(path)
}

#[cfg(test)]
mod tests {
    use super::{Search, detect_from_settings, detect_in_unit, sap_service, script_of};
    use std::collections::BTreeMap;

    #[test]
    fn script_that_delegates_to_systemd_is_detected() {
        let unit = |text: &str| {
            Search::default()
                .command(&[text.to_owned()])
                .map(|handed| handed.instead)
        };
        for script in [
            "start) systemctl start behind;;",
            "  if ! /usr/bin/systemctl --no-block restart behind; then",
            "systemctl $1 behind",
            "a=b # x\nocf_run -q systemctl start behind || exit 1",
        ] {
            let instead = "manage that service instead, with --service behind";
            assert_eq!(unit(script).as_deref(), Some(instead), "{script}");
        }
        for script in [
            "systemctl is-active behind",
            "# systemctl start behind",
            "echo then systemctl start it # systemctl start behind",
            "systemctl daemon-reload; start behind",
        ] {
            assert_eq!(unit(script), None, "{script}");
        }
    }

    #[test]
    fn third_party_agents_must_be_inspected_on_the_node() {
        let script = |kind, command: &str| {
            let parameters = BTreeMap::from([("command".to_owned(), command.to_owned())]);
            script_of(kind, &parameters).map(|script| script.display().to_string())
        };
        let of_others = script("ocf:acme:queue", "");
        assert_eq!(
            of_others.as_deref(),
            Some("/usr/lib/ocf/resource.d/acme/queue")
        );
        assert_eq!(script("program", "/opt/q a").as_deref(), Some("/opt/q"));
        for known in ["ocf:heartbeat:nginx", "ocf:../../x:y", "command"] {
            assert_eq!(script(known, "/opt/q"), None, "{known}");
        }
        assert_eq!(sap_service("HA1_ASCS12_sap").as_deref(), Some("SAPHA1_12"));
        assert_eq!(sap_service("HA1_D_sap"), None);
        assert_eq!(sap_service("HA1"), None);
    }

    #[test]
    fn refusal_suggests_an_alternative() {
        let instead = |kind, name: &str, value: &str| {
            let parameters = BTreeMap::from([(name.to_owned(), value.to_owned())]);
            detect_from_settings(kind, &parameters).map(|handed| handed.instead)
        };
        let command = |command| instead("command", "command", command).unwrap_or_default();
        assert!(command("/usr/bin/docker run --rm nginx").contains("podman run"));
        assert!(command("sh -c 'cd /; exec docker run nginx'").contains("podman run"));
        assert_eq!(command("podman run nginx"), "");
        assert_eq!(command("docker-proxy start"), "");
        let tomcat = instead("ocf:heartbeat:tomcat", "force_systemd", "true");
        assert_eq!(
            tomcat.as_deref(),
            Some("manage that service instead, with --service tomcat@tomcat")
        );
        assert_eq!(instead("ocf:heartbeat:tomcat", "tomcat_user", "x"), None);
        assert_eq!(instead("ocf:heartbeat:nginx", "port", "80"), None);
        assert_eq!(instead("ocf:heartbeat:LVM-activate", "vgname", "db"), None);
        assert!(
            instead("ocf:heartbeat:nfsserver", "a", "b")
                .unwrap()
                .contains("nfs-ganesha")
        );
        assert!(detect_in_unit("docker.service").is_some());
        assert_eq!(detect_in_unit("nginx.service"), None);
        assert_eq!(Search::default().command(&[]), None);
    }
}
