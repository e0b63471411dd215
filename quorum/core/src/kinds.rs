//! The facts about each resource type on which the cluster's decisions depend.
//!
//! Code looks facts up with [`TypeFacts::of`] instead of comparing type names. The table of types
//! in `quorum-resources` embeds these entries, and adds the details that only a host needs.
//!
//! Nodes of different versions must reach the same decisions from the same database. Once a
//! resource type is released, its facts can therefore change only with a new protocol level.

use crate::conditions::Probe;
use crate::fencing_method::FencingMethod;
use std::collections::BTreeMap;
use std::net::IpAddr;

/// The facts about one resource type. There are no defaults, so each type must state every fact.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TypeFacts {
    /// The type's name. For OCF resources, the agent's name is appended to it.
    pub name: &'static str,
    /// What runs a resource of this type.
    pub runtime: Runtime,
    pub(crate) role: Role,
    pub(crate) fencing: Fencing,
    pub(crate) replication: Replication,
    /// The parameter that holds the client-facing IP address.
    pub address_parameter: Option<&'static str>,
    pub(crate) claims: &'static [Claim],
    pub(crate) needs: &'static TypeNeeds,
}

/// What runs a resource.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Runtime {
    /// The monitor starts the operator's command directly, without a worker.
    Monitor,
    /// A worker runs built-in code.
    Worker,
    /// systemd runs the service that the parameter `unit` names.
    Systemd,
    /// systemd runs the timer that the parameter `unit` names, and the timer's service.
    Timer,
    /// A hypervisor runs a guest, which can migrate.
    Hypervisor,
    /// A worker calls an OCF agent.
    Agent,
    /// A worker calls a third-party program.
    Program,
}

/// The purpose of a resource in its group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Role {
    Service,
    /// An address or a volume that services need.
    Infrastructure,
    /// Infrastructure that flushes cached data to disk when it stops.
    FileSystem,
    /// A connection to a storage server, of which each node can have its own.
    Connection,
}

/// How a node is prevented from writing to a resource's shared storage after it has lost the
/// resource.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Fencing {
    /// The resource is not known to write to shared storage.
    NotNeeded,
    /// A disk reservation, unless the parameter `fence` lists `none`.
    Reservation,
    /// Nothing prevents the node from writing.
    Missing,
    /// The kernel or a daemon does the work, and continues until the node is switched off.
    PowerOff,
    /// A hypervisor does the work. The node pauses it, but does not know where it writes.
    Pause,
}

/// How the nodes of a group keep copies of a resource's data.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Replication {
    Never,
    /// Third-party code replicates the data, if the `standbys` parameter is `yes`.
    Optional,
    /// As a block device on two nodes.
    Blocks,
    /// The primary streams a log to any number of standbys.
    Log,
}

