//! Publishes whether this node may run its groups, so that the programs in those groups can check.
//!
//! Invariants:
//! * the published deadline never exceeds the lease;
//! * after a gap, the deadline advances only under a lease whose position the replica has applied,
//!   since groups may have been reassigned;
//! * the deadline does not advance while a group's file is out of date.

use crate::base::schedule::{Part, Topics, Wait};
use crate::base::{Context, event_text};
use quorum_api::published::{self, Assigned, Notice, fence};
use quorum_arbiter::host::now;
use quorum_core::Instant;
use quorum_core::ids::Position;
use quorum_core::views::{Group, Views};
use quorum_host::files::ignore_missing;
use quorum_host::files::publish_with;
use scsi::host::files::{Readers, create_dirs, open_for};
use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::io::{self};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// The files that publish this node's lease and group assignments, and their contents. Like the
/// groups, the files outlive the service.
#[derive(Debug)]
pub(crate) struct Rights {
    dir: PathBuf,
    until_file: Option<File>,
    until: Instant,
    /// The contents of each group's file, or `None` if an earlier incarnation of the service wrote
    /// it.
    groups: BTreeMap<String, Option<Assigned>>,
    /// Whether the database replica has been up to date at some point since the service started.
    /// Until then, the replica may be older than the published files.
    is_trusted: bool,
    /// The position at which the groups' files were written, or `None` if the cluster has changed
    /// since.
    written: Option<Position>,
    has_failed: bool,
}

impl Rights {
    /// Takes over the existing files under this directory.
    pub(crate) fn open(run: &Path) -> Self {
        let dir = run.join(published::DIR);
        let names = fs::read_dir(&dir).into_iter().flatten().flatten();
        let names = names.filter_map(|entry| entry.file_name().into_string().ok());
        let groups = names.filter(|name| !name.starts_with('.'));
        let until = File::open(dir.join(published::DEADLINE_FILE_NAME)).ok();
        Self {
            until: until
                .as_ref()
                .and_then(published::read_deadline)
                .unwrap_or(Instant::ZERO),
            groups: groups.map(|name| (name, None)).collect(),
            dir,
            until_file: None,
            is_trusted: false,
            written: None,
            has_failed: false,
        }
    }

    /// Returns the published end of the lease, or zero if there was none since the boot.
    pub(crate) const fn deadline(&self) -> Instant {
        self.until
    }

    /// Marks the groups' files as out of date after a change to the cluster.
    pub(crate) const fn invalidate(&mut self) {
        self.written = None;
    }

    /// Extends the published deadline to the end of the lease. `is_current` means that the lease is
    /// valid and the database replica has reached the lease's log position.
    fn prolong(&mut self, now: Instant, until: Instant, is_current: bool) -> io::Result<()> {
        if until <= self.until || !(is_current || now < self.until) {
            return Ok(());
        }
        let file = match self.until_file.take() {
            Some(file) => file,
            None => self.create_public_file(published::DEADLINE_FILE_NAME)?,
        };
        published::write_deadline(self.until_file.insert(file), until)?;
        self.until = until;
        Ok(())
    }

    fn write_groups(&mut self, groups: BTreeMap<String, Assigned>) -> io::Result<()> {
        for gone in self
            .groups
            .keys()
            .filter(|name| !groups.contains_key(*name))
        {
            ignore_missing(fs::remove_file(self.dir.join(gone)))?;
        }
        self.groups.retain(|name, _| groups.contains_key(name));
        for (name, assigned) in groups {
            if self.groups.get(&name).and_then(Option::as_ref) != Some(&assigned) {
                self.create_public_dir()?;
                publish_with(&self.dir.join(&name), 0o644, |file| {
                    file.set_permissions(Permissions::from_mode(0o644))?;
                    io::Write::write_all(file, &serde_json::to_vec(&assigned)?)
                })?;
                self.groups.insert(name, Some(assigned));
            }
        }
        Ok(())
    }

