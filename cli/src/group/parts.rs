//! Builds a new group's resources from the command line: disks, then addresses, then the services
//! that depend on them.

use super::guest::{NewGuest, vm_usage_error};
use super::mirrors::{self, Mirror};
use crate::client::host::Host;
use crate::client::settings::parse_name_value;
use crate::resource::validate_parameters;
use qctl_toolkit::common::exit::Failure;
use quorum_api::requests::{NewResource, Settings};
use quorum_core::data_disks::{VOLUME_GROUP, activates_volumes, attaches_disks};
use quorum_core::kinds::{MIRROR, POSTGRESQL, TypeFacts};
use quorum_core::nfs;
use quorum_resources::kinds::{COMMAND, address, filesystem, ocf, unit, vm, volume_group_of};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// The options of `qctl group create` that define resources.
#[derive(clap::Args, Debug)]
#[command(next_help_heading = "Resources, in start order")]
#[command(group = clap::ArgGroup::new("mounts").args(["disks", "volumes"]).multiple(true))]
pub(super) struct Parts {
    /// The fencing method that is set for the group.
    #[arg(skip)]
    pub(super) fencing_method: Option<quorum_core::fencing::FencingMethod>,
    /// An empty volume on two nodes for DRBD to mirror, and its mount point; `drbd:NAME:/MOUNT`
    /// takes over an existing mirror. Without a mount point, the volume is a disk of the virtual
    /// machine
    #[arg(long = "mirror", value_name = "VOLUME:/MOUNT", value_parser = parse_volume)]
    volumes: Vec<Disk>,
    /// With --mirror: reuse the volumes of a deleted group, and keep the data on NODE
    #[arg(long, value_name = "NODE", requires = "volumes")]
    from: Option<String>,
    /// Accept that the other node's volume is overwritten
    #[arg(long, requires = "from")]
    yes: bool,
    /// The mirrors of `volumes`, once they are planned.
    #[arg(skip)]
    mirrors: Vec<Mirror>,
    /// A shared disk and its mount point; `quorum:/srv/web` uses the free space of the quorum disk
    #[arg(long = "disk", value_name = "DISK:/MOUNT", value_parser = parse_disk)]
    disks: Vec<Disk>,
    /// Create this file system if the disk is empty
    #[arg(long, value_name = "TYPE", requires = "mounts")]
    format: Option<String>,
    /// The disks below a volume, separated by commas, where they cannot be derived; `none` turns
    /// fencing off, and for a virtual machine accepts storage that cannot be reserved
    #[arg(long, value_name = "DISK")]
    fence: Option<String>,
    /// An IP address or host name for the group's clients; the prefix length is optional in a
    /// network that the cluster knows
    #[arg(long = "address", value_name = "HOST[/PREFIX]")]
    pub(super) addresses: Vec<String>,
    /// Export a directory of a --disk with NFS on the first --address, such as
    /// `/srv/files/office:10.0.0.0/24`; may be repeated
    #[arg(long = "nfs", value_name = "DIRECTORY:CLIENTS[,OPTIONS]")]
    exports: Vec<String>,
    /// A PostgreSQL data directory, which is replicated to the other nodes, and parameters
    #[arg(long, value_names = ["DIRECTORY", "KEY=VALUE"], num_args = 1..)]
    #[arg(action = clap::ArgAction::Set)]
    postgresql: Vec<String>,
    /// A systemd unit
    #[arg(long = "service", value_name = "UNIT")]
    units: Vec<String>,
    /// A health check for the command, or else for the last unit: an HTTP or HTTPS URL,
    /// `tcp://HOST:PORT`, or a program's command line
    #[arg(long, value_name = "CHECK")]
    check: Option<String>,
    /// An OCF agent such as heartbeat:apache, and its parameters
    #[arg(long = "ocf", value_names = ["PROVIDER:TYPE", "KEY=VALUE"], num_args = 1..)]
    agent: Vec<String>,
    /// A virtual machine: a libvirt definition or the name of a guest of this host, and parameters
    #[arg(long, value_names = ["FILE", "KEY=VALUE"], num_args = 1..)]
    vm: Vec<String>,
    /// The guest of `--vm`, once it has been read.
    #[arg(skip)]
    pub(super) guest: Option<NewGuest>,
    /// Run the command as this user, with the user's groups and HOME (default: root)
    #[arg(long, value_name = "USER")]
    user: Option<String>,
    /// A file of NAME=VALUE lines for the command's environment, which each node must have
    #[arg(long, value_name = "FILE")]
    env_file: Option<String>,
    /// Give the command, or the only unit or agent, a secret as a variable or file; may be repeated
    #[arg(long = "secret", value_name = "[VARIABLE=]SECRET")]
    secrets: Vec<String>,
    /// The command's working directory (default: /)
    #[arg(long, value_name = "DIR")]
    directory: Option<String>,
    /// A command that stays in the foreground
    #[arg(last = true, value_name = "CMD")]
    command: Vec<String>,
}

