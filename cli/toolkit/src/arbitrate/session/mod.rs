//! The arbitration driver: receives events from the arbiter, signals and the command, and feeds the
//! arbiter.
//!
//! The [`Tenancy`](quorum_protocol::tenancy) machine decides what to do and in which order. This
//! module passes it the events and executes its outputs.
//!
//! | file | contents |
//! |---|---|
//! | this one | the main loop, which translates messages to inputs |
//! | `actions` | executes outputs on the arbiter, the disk and the service manager |
//! | `closed` | a disk that stays reserved after this node has stopped |
//! | `command` | the command that runs while this node owns the disk |
//! | `freeze` | freezing and thawing that command |
//! | `hand_over` | an operator's request to give the disk to a named node |
//! | `rehearsal` | whether a takeover would work |
//! | `service` | the command's address and health check |
//! | `start` | prerequisites for starting |
//! | `term_end` | what the log records about the end of the term |
//!
//! Invariants:
//! * The loop never blocks. It prints through a thread, the keeper acts independently, and calls
//!   that may hang in the kernel run on separate threads.
//! * A keeper that does not stop the command in time is killed together with the command, before
//!   another node can become the owner.
//! * This loop feeds the arbiter, so an owner whose `qctl` hangs stops itself.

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
use super::command_record::CommandRecordFile;
use super::live_status::LiveStatus;
use super::log_verifier::Finding;
use super::node_number::DefaultNode;
use super::outcome::FinalState;
use super::printer::Printer;
use super::quorum_log::{Claim, LogAccess, LogLocation, OwnedLog};
use super::record::{Record, What};
use super::setup::Setup;
use super::signals::{HAND_OVER_SIGNAL, PARKED_SIGNAL, Signals};
use super::site::Site;
use super::systemd::ServiceManager;
use super::{Args, event_text};
use crate::common::Context;
use crate::common::clock::{self, Moment, ms};
use crate::common::exit::{Exit, Failure};
use crate::common::output::Output;
use nix::poll::PollTimeout;
use nix::sys::signal::Signal;
use qlog::maintenance::Ending;
use qlog::{ClaimError, OpenError};
use quorum_arbiter::arbiter::{
    Arbiter, ArbiterEvent, ContendOptions, Notice, Scheduling, make_thread_urgent, now,
};
use quorum_arbiter::hand_over::Successor;
use quorum_arbiter::host::epoch_file::EpochFile;
use quorum_arbiter::host::presence::{Presence, PresenceFile, Program};
use quorum_arbiter::keeper::guard::Guard;
use quorum_arbiter::keeper::{CommandUpdate, DEADLINE_EXPIRED_ERRNO, SupervisedCommand};
use quorum_arbiter::log::{LogError, ParkError};
use quorum_arbiter::rehearsal::{Takeover, Update};
use quorum_protocol::arbitration::{
    ClusterTag, Event, KeyParts, Mode, Refused, StopMark, StopMarks, Stopped,
};
use quorum_protocol::tenancy::{Input, LogPlace, Setup as TenancySetup, Tenancy};
use quorum_protocol::times::Times;
use quorum_protocol::{Instant, Machine as _};
use scsi::reservation::Reservation;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

/// Capacity of the inbox, far above any backlog that the loop builds up.
const INBOX_MAX: usize = 256;

/// Repeated signals within this window count as one, because `timeout` and shells signal both the
/// process and its process group.
const SIGNAL_DEBOUNCE: Duration = Duration::from_millis(500);

/// A message to the main loop.
enum Message {
    /// A notice from the arbiter.
    Notice(Notice),
    /// The arbiter has terminated.
    ArbiterExited,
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
    /// The result of unmounting.
    Unmounted(io::Result<()>),
    /// The result of detaching the file system after the disk was lost.
    Detached(io::Result<()>),
    /// The result of writing the hand-over mark to the log.
    Parked(Result<(), ParkError>),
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
    /// A failure to turn multipath's queueing off or on.
    Queueing(String),
    /// An event of the address or of a health check.
    Service(service::Update),
}

struct Session<'a> {
    args: &'a Args,
    arbiter: Arbiter,
    /// The state machine that decides what to do with the disk.
    tenancy: Tenancy,
    printer: Printer,
    /// The current state, for metrics and the presence file.
    status: &'a LiveStatus,
    presence_file: Option<PresenceFile>,
    manager: ServiceManager,
    inbox_tx: SyncSender<Message>,
    cluster: ClusterTag,
    node: u8,
    /// Time between TERM and KILL when the disk is lost.
    loss_grace: Duration,
    /// How long the timings allow for stopping.
    stop_time: Duration,
    /// Where the mount and the command are recorded.
    site: Site,
    command_record: Option<CommandRecordFile>,
    /// The thread that fails multipath's queue, once the disk is lost.
    unqueueing: Option<std::thread::JoinHandle<()>>,
    /// Access to the quorum log, if one is configured.
    log: Option<LogAccess>,
    epochs: EpochFile,
    /// The log, once claimed.
    claimed: Option<Arc<OwnedLog>>,
    /// The result of the log claim that is currently being handled.
    claim_result: Option<Result<Arc<OwnedLog>, LogError>>,
    command: Option<SupervisedCommand>,
    service: service::Service,
    guard: Option<Guard>,
    /// The number of the arbiter's term, which increases when it resumes after a pause.
    term: u64,
    /// Whether the command would survive a pause under `--freeze-for`, as last reported.
    is_protected: bool,
    signals: &'a Arc<Signals>,
    signalled_at: Option<Instant>,
    /// The node that an operator has named as the next owner.
    successor: Successor,
    history: History,
}

