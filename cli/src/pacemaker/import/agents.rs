//! Chooses the resource type for a primitive's agent, and translates the agent's parameters.

use super::cib::{Agent, parse_flag};
use super::draft::{Indexes, Parameters};
use super::primitive::{Inherited, Translation};
use qctl_toolkit::common::text_file;
use quorum_core::kinds::{MIRROR, POSTGRESQL};
use quorum_resources::kinds::vm::{self, Definition};
use quorum_resources::kinds::{self, Trouble, address, existing_parameters, handed_on, ocf, unit};
use std::path::Path;

/// The agents and services of the distributed lock manager, and those that need it.
const LOCK_MANAGER_USERS: [&str; 9] = [
    "clvm", "clvmd", "cman", "cmirrord", "controld", "dlm", "gfs2", "lvmlockd", "o2cb",
];

/// The oldest major version that the type `postgresql` supports.
const POSTGRESQL_VERSION_MIN: u32 = 15;

/// The parameters with which the PostgreSQL agents set up replication. The cluster does that here.
const REPLICATION_PARAMETERS: [&str; 8] = [
    "master_ip",
    "pghost",
    "primary_conninfo_opt",
    "psql",
    "recovery_template",
    "rep_mode",
    "repuser",
    "restart_on_promote",
];

impl Translation<'_> {
    /// Sets the member's type, and replaces the agent's parameters by those of the type.
    pub(super) fn translate_agent(
        &mut self,
        agent: Agent<'_>,
        inherited: &Inherited<'_>,
    ) -> Result<(), String> {
        let Agent {
            class,
            provider,
            name,
        } = agent;
        if LOCK_MANAGER_USERS.contains(&name)
            || ["gfs2", "ocfs2"].contains(&self.parameter("fstype"))
            || self.parameter("vg_access_mode") == "lvmlockd"
        {
            return Err("GFS2, OCFS2 and shared LVM need Corosync's lock manager".to_owned());
        }
        self.member.kind = format!("{}:{provider}:{name}", ocf::TYPE);
        if provider == "heartbeat" {
            name.clone_into(&mut self.member.agent);
        }
        match (class, provider, name) {
            _ if inherited.is_promotable => self.translate_promotable(agent),
            ("systemd" | "service" | "lsb", ..) => self.translate_service(agent),
            ("ocf", "pacemaker", "remote") => Err("remote nodes are not supported".to_owned()),
            ("ocf", "pacemaker", "Dummy" | "Stateful") => Ok(()),
            ("ocf", "pacemaker", _)
            | ("ocf", "heartbeat", "pingd" | "ethmonitor" | "storage-mon") => Err(format!(
                "ocf:{provider}:{name} requires the Pacemaker daemons"
            )),
            ("ocf", "heartbeat", "IPaddr" | "IPaddr2") => {
                self.translate_address();
                Ok(())
            }
            ("ocf", "heartbeat", "VirtualDomain") => {
                let live = inherited.meta.get("allow-migrate").copied();
                self.translate_guest(live.and_then(parse_flag) == Some(true))
            }
            ("ocf", "heartbeat", "Xen") => {
                self.await_hand_over();
                Ok(())
            }
            // These agents derive defaults from the resource's id, which is GROUP.RESOURCE here.
            ("ocf", "heartbeat", "docker" | "podman") => {
                let name = self.member.parameters.entry("name".into());
                name.or_insert_with(|| self.member.id.clone());
                Ok(())
            }
            ("ocf", "heartbeat", "iSCSILogicalUnit")
                if self.parameter("scsi_id").is_empty() || self.parameter("scsi_sn").is_empty() =>
            {
                self.hold_for_review(
                    "initiators would see a different disk; set scsi_id and scsi_sn to the values \
                     that it has now",
                );
                Ok(())
            }
            ("ocf", ..) => Ok(()),
            _ => Err(format!(
                "class {class} has no equivalent: if {name} has a systemd unit, add a resource of \
                 type `unit`"
            )),
        }
    }

    fn parameter(&self, name: &str) -> &str {
        self.member.parameters.get(name).map_or("", String::as_str)
    }

    fn take_parameter(&mut self, name: &str) -> Option<String> {
        self.member.parameters.remove(name)
    }

    /// Switches to a built-in type, and lists the agent's remaining parameters as omitted.
    fn use_built_in_type(&mut self, kind: &str, translated: Parameters) {
        kind.clone_into(&mut self.member.kind);
        for name in std::mem::replace(&mut self.member.parameters, translated).keys() {
            self.omit(format!("the type {kind} has no parameter {name}"));
        }
    }

    /// Translates a systemd unit, or an init script, for which systemd generates a unit.
    fn translate_service(&mut self, agent: Agent<'_>) -> Result<(), String> {
        let mut name = agent.name;
        if agent.class == "lsb" {
            name = name.rsplit('/').next().unwrap_or(name);
            if name != agent.name.trim_start_matches("/etc/init.d/") {
                self.note(format!("copy {} to /etc/init.d on every node", agent.name));
            }
            name = name.strip_suffix(".sh").unwrap_or(name);
            self.note(format!(
                "the init script runs as the systemd unit {name}, which never calls its status \
                 action; set `check` to detect failures"
            ));
        }
        let service = match name.trim_end_matches(".service") {
            "nfs" | "nfsserver" => "nfs-server",
            "iscsi-target" | "iscsitarget" => "target",
            other => other,
        };
        if let Some(mut delegation) = handed_on::detect_in_unit(&format!("{service}.service")) {
            if service.starts_with("nfs-") {
                delegation.instead += ", or the agent nfsserver with proof=power";
            }
            return Err(format!("{}; {}", delegation.why(), delegation.instead));
        }
        self.use_built_in_type(unit::TYPE, [("unit".into(), name.into())].into());
        Ok(())
    }

    /// Uses the built-in `address` type, unless there is no netmask or there are extra options.
    fn translate_address(&mut self) {
        let mut rest = self.member.parameters.clone();
        let Some((ip, mask)) = rest.remove("ip").zip(rest.remove("cidr_netmask")) else {
            return;
        };
        let mut translated = Parameters::from([("address".into(), format!("{ip}/{mask}"))]);
        translated.extend(rest.remove("nic").map(|nic| ("interface".into(), nic)));
        if rest.is_empty() && kinds::check(address::TYPE, &translated).is_ok() {
            self.member.parameters.clear();
            self.use_built_in_type(address::TYPE, translated);
        }
    }

    fn translate_guest(&mut self, is_live: bool) -> Result<(), String> {
        if (self.take_parameter("hypervisor")).is_some_and(|uri| uri != "qemu:///system") {
            return Err("only guests of qemu:///system are supported".to_owned());
        }
        let config = self.take_parameter("config").unwrap_or_default();
        let path = Path::new(&config);
        if self.draft.ignores_host || !path.is_absolute() || !path.is_file() {
            return Err(format!(
                "the guest's definition {config} is not on this host; run the import on a node \
                 that has it"
            ));
        }
        let text = text_file::read(path, Definition::FILE_BYTES_MAX).map_err(|why| why.message)?;
        let definition = Definition::parse(&text).map_err(|why| why.0)?;
        let mut translated = Parameters::from_iter(definition.parameters());
        translated.retain(|_, value| !value.is_empty());
        if let Some(transport) = self.take_parameter("migration_transport") {
            translated.insert(
                "uri".into(),
                format!("qemu+{transport}://{{address}}/system"),
            );
        }
        if !is_live {
            translated.insert("live".into(), "no".into());
        }
        self.use_built_in_type(vm::TYPE, translated);
        Ok(())
    }

    fn translate_promotable(&mut self, agent: Agent<'_>) -> Result<(), String> {
        match (agent.provider, agent.name) {
            ("linbit" | "heartbeat", "drbd") => self.translate_drbd(),
            ("heartbeat", "pgsql" | "pgsqlms") => self.translate_postgresql(),
            ("heartbeat", "redis") | ("heartbeat" | "pacemaker", "Stateful") => {
                self.member
                    .parameters
                    .insert("standbys".into(), "yes".into());
                self.note(
                    "a standby restarts when it is promoted, so it must keep its data on disk",
                );
                Ok(())
            }
            (_, name) => Err(format!(
                "of promotable clones, only DRBD, PostgreSQL and Redis are translated; {name} may \
                 work with standbys=yes if it reads no attributes of other nodes"
            )),
        }
    }

    fn translate_drbd(&mut self) -> Result<(), String> {
        if (self.take_parameter("drbdconf")).is_some_and(|path| path != "/etc/drbd.conf") {
            return Err("only the DRBD resources of /etc/drbd.conf can be taken over".to_owned());
        }
        let name = self.take_parameter("drbd_resource").unwrap_or_default();
        let query = || match self.draft.ignores_host {
            true => Err(Trouble("this host is ignored".into())),
            false => existing_parameters(MIRROR.name, &name),
        };
        let given = self.draft.drbd.get(&name).cloned().map(|(volume, minor)| {
            Parameters::from([
                ("volume".into(), volume),
                ("minor".into(), minor.to_string()),
            ])
        });
        let mut translated = given.map_or_else(query, Ok).map_err(|why| {
            format!("{why}; import on a node that has {name}, or pass --drbd {name}=VOLUME:MINOR")
        })?;
        self.note(format!(
            "{name} must use DRBD 8.4, and be connected, up to date and secondary on both nodes \
             when the file is applied"
        ));
        translated.insert("resource".into(), name);
        self.use_built_in_type(MIRROR.name, translated);
        Ok(())
    }

    fn translate_postgresql(&mut self) -> Result<(), String> {
        // Both agents have this default.
        let mut translated = Parameters::from([("data".into(), "/var/lib/pgsql/data".into())]);
        let pg_ctl = self.take_parameter("pgctl").unwrap_or_default();
        if let Some((programs, _)) = pg_ctl.rsplit_once('/') {
            translated.insert("programs".into(), programs.into());
        }
        // With `datadir`, `pgdata` is only the directory of the configuration files.
        if !self.parameter("datadir").is_empty()
            && let Some(directory) = self.take_parameter("pgdata")
        {
            translated.insert("config".into(), format!("{directory}/postgresql.conf"));
        }
        for (old, new) in [
            ("pgdata", "data"),
            ("datadir", "data"),
            ("bindir", "programs"),
            ("config", "config"),
            ("pgport", "port"),
            ("pgdba", "user"),
            ("system_user", "user"),
        ] {
            translated.extend(self.take_parameter(old).map(|value| (new.into(), value)));
        }
        self.translate_server_options(&mut translated);
        let programs = translated.get("programs").map_or("", String::as_str);
        let version = (programs.split(['/', '-', '.'])).find_map(|part| part.parse::<u32>().ok());
        let version = version.or_else(|| version_of_data_directory(translated.get("data")?));
        if let Some(version) = version.filter(|version| *version < POSTGRESQL_VERSION_MIN) {
            return Err(format!(
                "upgrade PostgreSQL {version} to {POSTGRESQL_VERSION_MIN} or later first"
            ));
        }
        self.translate_node_list();
        (self.member.parameters).retain(|name, _| !REPLICATION_PARAMETERS.contains(&name.as_str()));
        self.note(
            "replication becomes synchronous; before you apply the file, stop PostgreSQL and move \
             the standbys' data directories aside",
        );
        self.use_built_in_type(POSTGRESQL.name, translated);
        Ok(())
    }

    /// Reads `node_list`, which names the nodes that the agent `pgsql` replicates between.
    fn translate_node_list(&mut self) {
        let Some(list) = self.take_parameter("node_list") else {
            return;
        };
        let mut unlisted: Indexes = (0..self.draft.nodes.len()).collect();
        for name in list.split_whitespace() {
            let Some(node) = self.draft.node_named(name) else {
                return self.hold_for_review(format!(
                    "node_list has {name}, which is not a node; list the database's nodes in `only`"
                ));
            };
            unlisted.remove(&node);
        }
        self.member.unlisted = unlisted;
    }

    /// Translates the server's command line, which can choose another configuration or port.
    fn translate_server_options(&mut self, translated: &mut Parameters) {
        for name in ["start_opt", "start_opts"] {
            let options = self.take_parameter(name).unwrap_or_default();
            let mut words = options.split_whitespace();
            while let Some(option) = words.next() {
                let value = words.next().unwrap_or_default();
                let (parameter, value) = match (option, value.split_once('=')) {
                    ("-p", None) => ("port", value),
                    ("-c", Some(("config_file", path))) if path.starts_with('/') => {
                        ("config", path)
                    }
                    _ => {
                        self.hold_for_review(format!("move {name} into postgresql.conf"));
                        break;
                    }
                };
                translated.insert(parameter.to_owned(), value.to_owned());
            }
        }
    }

    /// Validates parameters against the agent's metadata, if the agent is installed on this host.
    /// Pacemaker accepts parameters that an agent does not declare, but `config apply` does not.
    pub(super) fn check_agent_parameters(&mut self) -> Result<(), String> {
        if self.draft.ignores_host {
            return Ok(());
        }
        let kind = &self.member.kind;
        let cached = self.draft.agents.entry(kind.clone());
        let Some(agent) = cached.or_insert_with(|| ocf::describe(kind).ok()) else {
            return Ok(());
        };
        let (declared, others): (Parameters, Parameters) = (self.member.parameters.clone())
            .into_iter()
            .partition(|(name, _)| agent.parameters.iter().any(|known| known.name == *name));
        agent.check(&declared).map_err(|why| why.0)?;
        for name in others.keys().filter(|name| *name != "standbys") {
            self.take_parameter(name);
            self.omit(format!("the installed agent has no parameter {name}"));
        }
        Ok(())
    }
}

/// Returns the major version in the path that PostgreSQL's packages give a data directory.
fn version_of_data_directory(path: &str) -> Option<u32> {
    let parents = ["/var/lib/postgresql/", "/var/lib/pgsql/"];
    let rest = parents.into_iter().find_map(|one| path.strip_prefix(one))?;
    rest.split(['/', '.']).next()?.parse().ok()
}
