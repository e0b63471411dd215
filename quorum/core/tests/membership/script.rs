//! Runs the scripts in `testscripts/membership`. Each is named after the behaviour it tests.
//!
//! ```text
//! cluster N [profile=NAME] [mode=spc2] [drift=PPM] [off=N,...] [line=yes]
//!                      creates N nodes and starts all except those in `off`;
//!                      with `line`, their arbiters can wait in line
//! clock N PPM          N's clock runs fast by PPM; use before N starts
//! start N [behind=K]   starts N with a replica that lacks K records
//! end N   kill N       N's service exits; N's host dies
//! stall N D            stalls N's service, but not its group
//! cut A B   cut-one-way A B      cuts a link in both directions, or in one
//! slow A B D           delays future messages from A to B by D
//! lag N   catch-up N   pauses or resumes replication to N
//! disk silent|answers [N...]      whether the disk responds to these nodes (default: all)
//! heard N EPOCH        N learns of an epoch that is in no log
//! host N               adds a host that is not in the log
//! give N               the owner assigns G to N
//! write   release   admit N   expel N   forget N      the owner writes a record
//! park N   leave N
//! aside N              sets N's replica aside, so that N starts with an empty one
//! heir N               promises the disk to N
//! disk-since N E.P     in N's replica, the change at E.P selected the quorum disk
//! link N up|none       N has a network link, or has had none since it booted
//! run D                runs for D and prints the events
//! show                 prints each node's role and the time left on its lease
//! ```
//!
//! `mend` repairs all links.

use super::world::{RecordKind, World};
use goldenscript::{Argument, Command, Context};
use quorum_core::arbitration::Mode;
use quorum_core::ids::{DiskSince, Epoch, NodeNumber, Position};
use quorum_core::membership::{Guards, Role};
use quorum_core::times::{ClusterTimes, Profile};
use quorum_disk_sim::arbitration::words::duration;
use quorum_disk_sim::clock::Clock;
use std::error::Error;
use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;

pub(crate) struct Script {
    guards: Guards,
    world: Option<World>,
}

impl Script {
    pub(crate) fn with_guards(guards: Guards) -> Self {
        Self {
            guards,
            world: None,
        }
    }
}

fn parse_node_number(word: Option<&str>) -> Result<u8, String> {
    let word = word.ok_or("which node?")?;
    word.parse().map_err(|_| format!("not a node: {word}"))
}

fn create_world(command: &Command, guards: Guards) -> Result<World, String> {
    let (mut profile, mut mode, mut drift, mut off) =
        (Profile::Default, Mode::Persistent, 200, vec![]);
    let (mut nodes, mut has_line) = (0, false);
    for argument in &command.args {
        match argument {
            Argument::Positional(count) => nodes = parse_node_number(Some(count))?,
            Argument::KeyValue(name, value) => match name.as_str() {
                "profile" => profile = Profile::from_name(value).ok_or("which profile?")?,
                "mode" if value == "spc2" => mode = Mode::Spc2,
                "line" => has_line = value == "yes",
                "drift" => drift = value.parse().map_err(|_| "how much?")?,
                "off" => {
                    off = value
                        .split(',')
                        .map(|word| parse_node_number(Some(word)))
                        .collect::<Result<_, _>>()?;
                }
                other => return Err(format!("what is {other}?")),
            },
            other => return Err(format!("what is {other}?")),
        }
    }
    let mut times = ClusterTimes::of(profile, mode);
    times.arbitration.drift_ppm = drift;
    let mut world = World::new(times, guards, 1);
    world.has_line = has_line;
    for node in 1..=nodes {
        let offset = Duration::from_secs(u64::from(node) * 1000);
        world.add_founding_node(node, Clock::new(0, offset));
    }
    for node in (1..=nodes).filter(|node| !off.contains(node)) {
        world.start(node, world.log.len());
    }
    Ok(world)
}

