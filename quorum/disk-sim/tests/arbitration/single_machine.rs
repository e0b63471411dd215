//! Runs a single state machine, with the disk's responses supplied by the script.
//!
//! ```text
//! machine [node=N] [paths=N] [profile=P] [spc2] [wait] [no-preempt] [no-abort]
//!         [accept-no-aptpl] [evict-foreign] [others-are-down] [log] [no-serials] [in-line]
//!         [keeps-closed] [confuses-sessions]
//!                starts a machine
//! caps [no-aptpl] [aptpl-inactive] [no-abort] [no-reset] [no-cts] [host-registration]
//!      [types="we ..."]
//! state [keys="K[@PORT] ..."] [holder=K] [type=T] [generation=N] [ua="A ..."]
//!                PORT is the key's initiator port; the default generation is that of
//!                the disk used by `own` or `challenge`
//! good | conflict | timeout | transport | no-path | busy |
//!   malformed | unsupported | ua A | refused KEY/ASC/ASCQ
//!                responds to the oldest command, or to the oldest on path=N
//! mark K|none    epoch ours|other    park    release    path N up|down    serials N    feed
//! handed-over    stalled
//! write-lost N   drained N   write-conflict N   add-path    reports from the block layer
//! writable       prints the paths on which the log may be written
//! was-reset      the kernel reports a reset
//! may-take       a machine that is waiting in line starts to contend
//! pass D         advances time in one step, and feeds the machine unless `hungry` was given
//! tick           advances to the machine's next deadline
//! own            takes an idle disk and becomes Owner, without printing the steps
//! challenge K    challenges the holder K up to the wait, without printing the steps
//! ```
//!
//! With `confuses-sessions` the target is LIO, and a key's PORT may be `tpgN`, a portal group.

use goldenscript::{Argument, Command};
use quorum_disk_sim::arbitration::disk::{Disk, Nexus};
use quorum_disk_sim::arbitration::script::config;
use quorum_disk_sim::arbitration::words::{attention, duration, key, kind, ms, output_word};
use quorum_protocol::arbitration::{
    Arbitration, CommandId, Guards, Input, Lineage, Output, ParkedMark, PathId, PathReport, Status,
    StopMarks,
};
use quorum_protocol::{Instant, Machine as _};
use scsi::reservation::{
    Answer, Attention, Capabilities, Exchange, Key, NexusId, PersistentState, Refusal,
    RegisterOptions, Registration, Reply, Reservation, ReservationType, Support, TypeMask,
    Uncertainty, Unsent, Verb,
};
use scsi::wire::sense::Sense;
use scsi::wire::transport_id::TransportId;
use std::collections::BTreeMap;

pub(crate) struct SingleMachine {
    machine: Arbitration,
    now: Instant,
    outstanding: BTreeMap<CommandId, PathId>,
    last_query: CommandId,
    hungry: bool,
    /// The generation of the disk used by `own` or `challenge`.
    generation: u32,
    /// The verbs of outstanding commands, for `own` and `challenge`.
    verbs: BTreeMap<CommandId, Verb>,
}

impl SingleMachine {
    pub(crate) fn begin(command: &Command, guards: Guards) -> Result<(Self, String), String> {
        let (config, rest) = config(command, guards)?;
        let (mut setup, mut serials) = (super::plain_setup(config), (1, 1000));
        for argument in rest {
            match argument.to_string().as_str() {
                "in-line" => setup.stands_in_line = true,
                "confuses-sessions" => setup.path_traits.confuses_sessions = true,
                "keeps-closed" => setup.keeps_disk_closed = true,
                "marks" => setup.stop_marks = StopMarks::Watched,
                "old-writes" => {
                    (setup.has_old_writes, setup.lineage) = (true, Some(Lineage::default()));
                }
                "no-serials" => serials = (0, 0),
                unknown => return Err(format!("unknown argument {unknown}")),
            }
        }
        let mut alone = Self {
            machine: setup.build(),
            now: Instant::ZERO,
            outstanding: BTreeMap::new(),
            last_query: CommandId(0),
            hungry: false,
            generation: 0,
            verbs: BTreeMap::new(),
        };
        let text = alone.handle(Input::Start { serials });
        Ok((alone, text))
    }

