//! Each node's own record of the images that a guest has left. The record in the log ends with the
//! guest's resource, but an old definition can also return in a new group or a rebuilt cluster.

use super::file_roles::checksum;
use super::images::choice_for;
use super::running::Running;
use super::settings::Settings;
use super::{Definition, Parameters};
use crate::kinds::Outcome;
use crate::kinds::standby::files;
use quorum_arbiter::host::{host_files, state_dir};
use quorum_core::guest::ADOPT;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fs::{canonicalize, read};
use std::path::{Path, PathBuf};

/// The checksums of the names of a guest's images.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
struct History {
    abandoned: BTreeSet<u32>,
    present: BTreeSet<u32>,
}

fn directory() -> PathBuf {
    host_files()
        .map_or_else(state_dir, |root| root.join("state"))
        .join("guest-images")
}

fn file(guest: &Definition) -> PathBuf {
    directory().join(format!("{}.json", guest.name()))
}

fn load(guest: &Definition) -> Option<History> {
    serde_json::from_slice(&read(file(guest)).ok()?).ok()
}

/// Adds the images in a resource's `running` key to this node's record.
///
/// # Errors
/// Fails if the record cannot be written.
pub fn remember_images(parameters: &Parameters, running: &str) -> Outcome {
    let running = Running::parse(running).filter(|one| !one.files.is_empty());
    let Some((running, guest)) = running.zip(Definition::of(parameters).ok()) else {
        return Ok(());
    };
    let before = load(&guest).unwrap_or_default();
    let present = BTreeSet::from_iter(running.files.present);
    let all = before.abandoned.iter().chain(&running.files.images);
    let abandoned = all.filter(|one| !present.contains(one)).copied().collect();
    let after = History { abandoned, present };
    if after == before || after.abandoned.is_empty() && before.abandoned.is_empty() {
        return Ok(());
    }
    files::create_directory(&directory())?;
    files::put_durably(
        &file(&guest),
        &serde_json::to_string(&after).unwrap_or_default(),
    )
}

/// Objects to parameters that replace an image by one that the guest has left, unless `boot_from`
/// names it.
#[must_use]
pub fn objection_to_images(before: Option<&Parameters>, after: &Parameters) -> Option<String> {
    // A guest that is handed over already runs on its images.
    let settings = Settings::new(after)
        .ok()
        .filter(|_| !after.contains_key(ADOPT))?;
    let history = load(&settings.definition)?;
    let before = before.and_then(|before| Settings::new(before).ok());
    let kept = BTreeSet::from_iter(written_images(&settings).flat_map(checksums));
    let is_accepted = |image: &str| {
        let mut chosen = before
            .iter()
            .chain([&settings])
            .flat_map(|one| &one.boot_from);
        chosen.any(|one| Path::new(one) == choice_for(image))
            || before
                .iter()
                .flat_map(written_images)
                .any(|one| one == image)
    };
    let old = written_images(&settings).find(|image| {
        checksums(image)
            .iter()
            .any(|sum| history.abandoned.contains(sum))
            && !is_accepted(image)
    })?;
    (!history.present.is_subset(&kept)).then(|| {
        format!(
            "the guest {} has left {old} for another image. Name that image, or discard the \
             newer writes with the parameter boot_from={}",
            settings.definition.name(),
            choice_for(old).display()
        )
    })
}

fn written_images(settings: &Settings) -> impl Iterator<Item = &str> {
    let all = settings.definition.storage.iter();
    all.filter(|one| one.is_written())
        .map(|one| one.name.as_str())
}

/// Returns the checksums of a name as it is written, and with its links resolved.
fn checksums(image: &str) -> [u32; 2] {
    let resolved = canonicalize(image).unwrap_or_else(|_| image.into());
    [checksum(image), checksum(&resolved.to_string_lossy())]
}
