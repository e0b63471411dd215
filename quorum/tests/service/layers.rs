//! The layers of this crate: each top-level module uses only its own layer and those below it.

use std::path::{Path, PathBuf};

/// The modules of each layer, from bottom to top.
const LAYERS: [&[&str]; 7] = [
    &["host"],
    &["arbiter", "block", "log", "lun"],
    &["keeper"],
    &["kinds"],
    &["monitor"],
    &["service"],
    &["client"],
];

/// Hidden re-exports that keep a released path working. Nothing in the crate may use those paths.
const RELEASED: [(&str, &str); 2] = [
    ("host/mod.rs", "pub use crate::arbiter::make_thread_urgent;"),
    ("keeper/mod.rs", "pub use crate::monitor;"),
];
const RELEASED_PATHS: [&str; 2] = ["host::make_thread_urgent", "keeper::monitor"];

#[test]
fn no_module_uses_a_layer_above_it() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let files = sources(&root);
    assert!(files.len() > 100, "the sources are in {}", root.display());
    let mut wrong = Vec::new();
    for file in files {
        let name = file.strip_prefix(&root).unwrap().to_str().unwrap();
        if name != "lib.rs" {
            wrong.extend(upward(name, &std::fs::read_to_string(&file).unwrap()));
        }
    }
    assert!(
        wrong.is_empty(),
        "move what is shared down to a lower layer, or pass it in as a value:\n{}",
        wrong.join("\n")
    );
}

#[test]
fn every_way_to_write_an_upward_path_is_found() {
    for (file, line) in [
        ("block/mounts.rs", "use crate::keeper::Kept;"),
        ("kinds/mod.rs", "use super::service::node::Seat;"),
        ("kinds/unit/log.rs", "use super::super::super::monitor;"),
        ("lun.rs", "let role = crate::keeper::ROLE;"),
        ("host/clock.rs", "use crate::{host, service};"),
        ("kinds/mod.rs", "use crate::keeper::monitor::Client;"),
    ] {
        assert_eq!(upward(file, line).len(), 1, "{file}: {line}");
    }
    for (file, line) in [
        ("service/mod.rs", "use crate::monitor::Client;"),
        ("host/clock.rs", "/// See [`crate::arbiter::Ownership`]."),
        ("kinds/unit/log.rs", "use super::service::Name;"),
    ] {
        assert_eq!(upward(file, line), [""; 0], "{file}: {line}");
    }
}

/// The lines of this file that name a module of a higher layer. Comments may link anywhere.
fn upward(file: &str, text: &str) -> Vec<String> {
    let module = file.split(['/', '.']).next().unwrap();
    let own = layer(module).unwrap_or_else(|| panic!("add the module `{module}` to LAYERS"));
    let depth = file.trim_end_matches("/mod.rs").split('/').count();
    let roots = ["crate::".to_owned(), "super::".repeat(depth)];
    let is_upward = |line: &str| {
        let mut paths = roots.iter().flat_map(|root| line.split(root).skip(1));
        paths.any(|path| {
            let mut words = path.split(|letter: char| !letter.is_alphanumeric() && letter != '_');
            // A list in braces could hide any module.
            path.starts_with('{')
                || RELEASED_PATHS.iter().any(|old| path.starts_with(old))
                || words.next().and_then(layer) > Some(own)
        })
    };
    let lines = text.lines().map(str::trim).zip(1..);
    lines
        .filter(|(line, _)| !line.starts_with("//") && !RELEASED.contains(&(file, line)))
        .filter(|(line, _)| is_upward(line))
        .map(|(line, number)| format!("{file}:{number}: {line}"))
        .collect()
}

fn layer(module: &str) -> Option<usize> {
    LAYERS.iter().position(|layer| layer.contains(&module))
}

fn sources(dir: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(sources(&path));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            found.push(path);
        }
    }
    found
}
