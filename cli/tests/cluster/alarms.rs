//! The default alerts: what wakes an operator, and what does not.

use crate::fixtures::alarms::{add_chat_alert, expect};
use crate::fixtures::alerting::start_mock_chat_server;
use crate::fixtures::health::wait_for_summary;
use crate::world::World;

#[test]
#[ignore = "slow"]
fn an_alert_waits_for_its_url_file() {
    let world = World::cluster(&["a", "b"]);
    let (url, posted) = start_mock_chat_server("127.0.0.1:0");
    add_chat_alert(&world, &url);
    let (file, aside) = (world.file("chat.url"), world.file("chat.new"));
    std::fs::rename(&file, &aside).unwrap();
    wait_for_summary(&world, "a", "healthy", &[]);
    world.kill_host("b");
    world.wait_for_event("a", "(node-lost) for chat will be retried");
    std::fs::rename(&aside, &file).unwrap();
    expect(&posted, "node-lost", "b is offline");
}
