//! Reads a data directory's history: its control file, and the list of primary starts.
//!
//! The file `qctl_starts` lists the primary starts. It is in the data directory, so backups and
//! snapshots include it. Its first line is the timeline of the last start, or 0 if not yet known.
//! If the data is on a higher timeline, the database was promoted or recovered outside the cluster.

use super::server::Server;
use super::wal::{self, Point, Sizes};
use crate::kinds::standby::{files, tool};
use crate::kinds::{Outcome, Trouble};
use quorum_core::copies::{Content, LastRun, Lineage, LogHistory};

pub(super) const STARTS_FILE: &str = "qctl_starts";
/// Maximum number of timelines that are compared.
const TIMELINES_MAX: usize = 32;

/// The settings that must be at least as high on a standby as on its primary. Each entry has the
/// name in the control file, the name in the configuration, and the default.
const STANDBY_LIMIT_SETTINGS: [(&str, &str, u64); 5] = [
    ("max_connections", "max_connections", 100),
    ("max_worker_processes", "max_worker_processes", 8),
    ("max_wal_senders", "max_wal_senders", 10),
    ("max_prepared_xacts", "max_prepared_transactions", 0),
    ("max_locks_per_xact", "max_locks_per_transaction", 64),
];

/// The output of `pg_controldata`.
#[derive(Clone, Debug)]
pub(super) struct ControlData {
    pub(super) identity: u64,
    pub(super) state: String,
    pub(super) sizes: Sizes,
    /// A recovery reads the log from here.
    pub(super) redo: u64,
    /// The log reaches at least this far.
    known: Point,
    /// Whether `known` is the start of the last checkpoint's record.
    is_checkpoint: bool,
    /// Whether the data was changed outside the cluster without full WAL logging, for example by
    /// `pg_resetwal`.
    has_unlogged_changes: bool,
    /// The settings that must be at least as high on a standby as on its primary, each with its
    /// name, the primary's value and the default.
    pub(super) limits: Vec<(&'static str, u64, u64)>,
}

impl ControlData {
    pub(super) fn read(server: &Server) -> Result<Self, Trouble> {
        let text = tool::run_short(server.command("pg_controldata")?.arg(&server.settings.data))?;
        let data = server.settings.data.display();
        Self::parse(&text).ok_or_else(|| Trouble(format!("the control file in {data} is damaged")))
    }

    fn parse(text: &str) -> Option<Self> {
        let field = |name: &str| {
            let mut lines = text.lines();
            let value = lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
            value.map(str::trim)
        };
        let number = |name: &str| field(name)?.parse::<u64>().ok();
        let size =
            |name| number(name).filter(|n| n.is_power_of_two() && (1024..=1 << 30).contains(n));
        let point = |position, timeline| {
            let timeline = field(timeline)?.parse::<u32>().ok()?;
            Some((wal::parse_position(field(position)?)?, timeline))
        };
        let checkpoint = point(
            "Latest checkpoint location",
            "Latest checkpoint's TimeLineID",
        )?;
        let replayed = point(
            "Minimum recovery ending location",
            "Min recovery ending loc's timeline",
        )?;
        let (position, timeline) = checkpoint.max(replayed);
        let limit =
            |(field, name, default)| Some((name, number(&format!("{field} setting"))?, default));
        Some(Self {
            identity: number("Database system identifier")?,
            state: field("Database cluster state")?.to_owned(),
            sizes: Sizes {
                page: size("WAL block size").filter(|page| *page <= 1 << 16)?,
                segment: size("Bytes per WAL segment")?,
            },
            redo: wal::parse_position(field("Latest checkpoint's REDO location")?)?,
            is_checkpoint: checkpoint >= replayed,
            has_unlogged_changes: field("wal_level setting")? == "minimal"
                && field("wal_log_hints setting")? == "off",
            known: Point { position, timeline },
            limits: STANDBY_LIMIT_SETTINGS
                .into_iter()
                .map(limit)
                .collect::<Option<_>>()?,
        })
    }

    /// Returns whether this copy last ran as a primary and can start as a primary again without a
    /// promotion.
    pub(super) fn last_ran_as_primary(&self, server: &Server) -> bool {
        let is_standby = ["shut down in recovery", "in archive recovery"].contains(&&*self.state);
        !is_standby && !server.file("backup_label").exists()
    }

    /// Returns the end of the WAL. `reached` is a point that the WAL is known to contain.
    pub(super) fn wal_end(&self, server: &Server, reached: Option<Point>) -> Point {
        let is_fixed = reached.is_none() && self.last_ran_as_primary(server);
        let highest = if is_fixed {
            self.known.timeline
        } else {
            u32::MAX
        };
        let mut from = reached.unwrap_or(self.known);
        from.timeline = from.timeline.max(self.known.timeline);
        let is_record = self.is_checkpoint && from.position == self.known.position;
        wal::find_last_record_end(&server.file("pg_wal"), self.sizes, from, is_record, highest)
    }

