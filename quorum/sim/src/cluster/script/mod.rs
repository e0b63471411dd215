//! Runs a whole cluster from a script. The planner's scripts work here too.
//!
//! Setup, requests and time:
//!
//! ```text
//! cluster a b c [out=N] [profile=P]   nodes, with a as owner, and N machines yet to join
//!     [clocks=fast/slow/right]        the drift of each clock
//!     [log=large+fragile]             a log for the largest database; one that may lose any write
//!     [level=N]                       the protocol level, if not the newest
//!     [signals=b/c]                   exactly these hosts have no cgroup freezer
//!     [--new]                         the cluster has never had an owner, and does not settle
//!     [--scsi2]                       SCSI-2 reservations
//! group G [SETTING=V]…   qctl NOUN VERB …
//!                      sends a request on the first running node, and waits for the reply
//! invite               admits the first machine outside the cluster
//! run [D]              runs for D, or until idle; prints the cluster's automatic changes
//! wait D               runs silently; beyond ten minutes, only the wall clocks advance
//! ```
//!
//! Hosts and network:
//!
//! * `fails N…`: the hosts lose power, one after the other.
//! * `up N…`: the hosts start again, and their cuts are repaired.
//! * `crash N`: N's service exits.
//! * `start N [older|empty]`: N's service starts from its file, an older one, or none.
//! * `stall N D`: N's service stalls for D.
//! * `clock N ahead|behind D`: from now on, N's wall clock is wrong by D, in whole minutes.
//! * `host-hangs N`, `host-wakes N`: N's kernel hangs with unwritten data, or continues.
//! * `host-pauses N`: N stops together with its clock, until `host-wakes N`.
//! * `reboot-hangs N D`: N hangs in `reboot -f`, with `RebootWatchdogSec=D`.
//! * `bmc …`: controls the power devices; see `power/script.rs`.
//! * `roll …`: controls and shows a roll; see `roll/script.rs`.
//! * `profile [P]`: begins a change to the profile P, or prints each node's profile and progress.
//! * `profile backup N`, `profile restore N`: copies N's state, or kills N and puts the copy back.
//! * `profile disk-delay D`: each reservation command takes D longer.
//! * `cut N…`: cuts the hosts off from their peers and the disk.
//! * `apart N M`, `one-way N M`: cuts only one link, in both directions or one.
//! * `out N…`, `in N…`: unplugs or reconnects all network links. The kernel reports the change, and
//!   the disks stay reachable.
//! * `alone N`: an operator lets N start without a network.
//! * `mend`: repairs every link.
//! * `unplug N NET WHY`: N becomes unreachable on NET.
//! * `misses-disk N WWID WHY`: N reports that it cannot reach a quorum disk.
//!
//! Disks:
//!
//! ```text
//! recover N DISK       with no service running, recovers from N's replica onto another disk
//! keep-disk   put-back saves an image of the quorum disk; restores it
//! from-disk N          an operator on N declares the quorum disk authoritative
//! silent [N…] [at=DISK]   all disks, or DISK, stop responding to these hosts (default: all)
//! unwritable N… [at=DISK]   these hosts' writes fail, while their reservation commands pass
//!     [--large|--reads] [--stall]   only large writes, or reads too; they land but time out
//! write-failures       prints what each node does about its failing writes
//! answers              all disks respond and accept writes again
//! set DISK… [spare=DISK]…   requests these quorum disks
//! hosted [witness]     the nodes, and perhaps a witness, host the quorum disks from now on
//! wipe DISK            erases the disk's reservations and log
//! flip-superblocks DISK   damages every superblock of the disk's log, or undoes that
//! gathers N            waits until N holds the disks but has not started its epoch
//! parks N              waits until the owner N has handed the disk over
//! abstains N [M]       N gives up its disks for a recovery requested by M (default: N)
//! always-releases      later arbiters open even a disk that they found reserved
//! ignores-pending-mounts   later arbiters do not count a mount that is under way as old writes
//! multipath            later arbiters have two paths, so the disk admits every registrant
//! reset   power-loss   resets or power-cycles the disk
//! lose K               the disk loses its last K writes, and its owner dies
//! ```
//!
//! Groups and output:
//!
//! * `breaks G N WHY`: G fails on N.
//! * `hangs G N`: G leaves a hung process when it stops on N.
//! * `never-stops G N`: G does not react to a clean stop on N.
//! * `sick G N`: G runs on N, but fails its health check.
//! * `mends G N`: clears these faults.
//! * `exits G N`: G exits once on N.
//! * `warm-up G D`: G passes its check only D after each start.
//! * `progress G N`: G's resource `main` reports progress on N.
//! * `advice`: prints the advice on `tolerate_s`, and what becomes of each failed group.
//! * `unable G N WHY`, `able G N`: N lacks something that G needs, or has it again.
//! * `show`: prints the placement of the groups, as operators see it.
//! * `avoided`: prints the nodes that get a group only as a last resort.
//! * `who`: prints each node's role and groups.
//! * `disks`: prints the quorum disk, and the disk that each node uses.
//! * For debugging a script, the last command in `Script::command` prints the recent timeline.
//!
//! Targeted commands:
//!
//! ```text
//! ask NOUN VERB …      sends a request without waiting
//! late NOUN VERB …     the same, for a client that times out at once; its request stays queued
//! again [--first] [NOUN VERB …]   sends the same request ID again
//! fill N BYTES [KEYS [PREFIX]]    sends N requests at once, spread over KEYS keys
//! heard                prints the replies to requests that were sent without waiting
//! busy D EVERY         writes a value at the interval EVERY, for D
//! slow N M D           delays traffic from N to M by D
//! lags N D             delays what N receives on connections by D, but not its heartbeats
//! writes D             each log write takes D
//! reads D              a new holder takes D longer to read a log
//! drops N M            drops heartbeats from N to M, but connections work
//! blocks N             N's connections deliver nothing, but heartbeats pass
//! loss N               loses N packets per thousand
//! promises-alone N M   from N to M, only promises and connection traffic arrive
//! terms N COUNT        restarts N's service COUNT times; it takes its disk without a network
//! monitors N D         N's monitors take D for each order
//! rots N KEY [--noticed]   corrupts KEY in N's memory; with --noticed, N's digest shows it
//! watch N [KEY]        starts a watch on N, or with KEY, polls the watch on N
//! unmarks N            waits until N's absence mark is removed, and checks the owner's lease
//! wants                prints the nodes that contend for the disk
//! mesh [N…]            from their next start, exactly these hosts know only the full mesh
//! views                prints the peers that the nodes do not see as healthy members
//! traffic [N]          runs for 30 or N heartbeats, and prints each node's packets per heartbeat
//! keys D               runs for D, and prints the largest number of keys on the disk
//! checked N            prints whether N has tried every peer that it reports as unreachable
//! roles                counts the nodes in each role, and those with frozen groups
//! copies               prints each replica's position
//! level N [L]          N's datagrams show protocol level L, or the newest
//! belongs N            from its next start, N contends for the disk even without a replica
//! log-fails N          ends N's log handle, and prints when N claims the log again
//! leased               prints the nodes whose lease runs
//! lagging              prints the nodes that each node sees lagging
//! latest N             prints the position that a linearizable read on N waits for
//! starts G             waits until G runs, and prints where
//! everywhere           waits until the last change is reported as applied on every node
//! lap [D]              restarts a stopwatch; with D, first compares its time with D
//! count WHAT…          prints event counters
//! ```
//!
//! `N: ask …` and `N: qctl …` send the request on node N.
//!
//! The checkers run after every step, and a violation ends the script. Two run only on request:
//!
//! * `healed`: the cluster has recovered, and every replica follows the log.
//! * `kept [N…]`: every acknowledged change is in the log, or in the replica of one of these nodes.

