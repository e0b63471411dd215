//! `group set` takes what `group create` takes.

use crate::world::World;

#[test]
fn group_set_reaches_the_configuration_that_group_create_makes() {
    let world = World::cluster(&["a"]);
    let run = |line: &str| world.run_line("a", line);
    run("group create db -- sleep 1000").done();
    let create = "group create web --apart-from db --restart-with db --memory 1GiB \
        --failback 'Sat 22-5' --check true --directory /tmp -- sleep 900";
    run("group create web -- sleep 1000").done();
    let set = "group set web apart-from=db restart-with=db memory=1GiB failback='Sat 22-5' \
        check=true directory=/tmp command='sleep 900'";
    let plan = run(&format!("{set} --dry-run")).done().to_string();
    assert!(
        plan.contains("groups/web/apart") && plan.contains("web.service restarts"),
        "{plan}"
    );
    // One bad value keeps all others from being set.
    run(&format!("{set} check_failures=many")).refused(1, "must be a whole number");
    run("config get groups/web/apart").refused(105, "is not set");
    assert_eq!(run(set).done()["changed"], true);
    assert_eq!(run(create).done()["changed"], false);
    assert!(
        world
            .text("a", "group show web")
            .contains("command=sleep 900\n")
    );

    let next = |line: &str| {
        let output = run(line);
        output.refused(1, "");
        output.document["error"]["next"].to_string()
    };
    assert!(next("group set web vm=web.xml").contains("qctl group define web"));
    assert!(next("group set web stop_s=9").contains("qctl resource set web.RESOURCE stop_s="));
    assert!(next("group set web service=nginx").contains("qctl resource add web.NAME"));
    run("resource add web.cache command command='sleep 800'").done();
    assert!(next("group set web user=nobody").contains("qctl resource set web.cache user="));
    run("group set web check=").done();
    run("config get groups/web/resources/service/check").refused(105, "is not set");
}