fn execute(world: &mut World, command: &Command) -> Result<String, String> {
    let mut arguments = command.consume_args();
    let mut word = || arguments.next_pos();
    let owner = world.disk.holder;
    let write = |world: &mut World, what: RecordKind| -> Result<(), String> {
        let owner = owner.ok_or("nobody owns the disk")?;
        if world.begin_write(owner, what) {
            Ok(())
        } else {
            Err("it cannot write now".into())
        }
    };
    match command.name.as_str() {
        "clock" => {
            let node = parse_node_number(word())?;
            let rate = word()
                .and_then(|rate| rate.parse().ok())
                .ok_or("how fast?")?;
            if let Some(host) = world.hosts.get_mut(&node) {
                host.clock = Clock::new(rate, Duration::from_secs(u64::from(node) * 1000));
            }
        }
        "start" => {
            let node = parse_node_number(word())?;
            let behind = match command.args.get(1) {
                Some(Argument::KeyValue(_, behind)) => behind.parse().map_err(|_| "how far?")?,
                _ => 0,
            };
            let copy = world.log.len() - behind;
            world.start(node, copy);
        }
        "end" => world.terminate_service(parse_node_number(word())?),
        "kill" => world.kill(parse_node_number(word())?),
        "stall" => {
            let node = parse_node_number(word())?;
            let until = world.now + duration(word().ok_or("how long?")?)?;
            if let Some(host) = world.hosts.get_mut(&node) {
                host.stalled_until = until;
            }
        }
        "cut" | "cut-one-way" => {
            let (a, b) = (parse_node_number(word())?, parse_node_number(word())?);
            world.cut.insert((a, b));
            if command.name == "cut" {
                world.cut.insert((b, a));
            }
        }
        "mend" => world.cut.clear(),
        "slow" => {
            let link = (parse_node_number(word())?, parse_node_number(word())?);
            let delay = duration(word().ok_or("how slow?")?)?;
            world.slow.insert(link, delay);
        }
        "lag" => {
            world.lags.insert(parse_node_number(word())?);
        }
        "catch-up" => {
            world.lags.remove(&parse_node_number(word())?);
        }
        "heard" => {
            let node = parse_node_number(word())?;
            let epoch = word()
                .and_then(|epoch| epoch.parse().ok())
                .ok_or("which epoch?")?;
            let position = Position {
                epoch: Epoch(epoch),
                place: 1,
            };
            world.with_membership(node, |service, now| service.applied(now, position));
        }
        "disk" => {
            let silent = word() == Some("silent");
            let mut named = Vec::new();
            while let Some(node) = word() {
                named.push(parse_node_number(Some(node))?);
            }
            if named.is_empty() {
                named.extend(world.hosts.keys());
            }
            for node in named {
                world.disk.silent.remove(&node);
                if silent {
                    world.disk.silent.insert(node);
                }
            }
        }
        "give" => {
            let to = parse_node_number(word())?;
            let owner = owner.ok_or("nobody owns the disk")?;
            if !world.assign(owner, to) {
                return Ok("not yet".into());
            }
        }
        "write" => write(world, RecordKind::Data)?,
        "release" => write(world, RecordKind::Release)?,
        "admit" => write(world, RecordKind::Admit(parse_node_number(word())?))?,
        "expel" => write(world, RecordKind::Expel(parse_node_number(word())?))?,
        "forget" => write(world, RecordKind::Forget(parse_node_number(word())?))?,
        "host" => world.add_host(parse_node_number(word())?, Clock::default()),
        "park" => world.park(parse_node_number(word())?),
        "leave" => {
            world.with_membership(
                parse_node_number(word())?,
                quorum_core::membership::Membership::leave,
            );
        }
        "aside" => {
            let node = parse_node_number(word())?;
            if let Some(host) = world.hosts.get_mut(&node) {
                host.applied = 1;
            }
            world.lags.insert(node);
            let first = world.log[0].position;
            world.with_membership(node, |service, now| service.set_aside(now, first));
        }
        "heir" => {
            let heir = NodeNumber(parse_node_number(word())?);
            for node in world.hosts.keys().copied().collect::<Vec<_>>() {
                world.with_membership(node, |service, _| service.set_handover_target(Some(heir)));
            }
        }
        "disk-since" => {
            let node = parse_node_number(word())?;
            let position = word().and_then(|text| text.parse().ok());
            let since = DiskSince {
                position: position.ok_or("since when?")?,
                recovered_ms: 0,
            };
            world.with_membership(node, |service, now| {
                service.quorum_disk(since);
                service.tick(now);
            });
        }
        "link" => {
            let node = parse_node_number(word())?;
            let has_none = word() == Some("none");
            world.with_membership(node, |service, now| service.waits_for_link(now, has_none));
        }
        "run" => world.run(duration(word().ok_or("how long?")?)?),
        "show" => return Ok(describe_world(world)),
        other => return Err(format!("unknown command {other}")),
    }
    let text = std::mem::take(&mut world.timeline).join("\n");
    match world.violations.first() {
        Some(violation) => Err(format!("{text}\nVIOLATED {violation}")),
        None => Ok(text),
    }
}

fn describe_world(world: &World) -> String {
    let mut text = String::new();
    for (number, host) in &world.hosts {
        let Some(service) = &host.service else {
            let _ = writeln!(text, "{number}: off");
            continue;
        };
        let now = world.local_time(*number);
        let role = match service.role(now) {
            Role::Seeking => "seeks".into(),
            Role::Member { owner } => format!("member of {}", owner.0),
            Role::Orphan => "orphan".into(),
            Role::Owner { ordering: true } if world.gives_orders(*number) => "owner".into(),
            Role::Owner { ordering: true } => "owner, not yet giving orders".into(),
            Role::Owner { ordering: false } => "owner, reads the log".into(),
        };
        let lease = service.lease();
        let left = |until: quorum_core::Instant| until.saturating_since(now).as_millis();
        let _ = write!(
            text,
            "{number}: {role}, runs for {} ms, acts for {} ms",
            left(lease.runs_until),
            left(lease.acts_until)
        );
        let group = host.running.map(|group| {
            if group.frozen {
                ", G is frozen"
            } else {
                ", G runs"
            }
        });
        let _ = writeln!(text, "{}", group.unwrap_or_default());
    }
    text
}

impl goldenscript::Runner for Script {
    type Command = Command;

    fn run(&mut self, command: &Command, _: &Context) -> Result<String, Box<dyn Error>> {
        if command.name == "cluster" {
            self.world = Some(create_world(command, self.guards)?);
            return Ok(String::new());
        }
        let world = self.world.as_mut().ok_or("begin with a cluster")?;
        Ok(execute(world, command)?)
    }
}

fn run(path: &Path) {
    goldenscript::run(&mut Script::with_guards(Guards::default()), path)
        .expect("the script runs as written");
}

test_each_file::test_each_path! { in "./quorum/core/testscripts/membership" => run }
