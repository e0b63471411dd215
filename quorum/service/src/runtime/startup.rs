//! Starts a node's service: opens its files, key and sockets, and spawns a thread for each blocking
//! task.

use super::Service;
use super::events::Input;
use super::lost_changes::LostChanges;
use super::node_watch::NodeWatch;
use super::replica::StoredReplica;
use crate::base::client::Ask;
use crate::base::context::{Context, Exit};
use crate::base::host::record_port_addresses;
use crate::base::journal::Journal;
use crate::base::peer_query::PeerQueries;
use crate::base::schedule::{TimerTable, Topics};
use crate::base::store::{Store, StoreNotice, StoreWriter};
use crate::base::unsent::UnsentMessages;
use crate::base::{Event, ServeError, clock, event_text};
use crate::disks::hosting::Hosting;
use crate::disks::{Disks, driver as disk};
use crate::groups::Resources;
use crate::groups::adoption::Adoption;
use crate::groups::failures::LocalFailures;
use crate::groups::fitness::Fitness;
use crate::groups::followed::Follower;
use crate::groups::guests::Guests;
use crate::groups::health_checks::HealthChecks;
use crate::groups::held::HeldGroupFiles;
use crate::groups::monitors::{Monitors, ResourceContext};
use crate::groups::rights::Rights;
use crate::history::Recorder;
use crate::http::{AdminServer, AdminSettings, HttpsServer};
use crate::membership::beat_queue::BeatQueue;
use crate::membership::destroy::DestroyDriver;
use crate::membership::links::Links;
use crate::membership::profile::{ProfileDriver, read_note};
use crate::membership::readdress::SeatSync;
use crate::membership::{leftovers, links, networks};
use crate::queries::check::SelfCheck;
use crate::queries::pulse::MachineFacts;
use crate::requests::access;
use crate::requests::pending::PendingRequests;
use crate::requests::watches::Watches;
use crate::secrets::log_key::LogKeyKeeper;
use crate::status::alerts::{AlertOrigin, Alerts};
use quorum_arbiter::host::node_files::Places;
use quorum_arbiter::process::memory;
use quorum_core::Instant;
use quorum_core::arbitration::{Mode, NodeNumber};
use quorum_core::ids::Incarnation;
use quorum_core::node::{Node, Origin, ProfileChanges};
use quorum_core::resource::Stepping;
use quorum_host::process::oom;
use quorum_net::comms::{BeatEvent, Beats, Records};
use quorum_net::identity::Identity;
use quorum_net::invite::Invitations;
use quorum_net::log_keys::LogKeys;
use quorum_net::random;
use quorum_net::seat::{Seat, profile_of};
use scsi::host::files::{Readers, create_dirs, open_for};
use std::collections::BTreeMap;
use std::fs::File;
use std::path::PathBuf;
use std::sync::Arc;

