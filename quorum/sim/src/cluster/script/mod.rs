//! A whole cluster, as a script tells it. The scripts of the planner can be told to one, too.
//!
//! ```text
//! cluster a b c [out=N] [profile=P]     nodes, of which the first owns the disk; N machines that belong to no cluster yet
//!     [clocks=fast/slow/right]          and how their clocks run
//!     [log=large+fragile]               a log for the largest database; one of which any writes may be lost
//!     [level=N]                         its protocol level, if not the newest
//! group G [SETTING=V]…   qctl NOUN VERB …     somebody asks on the first node that is up, and waits for the answer
//! invite           the first machine outside becomes a node
//! run [D]          so long, or until nothing has happened for some time: what the cluster has written by itself
//! wait D           the same silently; of more than ten minutes the rest passes on the clocks on the walls alone
//! fails N…         these hosts lose their power, one after the other
//! up N…            such a host starts again; what was cut is mended
//! crash N   start N [older|empty]       its service is gone, and starts again from its file, from an older one, or from none
//! cut N…           nobody reaches these, and they do not reach the disk;   apart N M   one-way N M   the links alone
//! out N…   in N…   no network leads to these, and their kernels say so; the disks answer them. All their links are there again
//! alone N          somebody says that N is to start without a network
//! recover N DISK   no service runs: the cluster begins anew with the copy of N, on another disk
//! keep-disk   put-back   somebody copies the quorum disk, and puts that copy in its place
//! from-disk N      somebody says on N that what the quorum disk has counts
//! mend             every link works;   stall N D   the service of N stands still
//! silent [N…] [at=DISK]   no disk, or not that one, answers these, or anybody;   answers   all do again
//! set DISK… [spare=DISK]…   somebody wants these quorum disks;   wipe DISK   it loses its reservations, and has an empty log
//! gathers N        waits until N has the disks, and has not begun its epoch
//! parks N          waits until the owner N has given the disk away
//! abstains N [M]   N gives its disks up, for a recovery that M or N itself asks for
//! reset   power-loss   lose K           what becomes of the disk; it loses the last K writes, and its owner dies
//! breaks G N WHY   hangs G N   mends G N      G fails there; leaves something behind when it stops there; does neither any more
//! unable G N WHY   able G N      N lacks something that G needs, or does so no more
//! unplug N NET WHY nobody reaches N in this network
//! show             where every group is, as people are told;   avoided   the nodes that get a group only when no other can
//! who              what every node is, and what runs there;   disks   the quorum disk, and which one each node takes for it
//! told             what has happened since, for who writes a script
//!
//! ask NOUN VERB …  somebody asks, and does not wait;   again [--first] [NOUN VERB …]   the same request id once more
//! fill N BYTES [KEYS [FOLDER]]   so many questions at once, about so many keys;   heard   what those were told who did not wait
//! busy D EVERY     for so long somebody writes a value so often
//! slow N M D       what N sends to M takes so much longer;   writes D   so does each write of the log
//! reads D          a new holder needs so much longer to read a log
//! drops N M        no heartbeat of N reaches M, but connections work
//! blocks N         the connections of N deliver nothing, but heartbeats pass
//! loss N           so many packets in a thousand are lost
//! promises-alone N M    of what N sends to M only promises arrive, and what goes over the connection
//! terms N COUNT    so many times the service of N ends and starts again, and takes the disk that it knows, without a network
//! monitors N D     the monitors of N take so long for each order
//! rots N KEY [--noticed]    the memory of N goes wrong at this key, and its own sum tells so or not
//! watch N [KEY]    a watch begins there; or what it is shown at N
//! wants   copies   count WHAT…   who contends for the disk; where every copy is; how often something has happened
//! ```
//!
//! `N: ask …` and `N: qctl …` ask on the node N.
//!
//! Every checker runs after every step; a violation ends the script.

mod aim;

use super::World;
use super::first::node_name;
use super::log::Port;
use super::transitions::Standing;
use crate::clock::Clock;
use crate::typed::{self, Words};
use goldenscript::{Command, Context};
use quorum_core::arbitration::Mode;
use quorum_core::change::Verb;
use quorum_core::database::{Database, What};
use quorum_core::level::Level;
use quorum_core::node::{Answer, Guards, Interface, Node};
use quorum_core::placement::{Seen, avoided};
use quorum_core::times::{ClusterTimes, Profile};
use quorum_core::update::Copy;
use std::collections::BTreeMap;
use std::time::Duration;

