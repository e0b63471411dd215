//! The HTTP server of `qctl console`: access control and request forwarding.
//! `tests/labs/rows/console` tests the page itself.

use crate::fixtures::console::{Console, JSON_CONTENT_TYPE_HEADER};
use crate::world::World;
use serde_json::json;

#[test]
fn a_link_admits_one_browser_and_other_sites_are_refused() {
    let world = World::cluster(&["a"]);
    world.create_workload("a", "web").done();
    let mut console = Console::start(&world, &[]);
    let own = console.address.clone();
    let (status, page) = console.send("GET /", &own, "", "");
    assert_eq!(status, 200);
    assert!(page.contains("content-security-policy: default-src 'none'"));
    assert_eq!(console.get("/v1/status").0, 401);
    assert_eq!(
        console.post("/console/enter", &json!({ "link": "x" })).0,
        401
    );
    assert_eq!((console.log_in(), console.log_in()), (200, 401));
    assert_eq!(console.get("/v1/status").1["cluster"], "alpha");

    for line in ["GET /", "GET /v1/status"] {
        for host in ["rebound.example", "127.0.0.1.example:80", ""] {
            assert_eq!(console.send(line, host, "", "").0, 403, "{host}");
        }
    }
    let stop = "POST /v1/groups/web/stop";
    for header in [
        "Origin: http://other.example",
        "Origin: http://127.0.0.1:1",
        "Origin: null",
        "Sec-Fetch-Site: same-site",
    ] {
        let headers = format!("{JSON_CONTENT_TYPE_HEADER}{header}\r\n");
        assert_eq!(
            console.request_json(stop, &headers, "{}").0,
            403,
            "{header}"
        );
    }
    let form = "Content-Type: text/plain\r\n";
    assert_eq!(console.request_json(stop, form, "{}").0, 415);
    // The test never sends the body, so the server must reject the request without waiting for it.
    let huge = format!("{JSON_CONTENT_TYPE_HEADER}Content-Length: 100000000\r\n");
    assert_eq!(console.send(stop, &own, &huge, "").0, 413);
    for path in [
        "/v1/groups//start",
        "/v1/groups/web%2Fdelete/stop",
        "/v1/groups/web/release",
        "/v1/cluster/invite",
        "/groups/web/stop",
    ] {
        assert_eq!(console.post(path, &json!({})).0, 404, "{path}");
    }

    let mut viewer = Console::start(&world, &["--read-only"]);
    assert_eq!(viewer.log_in(), 200);
    assert_eq!(viewer.get("/v1/whoami").1["may"], "look");
    assert_eq!(viewer.post("/v1/groups/web/stop", &json!({})).0, 403);
    assert_eq!(viewer.get("/v1/status").1["groups"][0]["state"], "online");

    let from_page = format!("{JSON_CONTENT_TYPE_HEADER}Origin: http://{own}\r\n");
    assert_eq!(
        console.request_json(stop, &from_page, "{}").1["changed"],
        true
    );
    assert_eq!(viewer.get("/v1/status").1["groups"][0]["state"], "stopped");
    assert_eq!(console.post("/v1/logout", &json!({})).0, 200);
    assert_eq!(console.get("/v1/status").0, 401);
}
