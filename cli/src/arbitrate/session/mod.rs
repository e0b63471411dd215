//! The arbitration driver: receives events from the arbiter, signals and the command, and feeds the
//! arbiter.
//!
//! The [`Tenancy`](quorum_core::tenancy) state machine decides what to do and in which order. This
//! module passes it the events and executes its outputs.
//!
//! | file | contents |
//! |---|---|
//! | this one | the main loop, which translates messages to inputs |
//! | `actions` | executes outputs on the arbiter, the disk and the service manager |
//! | `command` | the command that runs while this node owns the disk |
//! | `start` | prerequisites for starting |
//!
//! Invariants:
//! * The loop never blocks. It prints through a thread, the keeper acts independently, and calls
//!   that may hang in the kernel run on separate threads.
//! * A keeper that does not stop the command in time is killed together with the command, before
//!   another node can become the owner.
//! * This loop feeds the arbiter, so an owner whose `qctl` hangs stops itself.

mod acts;
mod command;
mod start;

pub(super) use start::block_signals;

use super::Args;
use super::ending::Ending;
use super::picture::Picture;
use super::presence::Note;
use super::printer::Printer;
use super::quorum_log::{Claim, OwnedLog, Place, Where};
use super::record::{Record, What, ms};
use super::setup::Setup;
use super::systemd::ServiceManager;
use super::telling;
use crate::Context;
use crate::clock::{self, Moment};
use crate::exit::{Exit, Failure};
use crate::output::Output;
use nix::sys::signal::{SigSet, Signal};
use qlog::ClaimError;
use quorum::arbiter::{Arbiter, Happening, Notice, Settings, make_thread_urgent, now};
use quorum::keeper::{Fate, Kept};
use quorum::log::{LogError, ParkError};
use quorum_core::arbitration::{ClusterTag, Event, Mode};
use quorum_core::tenancy::{Input, LogPlace, Plan, Right, Tenancy};
use quorum_core::{Instant, Machine as _};
use scsi::reservation::Reservation;
use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

/// Capacity of the inbox, far above any backlog that the loop builds up.
const INBOX_MAX: usize = 256;

/// Window in which repeated signals count as one. `timeout` and shells signal both the process and
/// its group.
const ONE_SIGNAL: Duration = Duration::from_millis(500);

/// The signal that announces that another node has parked.
const HANDED_OVER: Signal = Signal::SIGUSR1;

/// A message to the main loop.
enum Heard {
    /// A notice from the arbiter.
    Notice(Notice),
    /// The arbiter has terminated.
    ArbiterOver,
    /// The process received a signal, usually a request to stop.
    Signal(Signal),
    /// A status report about the command.
    Command(Fate),
    /// The result of claiming the quorum log.
    Log(Result<Claim, LogError>),
    /// The result of mounting, with the file system type.
    Mounted(io::Result<String>),
    /// The result of unmounting.
    Unmounted(io::Result<()>),
    /// The result of detaching the file system after the disk was lost.
    Detached(io::Result<()>),
    /// The result of writing the hand-over mark to the log.
    Parked(Result<(), ParkError>),
    /// The command of `--then` has exited.
    Then(String),
}

struct Session<'a> {
    args: &'a Args,
    arbiter: Arbiter,
    /// The state machine that decides what to do with the disk.
    tenancy: Tenancy,
    printer: Printer,
    /// The current state, for metrics and the presence file.
    picture: &'a Picture,
    note: Option<Note>,
    manager: ServiceManager,
    heard_in: SyncSender<Heard>,
    cluster: ClusterTag,
    node: u8,
    /// Time between TERM and KILL when the disk is lost.
    loss_grace: Duration,
    /// How long the timings allow for stopping.
    stop_time: Duration,
    /// Access to the quorum log, if one is configured.
    log: Option<Place>,
    /// The log, once claimed.
    claimed: Option<Arc<OwnedLog>>,
    /// The result of the log claim that is currently being handled.
    log_news: Option<Result<Arc<OwnedLog>, LogError>>,
    command: Option<Kept>,
    signalled_at: Option<Instant>,
    past: Past,
}