pub(super) mod profiles;
mod recovery;
mod targeted;
mod write_faults;

use super::World;
use super::checkers::Checkers;
use super::initial_log::node_name;
use super::log::RegionHandle;
use super::transitions::NodeRole;
use crate::typed::{self, Words};
use goldenscript::{Command, Context};
use quorum_core::arbitration::Mode;
use quorum_core::change::Verb;
use quorum_core::database::{Database, TransactionPayload};
use quorum_core::level::Level;
use quorum_core::membership::AbsenceGuards;
use quorum_core::node::{Answer, Findings, Guards, Interface, Node, ProfileGuards};
use quorum_core::placement::Facts;
use quorum_core::power;
use quorum_core::times::Profile;
use quorum_core::update::DatabaseReplica;
use quorum_disk_sim::clock::Clock;
use std::collections::BTreeMap;
use std::time::Duration;

/// A cluster driven by a script.
pub struct Script {
    guards: Guards,
    power_guards: power::Guards,
    absence_guards: AbsenceGuards,
    profile_guards: ProfileGuards,
    world: Option<World>,
    /// The cluster's automatic changes that have not been printed yet.
    orders: Vec<String>,
    memory: targeted::ScriptState,
    /// The groups that each node cannot run, with the reason.
    lacks: BTreeMap<u8, BTreeMap<String, String>>,
}

