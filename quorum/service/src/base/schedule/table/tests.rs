use super::{Instant, Scheduled, TimerTable, Topics, Wait};
use crate::base::inbox::{Inbox, channel};
use crate::base::schedule::Results;
use std::time::Duration;

const fn at(milliseconds: u64) -> Instant {
    Instant::since_zero(Duration::from_millis(milliseconds))
}

/// Returns a table with one part, whose first run at 1 s has been `handle`.
fn table(handle: impl FnOnce(&mut Wait<'_>)) -> (TimerTable, Scheduled<u8>, Inbox<()>) {
    let (sender, inbox) = channel();
    let mut table = TimerTable::new(sender);
    let mut part = table.add(0);
    assert!(table.run_with(at(1000), &mut part, |_, wait| handle(wait)));
    (table, part, inbox)
}

fn runs(table: &mut TimerTable, part: &mut Scheduled<u8>, milliseconds: u64) -> bool {
    table.collect(Topics::NONE);
    table.run_with(at(milliseconds), part, |_, _| {})
}

#[test]
fn a_part_that_waits_for_nothing_never_runs_again() {
    let (mut table, mut part, _inbox) = table(|_| {});
    assert_eq!(*part, 0);
    *part.without_waking() = 1;
    assert_eq!(table.next_deadline(Topics::CLUSTER), None);
    assert!(!runs(&mut table, &mut part, 1_000_000));
}

#[test]
fn a_mutable_borrow_schedules_one_run() {
    let (mut table, mut part, _inbox) = table(|_| {});
    *part = 1;
    assert!(runs(&mut table, &mut part, 1000));
    assert!(!runs(&mut table, &mut part, 1000));
}

#[test]
fn the_earliest_future_time_is_the_deadline() {
    let (mut table, mut part, _inbox) = table(|wait| {
        assert!(wait.has_passed(at(1000)));
        assert!(!wait.has_passed(at(3000)));
        wait.until([at(500), at(2000)]);
    });
    assert_eq!(table.next_deadline(Topics::NONE), Some(at(2000)));
    assert!(!runs(&mut table, &mut part, 1999));
    assert!(runs(&mut table, &mut part, 2000));
    assert_eq!(table.next_deadline(Topics::NONE), None);
}

#[test]
fn a_periodic_check_shares_a_wake_up_but_does_not_depend_on_one() {
    let (mut table, mut part, _inbox) = table(|wait| {
        let mut next = Instant::ZERO;
        assert!(wait.is_due(&mut next, Duration::from_secs(1)));
        assert!(!wait.is_due(&mut next, Duration::from_secs(1)));
    });
    assert_eq!(table.next_deadline(Topics::NONE), Some(at(2150)));
    assert!(!runs(&mut table, &mut part, 1999));
    assert!(runs(&mut table, &mut part, 2000));
}

#[test]
fn only_the_awaited_topics_give_work() {
    let (mut table, mut part, _inbox) = table(|wait| wait.on(Topics::PEERS | Topics::HOSTS));
    assert_eq!(table.next_deadline(Topics::DATABASE), None);
    assert_eq!(table.next_deadline(Topics::CLUSTER), Some(at(1000)));
    assert!(table.run_with(at(1000), &mut part, |_, wait| {
        assert!(wait.has_changed(Topics::PEERS));
        assert!(!wait.has_changed(Topics::DATABASE | Topics::HOSTS));
    }));
}

#[test]
fn the_first_run_misses_no_earlier_change() {
    table(|wait| assert!(wait.has_changed(Topics::FITNESS)));
}

#[test]
fn a_pause_delays_changes_but_no_deadline() {
    for (deadline, expected) in [(5000, 1250), (1100, 1100)] {
        let (mut table, mut part, _inbox) = table(|wait| {
            wait.on(Topics::PEERS);
            wait.until([at(deadline)]);
            wait.at_most_every(Duration::from_millis(250));
        });
        assert_eq!(table.next_deadline(Topics::PEERS), Some(at(expected)));
        assert!(!runs(&mut table, &mut part, expected - 1));
        assert!(runs(&mut table, &mut part, expected));
    }
}

#[test]
fn a_result_wakes_the_thread_and_its_part() {
    let results = Results::default();
    results.sender().send(1);
    let (mut table, mut part, inbox) = table(|wait| assert_eq!(results.take(wait), [1]));
    let sender = results.sender();
    let thread = std::thread::spawn(move || sender.send(2));
    assert_eq!(inbox.recv_timeout(Duration::from_secs(60)), Ok(()));
    thread.join().unwrap();
    assert_eq!(table.next_deadline(Topics::NONE), Some(at(1000)));
    assert!(table.run_with(at(1000), &mut part, |_, wait| {
        assert_eq!(results.take(wait), [2]);
    }));
}
