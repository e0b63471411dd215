//! The files that hold the baselines. One must not outlive its resource's `follows`, because a
//! later resource of the same name would replace the local files without saving them.

use quorum_arbiter::process::threads;
use quorum_core::views::Views;
use scsi::host::files::create_dirs;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::{fs, io};

pub(super) struct Baselines {
    dir: PathBuf,
    /// The names of the files that may exist.
    names: BTreeSet<String>,
}

impl Baselines {
    pub(super) fn open(dir: PathBuf) -> io::Result<Self> {
        create_dirs(&dir)?;
        let entries = fs::read_dir(&dir)?.flatten();
        let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
        Ok(Self {
            names: names.collect(),
            dir,
        })
    }

    /// Returns the path of a resource's baseline. Its stamp has the further extension `used`.
    pub(super) fn path(&mut self, group: &str, resource: &str) -> PathBuf {
        let name = format!("{group}.{resource}");
        self.names.extend([format!("{name}.used"), name.clone()]);
        self.dir.join(name)
    }

    /// Deletes the files of resources that no longer follow any path.
    pub(super) fn prune(&mut self, views: &Views) {
        // A new or discarded replica says nothing about the groups.
        if views.nodes.is_empty() {
            return;
        }
        // Both parts of a name may contain dots.
        let follows = |name: &str| {
            name.match_indices('.').any(|(at, _)| {
                let group = views.groups.get(&name[..at]);
                let resource = group.and_then(|group| group.resources.get(&name[at + 1..]));
                resource.is_some_and(|resource| !resource.follows.is_empty())
            })
        };
        let is_unused =
            |name: &String| !follows(name) && !name.strip_suffix(".used").is_some_and(follows);
        let unused = self.names.extract_if(.., is_unused);
        let paths = Vec::from_iter(unused.map(|name| self.dir.join(name)));
        if !paths.is_empty() {
            // The disk may be slow. The next run of the service finds any file that remains.
            let _detached = threads::spawn("baselines", move || {
                for path in paths {
                    let _best_effort = fs::remove_file(path);
                }
            });
        }
    }
}