/// Timeout when waiting for a reply or an owner.
const TIMEOUT: Duration = Duration::from_mins(2);
/// The drift of a `fast` or `slow` clock.
const DRIFT_PPM: i32 = 10_000;
/// Number of automatic changes above which the cluster is assumed to be looping.
const AUTOMATIC_CHANGES_MAX: usize = 100;
/// Longest wait that is fully simulated. Any remainder advances only the wall clocks.
const SIMULATED_WAIT_MAX: Duration = Duration::from_mins(10);

impl Script {
    /// Creates a runner whose nodes use `guards`.
    #[must_use]
    pub fn with(guards: Guards) -> Self {
        Self {
            guards,
            power_guards: power::Guards::ALL_ON,
            absence_guards: AbsenceGuards::ALL_ON,
            profile_guards: ProfileGuards::ALL_ON,
            world: None,
            orders: Vec::new(),
            memory: targeted::ScriptState::default(),
            lacks: BTreeMap::new(),
        }
    }

    /// Replaces the guards of power fencing.
    #[must_use]
    pub const fn with_power_guards(mut self, guards: power::Guards) -> Self {
        self.power_guards = guards;
        self
    }

    /// Replaces the guards of absence marks.
    #[must_use]
    pub const fn with_absence_guards(mut self, guards: AbsenceGuards) -> Self {
        self.absence_guards = guards;
        self
    }

    /// Executes a command and returns its output.
    ///
    /// # Errors
    /// Fails if the command is invalid or a checker finds a violation.
    pub fn run(&mut self, command: &Command, context: &Context) -> Result<String, String> {
        let words = Words::of(command);
        if command.name == "cluster" {
            self.world = Some(build_world(
                &words,
                self.guards,
                self.power_guards,
                self.absence_guards,
                self.profile_guards,
            )?);
            if !words.has("--new") {
                self.settle(None);
            }
            self.orders.clear();
            return Ok(String::new());
        }
        let on = context
            .prefix
            .as_deref()
            .map(parse_node_number)
            .transpose()?;
        let text = match self.run_targeted_command(&command.name, on, &words)? {
            Some(text) => text,
            None => self.run_command(&command.name, on, &words)?,
        };
        match self.world()?.checkers.violations.first() {
            Some(violation) => Err(format!("{text}\nVIOLATED {violation}")),
            None => Ok(text),
        }
    }

    fn world(&mut self) -> Result<&mut World, String> {
        self.world
            .as_mut()
            .ok_or_else(|| "begin with cluster".into())
    }

