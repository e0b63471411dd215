//! The monitor process. A single thread waits for clients, keeper processes and deadlines.

use super::connection::Connection;
use super::entry::{Entry, refusal_from_io_error};
use super::hook_runner::HookCallback;
use super::hook_schedule::Hook;
use super::places::MonitorLocations;
use super::protocol::{Message, MonitorOrder, Refusal, Request, Start, Status, VERSION, instant};
use crate::kinds::Outcome;
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{SigSet, Signal};
use nix::sys::time::TimeSpec;
use nix::sys::timerfd::{ClockId, Expiration, TimerFd, TimerFlags, TimerSetTimeFlags};
use quorum_arbiter::host::now;
use quorum_arbiter::host::panics::abort_on_panic;
use quorum_arbiter::host::realtime::make_thread_preferred;
use quorum_arbiter::keeper::deadline::Deadline;
use quorum_arbiter::keeper::guard::Guard;
use quorum_arbiter::keeper::shared_timer::SharedTimer;
use quorum_arbiter::keeper::{CommandUpdate, catch_sigterm, template};
use quorum_arbiter::process::{descriptors, memory, periodic};
use quorum_core::Instant;
use quorum_host::process::oom;
use quorum_host::process::pre_exec::raise_file_limit;
use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

/// Maximum number of concurrent clients, such as the service, its predecessor and an inspecting
/// tool.
const CLIENTS_MAX: usize = 8;

/// Maximum number of groups. The monitor remembers exited groups while there is room.
const GROUPS_MAX: usize = quorum_core::views::GROUPS_MAX;

/// A monitor without groups or clients exits after this time.
const IDLE_EXIT_TIMEOUT: Duration = Duration::from_secs(60);

/// How long to wait for the rest of a cluster group to freeze before hiding one of its resources
/// from clients.
const SIBLING_WAIT_MAX: Duration = Duration::from_millis(50);

/// Interval at which a postponed hook rechecks the other resources of its cluster group.
const SIBLING_POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Grace period for stopping all groups after SIGTERM. A system shutdown does not wait longer than
/// this.
const TERM_GRACE: Duration = Duration::from_secs(20);

/// How long a shutdown waits for a killed process. A process that takes longer is stuck in the
/// kernel.
const KILL_TIMEOUT: Duration = Duration::from_secs(5);

/// A monitor's startup settings.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The socket to listen on. Its directory must exist, and must be on a file system that is
    /// cleared on reboot.
    pub socket: PathBuf,
    /// Whether to give each group a cgroup, if the host allows it. Otherwise groups are frozen by
    /// signals.
    pub with_cgroups: bool,
}

impl Settings {
    /// Returns the settings for `socket`, with cgroups enabled.
    #[must_use]
    pub fn new(socket: PathBuf) -> Self {
        Self {
            socket,
            with_cgroups: true,
        }
    }
}

/// The monitor, which needs a dedicated process.
pub struct Monitor {
    places: MonitorLocations,
    listener: UnixListener,
    timer: TimerFd,
    /// The shared deadline of all groups.
    deadline: Deadline,
    /// The timer for which the keepers wait.
    keeper_timer: SharedTimer,
    guard: Option<Guard>,
    clients: Vec<Connection>,
    groups: BTreeMap<String, Entry>,
    /// The number of entries created so far.
    count: u64,
    events: Receiver<(u64, GroupEvent)>,
    event_sender: Sender<(u64, GroupEvent)>,
    /// Readable when a thread has sent an event.
    wake_socket: UnixStream,
    wake_writer: UnixStream,
    idle_since: Option<Instant>,
    /// The earliest time at which a timer may wake the loop.
    timers_paused_until: Instant,
    /// Readable once SIGTERM has arrived.
    term: UnixStream,
    /// The shutdown in progress, if any.
    shutdown: Option<Shutdown>,
    /// Whether the main loop must exit.
    should_exit: bool,
}

/// A shutdown of all groups.
#[derive(Clone, Copy)]
struct Shutdown {
    /// How long each group has to stop cleanly.
    grace: Duration,
    /// When the monitor exits at the latest.
    until: Instant,
}

