//! `qctl log move` with a disk that is reached over `iscsi://`.

use super::world::{Hosts, RunningProcess};

#[test]
fn a_log_does_not_move_onto_the_disk_that_its_contenders_reserve() {
    let hosts = Hosts::new();
    let (disk, log) = (hosts.file("disk"), hosts.file("log"));
    let mut serve = hosts.qctl(
        0,
        &["target", "serve", "--size=8MiB", "--listen=127.0.0.1:0"],
    );
    serve.arg("--file").arg(&disk);
    let mut server = RunningProcess::spawn(serve);
    let url = server.until_listening();
    let log = log.to_str().unwrap();
    let create = ["log", "create", log, "--size=4MiB", "--cluster=db"];
    assert_eq!(hosts.run(1, &create).0, Some(0));
    let contents = || [log.as_ref(), disk.as_path()].map(|file| std::fs::read(file).unwrap());
    let before = contents();

    let line = [
        "log", "move", log, &url, "--disk", &url, "--node=1", "--yes",
    ];
    let (code, document, errors) = hosts.run(1, &line);
    let printed = format!("{document} {errors}");
    assert_eq!(code, Some(1), "{printed}");
    for words in [
        "cannot move onto",
        "--holder-times TIMES --holder-cluster db",
    ] {
        assert!(printed.contains(words), "{printed}");
    }
    assert!(contents() == before);
}