    fn run_command(&mut self, name: &str, on: Option<u8>, words: &Words) -> Result<String, String> {
        let nodes: Result<Vec<u8>, String> = words
            .plain
            .iter()
            .map(|word| parse_node_number(word))
            .collect();
        let group = || words.at(0).map(str::to_owned);
        let place = |at| words.at(at).and_then(parse_node_number);
        let world = self.world()?;
        match name {
            "group" => {
                let created = self.ask(on, typed::new_group(words)?)?;
                let shown = created == "unchanged" || created.starts_with("refused");
                return Ok(if shown { created } else { String::new() });
            }
            "qctl" => return self.ask(on, typed::verb(words)?),
            "invite" => {
                let on = default_node(world)?;
                world.invite(on);
            }
            "run" => {
                let span = words.at(0).ok().map(typed::span).transpose()?;
                self.settle(span);
                return Ok(std::mem::take(&mut self.orders).concat());
            }
            "wait" => {
                let span = typed::span(words.at(0)?)?;
                world.ahead += span.saturating_sub(SIMULATED_WAIT_MAX);
                world.run(span.min(SIMULATED_WAIT_MAX));
            }
            "fails" => nodes?.into_iter().for_each(|node| world.kill(node)),
            "up" => nodes?
                .into_iter()
                .for_each(|node| bring_node_up(world, node)),
            "crash" => nodes?.into_iter().for_each(|node| world.stop_service(node)),
            "start" => start(world, place(0)?, words.at(1).ok())?,
            "stall" => world.stall(place(0)?, typed::span(words.at(1)?)?),
            "clock" => {
                let minutes = (typed::span(words.at(2)?)?.as_secs() / 60).cast_signed();
                let sign = if words.at(1)? == "behind" { -1 } else { 1 };
                world.clock_errors.insert(place(0)?, sign * minutes);
            }
            "roll" => return World::run_roll_command(world, |world| world, World::run, words),
            "hosted" => world.create_named_hosted_disks(words.at(0) == Ok("witness")),
            "profile" => return profiles::run(world, on, words),
            "bmc" => return world.run_power_command(words),
            "host-hangs" => world.hang(place(0)?),
            "host-pauses" => world.pause_host(place(0)?),
            "reboot-hangs" => world.hang_in_reboot(place(0)?, typed::span(words.at(1)?)?),
            "host-wakes" => world.end_hang(place(0)?),
            "cut" => {
                for node in nodes? {
                    let others: Vec<u8> = world.hosts.keys().copied().collect();
                    let others: Vec<u8> = others.into_iter().filter(|one| *one != node).collect();
                    world.network.cut_between(&[node], &others);
                    world.silent.insert(node);
                }
                world.schedule_all_link_updates();
            }
            "out" => nodes?.into_iter().for_each(|node| world.unplug(node)),
            "in" => nodes?.into_iter().for_each(|node| world.plug_in(node)),
            "alone" => world.with_node(place(0)?, Node::start_alone),
            "always-releases" => {
                world.san.mistake = Some(super::san_runs::SanMistake::AlwaysReleases);
            }
            "ignores-pending-mounts" => {
                world.san.mistake = Some(super::san_runs::SanMistake::IgnoresPendingMounts);
            }
            "multipath" => (world.san.paths, world.san.is_map) = (2, true),
            "keep-disk" => world.save_disk_image(),
            "put-back" => world.restore_disk_image()?,
            "from-disk" => world.start_from_disk(place(0)?),
            "recover" => world.recover(place(0)?, words.at(1)?)?,
            "apart" => {
                world.network.cut_between(&[place(0)?], &[place(1)?]);
                world.schedule_all_link_updates();
            }
            "one-way" => {
                world.network.cut(place(0)?, place(1)?);
                world.schedule_all_link_updates();
            }
            "mend" => world.repair_network(),
            "silent" => {
                let mut those = nodes?;
                if those.is_empty() {
                    those.extend(world.hosts.keys());
                }
                let at = words.settings.iter().find(|setting| setting.name == "at");
                match at {
                    None => world.silent.extend(those),
                    Some(at) => {
                        let disk = world.disk_named(&at.value).ok_or("there is no such disk")?;
                        world.disks[disk].silent.extend(those);
                    }
                }
            }
            "unwritable" => write_faults::inject(world, words)?,
            "write-failures" => return Ok(write_faults::describe(world)),
            "answers" => world.end_disk_outages(),
            "set" => {
                let spare = words.settings.iter().filter(|one| one.name == "spare");
                let spares: Vec<&str> = spare.map(|one| one.value.as_str()).collect();
                let disks: Vec<&str> = words.plain.iter().map(String::as_str).collect();
                let request = world.disk_set_request(&disks, &spares);
                let asked = self.ask(on, request)?;
                let is_new = asked == "unchanged" || asked.starts_with("refused");
                return Ok(if is_new { asked } else { String::new() });
            }
            "gathers" => {
                let (node, end) = (place(0)?, world.now + TIMEOUT);
                while world.hosts[&node].standing != NodeRole::Gathering && !world.is_broken() {
                    if world.now >= end {
                        return Err("it does not get the disks".into());
                    }
                    world.run(Duration::from_millis(1));
                }
            }
            "parks" => {
                let (node, end) = (place(0)?, world.now + TIMEOUT);
                while world.owner() == Some(node) && world.now < end && !world.is_broken() {
                    world.run(Duration::from_millis(1));
                }
            }
            "abstains" => {
                let by = place(usize::from(words.plain.len() > 1))?;
                let does = world.give_up_disks(place(0)?, by);
                return Ok(if does { "" } else { "refused" }.into());
            }
            "wipe" => {
                let disk = world.disk_named(words.at(0)?);
                world.wipe(disk.ok_or("there is no such disk")?);
            }
            "flip-superblocks" => {
                let disk = world.disk_named(words.at(0)?);
                world.disks[disk.ok_or("there is no such disk")?]
                    .log
                    .flip_superblocks();
            }
            "reset" => world.reset_disk(),
            "power-loss" => world.cut_disk_power(),
            "lose" => {
                let count = words.at(0)?.parse().map_err(|_| "how many?")?;
                world.lose_last_writes(count);
            }
            "breaks" => {
                let why = words.at(2)?.to_owned();
                world.host(place(1)?).monitors.broken.insert(group()?, why);
                world.fail_group(place(1)?, &group()?);
            }
            "unable" | "able" => {
                let (node, why) = (place(1)?, words.at(2).ok().map(str::to_owned));
                let lacks = self.lacks.entry(node).or_default();
                match why {
                    Some(why) => lacks.insert(group()?, why),
                    None => lacks.remove(&group()?),
                };
                let lacks = lacks.clone();
                self.world()?
                    .with_node(node, |node, now| node.set_obstacles(now, lacks, [].into()));
            }
            "sick" => drop(world.health_checks.sick.insert((place(1)?, group()?))),
            "exits" => world.fail_group(place(1)?, &group()?),
            "warm-up" => {
                let span = typed::span(words.at(1)?)?;
                world.health_checks.warm_up.insert(group()?, span);
            }
            "progress" => recovery::report_progress(world, place(1)?, &group()?)?,
            "advice" => return recovery::describe_advice(world),
            "hangs" => {
                world.host(place(1)?).monitors.hanging.insert(group()?);
            }
            "never-stops" => {
                world.host(place(1)?).monitors.blocked.insert(group()?);
            }
            "mends" => {
                world.health_checks.sick.remove(&(place(1)?, group()?));
                let update = world.host(place(1)?).monitors.repair(&group()?);
                world.send_monitor_updates(place(1)?, update);
            }
            "misses-disk" => {
                let gap = quorum_core::placement::Gap::Disk(words.at(1)?.to_owned());
                let gaps = [(gap, words.at(2)?.to_owned())].into();
                let findings = Findings {
                    gaps,
                    ..Findings::default()
                };
                world.with_node(place(0)?, |node, now| node.set_findings(now, findings));
            }
            "unplug" => {
                let interface = Interface {
                    fault: Some(words.at(2)?.to_owned()),
                    ..Interface::default()
                };
                let networks = [(words.at(1)?.to_owned(), interface)].into();
                let findings = Findings {
                    networks,
                    ..Findings::default()
                };
                world.with_node(place(0)?, |node, now| node.set_findings(now, findings));
            }
            "show" => {
                let (database, seen) = planner_inputs(world)?;
                return Ok(typed::groups(database, &seen, world.wall_clock()));
            }
            "avoided" => {
                let (database, seen) = planner_inputs(world)?;
                return Ok(seen
                    .quarantined_nodes(database, world.wall_clock())
                    .join(" "));
            }
            "healed" => Checkers::check_healed(world),
            "kept" => Checkers::check_changes_kept(world, &nodes?),
            "who" => return Ok(describe_nodes(world)),
            "disks" => return Ok(describe_disks(world)),
            "told" => {
                let shown = world.timeline.replace(Vec::new());
                return Ok(shown.unwrap_or_default().join("\n"));
            }
            other => return Err(format!("unknown command {other}")),
        }
        Ok(String::new())
    }

