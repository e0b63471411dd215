//! Manages hosted quorum disks on this node. The node serves its own disk and probes the other
//! hosted disks. As the owner, it also applies the core's [choice](quorum_core::disks::hosted) of
//! disks.
//!
//! | file | purpose |
//! |---|---|
//! | `boot` | whether the machine has booted since the node last had a peer |
//! | `hosts` | what the database records about these disks |
//! | `own_disk` | opening and serving this node's disk |
//! | `witnesses` | inviting and admitting a witness |
//! | `votes` | which disks would remain after a failure |
//! | `presence` | which machines and disks are up, for alerts |
//! | `stopping` | moving the only vote away from a node before it is stopped |

mod boot;
mod hosts;
mod own_disk;
mod presence;
pub(crate) mod stopping;
pub(crate) mod votes;
pub(crate) mod witnesses;

use crate::base::conditions::machine_of;
use crate::base::journal::Journal;
use crate::base::schedule::{Part, Topics, Wait};
use crate::base::{Context, ServeError};
use hosts::Hosts;
use own_disk::OwnDisk;
use quorum_api::documents::MachineVersion;
use quorum_api::extensible::Fields;
use quorum_api::requests::{HostedDisk, HostedDisks, NewDisk};
use quorum_arbiter::host::node_files::Places;
use quorum_arbiter::host::now;
use quorum_core::Instant;
use quorum_core::change::Verb;
use quorum_core::database::Database;
use quorum_core::disks::hosted::{self, Layout};
use quorum_core::ids::ClusterId;
use quorum_core::membership::{FoundAddresses, Role};
use quorum_core::node::node_directory;
use quorum_core::times::Times;
use quorum_core::verdict::{Condition, DiskDetails};
use quorum_net::hosted::{Caller, DiskName, HostKind, Label, Probes};
use quorum_net::identity::Identity;
use quorum_net::seat::Seat;
use std::cell::RefCell;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// Shortest interval between two runs, each of which visits every host.
const RUN_INTERVAL_MIN: Duration = Duration::from_millis(100);

/// Delay before a request that has had no effect is repeated.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// How long a hosted disk must be unresponsive before the node reports it. Restarting the service
/// on the disk's host takes less time.
const UNRESPONSIVE_AFTER: Duration = Duration::from_secs(3);

/// This node's state for hosted disks.
pub(crate) struct Hosting {
    cluster: ClusterId,
    caller: Arc<Caller>,
    own: OwnDisk,
    /// The hosts as last read, because reading them parses every node's key and addresses.
    hosts: RefCell<Arc<Hosts>>,
    /// Whether the replica named any hosted disk at the last run.
    is_in_use: bool,
    has_recorded_boot: bool,
    probes: Probes,
    /// The quorum disk layout that this node last requested, and the time of the request.
    last_request: Option<(Layout, Instant)>,
    pending_witnesses: Vec<witnesses::PendingWitness>,
    stops: Vec<stopping::PendingStop>,
}

impl Hosting {
    /// If the cluster uses node-hosted quorum disks, serves this node's disk, creating its backing
    /// file if needed.
    pub(crate) fn start(
        places: &Places,
        seat: &Seat,
        times: Times,
        identity: &Arc<Identity>,
        replica: &Database,
        journal: &Journal,
    ) -> Result<Self, ServeError> {
        let cluster = seat.id().ok_or(ServeError::NoCluster)?;
        let host = identity.fingerprint();
        let hosts = Hosts::of(replica, seat, cluster, host);
        let caller = Caller::register(cluster, seat.number(), Arc::clone(identity), None);
        let settings = own_disk::Settings {
            places: places.clone(),
            label: Label {
                cluster: seat.name.clone(),
                id: cluster,
                times,
                host,
            },
            identity: Arc::clone(identity),
            listen: seat.listen.clone(),
            journal: journal.clone(),
            caller: Arc::clone(&caller),
        };
        let is_in_use = hosts.choice.has_hosted_disks();
        let own = OwnDisk::start(settings, is_in_use.then(|| hosts.roster(host)))?;
        hosts
            .all
            .iter()
            .for_each(|one| caller.update_addresses(&one.disk));
        Ok(Self {
            cluster,
            probes: Probes::new(Arc::clone(&caller)),
            caller,
            own,
            hosts: RefCell::new(Arc::new(hosts)),
            is_in_use,
            has_recorded_boot: false,
            last_request: None,
            pending_witnesses: Vec::new(),
            stops: Vec::new(),
        })
    }