    fn handle(&mut self, input: Input) -> String {
        self.machine.handle(self.now, input);
        self.drain()
    }

    fn drain(&mut self) -> String {
        let mut text = String::new();
        for output in self.machine.drain() {
            match &output {
                Output::Perform { id, path, verb, .. } => {
                    self.outstanding.insert(*id, *path);
                    self.verbs.insert(*id, verb.clone());
                }
                Output::ReadMark { id } | Output::ReadEpoch { id } => self.last_query = *id,
                Output::NeedSerials | Output::ProvedUntil(_) | Output::Event(_) => {}
            }
            text.push_str(&output_word(&output));
            text.push('\n');
        }
        self.check_normalization();
        text
    }

    /// Asserts that normalization is idempotent and preserves the status and the time to the next
    /// deadline.
    fn check_normalization(&self) {
        let (normal, _) = self.machine.normalized();
        assert_eq!(
            normal.normalized().0,
            normal,
            "normalising twice changes nothing"
        );
        assert_eq!(normal.status(), self.machine.status());
        let ahead = |machine: &Arbitration, now: Instant| {
            machine.next_deadline().map(|at| at.saturating_since(now))
        };
        assert_eq!(
            ahead(&normal, Arbitration::NORMAL_NOW),
            ahead(&self.machine, self.now)
        );
    }

    pub(crate) fn run(&mut self, command: &Command) -> Result<String, String> {
        let words: Vec<&str> = command
            .args
            .iter()
            .filter_map(|argument| {
                if let Argument::Positional(word) = argument {
                    Some(word.as_str())
                } else {
                    None
                }
            })
            .collect();
        let named = |name: &str| {
            command.args.iter().find_map(|argument| {
                if let Argument::KeyValue(key, value) = argument
                    && key == name
                {
                    Some(value.as_str())
                } else {
                    None
                }
            })
        };
        let word = || words.first().copied().ok_or("an argument is missing");
        if let Some(answer) = parse_answer(&command.name, &words, &named, self.generation)? {
            return self.parse_answer(answer, named("path"));
        }
        let input = match command.name.as_str() {
            "mark" => Input::Mark {
                id: self.last_query,
                mark: match word()? {
                    "none" => None,
                    holder => Some(ParkedMark {
                        epoch: 1,
                        holder: key(holder)?,
                    }),
                },
            },
            "epoch" => Input::Epoch {
                id: self.last_query,
                still_ours: word()? == "ours",
            },
            "park" => Input::Park,
            "handed-over" => Input::HandedOver,
            "stalled" => Input::Stalled,
            "release" => Input::Release,
            "feed" => Input::Fed,
            "serials" => Input::Serials {
                serials: (word()?.parse().map_err(|_| "not a number")?, 1000),
            },
            "path" => Input::PathChanged {
                path: PathId(word()?.parse().map_err(|_| "not a path")?),
                usable: words.get(1) == Some(&"up"),
            },
            name @ ("write-lost" | "drained" | "write-conflict") => {
                let report = match name {
                    "write-lost" => PathReport::WriteLost,
                    "drained" => PathReport::Drained,
                    _ => PathReport::Conflict,
                };
                let path = PathId(word()?.parse().map_err(|_| "not a path")?);
                self.machine.report_path(self.now, path, report);
                return Ok(self.drain());
            }
            "add-path" => {
                self.machine.add_path(self.now);
                return Ok(self.drain());
            }
            "writable" => {
                let paths = self.machine.writable_paths().into_iter().map(|path| path.0);
                return Ok(format!("writable: {:?}\n", Vec::from_iter(paths)));
            }
            "was-reset" => {
                self.machine.disk_was_reset(self.now);
                return Ok(self.drain());
            }
            "hungry" => {
                self.hungry = true;
                return Ok(String::new());
            }
            "pass" => return self.advance_to(self.now + duration(word()?)?),
            "tick" => {
                let at = self.machine.next_deadline().ok_or("there is no deadline")?;
                return self.advance_to(at.max(self.now));
            }
            "may-take" => {
                self.machine.allow_contending(self.now);
                return Ok(self.drain());
            }
            "own" => return self.take_fresh_disk(),
            "challenge" => return self.challenge(key(word()?)?),
            "status" => return Ok(format!("{:?}", self.machine.status())),
            other => return Err(format!("unknown command {other}")),
        };
        Ok(self.handle(input))
    }

