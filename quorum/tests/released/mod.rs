//! The examples of `Store` and `Election` continue from the files of their released versions.
//!
//! The release wrote these files, so they must never be regenerated.
#![expect(clippy::unwrap_used, reason = "helpers of tests")]

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::mpsc::channel;
use std::time::Duration;
use test_support::Scratch;

/// Unpacks `image` into the file `image` of a new directory, and runs the example there.
fn assert_first_line(image: &str, example: &str, arguments: &[&str], expected: &str) {
    let program = test_support::example(example);
    if !program.exists() {
        return test_support::skip("the example is not built; `cargo test --workspace` builds it");
    }
    let dir = Scratch::dir();
    let images = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released");
    let file = File::create(dir.join("image")).unwrap();
    let unpacked = Command::new("zcat")
        .arg(images.join(image))
        .stdout(file.try_clone().unwrap())
        .status();
    assert!(unpacked.unwrap().success());
    // Otherwise the leader's first flush would write the whole image, and could time out.
    file.sync_all().unwrap();

    let mut child = Command::new(program)
        .args(arguments)
        .current_dir(&dir)
        .env("QCTL_HOST_FILES", dir.join("host"))
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let output = BufReader::new(child.stdout.take().unwrap());
    let (sender, lines) = channel();
    std::thread::spawn(move || output.lines().try_for_each(|line| sender.send(line)));
    let first = lines.recv_timeout(Duration::from_secs(60));
    child.kill().unwrap();
    child.wait().unwrap();
    let first = first.unwrap().unwrap();
    assert!(first.starts_with(expected), "{first}");
}

#[test]
fn a_store_with_three_commits_opens() {
    assert_first_line("0.1.4-store.gz", "counter_store", &["image"], "4");
}

#[test]
fn an_election_whose_leader_was_killed_after_159_commits_goes_on() {
    assert_first_line(
        "0.1.4-election.gz",
        "leader",
        &["emu:image?nexus=b", "2"],
        "160 in term",
    );
}