    fn hosts(&self, cx: &Context) -> Arc<Hosts> {
        let (replica, key) = (node_directory(&cx.node), cx.identity.fingerprint());
        let mut hosts = self.hosts.borrow_mut();
        if !hosts.is_current(replica, &cx.seat) {
            *hosts = Arc::new(Hosts::of(replica, &cx.seat, self.cluster, key));
        }
        Arc::clone(&hosts)
    }

    /// Returns the quorum disk layout that the policy chooses if the node `stopping` is about to
    /// stop. Returns `None` while the set of quorum disks is changing.
    fn wanted_layout(&self, cx: &Context, hosts: &Hosts, stopping: Option<&str>) -> Option<Layout> {
        // A service that has just started has no probe results yet.
        if cx.seat.without_disk || !self.has_probed(hosts) {
            return None;
        }
        let candidates = hosts.candidates().map(|one| hosted::Host {
            disk: one.disk.place(self.cluster),
            is_witness: one.disk.kind == HostKind::Witness,
            responds: self.probes.responds(one.disk.fingerprint),
            is_stopping: one.is_stopping || stopping == Some(&one.disk.host),
        });
        hosts.choice.next(candidates.collect())
    }

    /// Returns whether the host is expected to serve its disk. On shared disks only witnesses are.
    const fn is_serving(&self, host: &hosts::Host) -> bool {
        self.is_in_use || host.node.is_none()
    }

    /// Returns the voters for a move to hosted disks. The requester checks that they respond.
    fn proposed_disks(&self, hosts: &Hosts) -> Vec<NewDisk> {
        if hosts.choice.is_chosen_by_owner() && !hosts.choice.is_changing() {
            return Vec::new();
        }
        let candidates = hosts.candidates().map(|one| hosted::Host {
            disk: one.disk.place(self.cluster),
            is_witness: one.node.is_none(),
            responds: true,
            is_stopping: one.is_stopping,
        });
        let disks = hosts
            .choice
            .first_hosted_disks(&candidates.collect::<Vec<_>>());
        let disks = disks.into_iter().map(|disk| NewDisk {
            wwid: disk.wwid,
            name: disk.name,
            log_bytes: None,
        });
        disks.collect()
    }

    fn has_probed(&self, hosts: &Hosts) -> bool {
        let mut probed = hosts.candidates();
        probed.all(|one| self.probes.has_result(one.disk.fingerprint))
    }

    fn request_layout(&mut self, cx: &mut Context, hosts: &Hosts, layout: Layout) {
        let asked = self.last_request.as_ref();
        let is_asked =
            asked.is_some_and(|(same, at)| *same == layout && now() < *at + RETRY_INTERVAL);
        if is_asked || cx.changes.has_proposals() {
            return;
        }
        let Some(verb) = hosts.choice.verb_for(&layout) else {
            return;
        };
        self.last_request = Some((layout, now()));
        submit_hosting_change(
            cx,
            verb,
            "the machines that host a quorum disk have changed",
        );
    }

    /// Returns a condition for each disk that does not respond although its machine should be up.
    pub(crate) fn conditions(&self, cx: &Context) -> Vec<Condition> {
        if !self.is_in_use || !cx.node.uses_disk() {
            return Vec::new();
        }
        let mut up = cx.members();
        up.insert(cx.me);
        let hosts = self.hosts(cx);
        let expected = hosts.candidates();
        let expected = expected.filter(|one| one.node.is_none_or(|node| up.contains(&node)));
        let troubles = expected.filter_map(|one| {
            let why = (self.probes).failure(one.disk.fingerprint, UNRESPONSIVE_AFTER)?;
            let (disk, host) = (one.disk.to_string(), one.disk.machine());
            let name = disk.split('@').next()?.to_owned();
            let condition = DiskDetails::HostNotResponding { disk, host, why }.about(&name);
            Some(condition.explained_by(Some(machine_of(&one.disk))))
        });
        troubles.collect()
    }

    /// Returns the cluster's only voting disk, if there is exactly one and it is hosted.
    pub(crate) fn sole_voter(&self, cx: &Context) -> Option<DiskName> {
        self.hosts(cx).sole_voter().cloned()
    }

    /// Returns whether each address of a witness works. That is known only if the witness responds
    /// and has several.
    pub(crate) fn witness_links(&self, cx: &Context) -> Vec<(String, SocketAddr, Option<bool>)> {
        let (hosts, mut links) = (self.hosts(cx), Vec::new());
        for one in hosts.all.iter().filter(|one| one.node.is_none()) {
            let probed = self.probes.addresses(one.disk.fingerprint);
            let works = |at| probed.iter().find(|(it, _)| *it == at).map(|it| it.1);
            let addresses = one.disk.addresses.iter().copied();
            let used = addresses.filter(|at| cx.node.views().serves_cluster(at.ip()));
            links.extend(used.map(|at| (one.disk.host.clone(), at, works(at))));
        }
        links
    }

