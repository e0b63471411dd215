//! Runs several arbitration state machines and a disk from a script.
//!
//! ```text
//! world [standard|lio|tgt|hostile] [no-aptpl] [no-reset] [no-cts] [no-attentions] [no-abort]
//!                         creates the disk; with `real-log`, owners keep a `qlog` on it
//! node N [options of `machine`]   adds a node
//! node N as=M [options]   adds a clone of node M
//! node N announces        adds a node that announces its withdrawal
//! node N rehearses        adds a node that times reservation changes
//! node N marks            adds a node that leaves stop marks, and keeps the disk closed
//! stop N                  stops N's command, and then its arbiter, as TERM does
//! allow-mark N            N's client claims that it has stopped
//! time-change N           asks N to time one now; `changes N` prints what it knows
//! slow-changes D S        each reservation change takes D, for the span S
//! move N                  gives N's running process new nexuses
//! successor N M           N's next `park` or `release` is meant for node M
//! start N...   kill N   restart N
//! restart-elsewhere N     restarts N on a new nexus
//! restart-drained N       restarts N once the old process's writes have completed
//! serials N S             N's next serials start at S
//! hold N D                delays N's next write in its host by D
//! release-behind N        a tool on N's host releases the disk
//! pause N   resume N   hungry N   park N   release N
//! stand-still N D         pauses N and its clock
//! path N P down|up   login N P   late N D   slow N D   eats N
//! fault N lose-request|lose-reply|late=D|slow=D VERB     affects N's next VERB command
//! power-loss   clear   reset   reserve K   protect N
//! register K [careless]   a foreign initiator registers; `careless` omits APTPL
//! linger D                how long an accepted write waits in the target's queue
//! run D                   runs for D and prints all events except `Defended`
//! disk                    prints the holder and the registrations
//! before N                prints what N knows about earlier owners
//! ```
//!
//! Every checker runs after every step, and a violation ends the script.

use crate::arbitration::disk::{Disk, MissingFeatures};
use crate::arbitration::faults::Fault;
use crate::arbitration::node::TimedChanges;
use crate::arbitration::words::{CLUSTER, duration, holder_word, key, ms, registrations_word};
use crate::arbitration::world::World;
use crate::clock::Clock;
use goldenscript::{Argument, Command};
use quorum_protocol::arbitration::{
    Arbitration, Config, Guards, Message, Mode, NodeNumber, Policy, Request, StopMarks,
};
use quorum_protocol::times::Profile;
use scsi::logical_unit::Behaviour;
use scsi::reservation::{ReservationType, Verb};

/// A world driven by a script.
pub struct ScriptedWorld {
    world: World,
    strangers: u32,
    guards: Guards,
}

impl ScriptedWorld {
    /// Creates the world and its disk from a `world` command.
    ///
    /// # Errors
    /// Fails if the command is invalid.
    pub fn begin(command: &Command, guards: Guards) -> Result<Self, String> {
        let mut behaviour = Behaviour::Standard;
        let mut lacks = MissingFeatures::default();
        let mut keeps_log = false;
        let mut arguments = command.consume_args();
        while let Some(word) = arguments.next_pos() {
            match word {
                "no-aptpl" => lacks.aptpl = true,
                "no-reset" => lacks.reset = true,
                "no-cts" => lacks.clear_task_set = true,
                "no-attentions" => lacks.attentions = true,
                "no-abort" => lacks.abort = true,
                "real-log" => keeps_log = true,
                name => {
                    behaviour =
                        Behaviour::from_name(name).ok_or_else(|| format!("what is {name}?"))?;
                }
            }
        }
        let mut world = World::new(1, Disk::new(behaviour, 1, lacks));
        if keeps_log {
            world.keep_a_log();
        }
        // In scripts, the live-owner check applies only to the node named by `protect`.
        world.checkers.live_owner.void = true;
        Ok(Self {
            world,
            strangers: 0,
            guards,
        })
    }

    /// Executes a command and returns its output.
    ///
    /// # Errors
    /// Fails if the command is invalid or a checker finds a violation.
    pub fn run(&mut self, command: &Command) -> Result<String, String> {
        self.execute(command)?;
        let mut text = std::mem::take(&mut self.world.timeline).join("\n");
        if command.name == "disk" {
            let state = self.world.disk.state();
            text = format!(
                "held by {}, registered {}",
                holder_word(state.reservation),
                registrations_word(&state.registrations)
            );
        }
        if command.name == "before" {
            text = self.describe_succession(command)?;
        }
        if command.name == "changes" {
            text = self.describe_changes(command)?;
        }
        match self.world.checkers.violations.first() {
            Some(violation) => Err(format!("{text}\nVIOLATED {violation}")),
            None => Ok(text),
        }
    }

