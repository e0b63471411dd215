//! Tracks which standbys are in sync. A standby is in sync if it has every commit and receives each
//! new commit before the primary acknowledges it.
//!
//! A new `synchronous_standby_names` does not take effect at once. Commits begin to wait only when
//! the checkpointer has read the new value. Each WAL sender releases commits according to the old
//! value until it has read the new one. We therefore take a WAL position after all these processes
//! have read it. A standby is current only when it has flushed and replayed that position.

use super::session::Session;
use super::wal::Sizes;
use crate::kinds::Trouble;
use quorum_core::copies::Link;
use quorum_host::proc::Stat;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

pub(super) const QUERY_TIMEOUT: Duration = Duration::from_secs(3);
/// The log records a lost standby within this time, even if that needs a new owner, unless the
/// profile is slow or the disk does not respond.
const LOSS_RECORDED_WITHIN: Duration = Duration::from_secs(4);
/// Commits begin to wait for a standby when it is at most this many bytes behind.
const LAG_MAX: u64 = 16 << 20;
const REPLICATION_STATUS_SQL: &str = "SELECT current_setting('synchronous_standby_names'), \
    pg_current_wal_insert_lsn() - '0/0', pg_current_wal_flush_lsn() - '0/0'; \
    SELECT application_name, \
    CASE WHEN flush_lsn > pg_current_wal_flush_lsn() THEN 'ahead' ELSE state END, \
    sync_state, flush_lsn - '0/0', replay_lsn - '0/0', reply_time FROM pg_stat_replication \
    WHERE usename = 'qctl_replication' AND application_name ~ '^qctl_[0-9]+$' \
    AND pid IN (SELECT pid FROM pg_stat_activity WHERE datname IS NULL);";
/// The placeholder node number for a synchronous standby that does not belong to the cluster.
pub(super) const FOREIGN_STANDBY: u8 = 0;
const CHECKPOINTER_PID_SQL: &str = "SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer' \
    AND wait_event IN ('CheckpointerMain', 'CheckpointWriteDelay');";

/// Returns the name of a node's standby. It uses the node number, which survives a rename.
pub(super) fn standby_name(node: u8) -> String {
    format!("qctl_{node}")
}

/// Which standbys commits wait for.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct AwaitedStandbys {
    pub(super) nodes: BTreeSet<u8>,
    /// How many standbys must acknowledge a commit, or `None` if all must.
    pub(super) acks: Option<usize>,
    /// Whether each commit needs an acknowledgement from one of these standbys, even though the
    /// cluster records none of them as current.
    pub(super) is_strict: bool,
}

impl AwaitedStandbys {
    const STRICT_MARKER: &str = " # strict";

    pub(super) fn for_all(nodes: BTreeSet<u8>) -> Self {
        Self {
            nodes,
            ..Self::default()
        }
    }

    /// Returns the value of `synchronous_standby_names`.
    pub(super) fn setting(&self) -> String {
        let names: Vec<String> = self.nodes.iter().copied().map(standby_name).collect();
        let (count, names) = (names.len(), names.join(", "));
        match self.acks {
            _ if count == 0 => String::new(),
            Some(acks) => format!("ANY {acks} ({names})"),
            None => format!("FIRST {count} ({names})"),
        }
    }

    /// Returns the line for the configuration file.
    pub(super) fn line(&self) -> String {
        let remark = if self.is_strict {
            Self::STRICT_MARKER
        } else {
            ""
        };
        format!("synchronous_standby_names = '{}'{remark}\n", self.setting())
    }

    pub(super) fn from_line(line: &str) -> Self {
        let acks = line
            .split_once("ANY ")
            .and_then(|(_, rest)| rest.split(' ').next());
        Self {
            nodes: nodes_in(line),
            acks: acks.and_then(|acks| acks.parse().ok()),
            is_strict: line.ends_with(Self::STRICT_MARKER),
        }
    }

    /// Returns the nodes whose copies the cluster may have recorded as current.
    pub(super) fn awaited(&self) -> BTreeSet<u8> {
        let nodes = self.nodes.iter().filter(|_| !self.is_strict);
        nodes.copied().collect()
    }

    /// Returns how many of these standbys can be lost before commits wait.
    fn dispensable(&self) -> usize {
        let count = self.nodes.len();
        count.saturating_sub(self.acks.unwrap_or(count))
    }

    /// Returns the names of the synchronous standbys that occur in `text`, separated by commas.
    pub(super) fn awaited_names_in(&self, text: &str) -> String {
        let both = &self.awaited() & &nodes_in(text);
        Vec::from_iter(both.into_iter().map(standby_name)).join(",")
    }
}