#[derive(Clone, Debug)]
struct Disk {
    disk: String,
    /// The mount point. Empty for a mirror that a guest uses as a disk.
    mount_point: PathBuf,
}

fn parse_disk(text: &str) -> Result<Disk, String> {
    let parts = text.rsplit_once(":/");
    let (disk, at) = parts
        .ok_or("expected a mount point after the disk, such as /dev/disk/by-id/wwn-0x5:/srv/web")?;
    Ok(Disk {
        disk: disk.to_owned(),
        mount_point: Path::new("/").join(at),
    })
}

fn parse_volume(text: &str) -> Result<Disk, String> {
    parse_disk(text).or_else(|_| {
        Ok(Disk {
            disk: text.to_owned(),
            mount_point: PathBuf::new(),
        })
    })
}

impl Disk {
    fn is_mounted(&self) -> bool {
        self.mount_point.is_absolute()
    }
}

/// A resource that does not exist yet.
#[derive(Clone, PartialEq, Eq, Debug)]
struct PlannedResource {
    name: String,
    kind: String,
    parameters: Vec<(String, String)>,
    needs: Vec<String>,
}

impl PlannedResource {
    fn new(name: String, kind: &str, parameters: &[(&str, &str)]) -> Self {
        let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        Self {
            name,
            kind: kind.to_owned(),
            parameters: parameters.iter().map(owned).collect(),
            needs: Vec::new(),
        }
    }
}

/// Returns the name at `index` in a sequence such as `disk`, `disk2`, `disk3`.
fn numbered_name(name: &str, index: usize) -> String {
    match index {
        0 => name.to_owned(),
        _ => format!("{name}{}", index + 1),
    }
}

impl Parts {
    /// Chooses the devices of the mirrors, and their nodes.
    pub(super) fn plan_mirrors(
        &mut self,
        host: &Host,
        group: &str,
        settings: &mut Settings,
    ) -> Result<(), Failure> {
        let volumes: Vec<&str> = self.volumes.iter().map(|one| one.disk.as_str()).collect();
        if let Some(from) = self.from.as_ref().filter(|_| !self.yes) {
            let what = format!(
                "{group} would use the data on {from} and overwrite the other node's volume, even \
                 if that volume is newer"
            );
            return Err(Failure::usage(what, "to accept that, add --yes"));
        }
        self.mirrors = mirrors::assign_devices(host, group, &volumes, settings)?;
        for mirror in &mut self.mirrors {
            let from = self
                .from
                .iter()
                .map(|from| ("from".to_owned(), from.clone()));
            mirror.parameters.extend(from);
        }
        Ok(())
    }

    /// Reads the guest's definition and assigns the mirror devices to the guest. Call
    /// `plan_mirrors` first.
    pub(super) fn read_guest(&mut self, host: &Host) -> Result<(), Failure> {
        if let Some((source, words)) = self.vm.split_first() {
            self.guest = Some(NewGuest::read(host, source, words)?);
        }
        self.give_mirrors_to_guest()
    }

