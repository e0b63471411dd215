//! Tests the `/v1` API against its OpenAPI description.

use crate::curl::{send, unix_socket_request};
use crate::fixtures::http::{first_line, get};
use crate::world::World;
use serde_json::Value;

#[test]
fn events_are_resumed_by_number_and_paths_without_the_version_reach_the_same_handlers() {
    let world = World::cluster(&["a"]);
    world.create_workload("a", "web").done();
    let all = get(&world, "/v1/events?follow=false").text;
    let last: Value = serde_json::from_str(all.lines().last().unwrap()).unwrap();
    let last = last["number"].as_u64().unwrap();
    let mut stop = unix_socket_request(&world, "a", "/v1/groups/web/stop");
    let stopped = send(stop.args(["--data", r#"{"reason":"a test"}"#])).expect_status(200);
    assert_eq!(stopped["changed"], true);
    let next = first_line(&world, &format!("/v1/events?follow=true&after={last}"));
    assert_eq!(next["number"], last + 1);

    get(&world, "/v1/events?after=x").expect_status(400);
    get(&world, "/events?after=x").expect_status(400);
    get(&world, "/v1/nothing").expect_status(404);
    get(&world, "/nothing").expect_status(404);
    send(unix_socket_request(&world, "a", "/v1/status").args(["--request", "PUT"]))
        .expect_status(405);
    assert_eq!(
        get(&world, "/status").expect_status(200)["cluster"],
        "alpha"
    );
    assert_eq!(
        get(&world, "/v1/whoami").expect_status(200)["may"],
        "administer"
    );
}