    /// Takes a fresh disk, without printing the steps.
    fn take_fresh_disk(&mut self) -> Result<String, String> {
        let mut disk = Disk::standard();
        for _ in 0..100 {
            self.execute_commands(&mut disk);
            self.generation = disk.state().generation;
            if self.machine.status() == Status::Owner && self.outstanding.is_empty() {
                return Ok(format!("owner at {}", ms(self.now.elapsed_since_zero())));
            }
            self.next_deadline()?;
        }
        Err("it does not become owner".into())
    }

    /// Challenges a disk held by another nexus, without printing the steps.
    fn challenge(&mut self, holder: Key) -> Result<String, String> {
        let stranger = Nexus(99);
        let mut disk = Disk::standard();
        disk.log_in(stranger);
        let register = Verb::Register {
            existing: None,
            new: Some(holder),
            options: RegisterOptions {
                aptpl: true,
                ..RegisterOptions::default()
            },
        };
        let reserve = Verb::Reserve {
            key: holder,
            kind: ReservationType::WriteExclusive,
        };
        let _answer = disk.perform(stranger, &register);
        let _answer = disk.perform(stranger, &reserve);
        self.execute_commands(&mut disk);
        self.generation = disk.state().generation;
        Ok(format!("waiting at {}", ms(self.now.elapsed_since_zero())))
    }

    /// Executes commands on `disk` until none is outstanding.
    fn execute_commands(&mut self, disk: &mut Disk) {
        while let Some((id, path)) = self.outstanding.pop_first() {
            let exchange = disk.perform(Nexus(u32::from(path.0)), &self.verbs[&id]);
            let sent_at = self.now;
            self.handle(Input::Answer {
                id,
                sent_at,
                exchange,
            });
        }
    }

    fn next_deadline(&mut self) -> Result<(), String> {
        self.now = self.machine.next_deadline().ok_or("there is no deadline")?;
        self.handle(Input::Fed);
        self.handle(Input::Tick);
        Ok(())
    }

    fn advance_to(&mut self, until: Instant) -> Result<String, String> {
        self.now = until;
        let mut text = format!("at {}\n", ms(self.now.elapsed_since_zero()));
        if !self.hungry {
            text.push_str(&self.handle(Input::Fed));
        }
        text.push_str(&self.handle(Input::Tick));
        Ok(text)
    }

    fn parse_answer(&mut self, exchange: Exchange, path: Option<&str>) -> Result<String, String> {
        let path = match path {
            None => None,
            Some(number) => Some(PathId(number.parse().map_err(|_| "not a path")?)),
        };
        let id = self
            .outstanding
            .iter()
            .find(|(_, on)| path.is_none_or(|path| path == **on))
            .map(|(id, _)| *id)
            .ok_or("no command is out")?;
        self.outstanding.remove(&id);
        Ok(self.handle(Input::Answer {
            id,
            // If the reported send time is too early, the state machine uses the time at which it
            // requested the command.
            sent_at: Instant::ZERO,
            exchange,
        }))
    }
}

fn parse_list<T>(
    words: Option<&str>,
    parse: impl Fn(&str) -> Result<T, String>,
) -> Result<Vec<T>, String> {
    words.map_or_else(
        || Ok(Vec::new()),
        |words| words.split_whitespace().map(parse).collect(),
    )
}