    fn give_mirrors_to_guest(&mut self) -> Result<(), Failure> {
        let running = self.guest.as_ref().filter(|guest| guest.is_running());
        let mirrors = self.volumes.iter();
        let mut new = mirrors.filter(|one| one.is_mounted() && !one.disk.starts_with("drbd:"));
        if let Some(volume) =
            running.and_then(|one| new.find(|it| one.definition.uses(&it.mount_point)))
        {
            let at = volume.mount_point.display();
            let message =
                format!("the guest is writing to files under {at}, which the mirror would hide");
            return Err(Failure::usage(message, "shut down the guest first"));
        }
        let volumes = self.volumes.iter().zip(&self.mirrors);
        for (volume, mirror) in volumes.filter(|(volume, _)| !volume.is_mounted()) {
            let (name, device) = (&volume.disk, format!("/dev/drbd{}", mirror.minor));
            if let Some(guest) = &mut self.guest {
                if guest.is_running() && guest.definition.uses(Path::new(name)) {
                    let message = format!("cannot mirror {name} while the guest is writing to it");
                    return Err(Failure::usage(message, "shut down the guest first"));
                }
                guest.definition = guest
                    .definition
                    .with_device(name, &device)
                    .map_err(vm_usage_error)?;
            }
            if !self
                .guest
                .iter()
                .any(|one| one.definition.uses(Path::new(&device)))
            {
                return Err(Failure::usage(
                    format!(
                        "the mirror of {name} has no mount point and is not a virtual machine disk"
                    ),
                    format!(
                        "--mirror {name}:/srv/web, or --vm with <source dev='{name}'/> in its definition"
                    ),
                ));
            }
        }
        Ok(())
    }

    /// Returns whether the group's data is replicated to other nodes.
    pub(super) fn is_replicated(&self) -> bool {
        let has_standbys = self.agent.iter().any(|word| word == "standbys=yes");
        !self.volumes.is_empty() || !self.postgresql.is_empty() || has_standbys
    }

    /// Returns the resources for each mirror and its file system. The file system needs no fencing,
    /// because DRBD locks out the other node.
    fn mirror_parts(&self) -> Vec<PlannedResource> {
        let mut parts = Vec::new();
        for (index, (volume, mirror)) in self.volumes.iter().zip(&self.mirrors).enumerate() {
            let mut below = PlannedResource::new(numbered_name("mirror", index), MIRROR.name, &[]);
            below.parameters.clone_from(&mirror.parameters);
            if !volume.is_mounted() {
                parts.push(below);
                continue;
            }
            let (device, at) = (
                format!("/dev/drbd{}", mirror.minor),
                volume.mount_point.to_string_lossy(),
            );
            let mut parameters = vec![("disk", device.as_str()), ("at", &at), ("fence", "none")];
            parameters.extend(self.format.as_deref().map(|format| ("format", format)));
            let name = numbered_name("disk", self.disks.len() + index);
            let mut part = PlannedResource::new(name, filesystem::TYPE, &parameters);
            part.needs = self.parent_mounts(volume);
            part.needs.push(below.name.clone());
            parts.extend([below, part]);
        }
        parts
    }

    /// Returns the file systems that contain the mount point of `disk`.
    fn parent_mounts(&self, disk: &Disk) -> Vec<String> {
        let others = self.disks.iter().chain(&self.volumes).enumerate();
        let above = others.filter(|(_, other)| {
            other.is_mounted()
                && disk.mount_point != other.mount_point
                && disk.mount_point.starts_with(&other.mount_point)
        });
        above
            .map(|(index, _)| numbered_name("disk", index))
            .collect()
    }

