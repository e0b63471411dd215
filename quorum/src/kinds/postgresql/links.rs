//! Which standbys of a primary have every commit, and get every later one before it is acknowledged.
//!
//! A new `synchronous_standby_names` does not take effect at once. Commits begin to wait when the
//! checkpointer has read it, and a sender that has not read it releases commits by the old one. So a
//! standby is current only when it has flushed a position that was taken after all of them have.

use super::session::Session;
use crate::kinds::Trouble;
use crate::kinds::standby::files;
use quorum_core::copies::Link;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

pub(super) const QUERY_MAX: Duration = Duration::from_secs(3);
/// Commits begin to wait for a standby when it is at most this many bytes behind.
const LAG_MAX: u64 = 16 << 20;
const QUERY: &str = "SELECT pg_is_in_recovery(), current_setting('synchronous_standby_names'), \
    CASE WHEN NOT pg_is_in_recovery() THEN pg_current_wal_flush_lsn() - '0/0' END; \
    SELECT application_name, state, sync_state, flush_lsn - '0/0', reply_time \
    FROM pg_stat_replication WHERE usename = 'qctl_replication' AND application_name ~ '^qctl_[0-9]+$';";
const CHECKPOINTER: &str = "SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer' \
    AND wait_event IN ('CheckpointerMain', 'CheckpointWriteDelay');";

/// The name of a node's standby. A number stays when the node is renamed.
pub(super) fn name(node: u8) -> String {
    format!("qctl_{node}")
}

/// The value of `synchronous_standby_names` with which commits wait for all of these nodes.
pub(super) fn setting(nodes: &BTreeSet<u8>) -> String {
    if nodes.is_empty() {
        return String::new();
    }
    let names: Vec<String> = nodes.iter().copied().map(name).collect();
    format!("FIRST {} ({})", names.len(), names.join(", "))
}

/// The nodes in a text that contains such a value.
pub(super) fn nodes_in(text: &str) -> BTreeSet<u8> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    let numbers = words.filter_map(|word| word.strip_prefix("qctl_")?.parse().ok());
    numbers.collect()
}

/// One row of `pg_stat_replication`.
#[derive(Clone, Debug, Default)]
struct Sender {
    is_streaming: bool,
    is_sync: bool,
    flushed: u64,
    replied_at: String,
}

/// What one query has found.
#[derive(Debug)]
struct Queried {
    setting: String,
    flushed: u64,
    senders: BTreeMap<u8, Sender>,
}

/// What is known since the setting last changed.
#[derive(Debug, Default)]
pub(super) struct Links {
    /// The senders at the first look that found the setting.
    first: Option<BTreeMap<u8, Sender>>,
    /// Every commit behind this position waits for all awaited standbys.
    mark: Option<u64>,
}

impl Links {
    /// How each standby stands. `written` are the nodes in the configuration file.
    pub(super) fn look(
        &mut self,
        session: &mut Session,
        written: &BTreeSet<u8>,
    ) -> Result<BTreeMap<u8, Link>, Trouble> {
        let is_pending = self.first.is_some() && self.mark.is_none() && !written.is_empty();
        let has_reloaded = is_pending && is_asleep(&session.ask(CHECKPOINTER, QUERY_MAX)?);
        let found = parse(&session.ask(QUERY, QUERY_MAX)?);
        let found = found.ok_or_else(|| Trouble("PostgreSQL is being promoted".into()))?;
        Ok(self.judge(&found, written, has_reloaded))
    }

    fn judge(
        &mut self,
        found: &Queried,
        written: &BTreeSet<u8>,
        has_reloaded: bool,
    ) -> BTreeMap<u8, Link> {
        let is_in_force = found.setting == setting(written);
        if !is_in_force {
            *self = Self::default();
        } else if let Some(first) = &self.first {
            // A sender reads the configuration before it reads the next reply.
            let has_replied = |node: &u8| {
                let both = first.get(node).zip(found.senders.get(node));
                both.is_none_or(|(first, now)| first.replied_at != now.replied_at)
            };
            if has_reloaded && (written.len() == 1 || written.iter().all(has_replied)) {
                self.mark.get_or_insert(found.flushed);
            }
        } else {
            self.first = Some(found.senders.clone());
        }
        let nodes = written.iter().chain(found.senders.keys());
        let link = |node: &u8| {
            let sender = found.senders.get(node).filter(|one| one.is_streaming);
            let has_all = |one: &Sender| self.mark.is_some_and(|mark| one.flushed >= mark);
            let link = match (sender, is_in_force && written.contains(node)) {
                (None, true) => Link::Lost,
                (Some(one), true) if one.is_sync && has_all(one) => Link::Current,
                (Some(_), true) => Link::Awaited,
                (Some(one), false) if one.flushed + LAG_MAX >= found.flushed => Link::Ready,
                (_, false) => Link::Apart,
            };
            (*node, link)
        };
        nodes.map(link).collect()
    }
}

