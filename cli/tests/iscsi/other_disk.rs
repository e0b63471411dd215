//! A name that leads to another disk than when this host last contended.

use super::world::{Hosts, RunningProcess};
use crate::lateness::retry_if_late;

/// The serial number of a disk that has no WWID.
const NAMELESS: &str = "nameless";

/// Serves a disk with this serial number, and returns its URL. The server ends with its handle.
fn serve(hosts: &Hosts, serial: &str, portal: &str) -> (RunningProcess, String) {
    let mut serve = hosts.qctl(0, &["target", "serve", "--size=8MiB"]);
    serve.args((serial == NAMELESS).then_some("--behaviour=no-wwid"));
    serve.arg(format!("--file={}", hosts.file(serial).display()));
    serve.args(["--serial", serial, "--listen", portal]);
    let mut server = RunningProcess::spawn(serve);
    let url = server.until_listening();
    (server, url)
}

#[test]
#[ignore = "slow"]
fn another_disk_is_refused_until_its_whole_wwid_is_typed() {
    retry_if_late(|| {
        let hosts = Hosts::new();
        let (first, url) = serve(&hosts, "first", "127.0.0.1:0");
        let portal = url.split('/').nth(2).unwrap();
        let arbitrate = |options: &[&str]| {
            let mut qctl = hosts.qctl(1, &["arbitrate", "--node=1", &url]);
            qctl.env("QCTL_HOST_FILES", hosts.file("host"));
            qctl.args(options).args(["--", "sh", "-c", "exit 7"]);
            RunningProcess::spawn(qctl).wait_for_exit()
        };
        let wwid = || {
            let (code, shown, errors) = hosts.run(1, &["disk", "show", &url]);
            assert_eq!(code, Some(0), "inspection is exempt: {errors}");
            shown["disk"]["wwid"].as_str().unwrap().to_owned()
        };
        assert_eq!(arbitrate(&[]).0, Some(7));
        let old = wwid();
        drop(first);

        let (second, _) = serve(&hosts, "second", portal);
        let new = wwid();
        let (code, printed) = arbitrate(&[]);
        assert_eq!(code, Some(107), "{printed}");
        assert!(printed.contains(&format!("the disk {old} is")), "{printed}");
        assert_eq!(arbitrate(&["--wwid", &new[..8]]).0, Some(107));
        assert_eq!(arbitrate(&["--wwid", &old]).0, Some(107));
        assert_eq!(arbitrate(&["--cluster=other"]).0, Some(7));
        assert_eq!(arbitrate(&[]).0, Some(107));
        assert_eq!(arbitrate(&["--wwid", &new]).0, Some(7));
        assert_eq!(arbitrate(&[]).0, Some(7));
        drop(second);

        let first_again = serve(&hosts, "first", portal);
        assert_eq!(arbitrate(&[]).0, Some(107));
        for prefix in ["3", "wwn-0x"] {
            let spelt = format!("{prefix}{}", old.strip_prefix("naa.").unwrap());
            assert_eq!(arbitrate(&["--wwid", &spelt]).0, Some(7));
        }
        drop(first_again);

        let _nameless = serve(&hosts, NAMELESS, portal);
        let (code, printed) = arbitrate(&[]);
        assert_eq!(code, Some(107), "{printed}");
        let (_, record) = printed.split_once("on purpose, delete ").unwrap();
        std::fs::remove_file(record.split(['"', '\n']).next().unwrap()).unwrap();
        assert_eq!(arbitrate(&[]).0, Some(7));
    });
}
