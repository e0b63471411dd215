//! What the commands report about a group's fencing method, and which guests a method allows.

use crate::world::{World, until};
use serde_json::json;

#[test]
fn unfenced_storage_is_reported_and_delays_only_its_own_group() {
    let world = World::cluster(&["a", "b"]);
    let run = |line: &str| world.run("a", &line.split(' ').collect::<Vec<_>>());
    run("group create mail --unfenced-storage srv -- sleep 1000").refused(1, "absolute path");
    run("group create mail --unfenced-storage /srv/mail,192.0.2.1 -- sleep 1000").done();
    run("group create web -- sleep 1000").done();
    let fencing = |group: &str| run(&format!("why {group}")).done()["fencing"][group].clone();
    let (mail, web) = (fencing("mail"), fencing("web"));
    assert_eq!(mail["method"], "lease");
    assert_eq!(
        mail["unfenced_storage"],
        json!(["/srv/mail", "192.0.2.1/32"])
    );
    assert!(mail["after_ms"].as_u64().unwrap() >= web["after_ms"].as_u64().unwrap() + 1000);
    let planned = until("a plan in which mail fails over", || {
        ["a", "b"].into_iter().find_map(|node| {
            let plan = run(&format!("plan node-fails {node}")).done();
            let fate = plan["groups"]
                .as_array()?
                .iter()
                .find(|one| one["group"] == "mail")?;
            fate["after_ms"].as_u64()
        })
    });
    assert_eq!(mail["after_ms"], planned);
    let check = run("cluster check").document.to_string();
    assert!(check.contains("mail has unfenced storage"), "{check}");
    assert!(!check.contains("web has unfenced storage"), "{check}");
}