    /// Returns the resources to send to the service, with their dependencies. Validates their
    /// parameters as far as this machine can.
    pub(super) fn resources(&self) -> Result<Vec<NewResource>, Failure> {
        let parts = self.plan_resources()?;
        if parts.is_empty() {
            let next = "qctl group create web -- /usr/local/bin/web   (or --service, --ocf, --vm, --address, --disk)";
            return Err(Failure::usage("a group needs something to run", next));
        }
        let mut resources = Vec::new();
        for part in parts {
            let mut parameters = part.parameters.clone();
            parameters.retain(|(name, _)| name != quorum_core::secret::SETTING);
            if TypeFacts::of(&part.kind).is_guest() {
                parameters = crate::resource::split_settings(&part.kind, parameters).1;
            }
            validate_parameters(&part.name, &part.kind, &parameters, || {
                Ok(self.fencing_method)
            })?;
            let mut settings: Settings = part.parameters.into_iter().collect();
            if !part.needs.is_empty() {
                settings.insert("needs".into(), part.needs.join(","));
            }
            resources.push(NewResource {
                name: part.name,
                kind: part.kind,
                settings,
            });
        }
        if let Some(check) = &self.check {
            let mut all = resources.iter_mut();
            let checked = all.rfind(|one| TypeFacts::of(&one.kind).takes_health_check());
            let checked = checked.ok_or_else(|| {
                let next = "qctl group create web --service nginx --check http://localhost/";
                Failure::usage("--check needs --service or a command", next)
            })?;
            checked.settings.insert("check".into(), check.clone());
        }
        Ok(resources)
    }

    fn plan_resources(&self) -> Result<Vec<PlannedResource>, Failure> {
        let guest = self.guest()?;
        let provides_disks = |part: &PlannedResource| {
            // A volume on a mirror comes after it.
            let is_lowest = !self.disks.is_empty() || self.mirrors.is_empty();
            is_lowest && (activates_volumes(&part.kind) || attaches_disks(&part.kind))
        };
        let (agents, services): (Vec<_>, Vec<_>) =
            self.services()?.into_iter().partition(provides_disks);
        let mut disks = self.layers_below_disks(agents);
        let top = disks.last().map(|part| part.name.clone());
        disks.extend(self.disks(guest.as_ref()).into_iter().map(|mut part| {
            part.needs.extend(top.clone());
            part
        }));
        disks.extend(self.mirror_parts());
        let names =
            |parts: &[PlannedResource]| parts.iter().map(|part| part.name.clone()).collect();
        let below: Vec<String> = names(&disks);
        let server = self.nfs_server()?;
        let addresses = self.addresses.iter().skip(usize::from(server.is_some()));
        let addresses = addresses.enumerate().map(|(index, address)| {
            let name = numbered_name("address", index);
            let mut part = PlannedResource::new(name, address::TYPE, &[("address", address)]);
            part.needs.clone_from(&below);
            part
        });
        disks.extend(addresses);
        let below: Vec<String> = names(&disks);
        let services = services.into_iter().map(|mut part| {
            part.needs.clone_from(&below);
            part
        });
        disks.extend(services);
        disks.extend(server);
        disks.extend(guest);
        Ok(disks)
    }

    /// Returns the NFS server, which takes the first address.
    fn nfs_server(&self) -> Result<Option<PlannedResource>, Failure> {
        if self.exports.is_empty() {
            return Ok(None);
        }
        let Some(address) = self.addresses.first().filter(|_| !self.disks.is_empty()) else {
            return Err(Failure::usage(
                "--nfs needs --address, and a shared disk in --disk",
                "--address 10.0.0.51 --disk /dev/vg/files:/srv/files --nfs /srv/files/office:10.0.0.0/24",
            ));
        };
        let mounts = self.disks.iter();
        let mounts = Vec::from_iter(mounts.map(|one| one.mount_point.to_string_lossy())).join(",");
        let parameters = [("address", address.as_str()), ("mounts", &mounts)];
        let mut part = PlannedResource::new("nfs".into(), nfs::FACTS.name, &parameters);
        for (index, export) in self.exports.iter().enumerate() {
            let name = numbered_name(nfs::EXPORT_PREFIX, index);
            part.parameters.push((name, export.clone()));
        }
        let disks = 0..self.disks.len();
        part.needs = disks.map(|index| numbered_name("disk", index)).collect();
        Ok(Some(part))
    }

