//! Cluster-aware applications.

use crate::world::{World, until};
use nix::sys::signal::{Signal, kill};
use quorum::client::App;
use std::sync::mpsc::channel;
use std::time::Duration;

#[test]
fn right_expires_without_the_service_and_watches_survive_a_restart() {
    let world = World::cluster(&["a"]);
    world.create_workload("a", "shop").done();
    world
        .run(
            "a",
            &["config", "set", "apps/shop/rate=1", "apps/shops/rate=9"],
        )
        .done();
    let app = App::of_group(&world.file("a").join("run"), "shop").unwrap();
    let is_proved = || app.right().lasts(Duration::ZERO);
    assert_eq!(
        Vec::from_iter(app.settings("shop").unwrap()),
        [("rate".into(), "1".into())]
    );
    let (seen, changes) = channel();
    let watcher = app.clone();
    let watcher = std::thread::spawn(move || {
        watcher.watch_settings("shop", |settings| {
            seen.send(settings.get("rate").cloned()).is_ok() && !settings.is_empty()
        })
    });
    assert_eq!(changes.recv().unwrap().as_deref(), Some("1"));

    until("the right to be proved", || is_proved().then_some(()));
    kill(world.service("a").unwrap(), Signal::SIGSTOP).unwrap();
    until("the right to end", || (!is_proved()).then_some(()));
    assert!(app.right().until.is_some(), "the assignment is not over");
    world.kill_service("a");
    let _service = world.serve("a");
    until("the right to be proved again", || is_proved().then_some(()));

    world
        .run("a", &["config", "set", "apps/shop/rate=2"])
        .done();
    assert!(changes.iter().any(|rate| rate.as_deref() == Some("2")));
    world.run("a", &["config", "delete", "apps/shop"]).done();
    assert_eq!(changes.recv().unwrap(), None);
    watcher.join().unwrap().unwrap();
}
