//! Harnesses for the files that describe a cluster: our own, and Pacemaker's.

use quorum_service::requests::configuration::{Configuration, OfflineCluster};

/// Fuzzes the configuration file. The export of an accepted file must be accepted too, and must
/// export to the same text.
pub fn configuration_file(data: &[u8]) -> bool {
    let Ok(text) = str::from_utf8(data) else {
        return false;
    };
    let Ok(file) = Configuration::read(text).map_err(|errors| errors.to_string()) else {
        return false;
    };
    let exported = file.to_string();
    assert_eq!(read_own(&exported).to_string(), exported);
    // The plan for a resource would run the agent or program that the file names.
    if !exported.contains(".resources.")
        && let Ok(cluster) = OfflineCluster::new(&file)
    {
        let nodes = cluster.nodes();
        let placed = cluster.place(None);
        assert!(placed.iter().all(|group| nodes.contains(&group.node)));
    }
    true
}

/// Fuzzes the import of a CIB. Its result must be a valid configuration file.
pub fn pacemaker_import(data: &[u8]) -> bool {
    let text = str::from_utf8(data).ok();
    let file = text.and_then(qctl::fuzzing::import_without_host);
    file.as_deref().map(read_own).is_some()
}

/// Parses a file that `qctl` has written.
fn read_own(text: &str) -> Configuration {
    Configuration::read(text).unwrap_or_else(|errors| panic!("{errors}\n{text}"))
}
