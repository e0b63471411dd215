//! Tests the `/v1` API against its OpenAPI description.

use crate::curl::{send, unix_socket_request};
use crate::fixtures::http::{first_line, get};
use crate::world::{World, until};
use nix::sys::signal::{Signal, kill};
use serde_json::{Value, json};

/// Asserts that `document` matches `schema`, resolving references in `description`.
#[track_caller]
fn assert_matches_schema(description: &Value, schema: &Value, document: &Value, what: &str) {
    let whole = json!({ "allOf": [schema], "components": description["components"] });
    let validator = jsonschema::draft202012::new(&whole).unwrap();
    let errors: Vec<String> = validator
        .iter_errors(document)
        .map(|why| why.to_string())
        .collect();
    assert!(errors.is_empty(), "{what}: {errors:?}\n{document}");
}

/// Builds a minimal value that matches `schema`, using names from the test cluster.
fn sample(description: &Value, name: &str, schema: &Value) -> Value {
    if let Some(reference) = schema["$ref"].as_str() {
        return sample(
            description,
            name,
            description.pointer(&reference[1..]).unwrap(),
        );
    }
    if let Some(first) = schema["oneOf"].get(0) {
        return sample(description, name, first);
    }
    if let Some(word) = schema.get("const").or_else(|| schema["enum"].get(0)) {
        return word.clone();
    }
    match (schema["type"].as_str(), name) {
        (Some("object"), _) => {
            let names = schema["required"].as_array().into_iter().flatten();
            let names = names.map(|name| name.as_str().unwrap());
            names
                .map(|name| (name, sample(description, name, &schema["properties"][name])))
                .collect()
        }
        (Some("array"), _) => json!([sample(description, name, &schema["items"])]),
        (Some("integer"), _) => json!(1),
        (Some("boolean"), _) => json!(false),
        (_, "group") => json!("web"),
        (_, "host") => json!("192.0.2.50"),
        (_, "node") => json!("a"),
        (_, "network") => json!("lan"),
        (_, "sha256") => json!("0".repeat(64)),
        _ => json!("sample"),
    }
}

#[test]
fn every_documented_request_is_understood_and_answered_as_described() {
    let world = World::cluster(&["a"]);
    world.create_workload("a", "web").done();
    world
        .run("a", &["network", "add", "lan", "192.0.2.0/24"])
        .done();
    let description = get(&world, "/v1/openapi.json").expect_status(200);
    let mut operations = Vec::new();
    for (path, methods) in description["paths"].as_object().unwrap() {
        let methods = methods.as_object().unwrap().iter();
        operations.extend(methods.map(|(method, operation)| (path, method, operation)));
    }
    assert_eq!(operations.len(), quorum_api::requests::ROUTES.len());
    // Send reads first, then changes, and finally the request that restarts the service.
    operations.sort_by_key(|(path, method, _)| (*path == "/v1/cluster/seat", *method));
    let (mut done, service) = (0, world.service("a").unwrap());
    for (form, method, operation) in operations {
        let what = format!("{method} {form}");
        assert_ne!(operation["summary"], "", "{what} has no description");
        let mut path = format!("{form}?");
        let parameters = operation["parameters"].as_array().unwrap().iter();
        for parameter in parameters.filter(|one| one["required"] == true) {
            let name = parameter["name"].as_str().unwrap();
            let value = sample(&description, name, &parameter["schema"])
                .to_string()
                .replace('"', "");
            path = match parameter["in"].as_str() {
                Some("path") => path.replace(&format!("{{{name}}}"), &value),
                _ => format!("{path}{name}={value}&"),
            };
        }
        let content = &operation["responses"]["200"]["content"];
        if let Some(stream) = content.get("application/jsonl") {
            assert_matches_schema(
                &description,
                &stream["schema"],
                &first_line(&world, &path),
                &what,
            );
            continue;
        }
        let mut request = unix_socket_request(&world, "a", &path);
        if method == "post" {
            let schema = &operation["requestBody"]["content"]["application/json"]["schema"];
            let mut body = sample(&description, "", schema);
            if schema["properties"].get("at_once").is_some() {
                body["at_once"] = true.into();
            }
            match form.as_str() {
                // These requests would break the test cluster. Give them a stale `if` condition, so
                // that the owner parses them but then refuses them.
                "/v1/nodes/{node}/leave" | "/v1/cluster/disk" | "/v1/cluster/disks" => {
                    body["if"] = "1.1".into();
                }
                // The default is the real device of the machine that runs the test.
                "/v1/nodes/{node}/watchdog/set" => {
                    let device = world.file("device");
                    std::fs::write(&device, "0").unwrap();
                    body["device"] = format!("emu:{}", device.display()).into();
                }
                // A cluster of one node has no peer to look for, so nothing is sent there.
                "/v1/cluster/peer" => body["address"] = "127.0.0.1:1".into(),
                "/v1/cluster/seat" => {
                    let seat = std::fs::read(world.file("a").join("state/seat.json")).unwrap();
                    body["seat"] = serde_json::from_slice(&seat).unwrap();
                }
                _ => {}
            }
            assert_matches_schema(&description, schema, &body, &what);
            request.args(["--data", &body.to_string()]);
        }
        let answer = send(&mut request);
        let response = &operation["responses"][answer.status.to_string()];
        let shared = response["$ref"]
            .as_str()
            .and_then(|to| description.pointer(&to[1..]));
        let schema = &shared.unwrap_or(response)["content"]["application/json"]["schema"];
        assert!(
            !schema.is_null() && *schema != json!({}),
            "{what}: status {} is not described",
            answer.status
        );
        assert_matches_schema(
            &description,
            schema,
            &answer.expect_status(answer.status),
            &what,
        );
        let is_misread = [
            "invalid request",
            "unknown request path",
            "nothing to change at",
        ]
        .iter()
        .any(|words| answer.status != 200 && answer.text.contains(words));
        assert!(!is_misread && answer.status < 500, "{what}: {answer:?}");
        done += usize::from(answer.status == 200);
    }
    // Kill the service explicitly. `World` finds a service through its socket, and a restarting
    // service has no socket.
    kill(service, Signal::SIGKILL).unwrap();
    assert!(done >= 20, "only {done} requests were carried out");
}

