//! Runs the programs in `cli/examples` in one election.

use super::world::{World, is_alive};
use crate::running::{RunningProcess, WAIT_TIMEOUT};
use nix::sys::signal::Signal;
use std::process::Command;
use test_support::NO_PROGRESS;

fn example(name: &str) -> String {
    format!("{}/examples/{name}", env!("CARGO_MANIFEST_DIR"))
}

/// Returns the numbers in the next line that begins with `word`.
fn numbers_after(word: &str, program: &RunningProcess) -> Vec<u64> {
    loop {
        let line = program.lines.recv_timeout(WAIT_TIMEOUT).expect(NO_PROGRESS);
        if let Some(rest) = line.strip_prefix(word) {
            return Vec::from_iter(rest.split(' ').filter_map(|it| it.parse().ok()));
        }
    }
}

/// Makes the program lose the lead, and returns its first line of a later term.
fn depose(word: &str, program: &RunningProcess, term: u64) -> Vec<u64> {
    program.signal(Signal::SIGUSR2);
    loop {
        let numbers = numbers_after(word, program);
        if numbers.last() > Some(&term) {
            return numbers;
        }
    }
}

#[test]
fn counters_in_python_and_c_survive_a_loss_and_continue_each_other() {
    let world = World::new();
    let compiled = world.0.file("counter").display().to_string();
    let mut cc = Command::new("cc");
    cc.args([
        "-Wall",
        "-Wextra",
        "-Werror",
        "-o",
        &compiled,
        &example("counter.c"),
    ]);
    assert!(cc.status().unwrap().success());
    let (script, mut last) = (example("counter.py"), vec![0, 0]);
    for (node, command) in [
        (1, vec!["python3", script.as_str()]),
        (2, vec![compiled.as_str()]),
    ] {
        let mut program = RunningProcess::spawn(world.elect(node, &["--create-log"], &command));
        let first = numbers_after("count", &program);
        let later = depose("count", &program, first[1]);
        assert!(last[0] < first[0] && first[0] < later[0] && last[1] < first[1]);
        last = later;
        program.signal(Signal::SIGTERM);
        program.wait_for_exit();
    }
}

#[test]
fn worker_in_shell_leaves_no_work_to_the_next_term() {
    let world = World::new();
    // Real work starts processes of its own.
    let text = std::fs::read_to_string(example("worker.sh")).unwrap();
    let text = text.replace(
        "    sleep 1\n",
        "    sh -c 'echo child $$; exec sleep 1000'\n",
    );
    let script = world.0.file("worker.sh").display().to_string();
    std::fs::write(&script, text).unwrap();
    let start =
        |node| RunningProcess::spawn(world.elect(node, &["--create-log"], &["sh", &script]));
    let first = start(1);
    let term = numbers_after("working", &first)[0];
    let child = numbers_after("child", &first)[0].try_into().unwrap();
    let second = start(2);
    first.signal(Signal::SIGUSR2);
    assert!(numbers_after("working", &second)[0] > term);
    assert!(!is_alive(child));
}
