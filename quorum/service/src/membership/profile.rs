//! Stores this node's note about changes of the timing profile, and restarts the service when the
//! note names other times. The core decides both.
//!
//! The seat keeps the profile with which the cluster was created, because its keys and logs carry
//! those times as its identity.

use crate::base::conditions::reported::late_profile;
use crate::base::node_faults::{NodeFault, Reporter};
use crate::base::schedule::{Part, Results, Topics, Wait};
use crate::base::{Context, clock, event_text};
use quorum_arbiter::host::now;
use quorum_core::Instant;
use quorum_core::node::{Node, ProfileChanges, ProfileNote, ProfilePhase};
use quorum_core::times::Profile;
use quorum_host::files::ignore_missing;
use quorum_net::files;
use quorum_net::seat::{Seat, profile_of};
use quorum_net::seat_barrier::{NOTE_BYTES_MAX as BYTES_MAX, NOTE_FILE as FILE, write_note};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::time::Duration;

/// The pause after a failed write.
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// A note in its file, and in the reply to a joiner.
#[derive(Serialize, Deserialize)]
pub(crate) struct StoredNote {
    /// The cluster's id. The note of another cluster means nothing.
    cluster: String,
    change: u32,
    profile: String,
    stage: String,
    starts_with: String,
}

impl StoredNote {
    pub(crate) fn new(seat: &Seat, note: ProfileNote) -> Self {
        Self {
            cluster: seat.cluster.clone(),
            change: note.change.number,
            profile: note.change.profile.name().to_owned(),
            stage: note.stage.name().to_owned(),
            starts_with: note.starts_with.name().to_owned(),
        }
    }

    fn write(&self, dir: &Path) -> io::Result<()> {
        write_note(dir, &serde_json::to_vec_pretty(self)?)
    }
}

/// Gives a joiner the note of its admission, in place of any from an earlier membership.
pub(crate) fn replace_note(dir: &Path, note: Option<&StoredNote>) -> io::Result<()> {
    match note {
        Some(note) => scsi::host::files::create_dirs(dir).and_then(|()| note.write(dir)),
        None => ignore_missing(std::fs::remove_file(dir.join(FILE))),
    }
}

/// Reads the note for this cluster. A note that cannot be read is an error, because the other
/// nodes may rely on it.
pub(crate) fn read_note(dir: &Path, cluster: &str) -> io::Result<Option<ProfileNote>> {
    let path = dir.join(FILE);
    let Some(bytes) = files::read(&path, BYTES_MAX)? else {
        return Ok(None);
    };
    let invalid = || {
        io::Error::other(format!(
            "{} is damaged, so this node's timing profile is unknown. Copy that file from another \
             node once qctl status there shows no change of the profile",
            path.display()
        ))
    };
    let stored: StoredNote = serde_json::from_slice(&bytes).map_err(|_| invalid())?;
    if stored.cluster != cluster {
        return Ok(None);
    }
    let (profile, stage) = (&stored.profile, &stored.stage);
    let note = ProfileNote::from_names(stored.change, profile, stage, &stored.starts_with);
    note.map(Some).ok_or_else(invalid)
}

/// Returns the profile whose times the service of this seat starts with. `dir` is its state
/// directory.
#[must_use]
pub fn profile_in_force(dir: &Path, seat: &Seat) -> Option<Profile> {
    let note = read_note(dir, &seat.cluster).ok()?;
    note.map(|note| note.starts_with).or(profile_of(seat))
}

/// Returns the name of the profile whose times this node uses.
pub(crate) fn running_name(node: &Node) -> &'static str {
    node.running_profile().map_or("", Profile::name)
}

/// Writes the notes, one at a time.
#[derive(Default)]
pub(crate) struct ProfileDriver {
    written: Results<io::Result<ProfileNote>>,
    is_writing: bool,
    retry_at: Instant,
    /// The profile that this node has taken late, while it therefore starts no group.
    late: Option<Profile>,
}

impl Part for ProfileDriver {
    type Uses<'a> = ();