/// The facts that determine the exit code, in addition to those that `Tenancy` records.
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
    let (inbox_tx, incoming) = sync_channel(INBOX_MAX);
    let config = setup.settings.config.clone();
    let (cluster, node, times) = (config.cluster, config.node.0, config.times);
    let tenancy = tenancy_setup(args, config.mode, times.stop_time).build();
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
    let quiet = Output::new(context.global.json, context.global.color);
    let output = std::mem::replace(&mut context.output, quiet);
    let (shown, contends_again) = (Arc::clone(status), args.again);
    let presence = move || Presence {
        contends_again,
        ..shown.presence()
    };
    let requests = inbox_tx.clone();
    let hand_over = move |successor| {
        let _loop_is_over = requests.send(Message::HandOver(successor));
    };
    let mut session = Session {
        args,
        tenancy,
        printer: Printer::start(output, args.events.time_column(began.monotonic_ns)),
        presence_file: PresenceFile::create(&runtime_dir, Program::Arbitrate, presence, hand_over),
        status,
        manager: ServiceManager::from_env(),
        cluster,
        node,
        loss_grace: setup.loss_grace,
        stop_time: times.stop_time,
        site: setup.site,
        command_record: None,
        unqueueing: None,
        log: setup.log,
        epochs: setup.epochs,
        claimed: None,
        claim_result: None,
        command: None,
        service: service::Service::with(address),
        guard: None,
        term: 1,
        is_protected: true,
        signals,
        signalled_at: None,
        successor: None,
        history: History::default(),
        inbox_tx,
        arbiter,
    };
    session.print_at(began, setup.started);
    for text in setup.remarks.into_iter().chain(warning) {
        session.print(What::Remark { text });
    }
    if let Some(device) = &setup.device
        && let Err(error) = session.arbiter.watch_for_resets(device)
    {
        let text = format!(
            "cannot receive kernel events ({error}): if another node resets the disk, the disk is unprotected until the next reservation check, possibly without a warning"
        );
        session.print(What::Remark { text });
    }
    session.show_takeover();
    session.spawn_inbox_forwarders();
    session.restore_earlier_queueing();
    let mount_rehearsal = session.start_mount_rehearsal();
    let _address_rehearsal = session.start_address_rehearsal();
    session.start_guard();
    let _rehearsal = session.start_rehearsal(&config, &context.global);
    // This thread feeds the arbiter, so it needs the same priority as the arbiter's threads. Those
    // threads already report if the priority is denied.
    let _best_effort = make_thread_urgent();
    session.main_loop(
        &incoming,
        session.manager.ping_interval().min(times.self_stop / 4),
    );
    drop(mount_rehearsal);
    session.withdraw_service();
    session.restore_queueing();
    Ok(session.finish(&times, setup.default_node, context))
}