/// A cluster, as a script tells it.
pub struct Script {
    guards: Guards,
    world: Option<World>,
    /// What the cluster has written, and nobody has been shown.
    orders: Vec<String>,
    memory: aim::Memory,
    /// The groups that each node cannot run, with the reason.
    lacks: BTreeMap<u8, BTreeMap<String, String>>,
}

/// Whoever waits for an answer, or for an owner, gives up after this.
const PATIENCE: Duration = Duration::from_mins(2);
/// Clocks that are wrong are so by this much.
const DRIFT_PPM: i32 = 10_000;
/// Whatever gives more orders than this while nobody asks for anything never ends.
const ORDERS_MAX: usize = 100;
/// A script waits so long at most; the rest passes on the clocks on the walls.
const WAITS: Duration = Duration::from_mins(10);

impl Script {
    /// A script for nodes with these guards.
    #[must_use]
    pub fn with(guards: Guards) -> Self {
        Self {
            guards,
            world: None,
            orders: Vec::new(),
            memory: aim::Memory::default(),
            lacks: BTreeMap::new(),
        }
    }

    /// What comes of a command.
    ///
    /// # Errors
    /// When it cannot be understood, or a checker objects.
    pub fn run(&mut self, command: &Command, context: &Context) -> Result<String, String> {
        let words = Words::of(command);
        if command.name == "cluster" {
            self.world = Some(begin(&words, self.guards)?);
            self.settle(None);
            self.orders.clear();
            return Ok(String::new());
        }
        let on = context.prefix.as_deref().map(number).transpose()?;
        let text = match self.aim(&command.name, on, &words)? {
            Some(text) => text,
            None => self.command(&command.name, on, &words)?,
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

    fn command(&mut self, name: &str, on: Option<u8>, words: &Words) -> Result<String, String> {
        let nodes: Result<Vec<u8>, String> = words.plain.iter().map(|word| number(word)).collect();
        let group = || words.at(0).map(str::to_owned);
        let place = |at| words.at(at).and_then(number);
        let world = self.world()?;
        match name {
            "group" => {
                let created = self.ask(on, typed::new_group(words)?)?;
                let told = created == "unchanged" || created.starts_with("refused");
                return Ok(if told { created } else { String::new() });
            }
            "qctl" => return self.ask(on, typed::verb(words)?),
            "invite" => {
                let on = asks_on(world)?;
                world.invite(on);
            }
            "run" => {
                let span = words.at(0).ok().map(typed::span).transpose()?;
                self.settle(span);
                return Ok(std::mem::take(&mut self.orders).concat());
            }
            "wait" => {
                let span = typed::span(words.at(0)?)?;
                world.ahead += span.saturating_sub(WAITS);
                world.run(span.min(WAITS));
            }
            "fails" => nodes?.into_iter().for_each(|node| world.kill(node)),
            "up" => nodes?.into_iter().for_each(|node| up(world, node)),
            "crash" => nodes?.into_iter().for_each(|node| world.end(node)),
            "start" => start(world, place(0)?, words.at(1).ok())?,
            "stall" => world.stall(place(0)?, typed::span(words.at(1)?)?),
            "cut" => {
                for node in nodes? {
                    let others: Vec<u8> = world.hosts.keys().copied().collect();
                    let others: Vec<u8> = others.into_iter().filter(|one| *one != node).collect();
                    world.network.cut_between(&[node], &others);
                    world.silent.insert(node);
                }
                world.relink_all_soon();
            }
            "out" => nodes?.into_iter().for_each(|node| world.unplug(node)),
            "in" => nodes?.into_iter().for_each(|node| world.plug_in(node)),
            "alone" => world.with(place(0)?, Node::start_alone),
            "keep-disk" => world.keep_disk(),
            "put-back" => world.put_disk_back()?,
            "from-disk" => world.start_from_disk(place(0)?),
            "recover" => world.recover(place(0)?, words.at(1)?)?,
            "apart" => {
                world.network.cut_between(&[place(0)?], &[place(1)?]);
                world.relink_all_soon();
            }
            "one-way" => {
                world.network.cut(place(0)?, place(1)?);
                world.relink_all_soon();
            }
            "mend" => world.mend_network(),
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
            "answers" => world.all_disks_answer(),
            "set" => {
                let spare = words.settings.iter().filter(|one| one.name == "spare");
                let spares: Vec<&str> = spare.map(|one| one.value.as_str()).collect();
                let disks: Vec<&str> = words.plain.iter().map(String::as_str).collect();
                let wish = world.wish(&disks, &spares);
                let asked = self.ask(on, wish)?;
                let is_news = asked == "unchanged" || asked.starts_with("refused");
                return Ok(if is_news { asked } else { String::new() });
            }
            "gathers" => {
                let (node, end) = (place(0)?, world.now + PATIENCE);
                while world.hosts[&node].standing != Standing::Gathering && !world.is_broken() {
                    if world.now >= end {
                        return Err("it does not get the disks".into());
                    }
                    world.run(Duration::from_millis(1));
                }
            }
            "parks" => {
                let (node, end) = (place(0)?, world.now + PATIENCE);
                while world.owner() == Some(node) && world.now < end && !world.is_broken() {
                    world.run(Duration::from_millis(1));
                }
            }
            "abstains" => {
                let by = place(usize::from(words.plain.len() > 1))?;
                let does = world.give_disks_up(place(0)?, by);
                return Ok(if does { "" } else { "refused" }.into());
            }
            "wipe" => {
                let disk = world.disk_named(words.at(0)?);
                world.wipe(disk.ok_or("there is no such disk")?);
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
                self.world()?.with(node, |node, now| node.unfit(now, lacks));
            }
            "hangs" => {
                world.host(place(1)?).monitors.hanging.insert(group()?);
            }
            "mends" => {
                let news = world.host(place(1)?).monitors.mend(&group()?);
                world.monitors_say(place(1)?, news);
            }
            "unplug" => {
                let interface = Interface {
                    fault: Some(words.at(2)?.to_owned()),
                    ..Interface::default()
                };
                let networks = [(words.at(1)?.to_owned(), interface)].into();
                world.with(place(0)?, |node, now| node.networks(now, networks));
            }
            "show" => {
                let (database, seen) = planned_by(world)?;
                return Ok(typed::groups(database, &seen, world.wall()));
            }
            "avoided" => {
                let (database, seen) = planned_by(world)?;
                return Ok(avoided(database, &seen, world.wall()).join(" "));
            }
            "who" => return Ok(who(world)),
            "disks" => return Ok(disks(world)),
            "told" => {
                let told = world.timeline.replace(Vec::new());
                return Ok(told.unwrap_or_default().join("\n"));
            }
            other => return Err(format!("unknown command {other}")),
        }
        Ok(String::new())
    }

    /// Until nothing has been written for longer than a lost lease takes; or for so long.
    fn settle(&mut self, span: Option<Duration>) {
        let Some(world) = &mut self.world else { return };
        let quiet = world.times.lease * 2 + world.times.discovery + Duration::from_secs(2);
        let (began, mut last) = (world.now, world.now);
        let step = world.times.heartbeat;
        loop {
            let enough = match span {
                Some(span) => world.now >= began + span,
                None => world.now >= last + quiet || world.now >= began + PATIENCE * 5,
            };
            if enough || world.is_broken() {
                return;
            }
            if self.orders.len() > ORDERS_MAX {
                self.orders.push("IT NEVER ENDS\n".into());
                return;
            }
            world.run(step);
            let news = world.truth.news.replace(Vec::new()).unwrap_or_default();
            for transaction in news {
                if let (What::Change(_), None) = (&transaction.what, &transaction.request) {
                    let (who, reason) = (&transaction.who, &transaction.reason);
                    self.orders.push(format!("{who}: {reason}\n"));
                    last = world.now;
                }
            }
        }
    }

    /// Somebody asks, and waits for the answer: what it has changed.
    fn ask(&mut self, on: Option<u8>, verb: Verb) -> Result<String, String> {
        let world = self.world()?;
        let on = on.map_or_else(|| asks_on(world), Ok)?;
        let ticket = world
            .ask_for(on, verb)
            .ok_or("nobody is there to be asked")?;
        let end = world.now + PATIENCE;
        let mut text = String::new();
        let mut orders = Vec::new();
        loop {
            let news = world.truth.news.replace(Vec::new()).unwrap_or_default();
            for transaction in news {
                match (&transaction.what, &transaction.request) {
                    (What::Change(effects), Some(_)) => {
                        text.extend(effects.iter().map(typed::effect));
                    }
                    (What::Change(_), None) => {
                        let (who, reason) = (&transaction.who, &transaction.reason);
                        orders.push(format!("{who}: {reason}\n"));
                    }
                    _ => {}
                }
            }
            if let Some((_, answer)) = world.people.answer.take_if(|(of, _)| *of == ticket) {
                self.orders.extend(orders);
                return Ok(match answer {
                    Answer::Done { changed: true, .. } => text,
                    Answer::Done { .. } => "unchanged".into(),
                    Answer::Refused { refusal } => typed::refused(&refusal),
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

fn number(name: &str) -> Result<u8, String> {
    match name.as_bytes() {
        [letter @ b'a'..=b'z'] => Ok(letter - b'a' + 1),
        _ => Err(format!("{name} is no node")),
    }
}

fn begin(words: &Words, guards: Guards) -> Result<World, String> {
    let nodes = u8::try_from(words.plain.len()).map_err(|_| "too many nodes")?;
    for (word, node) in words.plain.iter().zip(1..) {
        if number(word)? != node {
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
    let mut times = ClusterTimes::of(profile, Mode::Persistent);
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
    let log = super::first::database(nodes, &[], level);
    let mut world = World::with_log(Mode::Persistent, times, &clocks, log, 1);
    if let Some(log) = setting("log") {
        let large = log.split('+').any(|word| word == "large");
        let fragile = log.split('+').any(|word| word == "fragile");
        world.disks[0].log = Port::create(&world.truth.database, large, fragile);
    }
    world.guards = guards;
    world.truth.news = Some(Vec::new());
    world.timeline = Some(Vec::new());
    world.start_again(1);
    until(&mut world, |world| {
        world.hosts[&1].standing == Standing::Owner
    })?;
    (2..=nodes).for_each(|node| world.start_again(node));
    until(&mut world, |world| {
        let mut others = world.hosts.range(2..).take(usize::from(nodes - 1));
        others.all(|(_, host)| host.standing == Standing::Member)
    })?;
    Ok(world)
}

fn until(world: &mut World, is_so: impl Fn(&World) -> bool) -> Result<(), String> {
    let end = world.now + PATIENCE;
    while !is_so(world) {
        if world.now >= end || world.is_broken() {
            let told = world.timeline.take().unwrap_or_default().join("\n");
            return Err(format!("the cluster does not begin\n{told}"));
        }
        world.run(world.times.heartbeat);
    }
    Ok(())
}

/// The first node that has an owner to ask, or else the first that is up.
fn asks_on(world: &World) -> Result<u8, String> {
    let up = world.hosts.iter().filter(|(_, host)| host.is_awake());
    let up = up.filter(|(number, _)| world.belongs(**number));
    let settled =
        |host: &super::host::Host| matches!(host.standing, Standing::Owner | Standing::Member);
    let best = up.min_by_key(|(number, host)| (!settled(host), **number));
    best.map(|(number, _)| *number)
        .ok_or_else(|| "no node is up".into())
}

fn up(world: &mut World, node: u8) {
    world.plug_in(node);
    let all: Vec<u8> = world.hosts.keys().copied().collect();
    for other in all {
        world.network.mend(node, other);
        world.network.mend(other, node);
    }
    world.silent.remove(&node);
    world.relink_all_soon();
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
    world.start(node, file.unwrap_or_else(Copy::default));
    Ok(())
}

/// What the owner's planner goes by.
fn planned_by(world: &World) -> Result<(&Database, Seen), String> {
    let owner = world.owner().ok_or("there is no owner")?;
    let node = world.hosts[&owner].node.as_ref();
    let node = node.ok_or("there is no owner")?;
    Ok((node.copy().database(), node.seen(world.shows(owner))))
}

fn disks(world: &World) -> String {
    let wwid = |disk: usize| world.disks[disk].wwid.as_str();
    let up = world.hosts.iter().filter(|(_, host)| host.node.is_some());
    let up = up.map(|(number, host)| {
        let slots = host.slots.all.values();
        let held: Vec<&str> = match host.single_disk() {
            Some(single) => vec![wwid(single.disk)],
            None => slots
                .filter(|one| one.held)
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

fn who(world: &World) -> String {
    let line = |(number, host): (&u8, &super::host::Host)| {
        let what = match host.standing {
            Standing::Down => "down",
            Standing::Seeking => "seeks",
            Standing::Member => "member",
            Standing::Orphan => "orphan",
            Standing::Gathering => "gathers",
            Standing::Owner => "owner",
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
    /// What runs of this group there fails now.
    fn fail_group(&mut self, number: u8, group: &str) {
        let running = self.hosts[&number].monitors.running();
        let which = running.into_iter().position(|name| name == group);
        if let Some(which) = which {
            let news = self.host(number).monitors.fail(which);
            self.monitors_say(number, news);
        }
    }
}