/// An event about a group from another thread.
enum GroupEvent {
    Fate(CommandUpdate),
    HookDone(Hook, Outcome),
}

impl Monitor {
    /// Starts listening. From then on, SIGTERM stops all groups cleanly and then this process. Can
    /// be called only once per process.
    ///
    /// # Errors
    /// Fails if another monitor has the socket, or the system denies a needed resource.
    pub fn new(settings: &Settings) -> io::Result<Self> {
        nix::sys::prctl::set_name(c"grp-monitor")?;
        // Each group needs several descriptors.
        raise_file_limit();
        descriptors::reserve(descriptors::FOR_MANY_THREADS)?;
        periodic::reserve()?;
        memory::lock(memory::Code::All);
        oom::protect();
        let (places, listener) =
            MonitorLocations::claim_socket(&settings.socket, settings.with_cgroups)?;
        let term = catch_sigterm()?;
        term.set_nonblocking(true)?;
        // The parent may have blocked SIGTERM.
        SigSet::from(Signal::SIGTERM).thread_unblock()?;
        let (wake_socket, wake_writer) = UnixStream::pair()?;
        wake_socket.set_nonblocking(true)?;
        wake_writer.set_nonblocking(true)?;
        let (event_sender, event_channel) = channel();
        let mut monitor = Self {
            places,
            listener,
            timer: TimerFd::new(ClockId::CLOCK_BOOTTIME, TimerFlags::TFD_CLOEXEC)?,
            deadline: Deadline::new()?,
            keeper_timer: SharedTimer::new()?,
            guard: None,
            clients: Vec::new(),
            groups: BTreeMap::new(),
            count: 0,
            events: event_channel,
            event_sender,
            wake_socket,
            wake_writer,
            idle_since: None,
            timers_paused_until: Instant::ZERO,
            term,
            shutdown: None,
            should_exit: false,
        };
        let _unprivileged = monitor.deadline.lock_in_memory();
        monitor.adopt_leftovers()?;
        Ok(monitor)
    }

    /// Starts a guard for the groups. The program must have that role.
    #[must_use]
    pub fn with_guard(mut self) -> Self {
        self.guard = Guard::start(Some(&self.deadline), |text| {
            let _closed = writeln!(io::stderr(), "warning: {text}");
        });
        self
    }

    /// Adds entries for the groups that an earlier monitor left behind, so that this monitor kills
    /// them.
    fn adopt_leftovers(&mut self) -> io::Result<()> {
        for (name, note) in self.places.leftovers()? {
            self.count += 1;
            let on_hook_done = self.hook_callback(self.count)?;
            let entry = Entry::for_leftover(note, self.count, now(), &self.places, on_hook_done);
            self.groups.insert(name, entry.map_err(io::Error::other)?);
        }
        Ok(())
    }

    /// Returns the callback with which threads report events for entry `number`.
    fn event_callback(&self, number: u64) -> io::Result<impl Fn(GroupEvent) + Send + Sync + use<>> {
        let (event_channel, wake_socket) =
            (self.event_sender.clone(), self.wake_writer.try_clone()?);
        Ok(move |event| {
            let _monitor_is_over = event_channel.send((number, event));
            // If the socket is full, a wake-up is already pending.
            let _full = (&wake_socket).write(&[0]);
        })
    }

    fn hook_callback(&self, number: u64) -> io::Result<HookCallback> {
        let send_event = self.event_callback(number)?;
        Ok(Arc::new(move |hook, outcome| {
            send_event(GroupEvent::HookDone(hook, outcome));
        }))
    }

    /// Supervises groups until the monitor has had neither groups nor clients for a minute.
    ///
    /// # Errors
    /// Fails if waiting fails. The keepers then terminate their groups.
    pub fn run(mut self) -> io::Result<()> {
        abort_on_panic();
        // Try to raise this thread's priority. Even if the monitor runs late, the keeper processes
        // freeze their groups.
        let _best_effort = make_thread_preferred();
        while !self.should_exit && !self.is_idle(now()) {
            self.wait()?;
            self.refresh_deadline();
            // Poll the clients first, so that a deadline extension that arrived in time is honoured
            // even if this process was scheduled late.
            self.poll_clients();
            self.poll_events();
            let at = now();
            self.handle_timers(at);
            self.start_due_hooks(now());
            self.poll_shutdown(now());
            // Processes need CPU time to freeze, so pause at least as long as this pass took.
            let done = now();
            self.timers_paused_until = done + done.saturating_since(at);
        }
        // These processes would keep the monitor's cgroup from being removed.
        self.guard = None;
        template::stop();
        self.places.clean_up();
        Ok(())
    }