/// Returns the nodes whose standby names occur in `text`.
pub(super) fn nodes_in(text: &str) -> BTreeSet<u8> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    let numbers = words.filter_map(|word| word.strip_prefix("qctl_")?.parse().ok());
    numbers.collect()
}

/// One row of `pg_stat_replication`.
#[derive(Clone, Debug, Default)]
struct WalSender {
    is_streaming: bool,
    is_sync: bool,
    flushed: u64,
    replayed: u64,
    replied_at: String,
}

/// The result of one status query.
#[derive(Debug)]
struct QueryResult {
    setting: String,
    /// The end of the last record.
    inserted: u64,
    flushed: u64,
    senders: BTreeMap<u8, WalSender>,
}

/// The status of one standby.
#[derive(Clone, Copy, Debug)]
pub(super) struct StandbyStatus {
    pub(super) link: Link,
    /// The replay position, and its lag behind the primary in bytes.
    pub(super) replayed: Option<(u64, u64)>,
}

/// The tracked replication state of one primary.
#[derive(Debug, Default)]
pub(super) struct Links {
    /// A snapshot of the WAL senders from the first check that found the current
    /// `synchronous_standby_names` in effect.
    first: Option<BTreeMap<u8, WalSender>>,
    /// The WAL position after which every commit waits for all synchronous standbys, and the value
    /// of `settled` at that time.
    mark: Option<(u64, u64)>,
    /// The end of a WAL record that has been flushed completely. The server's flush position can
    /// lie in the middle of a record, and a crash would drop that record.
    pub(super) settled: u64,
    /// The end position of a WAL record that was not yet flushed at the last check.
    pending: u64,
    /// For each standby that commits do not wait for, the flush position at the first check that
    /// found it streaming. A WAL sender streams as soon as its socket has taken the backlog, so
    /// only reaching this position shows that the standby receives anything.
    targets: BTreeMap<u8, u64>,
    /// Since when commits have waited for a standby that is lost.
    lost_since: Option<Instant>,
}

impl Links {
    /// Restarts tracking after `synchronous_standby_names` has changed.
    pub(super) fn reset(&mut self) {
        (self.first, self.mark) = (None, None);
    }

    /// Returns whether the last query found the cluster's `synchronous_standby_names` in effect.
    pub(super) const fn is_in_force(&self) -> bool {
        self.first.is_some()
    }

    /// Returns whether commits have waited for a lost standby for longer than they should.
    pub(super) fn is_loss_overdue(&self) -> bool {
        self.lost_since
            .is_some_and(|since| since.elapsed() > LOSS_RECORDED_WITHIN)
    }

    /// Queries the status of each standby. If the primary is still closed to clients, its list of
    /// synchronous standbys has been in effect since before its first commit.
    pub(super) fn inspect(
        &mut self,
        session: &mut Session,
        written: &AwaitedStandbys,
        sizes: Sizes,
        is_closed: bool,
    ) -> Result<BTreeMap<u8, StandbyStatus>, Trouble> {
        if is_closed {
            self.first.get_or_insert_default();
        }
        let is_pending = self.first.is_some() && self.mark.is_none() && !written.nodes.is_empty();
        let has_reloaded = is_closed
            || is_pending
                && is_checkpointer_asleep(&session.query(CHECKPOINTER_PID_SQL, QUERY_TIMEOUT)?);
        let found = parse(&session.query(REPLICATION_STATUS_SQL, QUERY_TIMEOUT)?);
        let mut found =
            found.ok_or_else(|| Trouble("malformed response from PostgreSQL".into()))?;
        found.inserted = sizes.previous_record_end(found.inserted);
        let standbys = self.evaluate(&found, written, has_reloaded);
        let lost = standbys.values().filter(|one| one.link == Link::Lost);
        let is_blocked = lost.count() > written.dispensable();
        self.lost_since = is_blocked.then(|| self.lost_since.unwrap_or_else(Instant::now));
        Ok(standbys)
    }

