//! Finds parts of a database that are not on the file system of its data directory.

use super::refill::entries;
use super::server::Server;
use crate::kinds::Trouble;
use quorum_host::mounts::Table;
use std::path::PathBuf;

/// Describes such a part, as a phrase that follows "a database".
pub(super) fn unsupported_layout(server: &Server) -> Result<Option<String>, Trouble> {
    if !entries(&server.file("pg_tblspc"))?.is_empty() {
        return Ok(Some("with tablespaces".into()));
    }
    if server.file("pg_wal").is_symlink() {
        return Ok(Some("whose pg_wal is a link".into()));
    }
    Ok(inner_mount(server)?.map(|at| format!("with a mount point at {}", at.display())))
}

/// Returns why a full copy cannot replace this data directory.
pub(super) fn refill_obstacle(server: &Server) -> Option<String> {
    let inner = match inner_mount(server) {
        Ok(inner) => inner,
        Err(why) => return Some(why.0),
    };
    if let Some(at) = inner {
        let at = at.display();
        return Some(format!(
            "{at} is a mount point, which a new copy cannot replace: move its files into the data \
             directory, and unmount it"
        ));
    }
    let (at, _) = tablespaces(server).find(|(_, has_files)| *has_files)?;
    Some(format!(
        "the tablespace in {} has files, which a new copy cannot replace: drop the tablespace, or \
         empty that directory",
        at.display()
    ))
}

/// Returns a fault for each tablespace whose files are not on this node.
pub(super) fn missing_tablespaces(server: &Server) -> Vec<String> {
    let missing = tablespaces(server).filter(|(_, has_files)| !has_files);
    let fault = |(at, _): (PathBuf, bool)| {
        format!(
            "the tablespace in {} is missing: mount its volume",
            at.display()
        )
    };
    missing.map(fault).collect()
}

/// Returns the location of each tablespace, and whether there is anything in it.
fn tablespaces(server: &Server) -> impl Iterator<Item = (PathBuf, bool)> {
    let links = entries(&server.file("pg_tblspc")).unwrap_or_default();
    links.into_iter().filter_map(|link| {
        let has_files = entries(&link).is_ok_and(|all| !all.is_empty());
        Some((link.read_link().ok()?, has_files))
    })
}

fn inner_mount(server: &Server) -> Result<Option<PathBuf>, Trouble> {
    let Ok(data) = server.settings.data.canonicalize() else {
        return Ok(None);
    };
    let table = Table::own().map_err(|why| Trouble(why.to_string()))?;
    let is_inside = |at: &&PathBuf| **at != data && at.starts_with(&data);
    Ok(table.iter().map(|one| &one.at).find(is_inside).cloned())
}
