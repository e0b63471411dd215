//! The worker of a replicated database.

use super::history::{self, ControlData};
use super::role;
use super::server::{Process, Purpose, ROLE, RunningServer, Server};
use super::session::Session;
use super::settings::Settings;
use crate::kinds::standby::{files, gate, shared_directory};
use crate::kinds::{CheckTrigger, Kind, Outcome, Place, Trouble};
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::unistd::Pid;
use quorum_arbiter::keeper::{Cgroup, children, descendants};
use quorum_arbiter::process::threads;
use rustix::process::{PidfdFlags, pidfd_open};
use std::os::fd::AsFd;
use std::path::Path;
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(3);
/// Interval between reports while recovery makes progress. The reports keep the start from timing
/// out.
const REPORT_EVERY: Duration = Duration::from_secs(1);
/// The time limit of a query by the worker.
const QUERY_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout for stopping a standby, which includes its last restartpoint.
pub(super) const STANDBY_STOP_MAX: Duration = Duration::from_secs(5);
/// How long the standbys get to replay their received WAL before the primary stops.
const CATCH_UP_MAX: Duration = Duration::from_secs(1);
/// Switches to a new WAL segment. A connecting standby receives the last segment again for each
/// timeline, so that segment should be almost empty. A server that archives switches automatically
/// when it stops.
const SWITCH_WAL_SQL: &str =
    "SELECT pg_switch_wal() WHERE current_setting('archive_mode') = 'off';";
/// Terminates the client sessions of a standby. They would hold up its replay, and could write as
/// soon as it is promoted.
const END_SESSIONS_SQL: &str = "SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity \
    WHERE backend_type IN ('client backend', 'walsender') \
    AND NOT (client_addr IS NULL AND usename = current_user AND application_name = 'qctl');";
const RECOVERY_STATE_SQL: &str = "SELECT CASE WHEN NOT pg_is_in_recovery() THEN 'primary' \
    WHEN pg_get_wal_replay_pause_state() <> 'not paused' THEN 'paused' \
    ELSE (pg_last_wal_replay_lsn() - '0/0')::text END;";

/// What the service has prepared for a start.
#[derive(Clone, Copy, Debug)]
pub(super) struct Plan {
    pub(super) purpose: Purpose,
    /// The WAL position that a standby must replay to before it is promoted.
    pub(super) end: u64,
    /// Another current copy is online.
    pub(super) has_successor: bool,
}

impl Plan {
    const PURPOSES: [Purpose; 3] = [Purpose::Primary, Purpose::Restore, Purpose::Standby];

    pub(super) fn write(self, directory: &Path) -> Outcome {
        files::put(
            &directory.join("plan"),
            &format!("{:?} {} {}", self.purpose, self.end, self.has_successor),
        )
    }

    fn read(directory: &Path) -> Option<Self> {
        let text = files::read(&directory.join("plan"))?;
        let [name, end, has_successor] = text.split(' ').collect::<Vec<_>>()[..] else {
            return None;
        };
        let mut purposes = Self::PURPOSES.into_iter();
        Some(Self {
            purpose: purposes.find(|purpose| format!("{purpose:?}") == name)?,
            end: end.parse().ok()?,
            has_successor: has_successor.parse().ok()?,
        })
    }
}

pub(super) struct Primary {
    place: Place,
    settings: Settings,
    ring: Option<CheckTrigger>,
}

impl Primary {
    pub(super) fn new(place: Place) -> Result<Self, Trouble> {
        Ok(Self {
            settings: Settings::new(&place)?,
            place,
            ring: None,
        })
    }

    fn server(&self) -> Result<Server, Trouble> {
        Server::new(&self.settings, shared_directory(&self.place)?)
    }

    /// Lets the standbys replicate, using the password created for this start of the primary.
    fn admit_standbys(&self, session: &mut Session) -> Outcome {
        let key = gate::key(shared_directory(&self.place)?, &self.place.assignment);
        let key = key.ok_or_else(|| Trouble("the replication password is missing".into()))?;
        role::reset(session, shared_directory(&self.place)?, &key, QUERY_TIMEOUT)
    }

    /// Triggers an immediate check of the resource when process `pid` exits.
    fn watch_for_exit(&self, pid: Pid) {
        let process = rustix::process::Pid::from_raw(pid.as_raw());
        let process = process.and_then(|pid| pidfd_open(pid, PidfdFlags::empty()).ok());
        if let Some((process, ring)) = process.zip(self.ring.clone()) {
            // Without the thread, the next periodic check notices the exit.
            let _is_optional = threads::spawn("postgres exit", move || {
                let mut ended = [PollFd::new(process.as_fd(), PollFlags::POLLIN)];
                while poll(&mut ended, PollTimeout::NONE) == Err(Errno::EINTR) {}
                ring();
            });
        }
    }
}

