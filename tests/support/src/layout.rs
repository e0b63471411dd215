//! The manifests turn off Cargo's test discovery, and disable testing for targets without tests.
//! These settings could silently keep a test from running. The checks here find such tests.

use std::fs::{read_dir, read_to_string};
use std::path::{Path, PathBuf};

/// Returns the directory and manifest of every workspace member.
fn workspace_members() -> Vec<(PathBuf, String)> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let workspace = read_to_string(root.join("Cargo.toml")).unwrap();
    let (_, rest) = workspace.split_once("members = [").unwrap();
    let (list, _) = rest.split_once(']').unwrap();
    let dirs = list
        .split('"')
        .skip(1)
        .step_by(2)
        .map(|name| root.join(name));
    let with_manifest = |dir: PathBuf| {
        let manifest = read_to_string(dir.join("Cargo.toml")).unwrap();
        (dir, manifest)
    };
    dirs.map(with_manifest).collect()
}

/// Returns the root files of the libraries whose unit tests `tests/units` builds.
fn libraries_of_the_unit_package() -> Vec<PathBuf> {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../units");
    let manifest = read_to_string(dir.join("Cargo.toml")).unwrap();
    let paths = manifest
        .lines()
        .filter_map(|line| line.strip_prefix("path = "));
    paths
        .map(|path| dir.join(path.trim_matches('"')).canonicalize().unwrap())
        .collect()
}

fn entries(dir: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    read_dir(dir).unwrap().map(|entry| entry.unwrap().path())
}

/// The Rust files at or below `path`.
fn sources(path: &Path) -> Vec<PathBuf> {
    if path.is_dir() {
        return entries(path).flat_map(|entry| sources(&entry)).collect();
    }
    let is_rust = path.extension().is_some_and(|extension| extension == "rs");
    is_rust.then(|| path.to_owned()).into_iter().collect()
}

fn has_test(path: &Path) -> bool {
    let text = read_to_string(path).unwrap();
    text.contains("#[test]") || text.contains("test_each_path!")
}

fn has_doctest(path: &Path) -> bool {
    let text = read_to_string(path).unwrap();
    let comments = text.lines().map(str::trim_start).filter_map(|line| {
        let comment = line.strip_prefix("///").or(line.strip_prefix("//!"))?;
        comment.trim_start().strip_prefix("```")
    });
    let mut opening_fences = comments.step_by(2);
    opening_fences
        .any(|kind| ["", "rust", "no_run", "should_panic", "compile_fail"].contains(&kind))
}

#[test]
fn every_integration_test_belongs_to_a_program() {
    for (dir, manifest) in workspace_members() {
        if !manifest.contains("autotests = false") {
            continue;
        }
        let main = read_to_string(dir.join("tests/main.rs")).unwrap();
        for entry in entries(&dir.join("tests")) {
            let name = entry.file_stem().unwrap().to_str().unwrap();
            let is_listed = main.contains(&format!("mod {name};"))
                || main.contains(&format!("#[path = \"{name}/"))
                || manifest.contains(&format!("[[test]]\nname = \"{name}\"\n"))
                    && entry.join("main.rs").exists();
            assert!(
                is_listed || !sources(&entry).iter().any(|file| has_test(file)),
                "the tests in {} never run: add `mod {name};` to tests/main.rs",
                entry.display()
            );
        }
    }
}

#[test]
fn targets_that_are_not_tested_have_no_tests() {
    let built_elsewhere = libraries_of_the_unit_package();
    for (dir, manifest) in workspace_members() {
        // `.ci/complete` checks that CI names the integration tests that are off by default.
        for table in manifest
            .split("\n[")
            .filter(|table| !table.starts_with("[test]]"))
        {
            let path = table.lines().find_map(|line| line.strip_prefix("path = "));
            let root = dir.join(path.unwrap_or("src/lib.rs").trim_matches('"'));
            let files = || sources(root.parent().unwrap()).into_iter();
            let is_set = |setting| table.lines().any(|line| line == setting);
            if is_set("test = false") && !built_elsewhere.contains(&root.canonicalize().unwrap()) {
                let hidden = files().find(|file| has_test(file));
                assert_eq!(hidden, None, "remove `test = false` from its target");
            }
            if is_set("doctest = false") {
                let hidden = files().find(|file| has_doctest(file));
                assert_eq!(hidden, None, "remove `doctest = false` from its library");
            }
        }
    }
}
