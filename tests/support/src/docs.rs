//! Keeps the generated parts of `docs/reference/`, and the saved texts, equal to the code.
//!
//! A part lies between the lines `<!-- generated: NAME -->` and `<!-- end -->`. The test that
//! renders it has `reference::` in its path, so that one command updates all parts.

use std::path::Path;
use std::sync::{Mutex, PoisonError};

const UPDATE_COMMAND: &str = "UPDATE_DOCS=1 cargo test --workspace reference::";

/// Serialises the tests of one program, because several of them may rewrite the same page.
static PAGES: Mutex<()> = Mutex::new(());

/// Renders a Markdown table.
pub fn table<const N: usize>(
    head: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> String {
    let mut text = format!("| {} |\n|{}\n", head.join(" | "), "---|".repeat(N));
    for row in rows {
        let cells = row.map(|cell| cell.replace('|', "\\|"));
        text += &format!("| {} |\n", cells.join(" | "));
    }
    text
}

/// Asserts that the part `name` of `page` is `text`. With `UPDATE_DOCS` set, rewrites it instead.
///
/// # Panics
///
/// If the part is missing or out of date.
pub fn assert_generated(page: &str, name: &str, text: &str) {
    let _exclusive = PAGES.lock().unwrap_or_else(PoisonError::into_inner);
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference");
    let path = directory.join(page);
    let old = std::fs::read_to_string(&path).expect("the page is readable");
    let (begin, end) = (format!("<!-- generated: {name} -->\n"), "\n<!-- end -->");
    let (before, rest) = old.split_once(&begin).expect("the page has this part");
    let (found, after) = rest.split_once(end).expect("the part has an end");
    if found != text {
        assert!(
            std::env::var_os("UPDATE_DOCS").is_some(),
            "\"{name}\" in docs/reference/{page} is out of date; run: {UPDATE_COMMAND}"
        );
        let new = format!("{before}{begin}{text}{end}{after}");
        std::fs::write(path, new).expect("the page is writable");
    }
}

/// Asserts that the file `name` in `cli/tests/reference/saved/` has `text`. With `UPDATE_DOCS` set,
/// rewrites it instead, so that each change of what users' scripts see is a diff to review.
///
/// # Panics
///
/// If the file is missing or out of date.
pub fn assert_saved(name: &str, text: &str) {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../cli/tests/reference/saved");
    let path = directory.join(name);
    if std::fs::read_to_string(&path).ok().as_deref() != Some(text) {
        assert!(
            std::env::var_os("UPDATE_DOCS").is_some(),
            "cli/tests/reference/saved/{name} is out of date; run: {UPDATE_COMMAND}"
        );
        std::fs::write(path, text).expect("the file is writable");
    }
}