/// An object that only one resource may use. A variant's string is a parameter name, and that
/// parameter's value identifies the object.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Claim {
    Unit(&'static str),
    Timer(&'static str),
    /// The service in the parameter `service`, or else the one that is named after this timer.
    TimerService(&'static str),
    Guest(&'static str),
    MountPoint(&'static str),
    DataDirectory(&'static str),
    /// The TCP port in the parameter `port`.
    Port(DefaultPort),
}

/// The TCP port of a resource without the parameter `port`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum DefaultPort {
    None,
    Fixed(u16),
    /// A base port plus the value of a parameter.
    Offset(u16, &'static str),
}

/// A program that stays in the foreground.
pub const COMMAND: TypeFacts = TypeFacts {
    name: "command",
    runtime: Runtime::Monitor,
    role: Role::Service,
    fencing: Fencing::NotNeeded,
    replication: Replication::Never,
    address_parameter: None,
    claims: &[],
    needs: &TypeNeeds {
        running: "its process runs, and its health check passes",
        takeover: "its user, its files and its programs exist",
        probes: &[],
    },
};

/// The values of `fstype` for which several nodes can mount the same source without a lock manager.
const SHAREABLE_FILE_SYSTEMS: [&str; 9] = [
    "ceph",
    "cifs",
    "glusterfs",
    "lustre",
    "nfs",
    "nfs4",
    "none",
    "smb3",
    "tmpfs",
];

/// The parameters that say as whom, with what environment and where a command runs.
pub const LAUNCH_PARAMETERS: [&str; 3] = ["user", "env_file", "directory"];

/// The beginning of a timer's message when its job has failed.
pub const RUN_FAILED_PREFIX: &str = "the last run failed";

/// The beginning of a timer's message when systemd will not start its job.
pub const NO_RUN_PREFIX: &str = "no run is scheduled";

/// An IP address that moves with its group.
pub const ADDRESS: TypeFacts = TypeFacts {
    name: "address",
    runtime: Runtime::Worker,
    role: Role::Infrastructure,
    fencing: Fencing::NotNeeded,
    replication: Replication::Never,
    address_parameter: Some("address"),
    claims: &[],
    needs: &TypeNeeds {
        running: "the address is on its interface",
        takeover: "an interface on its network has a link",
        probes: &[Probe::Interfaces],
    },
};

/// A TCP port for a load balancer's health checks.
pub const PROBE: TypeFacts = TypeFacts {
    name: "probe",
    runtime: Runtime::Worker,
    role: Role::Service,
    fencing: Fencing::NotNeeded,
    replication: Replication::Never,
    address_parameter: None,
    claims: &[Claim::Port(DefaultPort::None)],
    needs: &TypeNeeds {
        running: "its port is open",
        takeover: "its parameters are valid",
        probes: &[],
    },
};

/// An OCF agent. [`TypeFacts::of`] refines this entry for well-known agents.
pub const OCF: TypeFacts = TypeFacts {
    name: "ocf",
    runtime: Runtime::Agent,
    role: Role::Service,
    fencing: Fencing::NotNeeded,
    replication: Replication::Optional,
    address_parameter: None,
    claims: &[],
    needs: &TypeNeeds {
        running: "the agent's `monitor` succeeds",
        takeover: "the agent exists, accepts the parameters and finds its software",
        probes: &[Probe::Interfaces, Probe::DataPaths, Probe::Copy],
    },
};

/// A third-party type.
pub const PROGRAM: TypeFacts = TypeFacts {
    name: "program",
    runtime: Runtime::Program,
    role: Role::Service,
    fencing: Fencing::NotNeeded,
    replication: Replication::Optional,
    address_parameter: None,
    claims: &[],
    needs: &TypeNeeds {
        running: "the program's `check` succeeds",
        takeover: "the program and the files that it requires exist",
        probes: &[Probe::Copy],
    },
};

/// A file system on a shared disk.
pub const FILESYSTEM: TypeFacts = TypeFacts {
    name: "filesystem",
    runtime: Runtime::Worker,
    role: Role::FileSystem,
    fencing: Fencing::Reservation,
    replication: Replication::Never,
    address_parameter: None,
    claims: &[Claim::MountPoint("at")],
    needs: &TypeNeeds {
        running: "it is mounted, and writable if it should be",
        takeover: "its names lead to its disks, and the host could mount them",
        probes: &[Probe::DataPaths],
    },
};

/// An LVM volume group on shared disks.
pub(crate) const VOLUME_GROUP: TypeFacts = TypeFacts {
    name: "volume-group",
    runtime: Runtime::Worker,
    role: Role::Infrastructure,
    fencing: Fencing::NotNeeded,
    replication: Replication::Never,
    address_parameter: None,
    claims: &[],
    needs: &TypeNeeds {
        running: "its volumes are active",
        takeover: "LVM could activate it on its recorded disks",
        probes: &[Probe::DataPaths],
    },
};

/// A kernel NFS server with an address of its own.
pub(crate) const NFS: TypeFacts = TypeFacts {
    name: "nfs",
    runtime: Runtime::Worker,
    role: Role::Service,
    fencing: Fencing::NotNeeded,
    replication: Replication::Never,
    address_parameter: Some("address"),
    claims: &[],
    needs: &TypeNeeds {
        running: "its address is up, and it answers NFS requests",
        takeover: "its modules and programs exist, and its interface has a link",
        probes: &[Probe::Interfaces],
    },
};

/// A DRBD volume.
pub const MIRROR: TypeFacts = TypeFacts {
    name: "mirror",
    runtime: Runtime::Worker,
    role: Role::Service,
    fencing: Fencing::NotNeeded,
    replication: Replication::Blocks,
    address_parameter: None,
    claims: &[Claim::Port(DefaultPort::Offset(7700, "minor"))],
    needs: &TypeNeeds {
        running: "DRBD is primary, and has current data",
        takeover: "DRBD can use the volume",
        probes: &[Probe::Copy],
    },
};

/// A PostgreSQL server with standbys.
pub const POSTGRESQL: TypeFacts = TypeFacts {
    name: "postgresql",
    runtime: Runtime::Worker,
    role: Role::Service,
    fencing: Fencing::NotNeeded,
    replication: Replication::Log,
    address_parameter: None,
    claims: &[
        Claim::DataDirectory("data"),
        Claim::Port(DefaultPort::Fixed(5432)),
    ],
    needs: &TypeNeeds {
        running: "the server runs as the primary",
        takeover: "its programs and its user exist",
        probes: &[Probe::Copy],
    },
};

/// A systemd service.
pub const UNIT: TypeFacts = TypeFacts {
    name: "unit",
    runtime: Runtime::Systemd,
    role: Role::Service,
    fencing: Fencing::NotNeeded,
    replication: Replication::Never,
    address_parameter: None,
    claims: &[Claim::Unit("unit")],
    needs: &TypeNeeds {
        running: "the service is active, and its health check passes",
        takeover: "the unit, its programs, its user and cgroup 2 exist",
        probes: &[],
    },
};

/// A systemd timer, with the service that it starts.
pub const TIMER: TypeFacts = TypeFacts {
    name: "timer",
    runtime: Runtime::Timer,
    role: Role::Service,
    fencing: Fencing::NotNeeded,
    replication: Replication::Never,
    address_parameter: None,
    claims: &[Claim::Timer("unit"), Claim::TimerService("unit")],
    needs: &TypeNeeds {
        running: "the timer is active",
        takeover: "the timer, its service and cgroup 2 exist",
        probes: &[],
    },
};

/// A virtual machine.
pub const VM: TypeFacts = TypeFacts {
    name: "vm",
    runtime: Runtime::Hypervisor,
    role: Role::Service,
    fencing: Fencing::Reservation,
    replication: Replication::Never,
    address_parameter: None,
    claims: &[Claim::Guest("name")],
    needs: &TypeNeeds {
        running: "the guest runs",
        takeover: "the host has what the definition names",
        probes: &[Probe::DataPaths, Probe::Guests],
    },
};

/// The facts assumed for a type that this version does not know.
const UNKNOWN_TYPE_FACTS: TypeFacts = TypeFacts {
    name: "",
    runtime: Runtime::Worker,
    role: Role::Service,
    fencing: Fencing::NotNeeded,
    replication: Replication::Never,
    address_parameter: None,
    claims: &[],
    needs: &TypeNeeds {
        running: "",
        takeover: "",
        probes: &[],
    },
};

/// All built-in types.
pub const ALL: &[TypeFacts] = &[
    COMMAND,
    ADDRESS,
    PROBE,
    OCF,
    PROGRAM,
    FILESYSTEM,
    MIRROR,
    POSTGRESQL,
    UNIT,
    TIMER,
    VM,
    VOLUME_GROUP,
    NFS,
];

/// What a resource makes out of disks. Each field is the name of a parameter.
pub(crate) enum Volume {
    Group {
        name: &'static str,
    },
    Crypt {
        device: &'static str,
        name: &'static str,
    },
    Array {
        config: &'static str,
        device: &'static str,
    },
    Pool {
        name: &'static str,
    },
}

/// Returns what a type activates on the group's disks.
pub(crate) fn volume_of(kind: &str) -> Option<Volume> {
    if kind == VOLUME_GROUP.name {
        return Some(Volume::Group { name: "name" });
    }
    volume_of_agent(kind.strip_prefix("ocf:heartbeat:")?)
}

/// The table of storage agents, for both the cluster and the Pacemaker importer.
fn volume_of_agent(name: &str) -> Option<Volume> {
    Some(match name {
        "LVM" => Volume::Group { name: "volgrpname" },
        "LVM-activate" => Volume::Group { name: "vgname" },
        "crypt" => Volume::Crypt {
            device: "encrypted_dev",
            name: "crypt_dev",
        },
        "Raid1" => Volume::Array {
            config: "raidconf",
            device: "raiddev",
        },
        "mdraid" => Volume::Array {
            config: "mdadm_conf",
            device: "md_dev",
        },
        "ZFS" => Volume::Pool { name: "pool" },
        _ => return None,
    })
}

/// Returns the facts about an OCF agent, which is named `PROVIDER:AGENT`.
fn ocf_agent_facts(agent: &str) -> TypeFacts {
    match agent.strip_prefix("heartbeat:").unwrap_or_default() {
        "Filesystem" => TypeFacts {
            role: Role::FileSystem,
            fencing: Fencing::Missing,
            ..OCF
        },
        "IPaddr2" => TypeFacts {
            role: Role::Infrastructure,
            address_parameter: Some("ip"),
            ..OCF
        },
        "IPaddr" | "IPv6addr" | "lvmlockd" => TypeFacts {
            role: Role::Infrastructure,
            ..OCF
        },
        name if volume_of_agent(name).is_some() => TypeFacts {
            role: Role::Infrastructure,
            ..OCF
        },
        "iscsi" => TypeFacts {
            role: Role::Connection,
            ..OCF
        },
        "SAPDatabase" | "docker" | "docker-compose" | "exportfs" | "iSCSILogicalUnit"
        | "iSCSITarget" | "nfsserver" | "nvmet-namespace" | "nvmet-port" | "nvmet-subsystem"
        | "oraasm" | "podman" => TypeFacts {
            fencing: Fencing::PowerOff,
            ..OCF
        },
        "Xen" => TypeFacts {
            fencing: Fencing::Pause,
            ..OCF
        },
        _ => OCF,
    }
}

impl TypeFacts {
    /// Looks up a type as the database stores it, such as `address` or `ocf:heartbeat:apache`. An
    /// unknown type counts as a plain service.
    #[must_use]
    pub fn of(kind: &str) -> Self {
        match kind.strip_prefix("ocf:") {
            Some(agent) => ocf_agent_facts(agent),
            // Without an agent, this name is not a type.
            None if kind == OCF.name => UNKNOWN_TYPE_FACTS,
            None => Self::named(kind),
        }
    }

    /// Looks up a type by the part before its first colon, so that `vm:send` counts as `vm`.
    #[must_use]
    pub fn of_family(kind: &str) -> Self {
        Self::named(kind.split(':').next().unwrap_or_default())
    }

    fn named(name: &str) -> Self {
        *ALL.iter()
            .find(|facts| facts.name == name)
            .unwrap_or(&UNKNOWN_TYPE_FACTS)
    }

    /// Returns whether the resource does a group's work, unlike an address or a volume.
    #[must_use]
    pub const fn is_service(&self) -> bool {
        matches!(self.role, Role::Service)
    }

    /// Returns whether the type's role lets a resource be active on several nodes at once.
    pub(crate) fn is_shareable(&self, parameters: &BTreeMap<String, String>) -> bool {
        let fstype = parameters.get("fstype").map_or("", String::as_str);
        match self.role {
            Role::Service => self.fencing != Fencing::Pause,
            Role::Connection => true,
            Role::Infrastructure => false,
            Role::FileSystem => self.is_agent() && SHAREABLE_FILE_SYSTEMS.contains(&fstype),
        }
    }

    /// Returns whether the monitor starts the resource directly, without a worker.
    #[must_use]
    pub const fn is_command(&self) -> bool {
        matches!(self.runtime, Runtime::Monitor)
    }

    /// Returns whether `parameter` holds a floating address in the form `IP/LENGTH`.
    #[must_use]
    pub fn takes_address_with_prefix(&self, parameter: &str) -> bool {
        self.address_parameter == Some(parameter) && !self.is_agent()
    }

    /// Returns whether the resource is a virtual machine.
    #[must_use]
    pub const fn is_guest(&self) -> bool {
        matches!(self.runtime, Runtime::Hypervisor)
    }

    /// Returns whether the resource is a systemd timer.
    #[must_use]
    pub const fn is_timer(&self) -> bool {
        matches!(self.runtime, Runtime::Timer)
    }

    /// Returns whether the resource is a systemd service.
    #[must_use]
    pub const fn is_systemd_unit(&self) -> bool {
        matches!(self.runtime, Runtime::Systemd)
    }

    /// Returns whether the resource can have a health check.
    #[must_use]
    pub fn takes_health_check(&self) -> bool {
        [COMMAND.name, UNIT.name].contains(&self.name)
    }

    /// Returns whether a third party defines the type's parameters.
    pub(crate) const fn is_third_party(&self) -> bool {
        matches!(self.runtime, Runtime::Agent | Runtime::Program)
    }

    /// Returns whether a resource with these parameters writes to storage without reserving it.
    pub(crate) fn is_unfenced(&self, parameters: &BTreeMap<String, String>) -> bool {
        match self.fencing {
            Fencing::Reservation => parameters
                .get("fence")
                .is_some_and(|fence| fence.split(',').any(|one| one.trim() == "none")),
            Fencing::Missing | Fencing::Pause => true,
            Fencing::NotNeeded | Fencing::PowerOff => false,
        }
    }

    /// Returns whether the type is accepted only with certain fencing methods, because freezing the
    /// group's processes does not stop its work.
    #[must_use]
    pub const fn works_outside_group(&self) -> bool {
        matches!(self.fencing, Fencing::PowerOff | Fencing::Pause)
    }

    /// Returns whether the type works outside its group, and `method` makes it acceptable.
    ///
    /// A watchdog never does, because it resets no node whose processes are frozen. Nor does
    /// `auto`, which is `None` and can fall back to the lease unnoticed.
    #[must_use]
    pub const fn is_allowed_by(&self, method: Option<FencingMethod>) -> bool {
        match method {
            Some(FencingMethod::Power) => self.works_outside_group(),
            Some(FencingMethod::Lease) => matches!(self.fencing, Fencing::Pause),
            Some(FencingMethod::Watchdog) | None => false,
        }
    }

    /// Returns whether an OCF agent runs the resource.
    #[must_use]
    pub const fn is_agent(&self) -> bool {
        matches!(self.runtime, Runtime::Agent)
    }

    /// Returns whether the resource is a block device that is kept on two nodes.
    #[must_use]
    pub const fn is_mirrored(&self) -> bool {
        matches!(self.replication, Replication::Blocks)
    }

    /// Returns whether the group settings `strict`, `acks` and `async` apply.
    #[must_use]
    pub(crate) const fn has_replication_modes(&self) -> bool {
        matches!(self.replication, Replication::Log)
    }

    /// Returns whether the type records marks: points in the data's history that reveal whether a
    /// copy was rolled back or replaced.
    #[must_use]
    pub const fn marks_copies(&self) -> bool {
        matches!(self.replication, Replication::Blocks | Replication::Log)
    }
}

/// What must hold for the resources of one type.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TypeNeeds {
    /// What the monitor checks while the resource runs.
    pub running: &'static str,
    /// What [`Probe::Prerequisites`] checks on every node that may take the resource over.
    pub takeover: &'static str,
    /// The probes on which a takeover depends, except those that concern all types.
    pub probes: &'static [Probe],
}

impl TypeNeeds {
    /// Returns what a type declares.
    #[must_use]
    pub const fn of(facts: &TypeFacts) -> &'static Self {
        facts.needs
    }
}

/// Returns the client-facing IP address of a resource, if its type has one.
#[must_use]
pub fn client_address(kind: &str, parameters: &BTreeMap<String, String>) -> Option<IpAddr> {
    let typed = parameters.get(TypeFacts::of(kind).address_parameter?)?;
    typed.split('/').next()?.parse().ok()
}
