//! Plants a distinct marker in every place that can hold a secret, and looks for them everywhere.

use crate::curl::unix_socket_request;
use crate::fixtures::access::{grant_token, open_https_access, with_token};
use crate::fixtures::secrets::{files_with, set};
use crate::fixtures::witness::{join_witness, two_nodes, wait_for_voters};
use crate::namespace::shell;
use crate::world::{World, until};
use nix::sched::{CloneFlags, unshare};
use nix::sys::socket::sockopt::RcvBufForce;
use nix::sys::socket::{AddressFamily, SockFlag, SockProtocol, SockType, setsockopt, socket};
use quorum_api::requests::{Method, ROUTES};
use std::fs;
use std::io::Read;
use std::net::UdpSocket;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::{Arc, Mutex};

const STRANGER: u32 = 65533;
const SERVICE_USER: u32 = 65534;

/// The markers that no quorum disk may have. It has the others, which are not known to be secret.
const PRIVATE: [&str; 4] = ["secret", "file", "apps", "alertpassword"];

/// A resource type that repeats its secrets when it fails.
const TALKER: &str = r#"#!/bin/sh
case $2 in
describe) echo '{"description": {"about": "", "parameters": [{"name": "pass", "about": ""}]}}' ;;
start) echo "no login with $PW or MARKapps" >&2; exit 1 ;;
check) exit 7 ;;
esac
"#;

fn plant(world: &World) {
    set(world, "a", "db", "MARKsecret").done();
    let (key, agent) = (world.file("key"), world.file("agent"));
    fs::write(&key, "MARKfile").unwrap();
    fs::set_permissions(&key, PermissionsExt::from_mode(0o600)).unwrap();
    fs::write(&agent, "#!/bin/sh\nexit 1\n").unwrap();
    fs::set_permissions(&agent, PermissionsExt::from_mode(0o755)).unwrap();
    let talker = world.file("talker");
    fs::write(&talker, TALKER).unwrap();
    fs::set_permissions(&talker, PermissionsExt::from_mode(0o755)).unwrap();
    let (key, agent, talker) = (key.display(), agent.display(), talker.display());
    for line in [
        "config set apps/shop/password=MARKapps apps/shop/limit=7",
        &format!("config set alerts/chat/program={agent} alerts/chat/to=http://127.0.0.1:1/MARKto"),
        "config set alerts/chat/parameters/password=MARKalertpassword alerts/chat/parameters/k=MARKalert",
        &format!("config set types/own/program={agent},MARKtype"),
        &format!(
            "group create shop --user {SERVICE_USER} --secret PW=db -- sh -c 'sleep 999' MARKcommand"
        ),
        &format!("resource follow shop.service {key}"),
        "group create url -- sleep 999",
        "group create program -- sleep 999",
    ] {
        world.run_line("a", line).done();
    }
    // What these start fails, so that their messages are searched too.
    for line in [
        "resource set url.service check=http://127.0.0.1:1/up?key=MARKurl check_text=MARKtext --wait 0",
        "resource set program.service 'check=false MARKcheck' check_interval_s=1 --wait 0",
        "group create failing --wait 0 -- false MARKfailing",
        "group create absent --wait 0 -- /nonexistent MARKabsent",
        "group create typo --wait 0 --check 'PW=MARKcheckvariable true' -- '/nonexistent MARKword'",
        "group create talks -- sleep 999",
        &format!(
            "resource add talks.it program 'command={talker} MARKargument' pass=MARKapps \
             use_secrets=PW=db --wait 0"
        ),
        "roll start --yes --detach --check 'true MARKrollcheck' -- false MARKroll",
    ] {
        world.run_line("a", line).done();
    }
    until("the file to be stored", || {
        files_with(&world.file("b/state/database"), "MARKfile").pop()
    });
}

/// Returns the answers to all reads that need no argument.
fn read_everything(request: impl Fn(&str) -> Command) -> String {
    let reads = ROUTES
        .iter()
        .filter(|it| it.method != Method::Post && !it.path.contains('{'));
    let answers = reads.map(|route| {
        let mut curl = request(&format!("/v1{}", route.path));
        // A watch never ends.
        curl.args((route.method == Method::Stream).then_some("--max-time=2"));
        String::from_utf8_lossy(&curl.output().unwrap().stdout).into_owned()
    });
    answers.collect()
}

