//! Tests the HTTPS interface, on the loopback addresses of the test's own nodes.

use crate::curl::send;
use crate::fixtures::access::{address, grant_token, open_https_access, post, request, with_token};
use crate::world::{World, until};
use serde_json::json;
use std::net::TcpStream;

#[test]
fn sessions_work_and_cross_site_or_oversized_requests_are_refused() {
    let mut world = World::cluster(&["a"]);
    world.create_workload("a", "web").done();
    let anna = grant_token(&world, &["anna", "--may=operate"]);
    let boss = grant_token(&world, &["boss", "--may=administer"]);
    open_https_access(&world, &["a"]);
    let (jar, origin) = (
        world.file("cookies"),
        format!("Origin: https://{}", address(&world, "a")),
    );
    let browser = |path: &str, header: &str| {
        let mut command = request(&world, "a", path);
        command.arg("--cookie").arg(&jar).args(["--header", header]);
        command
    };
    let log_in = |token: &str| {
        let mut login = browser("/v1/login", &origin);
        login.arg("--cookie-jar").arg(&jar);
        post(login, &json!({ "token": token }).to_string())
    };
    let page = send(request(&world, "a", "/").arg("--include"));
    assert!(
        page.status == 200 && page.text.contains("content-security-policy"),
        "{page:?}"
    );
    log_in("qctl_wrong").expect_status(401);
    log_in(&anna).expect_status(200);
    let cookies = std::fs::read_to_string(&jar).unwrap();
    assert!(
        cookies.contains("#HttpOnly_") && !cookies.contains(&anna),
        "{cookies}"
    );
    post(browser("/v1/groups/web/hold", &origin), "{}").expect_status(200);

    for foreign in [
        "Origin: https://other.example",
        "Origin: null",
        "Origin:",
        "Host: other.example:3345",
    ] {
        post(browser("/v1/groups/web/unhold", foreign), "{}").expect_status(403);
    }
    send(&mut browser("/v1/status", "Sec-Fetch-Site: same-site")).expect_status(403);
    send(&mut browser("/", "Host: other.example")).expect_status(403);
    send(&mut request(
        &world,
        "a",
        &format!("/v1/status?token={anna}"),
    ))
    .expect_status(401);
    assert_eq!(
        send(request(&world, "a", "/").args(["--tls-max", "1.2"])).status,
        0
    );

    let long = world.file("long");
    std::fs::File::create(&long)
        .unwrap()
        .set_len(100_000_000)
        .unwrap();
    for (mut upload, status) in [
        (with_token(&world, &boss, "/v1/config"), 413),
        (request(&world, "a", "/v1/config"), 401),
        (request(&world, "a", "/v1/login"), 413),
    ] {
        upload.args([
            "--request",
            "POST",
            "--expect100-timeout",
            "60",
            "--upload-file",
        ]);
        send(upload.arg(&long)).expect_status(status);
    }

    post(browser("/v1/logout", &origin), "{}").expect_status(200);
    send(&mut browser("/v1/status", &origin)).expect_status(401);
    log_in(&anna).expect_status(200);
    world.run("a", &["access", "revoke", "anna"]).done();
    send(&mut browser("/v1/status", &origin)).expect_status(401);

    // A node that starts without its quorum disk may have missed a token revocation. It therefore
    // serves reads but rejects changes.
    world.kill_host("a");
    world.stop_disk();
    let _service = world.serve("a");
    until("the node to listen", || {
        TcpStream::connect(address(&world, "a")).ok()
    });
    send(&mut with_token(&world, &boss, "/v1/status")).expect_status(200);
    post(with_token(&world, &boss, "/v1/groups/web/stop"), "{}").expect_status(503);
}

#[test]
fn a_named_certificate_is_shown_and_a_renewed_one_is_picked_up() {
    let world = World::cluster(&["a"]);
    let fingerprint = |args: &[&str]| {
        let access = world.run("a", &[&["access"], args].concat()).done();
        access["listening"]["fingerprint"].clone()
    };
    let (chain, key) = (world.file("chain"), world.file("key"));
    let install = |issue: &str| {
        std::fs::copy(world.file(&format!("{issue}.key")), &key).unwrap();
        std::fs::copy(world.file(&format!("{issue}.crt")), &chain).unwrap();
    };
    // Have the node issue the two certificates that the test then configures.
    let [first, second] = ["first", "second"].map(|issue| {
        let made = fingerprint(&["open", "--host", &format!("{issue}.example")]);
        for ending in ["crt", "key"] {
            let own = world.file("a").join(format!("etc/https.{ending}"));
            std::fs::copy(own, world.file(&format!("{issue}.{ending}"))).unwrap();
        }
        made
    });
    assert_ne!(first, second);
    let named = [
        "open",
        "--certificate",
        chain.to_str().unwrap(),
        "--key",
        key.to_str().unwrap(),
    ];
    let missing = world.run("a", &[&["access"], &named[..]].concat());
    assert_eq!(missing.code, 15, "{missing:?}");
    world.run("a", &["access", "close"]).done();
    install("first");
    assert_eq!(fingerprint(&named), first);
    install("second");
    // `request` trusts the node's own certificate file, which now holds the second certificate.
    until("the renewed certificate", || {
        std::thread::sleep(std::time::Duration::from_millis(200));
        (send(&mut request(&world, "a", "/v1/status")).status == 401).then_some(())
    });
    assert_eq!(fingerprint(&["list"]), second);
    assert_eq!(
        send(request(&world, "a", "/v1/status").args(["--header", "Host: second.example"])).status,
        401
    );
}