fn parse_answer<'a>(
    name: &str,
    words: &[&str],
    named: &impl Fn(&str) -> Option<&'a str>,
    generation: u32,
) -> Result<Option<Exchange>, String> {
    let attentions: Vec<Attention> = parse_list(named("ua"), attention)?;
    let word = || words.first().copied().ok_or("an argument is missing");
    let answer = match name {
        "caps" => Answer::Done(Reply::Capabilities(parse_capabilities(words, named)?)),
        "state" => Answer::Done(Reply::State(parse_state(named, generation)?)),
        "good" => Answer::Done(Reply::Good),
        "conflict" => Answer::Conflict { holder: None },
        "timeout" => Answer::OutcomeUnknown(Uncertainty::TimedOut),
        "transport" => Answer::OutcomeUnknown(Uncertainty::Transport("link down".into())),
        "no-path" => Answer::NotSent(Unsent::NoPath("gone".into())),
        "busy" => Answer::NotSent(Unsent::Busy),
        "malformed" => Answer::Refused(Refusal::Malformed("cut short".into())),
        "unsupported" => Answer::Unsupported,
        "ua" => Answer::Attention(attention(word()?)?),
        "refused" => {
            let codes: Vec<u8> = word()?
                .split('/')
                .map(|hex| u8::from_str_radix(hex, 16).map_err(|_| "not a sense"))
                .collect::<Result<_, _>>()?;
            let [key, asc, ascq] = codes[..] else {
                return Err("KEY/ASC/ASCQ".into());
            };
            Answer::Refused(Refusal::Sense(Sense {
                key,
                asc,
                ascq,
                deferred: false,
                information: None,
                field: None,
            }))
        }
        _ => return Ok(None),
    };
    Ok(Some(Exchange { answer, attentions }))
}

fn parse_capabilities<'a>(
    words: &[&str],
    named: &impl Fn(&str) -> Option<&'a str>,
) -> Result<Capabilities, String> {
    let unless = |word: &str| {
        if words.contains(&word) {
            Support::No
        } else {
            Support::Yes
        }
    };
    let types = named("types")
        .map(|_| parse_list(named("types"), kind))
        .transpose()?;
    let mut capabilities = Capabilities {
        spc2: Support::Yes,
        persistent: unless("no-pr"),
        types: types.map(|types| types.into_iter().fold(TypeMask::default(), TypeMask::with)),
        aptpl_capable: unless("no-aptpl"),
        aptpl_active: unless("aptpl-inactive"),
        host_registration: words.contains(&"host-registration"),
        preempt_and_abort: unless("no-abort"),
        clear_task_set: unless("no-cts"),
        attentions: Support::Yes,
        ..Capabilities::default()
    };
    capabilities.resets.lun = unless("no-reset");
    Ok(capabilities)
}

fn parse_state<'a>(
    named: &impl Fn(&str) -> Option<&'a str>,
    generation: u32,
) -> Result<PersistentState, String> {
    let keys = parse_list(named("keys"), key_and_port)?;
    let generation = named("generation").map_or(Ok(generation), |number| {
        number.parse().map_err(|_| format!("generation {number}"))
    })?;
    let kind = named("type").map_or(Ok(ReservationType::WriteExclusive), kind)?;
    let holder = named("holder").map(key).transpose()?;
    Ok(PersistentState {
        generation,
        registrations: keys
            .into_iter()
            .map(|(key, nexus)| Registration {
                key,
                nexus,
                holder: None,
                all_target_ports: false,
            })
            .collect(),
        reservation: holder.map(|key| Reservation {
            key: Some(key),
            kind,
        }),
    })
}

/// `1.7@2`: node 1's key, registered by the initiator port 2.
fn key_and_port(word: &str) -> Result<(Key, Option<NexusId>), String> {
    let Some((word, port)) = word.split_once('@') else {
        return Ok((key(word)?, None));
    };
    if let Some(group) = port.strip_prefix("tpg") {
        let (name, isid) = ("iqn.2026-01.test:a".into(), None);
        let nexus = NexusId::Scsi {
            initiator: TransportId::Iscsi { name, isid },
            relative_target_port: group.parse().ok(),
        };
        return Ok((key(word)?, Some(nexus)));
    }
    let port: u64 = port.parse().map_err(|_| format!("not a port: {port}"))?;
    let nexus = NexusId::Scsi {
        initiator: TransportId::Sas(port.to_be_bytes()),
        relative_target_port: Some(1),
    };
    Ok((key(word)?, Some(nexus)))
}
