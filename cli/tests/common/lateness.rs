//! Scenarios of real processes against the real clock, on a machine that may be too late for them.
//!
//! An owner whose host stands still for longer than its self-stop age rightly stops itself, and a test that goes
//! on from there fails. That is no verdict about `qctl`: the owner's own events say what happened, so the
//! scenario concludes "machine too late", says so, and is tried again, a few times. Each further try gives the
//! owners longer times, since a machine that was late once is likely to be late again.
//!
//! Invariants: what fails while no event tells of lateness has failed, at once; a scenario that is late every time
//! has failed too; a process that the scenario itself stopped is no witness; a scenario that fails a
//! safety check (`assert_safe!`) is never tried again.

use serde_json::Value;
use std::cell::{Cell, RefCell};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use test_support::SAFETY_VIOLATION;

/// How often a scenario is tried.
const TRIES: usize = 3;

/// The times of the second and of the third try.
const LONGER: [&str; TRIES - 1] = ["--takeover=8s", "--takeover=20s"];

/// In the report of the last try, which no repeat follows.
const GIVEN_UP: &str = "given up";

thread_local! {
    /// What the events of this thread's scenario said of lateness.
    static LATE: RefCell<Option<String>> = const { RefCell::new(None) };
    /// Which try of this thread's scenario it is, from 0.
    static TRY: Cell<usize> = const { Cell::new(0) };
}

/// The option that gives an owner the times of this try; none in the first, and none beside times that the scenario chose.
pub(crate) fn times(options: &[&str]) -> Option<&'static str> {
    let chosen =
        |option: &&str| option.starts_with("--profile") || option.starts_with("--takeover");
    if options.iter().any(chosen) {
        return None;
    }
    let longer = TRY.get().checked_sub(1)?;
    LONGER.get(longer).copied()
}

/// Plays the scenario; again when it fails and an event had told that the machine was too late.
pub(crate) fn in_time(scenario: impl Fn()) {
    try_in_time(scenario, |text| {
        test_support::print_uncaptured(&text);
        if !text.contains(GIVEN_UP) {
            test_support::record_repeat(&text);
        }
    });
}

fn try_in_time(scenario: impl Fn(), mut say: impl FnMut(String)) {
    for attempt in 1.. {
        LATE.set(None);
        TRY.set(attempt - 1);
        let Err(failure) = catch_unwind(AssertUnwindSafe(&scenario)) else {
            TRY.set(0);
            return;
        };
        let message = failure.downcast_ref::<String>();
        let is_unsafe = message.is_some_and(|text| text.contains(SAFETY_VIOLATION));
        let Some(late) = LATE.take().filter(|_| !is_unsafe) else {
            resume_unwind(failure);
        };
        let test = std::thread::current();
        let test = test.name().unwrap_or("a test");
        let next = if attempt < TRIES {
            "tried again"
        } else {
            GIVEN_UP
        };
        say(format!(
            "MACHINE TOO LATE: {test}, try {attempt} of {TRIES}, {next}: {late}"
        ));
        if attempt >= TRIES {
            resume_unwind(failure);
        }
    }
}

/// An event of a process that the scenario did not itself stop.
pub(crate) fn witness(event: &Value) {
    let tells = match event["event"].as_str() {
        Some("late" | "fenced") => true,
        Some("stopped") => event["reason"] == "self-stop",
        Some("command-terminating") => event["why"] == "no proof of ownership came in time",
        Some(_) | None => false,
    };
    if tells {
        LATE.with_borrow_mut(|late| {
            late.get_or_insert_with(|| event.to_string());
        });
    }
}

#[test]
fn what_fails_on_a_punctual_machine_has_failed() {
    let tries = RefCell::new(0);
    let failed = catch_unwind(AssertUnwindSafe(|| {
        in_time(|| {
            *tries.borrow_mut() += 1;
            witness(&serde_json::json!({"event": "defended"}));
            panic!("on purpose");
        });
    }));
    assert!(failed.is_err());
    assert_eq!(tries.into_inner(), 1);
}

#[test]
fn on_a_machine_that_is_too_late_a_scenario_has_further_tries_and_no_more() {
    let play = |late_times| {
        let (tries, said) = (RefCell::new(0), RefCell::new(Vec::new()));
        let given = RefCell::new(Vec::new());
        let scenario = || {
            assert_eq!(times(&["--profile=fast"]), None);
            given.borrow_mut().extend(times(&[]));
            *tries.borrow_mut() += 1;
            if *tries.borrow() <= late_times {
                witness(&serde_json::json!({"event": "stopped", "reason": "self-stop"}));
                panic!("on purpose");
            }
        };
        let played = catch_unwind(AssertUnwindSafe(|| {
            try_in_time(scenario, |text| said.borrow_mut().push(text));
        }));
        let tries = tries.into_inner();
        assert_eq!(given.into_inner(), LONGER[..tries - 1]);
        (played.is_ok(), tries, said.into_inner().len())
    };
    assert_eq!(play(1), (true, 2, 1));
    assert_eq!(play(TRIES), (false, TRIES, TRIES));
}

#[test]
fn a_failed_safety_check_is_final_even_on_a_late_machine() {
    let tries = Cell::new(0);
    let failed = catch_unwind(AssertUnwindSafe(|| {
        in_time(|| {
            tries.set(tries.get() + 1);
            witness(&serde_json::json!({"event": "late"}));
            test_support::assert_safe!(tries.get() > 1, "on purpose");
        });
    }));
    assert!(failed.is_err());
    assert_eq!(tries.get(), 1);
}
