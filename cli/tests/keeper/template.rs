//! Keepers are forked from a template, and do not depend on it.

use super::world::{Service, World, distant_deadline, parent};
use crate::processes::{until, until_dead};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use quorum_arbiter::keeper::children;
use quorum_resources::monitor::State;
use std::fs::read_to_string;

fn read_proc(pid: Pid, file: &str) -> String {
    read_to_string(format!("/proc/{pid}/{file}")).unwrap_or_default()
}

pub(super) fn template_of(world: &World) -> Pid {
    until("a template", || {
        let mut children = children(world.monitor_pid()).into_iter();
        children.find(|pid| read_proc(*pid, "stat").contains("(keeper-template) S"))
    })
}

/// Starts a group that has `word` in its environment, and returns its process.
fn start(world: &World, service: &Service, name: &str, word: &str) -> i32 {
    let script = "echo ${#WORD} > $OUT.length; echo $$ >> $OUT; exec sleep 1000";
    let mut request = world.start_request(name, script, distant_deadline());
    request.environment.insert("WORD".into(), word.into());
    service.start_group(&request);
    let length = world.wait_for_number_in_file(&format!("{name}.length"));
    assert_eq!(usize::try_from(length), Ok(word.len()));
    world.wait_for_number_in_file(name)
}

/// Asserts that most memory of a new group's keeper is shared with other processes.
fn assert_keeper_shares_memory(world: &World, service: &Service, name: &str) {
    template_of(world);
    let memory = read_proc(parent(start(world, service, name, "a=b\n")), "smaps_rollup");
    let [all, own] = ["Anonymous:", "Pss_Anon:"].map(|field| {
        let mut words = memory.split_once(field).unwrap().1.split_whitespace();
        words.next().unwrap().parse::<u64>().unwrap()
    });
    assert!(own < all * 3 / 4, "{memory}");
}

#[test]
fn keepers_share_most_of_their_memory() {
    let world = World::new(&[]);
    assert_keeper_shares_memory(&world, &world.service(), "web");
}

#[test]
fn dead_or_hung_template_is_replaced_and_harms_no_group() {
    for signal in [Signal::SIGKILL, Signal::SIGSTOP] {
        let world = World::new(&[]);
        let (service, template) = (world.service(), template_of(&world));
        let bystander = start(&world, &service, "web", "");
        kill(template, signal).unwrap();
        let command = start(&world, &service, "mail", "");
        until_dead(template.as_raw());
        assert_keeper_shares_memory(&world, &service, "news");
        for (name, pid) in [("web", bystander), ("mail", command)] {
            service.client.freeze(name).unwrap();
            service.until(name, |state| state == State::Frozen);
            assert_eq!(service.status(name).unwrap().processes, [pid]);
        }
    }
}

#[test]
fn job_that_is_too_large_for_a_forked_keeper_starts_once() {
    let world = World::new(&[]);
    let service = world.service();
    template_of(&world);
    let command = start(&world, &service, "web", &"x".repeat(70_000));
    assert_eq!(service.status("web").unwrap().processes, [command]);
}