    /// Returns the resources that provide the devices of the file systems. Each needs the one before.
    fn layers_below_disks(&self, mut layers: Vec<PlannedResource>) -> Vec<PlannedResource> {
        // With `--fence`, version 0.1.3 accepted a volume that the hosts activate themselves.
        if layers.is_empty() && self.fence.is_none() {
            let groups = self
                .disks
                .iter()
                .filter_map(|one| volume_group_of(&one.disk));
            for (index, (name, uuid)) in BTreeSet::from_iter(groups).into_iter().enumerate() {
                layers.push(PlannedResource::new(
                    numbered_name("volumes", index),
                    VOLUME_GROUP.name,
                    &[("name", name.as_str()), ("uuid", uuid.as_str())],
                ));
            }
        }
        let mut below = None;
        for layer in &mut layers {
            layer.needs.extend(below.replace(layer.name.clone()));
        }
        layers
    }

    /// Returns the storage resources, each with its mount point or device.
    fn storage(&self) -> Vec<(String, PathBuf)> {
        let all = self.disks.iter().chain(&self.volumes).enumerate();
        let mounted = all.filter(|(_, disk)| disk.is_mounted());
        let mounted =
            mounted.map(|(index, disk)| (numbered_name("disk", index), disk.mount_point.clone()));
        let raw = self.volumes.iter().zip(&self.mirrors).enumerate();
        let raw = raw.filter(|(_, (volume, _))| !volume.is_mounted());
        let raw = raw.map(|(index, (_, mirror))| {
            (
                numbered_name("mirror", index),
                format!("/dev/drbd{}", mirror.minor).into(),
            )
        });
        mounted.chain(raw).collect()
    }

    /// Returns the guest's resource. It depends only on the resources that hold its storage,
    /// because dependencies prevent live migration.
    fn guest(&self) -> Result<Option<PlannedResource>, Failure> {
        let Some(guest) = &self.guest else {
            if self.fence.is_some() && self.disks.is_empty() {
                return Err(Failure::usage(
                    "--fence needs --disk or --vm",
                    "qctl group create --help",
                ));
            }
            return Ok(None);
        };
        let mut storage = self.storage();
        storage.retain(|(_, at)| guest.definition.uses(at));
        let mut part = PlannedResource::new(vm::TYPE.to_owned(), vm::TYPE, &[]);
        part.parameters = guest.definition.parameters();
        part.parameters.retain(|(_, value)| !value.is_empty());
        if !storage.is_empty() {
            let within: Vec<_> = storage.iter().map(|(_, at)| at.to_string_lossy()).collect();
            part.parameters.push(("within".into(), within.join(",")));
        }
        let fence = match &self.fence {
            Some(fence) if self.disks.is_empty() => Some(fence.as_str()),
            // The disks in `--fence` belong to the group's file systems, not to the guest.
            Some(fence) if fence.split(',').any(|one| one == "none") => {
                vm::needs_waiver(&part.parameters.iter().cloned().collect()).then_some("none")
            }
            Some(_) | None => None,
        };
        part.parameters
            .extend(fence.map(|fence| ("fence".into(), fence.to_owned())));
        part.parameters.extend(guest.settings.iter().cloned());
        part.needs = storage.into_iter().map(|(name, _)| name).collect();
        Ok(Some(part))
    }

    /// Returns the file system resources. A nested mount depends on its parent. If `--fence none`
    /// is needed for the guest, it does not apply to the file systems.
    fn disks(&self, guest: Option<&PlannedResource>) -> Vec<PlannedResource> {
        let guest_has_waiver =
            guest.is_some_and(|guest| guest.parameters.contains(&("fence".into(), "none".into())));
        let named = self.fence.iter().flat_map(|fence| fence.split(','));
        let named: Vec<&str> = named
            .filter(|one| !guest_has_waiver || *one != "none")
            .collect();
        let fence = Some(named.join(",")).filter(|fence| !fence.is_empty());
        let disks = self.disks.iter().enumerate();
        disks
            .map(|(index, disk)| {
                let at = disk.mount_point.to_string_lossy();
                let mut parameters = vec![("disk", disk.disk.as_str()), ("at", &at)];
                parameters.extend(self.format.as_deref().map(|format| ("format", format)));
                parameters.extend(fence.as_deref().map(|fence| ("fence", fence)));
                let mut part = PlannedResource::new(
                    numbered_name("disk", index),
                    filesystem::TYPE,
                    &parameters,
                );
                part.needs = self.parent_mounts(disk);
                part
            })
            .collect()
    }