    /// Reads and applies the shared deadline. The monitor must poll it, because an extension wakes
    /// no process. The keeper processes read the deadline themselves.
    fn refresh_deadline(&mut self) {
        if let Some(until) = self.deadline.get() {
            self.keeper_timer.follow(until);
            for entry in self.groups.values_mut() {
                entry.group.prolong(until);
            }
        }
    }

    fn is_idle(&mut self, at: Instant) -> bool {
        let is_there = |entry: &Entry| entry.group.state.is_there();
        if !self.clients.is_empty() || self.groups.values().any(is_there) {
            self.idle_since = None;
            return false;
        }
        at >= *self.idle_since.get_or_insert(at) + IDLE_EXIT_TIMEOUT
    }

    fn wait(&self) -> io::Result<()> {
        let deadlines = self.groups.values().filter_map(Entry::next_deadline);
        let idle = self.idle_since.map(|since| since + IDLE_EXIT_TIMEOUT);
        let end = self.shutdown.map(|shutdown| shutdown.until);
        let due = deadlines.min().map(|due| {
            let renewal = self.keeper_timer.next_deadline(now());
            renewal.map_or(due, |renewal| renewal.min(due))
        });
        let due = due.into_iter().chain(idle).chain(end).min();
        let due = due.map(|due| due.max(self.timers_paused_until));
        let due = due.map(|due| due.elapsed_since_zero().max(Duration::from_nanos(1)));
        match due {
            Some(due) => {
                let due = Expiration::OneShot(TimeSpec::from_duration(due));
                self.timer.set(due, TimerSetTimeFlags::TFD_TIMER_ABSTIME)?;
            }
            None => self.timer.unset()?,
        }
        let mut waited_for = vec![
            PollFd::new(self.timer.as_fd(), PollFlags::POLLIN),
            PollFd::new(self.wake_socket.as_fd(), PollFlags::POLLIN),
            PollFd::new(self.term.as_fd(), PollFlags::POLLIN),
        ];
        if self.clients.len() < CLIENTS_MAX {
            waited_for.push(PollFd::new(self.listener.as_fd(), PollFlags::POLLIN));
        }
        for client in &self.clients {
            let mut events = PollFlags::POLLIN;
            events.set(PollFlags::POLLOUT, client.has_pending_output());
            waited_for.push(PollFd::new(client.as_fd(), events));
        }
        let notify_sockets = self
            .groups
            .values()
            .filter_map(|entry| entry.notify_socket.as_ref());
        waited_for
            .extend(notify_sockets.map(|socket| PollFd::new(socket.as_fd(), PollFlags::POLLIN)));
        match poll(&mut waited_for, PollTimeout::NONE) {
            Ok(_) | Err(Errno::EINTR) => Ok(()),
            Err(errno) => Err(errno.into()),
        }
    }

    fn poll_clients(&mut self) {
        while self.clients.len() < CLIENTS_MAX {
            let Ok((stream, _)) = self.listener.accept() else {
                break;
            };
            if let Ok(mut client) = Connection::new(stream) {
                client.send(&Message::Hello {
                    version: VERSION,
                    freezer: self.places.cgroup.is_some(),
                    deadline: Some(self.deadline.raw_fd()),
                });
                self.clients.push(client);
            }
        }
        for index in 0..self.clients.len() {
            self.clients[index].flush();
            for line in self.clients[index].receive() {
                match self.handle_request(&line) {
                    Ok(None) => {}
                    Ok(Some(reply)) => self.clients[index].send(&reply),
                    // The client is broken, or is not our service.
                    Err(_) => self.clients[index].is_closed = true,
                }
            }
        }
        self.clients.retain(|client| !client.is_closed);
    }