    /// Returns the witnesses' versions, from their replies to this node's probes.
    pub(crate) fn witness_versions(&self, cx: &Context) -> Vec<MachineVersion> {
        let hosts = self.hosts(cx);
        let hosts = hosts.all.iter();
        let witnesses = hosts.filter(|one| one.node.is_none()).map(|one| {
            let (probes, key) = (&self.probes, one.disk.fingerprint);
            let build = probes.build(key);
            let level = build.as_ref().map(|build| build.level().number());
            let build = build.unwrap_or_default();
            MachineVersion::from(Fields::<MachineVersion> {
                name: one.disk.host.clone(),
                is_witness: true,
                reachable: probes.responds(key),
                level,
                version: build.version,
                commit: build.commit,
                old_monitor_groups: Vec::new(),
            })
        });
        witnesses.collect()
    }

    pub(crate) fn hosted_disks(&self, cx: &Context) -> HostedDisks {
        let hosts = self.hosts(cx);
        let listed = hosts.all.iter().filter(|one| self.is_serving(one));
        let disks = listed.map(|one| {
            let (place, key) = (one.disk.place(self.cluster), one.disk.fingerprint);
            let probes = &self.probes;
            HostedDisk::from(Fields::<HostedDisk> {
                host: one.disk.host.clone(),
                is_witness: one.disk.kind == HostKind::Witness,
                role: hosts.role(key).to_owned(),
                responds: probes.has_result(key).then(|| probes.responds(key)),
                name: place.name,
                wwid: place.wwid,
            })
        });
        HostedDisks::from(Fields::<HostedDisks> {
            decides_alone: hosts.sole_voter().map(|disk| disk.host.clone()),
            disks: disks.collect(),
            proposed: self.proposed_disks(&hosts),
        })
    }
}

impl Part for Hosting {
    /// The addresses that were named for nodes that have moved. A proof of the key is not enough,
    /// because a clone's disk would then vote in addition to its original.
    type Uses<'a> = &'a FoundAddresses;

    /// Keeps the hosted disks in sync with the database. A new node must get access to the disks
    /// before it needs them. An evicted node must lose access.
    fn handle(&mut self, cx: &mut Context, named: Self::Uses<'_>, wait: &mut Wait<'_>) {
        let at = now();
        self.caller.set_observer(wait.waker());
        let hosts = self.hosts(cx);
        self.is_in_use = hosts.choice.has_hosted_disks();
        let on_nodes = hosts.all.iter().filter(|_| self.is_in_use);
        let on_nodes =
            on_nodes.filter_map(|one| Some((one.disk.place(self.cluster).wwid, one.node?)));
        cx.node.set_disk_hosts(on_nodes.collect());
        let roster = hosts.roster(cx.identity.fingerprint());
        self.own.poll(roster, self.is_in_use, wait);
        self.record_passed_boot(cx, wait);
        for one in &hosts.all {
            let mut disk = one.disk.clone();
            // If all nodes have moved, no owner can record their addresses without these disks.
            for address in one
                .node
                .and_then(|node| named.get(&node))
                .into_iter()
                .flatten()
            {
                if !disk.addresses.contains(address) {
                    disk.addresses.insert(0, *address);
                }
            }
            self.caller.update_addresses(&disk);
        }
        let probed = hosts.candidates().filter(|one| self.is_serving(one));
        let probed = probed.map(|one| {
            let roster = hosts.roster(one.disk.fingerprint);
            (one.disk.clone(), roster)
        });
        if !self.probes.watch(probed.collect()) {
            wait.until([at + RETRY_INTERVAL]);
        }
        self.probes.set_relaxed(!cx.node.may_need_disks_soon(at));
        self.poll_pending_witnesses(cx, &hosts, wait);
        self.poll_pending_stops(cx);
        wait.until(self.stops.iter().map(|stop| stop.until));
        if matches!(cx.node.role(at), Role::Owner { .. })
            && self.stops.is_empty()
            && let Some(layout) = self.wanted_layout(cx, &hosts, None)
        {
            self.request_layout(cx, &hosts, layout);
        }
        wait.until(
            self.last_request
                .as_ref()
                .map(|(_, at)| *at + RETRY_INTERVAL),
        );
        wait.on(Topics::CLUSTER | Topics::CHANGES | Topics::DISKS);
        wait.at_most_every(RUN_INTERVAL_MIN);
        cx.changed |= Topics::HOSTS;
    }
}

fn submit_hosting_change(cx: &mut Context, verb: Verb, reason: &str) {
    let who = cx.name_of(cx.me);
    cx.propose(verb, who, reason.to_owned());
}
