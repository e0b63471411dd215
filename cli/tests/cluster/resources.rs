//! Tests groups with several resources: start order, failures and stops.

use crate::fixtures::resources::until_online;
use crate::world::{World, until};

/// Returns a command that logs to a file when it starts and when it receives SIGTERM.
fn logging_command(world: &World, name: &str) -> String {
    let notes = world.file("notes").display().to_string();
    let script = format!(
        "trap \"echo -{name} >>{notes}; exit 0\" TERM; cat /proc/$$/stat >{notes}.{name}; \
         echo +{name} >>{notes}; while :; do sleep 0.02; done"
    );
    format!("sh -c '{script}'")
}

fn logged_lines(world: &World) -> Vec<String> {
    let text = std::fs::read_to_string(world.file("notes")).unwrap_or_default();
    text.lines().map(str::to_owned).collect()
}

/// Returns the start time and PID of the named command. Comparing these values gives the order in
/// which commands started.
fn start_order(world: &World, name: &str) -> [u64; 2] {
    let stat = std::fs::read_to_string(world.file(&format!("notes.{name}"))).unwrap();
    [21, 0].map(|field| stat.split(' ').nth(field).unwrap().parse().unwrap())
}

fn until_lines_logged(world: &World, count: usize) {
    until("the commands' notes", || {
        (logged_lines(world).len() == count).then_some(())
    });
}

#[test]
fn resources_start_and_stop_in_the_order_of_their_needs() {
    let world = World::cluster(&["a"]);
    let run = |args: &[&str]| world.run("a", args);
    let service = logging_command(&world, "service");
    let words = shlex::split(&service).unwrap();
    let mut create = vec!["group", "create", "web", "--"];
    create.extend(words.iter().map(String::as_str));
    run(&create).done();
    until_lines_logged(&world, 1);
    let command = format!("command={}", logging_command(&world, "cache"));
    let add = ["resource", "add", "web.cache", "command", &command];
    let add = [&add[..], &["--needs", "web.service"]].concat();
    assert_eq!(run(&add).done()["result"], "web is online on a");
    assert_eq!(run(&add).done()["changed"], false);

    let circle = run(&["resource", "set", "web.service", "needs=cache"]);
    circle.refused(1, "would depend on each other");
    let unknown = run(&["resource", "add", "web.x", "teapot", "a=b"]);
    unknown.refused(105, "unknown resource type \"teapot\"");
    run(&["resource", "add", "web.x", "command"]).refused(1, "missing parameter \"command\"");

    until_lines_logged(&world, 2);
    run(&["group", "restart", "web"]).done();
    until_lines_logged(&world, 6);
    let mut order = logged_lines(&world);
    // A command is online as soon as it runs, so the two shells can write in either order.
    order[4..].sort();
    assert_eq!(
        order,
        [
            "+service", "+cache", "-cache", "-service", "+cache", "+service"
        ]
    );
    assert!(start_order(&world, "service") < start_order(&world, "cache"));

    // When a resource stops, its dependents stop too. They wait until the resource starts again.
    run(&["resource", "stop", "web.service"]).done();
    until_lines_logged(&world, 8);
    assert_eq!(logged_lines(&world)[6..], ["-cache", "-service"]);
    run(&["resource", "start", "web.service"]).done();
    until_online(&world, "web.cache");
    run(&["resource", "remove", "web.cache"]).done();
    let left = run(&["resource", "list"]).done();
    assert_eq!(left["resources"].as_array().unwrap().len(), 1);
}
