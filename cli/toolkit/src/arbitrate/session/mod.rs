//! One attempt of `qctl arbitrate`, as a tenant of the loop in [`quorum_arbiter::term`]. Like that
//! loop it never blocks, so it prints through a thread.
//!
//! | file | contents |
//! |---|---|
//! | this one | the start, the messages of other threads, and the verdict |
//! | `actions` | what the loop asks of its tenant |
//! | `closed` | a disk that stays reserved after this node has stopped |
//! | `command` | the command that runs while this node owns the disk |
//! | `freeze` | freezing and thawing that command |
//! | `hand_over` | an operator's request to give the disk to a named node |
//! | `rehearsal` | whether a takeover would work |
//! | `service` | the command's address and health check |
//! | `start` | prerequisites for starting |
//! | `term_end` | what the log records about the end of the term |

mod actions;
mod closed;
mod command;
mod freeze;
mod hand_over;
mod queueing;
mod rehearsal;
mod service;
mod start;
mod term_end;

pub(super) use start::{block_signals, cannot_start_error, failure_from_start_error};

use super::address::Address;
use super::again::{self, Attempt};
use super::live_status::LiveStatus;
use super::log_verifier::Finding;
use super::node_number::DefaultNode;
use super::outcome::FinalState;
use super::printer::Printer;
use super::quorum_log::{Claim, LogAccess, LogLocation, OwnedLog};
use super::record::{Record, What};
use super::setup::Setup;
use super::signals::{HAND_OVER_SIGNAL, PARKED_SIGNAL, Signals};
use super::systemd::ServiceManager;
use super::{Args, event_text};
use crate::common::Context;
use crate::common::clock::{self, Moment, ms};
use crate::common::exit::{Exit, Failure};
use crate::common::output::Output;
use nix::sys::signal::Signal;
use qlog::maintenance::Ending;
use qlog::{ClaimError, OpenError};
use quorum_arbiter::arbiter::{
    ArbiterEvent, ContendOptions, Notice, Scheduling, make_thread_urgent, now,
};
use quorum_arbiter::hand_over::Successor;
use quorum_arbiter::host::epoch_file::EpochFile;
use quorum_arbiter::host::presence::{Presence, PresenceFile, Program};
use quorum_arbiter::keeper::guard::Guard;
use quorum_arbiter::keeper::{CommandUpdate, DEADLINE_EXPIRED_ERRNO};
use quorum_arbiter::log::LogError;
use quorum_arbiter::rehearsal::{Takeover, Update};
use quorum_arbiter::site::{CommandCgroup, Site};
use quorum_arbiter::term::{self, Tenant as _, Term, TermEvent};
use quorum_protocol::Instant;
use quorum_protocol::arbitration::{
    ClusterTag, Event, KeyParts, Mode, Refused, StopMark, StopMarks, Stopped,
};
use quorum_protocol::tenancy::{self, Input, LogPlace};
use scsi::reservation::Reservation;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread::JoinHandle;
use std::time::Duration;

/// Capacity of the inbox, far above any backlog that the loop builds up.
const INBOX_MAX: usize = 256;

/// Repeated signals within this window count as one, because `timeout` and shells signal both the
/// process and its process group.
const SIGNAL_DEBOUNCE: Duration = Duration::from_millis(500);

/// A message to the main loop.
enum Message {
    /// An event that the loop handles itself.
    Term(TermEvent),
    /// The process received a signal, usually a request to stop.
    Signal(Signal),
    /// An operator has asked for a hand-over.
    HandOver(Successor),
    /// A status report about the command.
    Command(CommandUpdate),
    /// The result of claiming the quorum log.
    Log(Result<Claim, LogError>),
    /// The result of mounting, with the file system type.
    Mounted(io::Result<String>),
    /// The result of flushing the file system after a pause.
    Synced(io::Result<()>),
    /// The result of detaching the file system after the disk was lost.
    Detached(io::Result<()>),
    /// The log is closed for a release, or has not responded in time.
    LogClosed,
    /// The guard process cannot be started.
    Unguarded(String),
    /// A finding from reading the log back.
    LogFinding(Finding),
    /// A change in what the rehearsal knows.
    Rehearsal(Update),
    /// Why this waiting node could not mount the file system, or `None` once it could.
    MountObstacle(Option<String>),
    /// The result of turning multipath's queueing off or on.
    Queueing(Result<(), String>),
    /// An event of the address or of a health check.
    Service(service::Update),
}