    fn create_public_dir(&self) -> io::Result<()> {
        create_dirs(&self.dir)?;
        fs::set_permissions(&self.dir, Permissions::from_mode(0o755))
    }

    /// Opens a file that every user may read, whatever the umask is.
    fn create_public_file(&self, name: &str) -> io::Result<File> {
        self.create_public_dir()?;
        let mut options = File::options();
        options.write(true).create(true).truncate(false);
        let file = open_for(Readers::Everyone, &mut options, &self.dir.join(name))?;
        file.set_permissions(Permissions::from_mode(0o644))?;
        Ok(file)
    }

    /// Updates the published files from the database replica before a resource starts or stops. The
    /// resource then sees the notice that applies to it.
    pub(super) fn publish_before_order(&mut self, cx: &Context) {
        if self.written != Some(cx.node.replica().position()) {
            self.invalidate();
        }
        self.publish(cx);
    }

    /// Updates the published files from the lease. If the cluster has changed, also updates them
    /// from the database replica.
    fn publish(&mut self, cx: &Context) {
        let (now, lease) = (now(), cx.node.lease());
        self.is_trusted |= lease.acts(now);
        let mut published = Ok(());
        if self.is_trusted && self.written.is_none() {
            let own = cx.node.name_of(cx.me).unwrap_or_default();
            published = self.write_groups(groups_assigned_to(own, cx.node.views()));
            self.written = published.is_ok().then(|| cx.node.replica().position());
        }
        let is_current = lease.acts(now) || self.is_trusted && cx.node.thaws_on_promises(now);
        let published = published.and_then(|()| self.prolong(now, lease.runs_until, is_current));
        let had_failed = std::mem::replace(&mut self.has_failed, published.is_err());
        if let (Err(why), false) = (published, had_failed) {
            let why = format!(
                "programs cannot check their lease because {} cannot be updated: {why}",
                self.dir.display()
            );
            cx.journal
                .log_event(event_text::trouble_event("state", why));
        }
    }
}

impl Part for Rights {
    type Uses<'a> = ();

    fn handle(&mut self, cx: &mut Context, (): Self::Uses<'_>, wait: &mut Wait<'_>) {
        self.publish(cx);
        // Any promise may allow a thaw.
        let lags = self.until < cx.node.lease().runs_until;
        wait.on(Topics::RENEWAL | Topics::STANDING | Topics::INPUT.only_if(lags));
    }
}

fn groups_assigned_to(node: &str, views: &Views) -> BTreeMap<String, Assigned> {
    let assigned = |group: &Group| {
        let assignment = group.assignment.as_ref()?;
        let notice = assignment.released.then(|| match &group.target {
            _ if !group.wanted || group.deleting || views.cluster.stopped => Notice::Stop,
            Some(target) if target == node => Notice::Restart,
            target => Notice::Move { to: target.clone() },
        });
        let fence = fence(assignment.at);
        Some((group.name.clone(), Assigned { fence, notice }))
    };
    views.groups_on(node).filter_map(assigned).collect()
}

#[cfg(test)]
mod tests {
    use super::Rights;
    use quorum_core::Instant;
    use std::time::Duration;
    use test_support::Scratch;

    #[test]
    fn lapsed_right_is_renewed_only_with_a_current_replica() {
        let run = Scratch::vacant();
        let at = |seconds| Instant::since_zero(Duration::from_secs(seconds));
        let prolonged = |now, until, is_current| {
            Rights::open(&run)
                .prolong(at(now), at(until), is_current)
                .unwrap();
            Rights::open(&run).until
        };
        assert_eq!(prolonged(1, 3, true), at(3));
        assert_eq!(prolonged(2, 4, false), at(4), "without a gap");
        assert_eq!(prolonged(5, 7, false), at(4), "after a gap");
        assert_eq!(prolonged(6, 8, true), at(8));
    }
}
