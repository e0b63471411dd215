//! Alerts with `events=conditions`.

use crate::alerting::start_mock_chat_server;
use crate::health::wait_for_summary;
use crate::world::{World, until};
use serde_json::Value;
use std::sync::mpsc::Receiver;

/// Adds an alert that posts these events to a new chat.
fn add_alert(world: &World, events: &str) -> Receiver<Value> {
    let (url, posted) = start_mock_chat_server("127.0.0.1:0");
    let file = world.file(&format!("{events}.url"));
    std::fs::write(&file, format!("{url}/s3cret")).unwrap();
    let set = format!(
        "alert set {events} url_file={} events={events}",
        file.display()
    );
    world.run_line("a", &set).done();
    posted
}

/// Returns the next alerts, up to the first one of this kind and cause.
fn alerts_until(posted: &Receiver<Value>, kind: &str, cause: &str) -> Vec<Value> {
    let mut alerts = Vec::new();
    until(kind, || {
        let alert = posted.try_recv().ok()?;
        let is_last = alert["kind"] == kind && alert["cause"] == cause;
        alerts.push(alert);
        is_last.then_some(())
    });
    alerts
}

#[test]
fn a_disturbance_of_five_groups_is_one_episode() {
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

#[test]
fn a_power_cut_is_reported_on_return() {
    let world = World::cluster(&["a"]);
    let posted = add_alert(&world, "conditions");
    world.create_workload("a", "web").done();
    world.join("b", "b", &world.invite("a", &[])).done();
    world.until_stored("a");
    world.kill_host("b");
    world.kill_host("a");
    world.run_line("a", "cluster start").done();
    let alerts = alerts_until(&posted, "condition-began", "blackout");
    let text = alerts.last().unwrap()["text"].as_str().unwrap();
    assert!(text.contains("web was down for at most"), "{text}");
}