#[test]
fn the_service_refuses_invalid_resources_and_the_group_keeps_running() {
    let world = World::cluster(&["a"]);
    world.create_workload("a", "web").done();
    let before = world.wait_for_active_instance("web");
    let key = "groups/web/resources/service/parameters/command";
    let set = "/resources/web/service/set";
    let command = |text: &str| json!({ "settings": { "command": text } });
    let group = |kind: &str| json!({ "resources": [{ "name": "main", "kind": kind }] });
    for (path, body, status, words) in [
        (set, command(""), 400, "missing parameter"),
        (set, command("sleep '600"), 400, "web.service is invalid"),
        (
            "/config",
            json!({ "entries": { key: " " } }),
            400,
            "invalid",
        ),
        (
            "/config/delete",
            json!({ "key": key }),
            400,
            "missing parameter",
        ),
        ("/groups/new", group("comand"), 404, "unknown resource type"),
        ("/groups/new", group("command"), 400, "missing parameter"),
        ("/groups/new", group("unit"), 400, "new.main is invalid"),
        (
            "/resources/web/ip/add",
            group("address"),
            400,
            "web.ip is invalid",
        ),
    ] {
        for prefix in ["", "/v1", "/v1/dry-run"] {
            let mut request = unix_socket_request(&world, "a", &format!("{prefix}{path}"));
            let refused = send(request.args(["--data", &body.to_string()])).expect_status(status);
            let message = refused["error"]["message"].as_str().unwrap();
            assert!(message.contains(words), "{prefix}{path}: {message}");
            assert_eq!(refused["error"]["outcome"], "none");
        }
    }
    assert_eq!(world.wait_for_active_instance("web"), before);
}

#[test]
fn a_cut_off_node_marks_its_reads_and_refuses_the_latest() {
    let mut world = World::cluster(&["a", "b"]);
    let read = |world: &World, query: &str| {
        let mut request = unix_socket_request(world, "b", &format!("/v1/config?below=apps{query}"));
        send(request.args(["--include", "--header", "qctl-within-ms: 3000"]))
    };
    world.run_line("a", "config set apps/n=1").done();
    let fresh = until("b to hold a lease", || {
        Some(read(&world, "")).filter(|fresh| !fresh.text.contains("qctl-stale"))
    });
    assert!(fresh.text.contains("qctl-position: "), "{fresh:?}");
    assert_eq!(read(&world, "&latest=perhaps").status, 400);

    // Node b misses a change, and then every source of that change becomes unavailable.
    world.kill_host("b");
    world.run_line("a", "config set apps/n=2").done();
    world.kill_host("a");
    let address = world.stop_disk();
    let _service = world.serve("b");
    until("b to answer", || world.service("b"));
    let stale = read(&world, "");
    assert_eq!(stale.status, 200);
    assert!(stale.text.contains("qctl-stale: true"), "{stale:?}");
    let listed = world
        .text_command("b", "config list apps")
        .output()
        .unwrap();
    assert!(listed.status.success());
    assert!(!String::from_utf8_lossy(&listed.stdout).contains("apps/n=2"));
    assert!(String::from_utf8_lossy(&listed.stderr).contains("may be out of date"));
    let refused = read(&world, "&latest=true");
    assert_eq!(refused.status, 503, "{refused:?}");

    world.restart_disk(&address);
    let latest = until("b to take over", || {
        let latest = world.run_line("b", "config get apps/n --latest");
        (latest.code != 2).then(|| latest.done())
    });
    assert_eq!(latest["values"]["apps/n"], "2");
}

#[test]
fn latest_read_on_a_member_sees_an_unawaited_change() {
    let world = World::cluster(&["a", "b"]);
    for number in 0..10 {
        let set = format!("config set apps/n={number} --wait 0");
        world.run_line("a", &set).done();
        let latest = world.run_line("b", "config get apps/n --latest").done();
        assert_eq!(latest["values"]["apps/n"], number.to_string());
    }
}
