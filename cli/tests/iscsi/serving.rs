//! `qctl target serve`, and the errors for invalid URLs.

use super::world::{Disk, Hosts, Kind, RunningProcess, tgtadm};
use nix::sys::signal::Signal;
use serde_json::Value;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;

/// Runs `disk show` and returns its exit code and error message.
fn show(disk: &Disk, url: &str, extra: &[&str]) -> (Option<i32>, String) {
    let mut args = vec!["disk", "show", url];
    args.extend(extra);
    let (code, document, printed) = disk.hosts.run(1, &args);
    let message = document["error"]["message"].as_str().unwrap_or(&printed);
    (code, message.to_owned())
}

#[test]
fn each_url_error_has_its_own_message_and_code() {
    let disk = Disk::serve_with_qctl(&[]);
    let (portal, name) = disk.url["iscsi://".len()..].split_once('/').unwrap();
    let name = name.strip_suffix("/0").unwrap();
    let closed = {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        listener.local_addr().unwrap()
    };
    for (url, code, word) in [
        (
            format!("iscsi://{portal}/iqn.other/0"),
            105,
            "no target iqn.other",
        ),
        (
            format!("iscsi://{portal}/{name}/5"),
            105,
            "no logical unit 5",
        ),
        (format!("iscsi://{closed}/{name}/0"), 35, "refused"),
        (
            format!("iscsi://no-such-host.invalid/{name}/0"),
            35,
            "no-such-host.invalid",
        ),
        (
            format!("iscsi://me%secret@{portal}/{name}/0"),
            1,
            "--chap-file",
        ),
        (format!("iscsi://me@{portal}/{name}/0"), 1, "needs a secret"),
        (format!("iscsi://{portal}/{name}"), 1, "/LUN"),
    ] {
        let (actual_code, printed) = show(&disk, &url, &[]);
        assert_eq!(actual_code, Some(code), "{url}: {printed}");
        assert!(printed.contains(word), "{url}: {printed}");
        assert!(!printed.contains("%secret"), "{printed}");
    }
    assert_eq!(show(&disk, &disk.url, &[]).0, Some(0));
}

#[test]
fn no_command_repeats_a_password() {
    let hosts = Hosts::new();
    for url in [
        "iscsi://me%a/hush@127.0.0.1:1/iqn.a/0",
        "iser://me:hush@127.0.0.1:1/iqn.a/0",
        "iscsi://127.0.0.1:1/iqn.a/0?target_user=it&target_password=hush",
    ] {
        let log = format!("--log={url}");
        for line in [
            &["disk", "show", url][..],
            &["disk", "show", "--", url],
            &["disk", "pr", "keys", url, url],
            &["disk", "hand-over", url],
            &["arbitrate", "/dev/null", &log, "--", "true"],
            &["no-such-command", url],
        ] {
            let (code, document, stderr) = hosts.run(1, line);
            let printed = format!("{document} {stderr}");
            assert_eq!(code, Some(1), "{line:?}: {printed}");
            assert!(printed.contains("--chap-file"), "{line:?}: {printed}");
            assert!(!printed.contains("hush"), "{line:?}: {printed}");
        }
    }
}

#[test]
fn the_arguments_of_a_supervised_command_may_have_a_password() {
    let url = "iscsi://me%hush@127.0.0.1:1/iqn.a/0";
    let (_, document, stderr) = Hosts::new().run(1, &["arbitrate", "/dev/null", "--", "true", url]);
    let printed = format!("{document} {stderr}");
    assert!(printed.contains("/dev/null"), "{printed}");
}

#[test]
fn names_may_have_capitals_and_underscores() {
    let initiator = "iqn.2026-01.test:Host_1";
    let disk = Disk::serve_with_qctl(&["--allow", initiator]);
    let pr = |initiator: &str, words: &[&str]| {
        let line = [&["--initiator", initiator, "disk", "pr"], words].concat();
        let (code, document, stderr) = disk.hosts.run(1, &line);
        assert_eq!(code, Some(0), "{line:?}: {document} {stderr}");
    };
    let (start, end) = disk.url.rsplit_once(':').unwrap();
    let url = format!("{start}:{}", end.to_uppercase());
    pr(initiator, &["register", &url, "--key=0xa"]);
    // Without --key, the host must recognise its own registration.
    pr(initiator, &["reserve", &url, "--type=we"]);
    let escaped = format!("{start}%3A{end}");
    pr(&initiator.to_lowercase(), &["release", &escaped]);
}

