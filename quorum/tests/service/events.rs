//! The journal of a node.

use quorum_service::base::journal::{Journal, NewJournalEvent};
use std::io::Write;
use std::time::Duration;
use test_support::Scratch;

const NO_WAIT: Duration = Duration::ZERO;

fn log_event(journal: &Journal, text: &str) -> u64 {
    journal.log_event(NewJournalEvent {
        kind: "node-lost",
        of: vec!["b".into()],
        text: text.into(),
        ..NewJournalEvent::default()
    })
}

/// Returns the numbers of all available events after `after`.
fn event_numbers_after(journal: &Journal, after: u64) -> Vec<u64> {
    let mut reader = journal.reader(after);
    std::iter::from_fn(|| reader.next(NO_WAIT))
        .map(|event| event.number)
        .collect()
}

#[test]
fn events_are_read_in_order_from_any_number_across_restarts() {
    let dir = Scratch::dir();
    for start in 0..3 {
        let journal = Journal::open(&dir).unwrap();
        for _ in 0..5 {
            log_event(&journal, "b is lost");
        }
        let last = 5 * (start + 1);
        assert_eq!(
            event_numbers_after(&journal, 0),
            (1..=last).collect::<Vec<_>>()
        );
        assert_eq!(
            event_numbers_after(&journal, 3),
            (4..=last).collect::<Vec<_>>()
        );
        assert!(event_numbers_after(&journal, last).is_empty());
        assert_eq!(
            event_numbers_after(&journal, 1_000_000).len() as u64,
            last,
            "another journal's number"
        );
    }
}

#[test]
fn old_events_are_read_from_bounded_files_without_a_gap() {
    let dir = Scratch::dir();
    let journal = Journal::open(&dir).unwrap();
    let long = "x".repeat(1000);
    let mut reader = journal.reader(0);
    for number in 1..=12_000 {
        assert_eq!(log_event(&journal, &long), number);
        if number % 500 == 0 {
            for wanted in number - 499..=number {
                assert_eq!(reader.next(NO_WAIT).unwrap().number, wanted);
            }
        }
    }
    let from_files = event_numbers_after(&journal, 10_000);
    assert_eq!(from_files, (10_001..=12_000).collect::<Vec<_>>());
    drop((reader, journal));
    let sizes = std::fs::read_dir(&dir).unwrap();
    let sizes = sizes.map(|entry| entry.unwrap().metadata().unwrap().len());
    assert!(sizes.sum::<u64>() < 12 * 1024 * 1024);
}

#[test]
fn reader_waits_for_the_next_event() {
    let dir = Scratch::dir();
    let journal = Journal::open(&dir).unwrap();
    let mut reader = journal.reader(0);
    let waiting = std::thread::spawn(move || reader.next(super::TIMEOUT));
    log_event(&journal, "here");
    let event = waiting.join().unwrap().unwrap();
    assert_eq!(
        (event.text.as_str(), event.of),
        ("here", vec!["b".to_owned()])
    );
}

#[test]
fn partial_and_invalid_lines_are_skipped() {
    let dir = Scratch::dir();
    let journal = Journal::open(&dir).unwrap();
    log_event(&journal, "one");
    drop(journal);
    let path = dir.join("events");
    let mut file = std::fs::OpenOptions::new()
        .append(true)
        .open(&path)
        .unwrap();
    file.write_all(b"\xff\xfe\n{\"number\":2,\"ti").unwrap();
    let journal = Journal::open(&dir).unwrap();
    assert_eq!(log_event(&journal, "two"), 2);
    drop(journal);
    let journal = Journal::open(&dir).unwrap();
    assert_eq!(event_numbers_after(&journal, 0), [1, 2]);
}

#[test]
fn journal_on_a_full_disk_continues_in_memory_and_reports_it() {
    let dir = Scratch::dir();
    let journal = Journal::open(&dir).unwrap();
    // The file is opened for the first event, whose write then hits a full device.
    std::os::unix::fs::symlink("/dev/full", dir.join("events")).unwrap();
    log_event(&journal, "one");
    let until = std::time::Instant::now() + super::TIMEOUT;
    while journal.trouble().is_none() {
        assert!(std::time::Instant::now() < until);
        std::thread::yield_now();
    }
    log_event(&journal, "two");
    assert_eq!(event_numbers_after(&journal, 0), [1, 2]);
}