/// The facts that determine the exit code, in addition to those that `Tenancy` records.
#[derive(Default)]
struct Past {
    clean_rounds: u64,
    /// The holder at the last read, if the disk reports one.
    holder: Option<Reservation>,
    /// The latest disk error since that read.
    trouble: Option<String>,
    watchdog: Option<String>,
    /// The log or file system failure, if any.
    failure: Option<Failure>,
}

impl Past {
    /// Records the latest holder or disk error, to report as the reason if the wait expires.
    fn remember(&mut self, event: &Event) {
        if let Event::Trouble { verb, why, .. } = event {
            self.trouble = Some(format!("{verb}: {why}"));
        } else if let Event::Found {
            reservation: holder,
            ..
        }
        | Event::Waiting { holder, .. }
        | Event::Lost {
            holder: holder @ Some(_),
            ..
        } = event
        {
            self.holder = *holder;
            self.trouble = None;
        }
    }
}

/// Runs until the arbiter has terminated and all the command's processes have exited.
pub(super) fn run(
    args: &Args,
    setup: Setup,
    picture: &Arc<Picture>,
    signals: SigSet,
    context: &mut Context,
) -> Result<Exit, Failure> {
    let began = clock::now();
    let (heard_in, heard) = sync_channel(INBOX_MAX);
    let Settings { config, .. } = &setup.settings;
    let (cluster, node, times) = (config.cluster, config.node.0, config.times);
    let tenancy = Tenancy::new(plan(args, config.mode, times.stop_time));
    let runtime_dir = setup.settings.runtime_dir.clone();
    let arbiter = match &setup.log {
        Some(log) => Arbiter::start_with_log(setup.paths, log.reader(), setup.settings),
        None => Arbiter::start(setup.paths, setup.settings),
    }
    .map_err(|error| start::not_started(&error))?;
    if let Some(log) = &setup.log {
        log.accompany(arbiter.companion());
    }
    let quiet = Output::new(context.global.json, context.global.color);
    let output = std::mem::replace(&mut context.output, quiet);
    let shown = Arc::clone(picture);
    let mut session = Session {
        args,
        tenancy,
        printer: Printer::start(output, began.monotonic_ns),
        note: Note::begin(&runtime_dir, move || shown.presence()),
        picture,
        manager: ServiceManager::of_environment(),
        cluster,
        node,
        loss_grace: setup.loss_grace,
        stop_time: times.stop_time,
        log: setup.log,
        claimed: None,
        log_news: None,
        command: None,
        signalled_at: None,
        past: Past::default(),
        heard_in,
        arbiter,
    };
    session.print_at(began, setup.started);
    for text in setup.remarks {
        session.print(What::Remark { text });
    }
    if let Some(device) = &setup.device
        && let Err(error) = session.arbiter.hear_of_resets(device)
    {
        let text = format!(
            "the kernel's messages cannot be heard ({error}): after a reset by another node the disk is open until the next \
             round, and that is not always told"
        );
        session.print(What::Remark { text });
    }
    session.manager.status("contending for the disk");
    session.listen(signals);
    // This thread feeds the arbiter, so it needs the same priority as the arbiter's threads. Those
    // threads already report if the priority is denied.
    let _as_urgent_as_them = make_thread_urgent();
    session.main_loop(&heard, times.self_stop / 4);
    session.end(context)
}

/// Builds the plan for `Tenancy` from the arguments.
fn plan(args: &Args, mode: Mode, stop_time: Duration) -> Plan {
    let mut plan = Plan::new(stop_time);
    plan.command = !args.command.is_empty();
    plan.errand = args.then.is_some();
    plan.mounts = args.mount.is_some();
    plan.log = args.log.as_ref().map(|place| match place {
        Where::Disk => LogPlace::OnTheDisk,
        Where::Path(_) => LogPlace::Elsewhere,
    });
    plan.reads_marks = mode == Mode::Persistent;
    plan.grace = args.grace;
    plan.wait_until = args.wait.flatten().map(|span| now() + span);
    plan
}