/// Moves this thread into a network namespace of its own, and records the traffic there.
fn capture_traffic() -> Arc<Mutex<Vec<u8>>> {
    unshare(CloneFlags::CLONE_NEWNET).unwrap();
    shell("ip link set lo up");
    let all = SockProtocol::EthAll;
    let tap = socket(
        AddressFamily::Packet,
        SockType::Raw,
        SockFlag::SOCK_CLOEXEC,
        all,
    )
    .unwrap();
    setsockopt(&tap, RcvBufForce, &(64 << 20)).unwrap();
    let traffic = Arc::new(Mutex::new(Vec::new()));
    let (mut tap, wanted) = (fs::File::from(tap), Arc::downgrade(&traffic));
    std::thread::spawn(move || {
        let mut frame = vec![0; 1 << 17];
        while let (Ok(length), Some(traffic)) = (tap.read(&mut frame), wanted.upgrade()) {
            traffic.lock().unwrap().extend(&frame[..length]);
        }
    });
    traffic
}

fn markers_in(text: &str) -> Vec<&str> {
    let context = |(at, _)| text.get(at - 60.min(at)..(at + 20).min(text.len()));
    text.match_indices("MARK").filter_map(context).collect()
}

#[test]
fn no_secret_reaches_a_user_a_token_the_report_the_network_or_a_quorum_disk() {
    if !nix::unistd::geteuid().is_root() {
        return test_support::skip("it needs root");
    }
    let traffic = capture_traffic();
    let world = two_nodes();
    join_witness(&world, "c", &world.invite("a", &["--witness"])).done();
    wait_for_voters(&world, "a", &["a", "b", "c"]);
    let token = grant_token(&world, &["wall", "--may=operate"]);
    open_https_access(&world, &["a"]);
    plant(&world);
    world.wait_for_event("a", "roll");
    until("a program to fail", || {
        world
            .text("a", "why talks")
            .contains("talker")
            .then_some(())
    });
    until("a check to fail", || {
        let why = world.text("a", "why program");
        why.contains("health check").then_some(())
    });

    let as_user = |uid| {
        read_everything(|path| {
            let mut curl = unix_socket_request(&world, "a", path);
            curl.uid(uid).gid(uid);
            curl
        })
    };
    let mut grep = Command::new("grep");
    grep.args(["-rsah", "-e", "MARK", "-e", "alpha"])
        .args(["a", "b", "c"].map(|it| world.file(it)));
    let files = grep.uid(STRANGER).gid(STRANGER).output().unwrap().stdout;
    let places = [
        ("a user's answers", as_user(STRANGER)),
        (
            "a user's files",
            String::from_utf8_lossy(&files).into_owned(),
        ),
        (
            "a token's answers",
            read_everything(|path| with_token(&world, &token, path)),
        ),
        ("the report", world.text("a", "cluster report -")),
    ];
    for (place, text) in &places {
        assert!(text.contains("alpha"), "{place}: {text}");
        assert_eq!(markers_in(text), [""; 0], "{place}");
    }
    assert!(places[0].1.contains(r#""apps/shop/limit":"7""#));
    let of_service = as_user(SERVICE_USER);
    assert!(of_service.contains("MARKapps") && !of_service.contains("MARKcommand"));
    let of_root = as_user(0);
    for marker in [
        "apps", "command", "url", "text", "check", "roll", "to", "type", "alert",
    ] {
        assert!(
            of_root.contains(&format!("MARK{marker}")),
            "{marker} was not planted"
        );
    }

    // The capture must see plain text, and all that was sent before it.
    let probe = UdpSocket::bind("127.0.0.1:0").unwrap();
    probe
        .send_to(b"end of test", probe.local_addr().unwrap())
        .unwrap();
    let traffic = until("the capture to be complete", || {
        let traffic = String::from_utf8_lossy(&traffic.lock().unwrap()).into_owned();
        traffic.contains("end of test").then_some(traffic)
    });
    assert!(!traffic.contains("MARK"), "{:?}", markers_in(&traffic));

    for disk in ["a/state/quorum-disk", "b/state/quorum-disk", "c"].map(|it| world.file(it)) {
        until("the change", || {
            files_with(&disk, "resources/service/files").pop()
        });
        for marker in PRIVATE {
            assert!(
                files_with(&disk, &format!("MARK{marker}")).is_empty(),
                "{marker}"
            );
        }
    }
}