    /// Runs for `span`. If `span` is `None`, runs until the log is idle. The idle period must be
    /// longer than the time needed for a lost lease to expire.
    fn settle(&mut self, span: Option<Duration>) {
        let Some(world) = &mut self.world else { return };
        let quiet = world.times.lease * 2 + world.times.discovery + Duration::from_secs(2);
        let (began, mut last) = (world.now, world.now);
        let step = world.times.heartbeat;
        loop {
            let enough = match span {
                Some(span) => world.now >= began + span,
                None => world.now >= last + quiet || world.now >= began + TIMEOUT * 5,
            };
            if enough || world.is_broken() {
                return;
            }
            if self.orders.len() > AUTOMATIC_CHANGES_MAX {
                self.orders.push("IT NEVER ENDS\n".into());
                return;
            }
            world.run(step);
            let update = world.truth.unread.replace(Vec::new()).unwrap_or_default();
            for transaction in update {
                if let (TransactionPayload::Change(_), None) =
                    (&transaction.what, &transaction.request)
                {
                    let (who, reason) = (&transaction.who, &transaction.reason);
                    self.orders.push(format!("{who}: {reason}\n"));
                    last = world.now;
                }
            }
        }
    }

    /// Sends a request, waits for the reply, and describes its effects.
    fn ask(&mut self, on: Option<u8>, verb: Verb) -> Result<String, String> {
        let world = self.world()?;
        let on = on.map_or_else(|| default_node(world), Ok)?;
        let ticket = world
            .request_change(on, verb)
            .ok_or("nobody is there to be asked")?;
        let end = world.now + TIMEOUT;
        let mut text = String::new();
        let mut orders = Vec::new();
        loop {
            let update = world.truth.unread.replace(Vec::new()).unwrap_or_default();
            for transaction in update {
                match (&transaction.what, &transaction.request) {
                    (TransactionPayload::Change(effects), Some(_)) => {
                        text.extend(effects.iter().map(typed::effect));
                    }
                    (TransactionPayload::Change(_), None) => {
                        let (who, reason) = (&transaction.who, &transaction.reason);
                        orders.push(format!("{who}: {reason}\n"));
                    }
                    _ => {}
                }
            }
            if let Some((_, answer)) = world.operators.answer.take_if(|(of, _)| *of == ticket) {
                self.orders.extend(orders);
                return Ok(match answer {
                    Answer::Done { changed: true, .. } => text,
                    Answer::Done { .. } => "unchanged".into(),
                    Answer::Refused { refusal } => typed::format_refusal(&refusal),
                    other => format!("{other:?}"),
                });
            }
            if world.now >= end || world.is_broken() {
                self.orders.extend(orders);
                return Ok("no answer".into());
            }
            world.run(Duration::from_millis(1));
        }
    }
}