    fn evaluate(
        &mut self,
        found: &QueryResult,
        written: &AwaitedStandbys,
        has_reloaded: bool,
    ) -> BTreeMap<u8, StandbyStatus> {
        if self.pending <= found.flushed {
            self.settled = self.settled.max(self.pending);
            self.pending = found.inserted;
        }
        if found.inserted <= found.flushed {
            self.settled = found.inserted;
        }
        let is_in_force = found.setting == written.setting();
        let mut awaited = written.awaited();
        if !is_in_force {
            self.reset();
            // Report that commits still wait for these standbys. The node then retries releasing
            // them until the new setting takes effect.
            awaited.extend(nodes_in(&found.setting));
            if awaited.is_empty() {
                awaited.insert(FOREIGN_STANDBY);
            }
        } else if let Some(first) = &self.first {
            // A WAL sender reloads the configuration before it reads the standby's next reply.
            let has_replied = |node: &u8| {
                let both = first.get(node).zip(found.senders.get(node));
                both.is_none_or(|(first, now)| first.replied_at != now.replied_at)
            };
            let is_alone = found.senders.len() == 1 && awaited.len() == 1;
            if has_reloaded && (is_alone || found.senders.keys().all(has_replied)) {
                self.mark.get_or_insert((found.flushed, self.settled));
            }
        } else {
            self.first = Some(found.senders.clone());
        }
        let senders = found.senders.iter();
        let joining = senders.filter(|(node, one)| one.is_streaming && !awaited.contains(node));
        let target = |node| self.targets.get(node).copied().unwrap_or(found.flushed);
        self.targets = joining.map(|(node, _)| (*node, target(node))).collect();
        let nodes = awaited.iter().chain(found.senders.keys());
        let standing = |node: &u8| {
            let sender = found.senders.get(node);
            let has_all = |one: &WalSender| {
                let has = |(flushed, settled)| one.flushed >= flushed && one.replayed >= settled;
                one.is_sync && self.mark.is_some_and(has)
            };
            let is_near = |one: &WalSender| {
                let receives = self.targets.get(node).is_some_and(|at| one.flushed >= *at);
                receives && one.replayed + LAG_MAX >= found.flushed
            };
            let link = match (
                sender.filter(|one| one.is_streaming),
                awaited.contains(node),
            ) {
                (None, true) => Link::Lost,
                (Some(_), true) if !is_in_force => Link::Lost,
                (Some(one), true) if has_all(one) => Link::Current,
                (Some(_), true) => Link::Awaited,
                (Some(one), false) if is_near(one) => Link::Ready,
                (_, false) => Link::Apart,
            };
            let replayed = sender.map(|one| one.replayed).filter(|at| *at > 0);
            let replayed = replayed.map(|at| (at, found.flushed.saturating_sub(at)));
            (*node, StandbyStatus { link, replayed })
        };
        nodes.map(standing).collect()
    }
}

/// Returns whether the checkpointer is in an interruptible sleep, and has therefore handled all
/// signals.
fn is_checkpointer_asleep(rows: &[String]) -> bool {
    let pid = rows.first().and_then(|pid| pid.parse::<u32>().ok());
    pid.and_then(Stat::of).is_some_and(|stat| stat.state == 'S')
}

fn parse(rows: &[String]) -> Option<QueryResult> {
    let (head, rows) = rows.split_first()?;
    let (head, flushed) = head.rsplit_once('|')?;
    let (setting, inserted) = head.rsplit_once('|')?;
    let mut senders = BTreeMap::new();
    for row in rows {
        let [name, state, sync, flushed, replayed, replied_at] =
            row.split('|').collect::<Vec<_>>()[..]
        else {
            return None;
        };
        let sender = WalSender {
            is_streaming: state == "streaming",
            is_sync: ["sync", "quorum"].contains(&sync),
            replayed: replayed.parse().unwrap_or_default(),
            flushed: flushed.parse().unwrap_or_default(),
            replied_at: replied_at.to_owned(),
        };
        // If two WAL senders have the same name, one of them is dead, and commits may be waiting
        // for the dead one.
        let node = name.strip_prefix("qctl_")?.parse().ok()?;
        let known = senders.entry(node);
        known
            .and_modify(|one| *one = WalSender::default())
            .or_insert(sender);
    }
    Some(QueryResult {
        setting: setting.to_owned(),
        inserted: inserted.parse().ok()?,
        flushed: flushed.parse().ok()?,
        senders,
    })
}

#[cfg(test)]
mod tests {
    use super::{AwaitedStandbys, Links, parse};
    use quorum_core::copies::Link::{self, Apart, Awaited, Current, Lost, Ready};

    const OLD_SETTING_ROW: &str = "|900|900";
    const NEW_SETTING_ROW: &str = "FIRST 1 (qctl_2)|900|900";
    const CAUGHT_UP_STANDBY_ROW: &str = "qctl_2|streaming|sync|900|900|x";

    fn evaluate(links: &mut Links, written: &[u8], has_reloaded: bool, rows: &[&str]) -> Vec<Link> {
        let rows: Vec<String> = rows.iter().map(|row| (*row).to_owned()).collect();
        let written = AwaitedStandbys::for_all(written.iter().copied().collect());
        let links = links.evaluate(&parse(&rows).unwrap(), &written, has_reloaded);
        links.into_values().map(|one| one.link).collect()
    }

