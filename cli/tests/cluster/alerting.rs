//! The text form of events, and alerts that are posted to a URL.

use crate::fixtures::alerting::start_mock_chat_server;
use crate::world::{World, until};
use serde_json::json;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

#[test]
fn a_failed_group_is_posted_once_to_the_url_in_a_file() {
    let world = World::cluster(&["a", "b"]);
    let (url, posted) = start_mock_chat_server("127.0.0.1:0");
    let next = || posted.recv_timeout(Duration::from_secs(60)).unwrap();
    let file = world.file("chat.url");
    world
        .run_line("a", "alert test")
        .refused(105, "has no alert");
    let in_database = world.run_line("a", &format!("alert set chat url_file={url}"));
    in_database.refused(1, "cannot store the URL in the database");
    let set = format!(
        "alert set chat url_file={} events=group-failed",
        file.display()
    );
    world.run_line("a", &set).done();
    assert_eq!(
        world.run_line("b", "alert list").done()["alerts"]["chat"]["events"],
        "group-failed"
    );

    let error = || {
        let outcome = world.run_line("b", "alert test chat");
        assert_eq!(outcome.code, 36);
        outcome.document["tests"][0]["error"]
            .as_str()
            .unwrap()
            .to_owned()
    };
    assert!(error().contains("does not exist or is not a regular file"));
    std::fs::write(&file, format!("{url}/wr0ng\n")).unwrap();
    std::fs::set_permissions(&file, PermissionsExt::from_mode(0o600)).unwrap();
    let refused = error();
    assert!(
        refused.ends_with("HTTP status 404") && !refused.contains("wr0ng"),
        "{refused}"
    );
    std::fs::write(&file, format!("{url}/s3cret\r\n")).unwrap();
    let tests = world.run_line("b", "alert test --all-nodes").done();
    assert_eq!(tests["tests"].as_array().unwrap().len(), 2);
    assert_eq!([&next()["kind"], &next()["kind"]], ["test", "test"]);

    // The owner gives up on this group, and every node records that in its journal.
    let created = world.run_line("b", "group create web -- sh -c 'exit 69'");
    created.created_a_failing_group();
    let failed = next();
    assert_eq!(
        (&failed["kind"], &failed["of"]),
        (&json!("group-failed"), &json!(["web"]))
    );
    assert!(
        failed["text"]
            .as_str()
            .unwrap()
            .starts_with("alpha: web has failed: ")
    );
    let text = until("the event on the other node", || {
        Some(world.text("b", "events web")).filter(|text| text.contains("web has failed"))
    });
    assert_eq!(text.matches("web has failed").count(), 1, "{text}");

    // This group cannot move, so only its own node sees the failure. If the alert for `web` had
    // been posted twice, the duplicate would arrive before this group's alert.
    let exit_file = world.file("ends").display().to_string();
    let script = format!("until [ -e {exit_file} ]; do sleep 0.02; done; exit 1");
    world
        .run_line(
            "b",
            &format!("group create db --only b -- sh -c '{script}'"),
        )
        .done();
    world
        .run_line("b", "resource set db.service restart=never")
        .done();
    std::fs::write(exit_file, "").unwrap();
    let failed = next();
    assert_eq!(
        (&failed["node"], &failed["of"]),
        (&json!("b"), &json!(["db"]))
    );

    world.run_line("a", "alert remove chat").done();
    assert_eq!(
        world.run_line("a", "alert list").done()["alerts"],
        json!({})
    );
}
