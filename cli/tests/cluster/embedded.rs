//! Clusters of the example `embedded_node`, whose processes have no `qctl` on their `PATH`.

use crate::world::{World, until};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use test_support::assert_safe;

#[test]
fn three_programs_move_their_own_resource_and_fail_it_over() {
    let Some(world) = world() else { return };
    let mut a = Application::start(&world, "a", Some("found"));
    a.order(&format!("create web {}", world.file("web").display()));
    let [mut b, mut c] = ["b", "c"].map(|host| {
        let mut joiner = Application::start(&world, host, Some("join"));
        joiner.send(&a.ask("invite"));
        assert!(joiner.ask("members").contains(&format!("name: {host:?}")));
        joiner
    });
    assert_eq!(c.ask("get apps/shop/limit"), "None");
    b.order("set apps/shop/limit 5");
    assert_eq!(c.ask("get apps/shop/limit"), r#"Some("5")"#);
    a.wait_for_output(r#"settings: {"apps/shop/limit": "5"}"#);

    c.order("move web b");
    let worker = wait_for_worker(&world, |node| node == "b");

    // Only the application is killed. Its worker remains, and must write nothing more.
    drop(b);
    wait_for_worker(&world, |node| node != "b");
    world.wait_for_active_instance("web");
    assert!(worker.exists());
    let mut b = Application::start(&world, "b", None);
    until("the frozen worker to end", || {
        (!worker.exists()).then_some(())
    });
    assert_eq!(b.ask("get apps/shop/limit"), r#"Some("5")"#);

    c.order("move web a");
    wait_for_worker(&world, |node| node == "a");
    assert!(a.finish(), "{}", a.errors());
    assert_eq!(world.service("a"), None);
    wait_for_worker(&world, |node| node != "a");
    let instances = world.instances("web");
    let distinct = BTreeSet::from_iter(&instances);
    assert_safe!(distinct.len() == instances.len(), "{distinct:?}");
}

#[test]
fn the_service_is_a_separate_process_that_is_restarted() {
    let Some(world) = world() else { return };
    let mut a = Application::start(&world, "a", Some("found"));
    a.order("set apps/shop/limit 1");
    let status = fs::read_to_string(format!("/proc/{}/status", a.process.id())).unwrap();
    assert!(status.replace([' ', '\t'], "").contains("VmLck:0kB"));
    world.kill_service("a");
    until("a new service", || world.service("a"));
    a.order("set apps/shop/limit 2");
    a.wait_for_output(r#"settings: {"apps/shop/limit": "2"}"#);
}

#[test]
fn the_last_node_stops_its_group_and_starts_it_again() {
    let Some(world) = world() else { return };
    let mut a = Application::start(&world, "a", Some("found"));
    a.order(&format!("create web {}", world.file("web").display()));
    let worker = wait_for_worker(&world, |node| node == "a");
    assert!(a.finish(), "{}", a.errors());
    until("the worker to end", || (!worker.exists()).then_some(()));
    let _again = Application::start(&world, "a", None);
    world.wait_for_active_instance("web");
}

#[test]
fn a_node_that_lacks_the_type_is_no_failover_target() {
    let Some(world) = world() else { return };
    let mut a = Application::start(&world, "a", Some("found"));
    a.order(&format!("create web {}", world.file("web").display()));
    let options = [
        format!("--address={}", world.address("b")),
        format!("--disk={}", disk(&world, "b")),
    ];
    world
        .join_with_addresses("b", "b", &a.ask("invite"), &options)
        .done();
    let group = until("b to report the missing type", || {
        let group = world.run("a", &["status"]).document["groups"][0].take();
        let obstacle = group["obstacles"]["b"].as_str()?;
        obstacle
            .contains("lacks the resource type custom:ticker")
            .then_some(group)
    });
    assert!(group["next"].is_null(), "{group}");
    assert!(a.ask("move web b").starts_with("error: "));
}

#[test]
fn founding_refuses_a_disk_in_use() {
    let Some(world) = world() else { return };
    let register = ["disk", "pr", "register", &disk(&world, "c"), "--key", "0x1"];
    world.run("c", &register).done();
    for (verb, words) in [(Some("found"), "is registered"), (None, "NotANode: this")] {
        let mut a = Application::start(&world, "a", verb);
        assert!(!a.finish());
        assert!(a.errors().contains(words), "{}", a.errors());
    }
}

#[test]
fn founding_runs_the_admission_test() {
    let Some(world) = world() else { return };
    let without_aptpl = disk(&world, "a") + "&behaviour=tgt";
    let mut command = Command::new(example());
    command.arg(world.file("a"));
    command.args(["found", "a", &world.address("a"), &without_aptpl]);
    let errors = String::from_utf8(command.output().unwrap().stderr).unwrap();
    assert!(errors.contains("call `accept_no_aptpl`"), "{errors}");
}

fn example() -> PathBuf {
    Path::new(env!("CARGO_BIN_EXE_qctl")).with_file_name("examples/embedded_node")
}

fn world() -> Option<World> {
    if !example().exists() {
        test_support::skip("the example is not built; `cargo test --workspace` builds it");
        return None;
    }
    Some(World::new())
}

fn disk(world: &World, host: &str) -> String {
    format!("emu:{}?nexus={host}", world.file("emulated").display())
}

/// Waits until the group has written on a matching node. Returns its worker's entry in `/proc`.
fn wait_for_worker(world: &World, is_expected: impl Fn(&str) -> bool) -> PathBuf {
    until("the group to run on the expected node", || {
        let instance = world.instances("web").pop()?;
        let (node, process) = instance.split_once(' ')?;
        is_expected(node).then(|| Path::new("/proc").join(process))
    })
}

/// The example as a process, killed on drop.
struct Application {
    process: Child,
    output: PathBuf,
    replies_read: usize,
}

impl Application {
    fn start(world: &World, host: &str, verb: Option<&str>) -> Self {
        let output = world.file(&format!("{host}.out"));
        let mut command = Command::new(example());
        command.arg(world.file(host));
        if let Some(verb) = verb {
            command.args([verb, host, &world.address(host), &disk(world, host)]);
        }
        command
            .env("PATH", world.file("no-programs"))
            .stdin(Stdio::piped())
            .stdout(File::create(&output).unwrap())
            .stderr(File::create(output.with_extension("err")).unwrap());
        Self {
            process: command.spawn().unwrap(),
            output,
            replies_read: 0,
        }
    }

    fn send(&mut self, line: &str) {
        writeln!(self.process.stdin.as_mut().unwrap(), "{line}").unwrap();
    }

    fn ask(&mut self, line: &str) -> String {
        self.send(line);
        let reply = until(line, || {
            assert_eq!(self.process.try_wait().unwrap(), None, "{}", self.errors());
            let output = fs::read_to_string(&self.output).unwrap();
            let lines = output.rsplit_once('\n')?.0.lines();
            let mut replies = lines.filter(|line| !line.starts_with("settings: "));
            replies.nth(self.replies_read).map(str::to_owned)
        });
        self.replies_read += 1;
        reply
    }

    fn order(&mut self, line: &str) {
        assert_eq!(self.ask(line), "done", "{line}");
    }

    fn wait_for_output(&self, text: &str) {
        until(text, || {
            fs::read_to_string(&self.output).unwrap().find(text)
        });
    }

    /// Ends the input, and returns whether the program succeeded.
    fn finish(&mut self) -> bool {
        drop(self.process.stdin.take());
        until("the program to exit", || self.process.try_wait().unwrap()).success()
    }

    fn errors(&self) -> String {
        fs::read_to_string(self.output.with_extension("err")).unwrap()
    }
}

impl Drop for Application {
    fn drop(&mut self) {
        let _gone = self.process.kill();
        let _ended = self.process.wait();
    }
}