/// Returns the options of `Tenancy` for these arguments.
fn tenancy_setup(args: &Args, mode: Mode, stop_time: Duration) -> TenancySetup {
    TenancySetup {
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
    /// Starts two threads that forward arbiter notices and signals to the inbox.
    fn spawn_inbox_forwarders(&self) {
        let notices = self.arbiter.notices();
        let incoming = self.inbox_tx.clone();
        std::thread::spawn(move || {
            while let Some(notice) = notices.next() {
                if incoming.send(Message::Notice(notice)).is_err() {
                    return;
                }
            }
            let _loop_is_over = incoming.send(Message::ArbiterExited);
        });
        let incoming = self.inbox_tx.clone();
        let signals = Arc::clone(self.signals);
        std::thread::spawn(move || {
            loop {
                if let Some(signal) = signals.next(PollTimeout::NONE)
                    && incoming.send(Message::Signal(signal)).is_err()
                {
                    return;
                }
            }
        });
    }

    fn main_loop(&mut self, incoming: &Receiver<Message>, feed_interval: Duration) {
        let mut pinged_at = Instant::ZERO;
        while !self.tenancy.is_over() {
            self.arbiter.feed();
            if now().saturating_since(pinged_at) >= self.manager.ping_interval() {
                pinged_at = now();
                self.manager.ping_watchdog();
            }
            let due = self.tenancy.next_deadline();
            let left = due.map_or(feed_interval, |due| due.saturating_since(now()));
            // The session holds a sender, so the channel cannot disconnect. The only possible error
            // is a timeout.
            if let Ok(incoming) = incoming.recv_timeout(left.min(feed_interval)) {
                self.handle_message(incoming);
            }
            self.step(Input::Tick);
        }
    }

    /// Passes `input` to `Tenancy` and executes the outputs.
    fn step(&mut self, input: Input) {
        let mut inputs = VecDeque::from([input]);
        while let Some(input) = inputs.pop_front() {
            self.refresh_right();
            self.tenancy.handle(now(), input);
            let outputs: Vec<_> = self.tenancy.drain().collect();
            for output in outputs {
                inputs.extend(self.execute(output));
            }
            self.execute_freeze_outputs();
        }
    }

    fn handle_message(&mut self, incoming: Message) {
        match incoming {
            Message::Notice(notice) => self.on_notice(&notice),
            Message::ArbiterExited => self.step(Input::ArbiterOver),
            Message::Signal(signal) => self.on_signal(signal),
            Message::HandOver(successor) => self.on_hand_over_request(successor),
            Message::Command(fate) => self.on_command_report(fate),
            Message::Log(result) => self.on_claim_result(result),
            Message::Mounted(mounted) => self.on_mount_result(mounted),
            Message::Synced(synced) => self.on_sync_result(synced),
            Message::Unmounted(done) => self.step(Input::Unmounted {
                error: done.err().map(|error| error.to_string()),
            }),
            Message::Detached(done) => {
                self.print_unmounted(done.err().map(|error| error.to_string()));
                self.step(Input::Detached);
            }
            Message::Parked(Err(ParkError::NotOwner)) => self.step(Input::NotMarked),
            Message::Parked(sent) => {
                // Another node may see the hand-over marker and take the disk before this node has
                // read the mark back.
                let arrived = self.log.as_ref().is_some_and(LogAccess::only_a_read_failed);
                let error = sent.err().map(|error| error.to_string());
                self.step(Input::Marked { error, arrived });
            }
            Message::Rehearsal(update) => self.on_rehearsal_update(update),
            Message::MountObstacle(obstacle) => self.on_mount_obstacle(obstacle),
            Message::Queueing(why) => self.print_remark(&why),
            Message::Unguarded(why) => {
                self.service.is_unguarded = true;
                self.print_remark(&why);
            }
            Message::Service(update) => self.on_service_update(update),
            Message::LogClosed => self.arbiter.release(),
            Message::LogFinding(Finding::Superseded) => {
                // The next claim decides whether the term can continue.
                self.tenancy.write_failed(now());
                self.step(Input::Tick);
            }
            Message::LogFinding(Finding::Damage(text)) => {
                self.print(What::Remark { text });
            }
        }
    }

    fn on_notice(&mut self, notice: &Notice) {
        // Let `Tenancy` report that the arbiter stopped, because the meaning of a stop depends on
        // what was sent to the disk earlier.
        if let ArbiterEvent::Arbitration(Event::Stopped(why)) = &notice.what {
            let (at, why) = (notice.at, why.clone());
            return self.step(Input::Stopped { at, why });
        }
        self.print_at(
            instant_to_moment(notice.at),
            event_text::from_notice(notice, self.cluster),
        );
        match &notice.what {
            ArbiterEvent::Arbitration(event) => self.on_arbitration_event(event),
            ArbiterEvent::SelfStopTimer { .. } => {
                self.history.thaw_obstacle = None;
                self.step(Input::Fenced);
            }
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
            Event::Held { .. } => {
                self.history.clean_rounds += 1;
                self.step(Input::Held);
            }
            Event::Registered { key, .. } => {
                self.history.has_left_mark |= StopMark::decode(*key).is_some();
            }
            Event::Retaken { .. } => self.step(Input::Retaken),
            Event::Owner { .. } => {
                self.report_protection();
                self.step(Input::Owner);
            }
            Event::Defended { proved_at } => {
                self.history.clean_rounds += 1;
                let proved_at = *proved_at;
                self.step(Input::Defended { proved_at });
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
        let input = match &result {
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
                self.tenancy.write_succeeded();
                Input::LogClaimed
            }
            Err(error) => Input::LogFailed {
                fenced: matches!(
                    error,
                    LogError::Fenced(_) | LogError::Claim(ClaimError::Fenced(_))
                ),
            },
        };
        self.history.has_rival = matches!(result, Err(LogError::Claim(ClaimError::Lost { .. })));
        self.history.has_claim_io_failed = !self.history.has_rival
            && matches!(
                result,
                Err(LogError::Claim(_) | LogError::Open(OpenError::Read { .. }))
            );
        self.history.thaw_obstacle.take_if(|_| result.is_ok());
        self.claim_result = Some(result.map(|claim| claim.log));
        self.step(input);
        // `Tenancy` has left the error here if it will try again.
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
            return self.arbiter.notify_handover();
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
        let changed = self.status.update(&record, || self.arbiter.ownership());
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
        let past = self.tenancy.term_history();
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

    fn finish(
        mut self,
        times: &Times,
        default_node: Option<DefaultNode>,
        context: &mut Context,
    ) -> Attempt {
        let tenancy = self.tenancy.term_history().clone();
        let stopped = tenancy.stopped.as_ref().map(|why| self.as_requested(why));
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
            self.tenancy.pause_after(times)
                + again::pause_after_sickness(self.service.is_sick, sick_terms),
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
