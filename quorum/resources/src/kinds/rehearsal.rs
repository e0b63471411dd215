//! Rehearses a resource's start on a standby, without writing to a disk or activating anything.
//!
//! [`Kind::fits`](super::Kind::fits) finds what makes a start impossible. This finds the rest of
//! what a start needs. It may be mistaken, so most of its findings are only doubts. Addresses, NFS
//! servers and guests begin their start with `fits`, and replicated types run on their standbys.

use super::table::declaration_of;
use super::{Outcome, Place, Trouble, data_disks};
use crate::check_program::locate;
use quorum_core::data_disks::{activates_volumes, sources_of};
use quorum_core::kinds::TypeFacts;
use quorum_core::views::Content;
use quorum_core::views::{Group, Resource, Views};
use quorum_host::tools::is_installed;
use std::path::Path;

/// Why a resource might not start on this node, the gravest kind first.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Finding {
    /// A name leads to a disk that is not the group's.
    WrongDisk(String),
    /// A prerequisite is missing.
    Missing(String),
    /// A disk has yet to appear.
    LateDisk(String),
    /// The start is likely to fail, but is still worth a try.
    Doubt(String),
}

impl From<Trouble> for Finding {
    fn from(why: Trouble) -> Self {
        Self::Doubt(why.0)
    }
}

/// The resource that is being rehearsed.
pub(super) struct Rehearsal<'a> {
    pub(super) views: &'a Views,
    pub(super) group: &'a Group,
    pub(super) resource: &'a Resource,
    pub(super) place: &'a Place,
}

/// Returns whether a start of this type needs more than its `fits` checks.
#[must_use]
pub fn has_rehearsal(kind: &str) -> bool {
    host_check(kind).is_some() || activates_volumes(kind) || TypeFacts::of(kind).is_guest()
}

/// Rehearses the start of the resource at `place`. This may block on a disk.
///
/// # Errors
/// Returns the gravest finding.
pub fn rehearse(views: &Views, place: &Place) -> Result<(), Finding> {
    let group = views.groups.get(&place.group);
    let found = group.and_then(|group| Some((group, group.resources.get(&place.resource)?)));
    let Some((group, resource)) = found.filter(|(_, resource)| resource.wanted) else {
        return Ok(());
    };
    let of = Rehearsal {
        views,
        group,
        resource,
        place,
    };
    let sources = sources_of(views, group, resource).into_iter();
    let disks = sources.filter_map(|source| data_disks::rehearsal::rehearse(&of, &source).err());
    let host = host_check(&place.kind).filter(|_| of.is_standby());
    let host = host.and_then(|check| check(&of).err()).map(Finding::from);
    disks.chain(host).min().map_or(Ok(()), Err)
}

fn host_check(kind: &str) -> Option<fn(&Rehearsal<'_>) -> Outcome> {
    declaration_of(kind)?.hooks.rehearse
}

impl Rehearsal<'_> {
    pub(super) fn is_standby(&self) -> bool {
        self.group.node() != Some(&self.place.node)
    }

    /// Returns the other resources that arrive on a node together with this one.
    pub(super) fn companions(&self) -> impl Iterator<Item = &Resource> {
        let leaders = self
            .group
            .with
            .iter()
            .filter_map(|name| self.views.groups.get(name));
        let own = self.group.resources.values();
        own.filter(|one| one.name != self.resource.name)
            .chain(leaders.flat_map(|leader| leader.resources.values()))
    }

    /// Returns whether the resource's devices may exist only while its group runs.
    pub(super) fn is_above_volume(&self) -> bool {
        let needs = self
            .resource
            .needs
            .iter()
            .filter_map(|name| self.group.resources.get(name));
        let mut below = needs.filter(|one| one.address().is_none() || !one.needs.is_empty());
        below.next().is_some() || !self.group.with.is_empty()
    }

    /// Returns whether a path may appear only with the group, as may the target of a dangling link.
    pub(super) fn comes_with_group(&self, path: &str) -> bool {
        let follows = |directory| Path::new(path).starts_with(directory);
        self.resource.follows.iter().any(follows)
            || self
                .companions()
                .any(|one| !activates_volumes(&one.kind) && one.may_bring_file(path))
            || Path::new(path)
                .ancestors()
                .any(|one| one.is_symlink() && !one.exists())
    }

    pub(super) fn require_program(&self, program: &str) -> Outcome {
        // An earlier command may install it.
        let mut needs = self
            .resource
            .needs
            .iter()
            .filter_map(|name| self.group.resources.get(name));
        let may_appear = needs.any(|one| TypeFacts::of(&one.kind).is_command());
        if may_appear || self.comes_with_group(program) || locate(program).is_ok() {
            return Ok(());
        }
        let program = Content::Command.harmless_part(program);
        Err(Trouble(format!(
            "the program {program} is missing or not executable; install it"
        )))
    }
}

pub(super) fn require_tool(name: &str) -> Outcome {
    if is_installed(name) {
        return Ok(());
    }
    Err(Trouble(format!(
        "the program {name} is missing; install it"
    )))
}