    #[test]
    fn standby_is_current_only_past_a_mark_taken_after_the_reload() {
        let links = &mut Links::default();
        let behind = "qctl_2|streaming|sync|800|800|x";
        let paused = "qctl_2|streaming|sync|900|800|x";
        let catching_up = "qctl_2|catchup|async|1|1|x";
        assert_eq!(
            evaluate(links, &[], false, &[OLD_SETTING_ROW, catching_up]),
            [Apart]
        );
        assert_eq!(
            evaluate(links, &[], false, &[OLD_SETTING_ROW, CAUGHT_UP_STANDBY_ROW]),
            [Ready]
        );
        links.reset();
        assert_eq!(
            evaluate(links, &[2], true, &[NEW_SETTING_ROW, CAUGHT_UP_STANDBY_ROW]),
            [Awaited]
        );
        assert_eq!(
            evaluate(
                links,
                &[2],
                false,
                &[NEW_SETTING_ROW, CAUGHT_UP_STANDBY_ROW]
            ),
            [Awaited]
        );
        assert_eq!(
            evaluate(links, &[2], true, &[NEW_SETTING_ROW, behind]),
            [Awaited]
        );
        assert_eq!(
            evaluate(links, &[2], true, &[NEW_SETTING_ROW, paused]),
            [Awaited]
        );
        assert_eq!(
            evaluate(
                links,
                &[2],
                false,
                &[NEW_SETTING_ROW, CAUGHT_UP_STANDBY_ROW]
            ),
            [Current]
        );
        assert_eq!(
            evaluate(
                links,
                &[2],
                false,
                &[
                    NEW_SETTING_ROW,
                    CAUGHT_UP_STANDBY_ROW,
                    CAUGHT_UP_STANDBY_ROW
                ]
            ),
            [Lost]
        );
        assert_eq!(evaluate(links, &[2], false, &[NEW_SETTING_ROW]), [Lost]);
    }

    #[test]
    fn a_standby_that_reconnects_is_ready_only_once_it_receives_wal() {
        let links = &mut Links::default();
        let mut check = |primary: u64, standby: u64| {
            let head = format!("|{primary}|{primary}");
            let row = format!("qctl_2|streaming|async|{standby}|{standby}|x");
            evaluate(links, &[], false, &[&head, &row])
        };
        assert_eq!(check(900, 800), [Apart]);
        assert_eq!(check(950, 800), [Apart]);
        assert_eq!(check(990, 900), [Ready]);
    }

    #[test]
    fn a_setting_that_is_not_in_force_holds_writes_until_it_is() {
        let links = &mut Links::default();
        assert_eq!(evaluate(links, &[], true, &[NEW_SETTING_ROW]), [Lost]);
        assert_eq!(
            evaluate(links, &[2], true, &[OLD_SETTING_ROW, CAUGHT_UP_STANDBY_ROW]),
            [Lost]
        );
        assert_eq!(evaluate(links, &[], true, &["ANY 1 (*)|900|900"]), [Lost]);
    }

    #[test]
    fn with_two_standbys_each_sender_has_to_read_the_setting() {
        let links = &mut Links::default();
        let head = "FIRST 2 (qctl_2, qctl_3)|9|9";
        let (two, three) = ("qctl_2|streaming|sync|9|9|x", "qctl_3|streaming|sync|9|9|x");
        let (later_two, later_three) = (two.replace('x', "y"), three.replace('x', "y"));
        let mut check =
            |two: &str, three: &str| evaluate(links, &[2, 3], true, &[head, two, three]);
        assert_eq!(check(two, three), [Awaited, Awaited]);
        assert_eq!(check(two, &later_three), [Awaited, Awaited]);
        assert_eq!(check(&later_two, &later_three), [Current, Current]);
    }

    #[test]
    fn the_settled_position_is_never_inside_a_record() {
        let links = &mut Links::default();
        let settled = ["|50|50", "|90|70", "|120|100", "|120|120"].map(|head| {
            evaluate(links, &[], false, &[head]);
            links.settled
        });
        assert_eq!(settled, [50, 50, 90, 120]);
    }

    #[test]
    fn only_standbys_beyond_the_acks_are_dispensable() {
        let dispensable = [None, Some(1), Some(2), Some(3)].map(|acks| {
            let all = AwaitedStandbys::for_all([2, 3].into());
            AwaitedStandbys { acks, ..all }.dispensable()
        });
        assert_eq!(dispensable, [0, 1, 0, 0]);
    }

    #[test]
    fn awaited_standbys_round_trip_through_the_config_line() {
        for (acks, is_strict) in [(None, false), (Some(1), false), (Some(1), true)] {
            let waiting = AwaitedStandbys {
                nodes: [2, 13].into(),
                acks,
                is_strict,
            };
            assert_eq!(
                AwaitedStandbys::from_line(waiting.line().trim_end()),
                waiting
            );
        }
    }
}
