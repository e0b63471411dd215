//! What each right allows a token to request, read and occupy.

use crate::curl::send;
use crate::fixtures::access::{grant_token, open_https_access, post, request, with_token};
use crate::world::{World, until};
use quorum_api::requests::{Method, ROUTES};
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::net::UnixStream;
use std::process::{ChildStdout, Command, Stdio};
use test_support::KilledOnDrop;

/// A streamed response, which is closed when dropped.
struct Stream {
    _curl: KilledOnDrop,
    output: BufReader<ChildStdout>,
}

impl Stream {
    fn open(mut curl: Command) -> Self {
        curl.args(["--no-buffer", "--max-time", "300"]);
        let mut _curl = KilledOnDrop(curl.stdout(Stdio::piped()).spawn().unwrap());
        let output = BufReader::new(_curl.stdout.take().unwrap());
        Self { _curl, output }
    }

    fn next(&mut self) -> Value {
        let mut line = String::new();
        self.output.read_line(&mut line).unwrap();
        serde_json::from_str(&line).unwrap()
    }
}

/// Opens access, and returns a `look`, an `operate` and an `administer` token.
fn tokens(world: &World) -> [String; 3] {
    open_https_access(world, &["a"]);
    ["look", "operate", "administer"].map(|may| grant_token(world, &[may, "--may", may]))
}

#[test]
fn only_an_administer_token_reads_the_secrets_of_applications() {
    const KEY: &str = "apps/shop/password";
    const HIDDEN: &str = "(only root sees this)";
    let world = World::cluster(&["a"]);
    world.create_workload("a", "web").done();
    let tokens = tokens(&world);
    let set = |value: &str| {
        let line = format!("config set {KEY}={value} apps/shop/limit=5");
        world.run_line("a", &line).done()
    };
    for (token, values) in tokens
        .iter()
        .zip([[HIDDEN; 2], [HIDDEN; 2], ["hunter1", "hunter2"]])
    {
        let to = |path: &str| with_token(&world, token, path);
        let position = set("hunter1")["position"].as_str().unwrap().to_owned();
        let read = send(&mut to(&format!("/v1/config?below={KEY}"))).expect_status(200);
        assert_eq!(read[KEY], values[0]);
        let mut watch = Stream::open(to("/v1/config/watch?below=apps"));
        assert_eq!(
            watch.next()["set"],
            json!({ KEY: values[0], "apps/shop/limit": "5" })
        );
        set("hunter2");
        assert_eq!(watch.next()["set"][KEY], values[1]);
        let mut resumed =
            Stream::open(to(&format!("/v1/config/watch?below=apps&after={position}")));
        assert_eq!(resumed.next()["set"][KEY], values[1]);
    }

    // `operate` includes `look`. Send every other read, and every change as a dry run.
    let mut served = Vec::new();
    for route in ROUTES.iter().filter(|route| route.path != "/config/watch") {
        let path = route
            .path
            .replace("{group}", "web")
            .replace("{resource}", "service")
            .replace("{node}", "a")
            .replace(['{', '}'], "");
        let to = |prefix: &str| with_token(&world, &tokens[1], &format!("{prefix}{path}"));
        let response = if route.name == "SetWatchdog" {
            let device = format!("emu:{}", world.file("device").display());
            post(to("/v1/dry-run"), &json!({ "device": device }).to_string())
        } else if route.method == Method::Post {
            post(to("/v1/dry-run"), "{}")
        } else {
            send(&mut to("/v1"))
        };
        assert!(
            response.status != 0 && !response.text.contains("hunter"),
            "{path}: {response:?}"
        );
        served.extend((response.status == 200).then_some(route.name));
    }
    for name in ["GetConfig", "GetEvents", "GetStatus", "StopGroup"] {
        assert!(served.contains(&name), "{name}: {served:?}");
    }
    assert!(!served.contains(&"ExportConfig"));
}

#[test]
fn viewers_cannot_use_up_the_streams_of_administrators() {
    let world = World::cluster(&["a"]);
    let [look, operate, administer] = tokens(&world);
    let follow = |token: &str| {
        let mut stream = Stream::open(with_token(&world, token, "/v1/events?follow=true"));
        stream.next()["number"].is_u64().then_some(stream)
    };
    let mut viewers: Vec<_> = std::iter::from_fn(|| follow(&look)).collect();
    assert_eq!(viewers.len(), 32);
    send(&mut with_token(&world, &operate, "/v1/events")).expect_status(503);
    let administrators: Vec<_> = std::iter::from_fn(|| follow(&administer)).collect();
    assert_eq!(administrators.len(), 8);
    send(&mut with_token(&world, &look, "/v1/status")).expect_status(200);
    viewers.pop();
    until("a closed stream to be free again", || follow(&look));
}

#[test]
fn a_client_that_sends_all_of_an_oversized_body_gets_the_refusal() {
    let world = World::cluster(&["a"]);
    let mut socket = UnixStream::connect(world.file("a").join("run/qctl.sock")).unwrap();
    let body = vec![b' '; 9 << 20];
    let head = "POST /v1/config HTTP/1.1\r\nHost: qctl\r\nContent-Length";
    write!(socket, "{head}: {}\r\n\r\n", body.len()).unwrap();
    socket.write_all(&body).unwrap();
    let mut response = String::new();
    socket.read_to_string(&mut response).unwrap();
    assert!(response.starts_with("HTTP/1.1 413 "), "{response}");
}

#[test]
fn an_idle_connection_is_closed_but_a_quiet_watch_stays() {
    let world = World::cluster(&["a"]);
    let connect = || {
        let socket = UnixStream::connect(world.file("a").join("run/qctl.sock")).unwrap();
        socket
            .set_read_timeout(Some(std::time::Duration::from_secs(120)))
            .unwrap();
        socket
    };
    let mut watch = connect();
    write!(
        watch,
        "GET /v1/config/watch?below=apps HTTP/1.1\r\nHost: qctl\r\n\r\n"
    )
    .unwrap();
    let mut lines = BufReader::new(watch).lines().map(Result::unwrap);
    assert_eq!(lines.next().unwrap(), "HTTP/1.1 200 OK");
    connect().read_to_end(&mut Vec::new()).unwrap();
    world.run_line("a", "config set apps/late=yes").done();
    assert!(lines.any(|line| line.contains("apps/late")));
}

#[test]
fn metrics_need_a_token_and_stay_json_unless_prometheus_asks() {
    let world = World::cluster(&["a"]);
    world.create_workload("a", "web").done();
    let [look, ..] = tokens(&world);
    send(&mut request(&world, "a", "/metrics")).expect_status(401);
    let get = |path, accept| send(with_token(&world, &look, path).args(["--header", accept]));
    let json = get("/v1/metrics", "Accept: application/json, text/plain, */*");
    assert_eq!(json.expect_status(200)["groups"], json!({ "online": 1 }));
    for page in [
        get("/metrics", "Accept: */*"),
        get(
            "/v1/metrics",
            "Accept: text/plain;version=0.0.4;q=0.5,*/*;q=0.1",
        ),
    ] {
        for sample in [
            r#"qctl_groups{state="online"} 1"#,
            r#"qctl_group_state{cluster="alpha",group="web",state="online"} 1"#,
            r#"qctl_node_groups{cluster="alpha",node="a"} 1"#,
            r#",state="current"} 1"#,
        ] {
            assert!(page.text.contains(sample), "{sample}: {}", page.text);
        }
    }
}
