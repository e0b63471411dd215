//! Administration over a Unix socket.

use super::Recorder;
use nix::sys::stat::{Mode, SFlag, mknod};
use quorum::service::requests::{GetEvents, MoveGroup, ReleaseGroup, StartGroup};
use quorum_api::admin::{AdminClient, AdminError, Outcome, Problem};
use quorum_service::http::{AdminServer, AdminSettings, Ask, Verb};
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;
use test_support::Scratch;

const TIMEOUT: Duration = super::TIMEOUT;

struct Service {
    _server: AdminServer,
    client: AdminClient,
    socket: PathBuf,
    _dir: Scratch,
}

fn settings(socket: PathBuf) -> AdminSettings {
    AdminSettings {
        socket,
        mode: 0o660,
        node: "b".into(),
    }
}

impl Service {
    fn new(on_ask: impl Fn(Ask) + Send + Sync + 'static) -> Self {
        let dir = Scratch::dir();
        let socket = dir.join("run/admin.sock");
        let server = AdminServer::start(settings(socket.clone()), on_ask).unwrap();
        Self {
            _server: server,
            client: AdminClient::new(&socket),
            socket,
            _dir: dir,
        }
    }
}

#[test]
fn request_arrives_intact_with_its_caller_and_gets_a_response() {
    let service = Service::new(|ask| {
        let body: Value = ask.body().unwrap();
        let answer = json!({
            "path": ask.path, "query": ask.query, "body": body, "operator": ask.who.is_operator(),
            "who": ask.who.name, "changes": ask.verb == Verb::Post,
        });
        ask.reply.answer(answer);
    });
    let query = [("since", "7.12"), ("of", "a b&c=é")];
    let answer: Value = service
        .client
        .get("/plan/node-fails/a b", &query, TIMEOUT)
        .unwrap();
    assert_eq!(answer["path"], "/plan/node-fails/a b");
    assert_eq!(answer["query"], json!({"since": "7.12", "of": "a b&c=é"}));
    assert_eq!(
        (&answer["changes"], &answer["body"]),
        (&json!(false), &Value::Null)
    );
    assert_eq!(answer["operator"], true);
    assert!(answer["who"].as_str().unwrap().ends_with("@b"), "{answer}");
    let body = json!({"move": "web"});
    let answer: Value = service.client.post("/groups/web", &body, TIMEOUT).unwrap();
    assert_eq!((&answer["changes"], &answer["body"]), (&json!(true), &body));
}

#[test]
fn a_typed_request_is_read_as_it_was_sent() {
    let service = Service::new(|ask| {
        let request = if ask.is::<MoveGroup>() {
            ask.read::<MoveGroup>().map(|request| json!(request))
        } else if ask.is::<GetEvents>() {
            ask.read::<GetEvents>().map(|request| json!(request))
        } else if ask.is::<ReleaseGroup>() {
            ask.read::<ReleaseGroup>().map(|request| json!(request))
        } else {
            Err(Problem::new(1, ask.path.clone(), ""))
        };
        match request {
            Ok(request) => ask.reply.answer(request),
            Err(problem) => ask.reply.fail(problem),
        }
    });
    let client = &service.client;
    let post = |path: &str, body: &Value| client.post::<Value>(path, body, TIMEOUT);
    // The group name in the request's path overrides the name in the request's body.
    let body = json!({ "to": "b", "group": "another", "reason": "why", "unknown": 1 });
    let moved = post("/groups/web/move", &body).unwrap();
    assert_eq!(moved, json!({ "group": "web", "to": "b" }));
    let moved = post("/groups/web/move", &Value::Null).unwrap();
    assert_eq!(moved, json!({ "group": "web", "to": null }));
    let error = post("/groups/web/release", &json!({})).unwrap_err();
    assert!(
        error.to_string().contains("missing field `node`"),
        "{error}"
    );
    assert_eq!(
        post("/groups/web", &json!({})).unwrap_err().to_string(),
        "/groups/web"
    );
    let get = |query: &[(&str, &str)]| client.get::<Value>("/events", query, TIMEOUT).unwrap();
    let after = |after: u64, follow: bool| json!({ "after": after, "follow": follow });
    assert_eq!(get(&[("after", "7"), ("follow", "")]), after(7, true));
    assert_eq!(get(&[]), after(0, false));
    let error = client.get::<Value>("/events", &[("after", "-1")], TIMEOUT);
    assert!(error.unwrap_err().to_string().contains("expected a number"));
    let group = "web/stop".to_owned();
    let error = client.ask(&StartGroup { group }, TIMEOUT).unwrap_err();
    assert!(error.to_string().contains("invalid name"), "{error}");
}

