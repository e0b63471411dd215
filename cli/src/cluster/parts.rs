//! What a new group is made of, as people type it: disks, then addresses, then the services on them.

use super::config::pair;
use super::host::Host;
use super::mirrors::{self, Mirror};
use super::resource::check;
use crate::exit::Failure;
use quorum::service::requests::{NewResource, Settings};
use quorum_core::migration::GUEST;
use std::path::{Path, PathBuf};

/// The options of `qctl group create` that make resources.
#[derive(clap::Args, Debug)]
#[command(next_help_heading = "What it runs, in this order")]
#[command(group = clap::ArgGroup::new("mounts").args(["disks", "volumes"]).multiple(true))]
pub(super) struct Parts {
    /// An empty volume on two nodes, which DRBD mirrors, and its mount point; `drbd:NAME:/MOUNT` takes a mirror over
    #[arg(long = "mirror", value_name = "VOLUME:/MOUNT", value_parser = disk)]
    volumes: Vec<Disk>,
    /// With --mirror: the volumes are those of a deleted group, and this node's data is kept
    #[arg(long, value_name = "NODE", requires = "volumes")]
    from: Option<String>,
    /// Accept that the other node's volume is overwritten
    #[arg(long, requires = "from")]
    yes: bool,
    /// The mirrors of those volumes, once they are planned.
    #[arg(skip)]
    mirrors: Vec<Mirror>,
    /// A shared disk and its mount point; `quorum:/srv/web` uses the free space of the quorum disk
    #[arg(long = "disk", value_name = "DISK:/MOUNT", value_parser = disk)]
    disks: Vec<Disk>,
    /// Create this file system if the disk is empty
    #[arg(long, value_name = "TYPE", requires = "mounts")]
    format: Option<String>,
    /// For a volume: the disk below it, which is reserved to fence other nodes; `none` turns fencing off, as the image file of a virtual machine requires
    #[arg(long, value_name = "DISK")]
    fence: Option<String>,
    /// An IP address for its clients
    #[arg(long = "address", value_name = "IP/PREFIX")]
    addresses: Vec<String>,
    /// A PostgreSQL data directory, which is replicated to the other nodes, and parameters
    #[arg(long, value_names = ["DIRECTORY", "KEY=VALUE"], num_args = 1..)]
    #[arg(action = clap::ArgAction::Set)]
    postgresql: Vec<String>,
    /// A systemd unit
    #[arg(long = "service", value_name = "UNIT")]
    units: Vec<String>,
    /// An OCF agent such as heartbeat:apache, and its parameters
    #[arg(long = "ocf", value_names = ["PROVIDER:TYPE", "KEY=VALUE"], num_args = 1..)]
    agent: Vec<String>,
    /// A virtual machine: a libvirt definition or the name of a guest of this host, and parameters
    #[arg(long, value_names = ["FILE", "KEY=VALUE"], num_args = 1..)]
    pub(super) vm: Vec<String>,
    /// A command that stays in the foreground
    #[arg(last = true, value_name = "CMD")]
    command: Vec<String>,
}

#[derive(Clone, Debug)]
struct Disk {
    disk: String,
    at: PathBuf,
}

fn disk(text: &str) -> Result<Disk, String> {
    let parts = text.rsplit_once(":/");
    let (disk, at) =
        parts.ok_or("where it is mounted belongs behind it: /dev/disk/by-id/wwn-0x5:/srv/web")?;
    Ok(Disk {
        disk: disk.to_owned(),
        at: Path::new("/").join(at),
    })
}

/// A resource that does not exist yet.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Part {
    name: String,
    kind: String,
    parameters: Vec<(String, String)>,
    needs: Vec<String>,
}