impl Session<'_> {
    /// Starts two threads that forward arbiter notices and signals to the inbox.
    fn listen(&self, signals: SigSet) {
        let notices = self.arbiter.notices();
        let heard = self.heard_in.clone();
        std::thread::spawn(move || {
            while let Some(notice) = notices.next() {
                if heard.send(Heard::Notice(notice)).is_err() {
                    return;
                }
            }
            let _loop_is_over = heard.send(Heard::ArbiterOver);
        });
        let heard = self.heard_in.clone();
        std::thread::spawn(move || {
            while let Ok(signal) = signals.wait() {
                if heard.send(Heard::Signal(signal)).is_err() {
                    return;
                }
            }
        });
    }

    fn main_loop(&mut self, heard: &Receiver<Heard>, feed_interval: Duration) {
        while !self.tenancy.is_over() {
            self.arbiter.feed();
            let due = self.tenancy.next_deadline();
            let left = due.map_or(feed_interval, |due| due.saturating_since(now()));
            // The session holds a sender, so the only possible error is a timeout.
            if let Ok(heard) = heard.recv_timeout(left.min(feed_interval)) {
                self.hear(heard);
            }
            self.tell(Input::Tick);
        }
    }

    /// Passes `input` to `Tenancy` and executes the outputs.
    fn tell(&mut self, input: Input) {
        let mut inputs = VecDeque::from([input]);
        while let Some(input) = inputs.pop_front() {
            self.tenancy.sees(self.right());
            self.tenancy.handle(now(), input);
            let outputs: Vec<_> = self.tenancy.drain().collect();
            for output in outputs {
                inputs.extend(self.carry_out(output));
            }
        }
    }

    /// Returns this node's current right to the disk, according to the arbiter.
    fn right(&self) -> Right {
        let Some(ownership) = self.arbiter.ownership() else {
            return Right::NoTerm;
        };
        let proved_until = ownership.proved_until();
        match ownership.check() {
            Ok(()) => Right::Proved {
                until: proved_until,
            },
            Err(fenced) if fenced.retaking => Right::Retaking { proved_until },
            Err(_) => Right::Over { proved_until },
        }
    }

    fn hear(&mut self, heard: Heard) {
        match heard {
            Heard::Notice(notice) => self.noticed(&notice),
            Heard::ArbiterOver => self.tell(Input::ArbiterOver),
            Heard::Signal(signal) => self.signalled(signal),
            Heard::Command(fate) => self.command_did(fate),
            Heard::Log(news) => self.heard_of_log(news),
            Heard::Mounted(mounted) => self.mounted(mounted),
            Heard::Unmounted(done) => self.tell(Input::Unmounted {
                error: done.err().map(|error| error.to_string()),
            }),
            Heard::Detached(done) => {
                self.print_unmounted(done.err().map(|error| error.to_string()));
                self.tell(Input::Detached);
            }
            Heard::Parked(Err(ParkError::NotOwner)) => self.tell(Input::NotMarked),
            Heard::Parked(sent) => {
                // Another node may see the mark and take the disk before this node has read the
                // mark back.
                let arrived = self.log.as_ref().is_some_and(Place::only_a_read_failed);
                let error = sent.err().map(|error| error.to_string());
                self.tell(Input::Marked { error, arrived });
            }
            Heard::Then(text) => self.print(What::Remark { text }),
        }
    }

    fn noticed(&mut self, notice: &Notice) {
        // `Tenancy` reports the stop, because its meaning depends on what was sent to the disk
        // before.
        if let Happening::Arbitration(Event::Stopped(why)) = &notice.what {
            let (at, why) = (notice.at, why.clone());
            return self.tell(Input::Stopped { at, why });
        }
        self.print_at(moment(notice.at), telling::what(notice, self.cluster));
        match &notice.what {
            Happening::Arbitration(event) => self.arbitrated(event),
            Happening::SelfStopTimer { .. } => self.tell(Input::Fenced),
            Happening::WatchdogFailed { why, .. } => self.past.watchdog = Some(why.clone()),
            Happening::Serials(_)
            | Happening::Unprivileged { .. }
            | Happening::Stalled(_)
            | Happening::Slow { .. }
            | Happening::PathHung { .. }
            | Happening::PathBack { .. }
            | Happening::WatchdogArmed { .. }
            | Happening::WatchdogDisarmed
            | Happening::Missed(_) => {}
        }
    }

    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "most events change nothing here"
    )]
    fn arbitrated(&mut self, event: &Event) {
        self.past.remember(event);
        match event {
            Event::Held { .. } => {
                self.past.clean_rounds += 1;
                self.tell(Input::Held);
            }
            Event::Retaken { .. } => self.tell(Input::Retaken),
            Event::Owner { .. } => self.tell(Input::Owner),
            Event::Defended { proved_at } => {
                self.past.clean_rounds += 1;
                self.manager.defended();
                let proved_at = *proved_at;
                self.tell(Input::Defended { proved_at });
            }
            Event::Lost { .. } => self.manager.status("another node holds the disk"),
            _ => {}
        }
    }

    fn heard_of_log(&mut self, news: Result<Claim, LogError>) {
        let input = match &news {
            Ok(claim) => {
                self.print(What::LogClaimed {
                    epoch: claim.log.epoch().0,
                    checkpoint_lsn: claim.checkpoint.to_string(),
                    records: claim.records,
                    next_lsn: claim.next.to_string(),
                    notes: claim.notes.clone(),
                });
                Input::LogClaimed
            }
            Err(error) => Input::LogFailed {
                fenced: matches!(
                    error,
                    LogError::Fenced(_) | LogError::Claim(ClaimError::Fenced(_))
                ),
            },
        };
        self.log_news = Some(news.map(|claim| claim.log));
        self.tell(input);
        self.log_news = None;
    }

    fn mounted(&mut self, mounted: io::Result<String>) {
        let what = self.mount_in_words();
        match mounted {
            Ok(kind) => {
                self.print(What::Mounted { what, kind });
                self.tell(Input::Mounted);
            }
            Err(error) => {
                self.past.failure = Some(Failure::new(
                    Exit::CannotOpen,
                    format!("{what} could not be mounted: {error}"),
                    "see that the directory is there, and what `blkid` finds on the device",
                ));
                self.tell(Input::NotMounted);
            }
        }
    }

    fn signalled(&mut self, signal: Signal) {
        if signal == HANDED_OVER {
            return self.arbiter.handed_over();
        }
        let at = now();
        let before = self.signalled_at.replace(at);
        if before.is_some_and(|before| at < before + ONE_SIGNAL) {
            return;
        }
        self.print(What::Signal {
            name: signal.as_str().to_owned(),
        });
        self.tell(Input::AskedToStop);
    }

    fn print(&mut self, what: What) {
        self.print_at(clock::now(), what);
    }

    fn print_at(&mut self, at: Moment, what: What) {
        let record = Record::new(at, self.node, what);
        let is_news = self.picture.note(&record, || self.arbiter.ownership());
        if let (true, Some(note)) = (is_news, &self.note) {
            note.renew();
        }
        self.printer.print(record);
    }

    fn end(mut self, context: &mut Context) -> Result<Exit, Failure> {
        let tenancy = self.tenancy.past().clone();
        let ending = Ending {
            disk: &self.args.disk,
            stopped: tenancy.stopped.as_ref(),
            held: tenancy.held,
            had_command: !self.args.command.is_empty(),
            status: tenancy.status,
            waited_out: tenancy.waited_out,
            holder: self.past.holder.as_ref(),
            trouble: self.past.trouble.as_deref(),
            left: tenancy.left,
            watchdog: self.past.watchdog.as_deref(),
            not_started: tenancy.not_started,
            log: self.past.failure.take(),
        };
        let verdict = ending.verdict();
        let code = match &verdict {
            Ok(exit) => exit.code(),
            Err(failure) => failure.exit.code(),
        };
        let ended = What::Ended {
            code,
            owned_ms: ms(tenancy.owned),
            clean_rounds: self.past.clean_rounds,
        };
        self.print(ended);
        drop(self.note.take());
        match self.printer.end() {
            Some(output) => context.output = output,
            // The reader of stdout is stalled. Exit now, so that it cannot delay reporting a loss.
            None => std::process::exit(i32::from(code)),
        }
        verdict
    }
}

/// Converts a notice's timestamp, which may be in the past because notices are queued.
fn moment(at: Instant) -> Moment {
    clock::at(at.elapsed_since_zero())
}