    fn handle_request(&mut self, line: &[u8]) -> Result<Option<Message>, serde_json::Error> {
        let request: Request = match serde_json::from_slice(line) {
            Ok(request) => request,
            Err(error) => {
                // A newer service may send requests that this monitor does not know.
                let numbered: Numbered = serde_json::from_slice(line)?;
                let what = error.to_string();
                let why = Refusal::Malformed { what };
                return Ok(numbered.id.map(|id| Message::Refused { id, why }));
            }
        };
        if request.order == MonitorOrder::List {
            let groups = self.list();
            return Ok(request.id.map(|id| Message::Groups { id, groups }));
        }
        let result = self.handle_order(request.order);
        Ok(request.id.map(|id| match result {
            Ok(()) => Message::Done { id },
            Err(why) => Message::Refused { id, why },
        }))
    }

    fn handle_order(&mut self, order: MonitorOrder) -> Result<(), Refusal> {
        let at = now();
        match order {
            MonitorOrder::Start(start) | MonitorOrder::StartResource(start) => {
                self.start(at, start)
            }
            MonitorOrder::Prolong { group, until_ns } => {
                let until = instant(until_ns);
                let is_meant = |name: &String| group.as_ref().is_none_or(|group| group == name);
                let meant = self.groups.iter_mut().filter(|(name, _)| is_meant(name));
                for (_, entry) in meant {
                    entry.extend_deadline(until);
                }
                Ok(())
            }
            MonitorOrder::Freeze { group } => {
                self.change_group(&group, |entry, _| entry.freeze(at))
            }
            MonitorOrder::Thaw { group, until_ns } => {
                let until = instant(until_ns);
                self.change_group(&group, |entry, _| entry.thaw(at, until))?;
                self.finish_thaws(&group);
                Ok(())
            }
            MonitorOrder::Stop { group, grace_ns } => {
                let grace = Duration::from_nanos(grace_ns);
                self.change_group(&group, |entry, _| entry.stop(at, grace))
            }
            MonitorOrder::Kill { group } => self.change_group(&group, |entry, _| entry.kill(at)),
            MonitorOrder::End => {
                let mut alive = self
                    .groups
                    .values()
                    .filter(|entry| entry.group.state.is_there());
                if let Some(entry) = alive.next() {
                    let assignment = Some(entry.group.assignment.clone());
                    return Err(Refusal::IsThere { assignment });
                }
                self.should_exit = true;
                Ok(())
            }
            MonitorOrder::EndAll { grace_ns } => {
                self.begin_shutdown(at, Duration::from_nanos(grace_ns));
                Ok(())
            }
            // `List` has been handled by the caller, and `Knock` needs only a reply.
            MonitorOrder::List | MonitorOrder::Knock => Ok(()),
        }
    }

    fn start(&mut self, at: Instant, start: Start) -> Result<(), Refusal> {
        start.check()?;
        let until = instant(start.until_ns);
        let before = self.groups.get(&start.group);
        if let Some(entry) = before.filter(|entry| entry.group.state.is_there()) {
            let assignment = Some(entry.group.assignment.clone());
            return Err(Refusal::IsThere { assignment });
        }
        if until <= at || self.shutdown.is_some() {
            return Err(Refusal::Late);
        }
        if before.is_none() && self.groups.len() >= GROUPS_MAX && !self.drop_oldest_exited() {
            return Err(Refusal::TooMany);
        }
        descriptors::reserve(descriptors::FOR_MANY_THREADS)
            .map_err(|error| refusal_from_io_error(&error))?;
        self.count += 1;
        let number = self.count;
        let send_event = self
            .event_callback(number)
            .map_err(|error| refusal_from_io_error(&error))?;
        let on_hook_done = self
            .hook_callback(number)
            .map_err(|error| refusal_from_io_error(&error))?;
        let name = start.group.clone();
        let on_fate = move |fate| send_event(GroupEvent::Fate(fate));
        let resource = start.has_worker().then(|| self.places.group_file(&name));
        let deadline = |job| {
            let job = Guard::cover(self.guard.as_ref(), job, resource.as_deref());
            self.keeper_timer.share(&self.deadline, job)
        };
        let entry = Entry::start(start, number, &self.places, deadline, on_fate, on_hook_done);
        // A failed start must not look like a resource to the service or the next monitor.
        if matches!(entry, Err(Refusal::System { .. })) && self.places.kill_leftovers(&name) {
            self.places.remove_group_file(&name);
        }
        self.groups.insert(name, entry?);
        Ok(())
    }