    fn describe_succession(&mut self, command: &Command) -> Result<String, String> {
        let mut arguments = command.consume_args();
        let number = arguments.next_pos().and_then(|word| word.parse().ok());
        let node = number.and_then(|number| self.world.node(number));
        let machine = node.and_then(|node| node.machine.as_ref());
        let known = machine.and_then(Arbitration::succession);
        let known = known.ok_or("it has no term")?;
        let until = ms(known.earlier_owner_until.elapsed_since_zero());
        let how = if known.handed_over { ", parked" } else { "" };
        Ok(format!("no clean round of others after {until}{how}"))
    }

    fn describe_changes(&mut self, command: &Command) -> Result<String, String> {
        let (now, mut arguments) = (self.world.now(), command.consume_args());
        let number = arguments.next_pos().and_then(|word| word.parse().ok());
        let node = number.and_then(|number| self.world.node(number));
        let node = node.ok_or("no such node")?;
        let evidence = node.control.as_ref().ok_or("it is dead")?.change_evidence();
        let outcome = evidence.outcome(node.clock.to_local_time(now));
        Ok(format!("{} timed, {outcome:?}", node.timed_changes.len()))
    }

    fn execute(&mut self, command: &Command) -> Result<(), String> {
        let mut arguments = command.consume_args();
        if command.name == "node" {
            return self.add(command);
        }
        let world = &mut self.world;
        match command.name.as_str() {
            "linger" => world.linger = duration(arguments.next_pos().ok_or("how long?")?)?,
            "power-loss" => world.lose_power(),
            "clear" => world.clear(key("x0e")?),
            "disk" | "before" | "changes" => {}
            "slow-changes" => {
                let mut span = || duration(arguments.next_pos().ok_or("how long?")?);
                world.slow_changes(span()?, span()?);
            }
            "reset" => world.reset(),
            "run" => world.run(duration(arguments.next_pos().ok_or("how long?")?)?),
            "register" => {
                self.strangers += 1;
                let key = key(arguments.next_pos().ok_or("which key?")?)?;
                if arguments.next_pos() == Some("careless") {
                    world.register_careless_stranger(self.strangers, key);
                } else {
                    world.register_stranger(self.strangers, key);
                }
            }
            "reserve" => {
                let reserve = Verb::Reserve {
                    key: key(arguments.next_pos().ok_or("which key?")?)?,
                    kind: ReservationType::WriteExclusive,
                };
                world.reserve_stranger(self.strangers, &reserve);
            }
            _ => return self.execute_on_node(command),
        }
        Ok(())
    }

    fn execute_on_node(&mut self, command: &Command) -> Result<(), String> {
        let world = &mut self.world;
        let mut arguments = command.consume_args();
        let number = |word: Option<&str>| -> Result<u8, String> {
            let word = word.ok_or("which node?")?;
            word.parse().map_err(|_| format!("not a node: {word}"))
        };
        let path = |word: Option<&str>| -> Result<u16, String> {
            let word = word.ok_or("which path?")?;
            word.parse().map_err(|_| format!("not a path: {word}"))
        };
        let node = number(arguments.next_pos())?;
        match command.name.as_str() {
            "start" => {
                world.start(node);
                while let Some(next) = arguments.next_pos() {
                    world.start(number(Some(next))?);
                }
            }
            "kill" => world.kill(node),
            "restart" => world.start(node),
            "restart-drained" => world.start_drained(node),
            "restart-elsewhere" => world.start_on_new_nexus(node),
            "move" => world.move_to_new_nexuses(node),
            "time-change" => {
                let (now, request) = (world.now(), Message::Request(Request::TimeChange));
                world.node(node).ok_or("no such node")?.post(now, request);
            }
            "allow-mark" => {
                let (now, request) = (world.now(), Message::Request(Request::AllowMark));
                world.node(node).ok_or("no such node")?.post(now, request);
            }
            "stop" => world.ask_to_release(node),
            "pause" => world.pause(node),
            "resume" => world.resume(node),
            "park" => world.park(node),
            "successor" => world.name_successor(node, NodeNumber(number(arguments.next_pos())?)),
            "release" => world.release(node),
            "release-behind" => world.release_externally(node),
            "protect" => world.checkers.live_owner.protected = Some(node),
            "stand-still" => {
                let span = duration(arguments.next_pos().ok_or("how long?")?)?;
                world.freeze_for(node, span);
            }
            "path" => {
                let path = path(arguments.next_pos())?;
                world.path(node, path, arguments.next_pos() == Some("up"));
            }
            "login" => world.log_in_again(node, path(arguments.next_pos())?),
            other => {
                let node = world.node(node).ok_or("no such node")?;
                let mut span = || duration(arguments.next_pos().ok_or("how long?")?);
                match other {
                    "hungry" => node.hungry = true,
                    "serials" => {
                        let first = arguments.next_pos().ok_or("which serial?")?;
                        let first = first.parse().map_err(|_| format!("serial {first}"))?;
                        node.restore_serials(first);
                    }
                    "eats" => node.eats_attentions = true,
                    "hold" => node.hold_next = Some(span()?),
                    "late" => node.late = span()?,
                    "slow" => node.round_trip = span()?,
                    "fault" => {
                        let late = arguments.take_key("late").map(duration).transpose()?;
                        let slow = arguments.take_key("slow").map(duration).transpose()?;
                        let fault = match (late, slow) {
                            (Some(late), _) => Fault::Zombie(late),
                            (None, Some(slow)) => Fault::Slow(slow),
                            (None, None) => match arguments.next_pos() {
                                Some("lose-request") => Fault::LoseRequest,
                                Some("lose-reply") => Fault::LoseReply,
                                Some("no-path") => Fault::NoPath,
                                what => return Err(format!("not a fault: {what:?}")),
                            },
                        };
                        let verb = arguments.next_pos().ok_or("which verb?")?;
                        node.faults.push((verb.into(), fault));
                    }
                    _ => return Err(format!("unknown command {other}")),
                }
            }
        }
        Ok(())
    }