impl Part {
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

/// `disk`, `disk2`, `disk3`.
fn numbered(name: &str, index: usize) -> String {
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
                "{group} would run on the data on {from}, and the other node's volume would be \
                 overwritten with it, even if that is newer"
            );
            return Err(Failure::usage(what, "to accept that, add --yes"));
        }
        self.mirrors = mirrors::plan(host, group, &volumes, settings)?;
        for mirror in &mut self.mirrors {
            let from = self
                .from
                .iter()
                .map(|from| ("from".to_owned(), from.clone()));
            mirror.parameters.extend(from);
        }
        Ok(())
    }

    /// Whether the other nodes get copies of its data.
    pub(super) fn is_replicated(&self) -> bool {
        let has_standbys = self.agent.iter().any(|word| word == "standbys=yes");
        !self.volumes.is_empty() || !self.postgresql.is_empty() || has_standbys
    }

    /// Each mirror, and the file system on it. DRBD itself keeps the other node away from that.
    fn mirrored(&self) -> Vec<Part> {
        let mut parts = Vec::new();
        for (index, (volume, mirror)) in self.volumes.iter().zip(&self.mirrors).enumerate() {
            let mut below = Part::new(numbered("mirror", index), "mirror", &[]);
            below.parameters.clone_from(&mirror.parameters);
            let (device, at) = (
                format!("/dev/drbd{}", mirror.minor),
                volume.at.to_string_lossy(),
            );
            let mut parameters = vec![("disk", device.as_str()), ("at", &at), ("fence", "none")];
            parameters.extend(self.format.as_deref().map(|format| ("format", format)));
            let name = numbered("disk", self.disks.len() + index);
            let mut part = Part::new(name, "filesystem", &parameters);
            part.needs = self.mounts_above(volume);
            part.needs.push(below.name.clone());
            parts.extend([below, part]);
        }
        parts
    }

    /// The file systems that this one is mounted in.
    fn mounts_above(&self, disk: &Disk) -> Vec<String> {
        let others = self.disks.iter().chain(&self.volumes).enumerate();
        let above =
            others.filter(|(_, other)| disk.at != other.at && disk.at.starts_with(&other.at));
        above.map(|(index, _)| numbered("disk", index)).collect()
    }

    /// The resources as the service takes them, each with what it needs. Their parameters are right as far as this program can
    /// tell.
    pub(super) fn resources(&self) -> Result<Vec<NewResource>, Failure> {
        let parts = self.parts()?;
        if parts.is_empty() {
            let next = "qctl group create web -- /usr/local/bin/web   (or --service, --ocf, --vm, --address, --disk)";
            return Err(Failure::usage("a group needs something to run", next));
        }
        let mut resources = Vec::new();
        for part in parts {
            let mut parameters = part.parameters.clone();
            if part.kind == GUEST {
                parameters = super::resource::parted(parameters).1;
            }
            check(&part.name, &part.kind, &parameters)?;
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
        Ok(resources)
    }

    fn parts(&self) -> Result<Vec<Part>, Failure> {
        let mut disks = self.disks();
        disks.extend(self.mirrored());
        let names = |parts: &[Part]| parts.iter().map(|part| part.name.clone()).collect();
        let below: Vec<String> = names(&disks);
        let addresses = self.addresses.iter().enumerate().map(|(index, address)| {
            let name = numbered("address", index);
            let mut part = Part::new(name, "address", &[("address", address)]);
            part.needs.clone_from(&below);
            part
        });
        disks.extend(addresses);
        let below: Vec<String> = names(&disks);
        let services = self.services()?.into_iter().map(|mut part| {
            part.needs.clone_from(&below);
            part
        });
        disks.extend(services);
        disks.extend(self.guest()?);
        Ok(disks)
    }

    /// A guest needs only the file systems that its files are on: what it needs keeps it from moving live.
    fn guest(&self) -> Result<Option<Part>, Failure> {
        let Some((source, words)) = self.vm.split_first() else {
            if self.fence.is_some() && self.disks.is_empty() {
                return Err(Failure::usage(
                    "--fence needs --disk or --vm",
                    "qctl group create --help",
                ));
            }
            return Ok(None);
        };
        let (definition, typed) = super::guest::typed(source, words)?;
        let mut part = Part::new(GUEST.to_owned(), GUEST, &[]);
        let disks = self.disks.iter().enumerate();
        let disks = disks.filter(|(_, disk)| definition.uses(&disk.at));
        let named = disks.map(|(index, disk)| (numbered("disk", index), disk.at.to_string_lossy()));
        let (needs, within): (Vec<_>, Vec<_>) = named.unzip();
        if !needs.is_empty() {
            part.parameters.push(("within".into(), within.join(",")));
        }
        let fence = self
            .fence
            .iter()
            .filter(|fence| self.disks.is_empty() || *fence == "none");
        part.parameters
            .extend(fence.map(|fence| ("fence".into(), fence.clone())));
        part.parameters.extend(typed);
        part.needs = needs;
        Ok(Some(part))
    }

    /// A mount below another one needs that.
    fn disks(&self) -> Vec<Part> {
        let disks = self.disks.iter().enumerate();
        disks
            .map(|(index, disk)| {
                let at = disk.at.to_string_lossy();
                let mut parameters = vec![("disk", disk.disk.as_str()), ("at", &at)];
                parameters.extend(self.format.as_deref().map(|format| ("format", format)));
                parameters.extend(self.fence.as_deref().map(|fence| ("fence", fence)));
                let mut part = Part::new(numbered("disk", index), "filesystem", &parameters);
                part.needs = self.mounts_above(disk);
                part
            })
            .collect()
    }

    fn services(&self) -> Result<Vec<Part>, Failure> {
        let units = self.units.iter().enumerate();
        let mut services: Vec<Part> = units
            .map(|(index, unit)| Part::new(numbered("service", index), "unit", &[("unit", unit)]))
            .collect();
        for word in &self.agent {
            // Whatever has no "=" is the next agent.
            if let Ok((name, value)) = pair(word) {
                let agent = services.last_mut().filter(|part| part.kind != "unit");
                let agent = agent.ok_or_else(|| {
                    let text = format!("{word} stands before the agent that it is for");
                    Failure::usage(
                        text,
                        "--ocf heartbeat:apache configfile=/srv/web/apache.conf",
                    )
                })?;
                agent.parameters.push((name, value));
            } else {
                let name = word.rsplit(':').next().unwrap_or(word).to_lowercase();
                let is_taken = |part: &&Part| part.name.trim_end_matches(char::is_numeric) == name;
                let name = numbered(&name, services.iter().filter(is_taken).count());
                services.push(Part::new(name, &format!("ocf:{word}"), &[]));
            }
        }
        if let Some((data, words)) = self.postgresql.split_first() {
            let mut part = Part::new("postgresql".into(), "postgresql", &[("data", data)]);
            let wrong = |why| Failure::usage(why, "--postgresql /srv/db port=5433");
            for word in words {
                part.parameters.push(pair(word).map_err(wrong)?);
            }
            services.push(part);
        }
        if !self.command.is_empty() {
            let command = super::scripts::command(&self.command)?;
            let name = numbered("service", self.units.len());
            services.push(Part::new(name, "command", &[("command", &command)]));
        }
        Ok(services)
    }
}

