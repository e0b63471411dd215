//! Finds a directory that two resources would share through a symbolic link. The core compares
//! names as text, because only a node can resolve them.

use super::{Prospect, ProspectSeen};
use quorum_core::views::{Views, exclusive_directory};
use std::path::{Path, PathBuf};

/// The directories of the resources that may run on one node.
pub(crate) struct Directories {
    node: String,
    /// Each resource as `GROUP.RESOURCE`, with its type and its directory.
    claims: Vec<(String, String, PathBuf)>,
}

impl Directories {
    pub(crate) fn on(node: &str, views: &Views) -> Self {
        let may_run = |only: &[String]| only.is_empty() || only.iter().any(|one| one == node);
        let groups = views.configured_groups();
        let groups = groups.filter(|group| !group.deleting && may_run(&group.only));
        let claims = groups.flat_map(|group| {
            group.resources.values().filter_map(move |one| {
                let path = exclusive_directory(&one.kind, &one.parameters)?;
                Some((
                    format!("{}.{}", group.name, one.name),
                    one.kind.clone(),
                    path.into(),
                ))
            })
        });
        Self {
            node: node.to_owned(),
            claims: claims.collect(),
        }
    }

    /// Adds an objection to `seen` if a link leads to another resource's directory. May block.
    pub(crate) fn check(&self, prospect: &Prospect, mut seen: ProspectSeen) -> ProspectSeen {
        seen.handed_on = seen.handed_on.or_else(|| self.objection(prospect));
        seen
    }

    fn objection(&self, prospect: &Prospect) -> Option<(String, String)> {
        let directory = |parameters| exclusive_directory(&prospect.kind, parameters);
        let new = directory(&prospect.parameters)?;
        let is_unchanged = prospect
            .before
            .as_ref()
            .map_or(prospect.exists, |before| directory(before) == Some(new));
        let (own, resolved) = (
            format!("{}.{}", prospect.group, prospect.name),
            resolve(Path::new(new)),
        );
        let (other, _, path) = self.claims.iter().find(|(name, kind, path)| {
            // The core refuses equal names, and knows whether the same change removes the other.
            !is_unchanged
                && *name != own
                && *kind == prospect.kind
                && path != Path::new(new)
                && resolve(path) == resolved
        })?;
        let (node, path) = (&self.node, path.display());
        Some((
            format!("on {node}, {new} is the same directory as {path} of {other}"),
            "choose another directory; nothing has changed".to_owned(),
        ))
    }
}

/// Resolves the links in the part of `path` that exists. The last name may be a mount point that
/// hangs, so only a link is followed there.
fn resolve(path: &Path) -> PathBuf {
    let resolved = path
        .is_symlink()
        .then(|| path.canonicalize().ok())
        .flatten();
    resolved.unwrap_or_else(|| match path.parent().zip(path.file_name()) {
        Some((parent, name)) => resolve(parent).join(name),
        None => path.canonicalize().unwrap_or_else(|_| path.to_owned()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use test_support::Scratch;

    #[test]
    fn a_directory_behind_a_link_is_a_duplicate() {
        let top = Scratch::vacant();
        std::fs::create_dir_all(top.join("srv/db")).unwrap();
        std::os::unix::fs::symlink("srv", top.join("data")).unwrap();
        std::os::unix::fs::symlink("srv/db", top.join("db")).unwrap();
        let claim = |name: &str, path| (name.to_owned(), "filesystem".to_owned(), top.join(path));
        let directories = Directories {
            node: "a".to_owned(),
            claims: vec![
                claim("db.disk", "srv/db"),
                claim("new.disk", "data/not/yet"),
            ],
        };
        let other_of = |path: &str| {
            let prospect = Prospect {
                kind: "filesystem".to_owned(),
                parameters: [("at".to_owned(), top.join(path).display().to_string())].into(),
                ..Prospect::default()
            };
            let (why, _) = directories.objection(&prospect)?;
            why.rsplit(' ').next().map(str::to_owned)
        };
        assert_eq!(other_of("data/db").as_deref(), Some("db.disk"));
        assert_eq!(other_of("db").as_deref(), Some("db.disk"));
        assert_eq!(other_of("srv/not/yet").as_deref(), Some("new.disk"));
        assert_eq!(other_of("data/web"), None);
    }
}
