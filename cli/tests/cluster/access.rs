//! Tests the HTTPS interface, on the loopback addresses of the test's own nodes.

use crate::curl::send;
use crate::fixtures::access::{address, grant_token, open_https_access, post, request, with_token};
use crate::world::{World, until};
use quorum_api::requests::{May, Method, ROUTES};
use serde_json::json;
use std::io::{BufRead, BufReader};
use std::net::TcpStream;
use std::process::{Command, Stdio};

#[test]
#[ignore = "slow"]
fn token_allows_only_requests_within_its_rights() {
    let world = World::cluster(&["a", "b"]);
    world.create_workload("a", "web").done();
    world.create_workload("a", "db").done();
    world
        .run(
            "a",
            &["config", "set", "alerts/mail/parameters/password=hunter"],
        )
        .done();
    let wall = grant_token(&world, &["wall", "--may=look"]);
    let anna = grant_token(
        &world,
        &["anna", "--may=operate", "--group=web", "--for=90d"],
    );
    let boss = grant_token(&world, &["boss", "--may=administer"]);
    assert!(
        TcpStream::connect(address(&world, "a")).is_err(),
        "it is closed by default"
    );
    open_https_access(&world, &["a", "b"]);
    let to = |token: &str, path: &str| with_token(&world, token, path);

    let on_b = send(request(&world, "b", "/v1/status").args(["--oauth2-bearer", &wall]));
    assert_eq!(on_b.expect_status(200)["seen_by"], "b");
    let me = json!({ "name": "anna", "may": "operate", "groups": ["web"] });
    assert_eq!(send(&mut to(&anna, "/v1/whoami")).expect_status(200), me);
    assert!(!send(&mut to(&anna, "/v1/config")).text.contains("hunter"));
    assert!(send(&mut to(&boss, "/v1/config")).text.contains("hunter"));

    post(to(&anna, "/v1/groups/db/reload"), "{}").expect_status(403);
    let reload = post(to(&anna, "/v1/groups/web/reload"), r#"{"group":"db"}"#).text;
    assert!(reload.contains("no running resource of web"), "{reload}");
    post(to(&anna, "/v1/groups/web/stop"), "{}").expect_status(200);
    world.wait_for_event("b", "token:anna");
    post(to(&anna, "/v1/groups/db/stop"), r#"{"group":"web"}"#).expect_status(403);
    post(to(&anna, "/v1/groups/web/stop"), r#"{"group":"db"}"#).expect_status(200);
    post(to(&anna, "/v1/nodes/a/pause"), "{}").expect_status(403);
    post(to(&anna, "/groups/db/stop"), "{}").expect_status(404);
    assert_eq!(
        world
            .run("a", &["config", "get", "groups/db/wanted"])
            .done()["values"]["groups/db/wanted"],
        "yes"
    );
    post(to(&boss, "/v1/config"), r#"{"entries":{"apps/x":"1"}}"#).expect_status(200);

    // For each caller, send all forbidden requests in one batch with curl.
    for (token, may) in [
        (None, None),
        (Some(&wall), Some(May::Look)),
        (Some(&anna), Some(May::Operate)),
    ] {
        for is_post in [false, true] {
            let barred = ROUTES.iter().filter(|route| {
                (route.method == Method::Post) == is_post
                    && Some(route.need().lowest_permission()) > may
                    && route.path != "/login"
            });
            let paths: Vec<String> = barred
                .map(|route| {
                    format!(
                        "/v1{}",
                        route.path.replace("{group}", "web").replace(['{', '}'], "")
                    )
                })
                .collect();
            let mut all = request(&world, "a", &paths[0]);
            all.args(
                paths[1..]
                    .iter()
                    .map(|path| format!("https://{}{path}", address(&world, "a"))),
            );
            all.args(token.iter().flat_map(|token| ["--oauth2-bearer", token]));
            all.args(if is_post { &["--data", ""][..] } else { &[] });
            let output = all
                .args(["--write-out", "%{stderr}%{http_code} "])
                .output()
                .unwrap();
            let status = if token.is_some() { "403 " } else { "401 " };
            assert_eq!(
                String::from_utf8_lossy(&output.stderr),
                status.repeat(paths.len()),
                "{paths:?}"
            );
        }
    }

    let listed = world.run("b", &["access", "list"]).done();
    assert_eq!(listed["tokens"].as_array().unwrap().len(), 3);
    world
        .run("a", &["access", "grant", "anna", "--may=look"])
        .refused(107, "already exists");
    world
        .run("a", &["access", "grant", "x", "--may=look", "--group=web"])
        .refused(1, "only `operate`");
    world
        .run("a", &["access", "revoke", "ana"])
        .refused(105, "token ana does not exist");
    let mut grep = Command::new("grep");
    grep.args(["-rqF", "--devices=skip", "-e", &anna])
        .args(["a", "b", "disk"].map(|name| world.file(name)));
    assert_eq!(
        grep.status().unwrap().code(),
        Some(1),
        "the token is stored nowhere"
    );

    let mut events = to(&wall, "/v1/events?follow=true");
    let mut events = events
        .arg("--no-buffer")
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(events.stdout.take().unwrap()).lines();
    assert!(lines.next().unwrap().unwrap().contains("number"));
    world.run("b", &["access", "revoke", "wall"]).done();
    send(&mut to(&wall, "/v1/status")).expect_status(401);
    until("the stream to end with its token", || {
        events.try_wait().unwrap()
    });
    let brief = grant_token(&world, &["brief", "--may=look", "--for=1ms"]);
    send(&mut to(&brief, "/v1/status")).expect_status(401);

    world.run("a", &["access", "close"]).done();
    for host in ["a", "b"] {
        until("the port to close", || {
            TcpStream::connect(address(&world, host)).err()
        });
    }
}