#[cfg(test)]
mod tests {
    use super::Parts;
    use clap::Parser;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        parts: Parts,
    }

    /// Each resource as `name kind needs`.
    fn typed(line: &str) -> Vec<String> {
        let words = ["group"].into_iter().chain(line.split(' '));
        let line = Line::try_parse_from(words).unwrap_or_else(|why| panic!("{why}"));
        let parts = line
            .parts
            .parts()
            .unwrap_or_else(|why| panic!("{}", why.message));
        let told = |part: super::Part| {
            let needs = part.needs.join(",");
            format!("{} {} {needs}", part.name, part.kind)
        };
        parts.into_iter().map(told).collect()
    }

    #[test]
    fn disks_come_before_addresses_and_services_come_last() {
        let line = "--service nginx --address 10.0.0.50/24 --disk quorum:/srv/web --format ext4";
        assert_eq!(
            typed(line),
            [
                "disk filesystem ",
                "address address disk",
                "service unit disk,address"
            ]
        );
        assert_eq!(typed("-- sleep 1"), ["service command "]);
    }

    #[test]
    fn a_mount_below_another_needs_it_and_agents_have_their_parameters() {
        let line = "--disk /dev/b:/srv/web/data --disk /dev/a:/srv --ocf heartbeat:apache a=1 b=2";
        assert_eq!(
            typed(line),
            [
                "disk filesystem disk2",
                "disk2 filesystem ",
                "apache ocf:heartbeat:apache disk,disk2"
            ]
        );
    }
}