    /// Begins the shutdown. The first request determines the grace period.
    fn begin_shutdown(&mut self, at: Instant, grace: Duration) {
        let until = at + grace + KILL_TIMEOUT;
        self.shutdown.get_or_insert(Shutdown { grace, until });
    }

    /// During a shutdown, stops the next groups in order, and ends the loop when none is left.
    fn poll_shutdown(&mut self, at: Instant) {
        if (&self.term).read(&mut [0]).is_ok() {
            self.begin_shutdown(at, TERM_GRACE);
        }
        let Some(shutdown) = self.shutdown else {
            return;
        };
        let entries = self.groups.iter();
        let alive = entries.filter(|(_, entry)| entry.group.state.is_there());
        let has_turn = |one: &Entry| {
            let mut others = alive.clone();
            !others.any(|(_, other)| {
                other.shutdown_order() < one.shutdown_order() && other.is_sibling_of(one)
            })
        };
        let next = alive.clone().filter(|(_, entry)| has_turn(entry));
        let next: Vec<String> = next.map(|(name, _)| name.clone()).collect();
        self.should_exit |= next.is_empty() || at >= shutdown.until;
        for name in next {
            let _ends_already = self.change_group(&name, |entry, _| {
                entry.stop_for_shutdown(at, shutdown.grace)
            });
        }
    }

    /// Drops the oldest entry whose group has exited. Returns whether there was one.
    fn drop_oldest_exited(&mut self) -> bool {
        let ended = self.groups.iter();
        let ended = ended.filter(|(_, entry)| !entry.group.state.is_there());
        let first = ended.min_by_key(|(_, entry)| entry.number);
        let first = first.map(|(name, _)| name.clone());
        first.is_some_and(|name| self.groups.remove(&name).is_some())
    }

    /// Applies `act` to a group, and notifies all clients of any change.
    fn change_group(
        &mut self,
        name: &str,
        act: impl FnOnce(&mut Entry, &MonitorLocations) -> Result<(), Refusal>,
    ) -> Result<(), Refusal> {
        let entry = self.groups.get_mut(name).ok_or(Refusal::NotThere)?;
        let before = entry.state_signature();
        let was_there = entry.group.state.is_there();
        let result = act(entry, &self.places);
        if was_there && !entry.group.state.is_there() {
            self.places.remove_group_file(name);
            entry.release_handles();
        }
        if entry.state_signature() != before || entry.take_due_report(now()) {
            let changed = Message::Changed(entry.status(name));
            for client in &mut self.clients {
                client.send(&changed);
            }
        }
        result
    }

    /// Carries out the pending thaws of all resources in the same cluster group as `name`, once all
    /// of them are restored.
    fn finish_thaws(&mut self, name: &str) {
        let Some(one) = self.groups.get(name) else {
            return;
        };
        let entries = self.groups.iter();
        let siblings = entries.filter(|(other, entry)| *other == name || entry.is_sibling_of(one));
        if siblings
            .clone()
            .any(|(_, entry)| entry.group.awaits_restore())
        {
            return;
        }
        let names: Vec<String> = siblings.map(|(name, _)| name.clone()).collect();
        for name in names {
            if let Some(entry) = self.groups.get_mut(&name) {
                entry.finish_thaw();
            }
        }
    }