pub(super) fn open(places: &Places, program: PathBuf) -> Result<Service, ServeError> {
    let seat = Seat::read(&places.state)?.ok_or(ServeError::NoCluster)?;
    let identity = Identity::open(&places.config)?.ok_or(ServeError::NoKey)?;
    memory::lock(memory::Code::All);
    oom::protect();
    quorum_resources::launch::permissions::set_helper(&program);
    let identity = Arc::new(identity);
    create_dirs(&places.run)?;
    // Up to version 0.1.4, every user could read the commands' output in this file.
    let log = places.state.join("service.log");
    let _only_without_systemd = open_for(Readers::Owner, File::options().read(true), &log).is_ok();
    let (Some(cluster), Some(mode), Some(profile)) = (seat.id(), seat.mode(), profile_of(&seat))
    else {
        unreachable!("a seat is checked when it is read")
    };
    let me = seat.number();
    let (founding, note) = (
        profile.times(mode),
        read_note(&places.state, &seat.cluster)?,
    );
    let times = note
        .map_or(profile, |note| note.starts_with)
        .cluster_times(mode);
    leftovers::claim(&places.state, &seat.cluster);
    let journal = Journal::open(&places.state)?;
    let for_alerts = journal.reader_from_now();
    let (store, replica, notices) = Store::open(&places.state, Some(cluster))?;
    let views = replica.database().views();
    if views.needs_migration() && quorum_resources::monitor::has_resources(&places.run)? {
        return Err(ServeError::EarlierLevel(views.cluster.level));
    }
    // The founding node is recognized by its seat, which lists no other nodes. Any other node
    // without a replica reads the log to learn whether it may contend for the disk. Under SCSI-2,
    // however, the log is unreadable while another node holds the disk. In that mode, a node is
    // assumed to be a member if it once had a replica.
    let had_replica = |notice: &StoreNotice| matches!(notice, StoreNotice::SetAside { .. });
    let had_replica = mode == Mode::Spc2 && notices.iter().any(had_replica);
    let belongs = seat.known.is_empty() || had_replica;
    for notice in &notices {
        journal.log_event(event_text::store_event(notice));
    }
    let database = replica.database();
    let hosting = Hosting::start(places, &seat, founding, &identity, database, &journal)?;
    let (inputs, inbox) = crate::base::inbox::channel();
    let inbox_tx = inputs.wrapping(Input::Common);
    let log_keys = Arc::new(LogKeys::load(&places.state));
    let own_disk = disk::Seat {
        disk: seat.disk.clone(),
        log_bytes: seat.log_bytes.map(|(from, to)| from..to),
        cluster: (seat.name.clone(), cluster),
        node: me,
        mode,
        times: times.arbitration,
        initiator: seat.initiator.clone(),
        chap_file: seat.chap_file.clone(),
        state_dir: places.state.clone(),
        runtime_dir: places.run.clone(),
        keys: Arc::clone(&log_keys),
    };
    let disks = Disks::new(own_disk, founding, &seat, inbox_tx.clone())?;
    let invitations = Invitations::default();
    let to = inbox_tx.clone();
    let beat_queue = BeatQueue::default();
    let queue = beat_queue.clone();
    let peers = links::listed_peers(database.views(), database.position(), &seat);
    let beats = Beats::start_accepting(
        &peers,
        &identity,
        &seat.listen,
        times.heartbeat,
        move |event| {
            if let BeatEvent::Received(beat) = event {
                if queue.push(beat) {
                    let _ended = to.send(Event::BeatsQueued);
                }
            } else {
                let _ended = to.send(Event::Beat(event));
            }
        },
    )?;
    let listen: Vec<_> = record_port_addresses(&seat);
    let to = inbox_tx.clone();
    let records =
        Records::start_accepting(&peers, &identity, &listen, &invitations, move |event| {
            let _ended = to.send(Event::Record(event));
        })?;
    let incarnation = Incarnation(u64::from_be_bytes(random::bytes()?));
    let known = seat.known.iter().map(|known| NodeNumber(known.number));
    let origin = Origin {
        cluster,
        me,
        fingerprint: identity.fingerprint().to_string(),
        incarnation,
        times,
        by_signals: true,
        replica: replica.clone(),
        known: known.collect(),
        belongs,
    };
    let clock = clock();
    let mut node = Node::new(origin, clock)
        .with_packets()
        .with_size(crate::groups::guests::host_capacity());
    node.enable_steps();
    if let Some(boot) = hosting.fresh_boot(&places.run) {
        node.on_fresh_boot(clock, boot);
    }
    if let Some(note) = note {
        node.restore_profile_note(clock, note);
    }
    if seat.without_disk {
        // An operator has confirmed that every other machine is off.
        node.start_alone(clock);
    }
    let name = node
        .name_of(me)
        .map_or_else(|| seat.own_name.clone(), str::to_owned);
    let context = ResourceContext {
        cluster: seat.name.clone(),
        node: name.clone(),
        held: places.maintenance_holds_dir(),
        copies: places.copies(),
        secrets: places.delivered_secrets(),
        unreachable: Vec::new(),
    };
    let data_disks = crate::groups::data_disks::DataDisks::open(
        &seat.name,
        &name,
        inputs.wrapping(|event| Input::DataDisks(Box::new(event))),
    )?;
    let probes = crate::base::evidence::Probes::default();
    let held = HeldGroupFiles::open(places.maintenance_holds_dir())?;
    let health_checks = HealthChecks::start(
        &probes,
        program.clone(),
        places,
        &mut node,
        inbox_tx.clone(),
    )?;
    let watchdog = crate::watchdog::KeeperLink::start(&probes, program.clone(), &places.run)?;
    let roll_worker = crate::roll::hook::RollWorker::start(program.clone(), places)?;
    let fence_agents = crate::power::FenceAgents::new(program.clone(), &mut node);
    let alert_origin = AlertOrigin {
        cluster: seat.name.clone(),
        node: name.clone(),
    };
    let to = inbox_tx.clone();
    let alerts = Alerts::start(for_alerts, alert_origin, seat.number(), move |why| {
        let _ended = to.send(Event::AlertFailed(why));
    })?;
    alerts.reload(replica.database());
    let follower = Follower::new(
        places.state.join(leftovers::BASELINES_DIR),
        inputs.wrapping(|event| Input::Files(Box::new(event))),
    )?;
    let to = inbox_tx.clone();
    let fitness = Fitness::start(&probes, move |found| {
        let _ended = to.send(Event::Readiness(Box::new(found)));
    })?;
    networks::watch(&probes, inbox_tx.clone(), fitness.network_change_callback())?;
    let rights = Rights::open(&places.run);
    let to = inputs.clone();
    let monitors = Monitors::start(
        &probes,
        program.clone(),
        &places.monitor(),
        context,
        &times,
        rights.deadline(),
        move |heard| {
            let _ended = to.send(Input::Monitor(heard));
        },
    )?;
    let (to, events) = (inputs.clone(), journal.clone());
    let store_writer = StoreWriter::start(store, replica.database().clone(), move |notice| {
        events.log_event(event_text::store_event(&notice));
        let _ended = to.send(Input::StoreNoticed);
    })?;
    let (to, events) = (inbox_tx.clone(), journal.clone());
    let on_requests = move |asks: Vec<Ask>| {
        let _ended = to.send_all(asks.into_iter().map(|ask| Event::Request(Box::new(ask))));
    };
    let to = inputs.clone();
    let https = HttpsServer::start(
        &probes,
        places.config.clone(),
        on_requests.clone(),
        move |listening| {
            events.log_event(access::listening_event(listening));
        },
        move || drop(to.send(Input::HttpsChecked)),
    )?;
    let settings = AdminSettings {
        socket: places.socket(),
        mode: 0o666,
        node: name,
    };
    let admin = AdminServer::start_batching(settings, on_requests)?;
    let adoption = if *places == Places::of_host() {
        let to = journal.clone();
        Some(Adoption::start(move |text| {
            to.log_event(event_text::systemd_unit_event(text));
        })?)
    } else {
        None
    };
    let history = Recorder::open(&places.state, &seat, &node, times, rights.deadline())?;
    let mut timers = TimerTable::new(inputs.wrapping(|()| Input::PartWoken));
    Ok(Service {
        secrets: timers.add(crate::secrets::Secrets::start(
            places,
            cluster.to_string(),
            inputs.wrapping(|event| Input::Secrets(Box::new(event))),
        )?),
        log_key: timers.add(LogKeyKeeper::default()),
        token_deadline: timers.add(access::TokenDeadline::default()),
        cx: Context {
            node,
            journal,
            inbox_tx,
            changed: Topics::NONE,
            lease_lapsed_at: Instant::ZERO,
            records,
            unsent: UnsentMessages::default(),
            refused_by: crate::base::refusals::Refusals::default(),
            excluded: crate::base::excluded::Excluded::load(&places.state),
            has_left_alone: false,
            exit: Exit::default(),
            changes: crate::base::changes::Changes::default(),
            probes: probes.clone(),
            node_faults: crate::base::node_faults::NodeFaults::default(),
            unfit_for_copies: BTreeMap::new(),
            unfit_for_profile: BTreeMap::new(),
            secrets: crate::base::secrets::Holdings::load(places, &cluster.to_string()),
            log_keys,
            seat,
            me,
            identity,
            times,
            started: clock.at,
            places: places.clone(),
            program,
            random: Vec::new(),
        },
        inbox,
        versions: timers.add(crate::membership::versions::Reports::new()),
        links: timers.add(Links::new(beats, &times)),
        invitations,
        fence_agents: timers.add(fence_agents),
        guests: timers.add(Guests::new(
            inputs.wrapping(|event| Input::Guests(Box::new(event))),
        )),
        watchdog: timers.add(watchdog),
        roll_worker: timers.add(roll_worker),
        history: timers.add(history),
        resources: Resources {
            monitors,
            data_disks: timers.add(data_disks),
            storage: timers.add(crate::groups::unfenced::StorageGuard::open(&places.run)?),
            health_checks,
            held,
            parameter_updates: quorum_resources::kinds::ParameterUpdates::default(),
            rights: timers.add(rights),
            fitness,
            follower: timers.add(follower),
            adoption,
            departure: timers.add(crate::groups::departure::Departure::default()),
            strays: timers.add(crate::groups::strays::Strays::new(clock.at)),
            failures: LocalFailures::default(),
            pending_since: BTreeMap::new(),
        },
        admin,
        https,
        self_check: timers.add(SelfCheck::new(
            inputs.wrapping(|event| Input::SelfCheckDone(Box::new(event))),
        )),
        machine_facts: MachineFacts::new(inputs.wrapping(Input::Facts)),
        watches: timers.add(Watches::default()),
        seat_sync: timers.add(SeatSync::new(&places.state)),
        profile: timers.add(ProfileDriver::default()),
        queries: timers.add(PeerQueries::new()?),
        stored: timers.add(StoredReplica {
            writer: store_writer,
            position: replica.position(),
            lost: LostChanges::read(&places.state, cluster),
        }),
        disks: timers.add(disks),
        gaps: timers.add(crate::probes::gaps::ReachabilityGaps::start(
            &probes,
            &places.state,
        )?),
        disk_health: timers.add(crate::probes::disk_health::DiskHealth::default()),
        link_health: timers.add(crate::probes::link_health::LinkHealth::default()),
        old_writes: timers.add(crate::probes::old_writes::OldWrites::default()),
        initiators: timers.add(crate::probes::initiators::InitiatorCheck::default()),
        packet_sizes: timers.add(crate::probes::packet_size::PacketSizes::default()),
        host_rules: timers.add(crate::probes::host_rules::HostRules::default()),
        open_files: timers.add(crate::probes::open_files::OpenFiles::default()),
        type_probes: timers.add(crate::probes::kinds::TypeProbes::default()),
        onsets: crate::status::view::SharedOnsets::default(),
        alarms: timers.add(crate::status::alarms::AlarmDriver::start(
            &places.state,
            cluster,
            me,
            &times,
        )?),
        hosting: timers.add(hosting),
        alerts,
        pending: timers.add(PendingRequests::default()),
        copies: timers.add(crate::groups::copies::Replication::new(
            places,
            inputs.wrapping(|(group, event)| Input::Copies(group, Box::new(event))),
        )),
        beat_queue,
        feeder: timers.add(crate::disks::Feeder),
        overdue: timers.add(crate::probes::overdue::OverdueProbes::default()),
        proposals: timers.add(crate::base::changes::Proposals),
        fault_publisher: timers.add(crate::base::node_faults::FaultPublisher),
        node_watch: NodeWatch::default(),
        destroy: timers.add(DestroyDriver::default()),
        timers,
    })
}
