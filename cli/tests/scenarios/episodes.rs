//! Alerts with `events=conditions`.

use crate::fixtures::episodes::{add_alert, alerts_until};
use crate::fixtures::health::wait_for_summary;
use crate::world::{World, use_default_profile};
use serde_json::Value;

#[test]
fn a_disturbance_of_five_groups_is_one_episode() {
    // An alarm waits for three leases.
    use_default_profile();
    let world = World::cluster(&["a", "b"]);
    let broken = world.file("broken");
    let groups = ["one", "two", "three", "four", "five"];
    for group in groups {
        let script = format!(
            "until [ -e {} ]; do sleep 0.2; done; exit 1",
            broken.display()
        );
        world
            .run_line("a", &format!("group create {group} -- sh -c '{script}'"))
            .done();
        world
            .run_line("a", &format!("resource set {group}.service restart=never"))
            .done();
    }
    wait_for_summary(&world, "a", "healthy", &[]);
    let [urgent, conditions] = ["urgent", "conditions"].map(|events| add_alert(&world, events));

    std::fs::write(&broken, "").unwrap();
    let mut new = alerts_until(&conditions, "condition-began", "groups");
    std::fs::remove_file(&broken).unwrap();
    for group in groups {
        world
            .run_line("a", &format!("resource clear {group}.service"))
            .done();
    }
    new.extend(alerts_until(&conditions, "condition-ended", "groups"));

    // A busy machine may add an episode about the quorum.
    new.retain(|alert| alert["cause"] == "groups");
    assert_eq!(new.len(), 2, "{new:#?}");
    assert_eq!(new[0]["severity"], "down");
    for alert in &new {
        let of = alert["of"].as_array().unwrap();
        assert!(
            groups.iter().all(|group| of.contains(&(*group).into())),
            "{alert}"
        );
    }
    let old: Vec<Value> = urgent.try_iter().collect();
    assert!(old.len() >= 2 * groups.len(), "{old:#?}");
    assert!(old.iter().all(|alert| alert["cause"].is_null()), "{old:#?}");
}