    /// Returns the history of the data, whose WAL ends at `end`.
    pub(super) fn lineage(&self, server: &Server, end: Point) -> Lineage {
        let listed = read(server).filter(|(_, listed)| listed.identity == self.identity);
        let (timeline, starts) = listed.map_or((0, Vec::new()), |(at, one)| (at, one.starts));
        let mut lineage = Lineage::new(self.identity, starts, end.position);
        if self.has_unlogged_changes || is_recovered_by_hand(server) {
            // The data still carries the identifier of a primary's start, but has diverged from
            // that primary's history.
            lineage.starts = vec![(Lineage::UNKNOWN, 0)];
        } else if timeline != 0 && end.timeline > timeline {
            let history = server.file(&format!("pg_wal/{:08X}.history", end.timeline));
            let fork = fork_position(&server.read(&history).unwrap_or_default(), timeline);
            lineage.starts.retain(|(_, began)| *began <= fork);
            lineage.starts.push((Lineage::UNKNOWN, fork));
        }
        lineage
    }

    /// Returns what the data holds, for a comparison with copies that no record describes.
    pub(super) fn content(&self, server: &Server, end: Point) -> Content {
        let last_run = match self.last_ran_as_primary(server) {
            _ if self.has_unlogged_changes => return Content::Opaque,
            true if server.was_started_by_cluster() => LastRun::ClusterPrimary,
            true => LastRun::ManualPrimary,
            false => LastRun::Standby,
        };
        log_content(server, self.identity, end, last_run)
    }
}

/// Returns the starts and timelines of the log that ends at `end`.
pub(super) fn log_content(
    server: &Server,
    identity: u64,
    end: Point,
    last_run: LastRun,
) -> Content {
    let listed = read(server).filter(|(_, listed)| listed.identity == identity);
    let starts = listed.map(|(_, listed)| listed.starts).unwrap_or_default();
    let history = server.file(&format!("pg_wal/{:08X}.history", end.timeline));
    let timelines = timeline_starts(&server.read(&history).unwrap_or_default(), end.timeline);
    Content::Log(LogHistory {
        starts: Lineage::new(identity, starts, end.position),
        timelines: Lineage::new(identity, timelines, end.position),
        last_run,
    })
}

/// Returns a name for `last` and each of its ancestors, with the position at which it began. The
/// name includes that position, because separate promotions can choose the same number.
fn timeline_starts(history: &str, last: u32) -> Vec<(u64, u64)> {
    let (mut starts, mut began) = (Vec::new(), 0_u64);
    for (timeline, end) in ancestors(history).chain([(last, u64::MAX)]) {
        starts.push((began.rotate_left(16) ^ u64::from(timeline), began));
        began = end;
    }
    starts.split_off(starts.len().saturating_sub(TIMELINES_MAX))
}

/// Returns each timeline of a history file, with the position at which it was left.
fn ancestors(history: &str) -> impl Iterator<Item = (u32, u64)> {
    history.lines().filter_map(|line| {
        let mut words = line.split_whitespace();
        let timeline = words.next()?.parse::<u32>().ok()?;
        Some((timeline, wal::parse_position(words.next()?)?))
    })
}

/// Returns the position at which the timeline described by `history` forked from `timeline`.
/// Returns 0 if `timeline` is not one of its ancestors.
fn fork_position(history: &str, timeline: u32) -> u64 {
    let fork = ancestors(history).find(|(parent, _)| *parent == timeline);
    fork.map_or(0, |(_, position)| position)
}

/// Reads the timeline and the list of primary starts from `qctl_starts`.
pub(super) fn read(server: &Server) -> Option<(u32, Lineage)> {
    let text = server.read(&server.file(STARTS_FILE))?;
    let (timeline, lineage) = text.split_once('\n')?;
    Some((timeline.parse().ok()?, lineage.trim_end().parse().ok()?))
}

pub(super) fn write(server: &Server, timeline: u32, lineage: &Lineage) -> Outcome {
    server.write_durably(
        &server.file(STARTS_FILE),
        &format!("{timeline}\n{lineage}\n"),
    )
}

/// Removes `qctl_starts`, the list of primary starts. Called before running a program that modifies
/// the data without updating the list.
pub(super) fn remove_starts_file(server: &Server) -> Outcome {
    files::remove_durably(&server.file(STARTS_FILE))
}

/// Returns whether the data was replaced with a backup, and perhaps recovered by hand.
pub(super) fn is_backup(server: &Server) -> bool {
    let exists = |name| server.file(name).exists();
    exists("backup_label") || exists("recovery.signal") || is_recovered_by_hand(server)
}

/// A leftover `backup_label.old` indicates a manual recovery, because the cluster removes that file
/// while one of its own servers runs.
fn is_recovered_by_hand(server: &Server) -> bool {
    let is_foreign = |options: String| !options.contains(&*server.directory.to_string_lossy());
    server.file("backup_label.old").exists()
        && (server.read(&server.file("postmaster.opts"))).is_some_and(is_foreign)
}

#[cfg(test)]
mod tests {
    use super::fork_position;

    #[test]
    fn history_file_gives_the_fork_point_of_each_ancestor() {
        let history = "1\t0/3000158\tno recovery target specified\n\n3\t1/A0\tbefore 2026\n";
        let forks = [1, 2, 3].map(|timeline| fork_position(history, timeline));
        assert_eq!(forks, [0x300_0158, 0, 0x1_0000_00a0]);
    }
}