#[test]
fn the_client_works_in_an_async_task() {
    let service = Service::new(|ask| match ask.path.as_str() {
        "/events" => ask
            .reply
            .stream(|mut lines| while lines.write(&json!(2)).is_ok() {}),
        _ => ask.reply.answer(json!(1)),
    });
    let client = service.client.clone();
    let task = quorum_net::runtime::thread("application", move || async move {
        assert_eq!(client.get::<u8>("/status", &[], TIMEOUT).unwrap(), 1);
        let mut lines = client.stream("/events", &[]).unwrap();
        assert_eq!(lines.next().unwrap().unwrap(), 2);
    });
    task.unwrap().join().unwrap();
}

#[test]
fn problem_reaches_the_client_unchanged() {
    let problem = Problem::new(105, "there is no group \"web\"", "see qctl group list");
    let for_handler = problem.clone();
    let service = Service::new(move |ask| ask.reply.fail(for_handler.clone()));
    let error = service
        .client
        .get::<Value>("/status", &[], TIMEOUT)
        .unwrap_err();
    let AdminError::Problem(found) = error else {
        panic!("{error:?}");
    };
    assert_eq!(found, problem);
}

#[test]
fn unanswered_request_fails_with_an_unknown_outcome() {
    let waiting = Recorder::new();
    let kept = waiting.clone();
    let service = Service::new(move |ask| {
        if ask.path != "/groups/drop" {
            kept.push(ask);
        }
    });
    for (path, code, within) in [
        ("/groups/drop", 112, TIMEOUT),
        ("/groups/keep", 33, Duration::from_millis(50)),
    ] {
        let error = service
            .client
            .post::<Value>(path, &json!(1), within)
            .unwrap_err();
        let AdminError::Problem(problem) = error else {
            panic!("{error:?}");
        };
        assert_eq!((problem.code, problem.outcome), (code, Outcome::Unknown));
    }
    waiting.wait("the request without a sender", |asks| {
        (!asks[0].reply.is_wanted()).then_some(())
    });
}

#[test]
fn stream_delivers_each_document_and_ends_with_its_reader() {
    let ended = Recorder::new();
    let for_handler = ended.clone();
    let service = Service::new(move |ask| {
        let for_handler = for_handler.clone();
        let since: u64 = ask.query["since"].parse().unwrap();
        ask.reply.stream(move |mut lines| {
            let mut number = since;
            while lines.write(&json!({"number": number})).is_ok() {
                number += 1;
            }
            for_handler.push(());
        });
    });
    let mut lines = service.client.stream("/events", &[("since", "5")]).unwrap();
    for number in 5..2000 {
        assert_eq!(lines.next().unwrap().unwrap(), json!({"number": number}));
    }
    drop(lines);
    ended.wait_for("the end of the writer", |()| true);
}

#[test]
fn client_reports_a_missing_service_and_a_stale_socket_is_replaced() {
    let dir = Scratch::dir();
    let socket = dir.join("admin.sock");
    let client = AdminClient::new(&socket);
    let not_running = || {
        let error = client.get::<Value>("/status", &[], TIMEOUT).unwrap_err();
        assert!(matches!(error, AdminError::NotRunning(_)), "{error:?}");
    };
    not_running();
    // Create only a socket file. A real listener could be kept open by a child process that another
    // test has forked.
    mknod(&socket, SFlag::S_IFSOCK, Mode::S_IRWXU, 0).unwrap();
    assert!(socket.exists(), "as after a crash");
    not_running();
    let start = || AdminServer::start(settings(socket.clone()), |ask| ask.reply.answer(1));
    let server = start().unwrap();
    let mode = std::fs::metadata(&socket).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o660);
    assert_eq!(client.get::<u32>("/status", &[], TIMEOUT).unwrap(), 1);
    assert!(start().is_err(), "two services at one socket");
    assert_eq!(client.get::<u32>("/status", &[], TIMEOUT).unwrap(), 1);
    drop(server);
    not_running();
}

