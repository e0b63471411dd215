//! The commands for dependencies and priorities. The planner's scripts test the rules themselves.

use crate::fixtures::ordering::wait_for;
use crate::world::World;

#[test]
fn a_needed_group_stops_only_with_its_dependents() {
    let world = World::cluster(&["a"]);
    let run = |line: &str| world.run_line("a", line);
    run("group create db -- sleep 600").done();
    run("group create web --needs db -- sleep 600").done();
    run("group stop db").refused(107, "db is needed by web");
    run("group create report --needs web -- sleep 600").done();
    let remarks = run("group stop db --all").done()["remarks"].to_string();
    assert!(remarks.contains("also stopped: report, web."), "{remarks}");
    assert_eq!(
        run("group show web").done()["groups"][0]["state"],
        "stopped"
    );
    run("group start web").missed_its_goal("db, which it needs");
    run("group start db").done();
    wait_for(&world, "group show web", "is online on a");
}
