//! Finds a host's monitors: the common one at `monitor.sock`, and others at `monitor-….sock` in the
//! same directory.

use std::path::{Path, PathBuf};

/// Returns the common monitor's socket and those of all other monitors next to it.
#[must_use]
pub fn siblings(common: &Path) -> Vec<PathBuf> {
    try_siblings(common).unwrap_or_else(|_| vec![common.to_owned()])
}

/// Like [`siblings`], but fails if their directory cannot be read.
pub(super) fn try_siblings(common: &Path) -> std::io::Result<Vec<PathBuf>> {
    let stem = common.file_stem().unwrap_or_default().to_string_lossy();
    let prefix = format!("{stem}-");
    let directory = common.parent().map(std::fs::read_dir).transpose()?;
    let entries = directory.into_iter().flatten().flatten();
    let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    let others = names.filter(|name| {
        let name = name.strip_suffix(".sock");
        name.is_some_and(|name| name.starts_with(&prefix))
    });
    let others = others.map(|name| common.with_file_name(name));
    Ok(others.chain([common.to_owned()]).collect())
}

#[cfg(test)]
mod tests {
    use super::siblings;
    use std::path::Path;
    use test_support::Scratch;

    #[test]
    fn sibling_sockets_are_found_by_name() {
        let directory = Scratch::dir();
        for name in ["monitor-1.sock", "monitors.sock", "monitor-1.note"] {
            std::fs::write(directory.join(name), "").unwrap();
        }
        let common = directory.join("monitor.sock");
        let found = siblings(&common);
        std::fs::remove_dir_all(&directory).unwrap();
        assert_eq!(found, [directory.join("monitor-1.sock"), common]);
        let nowhere = Path::new("/nowhere/monitor.sock");
        assert_eq!(siblings(nowhere), [nowhere]);
    }
}