    /// Starts the resource hooks that are due.
    fn start_due_hooks(&mut self, at: Instant) {
        for name in self.names_of(|entry| entry.due_hook(at).is_some()) {
            let Some(hook) = self.groups[&name].due_hook(at) else {
                continue;
            };
            let waits = match hook {
                Hook::Silence => self.awaits_sibling_freeze(at, &name),
                Hook::Restore => self.must_restore_later(&name),
                Hook::Clear => false,
            };
            let _there = self.change_group(&name, |entry, _| {
                let is_restore = hook == Hook::Restore;
                if is_restore && entry.is_late(at) {
                    // The restore starts again when the next lease grant thaws the group.
                    entry.cancel_thaw(at);
                } else if is_restore && waits {
                    entry.postpone_restore(at, at + SIBLING_POLL_INTERVAL);
                } else if waits {
                    entry.postpone_hook(at + SIBLING_POLL_INTERVAL);
                } else {
                    entry.start_hook(hook);
                }
                Ok(())
            });
        }
    }

    /// Returns whether another resource of the cluster group must be restored first. Some resources
    /// resume as soon as they are restored, so their disk must be ready by then.
    fn must_restore_later(&self, name: &str) -> bool {
        let one = &self.groups[name];
        let mut others = self.groups.values();
        others.any(|other| {
            other.restore_stage() < one.restore_stage()
                && other.group.awaits_restore()
                && other.is_sibling_of(one)
        })
    }

    /// Kills all resources of a frozen cluster group because `name` cannot be restored.
    fn kill_siblings(&mut self, at: Instant, name: &str) {
        let one = &self.groups[name];
        let why = one.restore_failure_text();
        let siblings = self
            .groups
            .iter()
            .filter(|(_, entry)| entry.is_sibling_of(one));
        let siblings: Vec<String> = siblings.map(|(name, _)| name.clone()).collect();
        for name in siblings {
            // The sibling may have exited already.
            let _not_there = self.change_group(&name, |entry, _| entry.kill_with_reason(at, &why));
        }
    }

    /// Returns whether the `Silence` hook should wait, because another resource of the cluster
    /// group is still running and about to freeze.
    fn awaits_sibling_freeze(&self, at: Instant, name: &str) -> bool {
        let one = &self.groups[name];
        let mut others = self.groups.values();
        one.group.frozen_for(at) < SIBLING_WAIT_MAX
            && others.any(|other| other.group.may_be_running() && other.is_sibling_of(one))
    }

    fn poll_events(&mut self) {
        let mut buffer = [0; 256];
        while (&self.wake_socket)
            .read(&mut buffer)
            .is_ok_and(|count| count == buffer.len())
        {}
        let at = now();
        while let Ok((number, event)) = self.events.try_recv() {
            let mut groups = self.groups.iter();
            let name = groups.find(|(_, entry)| entry.number == number);
            let Some(name) = name.map(|(name, _)| name.clone()) else {
                continue;
            };
            let mut is_lost = false;
            let _gone = self.change_group(&name, |entry, _| {
                match event {
                    GroupEvent::Fate(fate) => {
                        // Process the group's last notifications before handling its exit.
                        entry.read_notifications(at);
                        entry.group.handle_keeper_report(at, fate);
                    }
                    GroupEvent::HookDone(hook, outcome) => {
                        is_lost = entry.complete_hook(at, hook, outcome);
                    }
                }
                Ok(())
            });
            if is_lost {
                self.kill_siblings(at, &name);
            }
            self.finish_thaws(&name);
        }
    }

    fn handle_timers(&mut self, at: Instant) {
        let may_have_work = |entry: &Entry| {
            entry.notify_socket.is_some() || entry.next_deadline().is_some_and(|due| at >= due)
        };
        for name in self.names_of(may_have_work) {
            let _gone = self.change_group(&name, |entry, places| {
                entry.read_notifications(at);
                entry.perform_due_action(at, &name, places);
                Ok(())
            });
        }
    }

    fn names_of(&self, is_selected: impl Fn(&Entry) -> bool) -> Vec<String> {
        let selected = self.groups.iter().filter(|(_, entry)| is_selected(entry));
        selected.map(|(name, _)| name.clone()).collect()
    }

    /// Returns the status of all known groups.
    fn list(&self) -> Vec<Status> {
        let entries = self.groups.iter();
        entries
            .map(|(name, entry)| Status {
                processes: entry.processes(),
                ..entry.status(name)
            })
            .collect()
    }
}

/// The part of a request that is needed to reply to it.
#[derive(serde::Deserialize)]
struct Numbered {
    id: Option<u64>,
}