    fn add(&mut self, command: &Command) -> Result<(), String> {
        let (mut config, rest) = config(command, self.guards)?;
        let (mut copy_of, mut marks) = (None, false);
        let (mut announces, mut timed_changes) = (false, TimedChanges::Never);
        for argument in rest {
            match argument {
                Argument::KeyValue(name, number) if name == "as" => {
                    let number = number.parse();
                    copy_of = Some(number.map_err(|_| format!("not a node: {name}"))?);
                }
                Argument::Positional(word) if word == "announces" => announces = true,
                Argument::Positional(word) if word == "marks" => marks = true,
                Argument::Positional(word) if word == "rehearses" => {
                    timed_changes = TimedChanges::WhenIdle;
                }
                Argument::Positional(number) => {
                    config.node.0 = number
                        .parse()
                        .map_err(|_| format!("not a node: {number}"))?;
                }
                other => return Err(format!("unknown argument {other}")),
            }
        }
        let number = config.node.0;
        match copy_of {
            Some(original) => {
                config.node.0 = original;
                self.world.add_copy(number, config, Clock::default());
            }
            None => self.world.add(config, Clock::default()),
        }
        if let Some(node) = self.world.node(number) {
            node.program.announces_withdrawal = announces;
            node.program.timed_changes = timed_changes;
            if marks {
                node.program.stop_marks = StopMarks::Watched;
                node.program.keeps_disk_closed = true;
            }
        }
        Ok(())
    }
}

/// Builds a configuration from a script command's arguments. Also returns the unrecognized
/// arguments.
///
/// # Errors
/// Fails if an argument has an invalid value.
pub fn config(command: &Command, guards: Guards) -> Result<(Config, Vec<Argument>), String> {
    let mut mode = Mode::Persistent;
    let mut profile = Profile::Default;
    let mut node = 1;
    let mut paths = 1;
    let mut policy = Policy::default();
    let mut rest = Vec::new();
    for argument in &command.args {
        match argument {
            Argument::KeyValue(name, value) => match name.as_str() {
                "mode" if value == "spc2" => mode = Mode::Spc2,
                "profile" => {
                    profile =
                        Profile::from_name(value).ok_or_else(|| format!("profile {value}"))?;
                }
                "node" => node = value.parse().map_err(|_| format!("node {value}"))?,
                "eviction-wait-ms" => {
                    let wait = value.parse().map_err(|_| format!("{name} {value}"))?;
                    policy.eviction_wait = std::time::Duration::from_millis(wait);
                }
                "paths" => paths = value.parse().map_err(|_| format!("paths {value}"))?,
                _ => rest.push(argument.clone()),
            },
            Argument::Positional(word) => match word.as_str() {
                "spc2" => mode = Mode::Spc2,
                "wait" => policy.wait = true,
                "no-preempt" => policy.no_preempt = true,
                "no-abort" => policy.no_abort = true,
                "accept-no-aptpl" => policy.accept_no_aptpl = true,
                "accept-no-barrier" => policy.accept_no_barrier = true,
                "evict-foreign" => policy.evict_foreign = true,
                "others-are-down" => policy.others_are_down = true,
                "log" => policy.has_log = true,
                _ => rest.push(argument.clone()),
            },
            _ => rest.push(argument.clone()),
        }
    }
    let config = Config {
        mode,
        cluster: CLUSTER,
        node: NodeNumber(node),
        paths,
        times: profile.times(mode),
        policy,
        guards,
    };
    Ok((config, rest))
}