/// Whether the checkpointer sleeps where a signal would have woken it, so that it has handled all.
fn is_asleep(rows: &[String]) -> bool {
    let pid = rows.first().and_then(|pid| pid.parse::<u32>().ok());
    let stat = pid.and_then(|pid| files::read(Path::new(&format!("/proc/{pid}/stat"))));
    stat.is_some_and(|stat| {
        stat.rsplit_once(") ")
            .is_some_and(|(_, rest)| rest.starts_with('S'))
    })
}

fn parse(rows: &[String]) -> Option<Queried> {
    let (head, rows) = rows.split_first()?;
    let (setting, flushed) = head.strip_prefix("f|")?.rsplit_once('|')?;
    let mut senders = BTreeMap::new();
    for row in rows {
        let [name, state, sync, flushed, replied_at] = row.split('|').collect::<Vec<_>>()[..]
        else {
            return None;
        };
        let sender = Sender {
            is_streaming: state == "streaming",
            is_sync: sync == "sync",
            flushed: flushed.parse().unwrap_or_default(),
            replied_at: replied_at.to_owned(),
        };
        // Of two senders with one name, one is dead, and commits may be waiting for that one.
        let node = name.strip_prefix("qctl_")?.parse().ok()?;
        let known = senders.entry(node);
        known
            .and_modify(|one| *one = Sender::default())
            .or_insert(sender);
    }
    Some(Queried {
        setting: setting.to_owned(),
        flushed: flushed.parse().ok()?,
        senders,
    })
}

#[cfg(test)]
mod tests {
    use super::{Links, parse};
    use quorum_core::copies::Link::{self, Apart, Awaited, Current, Lost, Ready};

    fn judge(links: &mut Links, written: &[u8], has_reloaded: bool, rows: &[&str]) -> Vec<Link> {
        let rows: Vec<String> = rows.iter().map(|row| (*row).to_owned()).collect();
        let written = written.iter().copied().collect();
        let links = links.judge(&parse(&rows).unwrap(), &written, has_reloaded);
        links.into_values().collect()
    }

    #[test]
    fn a_standby_is_current_only_behind_a_mark_from_after_the_reload() {
        let links = &mut Links::default();
        let (old, new) = ("f||900", "f|FIRST 1 (qctl_2)|900");
        let (behind, level) = ("qctl_2|streaming|sync|800|x", "qctl_2|streaming|sync|900|x");
        assert_eq!(
            judge(links, &[], false, &[old, "qctl_2|catchup|async|1|x"]),
            [Apart]
        );
        assert_eq!(judge(links, &[2], true, &[old, level]), [Ready]);
        assert_eq!(judge(links, &[2], true, &[new, level]), [Awaited]);
        assert_eq!(judge(links, &[2], false, &[new, level]), [Awaited]);
        assert_eq!(judge(links, &[2], true, &[new, behind]), [Awaited]);
        assert_eq!(judge(links, &[2], false, &[new, level]), [Current]);
        assert_eq!(judge(links, &[2], false, &[new, level, level]), [Lost]);
        assert_eq!(judge(links, &[2], false, &[new]), [Lost]);
        assert_eq!(
            judge(links, &[2], false, &["f|ANY 1 (*)|900", level]),
            [Ready]
        );
    }

    #[test]
    fn with_two_standbys_each_sender_has_to_read_the_setting() {
        let links = &mut Links::default();
        let head = "f|FIRST 2 (qctl_2, qctl_3)|9";
        let (two, three) = ("qctl_2|streaming|sync|9|x", "qctl_3|streaming|sync|9|x");
        let (later_two, later_three) = (two.replace('x', "y"), three.replace('x', "y"));
        let mut look = |two: &str, three: &str| judge(links, &[2, 3], true, &[head, two, three]);
        assert_eq!(look(two, three), [Awaited, Awaited]);
        assert_eq!(look(two, &later_three), [Awaited, Awaited]);
        assert_eq!(look(&later_two, &later_three), [Current, Current]);
    }
}
