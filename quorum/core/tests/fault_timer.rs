//! When a fault that comes and goes is reported.

use quorum_core::Instant;
use quorum_core::conditions::{FaultTimer, Truth};
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(4);

/// Plays one observation a second: `x` fails, `.` works, `?` is unknown and `!` is a certain
/// failure. Returns `R` for each second at whose beginning the fault is reported.
fn play(observations: &str) -> String {
    let (mut timer, mut now) = (FaultTimer::new(LIMIT), Instant::ZERO);
    let mut due_at = None;
    let step = |observation| {
        let was_reported = timer.is_reported(now);
        now = now + Duration::from_secs(1);
        // A driver that sleeps until the announced time misses no change.
        assert!(timer.is_reported(now) == was_reported || due_at == Some(now));
        match observation {
            'x' => timer.observe(now, Truth::True),
            '.' => timer.observe(now, Truth::False),
            '?' => timer.observe(now, Truth::Unknown),
            _ => timer.confirm(now),
        }
        due_at = timer.due_at();
        if timer.is_reported(now) { 'R' } else { ' ' }
    };
    observations.chars().map(step).collect()
}

#[test]
fn a_fault_ends_only_after_ten_good_seconds() {
    assert_eq!(play("xxxxx............"), "    RRRRRRRRRRR  ");
}

#[test]
fn short_failures_add_up() {
    assert_eq!(play("xxx.xxx.xxx.xxx."), "     RRRRRRRRRRR");
}

#[test]
fn failures_that_are_far_apart_do_not_add_up() {
    assert_eq!(play("xxx..........xxx.").trim(), "");
}

#[test]
fn a_time_without_evidence_neither_begins_nor_ends_a_fault() {
    assert_eq!(play("x????????????.").trim(), "");
    assert_eq!(play("xxxx????????????."), "    RRRRRRRRRRRRR");
}

#[test]
fn a_certain_failure_is_reported_at_once() {
    assert_eq!(play(".!..........."), " RRRRRRRRRRR ");
}