#[test]
fn requests_of_other_programs_get_clear_refusals() {
    let service = Service::new(|ask| match ask.body::<u32>() {
        Ok(number) => ask.reply.answer(number),
        Err(problem) => ask.reply.fail(problem),
    });
    let ask = |request: &str| {
        let mut stream = UnixStream::connect(&service.socket).unwrap();
        stream.write_all(request.as_bytes()).unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        answer
    };
    let end = "host: q\r\nconnection: close\r\n";
    let answer = ask(&format!(
        "POST /groups/web HTTP/1.1\r\n{end}content-length: 1\r\n\r\n7"
    ));
    assert!(
        answer.starts_with("HTTP/1.1 200") && answer.ends_with("\r\n\r\n7"),
        "{answer}"
    );
    for (request, word) in [
        (
            format!("POST /groups/web HTTP/1.1\r\n{end}content-length: 3\r\n\r\n{{\"a"),
            "invalid request",
        ),
        (
            format!("DELETE / HTTP/1.1\r\n{end}\r\n"),
            "method DELETE is not supported",
        ),
        (
            format!("GET /status?%ff=%ff&a&a=%zz HTTP/1.1\r\n{end}\r\n"),
            "HTTP/1.1 ",
        ),
        (
            format!("POST /groups/web HTTP/1.1\r\n{end}content-length: 99999999999\r\n\r\n"),
            "exceeds the limit",
        ),
        ("hello\r\n\r\n".to_owned(), "HTTP/1.1 400"),
    ] {
        let answer = ask(&request);
        assert!(answer.contains(word), "{request:?}: {answer}");
    }
}

#[test]
fn a_truncated_body_is_not_called_too_large() {
    let service = Service::new(|_| panic!("the node must not see it"));
    let mut stream = UnixStream::connect(&service.socket).unwrap();
    let request = "POST /v1/config HTTP/1.1\r\nhost: q\r\ncontent-length: 60\r\n\r\n{\"entr";
    stream.write_all(request.as_bytes()).unwrap();
    stream.shutdown(std::net::Shutdown::Write).unwrap();
    let answer = std::io::read_to_string(stream).unwrap();
    assert!(answer.starts_with("HTTP/1.1 400 "), "{answer}");
    assert!(answer.contains("body is incomplete"), "{answer}");
}

#[test]
fn a_body_with_too_many_values_does_not_reach_the_node() {
    let service = Service::new(|ask| ask.reply.answer("seen"));
    let post = |body: Value| service.client.post::<String>("/config", &body, TIMEOUT);
    assert_eq!(post(json!({"list": vec![0; 60_000]})).unwrap(), "seen");
    assert_eq!(post(json!({"text": "[{,".repeat(70_000)})).unwrap(), "seen");
    let error = post(json!({"list": vec![json!({"a": null}); 40_000]})).unwrap_err();
    assert!(error.to_string().ends_with("65536 JSON values"), "{error}");
}

#[test]
fn only_a_change_can_have_an_unknown_outcome() {
    let service = Service::new(drop);
    let outcome = |reply: Result<Value, AdminError>| match reply {
        Err(AdminError::Problem(problem)) => (problem.code, problem.outcome),
        other => panic!("{other:?}"),
    };
    let post = |path| outcome(service.client.post(path, &json!({}), TIMEOUT));
    let status = service.client.get("/status", &[], TIMEOUT);
    assert_eq!(outcome(status), (2, Outcome::None));
    assert_eq!(post("/config/plan"), (2, Outcome::None));
    assert_eq!(post("/dry-run/groups/web/stop"), (2, Outcome::None));
    assert_eq!(post("/groups/web/stop"), (112, Outcome::Unknown));
}

/// The id of an arbitrary unprivileged user.
const NOBODY_UID: u32 = 65534;

#[test]
fn idle_connections_of_another_user_leave_room_for_operators() {
    if !nix::unistd::geteuid().is_root() {
        return test_support::skip("it needs root to become another user");
    }
    let dir = Scratch::dir();
    let socket = dir.join("admin.sock");
    let settings = AdminSettings {
        mode: 0o666,
        ..settings(socket.clone())
    };
    let _server = AdminServer::start(settings, |ask| ask.reply.answer("here")).unwrap();
    let mut idle_clients = Command::new("/proc/self/exe")
        .args([
            "--exact",
            "service::admin::a_crowd",
            "--ignored",
            "--nocapture",
        ])
        .env("SOCKET", &socket)
        .uid(NOBODY_UID)
        .gid(NOBODY_UID)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let lines = BufReader::new(idle_clients.stdout.take().unwrap()).lines();
    let mut lines = lines.map_while(Result::ok);
    assert!(lines.any(|line| line.ends_with("crowded")));
    let answer: Value = AdminClient::new(&socket)
        .get("/status", &[], TIMEOUT)
        .unwrap();
    assert_eq!(answer, "here");
    // The child exits when its standard input is closed.
    drop(idle_clients.stdin.take());
    assert!(idle_clients.wait().unwrap().success());
}

#[test]
#[ignore = "the test above starts it"]
fn a_crowd() {
    let socket = std::env::var("SOCKET").unwrap();
    let connect = |_| UnixStream::connect(&socket).unwrap();
    let _forgotten: Vec<UnixStream> = (0..200).map(connect).collect();
    std::io::stdout().write_all(b"crowded\n").unwrap();
    std::io::stdin().read_to_end(&mut Vec::new()).unwrap();
}