    fn services(&self) -> Result<Vec<PlannedResource>, Failure> {
        let units = self.units.iter().enumerate();
        let mut services: Vec<PlannedResource> = units
            .map(|(index, unit)| {
                PlannedResource::new(
                    numbered_name("service", index),
                    unit::TYPE,
                    &[("unit", unit)],
                )
            })
            .collect();
        for word in &self.agent {
            // A word without "=" starts the next agent.
            if let Ok((name, value)) = parse_name_value(word) {
                let agent = services
                    .last_mut()
                    .filter(|part| TypeFacts::of(&part.kind).is_agent());
                let agent = agent.ok_or_else(|| {
                    let text = format!("{word} must follow the agent that it applies to");
                    Failure::usage(
                        text,
                        "--ocf heartbeat:apache configfile=/srv/web/apache.conf",
                    )
                })?;
                agent.parameters.push((name, value));
            } else {
                let name = word.rsplit(':').next().unwrap_or(word).to_lowercase();
                let is_taken =
                    |part: &&PlannedResource| part.name.trim_end_matches(char::is_numeric) == name;
                let name = numbered_name(&name, services.iter().filter(is_taken).count());
                services.push(PlannedResource::new(
                    name,
                    &format!("{}:{word}", ocf::TYPE),
                    &[],
                ));
            }
        }
        if let Some((data, words)) = self.postgresql.split_first() {
            let mut part =
                PlannedResource::new("postgresql".into(), POSTGRESQL.name, &[("data", data)]);
            let wrong = |why| Failure::usage(why, "--postgresql /srv/db port=5433");
            for word in words {
                part.parameters.push(parse_name_value(word).map_err(wrong)?);
            }
            services.push(part);
        }
        let launch = [
            ("user", &self.user),
            ("env_file", &self.env_file),
            ("directory", &self.directory),
        ];
        let mut launch = launch
            .into_iter()
            .filter_map(|(name, value)| Some((name, value.as_deref()?)));
        if !self.command.is_empty() {
            let command = super::scripts::encode_command(&self.command)?;
            let name = numbered_name("service", self.units.len());
            let mut parameters = vec![("command", command.as_str())];
            parameters.extend(launch);
            services.push(PlannedResource::new(name, COMMAND, &parameters));
        } else if let Some((name, _)) = launch.next() {
            return Err(Failure::usage(
                format!(
                    "--{} applies only to a command after --",
                    name.replace('_', "-")
                ),
                "for a unit, set User=, EnvironmentFile= or WorkingDirectory= in its file",
            ));
        }
        self.attach_secrets(&mut services)?;
        Ok(services)
    }

    /// Gives the secrets to the command, or else to the only service.
    fn attach_secrets(&self, services: &mut [PlannedResource]) -> Result<(), Failure> {
        let receiver = match services {
            _ if self.secrets.is_empty() => return Ok(()),
            [only] => only,
            [.., command] if !self.command.is_empty() => command,
            _ => {
                return Err(Failure::usage(
                    "--secret needs a command after --, or exactly one --service or --ocf",
                    "for other resources: qctl resource set GROUP.RESOURCE use_secrets=SECRET",
                ));
            }
        };
        let setting = (quorum_core::secret::SETTING.into(), self.secrets.join(","));
        receiver.parameters.push(setting);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::{Host, Mirror, Parts};
    use clap::Parser;
    use test_support::Scratch;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        parts: Parts,
    }

