//! The notes, restarts and backups of hosts whose cluster changes its timing profile.

use super::World;
use super::step::Step;
use quorum_core::arbitration::ClusterTag;
use quorum_core::node::{ProfileChanges, ProfileGuards, ProfileNote, ProfileStage};
use quorum_core::times::{ClusterTimes, Profile};
use quorum_core::update::DatabaseReplica;
use std::time::Duration;

/// How long a service is down when it restarts itself.
const RESTART_TIME: Duration = Duration::from_millis(300);

/// The state that all hosts share.
#[derive(Default)]
pub(super) struct Profiles {
    pub(super) guards: ProfileGuards,
    /// The times of a host without a note, once the world's own times have changed.
    founding: Option<ClusterTimes>,
    /// The time that a disk adds to each command.
    pub(super) disk_delay: Duration,
}

/// A host's part in changes of the profile.
#[derive(Default)]
pub(super) struct HostProfile {
    /// The flushed note.
    pub(super) note: Option<ProfileNote>,
    /// The times of the current or last service, if they may differ from the world's.
    times: Option<ClusterTimes>,
    /// Whether the host gets its note with its admission.
    pub(super) is_invited: bool,
    is_storing: bool,
    is_restarting: bool,
    pub(super) backup: Option<(Option<ProfileNote>, DatabaseReplica)>,
}

/// An event of one incarnation of a service.
pub(super) enum ProfileStep {
    Stored(ProfileNote),
    Stop,
    Start,
}

impl World {
    /// Returns the times of a host's current or last service.
    pub(super) fn times_of(&self, number: u8) -> ClusterTimes {
        let own = self.hosts[&number].profile.times;
        own.or(self.profiles.founding).unwrap_or(self.times)
    }

    pub(super) fn founding_tag(&self) -> ClusterTag {
        let times = self.profiles.founding.unwrap_or(self.times);
        ClusterTag::new("sim", &times.arbitration)
    }

    fn times_for(&self, profile: Profile) -> ClusterTimes {
        let mut times = profile.cluster_times(self.mode);
        times.arbitration.drift_ppm = self.times.arbitration.drift_ppm;
        times
    }

    /// Reads the note of a service that is about to start, and selects its times.
    pub(super) fn read_profile_note(&mut self, number: u8) -> Option<ProfileNote> {
        if self.is_cluster_node(number) && std::mem::take(&mut self.host(number).profile.is_invited)
        {
            self.host(number).profile.note = self.ended_change();
        }
        let note = self.hosts[&number].profile.note;
        let times = note.map(|note| self.times_for(note.starts_with));
        let own = &mut self.host(number).profile;
        (own.times, own.is_storing, own.is_restarting) = (times, false, false);
        note
    }

    /// Returns the settled note of the last change that the log has ended.
    pub(super) fn ended_change(&self) -> Option<ProfileNote> {
        let value = |key| self.truth.database.get(key).map(ToString::to_string);
        let (number, profile) = (value("cluster/profile_change")?, value("cluster/profile")?);
        let stage = ProfileStage::Settled.name();
        ProfileNote::from_names(number.parse().ok()?, &profile, stage, &profile)
    }

    /// Begins a change on a host. Disks, networks and faults follow the new times from now on.
    pub(super) fn change_profile(&mut self, number: u8, profile: Profile) {
        self.profiles.founding.get_or_insert(self.times);
        self.times = self.times_for(profile);
        self.count("operator: profile");
        self.trace(number, || format!("changes to {}", profile.name()));
        self.with_node(number, |node, now| node.change_profile(now, profile));
    }

    /// Returns whether hosts may have different times.
    pub(super) const fn has_changed_profile(&self) -> bool {
        self.profiles.founding.is_some()
    }

    /// Returns whether a change of the profile restricts a host's service.
    pub(super) fn is_changing_profile(&self, number: u8) -> bool {
        let node = self.hosts[&number].node.as_ref();
        node.is_some_and(|node| node.profile_progress(self.local_time(number)).is_some())
    }

    /// Starts the write or the restart that a node asks for.
    pub(super) fn drive_profile(&mut self, number: u8) {
        let host = self.host(number);
        let (Some(node), incarnation) = (&host.node, host.incarnation) else {
            return;
        };
        let (note, restart_at) = (node.profile_note_to_store(), node.profile_restart_at());
        if let Some(note) = note
            && !std::mem::replace(&mut host.profile.is_storing, true)
        {
            // A crash may come between the write and its confirmation.
            if self.rng.chance(500) {
                self.host(number).profile.note = Some(note);
            }
            let takes = Duration::from_millis(1 + self.rng.below(50));
            self.schedule(
                takes,
                Step::Profile(number, incarnation, ProfileStep::Stored(note)),
            );
        }
        if restart_at.is_some_and(|at| at <= self.local_time(number))
            && !std::mem::replace(&mut self.host(number).profile.is_restarting, true)
        {
            self.schedule(
                Duration::ZERO,
                Step::Profile(number, incarnation, ProfileStep::Stop),
            );
        }
    }

    pub(super) fn step_profile(&mut self, number: u8, step: ProfileStep) {
        match step {
            ProfileStep::Stored(note) => {
                let own = &mut self.host(number).profile;
                (own.note, own.is_storing) = (Some(note), false);
                self.trace(number, || format!("stores {note:?}"));
                self.with_node(number, |node, now| node.on_profile_note_stored(now, note));
            }
            ProfileStep::Stop => {
                self.count("restart for a profile");
                self.host(number).save();
                self.stop_service(number);
                let incarnation = self.hosts[&number].incarnation;
                self.schedule(
                    RESTART_TIME,
                    Step::Profile(number, incarnation, ProfileStep::Start),
                );
            }
            ProfileStep::Start => self.start_again(number),
        }
    }

    /// Copies a host's state directory.
    pub(super) fn back_up(&mut self, number: u8) {
        let host = self.host(number);
        host.save();
        let file = host.files.back().cloned().unwrap_or_default();
        host.profile.backup = Some((host.profile.note, file));
    }

    /// Kills a host, and replaces its state directory with its backup.
    pub(super) fn restore_backup(&mut self, number: u8) {
        if let Some((note, file)) = self.hosts[&number].profile.backup.clone() {
            self.kill(number);
            let host = self.host(number);
            (host.profile.note, host.files) = (note, [file].into());
        }
    }
}
