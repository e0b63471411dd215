//! Searches the product's source text, for rules that the compiler cannot check.

use std::path::{Path, PathBuf};
use std::{fs, io};

/// Returns the lines that `find` selects in the Rust files below `roots`, each with its file. Paths
/// are relative to this crate. Unit tests are left out, as are paths that end in one of `skipped`.
pub(crate) fn search(
    roots: &[&str],
    skipped: &[&str],
    find: fn(&str) -> Vec<&str>,
) -> io::Result<Vec<String>> {
    let top = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut paths: Vec<PathBuf> = roots.iter().map(|root| top.join(root)).collect();
    let mut found = Vec::new();
    while let Some(path) = paths.pop() {
        let mut skipped = skipped.iter().chain(&["tests.rs", "tests"]);
        if skipped.any(|end| path.ends_with(end)) {
            continue;
        }
        if path.metadata()?.is_dir() {
            for entry in fs::read_dir(&path)? {
                paths.push(entry?.path());
            }
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let source = fs::read_to_string(&path)?;
            let product = source.split("\nmod tests {").next().unwrap_or_default();
            for line in find(product) {
                found.push(format!("{}: {line}", path.display()));
            }
        }
    }
    Ok(found)
}