/// The sending end of the loop's messages.
struct Inbox(SyncSender<Message>);

impl Inbox {
    /// Returns a callback with which another thread sends its values.
    fn sender<T>(&self, wrap: fn(T) -> Message) -> impl Fn(T) + use<T> {
        let inbox = self.0.clone();
        move |value| drop(inbox.send(wrap(value)))
    }

    /// Runs `act`, which may hang, on a new thread, and sends its result.
    fn spawn(&self, act: impl FnOnce() -> Message + Send + 'static) -> JoinHandle<()> {
        let inbox = self.0.clone();
        std::thread::spawn(move || drop(inbox.send(act())))
    }
}

struct Session<'a> {
    args: &'a Args,
    term: Term,
    printer: Printer,
    /// The current state, for metrics and the presence file.
    status: &'a LiveStatus,
    presence_file: Option<PresenceFile>,
    manager: ServiceManager,
    inbox: Inbox,
    cluster: ClusterTag,
    node: u8,
    /// Time between TERM and KILL when the disk is lost.
    loss_grace: Duration,
    /// How long the timings allow for stopping.
    stop_time: Duration,
    /// Where the mount and the command are recorded.
    site: Site,
    cgroup: Option<CommandCgroup>,
    /// The thread that fails multipath's queue, once the disk is lost.
    unqueueing: Option<JoinHandle<()>>,
    /// Access to the quorum log, if one is configured.
    log: Option<LogAccess>,
    epochs: EpochFile,
    /// The log, once claimed.
    claimed: Option<Arc<OwnedLog>>,
    /// The result of the log claim that is currently being handled.
    claim_result: Option<Result<Arc<OwnedLog>, LogError>>,
    service: service::Service,
    guard: Option<Guard>,
    /// Whether the command would survive a pause under `--freeze-for`, as last reported.
    is_protected: bool,
    signals: &'a Arc<Signals>,
    signalled_at: Option<Instant>,
    /// When the service manager's watchdog was last reset.
    pinged_at: Instant,
    /// The node that an operator has named as the next owner.
    successor: Successor,
    history: History,
}

/// The facts that determine the exit code, in addition to those that the loop records.
#[derive(Default)]
struct History {
    clean_rounds: u64,
    /// Whether the keeper has sent TERM to the command.
    was_terminated: bool,
    /// Whether the command has exited without being stopped.
    has_exited_itself: bool,
    /// When the command was reported gone.
    exited_at: Option<Instant>,
    /// What the first signal asked for.
    requested_ending: Option<Ending>,
    /// Why the log keeps a frozen command from being thawed.
    thaw_obstacle: Option<Failure>,
    /// The other nodes of this cluster that had a key when this node first read the disk's state.
    registered_peers: BTreeSet<u8>,
    /// Whether this node has swapped its key for a stop mark.
    has_left_mark: bool,
    /// Whether the last claim of the log failed in a read or a write.
    has_claim_io_failed: bool,
    /// Whether that claim has found another node's, although this node holds the disk.
    has_rival: bool,
    /// The reservation holder when this node last read the disk's state, if the disk reports a
    /// holder.
    holder: Option<Reservation>,
    /// The latest disk error since the disk's state was last read.
    last_error: Option<String>,
    /// The rehearsal's verdict on the disk.
    takeover: Takeover,
    /// What else would make a takeover fail, by its cause.
    obstacles: BTreeMap<&'static str, String>,
    watchdog: Option<String>,
    /// The log or file system failure, if any.
    failure: Option<Failure>,
}

