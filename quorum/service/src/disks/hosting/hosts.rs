//! The machines that host a quorum disk, and the role of each disk, according to one replica of the
//! database.

use quorum_core::database::Database;
use quorum_core::disks::hosted::Choice;
use quorum_core::disks::location::{Location, candidate_nodes};
use quorum_core::ids::{ClusterId, NodeNumber, Position};
use quorum_core::views::DiskPlace;
use quorum_net::hosted::{DiskName, HostKind, Member, Roster};
use quorum_net::identity::Fingerprint;
use quorum_net::seat::Seat;
use std::net::SocketAddr;

/// Each witness has the key `witnesses/NAME/disk`.
pub(super) const WITNESSES_KEY: &str = "witnesses";

/// A node or a witness.
pub(super) struct Host {
    /// The host's disk, with the host's current name and addresses.
    pub(super) disk: DiskName,
    /// The node's number, or `None` for a witness.
    pub(super) node: Option<NodeNumber>,
    pub(super) is_stopping: bool,
    /// The node's location, or `None` for a witness.
    location: Option<Location>,
}

pub(super) struct Hosts {
    /// Nodes by number, then witnesses by name.
    pub(super) all: Vec<Host>,
    pub(super) choice: Choice,
    nodes: Vec<Member>,
    /// The nodes that the policy may choose.
    candidate_nodes: Vec<NodeNumber>,
    position: Position,
    /// The disk and the log size in the membership record.
    seat_disk: (String, Option<(u64, u64)>),
}

impl Hosts {
    /// Reads the disk hosts from the database replica. `own` is the fingerprint of the node whose
    /// membership record is `seat`.
    pub(super) fn of(
        replica: &Database,
        seat: &Seat,
        cluster: ClusterId,
        own: Fingerprint,
    ) -> Self {
        let views = replica.views();
        let nodes = views.nodes.values().filter(|node| !node.evicted);
        let nodes = nodes.filter_map(|node| {
            let key = node.fingerprint.as_deref()?.parse().ok()?;
            let listen = node.addresses.iter().filter_map(|text| text.parse().ok());
            let listen = listen.filter(|address: &SocketAddr| views.serves_cluster(address.ip()));
            let listen: Vec<SocketAddr> = listen.collect();
            Some(Host {
                disk: DiskName::new(HostKind::Node, &node.name, &listen, key),
                node: Some(node.number),
                is_stopping: node.is_withdrawn() || node.leaving,
                location: Some(Location::of(node)),
            })
        });
        let mut all: Vec<Host> = nodes.collect();
        all.sort_by_key(|host| host.node);
        let locations = all
            .iter()
            .filter_map(|host| Some((host.disk.place(cluster).wwid, host.location.clone()?)))
            .collect();
        let members = all.iter().map(|host| Member {
            name: host.disk.host.clone(),
            fingerprint: host.disk.fingerprint.to_string(),
        });
        let mut nodes: Vec<Member> = members.collect();
        if replica.position() == Position::START {
            // A new node learned about the other nodes when it was admitted.
            let known = seat.known.iter();
            let known = known.map(|known| (known.number, known.fingerprint.clone()));
            let known = known.chain([(seat.node, own.to_string())]);
            nodes.extend(known.map(|(number, fingerprint)| Member {
                name: format!("node {number}"),
                fingerprint,
            }));
        }
        let witnesses = replica.below(WITNESSES_KEY);
        let witnesses = witnesses.filter_map(|(_, value)| DiskName::parse(value.text()?));
        let witnesses = witnesses.filter(|disk| disk.kind == HostKind::Witness);
        all.extend(witnesses.map(|disk| Host {
            disk,
            node: None,
            is_stopping: false,
            location: None,
        }));
        let first = DiskName::parse(&seat.disk).map(|disk| disk.place(cluster));
        let first = first.unwrap_or_else(|| {
            let wwid = views.cluster.disk.clone().unwrap_or_default();
            DiskPlace::new(wwid, seat.disk.clone(), seat.log_bytes)
        });
        let is_hosted = |disk: &DiskPlace| DiskName::parse(&disk.name).is_some();
        Self {
            all,
            choice: Choice::of(&views.cluster, first, is_hosted).with_locations(locations),
            candidate_nodes: candidate_nodes(views),
            nodes,
            position: replica.position(),
            seat_disk: (seat.disk.clone(), seat.log_bytes),
        }
    }

    /// Returns whether [`Self::of`] would still give the same result.
    pub(super) fn is_current(&self, replica: &Database, seat: &Seat) -> bool {
        let (disk, log_bytes) = &self.seat_disk;
        self.position == replica.position() && *disk == seat.disk && *log_bytes == seat.log_bytes
    }

    /// Returns the machines that host a quorum disk in use, or that the policy may choose as hosts.
    pub(super) fn candidates(&self) -> impl Iterator<Item = &Host> {
        self.all.iter().filter(|host| {
            let is_used = self.role(host.disk.fingerprint) != UNUSED_ROLE;
            is_used
                || host
                    .node
                    .is_none_or(|node| self.candidate_nodes.contains(&node))
        })
    }

    pub(super) fn role(&self, host: Fingerprint) -> &'static str {
        if has_disk_on_host(&self.choice.layout().disks, host) {
            "votes"
        } else if has_disk_on_host(&self.choice.layout().spares, host) {
            "spare"
        } else {
            UNUSED_ROLE
        }
    }

    /// Returns the cluster's only voting disk, if there is exactly one and it is hosted.
    pub(super) fn sole_voter(&self) -> Option<&DiskName> {
        let mut disks = self.all.iter().map(|host| &host.disk);
        let voter =
            disks.find(|disk| has_disk_on_host(&self.choice.layout().disks, disk.fingerprint));
        voter.filter(|_| self.choice.layout().disks.len() == 1)
    }

    /// Returns the roster for the machine with this fingerprint.
    pub(super) fn roster(&self, host: Fingerprint) -> Roster {
        let votes = has_disk_on_host(&self.choice.layout().disks, host);
        Roster {
            votes,
            on_shared_disks: !self.choice.is_chosen_by_owner(),
            is_only_disk: votes && self.choice.layout().disks.len() == 1,
            ..Roster::new(self.position, self.nodes.clone())
        }
    }
}

const UNUSED_ROLE: &str = "unused";

fn has_disk_on_host(disks: &[DiskPlace], host: Fingerprint) -> bool {
    let mut hosted = disks.iter().filter_map(|disk| DiskName::parse(&disk.name));
    hosted.any(|disk| disk.fingerprint == host)
}