fn parse_node_number(name: &str) -> Result<u8, String> {
    match name.as_bytes() {
        [letter @ b'a'..=b'z'] => Ok(letter - b'a' + 1),
        _ => Err(format!("{name} is no node")),
    }
}

fn build_world(
    words: &Words,
    guards: Guards,
    power_guards: power::Guards,
    absence_guards: AbsenceGuards,
    profile_guards: ProfileGuards,
) -> Result<World, String> {
    let nodes = u8::try_from(words.plain.len()).map_err(|_| "too many nodes")?;
    for (word, node) in words.plain.iter().zip(1..) {
        if parse_node_number(word)? != node {
            return Err("nodes are called a, b, c and so on".into());
        }
    }
    let setting = |name: &str| {
        let found = words.settings.iter().find(|setting| setting.name == name);
        found.map(|setting| setting.value.as_str())
    };
    let out: u8 = setting("out").map_or(Ok(0), |text| text.parse().map_err(|_| "out=N"))?;
    let profile = setting("profile").unwrap_or("default");
    let profile = Profile::ALL.into_iter().find(|one| one.name() == profile);
    let profile = profile.ok_or("there is no such profile")?;
    let mode = if words.has("--scsi2") {
        Mode::Spc2
    } else {
        Mode::Persistent
    };
    let mut times = profile.cluster_times(mode);
    let mut clocks = vec![Clock::default(); usize::from(nodes + out)];
    if let Some(wrong) = setting("clocks") {
        times.arbitration.drift_ppm = DRIFT_PPM.unsigned_abs();
        for (clock, how) in clocks.iter_mut().zip(wrong.split('/')) {
            *clock = match how {
                "fast" => Clock::new(DRIFT_PPM, Duration::ZERO),
                "slow" => Clock::new(-DRIFT_PPM, Duration::ZERO),
                _ => Clock::default(),
            };
        }
    }
    let level = setting("level").map(|text| text.parse().map_err(|_| "level=N"));
    let level = level.transpose()?.map_or(Level::NEWEST, Level::new);
    let log = super::initial_log::database(nodes, &[], level);
    let mut world = World::with_log(mode, times, &clocks, log, 1);
    if let Some(log) = setting("log") {
        let large = log.split('+').any(|word| word == "large");
        let fragile = log.split('+').any(|word| word == "fragile");
        world.disks[0].log = RegionHandle::create(&world.truth.database, large, fragile);
    }
    if let Some(names) = setting("signals") {
        for (number, host) in &mut world.hosts {
            host.by_signals = names.split('/').any(|name| name == node_name(*number));
        }
    }
    world.is_new = words.has("--new");
    world.checkers.is_scripted = true;
    world.guards = guards;
    world.absence_guards = absence_guards;
    world.profiles.guards = profile_guards;
    world.power.guards = power_guards;
    world.truth.unread = Some(Vec::new());
    world.timeline = Some(Vec::new());
    world.start_again(1);
    run_until(&mut world, |world| {
        world.hosts[&1].standing == NodeRole::Owner
    })?;
    (2..=nodes).for_each(|node| world.start_again(node));
    run_until(&mut world, |world| {
        let mut others = world.hosts.range(2..).take(usize::from(nodes - 1));
        others.all(|(_, host)| host.standing == NodeRole::Member)
    })?;
    Ok(world)
}