impl History {
    /// Records the latest reservation holder or disk error. If the wait for the disk expires, this
    /// is reported as the reason.
    fn record_wait_reason(&mut self, event: &Event) {
        if let Event::Trouble { verb, why, .. } = event {
            self.last_error = Some(format!("{verb}: {why}"));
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
            self.last_error = None;
        }
    }
}

/// Runs until the arbiter has terminated and all the command's processes have exited.
pub(super) fn run(
    args: &Args,
    (setup, address): (Setup, Option<Address>),
    status: &Arc<LiveStatus>,
    signals: &Arc<Signals>,
    context: &mut Context,
) -> Result<Attempt, Failure> {
    let began = clock::now();
    let (sender, incoming) = sync_channel(INBOX_MAX);
    let inbox = Inbox(sender);
    let config = setup.settings.config.clone();
    let (cluster, node, times) = (config.cluster, config.node.0, config.times);
    let plan = tenancy_setup(args, config.mode, times.stop_time);
    let options = ContendOptions {
        in_line: false,
        asks_first: false,
        marks: None,
        scheduling: Scheduling::default(),
        outlasts_pauses: args.freeze_for.is_some(),
        keeps_disk_closed: true,
        announces_withdrawal: true,
        // An owner with a mount closes its log, and does not park it.
        stop_marks: if args.log.is_none() || args.mount.is_some() {
            StopMarks::Watched
        } else {
            StopMarks::Honoured
        },
    };
    let warning = closed::warning_for_mount(args, config.mode);
    let runtime_dir = setup.settings.runtime_dir.clone();
    let lun = setup.log.as_ref().and_then(LogAccess::lun);
    let reader = setup.log.as_ref().map(LogAccess::reader);
    let arbiter = setup
        .disk
        .contend(lun, reader, setup.settings, options)
        .map_err(|error| failure_from_start_error(&error))?;
    let term = Term::start(arbiter, plan, times, inbox.sender(Message::Term))
        .map_err(|error| cannot_start_error(&error.to_string()))?;
    let quiet = Output::new(context.global.json, context.global.color);
    let output = std::mem::replace(&mut context.output, quiet);
    let (shown, contends_again) = (Arc::clone(status), args.again);
    let presence = move || Presence {
        contends_again,
        ..shown.presence()
    };
    let hand_over = inbox.sender(Message::HandOver);
    let mut session = Session {
        args,
        term,
        printer: Printer::start(output, args.events.time_column(began.monotonic_ns)),
        presence_file: PresenceFile::create(&runtime_dir, Program::Arbitrate, presence, hand_over),
        status,
        manager: ServiceManager::from_env(),
        cluster,
        node,
        loss_grace: setup.loss_grace,
        stop_time: times.stop_time,
        site: setup.site,
        cgroup: None,
        unqueueing: None,
        log: setup.log,
        epochs: setup.epochs,
        claimed: None,
        claim_result: None,
        service: service::Service::with(address),
        guard: None,
        is_protected: true,
        signals,
        signalled_at: None,
        pinged_at: Instant::ZERO,
        successor: None,
        history: History::default(),
        inbox,
    };
    session.print_at(began, setup.started);
    for text in setup.remarks.into_iter().chain(warning) {
        session.print(What::Remark { text });
    }
    if let Some(device) = &setup.device
        && let Err(error) = session.term.arbiter.watch_for_resets(device)
    {
        let text = format!(
            "cannot receive kernel events ({error}): if another node resets the disk, the disk is unprotected until the next reservation check, possibly without a warning"
        );
        session.print(What::Remark { text });
    }
    session.show_takeover();
    session.forward_signals();
    session.restore_earlier_queueing();
    let mount_rehearsal = session.start_mount_rehearsal();
    let _address_rehearsal = session.start_address_rehearsal();
    session.start_guard();
    let _rehearsal = session.start_rehearsal(&config, &context.global);
    // This thread feeds the arbiter, so it needs the same priority as the arbiter's threads. Those
    // threads already report if the priority is denied.
    let _best_effort = make_thread_urgent();
    term::run(&mut session, &incoming, Session::handle_message);
    drop(mount_rehearsal);
    session.withdraw_service();
    session.restore_queueing();
    Ok(session.finish(setup.default_node, context))
}