    /// Parses `line` and formats each resource as `name kind needs`.
    fn parse_resources(line: &str) -> Vec<String> {
        let words = ["group"].into_iter().chain(line.split(' '));
        let line = Line::try_parse_from(words).unwrap_or_else(|why| panic!("{why}"));
        let parts = line
            .parts
            .plan_resources()
            .unwrap_or_else(|why| panic!("{}", why.message));
        let describe = |part: super::PlannedResource| {
            let needs = part.needs.join(",");
            format!("{} {} {needs}", part.name, part.kind)
        };
        parts.into_iter().map(describe).collect()
    }

    #[test]
    fn disks_come_before_addresses_and_services_come_last() {
        let line = "--service nginx --address 10.0.0.50/24 --disk quorum:/srv/web --format ext4";
        assert_eq!(
            parse_resources(line),
            [
                "disk filesystem ",
                "address address disk",
                "service unit disk,address"
            ]
        );
        assert_eq!(parse_resources("-- sleep 1"), ["service command "]);
    }

    #[test]
    fn an_nfs_server_takes_the_first_address() {
        let line = "--address 10.0.0.51/24 --disk /dev/a:/srv --nfs /srv/a:10.0.0.0/24";
        assert_eq!(parse_resources(line), ["disk filesystem ", "nfs nfs disk"]);
        assert_eq!(
            parse_resources(&format!("{line} --address 10.0.0.52/24")),
            ["disk filesystem ", "address address disk", "nfs nfs disk"]
        );
    }

    #[test]
    fn storage_agents_come_before_their_users() {
        assert_eq!(
            parse_resources("--ocf heartbeat:ZFS pool=tank -- sleep 1"),
            ["zfs ocf:heartbeat:ZFS ", "service command zfs"]
        );
        assert_eq!(
            parse_resources("--disk /dev/vg/lv:/srv --ocf heartbeat:LVM-activate vgname=vg"),
            [
                "lvm-activate ocf:heartbeat:LVM-activate ",
                "disk filesystem lvm-activate"
            ]
        );
    }

    #[test]
    fn mirrored_guest_depends_on_its_storage_and_needs_no_waiver() {
        let file = Scratch::vacant();
        let guest_of = |mirror: &str, source: &str| {
            let disk = format!("<devices><disk><source {source}/></disk></devices>");
            let xml =
                format!("<domain type='kvm'><name>web</name><memory>4096</memory>{disk}</domain>");
            std::fs::write(&file, xml).unwrap();
            let line =
                Line::try_parse_from(["group", "--mirror", mirror, "--vm", file.to_str().unwrap()]);
            let mut parts = line.unwrap().parts;
            let (minor, parameters) = (100, Vec::new());
            parts.mirrors = vec![Mirror { minor, parameters }];
            parts
                .read_guest(&Host::default())
                .map_err(|why| why.message)?;
            let guest = parts.guest().map_err(|why| why.message)?.unwrap();
            let parameters = guest.parameters.into_iter().collect();
            super::vm::check_change(None, &parameters).unwrap();
            assert!(!parameters["definition"].contains("/dev/vg/web"));
            Ok::<_, String>(format!(
                "{} {}",
                guest.needs.join(","),
                parameters["within"]
            ))
        };
        let image = "file='/srv/web/web.img'";
        assert_eq!(
            guest_of("/dev/vg/web:/srv/web", image).unwrap(),
            "disk /srv/web"
        );
        assert_eq!(
            guest_of("/dev/vg/web", "dev='/dev/vg/web'").unwrap(),
            "mirror /dev/drbd100"
        );
        assert!(
            guest_of("/dev/vg/web", image)
                .unwrap_err()
                .contains("no mount point")
        );
    }

    #[test]
    fn nested_mount_needs_its_parent_and_agents_take_parameters() {
        let line = "--disk /dev/b:/srv/web/data --disk /dev/a:/srv --ocf heartbeat:apache a=1 b=2";
        assert_eq!(
            parse_resources(line),
            [
                "disk filesystem disk2",
                "disk2 filesystem ",
                "apache ocf:heartbeat:apache disk,disk2"
            ]
        );
    }
}