fn run_until(world: &mut World, condition: impl Fn(&World) -> bool) -> Result<(), String> {
    let end = world.now + TIMEOUT;
    while !condition(world) {
        if world.now >= end || world.is_broken() {
            let shown = world.timeline.take().unwrap_or_default().join("\n");
            return Err(format!("the cluster does not begin\n{shown}"));
        }
        world.run(world.times.heartbeat);
    }
    Ok(())
}

/// Returns the first node that knows the quorum disk's owner, or else the first running node.
fn default_node(world: &World) -> Result<u8, String> {
    let up = world.hosts.iter().filter(|(_, host)| host.is_awake());
    let up = up.filter(|(number, _)| world.is_cluster_node(**number));
    let settled =
        |host: &super::host::Host| matches!(host.standing, NodeRole::Owner | NodeRole::Member);
    let best = up.min_by_key(|(number, host)| (!settled(host), **number));
    best.map(|(number, _)| *number)
        .ok_or_else(|| "no node is up".into())
}

fn bring_node_up(world: &mut World, node: u8) {
    world.plug_in(node);
    let all: Vec<u8> = world.hosts.keys().copied().collect();
    for other in all {
        world.network.mend(node, other);
        world.network.mend(other, node);
    }
    world.silent.remove(&node);
    world.schedule_all_link_updates();
    if world.hosts[&node].node.is_none() {
        world.start_again(node);
    }
}