/// Returns the options of the term for these arguments.
fn tenancy_setup(args: &Args, mode: Mode, stop_time: Duration) -> tenancy::Setup {
    tenancy::Setup {
        command: !args.command.is_empty(),
        mounts: args.mount.is_some(),
        log: args.log.as_ref().map(|place| match place {
            LogLocation::Disk => LogPlace::OnTheDisk,
            LogLocation::Path(_) => LogPlace::Elsewhere,
        }),
        reads_marks: mode == Mode::Persistent,
        grace: args.grace,
        stop_time,
        wait_until: args.wait.flatten().map(|span| now() + span),
        freeze_for: args.freeze_for,
    }
}

impl Session<'_> {
    /// Starts a thread that forwards signals to the inbox.
    fn forward_signals(&self) {
        let incoming = self.inbox.0.clone();
        let signals = Arc::clone(self.signals);
        let deliver = move |signal| incoming.send(Message::Signal(signal)).is_ok();
        std::thread::spawn(move || signals.forward(deliver));
    }

    fn handle_message(&mut self, incoming: Message) {
        match incoming {
            Message::Term(event) => self.apply(event),
            Message::Signal(signal) => self.on_signal(signal),
            Message::HandOver(successor) => self.on_hand_over_request(successor),
            Message::Command(fate) => self.on_command_report(fate),
            Message::Log(result) => self.on_claim_result(result),
            Message::Mounted(mounted) => self.on_mount_result(mounted),
            Message::Synced(synced) => self.on_sync_result(synced),
            Message::Detached(done) => {
                self.print_unmounted(done.err().map(|error| error.to_string()));
                self.step(Input::Detached);
            }
            Message::Rehearsal(update) => self.on_rehearsal_update(update),
            Message::MountObstacle(obstacle) => self.on_mount_obstacle(obstacle),
            Message::Queueing(Ok(())) => {}
            Message::Queueing(Err(why)) => self.print_remark(&why),
            Message::Unguarded(why) => {
                self.service.is_unguarded = true;
                self.print_remark(&why);
            }
            Message::Service(update) => self.on_service_update(update),
            Message::LogClosed => self.term.arbiter.release(),
            Message::LogFinding(Finding::Superseded) => self.apply(TermEvent::WriteFailed),
            Message::LogFinding(Finding::Damage(text)) => self.print(What::Remark { text }),
        }
    }

    fn on_notice(&mut self, notice: &Notice) {
        // The machine reports a stop, whose meaning depends on what was sent to the disk earlier.
        if matches!(notice.what, ArbiterEvent::Arbitration(Event::Stopped(_))) {
            return;
        }
        self.print_at(
            instant_to_moment(notice.at),
            event_text::from_notice(notice, self.cluster),
        );
        match &notice.what {
            ArbiterEvent::Arbitration(event) => self.on_arbitration_event(event),
            ArbiterEvent::SelfStopTimer { .. } => self.history.thaw_obstacle = None,
            ArbiterEvent::WatchdogFailed { why, .. } => self.history.watchdog = Some(why.clone()),
            ArbiterEvent::Serials(_)
            | ArbiterEvent::Unprivileged { .. }
            | ArbiterEvent::Stalled(_)
            | ArbiterEvent::Slow { .. }
            | ArbiterEvent::PathHung { .. }
            | ArbiterEvent::PathBack { .. }
            | ArbiterEvent::WatchdogArmed { .. }
            | ArbiterEvent::WatchdogDisarmed
            | ArbiterEvent::Missed(_) => {}
        }
    }

    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "most events change nothing here"
    )]
    fn on_arbitration_event(&mut self, event: &Event) {
        self.history.record_wait_reason(event);
        match event {
            Event::Held { .. } => self.history.clean_rounds += 1,
            Event::Registered { key, .. } => {
                self.history.has_left_mark |= StopMark::decode(*key).is_some();
            }
            Event::Owner { .. } => self.report_protection(),
            Event::Defended { .. } => {
                self.history.clean_rounds += 1;
                self.report_protection();
            }
            Event::Found { registrations, .. } => {
                let keys = registrations
                    .iter()
                    .filter_map(|it| KeyParts::attribute(it.key));
                let peers = keys.filter(|it| it.cluster == self.cluster && it.node.0 != self.node);
                self.history.registered_peers = peers.map(|it| it.node.0).collect();
            }
            _ => {}
        }
    }

    fn on_claim_result(&mut self, result: Result<Claim, LogError>) {
        let event = match &result {
            Ok(claim) => {
                self.print(What::LogClaimed {
                    epoch: claim.log.epoch().0,
                    checkpoint_lsn: claim.checkpoint.to_string(),
                    records: claim.records,
                    next_lsn: claim.next.to_string(),
                    notes: claim.notes.clone(),
                });
                if let Some(warning) = &claim.warning {
                    self.print_remark(&format!("warning: {warning}"));
                }
                self.apply(TermEvent::WriteSucceeded);
                TermEvent::Claimed(claim.log.incarnation())
            }
            Err(error) => TermEvent::Input(Input::LogFailed {
                fenced: matches!(
                    error,
                    LogError::Fenced(_) | LogError::Claim(ClaimError::Fenced(_))
                ),
            }),
        };
        self.history.has_rival = matches!(result, Err(LogError::Claim(ClaimError::Lost { .. })));
        self.history.has_claim_io_failed = !self.history.has_rival
            && matches!(
                result,
                Err(LogError::Claim(_) | LogError::Open(OpenError::Read { .. }))
            );
        self.history.thaw_obstacle.take_if(|_| result.is_ok());
        self.claim_result = Some(result.map(|claim| claim.log));
        self.apply(event);
        // The error is still here if the machine will try again.
        if let Some(Err(error)) = self.claim_result.take() {
            self.report_thaw_obstacle(&error);
        }
    }

    fn on_mount_result(&mut self, mounted: io::Result<String>) {
        let what = self.describe_mount();
        match mounted {
            Ok(kind) => {
                self.print(What::Mounted { what, kind });
                self.step(Input::Mounted);
            }
            Err(error) => {
                self.history.failure = Some(Failure::new(
                    Exit::CannotOpen,
                    format!("{what} could not be mounted: {error}"),
                    "check that the directory exists, and inspect the device with `blkid`",
                ));
                self.step(Input::NotMounted);
            }
        }
    }

    fn on_signal(&mut self, signal: Signal) {
        if signal == PARKED_SIGNAL {
            return self.term.arbiter.notify_handover();
        }
        let at = now();
        let before = self.signalled_at.replace(at);
        if before.is_some_and(|before| at < before + SIGNAL_DEBOUNCE) {
            return;
        }
        self.print(What::Signal {
            name: signal.as_str().to_owned(),
        });
        let ending = if signal == HAND_OVER_SIGNAL {
            Ending::HandOver
        } else {
            Ending::Stopped
        };
        self.history.requested_ending.get_or_insert(ending);
        self.step(Input::AskedToStop);
    }

    fn print(&mut self, what: What) {
        self.print_at(clock::now(), what);
    }

    fn print_at(&mut self, at: Moment, what: What) {
        let record = Record::new(at, self.node, what);
        let changed = (self.status).update(&record, || self.term.arbiter.ownership());
        if let (true, Some(note)) = (changed, &self.presence_file) {
            note.refresh();
        }
        self.printer.print(record);
    }

    fn may_contend_again(&self) -> bool {
        self.args.again && !self.history.has_exited_itself && !*self.signals.must_stop()
    }

    /// Returns why another attempt follows this verdict, if one does.
    fn reason_to_repeat(&self, verdict: &Result<Exit, Failure>) -> Option<String> {
        let past = self.term.history();
        let has_stalled = past.not_started == Some(DEADLINE_EXPIRED_ERRNO);
        match verdict {
            _ if !self.may_contend_again() || past.waited_out => None,
            Ok(_) => Some("the command was stopped".to_owned()),
            Err(failure) => {
                // Once the command has run, the cause cannot be a wrong name.
                let is_outage = self.history.has_claim_io_failed
                    || failure.exit == Exit::CannotOpen && past.status.is_some();
                (has_stalled || is_outage || self.service.is_sick || again::may_pass(failure.exit))
                    .then(|| failure.message.clone())
            }
        }
    }

    fn finish(mut self, default_node: Option<DefaultNode>, context: &mut Context) -> Attempt {
        let tenancy = self.term.history().clone();
        let stopped = (tenancy.stopped.as_ref()).map(|why| self.term.as_requested(why));
        let last_error = self.history.last_error.as_deref();
        let takeover = &self.history.takeover;
        let failed_rehearsal =
            matches!(takeover, Takeover::WouldFail { .. }).then(|| takeover.to_string());
        let ending = FinalState {
            disk: &self.args.disk,
            stopped: stopped.as_ref(),
            held: tenancy.held,
            had_command: !self.args.command.is_empty(),
            status: tenancy.status,
            no_preempt: self.args.no_preempt,
            wait_expired: tenancy.waited_out,
            holder: self.history.holder.as_ref(),
            registered_peers: &self.history.registered_peers,
            last_error: last_error.map(|error| failed_rehearsal.as_deref().unwrap_or(error)),
            thaw_obstacle: self.history.thaw_obstacle.take(),
            forced_exit: tenancy.left,
            watchdog: self.history.watchdog.as_deref(),
            not_started: tenancy.not_started,
            log: self.history.failure.take(),
        };
        let verdict = ending.verdict();
        let code = match &verdict {
            Ok(exit) => exit.code(),
            Err(failure) => failure.exit.code(),
        };
        let is_duplicate = matches!(
            stopped,
            Some(Stopped::Refused(Refused::DuplicateNode { .. }))
        );
        let renumbered = default_node
            .filter(|node| is_duplicate && !tenancy.held && node.replace().is_ok())
            .map(|_| "another host has the same default node number".to_owned());
        let sick_terms = again::count_sick_terms(self.service.is_sick, tenancy.owned);
        let (reason, pause) = (
            renumbered.or_else(|| self.reason_to_repeat(&verdict)),
            self.term.pause() + again::pause_after_sickness(self.service.is_sick, sick_terms),
        );
        let again_in = reason.is_some().then_some(pause);
        self.print(match reason {
            Some(why) => What::Again {
                why,
                in_ms: ms(pause),
            },
            None => What::Ended {
                code,
                owned_ms: ms(tenancy.owned),
                clean_rounds: self.history.clean_rounds,
            },
        });
        drop(self.presence_file.take());
        match self.printer.finish() {
            Some(output) => context.output = output,
            None if again_in.is_some() => {}
            // The consumer of stdout is stalled. Exit now, so that the consumer cannot delay the
            // report that the disk was lost.
            None => std::process::exit(i32::from(code)),
        }
        Attempt {
            result: verdict,
            again_in,
            sick_terms,
            disk: Some(self.status.presence().wwid),
        }
    }
}

/// Converts a notice's timestamp, which may be in the past because notices are queued.
fn instant_to_moment(at: Instant) -> Moment {
    clock::from_boot_time(at.elapsed_since_zero())
}