#[test]
#[ignore = "needs tgtd; `.ci/run` runs it"]
fn tgt_accepts_chap_and_a_name_with_capitals() {
    let disk = Disk::new(Kind::Tgt);
    for (account, direction) in [("node", ""), ("disk", " --outgoing")] {
        let user = format!("--mode account --user {account}");
        assert!(tgtadm(
            &disk.hosts,
            &format!("--op new {user} --password secret-of-{account}")
        ));
        assert!(tgtadm(
            &disk.hosts,
            &format!("--op bind {user} --tid 1{direction}")
        ));
    }
    for (secrets, expected) in [
        ("initiator node secret-of-node\n", 0),
        (
            "initiator node secret-of-node\ntarget disk secret-of-disk\n",
            0,
        ),
        ("initiator node secret-of-disk\n", 15),
    ] {
        let path = disk.hosts.file("chap");
        std::fs::write(&path, secrets).unwrap();
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600)).unwrap();
        let option = format!("--chap-file={}", path.display());
        let (code, printed) = show(&disk, &disk.url, &[&option]);
        assert_eq!(code, Some(expected), "{secrets}: {printed}");
    }
}

#[test]
fn disk_size_is_shown_without_a_kernel_device() {
    let disk = Disk::serve_with_qctl(&[]);
    let (code, document, printed) = disk.hosts.run(1, &["disk", "show", &disk.url]);
    assert_eq!(code, Some(0), "{document} {printed}");
    assert_eq!(document["disk"]["block_bytes"], 512);
    assert_eq!(document["disk"]["size_bytes"], 8 << 20);
}

#[test]
fn chap_requires_the_correct_secret() {
    let hosts = Hosts::new();
    let secrets = |name: &str, text: &str, mode| {
        let path = hosts.file(name);
        std::fs::write(&path, text).unwrap();
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(mode)).unwrap();
        format!("--chap-file={}", path.display())
    };
    let right = secrets(
        "right",
        "initiator me my-long-secret\ntarget disk its-own-secret\n",
        0o600,
    );
    let wrong = secrets("wrong", "initiator me no-long-secret\n", 0o600);
    let open = secrets("open", "initiator me my-long-secret\n", 0o644);
    let liar = secrets(
        "liar",
        "initiator me my-long-secret\ntarget disk no-such-secret\n",
        0o600,
    );
    let fifo = secrets("fifo", "", 0o600);
    let path = fifo.trim_start_matches("--chap-file=");
    std::fs::remove_file(path).unwrap();
    nix::unistd::mkfifo(path, nix::sys::stat::Mode::S_IRWXU).unwrap();
    let disk = Disk::serve_with_qctl(&[&right]);
    for (file, code, word) in [
        (Some(&right), 0, ""),
        (None, 15, "CHAP is required"),
        (Some(&wrong), 15, "wrong CHAP name or secret"),
        (Some(&liar), 15, "may be an impostor"),
        (Some(&open), 15, "chmod 600"),
        (Some(&fifo), 15, "is not a regular file"),
    ] {
        let extra: Vec<&str> = file.map(String::as_str).into_iter().collect();
        let (actual_code, printed) = show(&disk, &disk.url, &extra);
        assert_eq!(actual_code, Some(code), "{file:?}: {printed}");
        assert!(printed.contains(word), "{file:?}: {printed}");
        assert!(!printed.contains("long-secret"), "{printed}");
    }
}

#[test]
fn only_allowed_initiators_can_log_in() {
    let disk = Disk::serve_with_qctl(&["--allow=iqn.2026-01.test:host-1"]);
    assert_eq!(show(&disk, &disk.url, &[]).0, Some(0));
    let (code, document, _) = disk.hosts.run(2, &["disk", "show", &disk.url]);
    assert_eq!(code, Some(15));
    let message = document["error"]["message"].as_str().unwrap();
    assert!(message.contains("not authorised"), "{message}");
}

