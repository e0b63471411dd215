//! Finds a host's monitors: the common one at `monitor.sock`, and others at `monitor-….sock` in the
//! same directory.

use std::path::{Path, PathBuf};

/// Returns the common monitor's socket and those of all other monitors next to it.
#[must_use]
pub fn siblings(common: &Path) -> Vec<PathBuf> {
    let stem = common.file_stem().unwrap_or_default().to_string_lossy();
    let begins = format!("{stem}-");
    let folder = common.parent().map(std::fs::read_dir);
    let entries = folder.into_iter().flatten().flatten().flatten();
    let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    let others = names.filter(|name| {
        let name = name.strip_suffix(".sock");
        name.is_some_and(|name| name.starts_with(&begins))
    });
    let others = others.map(|name| common.with_file_name(name));
    others.chain([common.to_owned()]).collect()
}

#[cfg(test)]
mod tests {
    use super::siblings;
    use std::path::Path;

    #[test]
    fn those_beside_it_are_found_by_their_names() {
        let name = format!("quorum-siblings-{}", std::process::id());
        let folder = std::env::temp_dir().join(name);
        std::fs::create_dir_all(&folder).unwrap();
        for name in ["monitor-1.sock", "monitors.sock", "monitor-1.note"] {
            std::fs::write(folder.join(name), "").unwrap();
        }
        let common = folder.join("monitor.sock");
        let found = siblings(&common);
        std::fs::remove_dir_all(&folder).unwrap();
        assert_eq!(found, [folder.join("monitor-1.sock"), common]);
        let nowhere = Path::new("/nowhere/monitor.sock");
        assert_eq!(siblings(nowhere), [nowhere]);
    }
}
