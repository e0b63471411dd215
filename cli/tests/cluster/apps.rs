//! Cluster-aware applications.

use crate::world::{World, until};
use quorum::client::App;

#[test]
fn app_gets_move_notices_and_increasing_fencing_tokens() {
    let world = World::cluster(&["a", "b"]);
    let (qctl, file) = (env!("CARGO_BIN_EXE_qctl"), world.file("shop"));
    let script = format!(
        "exec >> {}; trap 'echo $QCTL_NODE $({qctl} app notice); exit' TERM; \
         {qctl} app right > /dev/null && echo $QCTL_NODE $QCTL_FENCE $({qctl} app fence); \
         while :; do sleep 0.05; done",
        file.display()
    );
    let lines = |count: usize| {
        until("the script to write", || {
            let text = std::fs::read_to_string(&file).unwrap_or_default();
            let lines: Vec<String> = text.lines().map(str::to_owned).collect();
            (lines.len() >= count).then_some(lines)
        })
    };
    let create = [
        "group", "create", "shop", "--prefer", "a", "--", "sh", "-c", &script,
    ];
    world.run("a", &create).done();
    lines(1);
    let first = App::of_group(&world.file("a").join("run"), "shop").unwrap();
    assert_eq!(first.right().notice, None);
    assert_eq!(world.run("a", &["app", "notice", "--group=shop"]).code, 36);
    assert_eq!(
        world
            .run("a", &["app", "right", "--group=shop", "--for=1h"])
            .code,
        36
    );
    world
        .run("b", &["app", "right", "--group=shop"])
        .refused(36, "is not running on this machine");

    world.run("a", &["group", "move", "shop", "b"]).done();
    lines(3);
    world.run("a", &["group", "move", "shop", "a"]).done();
    lines(5);
    assert_eq!(
        first.right().until,
        None,
        "the group is back, under another assignment"
    );
    world.run("a", &["group", "restart", "shop"]).done();
    lines(7);
    world.run("a", &["group", "stop", "shop"]).done();
    let lines = lines(8);
    let notices: Vec<&String> = lines.iter().skip(1).step_by(2).collect();
    assert_eq!(notices, ["a move b", "b move a", "a restart", "a stop"]);
    let fence = |line: &String| {
        let words: Vec<&str> = line.split(' ').collect();
        assert_eq!(words[1], words[2], "{line}");
        words[1].parse::<u64>().unwrap()
    };
    let fences: Vec<u64> = lines.iter().step_by(2).map(fence).collect();
    assert_eq!(fences[0], first.fence());
    assert!(fences.is_sorted_by(|one, next| one < next), "{fences:?}");
}