/// Returns this resource's cgroup, if it has one.
fn own_cgroup() -> Option<Cgroup> {
    let path = format!("/{}", quorum_host::proc::cgroup("self")?);
    let root = Cgroup::root().ok()??;
    // In a container, the root of the cgroup mount can be any directory along this process's cgroup
    // path.
    let tails = path.match_indices('/').map(|(at, _)| &path[at + 1..]);
    let mut all = tails.map(|tail| Cgroup::at(root.directory().join(tail)));
    let own = all.find(|one| one.own_processes().contains(&Pid::this()))?;
    let is_of_resource = own.directory().parent()?.ends_with("groups");
    is_of_resource.then_some(own)
}

/// Moves the running standby into the group's cgroup, so that it is frozen and killed with the
/// group.
fn move_into_group_cgroup(server: &Server, standby: &RunningServer) -> Option<()> {
    let cgroup = own_cgroup()?;
    cgroup.add_process(standby.pid).ok()?;
    // New children of the postmaster inherit the cgroup; move the existing ones.
    for pid in descendants(standby.pid) {
        let _has_ended = cgroup.add_process(pid);
    }
    let (from, to) = (Purpose::STANDBY_PID_FILE, Purpose::PRIMARY_PID_FILE);
    files::put(&server.directory.join(to), &standby.pid.to_string()).ok()?;
    files::remove(&server.directory.join(from)).ok()
}