    fn handle(&mut self, cx: &mut Context, (): Self::Uses<'_>, wait: &mut Wait<'_>) {
        // Any message or timer of the node may change its note.
        wait.on(Topics::INPUT | Topics::DATABASE);
        self.report_lateness(cx, wait);
        if let Some(written) = self.written.take_last(wait) {
            self.on_written(cx, written);
        }
        let note = cx.node.profile_note_to_store();
        if let Some(note) = note.filter(|_| !self.is_writing && wait.has_passed(self.retry_at)) {
            let (stored, dir) = (StoredNote::new(&cx.seat, note), cx.places.state.clone());
            let to = self.written.sender();
            let write = move || to.send(stored.write(&dir).map(|()| note));
            self.is_writing = true;
            if let Err(why) = std::thread::Builder::new()
                .name("profile".into())
                .spawn(write)
            {
                self.on_written(cx, Err(why));
            }
        }
        // A write in progress could otherwise land after the next service has read the note.
        let restart_at = cx.node.profile_restart_at().filter(|_| !self.is_writing);
        if restart_at.is_some_and(|at| wait.has_passed(at)) && !cx.exit.requested {
            let text = "the service restarts to use another timing profile; groups keep running";
            cx.journal
                .log_event(event_text::quorum_disk_event(text.into()));
            (cx.exit.restart, cx.exit.requested) = (true, true);
        }
    }
}

impl ProfileDriver {
    /// Reports to the other nodes that this one starts no group yet, so that it is no target.
    fn report_lateness(&mut self, cx: &mut Context, wait: &Wait<'_>) {
        let progress = cx.node.profile_progress(now());
        let late = progress.filter(|one| matches!(one.phase, ProfilePhase::OwnLeases(_)));
        let late = late.map(|one| one.to);
        if late == self.late && !(late.is_some() && wait.has_changed(Topics::DATABASE)) {
            return;
        }
        self.late = late;
        let fault = late.map(|profile| late_profile::Fault {
            profile: profile.name().to_owned(),
        });
        let mut unfit = BTreeMap::new();
        if let Some(fault) = &fault {
            // The groups that are already here keep their place.
            let (groups, me) = (cx.node.views().groups.values(), cx.node.name_of(cx.me));
            let elsewhere = groups.filter(|group| group.node() != me);
            unfit.extend(elsewhere.map(|group| (group.name.clone(), fault.obstacle())));
        }
        cx.changed |= Topics::FITNESS.only_if(unfit != cx.unfit_for_profile);
        cx.unfit_for_profile = unfit;
        cx.node_faults
            .set(Reporter::Profile, fault.map(NodeFault::LateProfile));
    }

    fn on_written(&mut self, cx: &mut Context, written: io::Result<ProfileNote>) {
        self.is_writing = false;
        match written {
            Ok(note) => cx.node.on_profile_note_stored(clock(), note),
            Err(why) => {
                self.retry_at = now() + RETRY_AFTER;
                let why = format!(
                    "the change of the profile waits, because {FILE} cannot be written: {why}"
                );
                cx.journal
                    .log_event(event_text::trouble_event("state", why));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{FILE, ProfileNote, read_note};
    use test_support::Scratch;

    #[test]
    fn the_note_of_version_0_1_6_opens_and_a_damaged_one_is_an_error() {
        let dir = Scratch::dir();
        let (cluster, image) = ("05".repeat(16), include_str!("profile-0.1.6.json"));
        assert_eq!(read_note(&dir, &cluster).unwrap(), None);

        std::fs::write(dir.join(FILE), image).unwrap();
        let expected = ProfileNote::from_names(2, "classic", "agreed", "medium").unwrap();
        assert_eq!(read_note(&dir, &cluster).unwrap(), Some(expected));
        assert_eq!(read_note(&dir, &"06".repeat(16)).unwrap(), None);

        for damaged in [&image[..image.len() / 2], &image.replace("agreed", "later")] {
            std::fs::write(dir.join(FILE), damaged).unwrap();
            assert!(read_note(&dir, &cluster).is_err());
        }
    }
}
