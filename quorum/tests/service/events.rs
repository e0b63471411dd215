//! The journal of a node.

use super::Folder;
use quorum::service::events::{Happening, Journal};
use std::io::Write;
use std::time::Duration;

const SOON: Duration = Duration::ZERO;

fn tell(journal: &Journal, text: &str) -> u64 {
    journal.tell(Happening {
        kind: "node-lost",
        of: vec!["b".into()],
        text: text.into(),
        ..Happening::default()
    })
}

/// Returns the numbers of all available events after `after`.
fn numbers(journal: &Journal, after: u64) -> Vec<u64> {
    let mut reader = journal.reader(after);
    std::iter::from_fn(|| reader.next(SOON))
        .map(|event| event.number)
        .collect()
}

#[test]
fn events_are_read_in_order_from_any_number_over_all_starts() {
    let folder = Folder::new();
    for start in 0..3 {
        let journal = Journal::open(folder.path()).unwrap();
        for _ in 0..5 {
            tell(&journal, "b is lost");
        }
        let last = 5 * (start + 1);
        assert_eq!(numbers(&journal, 0), (1..=last).collect::<Vec<_>>());
        assert_eq!(numbers(&journal, 3), (4..=last).collect::<Vec<_>>());
        assert!(numbers(&journal, last).is_empty());
        assert_eq!(
            numbers(&journal, 1_000_000).len() as u64,
            last,
            "another journal's number"
        );
    }
}

#[test]
fn more_events_than_memory_holds_are_read_without_a_gap_and_the_files_are_bounded() {
    let folder = Folder::new();
    let journal = Journal::open(folder.path()).unwrap();
    let long = "x".repeat(1000);
    let mut reader = journal.reader(0);
    for number in 1..=12_000 {
        assert_eq!(tell(&journal, &long), number);
        if number % 500 == 0 {
            for wanted in number - 499..=number {
                assert_eq!(reader.next(SOON).unwrap().number, wanted);
            }
        }
    }
    let from_files = numbers(&journal, 10_000);
    assert_eq!(from_files, (10_001..=12_000).collect::<Vec<_>>());
    drop((reader, journal));
    let sizes = std::fs::read_dir(folder.path()).unwrap();
    let sizes = sizes.map(|entry| entry.unwrap().metadata().unwrap().len());
    assert!(sizes.sum::<u64>() < 12 * 1024 * 1024);
}

#[test]
fn a_reader_waits_for_what_comes() {
    let folder = Folder::new();
    let journal = Journal::open(folder.path()).unwrap();
    let mut reader = journal.reader(0);
    let waiting = std::thread::spawn(move || reader.next(super::BOUND));
    tell(&journal, "here");
    let event = waiting.join().unwrap().unwrap();
    assert_eq!(
        (event.text.as_str(), event.of),
        ("here", vec!["b".to_owned()])
    );
}

#[test]
fn half_a_line_and_foreign_lines_cost_nothing_but_themselves() {
    let folder = Folder::new();
    let journal = Journal::open(folder.path()).unwrap();
    tell(&journal, "one");
    drop(journal);
    let path = folder.path().join("events");
    let mut file = std::fs::OpenOptions::new()
        .append(true)
        .open(&path)
        .unwrap();
    file.write_all(b"\xff\xfe\n{\"number\":2,\"ti").unwrap();
    let journal = Journal::open(folder.path()).unwrap();
    assert_eq!(tell(&journal, "two"), 2);
    drop(journal);
    let journal = Journal::open(folder.path()).unwrap();
    assert_eq!(numbers(&journal, 0), [1, 2]);
}

#[test]
fn a_journal_without_a_disk_goes_on_in_memory_and_says_so() {
    let folder = Folder::new();
    let journal = Journal::open(folder.path()).unwrap();
    // The file is opened for the first event, whose write then hits a full device.
    std::os::unix::fs::symlink("/dev/full", folder.path().join("events")).unwrap();
    tell(&journal, "one");
    let until = std::time::Instant::now() + super::BOUND;
    while journal.trouble().is_none() {
        assert!(std::time::Instant::now() < until);
        std::thread::yield_now();
    }
    tell(&journal, "two");
    assert_eq!(numbers(&journal, 0), [1, 2]);
}