/// Promotes the server once it has replayed everything, and waits until it is a primary. For a
/// standby that was already running, `process` is `None` and `session` is set. Returns `None` if
/// the replay pauses.
fn recover(
    server: &Server,
    process: Option<&Process>,
    mut session: Option<Session>,
    plan: Plan,
    report: &mut dyn FnMut(&str),
) -> Result<Option<Session>, Trouble> {
    let (mut reported, mut indicators) = (Instant::now(), String::new());
    let mut is_promoted = false;
    loop {
        let running = server.running();
        match process {
            Some(process) => process.check_alive()?,
            None if running.is_none() => return Err(exited_error()),
            None => {}
        }
        let running = running.filter(|one| server.is_pid_recorded(one, Purpose::PRIMARY_PID_FILE));
        if let Some(running) = running
            .as_ref()
            .filter(|one| one.is_ready && session.is_none())
        {
            session
                .insert(Session::open(server, running)?)
                .query(END_SESSIONS_SQL, QUERY_TIMEOUT)?;
        }
        let mut state = String::new();
        if let Some(open) = &mut session {
            state = open.query(RECOVERY_STATE_SQL, QUERY_TIMEOUT)?.concat();
            match state.as_str() {
                "primary" => return Ok(session),
                "paused" => return Ok(None),
                _ => {}
            }
            if !is_promoted && state.parse().is_ok_and(|at: u64| at >= plan.end) {
                open.query("SELECT pg_promote(false);", QUERY_TIMEOUT)?;
                is_promoted = true;
            }
        }
        if let Some(running) = running.filter(|_| reported.elapsed() > REPORT_EVERY) {
            reported = Instant::now();
            let now = running.progress() + &state;
            if std::mem::replace(&mut indicators, now) != indicators {
                report("is replaying its log");
            }
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Performs as much of the shutdown work as possible while clients are still being served.
fn prepare_stop(server: &Server, running: &RunningServer) -> Outcome {
    let mut session = Session::open(server, running)?;
    session.query("CHECKPOINT;", QUERY_TIMEOUT)?;
    server.check_free_space()?;
    session.query(SWITCH_WAL_SQL, QUERY_TIMEOUT)?;
    // The second checkpoint writes what has changed during the first.
    session.query(
        "CHECKPOINT; SELECT pg_current_wal_flush_lsn() AS flushed \\gset",
        QUERY_TIMEOUT,
    )?;
    let sql = format!(
        "SELECT count(*) FROM pg_stat_replication \
         WHERE usename = '{ROLE}' AND sync_state <> 'async' AND replay_lsn < :'flushed';"
    );
    let began = Instant::now();
    while session.query(&sql, QUERY_TIMEOUT)? != ["0"] && began.elapsed() < CATCH_UP_MAX {
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

/// Returns whether the server's process count has reached its connection limit.
fn is_at_connection_limit(server: &Server, running: &RunningServer) -> bool {
    let limit = ControlData::read(server)
        .ok()
        .and_then(|one| Some(one.limits.first()?.1));
    limit.is_some_and(|limit| children(running.pid).len() as u64 >= limit)
}

fn exited_error() -> Trouble {
    Trouble("PostgreSQL exited; see its log for details".into())
}

impl Kind for Primary {
    fn fits(&mut self) -> Outcome {
        self.settings.bin_directory()?;
        self.settings.account().map(drop)
    }

    fn listen(&mut self, ring: CheckTrigger) {
        self.ring = Some(ring);
    }

    fn start(&mut self, report: &mut dyn FnMut(&str)) -> Outcome {
        let server = self.server()?;
        let unprepared = || {
            Trouble("the cluster service on this node is an older version than its worker".into())
        };
        let plan = Plan::read(&server.directory).ok_or_else(unprepared)?;
        let standby = server.running();
        let standby = standby.filter(|one| server.is_pid_recorded(one, Purpose::STANDBY_PID_FILE));
        let mut session = None;
        if let Some(standby) = standby {
            // Connect to the standby while the kernel moves its processes into the group's cgroup.
            let mut early = Session::open(&server, &standby)?;
            if move_into_group_cgroup(&server, &standby).is_some() {
                early.query(END_SESSIONS_SQL, QUERY_TIMEOUT)?;
                session = recover(&server, None, Some(early), plan, report)?;
            }
        }
        // WAL replay pauses if a limit such as `max_connections` is too low. Each restart raises
        // the limits as needed.
        for _ in 0..3 {
            if session.is_none() {
                server.stop(Purpose::STANDBY_PID_FILE, STANDBY_STOP_MAX)?;
                server.stop(Purpose::PRIMARY_PID_FILE, STANDBY_STOP_MAX)?;
                let process = server.start(plan.purpose, Purpose::PRIMARY_PID_FILE)?;
                session = recover(&server, Some(&process), None, plan, report)?;
            }
        }
        let paused =
            || Trouble("WAL replay keeps pausing; see the PostgreSQL log for details".into());
        let mut session = session.ok_or_else(paused)?;
        self.watch_for_exit(server.running().ok_or_else(exited_error)?.pid);
        session.query(END_SESSIONS_SQL, QUERY_TIMEOUT)?;
        self.admit_standbys(&mut session)?;
        let segment = session.query(
            "SELECT pg_walfile_name(pg_current_wal_lsn());",
            QUERY_TIMEOUT,
        )?;
        let timeline = segment.first().and_then(|name| name.get(..8));
        let timeline = timeline.and_then(|text| u32::from_str_radix(text, 16).ok());
        let unnamed = || {
            Trouble(
                "the data directory lacks the ID that the cluster wrote when it started PostgreSQL"
                    .into(),
            )
        };
        let (timeline, (_, lineage)) = timeline.zip(history::read(&server)).ok_or_else(unnamed)?;
        history::write(&server, timeline, &lineage)?;
        report("is waiting for the cluster to record that it is the primary");
        gate::await_opening(&server.directory, &|| {
            server.running().map(drop).ok_or_else(exited_error)
        })
    }

    /// Fails over at once if a standby is ready, so that clients need not wait for further restarts
    /// of the primary.
    fn cannot_run_here(&self) -> bool {
        let plan = shared_directory(&self.place).ok().and_then(Plan::read);
        plan.is_some_and(|plan| plan.purpose == Purpose::Primary && plan.has_successor)
    }

    fn check(&mut self, thorough: bool) -> Outcome {
        let server = self.server()?;
        let running = server.running().ok_or_else(exited_error)?;
        if !server.is_pid_recorded(&running, Purpose::PRIMARY_PID_FILE) {
            return Err(Trouble(
                "PostgreSQL was restarted outside the cluster's control".into(),
            ));
        }
        if !thorough {
            return Ok(());
        }
        let began = Instant::now();
        let mut session = Session::open(&server, &running)?;
        match session.query("SELECT pg_is_in_recovery();", QUERY_TIMEOUT) {
            Ok(rows) if rows == ["f"] => Ok(()),
            Ok(_) => Err(Trouble("PostgreSQL is no longer the primary".into())),
            Err(why) if began.elapsed() >= QUERY_TIMEOUT => Err(why),
            // A server without a free connection is healthy, and a restart would not help.
            Err(_) if is_at_connection_limit(&server, &running) => Ok(()),
            Err(why) => Err(why),
        }
    }

    fn stop(&mut self, _report: &mut dyn FnMut(&str)) -> Outcome {
        let server = self.server()?;
        let running = server.running();
        let Some(running) =
            running.filter(|one| server.is_pid_recorded(one, Purpose::PRIMARY_PID_FILE))
        else {
            return Ok(());
        };
        let _only_saves_time = prepare_stop(&server, &running);
        server.shut_down(&running, Duration::MAX)?;
        gate::await_finish(&server.directory)
    }
}
