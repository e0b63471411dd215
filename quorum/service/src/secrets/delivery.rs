//! Writes a resource's [secrets directory](quorum_resources::secrets) before it starts, and removes
//! the directory when the resource has left this node.
//!
//! A unit file cannot know an instance's name or follow a rename, so links give the directory
//! further names:
//!
//! ```text
//!   GROUP/RESOURCE     the directory; GROUP is PARENT@KEY for an instance
//!   PARENT/RESOURCE    for an instance; a node runs only one of each parent
//!   _unit/SERVICE      for a unit or a timer; no group's name begins with an underscore
//! ```

use crate::base::Context;
use crate::base::schedule::{Topics, Wait};
use quorum_arbiter::host::node_files::Places;
use quorum_arbiter::host::now;
use quorum_core::change::Verb;
use quorum_core::kinds::TypeFacts;
use quorum_core::resource::{Spec, Unit};
use quorum_core::secret::{SPEC_PARAMETER, SecretUse};
use quorum_core::views::{Views, split_instance_name};
use quorum_host::files::ignore_missing;
use quorum_resources::kinds::unit::{TimerUnits, full_service_name};
use scsi::host::files::create_dirs;
use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

/// The directory with a link for each systemd service.
const UNITS: &str = "_unit";

/// The two names of a path below the root, such as a group's and a resource's.
type Names = (String, String);

/// Delay before a failed removal is repeated.
const REMOVAL_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The directories and links that exist.
pub(super) struct Deliveries {
    root: PathBuf,
    present: BTreeSet<Names>,
    /// Each link with its target.
    links: BTreeMap<Names, PathBuf>,
}

impl Deliveries {
    /// Finds the directories of resources that have outlived the previous service.
    pub(super) fn open(places: &Places) -> Self {
        let root = places.delivered_secrets();
        let (mut present, mut links) = (BTreeSet::new(), BTreeMap::new());
        for group in names_in(&root) {
            for resource in names_in(&root.join(&group)) {
                let target = fs::read_link(root.join(&group).join(&resource));
                if let Ok(target) = target {
                    links.insert((group.clone(), resource), target);
                } else {
                    present.insert((group.clone(), resource));
                }
            }
        }
        Self {
            root,
            present,
            links,
        }
    }

    /// Replaces the resource's directory with one that has the current values.
    pub(super) fn prepare(&mut self, cx: &Context, unit: &Unit, spec: &Spec) -> Result<(), String> {
        let key = (unit.group.clone(), unit.resource.clone());
        let directory = self.root.join(&unit.group).join(&unit.resource);
        let failed = |why| format!("cannot write its secrets to {}: {why}", directory.display());
        if self.present.contains(&key) || self.links.remove(&key).is_some() {
            ignore_missing(fs::remove_dir_all(&directory)).map_err(failed)?;
        }
        let Some(entries) = spec.parameters.get(SPEC_PARAMETER) else {
            return Ok(());
        };
        let mut values = Vec::new();
        for entry in entries.split(',') {
            let entry = SecretUse::parse(entry)?;
            values.push((entry, super::read(cx, entry.secret)?));
        }
        let exposed = Vec::from_iter(values.iter().map(|(entry, value)| (*entry, value.expose())));
        self.present.insert(key.clone());
        quorum_resources::secrets::write(&directory, &exposed).map_err(failed)?;
        let parent = split_instance_name(&unit.group);
        let parent = parent.map(|(parent, _)| (parent.to_owned(), unit.resource.clone()));
        let service = service_of(spec).map(|service| (UNITS.to_owned(), service));
        let mut links = parent.into_iter().chain(service);
        links
            .try_for_each(|link| self.link(link, &key))
            .map_err(failed)
    }

    /// Replaces whatever is at `link` with a link to `target`.
    fn link(&mut self, link: Names, target: &Names) -> io::Result<()> {
        let above = self.root.join(&link.0);
        create_dirs(&above)?;
        fs::set_permissions(&above, PermissionsExt::from_mode(0o711))?;
        let (path, target) = (above.join(&link.1), link_target(target));
        ignore_missing(fs::remove_dir_all(&path))?;
        symlink(&target, path)?;
        self.present.remove(&link);
        self.links.insert(link, target);
        Ok(())
    }

    /// Removes the directories of resources that are neither assigned to this node nor still
    /// stopping here. No assignment counts on a node that `is_out` of its cluster.
    pub(super) fn prune(&mut self, cx: &Context, is_out: bool, wait: &mut Wait<'_>) {
        let mut is_left = |above: &str, name: &str| {
            let has_failed = remove(&self.root, above, name).is_err();
            wait.until(has_failed.then(|| now() + REMOVAL_RETRY_INTERVAL));
            has_failed
        };
        let (own_name, own_state) = (cx.node.name_of(cx.me), cx.node.reports().get(&cx.me));
        let own_state = own_state.filter(|_| !is_out || cx.runs_groups());
        self.present.retain(|(group, resource)| {
            let is_assigned = cx.node.views().groups.get(group).is_some_and(|group| {
                !is_out && group.node() == own_name && group.resources.contains_key(resource)
            });
            let report = own_state.and_then(|state| state.groups.get(group));
            if is_assigned || report.is_some_and(|report| report.resources.contains_key(resource)) {
                return true;
            }
            is_left(group, resource)
        });
        if !self.links.is_empty() {
            let targets = BTreeSet::from_iter(self.present.iter().map(link_target));
            self.links
                .retain(|(above, name), target| targets.contains(&*target) || is_left(above, name));
        }
        wait.on(Topics::REPORTS.only_if(!self.present.is_empty()));
    }
}

/// Returns a remark if a rename moves secret files, whose path a unit or a parameter may name.
pub(crate) fn rename_remarks(verb: &Verb, views: &Views) -> Option<String> {
    let Verb::RenameGroup { group, name } = verb else {
        return None;
    };
    let resources = views.configured_group(group)?.resources.values();
    let mut entries = resources.flat_map(|one| one.secrets());
    let is_file = |entry: &String| SecretUse::parse(entry).is_ok_and(|one| one.variable.is_none());
    let root = Places::of_host().delivered_secrets();
    let root = root.display();
    entries.any(is_file).then(|| {
        format!(
            "warning: the secret files move from {root}/{group} to {root}/{name}. Before you start \
             {name}, change the units and parameters that name the old path. In a unit, \
             {root}/{UNITS}/%n/SECRET works under any name"
        )
    })
}

/// Returns the full name of the systemd service that runs the resource.
fn service_of(spec: &Spec) -> Option<String> {
    let facts = TypeFacts::of(&spec.kind);
    let mut parameters = spec.parameters.clone();
    parameters.remove(SPEC_PARAMETER);
    if facts.is_timer() {
        return Some(TimerUnits::of(&parameters).ok()?.service);
    }
    let name = parameters.get("unit").filter(|_| facts.is_systemd_unit())?;
    full_service_name(name.trim()).ok()
}

fn link_target((group, resource): &Names) -> PathBuf {
    Path::new("..").join(group).join(resource)
}

/// Removes a directory or a link, and the directory above it if that is then empty.
fn remove(root: &Path, above: &str, name: &str) -> io::Result<()> {
    let above = root.join(above);
    let removed = ignore_missing(fs::remove_dir_all(above.join(name)));
    let _has_other_entries = fs::remove_dir(above);
    removed
}

fn names_in(directory: &Path) -> impl Iterator<Item = String> + use<> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().into_string().ok())
}