#[test]
fn registrations_with_aptpl_survive_the_target_and_the_others_do_not() {
    let hosts = Hosts::new();
    let file = format!("--file={}", hosts.file("disk").display());
    let serve = |port: &str| {
        let listen = format!("--listen=127.0.0.1:{port}");
        let args = ["target", "serve", "--size=8MiB", &file, &listen];
        let mut server = RunningProcess::spawn(hosts.qctl(0, &args));
        let url = server.until_listening();
        (server, url)
    };
    let keys = |url: &str| {
        let (code, document, printed) = hosts.run(2, &["disk", "pr", "keys", url]);
        assert_eq!(code, Some(0), "{printed}");
        document.to_string()
    };
    for (aptpl, survives) in [(false, false), (true, true)] {
        let (mut server, url) = serve("0");
        let mut register = vec!["disk", "pr", "register", &url];
        register.extend(["--key=0xabc", "--ignore-existing"]);
        register.extend((!aptpl).then_some("--no-aptpl"));
        let (code, document, printed) = hosts.run(1, &register);
        assert_eq!(code, Some(0), "{document} {printed}");
        assert!(keys(&url).contains("abc"));
        server.signal(Signal::SIGTERM);
        assert_eq!(server.wait_for_exit().0, Some(0));
        let (_server, url) = serve("0");
        assert_eq!(keys(&url).contains("abc"), survives, "{aptpl}");
    }
}

#[test]
fn a_network_address_needs_chap_or_consent() {
    let hosts = Hosts::new();
    let file = format!("--file={}", hosts.file("disk").display());
    let args = [
        "target",
        "serve",
        "--size=8MiB",
        &file,
        "--listen=0.0.0.0:0",
    ];
    let (_, document, _) = hosts.run(0, &args);
    assert!(
        document["error"]
            .to_string()
            .contains("--accept-no-authentication"),
        "{document}"
    );
    assert!(!hosts.file("disk").exists());
}

#[test]
fn another_user_is_admitted_only_with_consent() {
    if !nix::unistd::geteuid().is_root() {
        return test_support::skip("it needs root");
    }
    for (options, is_admitted) in [(&[][..], false), (&["--accept-no-authentication"], true)] {
        let disk = Disk::serve_with_qctl(options);
        let inquire = |uid| {
            let mut command = std::process::Command::new("iscsi-inq");
            command
                .arg(&disk.url)
                .uid(uid)
                .output()
                .unwrap()
                .status
                .success()
        };
        assert_eq!((inquire(0), inquire(65534)), (true, is_admitted));
    }
}

#[test]
fn file_cannot_be_served_twice() {
    let disk = Disk::serve_with_qctl(&[]);
    let file = format!("--file={}", disk.hosts.file("disk").display());
    let serve = |size: &str| {
        let args = ["target", "serve", &file, size, "--listen=127.0.0.1:0"];
        let (code, document, _) = disk.hosts.run(0, &args);
        let message = document["error"]["message"].as_str().unwrap().to_owned();
        (code, message)
    };
    let (code, message) = serve("--size=8MiB");
    assert_eq!(code, Some(15));
    assert!(
        message.contains("already being served by another process"),
        "{message}"
    );
}

#[test]
fn target_output_matches_its_schema() {
    let hosts = Hosts::new();
    let file = format!("--file={}", hosts.file("disk").display());
    let args = [
        "target",
        "serve",
        &file,
        "--size=8MiB",
        "--listen=127.0.0.1:0",
    ];
    let mut server = RunningProcess::spawn(hosts.qctl(0, &args));
    let listening = server.until("listening");
    let (_, schema, _) = hosts.run(0, &["schema", "target-serve"]);
    let schema: Value = schema;
    if let Err(error) = jsonschema::validate(&schema, &listening) {
        panic!("{listening}: {error}");
    }
}