fn start(world: &mut World, node: u8, how: Option<&str>) -> Result<(), String> {
    let files = &world.hosts[&node].files;
    let file = match how {
        None => files.back().cloned(),
        Some("older") => files.front().cloned(),
        Some("empty") => None,
        Some(other) => return Err(format!("what is {other}?")),
    };
    if world.hosts[&node].node.is_some() {
        return Err("its service runs".into());
    }
    world.start(node, file.unwrap_or_else(DatabaseReplica::default));
    Ok(())
}

/// Returns the inputs of the owner's planner.
fn planner_inputs(world: &World) -> Result<(&Database, Facts), String> {
    let owner = world.owner().ok_or("there is no owner")?;
    let node = world.hosts[&owner].node.as_ref();
    let node = node.ok_or("there is no owner")?;
    Ok((
        node.replica().database(),
        node.facts(world.local_time(owner)),
    ))
}

fn describe_disks(world: &World) -> String {
    let wwid = |disk: usize| world.disks[disk].wwid.as_str();
    let up = world.hosts.iter().filter(|(_, host)| host.node.is_some());
    let up = up.map(|(number, host)| {
        let slots = host.slots.all.values();
        let held: Vec<&str> = match host.single_disk() {
            Some(single) => vec![wwid(single.disk)],
            None => slots
                .filter(|one| one.term().is_some())
                .map(|one| wwid(one.disk))
                .collect(),
        };
        let disk = if held.is_empty() {
            "-".into()
        } else {
            held.join(" ")
        };
        format!("{}: {disk}\n", node_name(*number))
    });
    let voters: Vec<&str> = world.voters().into_iter().map(wwid).collect();
    let present = format!("{}\n", voters.join(" "));
    std::iter::once(present).chain(up).collect()
}

fn describe_nodes(world: &World) -> String {
    let line = |(number, host): (&u8, &super::host::Host)| {
        let what = match host.standing {
            NodeRole::Down => "down",
            NodeRole::Seeking => "seeks",
            NodeRole::Member => "member",
            NodeRole::Orphan => "orphan",
            NodeRole::Gathering => "gathers",
            NodeRole::Owner => "owner",
        };
        let runs = host.monitors.running().map(|name| format!(", {name} runs"));
        let frozen = host.monitors.frozen();
        let frozen = frozen.map(|name| format!(", {name} stands still"));
        let rest: String = runs.chain(frozen).collect();
        format!("{}: {what}{rest}\n", node_name(*number))
    };
    world.hosts.iter().map(line).collect()
}

impl World {
    /// Fails `group` on a host, if it is running there.
    fn fail_group(&mut self, number: u8, group: &str) {
        let running = self.hosts[&number].monitors.running();
        let which = running.into_iter().position(|name| name == group);
        if let Some(which) = which {
            let update = self.host(number).monitors.fail(which);
            self.send_monitor_updates(number, update);
        }
    }
}
